//! `get`, `put`, `del`, `compaction`.

use std::ffi::OsString;
use std::io::Read as _;

use bytes::Bytes;
use clap::Args;
use keelson_api::etcdserverpb::range_request::{SortOrder, SortTarget};
use keelson_api::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse,
};
use tokio_stream::StreamExt as _;

use super::{Context, bytes, one, text};
use crate::connect::{Safety, Session};
use crate::failure::{Failure, code};
use crate::go::number::{flag_i64, parse_i64};
use crate::keys::{from_interval, prefix_interval};
use crate::show::{Answer, Form, say, tell};

const PREFIX_AND_FROM: &str =
    "`--prefix` and `--from-key` cannot be set at the same time, choose one";
const ONE_WITH_PREFIX: &str =
    "too many arguments, only accept one argument when `--prefix` or `--from-key` is set";

/// Read a key, or the keys in [KEY, END)
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  get greeting                      one key
  get a c                           the range [a, c)
  get /jobs/ --prefix --keys-only   the names of all jobs
  get '' --prefix --limit 10        the first ten keys
  get greeting --rev 5 -w json      as it was at revision 5, with its revisions
  get '' --prefix --count-only -w fields")]
pub(crate) struct Get {
    #[arg(value_name = "KEY [END]")]
    args: Vec<OsString>,
    /// Read consistency: l (linearizable) or s (serializable)
    #[arg(long, value_name = "l|s", default_value = "l")]
    consistency: String,
    /// Sort order: ASCEND or DESCEND
    #[arg(long, default_value = "", hide_default_value = true)]
    order: String,
    /// Sort field: CREATE, KEY, MODIFY, VALUE or VERSION
    #[arg(long, value_name = "FIELD", default_value = "", hide_default_value = true)]
    sort_by: String,
    /// Maximum number of keys; 0 means no limit
    #[arg(long, default_value = "0", value_parser = flag_i64)]
    limit: i64,
    /// Select all keys with the prefix KEY
    #[arg(long)]
    prefix: bool,
    /// Select all keys greater than or equal to KEY
    #[arg(long)]
    from_key: bool,
    /// Read at this revision
    #[arg(long, value_name = "REVISION", default_value = "0", value_parser = flag_i64)]
    rev: i64,
    /// Return only the keys
    #[arg(long)]
    keys_only: bool,
    /// Return only the number of keys; needs -w fields
    #[arg(long)]
    count_only: bool,
    /// Print only the values; needs -w simple
    #[arg(long)]
    print_value_only: bool,
    /// Only keys created at this revision or later
    #[arg(long, value_name = "REVISION", default_value = "0", value_parser = flag_i64)]
    min_create_rev: i64,
    /// Only keys created at this revision or before
    #[arg(long, value_name = "REVISION", default_value = "0", value_parser = flag_i64)]
    max_create_rev: i64,
    /// Only keys changed at this revision or later
    #[arg(long, value_name = "REVISION", default_value = "0", value_parser = flag_i64)]
    min_mod_rev: i64,
    /// Only keys changed at this revision or before
    #[arg(long, value_name = "REVISION", default_value = "0", value_parser = flag_i64)]
    max_mod_rev: i64,
    /// Stream the result in chunks to limit memory use; needs the etcd 3.7 API
    #[arg(long)]
    stream: bool,
}

impl Get {
    pub(crate) fn request(&self) -> Result<RangeRequest, Failure> {
        let [first, more @ ..] = self.args.as_slice() else {
            return Err(Failure::bad_args(
                "get command needs one argument as key and an optional argument as range_end",
            ));
        };
        if self.prefix && self.from_key {
            return Err(Failure::bad_args(PREFIX_AND_FROM));
        }
        if self.keys_only && self.count_only {
            let text =
                "`--keys-only` and `--count-only` cannot be set at the same time, choose one";
            return Err(Failure::bad_args(text));
        }
        let serializable = match self.consistency.as_str() {
            "l" => false,
            "s" => true,
            other => return Err(unknown(format!("unknown consistency flag {other:?}"))),
        };
        if !more.is_empty() && (self.prefix || self.from_key) {
            return Err(Failure::bad_args(ONE_WITH_PREFIX));
        }
        let (sort_order, sort_target) = self.sort()?;
        let (key, range_end) = self.interval(bytes(first), more.first().map(bytes));
        Ok(RangeRequest {
            key,
            range_end,
            limit: self.limit,
            revision: self.rev.max(0),
            sort_order: sort_order.into(),
            sort_target: sort_target.into(),
            serializable,
            keys_only: self.keys_only,
            count_only: self.count_only,
            min_mod_revision: self.min_mod_rev,
            max_mod_revision: self.max_mod_rev,
            min_create_revision: self.min_create_rev,
            max_create_revision: self.max_create_rev,
        })
    }

