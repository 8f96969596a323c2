//! `elect`: stands for election under a name, or watches who is elected.

use std::ffi::OsString;
use std::pin::pin;
use std::sync::Arc;

use clap::Args;
use keelson_api::errors::Error as EtcdError;
use keelson_api::etcdserverpb::{RangeRequest, RangeResponse};
use keelson_api::mvccpb::event::EventType;
use keelson_api::v3electionpb::{CampaignRequest, LeaderKey, LeaderRequest, ResignRequest};
use tokio_stream::StreamExt as _;

use super::held::{Held, Signals, canceled};
use super::watch_stream::Watcher;
use super::{Context, bytes};
use crate::connect::Session;
use crate::failure::{Failure, code};
use crate::keys::prefix_interval;
use crate::show::Answer;

/// Campaign in an election with a value, or observe it with -l
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  elect scheduler host-7            waits, prints the key, leads until Ctrl-C
  elect -l scheduler                prints each leader")]
pub(crate) struct Elect {
    #[arg(value_name = "NAME [VALUE]")]
    args: Vec<OsString>,
    /// Observe the election instead of campaigning
    #[arg(short, long)]
    listen: bool,
}

impl Elect {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let (name, value) = match self.args.as_slice() {
            [name] if self.listen => (name, None),
            [_, _] if self.listen => {
                return Err(Failure::bad_args("proposal given but -l is set"));
            }
            [name, value] => (name, Some(value)),
            [_] => return Err(Failure::bad_args("no proposal argument but -l not set")),
            _ => {
                return Err(Failure::bad_args(
                    "elect takes one election name argument and an optional proposal argument",
                ));
            }
        };
        let session = Arc::new(ctx.global.connect().await?);
        let mut signals = Signals::new()?;
        let Some(value) = value else {
            return tokio::select! {
                done = observe(ctx, &session, bytes(name)) => done,
                _ = signals.any() => Ok(()),
            };
        };
        let held = Held::grant(session, 0).await?;
        let request = CampaignRequest { name: bytes(name), lease: held.id, value: bytes(value) };
        let done = campaign(ctx, &held, request, &mut signals).await;
        let resigned = held.revoke().await;
        done.and(resigned)
    }
}

/// Waits to be elected, and leads until it is told to stop.
async fn campaign(
    ctx: &Context,
    held: &Held,
    request: CampaignRequest,
    signals: &mut Signals,
) -> Result<(), Failure> {
    let expired =
        |failure: Failure| Failure::new(code::ERROR, "elect: session expired").hint(failure.text);
    let mut lost = pin!(held.lost());
    let leader = tokio::select! {
        leader = win(ctx, held, request) => leader?,
        _ = signals.any() => return Err(canceled()),
        failure = &mut lost => return Err(expired(failure)),
    };
    tokio::select! {
        failure = deposed(held, leader) => Err(failure),
        _ = signals.any() => Ok(()),
        failure = &mut lost => Err(expired(failure)),
    }
}

async fn win(ctx: &Context, held: &Held, request: CampaignRequest) -> Result<LeaderKey, Failure> {
    let won = held.session.wait_for(|stubs| {
        let request = request.clone();
        async move { stubs.election().campaign(request).await }
    });
    let leader = won.await?.leader.unwrap_or_default();
    ctx.show(&Answer::Get(&held.read(leader.key.clone()).await?))?;
    Ok(leader)
}

/// Waits until somebody deletes the leader's key: that ends the leadership, and who leads must hear of
/// it.
async fn deposed(held: &Held, leader: LeaderKey) -> Failure {
    let (key, revision) = (leader.key.clone(), leader.rev);
    let session = Arc::clone(&held.session);
    let mut watcher = Watcher::interval(session, key, bytes::Bytes::new(), revision + 1);
    loop {
        let response = match watcher.next().await {
            Ok(response) => response,
            Err(failure) => return failure,
        };
        if response.events.iter().any(|event| event.r#type() == EventType::Delete) {
            let resign = ResignRequest { leader: Some(leader) };
            drop(held.session.stubs().election().resign(resign).await);
            return Failure::new(code::ERROR, "the leadership is lost: its key was deleted");
        }
    }
}

/// Shows who leads, whichever members come and go.
async fn observe(ctx: &Context, session: &Session, name: bytes::Bytes) -> Result<(), Failure> {
    let request = LeaderRequest { name };
    let mut shown = None;
    loop {
        let leaders = session.wait_for(|stubs| {
            let request = request.clone();
            async move { stubs.election().observe(request).await }
        });
        let mut leaders = leaders.await?;
        let status = loop {
            let leader = match leaders.next().await {
                Some(Ok(leader)) => leader,
                Some(Err(status)) => break status,
                None => {
                    may_read(session, &request.name).await?;
                    break EtcdError::Stopped.status();
                }
            };
            // Whoever asks anew is told once more.
            if leader.kv != shown {
                shown.clone_from(&leader.kv);
                let kvs = leader.kv.into_iter().collect();
                let header = leader.header;
                let response = RangeResponse { header, kvs, more: false, count: 0 };
                ctx.show(&Answer::Get(&response))?;
            }
        };
        session.recover(status).await?;
    }
}

/// Why an election cannot be watched: etcd ends the stream without a word where it would refuse a read.
async fn may_read(session: &Session, name: &bytes::Bytes) -> Result<(), Failure> {
    let keys = [name.as_ref(), b"/".as_slice()].concat();
    let (key, range_end) = prefix_interval(keys.into());
    let request = RangeRequest { key, range_end, limit: 1, ..RangeRequest::default() };
    let read = session.wait_for(|stubs| {
        let request = request.clone();
        async move { stubs.kv().range(request).await }
    });
    read.await.map(|_| ())
}
