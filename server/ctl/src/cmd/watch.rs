//! `watch`: changes as they happen, with a command for each if one is given.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::sync::Arc;

use clap::{Args, Parser};
use keelson_api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use keelson_api::mvccpb::Event;
use keelson_api::mvccpb::event::EventType;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::sync::{broadcast, mpsc};

use super::exec::{command, not_run, status_text};
use super::watch_stream::Watcher;
use super::{Context, bytes};
use crate::connect::Session;
use crate::failure::{Failure, code};
use crate::go::number::flag_i64;
use crate::go::quote::quote;
use crate::keys::prefix_interval;
use crate::show::{Answer, say, tell};
use crate::words::words;

/// Show changes of a key, or of the keys in [KEY, END), as they happen
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  watch greeting
  watch /jobs/ --prefix --rev 1     past and future changes
  watch /jobs/ --prefix -- sh -c 'echo $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY'
  watch -i                          then: watch greeting, watch a c, progress

The command after -- is run for each change, with ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE,
ETCD_WATCH_KEY and ETCD_WATCH_VALUE. ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END can replace the
arguments. After a disconnect, the watch resumes without losing events.")]
pub(crate) struct Watch {
    #[arg(value_name = "KEY [END]")]
    args: Vec<OsString>,
    /// Read watch commands from standard input, one per line
    #[arg(short, long)]
    interactive: bool,
    /// Select all keys with the prefix KEY
    #[arg(long)]
    prefix: bool,
    /// Start at this revision
    #[arg(long, value_name = "REVISION", default_value = "0", value_parser = flag_i64)]
    rev: i64,
    /// Print the previous value with each event
    #[arg(long)]
    prev_kv: bool,
    /// Request periodic progress notifications
    #[arg(long)]
    progress_notify: bool,
    #[arg(last = true, value_name = "COMMAND")]
    exec: Vec<OsString>,
}

/// A line in an interactive watch.
#[derive(Parser)]
#[command(no_binary_name = true)]
struct Line {
    #[command(flatten)]
    watch: Watch,
}

/// The arguments, from wherever they come.
fn from_vars(args: &[OsString]) -> Result<Vec<OsString>, Failure> {
    let var = |name| std::env::var_os(name).filter(|value: &OsString| !value.is_empty());
    let (key, end) = (var("ETCDCTL_WATCH_KEY"), var("ETCDCTL_WATCH_RANGE_END"));
    match (key, end) {
        (None, Some(end)) => {
            let end = end.to_string_lossy().into_owned();
            let text =
                format!("ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={end:?}");
            Err(Failure::bad_args(text))
        }
        (Some(_), _) if !args.is_empty() => {
            let text = "bad number of arguments (found conflicting environment key)";
            Err(Failure::bad_args(text).hint("unset ETCDCTL_WATCH_KEY, or leave out the argument"))
        }
        (Some(key), end) => Ok([Some(key), end].into_iter().flatten().collect()),
        (None, None) => Ok(args.to_vec()),
    }
}

impl Watch {
    fn request(&self) -> Result<WatchCreateRequest, Failure> {
        let args = from_vars(&self.args)?;
        let (key, end) = match args.as_slice() {
            [key] => (bytes(key), None),
            [_, _] if self.prefix => {
                let text = "`range_end` and `--prefix` are mutually exclusive";
                return Err(Failure::bad_args(text));
            }
            [key, end] => (bytes(key), Some(bytes(end))),
            _ => {
                return Err(Failure::bad_args("bad number of arguments")
                    .hint("use `watch KEY` or `watch KEY END`; put a command after --"));
            }
        };
        let (key, range_end) =
            if self.prefix { prefix_interval(key) } else { (key, end.unwrap_or_default()) };
        Ok(WatchCreateRequest {
            key,
            range_end,
            start_revision: self.rev,
            progress_notify: self.progress_notify,
            prev_kv: self.prev_kv,
            ..WatchCreateRequest::default()
        })
    }

    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        if self.interactive {
            let session = Arc::new(ctx.global.connect().await?);
            return interactive(ctx, &session).await;
        }
        let request = self.request()?;
        let session = Arc::new(ctx.global.connect().await?);
        follow(ctx, session, request, &self.exec).await?;
        Err(Failure::new(code::INTERRUPTED, "watch is canceled by the server"))
    }
}

/// Shows a watcher's events until it is cancelled.
async fn follow(
    ctx: &Context,
    session: Arc<Session>,
    request: WatchCreateRequest,
    exec: &[OsString],
) -> Result<(), Failure> {
    let mut watcher = Watcher::new(session, request);
    loop {
        let response = watcher.next().await?;
        one(ctx, &response, exec).await?;
        if response.canceled {
            return Ok(());
        }
    }
}

async fn one(ctx: &Context, response: &WatchResponse, exec: &[OsString]) -> Result<(), Failure> {
    if response.canceled {
        tell(format!("watch was canceled ({})", reason(response)));
    } else if response.events.is_empty() && !response.created {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        say(format!("progress notify: {revision}"))?;
    }
    ctx.show(&Answer::Watch(response))?;
    let revision = response.header.as_ref().map_or(0, |header| header.revision);
    for event in &response.events {
        if !exec.is_empty() {
            run_command(exec, revision, event).await?;
        }
    }
    Ok(())
}