    fn interval(&self, key: Bytes, end: Option<Bytes>) -> (Bytes, Bytes) {
        match () {
            () if self.prefix => prefix_interval(key),
            () if self.from_key => from_interval(key),
            () => (key, end.unwrap_or_default()),
        }
    }

    fn sort(&self) -> Result<(SortOrder, SortTarget), Failure> {
        let order = match self.order.to_uppercase().as_str() {
            "" => SortOrder::None,
            "ASCEND" => SortOrder::Ascend,
            "DESCEND" => SortOrder::Descend,
            _ => return Err(unknown(format!("bad sort order {}", self.order))),
        };
        let target = match self.sort_by.to_uppercase().as_str() {
            "" | "KEY" => SortTarget::Key,
            "CREATE" => SortTarget::Create,
            "MODIFY" => SortTarget::Mod,
            "VALUE" => SortTarget::Value,
            "VERSION" => SortTarget::Version,
            _ => return Err(unknown(format!("bad sort target {}", self.sort_by))),
        };
        // That is the order in which servers read: asked for, they would sort once more.
        let is_natural = order == SortOrder::Ascend && target == SortTarget::Key;
        Ok((if is_natural { SortOrder::None } else { order }, target))
    }

    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let request = self.request()?;
        let session = ctx.global.connect().await?;
        if self.stream {
            return self.run_stream(ctx, &session, request).await;
        }
        let response = read(&session, &request).await?;
        self.show(ctx, &response)
    }

    fn show(&self, ctx: &Context, response: &RangeResponse) -> Result<(), Failure> {
        if self.count_only && ctx.printer.form != Form::Fields {
            return Err(Failure::bad_args("--count-only is only for `--write-out=fields`"));
        }
        let mut printer = ctx.printer;
        if self.print_value_only {
            if printer.form != Form::Simple {
                let text = "print-value-only is only for `--write-out=simple`";
                return Err(Failure::bad_args(text));
            }
            printer.look.value_only = true;
        }
        printer.show(&Answer::Get(response))
    }

    /// Pieces are shown as they come in the simple form, which is the one that can be cut.
    async fn run_stream(
        &self,
        ctx: &Context,
        session: &Session,
        request: RangeRequest,
    ) -> Result<(), Failure> {
        let mut stream = session.stubs().kv().range_stream(request).await?.into_inner();
        let mut whole = RangeResponse::default();
        while let Some(piece) = stream.next().await {
            let Some(piece) = piece?.range_response else { continue };
            if piece.header.is_some() {
                (whole.header, whole.more, whole.count) = (piece.header, piece.more, piece.count);
            }
            if ctx.printer.form == Form::Simple {
                self.show(ctx, &piece)?;
            } else {
                whole.kvs.extend(piece.kvs);
            }
        }
        // The last piece has the header.
        if whole.header.is_none() {
            return Err(Failure::new(code::ERROR, "the range stream ended before its last chunk"));
        }
        if ctx.printer.form == Form::Simple { Ok(()) } else { self.show(ctx, &whole) }
    }
}

fn unknown(text: String) -> Failure {
    Failure::new(code::UNSUPPORTED, text)
}

/// A range; asking twice does no harm.
pub(crate) async fn read(
    session: &Session,
    request: &RangeRequest,
) -> Result<RangeResponse, Failure> {
    session
        .ask(Safety::Read, |stubs| {
            let request = request.clone();
            async move { stubs.kv().range(request).await }
        })
        .await
}

/// Write a key; without a value in the arguments, it is read from standard input
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  put greeting hello
  put config < config.yaml          read the value from a file
  put lock me --lease 1f3a          deleted when the lease expires
  put greeting bye --prev-kv        print the previous value
  put -- -key- -value-              use -- before arguments that start with a dash")]
pub(crate) struct Put {
    #[arg(value_name = "KEY [VALUE]")]
    args: Vec<OsString>,
    /// Attach the key to this lease id, in hexadecimal
    #[arg(long, value_name = "LEASE", default_value = "0")]
    lease: String,
    /// Print the previous key and value
    #[arg(long)]
    prev_kv: bool,
    /// Keep the key's current value
    #[arg(long)]
    ignore_value: bool,
    /// Keep the key's current lease
    #[arg(long)]
    ignore_lease: bool,
}

impl Put {
    const USAGE: &'static str = "put command needs 1 argument and input from stdin or 2 arguments";

