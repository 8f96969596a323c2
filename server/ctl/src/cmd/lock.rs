//! `lock`: takes a named lock, and holds it while a command runs.

use std::ffi::OsString;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use keelson_api::etcdserverpb::RangeResponse;
use keelson_api::v3lockpb::LockRequest;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Child;

use super::exec::{command, not_run, status_text};
use super::held::{Held, Signals, canceled};
use super::{Context, bytes};
use crate::failure::{Failure, code};
use crate::go::number::flag_i64;
use crate::show::Answer;

/// How long a command may take to end once its lock is lost. Nobody protects what it does then.
const END_GRACE: Duration = Duration::from_secs(5);

/// Acquire a lock and hold it until interrupted, or while a command runs
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  lock backups                      waits, prints the lock's key, holds it until Ctrl-C
  lock backups ./backup.sh          runs it under the lock, returns its exit code
  lock backups --ttl 30 -- ./backup.sh --full

The command's environment has ETCD_LOCK_KEY and ETCD_LOCK_REV, an increasing fencing token.")]
pub(crate) struct Lock {
    #[arg(value_name = "NAME [COMMAND...]")]
    args: Vec<OsString>,
    /// TTL of the lock's lease, in seconds
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = flag_i64)]
    ttl: i64,
}

impl Lock {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let [name, exec @ ..] = self.args.as_slice() else {
            return Err(Failure::bad_args(
                "lock takes a lock name argument and an optional command to execute",
            ));
        };
        let session = Arc::new(ctx.global.connect().await?);
        let mut signals = Signals::new()?;
        let held = Held::grant(session, self.ttl).await?;
        let done = hold(ctx, &held, bytes(name), exec, &mut signals).await;
        // How the command ended counts for more than whether the lock could be given back.
        let freed = held.revoke().await;
        done.and(freed)
    }
}

/// Waits for the lock, and has it until a signal comes or the command has ended.
async fn hold(
    ctx: &Context,
    held: &Held,
    name: Bytes,
    exec: &[OsString],
    signals: &mut Signals,
) -> Result<(), Failure> {
    let mut lost = pin!(held.lost());
    let own = tokio::select! {
        own = take(held, name) => own?,
        _ = signals.any() => return Err(canceled()),
        failure = &mut lost => return Err(gone(&failure)),
    };
    let Some(mut child) = start(exec, &own)? else {
        ctx.show(&Answer::Get(&own))?;
        return tokio::select! {
            _ = signals.any() => Ok(()),
            failure = &mut lost => Err(gone(&failure)),
        };
    };
    tokio::select! {
        done = attend(&mut child, signals) => done,
        failure = &mut lost => {
            end(&mut child).await;
            Err(gone(&failure))
        }
    }
}

fn gone(failure: &Failure) -> Failure {
    Failure::new(code::ERROR, "the lock is lost: its lease expired or was revoked")
        .hint(failure.text.clone())
}

/// Waits for the lock; the key that it is.
async fn take(held: &Held, name: Bytes) -> Result<RangeResponse, Failure> {
    let request = LockRequest { name, lease: held.id };
    // Asking again with the same lease keeps the place in the queue.
    let locked = held.session.wait_for(|stubs| {
        let request = request.clone();
        async move { stubs.lock().lock(request).await }
    });
    let own = held.read(locked.await?.key).await?;
    if own.kvs.is_empty() { Err(Failure::new(code::ERROR, "lock lost on init")) } else { Ok(own) }
}

/// Starts the command, if there is one.
fn start(exec: &[OsString], own: &RangeResponse) -> Result<Option<Child>, Failure> {
    let ([program, args @ ..], [own, ..]) = (exec, own.kvs.as_slice()) else { return Ok(None) };
    let started = command(program, args)
        .env("ETCD_LOCK_KEY", String::from_utf8_lossy(&own.key).into_owned())
        .env("ETCD_LOCK_REV", own.create_revision.to_string())
        .spawn();
    started.map(Some).map_err(|error| Failure::new(code::ERROR, not_run(program, &error)))
}

/// Waits for the command, whose own exit code is the one that counts. A signal does not end the hold:
/// what the lock protects goes on until the command says that it does not.
async fn attend(child: &mut Child, signals: &mut Signals) -> Result<(), Failure> {
    let status = loop {
        tokio::select! {
            status = child.wait() => break status,
            // A terminal tells the command of Ctrl-C by itself.
            signal = signals.any() => if signal == Signal::TERM { send(child, signal) },
        }
    };
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => {
            let exit = status.code().and_then(|code| u8::try_from(code).ok());
            Err(Failure::new(exit.unwrap_or(code::SIGNALLED), status_text(status)))
        }
        Err(error) => {
            let text = format!("waiting for the command: {}", crate::os_text(&error));
            Err(Failure::new(code::ERROR, text))
        }
    }
}

/// Ends a command whose lock may be another's by now.
async fn end(child: &mut Child) {
    send(child, Signal::TERM);
    if tokio::time::timeout(END_GRACE, child.wait()).await.is_err() {
        // It cannot refuse, and has ended then.
        child.kill().await.ok();
    }
}

/// One that has just ended by itself needs no signal.
fn send(child: &Child, signal: Signal) {
    let pid = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
    if let Some(pid) = pid {
        kill_process(pid, signal).ok();
    }
}
