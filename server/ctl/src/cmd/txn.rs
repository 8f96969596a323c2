//! `txn`: conditions, what to do if they hold, and what if not, from standard input.

use std::ffi::OsString;
use std::io::BufRead as _;
use std::os::unix::ffi::OsStringExt as _;

use bytes::Bytes;
use clap::{Args, Parser};
use keelson_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use keelson_api::etcdserverpb::request_op::Request;
use keelson_api::etcdserverpb::{Compare, RequestOp, TxnRequest};

use super::{Context, kv, no_arguments};
use crate::connect::Safety;
use crate::failure::{Failure, code};
use crate::go::number::parse_i64;
use crate::go::quote::{quote_str, unquote};
use crate::show::{Answer, say};
use crate::words::words;

/// Run requests atomically, depending on conditions
///
/// Reads three blocks from standard input, each ended by an empty line: conditions, requests for
/// when all of them hold, requests for when one does not.
#[derive(Args, Clone, Debug)]
#[command(
    after_help = "A condition compares a key's value, version, create revision, mod revision or
lease, using =, !=, < or >. Requests use the syntax of get, put and del.

Examples:
  txn -i                            asks for each block
  txn <<< $'value(\"greeting\") = \"hello\"\\n\\nput greeting bye\\n\\nget greeting\\n\\n'"
)]
pub(crate) struct Txn {
    #[arg(hide = true)]
    args: Vec<OsString>,
    /// Prompt for each block
    #[arg(short, long)]
    interactive: bool,
}

/// A request inside of a txn.
#[derive(Parser)]
#[command(no_binary_name = true)]
enum Op {
    Get(kv::Get),
    Put(kv::Put),
    Del(kv::Del),
}

impl Txn {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        no_arguments(&self.args, "txn command does not accept argument")?;
        let mut request = TxnRequest::default();
        self.ask("compares:")?;
        request.compare = block(parse_compare)?;
        self.ask("success requests (get, put, del):")?;
        request.success = block(parse_op)?;
        self.ask("failure requests (get, put, del):")?;
        request.failure = block(parse_op)?;
        let session = ctx.global.connect().await?;
        let safety = if reads_only(&request) { Safety::Read } else { Safety::Write };
        let response = session
            .ask(safety, |stubs| {
                let request = request.clone();
                async move { stubs.kv().txn(request).await }
            })
            .await?;
        ctx.show(&Answer::Txn(&response))
    }

    fn ask(&self, question: &str) -> Result<(), Failure> {
        if self.interactive { say(question) } else { Ok(()) }
    }
}

fn reads_only(request: &TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure);
    ops.all(|op| matches!(op.request, Some(Request::RequestRange(_))))
}

fn invalid(text: String) -> Failure {
    Failure::new(code::INVALID_INPUT, text)
}

/// Lines up to an empty one.
fn block<T>(parse: fn(&str) -> Result<T, Failure>) -> Result<Vec<T>, Failure> {
    let mut found = Vec::new();
    loop {
        let mut line = String::new();
        let read = std::io::stdin().lock().read_line(&mut line);
        let read = read.map_err(|error| invalid(format!("reading standard input: {error}")))?;
        if read == 0 || !line.ends_with('\n') {
            let hint = "each of the three blocks ends with an empty line";
            return Err(invalid("EOF".to_owned()).hint(hint));
        }
        match line.trim() {
            "" => return Ok(found),
            line => found.push(parse(line)?),
        }
    }
}

fn parse_op(line: &str) -> Result<RequestOp, Failure> {
    let words = words(line)?;
    if words.len() < 2 {
        return Err(invalid(format!("invalid txn compare request: {line}")));
    }
    let args = words.into_iter().map(OsString::from_vec);
    let command = <Op as clap::CommandFactory>::command();
    let op = crate::parse::tuned(command)
        .try_get_matches_from(args)
        .and_then(|matches| <Op as clap::FromArgMatches>::from_arg_matches(&matches))
        .map_err(|error| {
            let why = crate::parse::mistake("txn", &error);
            invalid(format!("invalid txn request: {line}")).hint(why.text)
        })?;
    let request = match op {
        Op::Get(get) => Request::RequestRange(get.request()?),
        Op::Put(put) => Request::RequestPut(put.request(false)?),
        Op::Del(del) => Request::RequestDeleteRange(del.request()?),
    };
    Ok(RequestOp { request: Some(request) })
}

/// `mod("key") > "3"`.
fn parse_compare(line: &str) -> Result<Compare, Failure> {
    let malformed = || invalid(format!("malformed comparison: {line}"));
    let (target, rest) = line.split_once('(').ok_or_else(malformed)?;
    let (key, operator, value) = operands(rest).map_err(|[key, operator, value]| {
        let got = format!("{target}({}) {operator} {}", quote_str(&key), quote_str(&value));
        let text = format!("malformed comparison: {line}; got {got}");
        invalid(text).hint("use the form value(\"key\") = \"text\", with both strings quoted")
    })?;
    let result = match operator.as_str() {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        ">" => CompareResult::Greater,
        "<" => CompareResult::Less,
        other => {
            let text = format!("malformed comparison: {line} (unknown operator {other})");
            return Err(invalid(text).hint("valid operators are =, !=, < and >"));
        }
    };
    let number = |base| {
        let value = std::str::from_utf8(&value).ok().and_then(|text| parse_i64(text, base).ok());
        value.ok_or_else(|| invalid(format!("invalid txn compare request: {line}")))
    };
    let (target, target_union) = match target {
        "ver" | "version" => (CompareTarget::Version, TargetUnion::Version(number(10)?)),
        "c" | "create" => (CompareTarget::Create, TargetUnion::CreateRevision(number(10)?)),
        "m" | "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number(10)?)),
        "val" | "value" => (CompareTarget::Value, TargetUnion::Value(value.into())),
        "lease" => (CompareTarget::Lease, TargetUnion::Lease(number(16)?)),
        other => {
            let text = format!("malformed comparison: {line} (unknown target {other})");
            return Err(
                invalid(text).hint("valid targets are value, version, create, mod and lease")
            );
        }
    };
    Ok(Compare {
        result: result.into(),
        target: target.into(),
        key,
        target_union: Some(target_union),
        range_end: Bytes::new(),
    })
}

/// Key, operator and value of `"key") > "3"`; where that is not all there, what could be read.
fn operands(rest: &str) -> Result<(Bytes, String, Vec<u8>), [String; 3]> {
    let nothing = || [String::new(), String::new(), String::new()];
    let (key, rest) = quoted(rest).ok_or_else(nothing)?;
    let shown = String::from_utf8_lossy(&key).into_owned();
    let rest =
        rest.strip_prefix(')').ok_or_else(|| [shown.clone(), String::new(), String::new()])?;
    let rest = rest.trim_start();
    let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
    let (operator, rest) = (rest[..end].to_owned(), rest[end..].trim_start());
    match quoted(rest) {
        Some((value, _)) => Ok((key.into(), operator, value)),
        None => Err([shown, operator, String::new()]),
    }
}

/// A text between double quotes, and what follows.
fn quoted(text: &str) -> Option<(Vec<u8>, &str)> {
    let text = text.trim_start();
    let mut ends = text.match_indices('"').skip(1).map(|(index, _)| index);
    ends.find_map(|end| unquote(&text[..=end]).map(|inner| (inner, &text[end + 1..])))
}