fn reason(response: &WatchResponse) -> String {
    match response.cancel_reason.as_str() {
        "" if response.compact_revision > 0 => {
            "etcdserver: mvcc: required revision has been compacted".to_owned()
        }
        "" => "etcdserver: mvcc: required revision is a future revision".to_owned(),
        reason => reason.to_owned(),
    }
}

/// Runs the user's command for an event. One that fails ends the watch, as nobody would see it.
async fn run_command(exec: &[OsString], revision: i64, event: &Event) -> Result<(), Failure> {
    let kv = event.kv.clone().unwrap_or_default();
    let kind = if event.r#type() == EventType::Delete { "DELETE" } else { "PUT" };
    let [program, args @ ..] = exec else { return Ok(()) };
    let status = command(program, args)
        .env("ETCD_WATCH_REVISION", revision.to_string())
        .env("ETCD_WATCH_EVENT_TYPE", format!("{kind:?}"))
        .env("ETCD_WATCH_KEY", quote(&kv.key))
        .env("ETCD_WATCH_VALUE", quote(&kv.value))
        .status()
        .await;
    let why = match status {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => status_text(status),
        Err(error) => not_run(program, &error),
    };
    let words: Vec<_> = exec.iter().map(|word| format!("{word:?}")).collect();
    tell(format!("command [{}] error ({why})", words.join(" ")));
    Err(Failure::silent(code::ERROR))
}

/// Responses of watchers that may wait to be shown.
const WAITING: usize = 16;

/// What a watcher in the background has to say, and the command for its events.
type Said = Result<(WatchResponse, Vec<OsString>), Failure>;

/// Reads lines: each starts a watcher, and `progress` asks all of them how far they have come.
async fn interactive(ctx: &Context, session: &Arc<Session>) -> Result<(), Failure> {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let (asks, _) = broadcast::channel::<()>(WAITING);
    let (said, mut hear) = mpsc::channel::<Said>(WAITING);
    loop {
        tokio::select! {
            line = lines.next_line() => {
                let line = line_of(line)?;
                match asked(&line) {
                    Ok(Asked::Nothing) => {}
                    Ok(Asked::Progress) => drop(asks.send(())),
                    Ok(Asked::Watch(request, exec)) => {
                        let watcher = Watcher::new(Arc::clone(session), request);
                        tokio::spawn(in_background(watcher, exec, asks.subscribe(), said.clone()));
                    }
                    // The watchers that there are go on.
                    Err(failure) => tell(format!("Invalid command {line} ({})", failure.text)),
                }
            }
            Some(said) = hear.recv() => {
                let (response, exec) = said?;
                one(ctx, &response, &exec).await?;
            }
        }
    }
}

/// What a line wants.
enum Asked {
    Nothing,
    Progress,
    /// A watcher, and a command for its events.
    Watch(WatchCreateRequest, Vec<OsString>),
}

fn asked(line: &str) -> Result<Asked, Failure> {
    let words = words(line)?;
    Ok(match words.split_first() {
        None => Asked::Nothing,
        Some((first, [])) if first == b"progress" => Asked::Progress,
        Some((first, rest)) if first == b"watch" => {
            let watch = read_watch(rest)?;
            Asked::Watch(watch.request()?, watch.exec)
        }
        Some(_) => return Err(Failure::bad_args("only support watch and progress")),
    })
}

async fn in_background(
    mut watcher: Watcher,
    exec: Vec<OsString>,
    mut asks: broadcast::Receiver<()>,
    said: mpsc::Sender<Said>,
) {
    loop {
        let next = tokio::select! {
            next = watcher.next() => next,
            _ = asks.recv() => {
                watcher.ask_progress().await;
                continue;
            }
        };
        let is_over = next.as_ref().map_or(true, |response| response.canceled);
        let next = next.map(|response| (response, exec.clone()));
        if said.send(next).await.is_err() || is_over {
            return;
        }
    }
}

fn line_of(line: std::io::Result<Option<String>>) -> Result<String, Failure> {
    let why = match line {
        Ok(Some(line)) => return Ok(line),
        Ok(None) => "EOF".to_owned(),
        Err(error) => error.to_string(),
    };
    let text = format!("error reading watch request line: {why}");
    Err(Failure::new(code::INVALID_INPUT, text))
}

/// A line behind its first word, as a command line.
fn read_watch(words: &[Vec<u8>]) -> Result<Watch, Failure> {
    let command = crate::parse::tuned(<Line as clap::CommandFactory>::command());
    let args = words.iter().map(|word| OsString::from_vec(word.clone()));
    let line = command
        .try_get_matches_from(args)
        .and_then(|matches| <Line as clap::FromArgMatches>::from_arg_matches(&matches))
        .map_err(|error| crate::parse::mistake("watch", &error).with_code(code::BAD_ARGS))?;
    Ok(line.watch)
}
