//! Answers in etcd's five forms. What a form cannot show it refuses, after the work is done, as
//! etcdctl does.

#![expect(clippy::wildcard_enum_match_arm, reason = "of all errors one is told apart")]

mod answer;
mod fields;
mod json;
mod protobuf;
mod simple;
mod table;

use std::io::{self, Write};

pub(crate) use answer::{Answer, Health};

use crate::failure::{Failure, code};

/// The form that `-w` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Simple,
    Json,
    Fields,
    Table,
    Protobuf,
}

impl Form {
    pub(crate) fn parse(text: &str) -> Result<Self, Failure> {
        Ok(match text {
            "simple" => Self::Simple,
            "json" => Self::Json,
            "fields" => Self::Fields,
            "table" => Self::Table,
            "protobuf" => Self::Protobuf,
            _ => {
                return Err(Failure::new(code::UNSUPPORTED, "unsupported output format")
                    .hint("-w takes fields, json, protobuf, simple or table"));
            }
        })
    }

    fn name(self) -> &'static str {
        match self {
            Self::Simple => "simple",
            Self::Json => "json",
            Self::Fields => "fields",
            Self::Table => "table",
            Self::Protobuf => "protobuf",
        }
    }
}

/// How keys and values look in the simple form.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Look {
    /// As `\x61`.
    pub(crate) hex: bool,
    /// Without the keys.
    pub(crate) value_only: bool,
}

/// Writes answers to standard output.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Printer {
    pub(crate) form: Form,
    pub(crate) look: Look,
}

impl Printer {
    /// Shows an answer; what is left of a line is not held back.
    pub(crate) fn show(&self, answer: &Answer<'_>) -> Result<(), Failure> {
        let shown = match self.form {
            Form::Simple => Some(simple::show(answer, self.look)),
            Form::Json => Some(json::show(answer, self.look)),
            Form::Fields => fields::show(answer),
            Form::Table => table::show(answer),
            Form::Protobuf => protobuf::show(answer),
        };
        let Some(bytes) = shown else {
            let text = format!("{} not supported as output format", self.form.name());
            return Err(Failure::new(code::UNSUPPORTED, text));
        };
        print(&bytes)
    }
}

/// Writes to standard output at once.
pub(crate) fn print(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).map_err(|error| match error.kind() {
        // Whoever read us has seen enough: `| head`.
        io::ErrorKind::BrokenPipe => Failure::silent(code::ERROR),
        _ => Failure::new(code::ERROR, format!("writing the output: {error}")),
    })
}

/// A line on standard output.
pub(crate) fn say(line: impl AsRef<str>) -> Result<(), Failure> {
    print(format!("{}\n", line.as_ref()).as_bytes())
}

/// A line on standard error. Where nobody can be told, the work goes on.
pub(crate) fn tell(line: impl AsRef<str>) {
    let mut out = io::stderr().lock();
    drop(out.write_all(format!("{}\n", line.as_ref()).as_bytes()).and_then(|()| out.flush()));
}