    /// The request; `stdin` says whether a missing value may be read.
    pub(crate) fn request(&self, stdin: bool) -> Result<PutRequest, Failure> {
        let (key, value) = match self.args.as_slice() {
            [key] if self.ignore_value => (key, Bytes::new()),
            [_, ..] if self.ignore_value => {
                let text = "put command needs only 1 argument when 'ignore-value' is set";
                return Err(Failure::bad_args(text));
            }
            [key] if stdin => (key, value_of_stdin()?),
            [key, value] => (key, bytes(value)),
            [key, value, _, ..] => {
                tell("Hint: only the first value was written; quote a value that contains spaces");
                (key, bytes(value))
            }
            _ => return Err(Failure::bad_args(Self::USAGE)),
        };
        let lease = parse_i64(&self.lease, 16).map_err(|why| {
            Failure::bad_args(format!("bad lease ID ({why}), expecting ID in Hex"))
        })?;
        Ok(PutRequest {
            key: bytes(key),
            value,
            lease,
            prev_kv: self.prev_kv,
            ignore_value: self.ignore_value,
            ignore_lease: self.ignore_lease,
        })
    }

    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let request = self.request(true)?;
        let session = ctx.global.connect().await?;
        let response = session
            .ask(Safety::Write, |stubs| {
                let request = request.clone();
                async move { stubs.kv().put(request).await }
            })
            .await?;
        ctx.show(&Answer::Put(&response))
    }
}

/// What is piped in; nothing at all is a mistake.
fn value_of_stdin() -> Result<Bytes, Failure> {
    let mut value = Vec::new();
    match std::io::stdin().lock().read_to_end(&mut value) {
        Ok(length) if length > 0 => Ok(value.into()),
        _ => Err(Failure::bad_args(Put::USAGE)),
    }
}

/// Delete a key, or the keys in [KEY, END)
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  del greeting
  del /jobs/ --prefix               all jobs
  del a c --prev-kv                 the range [a, c), printing the deleted keys")]
pub(crate) struct Del {
    #[arg(value_name = "KEY [END]")]
    args: Vec<OsString>,
    /// Select all keys with the prefix KEY
    #[arg(long)]
    prefix: bool,
    /// Select all keys greater than or equal to KEY
    #[arg(long)]
    from_key: bool,
    /// Confirm that the two arguments are a range to delete
    #[arg(long)]
    range: bool,
    /// Print the deleted keys and values
    #[arg(long)]
    prev_kv: bool,
}

impl Del {
    pub(crate) fn request(&self) -> Result<DeleteRangeRequest, Failure> {
        let (key, end) = match self.args.as_slice() {
            [key] => (bytes(key), None),
            [key, end] => (bytes(key), Some(bytes(end))),
            _ => {
                return Err(Failure::bad_args(
                    "del command needs one argument as key and an optional argument as range_end",
                ));
            }
        };
        if self.prefix && self.from_key {
            return Err(Failure::bad_args(PREFIX_AND_FROM));
        }
        if end.is_some() && (self.prefix || self.from_key) {
            return Err(Failure::bad_args(ONE_WITH_PREFIX));
        }
        let (key, range_end) = match () {
            () if self.prefix => prefix_interval(key),
            () if self.from_key => from_interval(key),
            () => (key, end.unwrap_or_default()),
        };
        Ok(DeleteRangeRequest { key, range_end, prev_kv: self.prev_kv })
    }

    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let request = self.request()?;
        let session = ctx.global.connect().await?;
        let response = session
            .ask(Safety::Write, |stubs| {
                let request = request.clone();
                async move { stubs.kv().delete_range(request).await }
            })
            .await?;
        ctx.show(&Answer::Del(&response))
    }
}

/// Discard the history before a revision
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  compaction 1234                   drop versions superseded before revision 1234
  compaction 1234 --physical        also wait until they are removed")]
pub(crate) struct Compaction {
    #[arg(value_name = "REVISION")]
    args: Vec<OsString>,
    /// Wait until the old revisions are removed from disk
    #[arg(long)]
    physical: bool,
}

impl Compaction {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let given = text(one(&self.args, "compaction command needs 1 argument")?)?;
        let revision = parse_i64(&given, 10).map_err(|why| Failure::new(code::ERROR, why))?;
        let request = CompactionRequest { revision, physical: self.physical };
        let session = ctx.global.connect().await?;
        session
            .ask(Safety::Write, |stubs| async move { stubs.kv().compact(request).await })
            .await?;
        say(format!("compacted revision {revision}"))
    }
}
