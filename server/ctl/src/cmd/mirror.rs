//! `make-mirror`: copies keys to another cluster, and goes on as they change.

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use keelson_api::etcdserverpb::request_op::Request;
use keelson_api::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use keelson_api::mvccpb::event::EventType;
use keelson_api::mvccpb::{Event, KeyValue};

use super::watch_stream::Watcher;
use super::{Context, kv, one, text};
use crate::connect::{Credentials, Safety, Session, Settings, TlsFiles, TlsSettings};
use crate::failure::{Failure, code};
use crate::go::number::{flag_bool, flag_i64};
use crate::keys::{OPEN, prefix_interval};
use crate::options::login;
use crate::show::say;

/// Keys that are read at once while the state is copied.
const PAGE: i64 = 1000;

/// Pause between two lines that say how many keys have been copied.
const REPORT: Duration = Duration::from_secs(30);

/// Continuously copy keys to another cluster
#[derive(Args, Clone)]
#[command(after_help = "Examples:
  make-mirror 10.1.0.1:2379
  make-mirror 10.1.0.1:2379 --prefix /jobs/ --dest-prefix /copies/jobs/
  make-mirror https://10.1.0.1:2379 --dest-cacert ca.pem --dest-user root:secret

Prints the number of copied changes every 30 s. Changes from one transaction are written in one
transaction, up to --max-txn-ops.")]
pub(crate) struct MakeMirror {
    #[arg(value_name = "DESTINATION")]
    args: Vec<OsString>,
    /// Mirror only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Mirror changes from this revision; 0 and 1 copy the current state first
    #[arg(long, value_name = "REVISION", default_value = "0", value_parser = flag_i64)]
    rev: i64,
    /// Maximum number of operations per destination transaction
    #[arg(long, value_name = "N", default_value = "128", value_parser = flag_i64)]
    max_txn_ops: i64,
    /// Prefix that replaces --prefix in the destination
    #[arg(long, default_value = "", hide_default_value = true)]
    dest_prefix: String,
    /// Strip --prefix from keys in the destination
    #[arg(long)]
    no_dest_prefix: bool,
    /// Client certificate (PEM) for the destination
    #[arg(long, value_name = "FILE", default_value = "", hide_default_value = true)]
    dest_cert: String,
    /// Private key (PEM) for --dest-cert
    #[arg(long, value_name = "FILE", default_value = "", hide_default_value = true)]
    dest_key: String,
    /// CA bundle (PEM) for verifying the destination
    #[arg(long, value_name = "FILE", default_value = "", hide_default_value = true)]
    dest_cacert: String,
    /// Connect without TLS if the destination has no scheme
    #[arg(long, num_args = 0..=1, require_equals = true, default_value = "true",
          default_missing_value = "true", value_parser = flag_bool,
          action = clap::ArgAction::Set, value_name = "BOOL")]
    dest_insecure_transport: bool,
    /// Destination user, as NAME or NAME:PASSWORD
    #[arg(long, value_name = "NAME[:PASSWORD]", default_value = "", hide_default_value = true)]
    dest_user: String,
    /// Password for --dest-user
    #[arg(long, value_name = "PASSWORD", default_value = "", hide_default_value = true)]
    dest_password: String,
}

/// A mirror at work.
struct Mirror {
    from: Arc<Session>,
    to: Session,
    prefix: Bytes,
    dest_prefix: Bytes,
    batch: usize,
    copied: u64,
    last_report: tokio::time::Instant,
}

impl MakeMirror {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let dest = text(one(&self.args, "make-mirror takes one destination argument")?)?;
        if self.no_dest_prefix && !self.dest_prefix.is_empty() {
            let text =
                "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one";
            return Err(Failure::bad_args(text));
        }
        let own = ctx.global.settings()?;
        let dest_settings = self.dest_settings(&own)?;
        let from = Arc::new(ctx.global.open(own, &ctx.global.endpoints()).await?);
        let dest: Vec<_> = dest.split(',').map(str::to_owned).collect();
        let to = ctx.global.open(dest_settings, &dest).await?;
        let dest_prefix = match () {
            () if self.no_dest_prefix => "",
            () if self.dest_prefix.is_empty() => self.prefix.as_str(),
            () => self.dest_prefix.as_str(),
        };
        let mut mirror = Mirror {
            from,
            to,
            prefix: Bytes::copy_from_slice(self.prefix.as_bytes()),
            dest_prefix: Bytes::copy_from_slice(dest_prefix.as_bytes()),
            batch: usize::try_from(self.max_txn_ops).unwrap_or(1).max(1),
            copied: 0,
            last_report: tokio::time::Instant::now(),
        };
        // Nothing was written before revision 2: whoever says 1 wants all that there is.
        let next = if self.rev > 1 { self.rev } else { mirror.copy_state().await? + 1 };
        mirror.follow(next).await
    }

    fn dest_settings(&self, own: &Settings) -> Result<Settings, Failure> {
        let (user, password) = login(&self.dest_user, &self.dest_password)?;
        let files = TlsFiles {
            cert: self.dest_cert.clone(),
            key: self.dest_key.clone(),
            cacert: self.dest_cacert.clone(),
            skip_verify: false,
            insecure_transport: self.dest_insecure_transport,
        };
        Ok(Settings {
            tls: TlsSettings::load(&files)?,
            credentials: Credentials { user, password, token: String::new() },
            ..own.clone()
        })
    }
}

