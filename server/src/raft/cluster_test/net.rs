//! Frames handed over by hand in the place of gRPC, which can be lost at will.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, future};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::rig::CLUSTER;
use crate::peer::{Answers, Call, Envelope, PeerError, PeerHandler, PeerTransport, Requests};
use crate::raft::types::MemberId;

/// Hands frames over.
#[derive(Default)]
pub(super) struct Net {
    pub(super) handlers: Mutex<BTreeMap<MemberId, Arc<dyn PeerHandler>>>,
    /// Members that nothing reaches and that reach nobody.
    pub(super) cut: Mutex<BTreeSet<MemberId>>,
    /// Pairs of caller and callee that cannot connect. The opposite direction is a separate pair.
    pub(super) blocked: Mutex<BTreeSet<(MemberId, MemberId)>>,
    /// Members whose calls, in and out, take this much longer.
    pub(super) round_trips: Mutex<BTreeMap<MemberId, Duration>>,
    /// `--election-timeout` of the members, if it is not the rig's.
    pub(super) election_timeout: Option<Duration>,
    /// Members that no entries reach, though calls do.
    pub(super) withheld: Mutex<BTreeSet<MemberId>>,
    /// How long the answer to a heartbeat is under way.
    pub(super) heartbeats_take: Mutex<Duration>,
    /// Answers to forwarded proposals that get lost on their way back.
    pub(super) answers_to_lose: AtomicUsize,
    /// Transfers of snapshots that break, each after as many frames from the leader.
    pub(super) snapshots_to_break: Mutex<Vec<usize>>,
    /// Snapshots stand still at their first piece.
    pub(super) snapshots_wait: watch::Sender<bool>,
    /// How often each member has asked another for its vote, or whether it would get it.
    pub(super) votes_asked: Mutex<BTreeMap<MemberId, usize>>,
    /// Snapshots that were begun, and frames of them that were handed over.
    pub(super) snapshots: AtomicUsize,
    pub(super) snapshot_frames: AtomicUsize,
}

impl Net {
    fn reach(&self, from: MemberId, to: MemberId) -> Result<Arc<dyn PeerHandler>, PeerError> {
        let not_sent = |why: &str| PeerError::NotSent { to, why: why.to_owned() };
        if !self.joins(from, to) {
            return Err(not_sent("cut"));
        }
        let handler = self.handlers.lock().get(&to).cloned().ok_or_else(|| not_sent("absent"))?;
        let envelope = Envelope { cluster: CLUSTER, from, to };
        handler.admit(&envelope).map_err(|refused| PeerError::Refused { to, refused })?;
        Ok(handler)
    }

    fn joins(&self, from: MemberId, to: MemberId) -> bool {
        let cut = self.cut.lock();
        !cut.contains(&from) && !cut.contains(&to) && !self.blocked.lock().contains(&(from, to))
    }

    fn round_trip(&self, from: MemberId, to: MemberId) -> Duration {
        let round_trips = self.round_trips.lock();
        round_trips.get(&from).max(round_trips.get(&to)).copied().unwrap_or_default()
    }

    fn delivers(&self, to: MemberId) -> bool {
        !self.withheld.lock().contains(&to)
    }

    fn loses_answer(&self, call: Call) -> bool {
        let lose = |left: usize| left.checked_sub(1);
        call == Call::Propose
            && self.answers_to_lose.fetch_update(Ordering::SeqCst, Ordering::SeqCst, lose).is_ok()
    }
}

/// One member's way to the others.
pub(super) struct Link {
    pub(super) net: Arc<Net>,
    pub(super) own: MemberId,
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "link of {}", self.own)
    }
}

impl PeerTransport for Link {
    fn know(&self, _member: MemberId, _peer_urls: &[String]) {}

    fn call(
        &self,
        to: MemberId,
        call: Call,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let (net, from) = (Arc::clone(&self.net), self.own);
        if matches!(call, Call::Vote | Call::PreVote) {
            *net.votes_asked.lock().entry(from).or_default() += 1;
        }
        Box::pin(async move {
            let handler = net.reach(from, to)?;
            // On a task of its own, as a request goes on when the one who asked has gone.
            let answering = tokio::spawn(handler.call(from, call, body));
            let no_answer = |why: &str| PeerError::NoAnswer { to, why: why.to_owned() };
            if net.loses_answer(call) {
                return Err(no_answer("lost"));
            }
            let way =
                if call == Call::Heartbeat { *net.heartbeats_take.lock() } else { Duration::ZERO };
            let answering = async move {
                tokio::time::sleep(way + net.round_trip(from, to)).await;
                answering.await
            };
            match tokio::time::timeout(timeout, answering).await {
                Ok(Ok(answer)) => answer.map_err(|refused| PeerError::Refused { to, refused }),
                Ok(Err(_)) | Err(_) => Err(no_answer("timed out")),
            }
        })
    }

    fn append(
        &self,
        to: MemberId,
        requests: Requests,
    ) -> BoxFuture<'static, Result<Answers<PeerError>, PeerError>> {
        let (net, from) = (Arc::clone(&self.net), self.own);
        Box::pin(async move {
            let handler = net.reach(from, to)?;
            if !net.delivers(to) {
                return Err(PeerError::NotSent { to, why: "withheld".to_owned() });
            }
            let there = Arc::clone(&net);
            let requests = requests
                .take_while(move |_| future::ready(there.joins(from, to) && there.delivers(to)));
            let answers = handler.append(from, Box::pin(requests));
            let answers = answers
                .map(move |answer| answer.map_err(|refused| PeerError::Refused { to, refused }))
                .take_while(move |_| future::ready(net.joins(from, to)));
            Ok(Box::pin(answers) as Answers<PeerError>)
        })
    }

    fn snapshot(
        &self,
        to: MemberId,
        requests: Requests,
    ) -> BoxFuture<'static, Result<Answers<PeerError>, PeerError>> {
        let (net, from) = (Arc::clone(&self.net), self.own);
        Box::pin(async move {
            let handler = net.reach(from, to)?;
            let frames = net.snapshots_to_break.lock().pop().unwrap_or(usize::MAX);
            net.snapshots.fetch_add(1, Ordering::SeqCst);
            let there = Arc::clone(&net);
            let requests = requests.take(frames).enumerate().filter_map(move |(number, frame)| {
                let there = Arc::clone(&there);
                async move {
                    there.snapshot_frames.fetch_add(1, Ordering::SeqCst);
                    let mut waits = there.snapshots_wait.subscribe();
                    if number > 1 {
                        waits.wait_for(|waits| !waits).await.ok()?;
                    }
                    there.joins(from, to).then_some(frame)
                }
            });
            let answers = handler.snapshot(from, Box::pin(requests));
            let answers = answers
                .map(move |answer| answer.map_err(|refused| PeerError::Refused { to, refused }))
                .take_while(move |_| future::ready(net.joins(from, to)));
            Ok(Box::pin(answers) as Answers<PeerError>)
        })
    }
}
