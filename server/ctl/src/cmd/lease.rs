//! `lease`: grant, revoke, timetolive, list, keep-alive.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, Subcommand};
use keelson_api::errors::Error as EtcdError;
use keelson_api::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
use tokio::time::{Instant, sleep};
use tokio_stream::StreamExt as _;
use tonic::{Response, Status};

use super::{Context, one, text};
use crate::connect::{PAUSE, Safety, Session, Stubs};
use crate::failure::{Failure, code};
use crate::go::number::parse_i64;
use crate::show::{Answer, Form, say};

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Lease {
    Grant(Grant),
    Revoke(Revoke),
    Timetolive(TimeToLive),
    List(List),
    KeepAlive(KeepAlive),
}

/// Create a lease with a TTL in seconds
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  lease grant 60                    prints the lease's id")]
pub(crate) struct Grant {
    #[arg(value_name = "SECONDS")]
    args: Vec<OsString>,
}

/// Revoke a lease and delete its keys
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  lease revoke 32695410dcc0ca06")]
pub(crate) struct Revoke {
    #[arg(value_name = "LEASE")]
    args: Vec<OsString>,
}

/// Show the remaining TTL of a lease
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  lease timetolive 32695410dcc0ca06 --keys")]
pub(crate) struct TimeToLive {
    #[arg(value_name = "LEASE")]
    args: Vec<OsString>,
    /// List the keys attached to the lease
    #[arg(long)]
    keys: bool,
}

/// Show all leases
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  lease list")]
pub(crate) struct List {
    #[arg(hide = true)]
    args: Vec<OsString>,
}

/// Keep renewing a lease until interrupted
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  lease keep-alive 32695410dcc0ca06
  lease keep-alive --once 32695410dcc0ca06")]
pub(crate) struct KeepAlive {
    #[arg(value_name = "LEASE")]
    args: Vec<OsString>,
    /// Renew the lease once and exit
    #[arg(long)]
    once: bool,
}

impl Lease {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        match self {
            Self::Grant(command) => command.run(ctx).await,
            Self::Revoke(command) => command.run(ctx).await,
            Self::Timetolive(command) => command.run(ctx).await,
            Self::List(_) => list(ctx).await,
            Self::KeepAlive(command) => command.run(ctx).await,
        }
    }
}

/// The one argument: a lease's id in hexadecimal.
fn lease_id(args: &[OsString], missing: &str) -> Result<i64, Failure> {
    let given = text(one(args, missing)?)?;
    parse_i64(&given, 16)
        .map_err(|why| Failure::bad_args(format!("bad lease ID arg ({why}), expecting ID in Hex")))
}

impl Grant {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let given = text(one(&self.args, "lease grant command needs TTL argument")?)?;
        let ttl =
            parse_i64(&given, 10).map_err(|why| Failure::bad_args(format!("bad TTL ({why})")))?;
        let session = ctx.global.connect().await?;
        let request = LeaseGrantRequest { ttl, id: 0 };
        let response = session
            .ask(Safety::Write, |stubs| async move { stubs.lease().lease_grant(request).await })
            .await
            .map_err(|failure| failure.wrap(|why| format!("failed to grant lease ({why})")))?;
        ctx.show(&Answer::LeaseGrant(&response))
    }
}

impl Revoke {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let id = lease_id(&self.args, "lease revoke command needs 1 argument")?;
        let session = ctx.global.connect().await?;
        let request = LeaseRevokeRequest { id };
        let response = session
            .ask(Safety::Write, |stubs| async move { stubs.lease().lease_revoke(request).await })
            .await
            .map_err(|failure| failure.wrap(|why| format!("failed to revoke lease ({why})")))?;
        ctx.show(&Answer::LeaseRevoke(id, &response))
    }
}

impl TimeToLive {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let id = lease_id(&self.args, "lease timetolive command needs lease ID as argument")?;
        let session = ctx.global.connect().await?;
        let request = LeaseTimeToLiveRequest { id, keys: self.keys };
        let response = session
            .ask(
                Safety::Read,
                |stubs| async move { stubs.lease().lease_time_to_live(request).await },
            )
            .await
            .map_err(|failure| failure.with_code(code::BAD_CONNECTION))?;
        ctx.show(&Answer::TimeToLive { response: &response, with_keys: self.keys })
    }
}

