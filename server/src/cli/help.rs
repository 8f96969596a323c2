//! The text of `--help`, made from the table of flags so that it cannot fall behind.

use std::fmt::Write;

use crate::config::{Flag, Kind, SECTIONS, Support};

/// Width of the text.
const WIDTH: usize = 96;

const USAGE: &str = "\
keelson: a strongly consistent, etcd-compatible key-value store

Usage: keelson [flags]
       keelson ctl <command>    client, like etcdctl; see keelson ctl --help
       keelson utl <command>    offline tools, like etcdutl; see keelson utl --help
       keelson man <directory>  write the man pages

";

/// How to begin.
pub(super) const EXAMPLES: &str = "\
Quick start, on localhost:
  keelson --data-dir ./keelson-data
  keelson ctl put greeting hello
  keelson ctl get greeting

To serve other machines, set the listen and advertise URLs:
  keelson --listen-client-urls http://0.0.0.0:2379 \\
          --advertise-client-urls http://10.0.0.5:2379
";

const FORMS: &str = "
Write --flag value or --flag=value, with one or two dashes. For a boolean, write --flag or
--flag=false. Each flag is also an environment variable (ETCD_DATA_DIR for --data-dir) and a key
in the YAML file named by --config-file. Do not set both a flag and its variable.
Durations are written 100ms, 5s, 1h30m.
";

/// The whole text.
pub fn help() -> String {
    let mut out = [USAGE, EXAMPLES, FORMS].concat();
    for section in SECTIONS {
        put(&mut out, &format!("\n{}:\n", section.title));
        for flag in section.flags {
            describe(&mut out, flag);
        }
    }
    out
}

fn put(out: &mut String, text: &str) {
    out.write_str(text).expect("writing to a string does not fail");
}

fn describe(out: &mut String, flag: &Flag) {
    let value = placeholder(flag.kind);
    put(out, &format!("  --{}{value}\n", flag.name));
    wrap(out, &meaning(flag));
}

/// What a flag does, with its default; or that it does nothing, and why.
pub(super) fn meaning(flag: &Flag) -> String {
    let mut meaning = match flag.support {
        Support::Alias(of) => format!("deprecated alias of --{of}"),
        Support::Gate(gate) => format!("deprecated form of --feature-gates={gate}=..."),
        Support::Used | Support::Partly(_) | Support::Inert(_) | Support::Missing(_) => {
            flag.help.to_owned()
        }
    };
    match flag.support {
        Support::Inert(why) => meaning.push_str(&format!(" [no effect: {why}]")),
        Support::Missing(_) => meaning.push_str(" [not supported yet]"),
        Support::Used | Support::Partly(_) if shows_default(flag) => {
            meaning.push_str(&format!(" (default {})", flag.default));
        }
        Support::Used | Support::Partly(_) | Support::Alias(_) | Support::Gate(_) => {}
    }
    meaning
}

fn shows_default(flag: &Flag) -> bool {
    let is_off = flag.kind == Kind::Bool && flag.default == "false";
    !flag.default.is_empty() && !is_off
}

fn placeholder(kind: Kind) -> &'static str {
    match kind {
        Kind::Bool => "",
        Kind::Uint { .. } | Kind::Int => " <number>",
        Kind::Millis => " <ms>",
        Kind::Duration => " <duration>",
        Kind::Text => " <text>",
        Kind::List => " <a,b,...>",
        Kind::Urls => " <url,...>",
        Kind::OneOf(_) => " <word>",
    }
}

/// Breaks a line between words and indents it.
fn wrap(out: &mut String, text: &str) {
    const INDENT: &str = "        ";
    let mut line = INDENT.to_owned();
    for word in text.split(' ') {
        if line.len() > INDENT.len() && line.len() + 1 + word.len() > WIDTH {
            put(out, &line);
            put(out, "\n");
            line = INDENT.to_owned();
        }
        if line.len() > INDENT.len() {
            line.push(' ');
        }
        line.push_str(word);
    }
    put(out, &line);
    put(out, "\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn markdown() -> String {
        let escape = |text: &str| text.replace('<', "&lt;").replace('*', "\\*").replace('|', "\\|");
        let mut page = format!(
            "# Server flags\n\n<!-- Generated from server/src/config/table; see CONTRIBUTING.md. -->\n\n\
             `keelson --help` prints the same list.\n{FORMS}"
        );
        for section in SECTIONS {
            page += &format!("\n## {}\n\n| Flag | Description |\n|---|---|\n", section.title);
            for flag in section.flags {
                let (value, meaning) = (placeholder(flag.kind), escape(&meaning(flag)));
                page += &format!("| `--{}{value}` | {meaning} |\n", flag.name);
            }
        }
        page
    }

    #[test]
    fn the_flag_reference_is_current() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/flags.md");
        if std::env::var_os("KEELSON_UPDATE_DOCS").is_some() {
            std::fs::write(path, markdown()).unwrap();
        }
        assert!(
            std::fs::read_to_string(path).unwrap() == markdown(),
            "docs/flags.md is out of date: run this test with KEELSON_UPDATE_DOCS=1"
        );
    }
}
