//! Splits a line into words as shells do: quotes hold words together.

use crate::failure::{Failure, code};
use crate::go::quote::unquote;

/// The words of a line. Between double quotes Go's escapes count, between single ones nothing does.
pub(crate) fn words(line: &str) -> Result<Vec<Vec<u8>>, Failure> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let (word, tail) = match first {
            '"' => {
                let end = closing(rest).ok_or_else(|| open_quote(line))?;
                let word = unquote(&rest[..=end]).ok_or_else(|| bad_escape(line))?;
                (word, &rest[end + 1..])
            }
            '\'' => {
                let end = rest[1..].find('\'').ok_or_else(|| open_quote(line))?;
                (rest.as_bytes()[1..=end].to_vec(), &rest[end + 2..])
            }
            _ => {
                let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
                (rest.as_bytes()[..end].to_vec(), &rest[end..])
            }
        };
        words.push(word);
        rest = tail.trim_start();
    }
    Ok(words)
}

/// Where the double quote that a text begins with ends.
fn closing(text: &str) -> Option<usize> {
    let mut escaped = false;
    for (index, c) in text.char_indices().skip(1) {
        match c {
            '\\' => escaped = !escaped,
            '"' if !escaped => return Some(index),
            _ => escaped = false,
        }
    }
    None
}

fn open_quote(line: &str) -> Failure {
    Failure::new(code::INVALID_INPUT, format!("unterminated quote: {line}"))
}

fn bad_escape(line: &str) -> Failure {
    Failure::new(code::INVALID_INPUT, format!("invalid escape sequence: {line}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_hold_words_together() {
        let got = words(r#" put "k \"v" 'x \n y'  é z "#).unwrap();
        let wanted: [&[u8]; 5] = [b"put", b"k \"v", b"x \\n y", "é".as_bytes(), b"z"];
        assert_eq!(got, wanted);
        assert_eq!(words("").unwrap(), Vec::<Vec<u8>>::new());
        assert_eq!(words("\"\" ''").unwrap(), [b"", b""]);
    }

    #[test]
    fn what_does_not_close_is_refused() {
        for line in ["\"a", "'a", "\"a\\\"", "\"\\q\""] {
            assert_eq!(words(line).unwrap_err().code, code::INVALID_INPUT, "{line}");
        }
    }
}