impl Mirror {
    /// Copies all keys as they are at one revision, which it returns.
    async fn copy_state(&mut self) -> Result<i64, Failure> {
        let (mut key, range_end) = prefix_interval(self.prefix.clone());
        let mut revision = 0;
        loop {
            let request = RangeRequest {
                key: key.clone(),
                range_end: range_end.clone(),
                limit: PAGE,
                revision,
                ..RangeRequest::default()
            };
            let page = kv::read(&self.from, &request).await?;
            if revision == 0 {
                revision = page.header.as_ref().map_or(0, |header| header.revision);
            }
            let Some(last) = page.kvs.last() else { return Ok(revision) };
            key = [last.key.as_ref(), OPEN].concat().into();
            for kvs in page.kvs.chunks(self.batch) {
                let ops = kvs.iter().map(|kv| self.put(kv)).collect();
                self.write(ops).await?;
            }
            if !page.more {
                return Ok(revision);
            }
        }
    }

    /// Repeats changes, those of one revision in one txn while there is room in it.
    async fn follow(&mut self, next: i64) -> Result<(), Failure> {
        let (key, range_end) = prefix_interval(self.prefix.clone());
        let mut watcher = Watcher::interval(Arc::clone(&self.from), key, range_end, next);
        loop {
            let response = watcher.next().await?;
            if response.compact_revision > 0 {
                let text = format!(
                    "revision {next} is compacted: changes up to {} are lost",
                    response.compact_revision
                );
                return Err(Failure::new(code::ERROR, text)
                    .hint("run again without --rev to copy the current state"));
            }
            if response.canceled {
                return Err(Failure::new(code::INTERRUPTED, response.cancel_reason));
            }
            let same = |a: &Event, b: &Event| revision_of(a) == revision_of(b);
            for events in response.events.chunk_by(same) {
                for events in events.chunks(self.batch) {
                    let ops = events.iter().filter_map(|event| self.op(event)).collect();
                    self.write(ops).await?;
                }
            }
        }
    }

    fn renamed(&self, key: &Bytes) -> Bytes {
        match key.strip_prefix(self.prefix.as_ref()) {
            Some(rest) => [self.dest_prefix.as_ref(), rest].concat().into(),
            None => key.clone(),
        }
    }

    fn put(&self, kv: &KeyValue) -> RequestOp {
        let (key, value) = (self.renamed(&kv.key), kv.value.clone());
        let put = PutRequest { key, value, ..PutRequest::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    }

    fn op(&self, event: &Event) -> Option<RequestOp> {
        let kv = event.kv.as_ref()?;
        if event.r#type() == EventType::Put {
            return Some(self.put(kv));
        }
        let key = self.renamed(&kv.key);
        let delete = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
        Some(RequestOp { request: Some(Request::RequestDeleteRange(delete)) })
    }

    /// Writes there. Putting and deleting the same again changes nothing that counts, so it may be
    /// tried again.
    async fn write(&mut self, success: Vec<RequestOp>) -> Result<(), Failure> {
        self.copied += u64::try_from(success.len()).unwrap_or(0);
        let request = TxnRequest { success, ..TxnRequest::default() };
        self.to
            .ask(Safety::Read, |stubs| {
                let request = request.clone();
                async move { stubs.kv().txn(request).await }
            })
            .await?;
        if self.last_report.elapsed() >= REPORT {
            self.last_report = tokio::time::Instant::now();
            say(self.copied.to_string())?;
        }
        Ok(())
    }
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}