async fn list(ctx: &Context) -> Result<(), Failure> {
    let session = ctx.global.connect().await?;
    let response = session
        .ask(Safety::Read, |stubs| async move {
            stubs.lease().lease_leases(LeaseLeasesRequest {}).await
        })
        .await
        .map_err(|failure| failure.with_code(code::BAD_CONNECTION))?;
    ctx.show(&Answer::Leases(&response))
}

/// Renews a lease once.
async fn renew(stubs: Stubs, id: i64) -> Result<Response<LeaseKeepAliveResponse>, Status> {
    // The request stays open until its answer has come: some servers end the stream with it.
    let (sender, receiver) = tokio::sync::mpsc::channel(1);
    let sent = sender.try_send(LeaseKeepAliveRequest { id });
    assert!(sent.is_ok(), "a new channel has room for one");
    let requests = tokio_stream::wrappers::ReceiverStream::new(receiver);
    let mut answers = stubs.lease().lease_keep_alive(requests).await?.into_inner();
    let answer = answers.next().await.unwrap_or_else(|| Err(EtcdError::Stopped.status()))?;
    drop(sender);
    Ok(Response::new(answer))
}

/// A lease that lives, and is renewed for as long as it does.
pub(super) struct Living<'a> {
    session: &'a Session,
    id: i64,
    /// The pause between two renewals, and the longest that one attempt may take: a member that stands
    /// still leaves time for others.
    third: Duration,
    /// When it has run out, unless an answer comes before.
    end: Instant,
}

impl<'a> Living<'a> {
    /// One that has just been granted or renewed, for some seconds.
    pub(super) fn new(session: &'a Session, id: i64, ttl: i64) -> Self {
        let third = Duration::from_millis(u64::try_from(ttl).unwrap_or(1).saturating_mul(1000) / 3);
        Self { session, id, third, end: Instant::now() + third * 3 }
    }

    /// Renews it when that is due; None if it has ended. What goes wrong is tried again, at the next
    /// member, for as long as the lease may live.
    pub(super) async fn renew(&mut self) -> Result<Option<LeaseKeepAliveResponse>, Failure> {
        sleep(self.third).await;
        loop {
            let (id, left) = (self.id, self.end.saturating_duration_since(Instant::now()));
            let attempt = |stubs| renew(stubs, id);
            let asked = self.session.ask_within(Safety::Read, self.third.min(left), attempt);
            let failure = match asked.await {
                Ok(answer) if answer.ttl > 0 => {
                    *self = Self::new(self.session, id, answer.ttl);
                    return Ok(Some(answer));
                }
                Ok(_) => return Ok(None),
                Err(failure) => failure,
            };
            if Instant::now() + PAUSE >= self.end {
                return Err(failure);
            }
            self.session.move_on()?;
            sleep(PAUSE).await;
        }
    }
}

impl KeepAlive {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let id = lease_id(&self.args, "lease keep-alive command needs lease ID as argument")?;
        let session = ctx.global.connect().await?;
        let failed = |failure: Failure| failure.with_code(code::BAD_CONNECTION);
        let first = session.ask(Safety::Read, |stubs| renew(stubs, id)).await.map_err(failed)?;
        let mut living = Living::new(&session, id, first.ttl);
        let mut renewed = Some(first).filter(|first| first.ttl > 0);
        if self.once {
            let answer = renewed.ok_or_else(|| failed(EtcdError::LeaseNotFound.status().into()))?;
            return ctx.show(&Answer::KeepAlive(&answer));
        }
        while let Some(answer) = renewed {
            ctx.show(&Answer::KeepAlive(&answer))?;
            renewed = living.renew().await.map_err(failed)?;
        }
        // The other forms are for programs, which see that no answer follows.
        if ctx.printer.form != Form::Simple {
            return Ok(());
        }
        say(format!("lease {id:016x} expired or revoked."))
    }
}
