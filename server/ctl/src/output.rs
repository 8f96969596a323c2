//! How answers of the tools look: etcd's four forms.

use std::fmt::Display;

/// The form that `-w` asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// One line of values.
    #[default]
    Simple,
    /// One line of JSON.
    Json,
    /// A table.
    Table,
    /// One name and value per line.
    Fields,
}

/// A value under its names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Its name in tables.
    pub head: &'static str,
    /// Its name in fields.
    pub field: &'static str,
    /// For a reader.
    pub shown: String,
    /// For a script.
    pub exact: String,
}

impl Column {
    /// A value that reads as it is.
    pub fn new(head: &'static str, field: &'static str, value: impl Display) -> Self {
        let shown = value.to_string();
        Self { head, field, exact: shown.clone(), shown }
    }

    /// The same with another text for readers.
    #[must_use]
    pub fn shown_as(self, shown: String) -> Self {
        Self { shown, ..self }
    }
}

/// One record in the form that is asked for; `json` is what it is there.
#[must_use]
pub fn record(format: Format, columns: &[Column], json: &str) -> String {
    let shown = columns.iter().map(|column| column.shown.clone()).collect::<Vec<_>>();
    match format {
        Format::Simple => format!("{}\n", shown.join(", ")),
        Format::Json => format!("{json}\n"),
        Format::Table => {
            let heads: Vec<_> = columns.iter().map(|column| column.head).collect();
            table(&heads, &[shown])
        }
        Format::Fields => {
            let line = |column: &Column| format!("\"{}\" : {}\n", column.field, column.exact);
            columns.iter().map(line).collect()
        }
    }
}

/// A table with a frame, heads in the middle and values to the right.
#[must_use]
pub fn table(heads: &[&str], rows: &[Vec<String>]) -> String {
    let width = |index: usize| {
        let cells = rows.iter().filter_map(|row| row.get(index)).map(|cell| cell.chars().count());
        cells.max().unwrap_or(0).max(heads[index].chars().count())
    };
    let widths: Vec<_> = (0..heads.len()).map(width).collect();
    let frame: String = widths.iter().map(|width| format!("+{}", "-".repeat(width + 2))).collect();
    let head: String = heads
        .iter()
        .zip(&widths)
        .map(|(head, width)| format!("| {} ", centred(head, *width)))
        .collect();
    let line = |row: &Vec<String>| -> String {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("| {cell:>width$} "));
        cells.chain(std::iter::once("|\n".to_owned())).collect()
    };
    let body: String = rows.iter().map(line).collect();
    format!("{frame}+\n{}|\n{frame}+\n{body}{frame}+\n", head.to_uppercase())
}

/// An odd blank goes to the right.
fn centred(text: &str, width: usize) -> String {
    let blanks = width - text.chars().count();
    format!("{}{text}{}", " ".repeat(blanks / 2), " ".repeat(blanks.div_ceil(2)))
}

/// Bytes in units of a thousand, two digits at the least: `7 B`, `1.2 kB`, `94 MB`.
#[must_use]
#[expect(clippy::cast_precision_loss, reason = "two digits are shown")]
pub fn human_bytes(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if bytes < 10 {
        return format!("{bytes} B");
    }
    let (mut unit, mut scale) = (0, 1_u64);
    while unit + 1 < UNITS.len() && bytes / scale >= 1000 {
        unit += 1;
        scale *= 1000;
    }
    let value = (bytes as f64 / scale as f64 * 10.0 + 0.5).floor() / 10.0;
    let digits = usize::from(value < 10.0);
    format!("{value:.digits$} {}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_told_in_units_of_a_thousand() {
        for (bytes, text) in [
            (0, "0 B"),
            (9, "9 B"),
            (10, "10 B"),
            (999, "999 B"),
            (1000, "1.0 kB"),
            (20_480, "20 kB"),
            (94_300_000, "94 MB"),
            (u64::MAX, "18 EB"),
        ] {
            assert_eq!(human_bytes(bytes), text);
        }
    }

    #[test]
    fn records_in_all_forms() {
        let columns = [
            Column::new("total keys", "Keys", 7),
            Column::new("total size", "Size", 20_480).shown_as("20 kB".into()),
        ];
        let shown = |format| record(format, &columns, "{}");
        assert_eq!(shown(Format::Simple), "7, 20 kB\n");
        assert_eq!(shown(Format::Json), "{}\n");
        assert_eq!(shown(Format::Fields), "\"Keys\" : 7\n\"Size\" : 20480\n");
        assert_eq!(
            shown(Format::Table),
            "+------------+------------+\n\
             | TOTAL KEYS | TOTAL SIZE |\n\
             +------------+------------+\n\
             |          7 |      20 kB |\n\
             +------------+------------+\n"
        );
    }
}
