//! A transport that listens to what it is told: refusals and lost peers are logged once, and a member that hears
//! that it was removed stops asking. It adds to each heartbeat whether the leader is without a
//! quorum, which Raft does not know.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::leadership::Heard;
use super::roster::Roster;
use super::types::MemberId;
use super::wire;
use crate::peer::{Answers, Call, PeerError, PeerTransport, Refusal, Requests};

/// The transport that Raft uses.
#[derive(Clone, Debug)]
pub(crate) struct Watched {
    transport: Arc<dyn PeerTransport>,
    roster: Arc<Roster>,
    heard: Arc<Heard>,
    /// Who has refused, and why, since it last took a message.
    refusing: Arc<Mutex<BTreeSet<(MemberId, Refusal)>>>,
    outages: Arc<Mutex<BTreeMap<MemberId, Outage>>>,
    election_timeout: Duration,
}

/// An unbroken series of failed calls to one peer.
#[derive(Debug)]
struct Outage {
    since: Instant,
    logged: bool,
}

impl Watched {
    pub(crate) fn new(
        transport: Arc<dyn PeerTransport>,
        roster: Arc<Roster>,
        heard: Arc<Heard>,
        election_timeout: Duration,
    ) -> Self {
        let (refusing, outages) = Default::default();
        Self { transport, roster, heard, refusing, outages, election_timeout }
    }

    /// The members that did not answer their last call.
    pub(super) fn unreachable(&self) -> Vec<MemberId> {
        self.outages.lock().keys().copied().filter(|id| !self.roster.was_removed(*id)).collect()
    }

    fn track_reachability(&self, peer: MemberId, call: Call, error: Option<&PeerError>) {
        let may_wait_for_apply = matches!(call, Call::Propose | Call::Reconfigure | Call::Lease);
        let failure = match error {
            Some(PeerError::NoAnswer { .. }) if may_wait_for_apply => return,
            Some(PeerError::NoAnswer { why, .. } | PeerError::NotSent { why, .. }) => Some(why),
            Some(PeerError::Refused { .. }) | None => None,
        };
        self.heard.note_call(peer, failure.is_none(), self.election_timeout);
        let mut outages = self.outages.lock();
        if let Some(error) = failure {
            let outage =
                outages.entry(peer).or_insert(Outage { since: Instant::now(), logged: false });
            if !outage.logged && outage.since.elapsed() >= self.election_timeout {
                outage.logged = true;
                tracing::warn!(%peer, error, "peer is unreachable");
            }
        } else if let Some(Outage { since, logged: true }) = outages.remove(&peer) {
            tracing::info!(%peer, after = ?since.elapsed(), "peer is reachable again");
        }
    }

    fn see(&self, to: MemberId, error: Option<&PeerError>) {
        let Some(PeerError::Refused { refused, .. }) = error else {
            if error.is_none() {
                self.refusing.lock().retain(|(who, _)| *who != to);
            }
            return;
        };
        if self.refusing.lock().insert((to, refused.why)) {
            tracing::warn!(%to, why = %refused.why, text = refused.text, "a peer rejects this member's messages");
        }
        if refused.why == Refusal::Removed {
            self.roster.expel();
        }
    }
}

type Opening = BoxFuture<'static, Result<Answers<PeerError>, PeerError>>;

impl Watched {
    fn seen(self, to: MemberId, opening: Opening) -> Opening {
        Box::pin(async move {
            let opened = opening.await;
            self.see(to, opened.as_ref().err());
            let answers: Answers<PeerError> =
                Box::pin(opened?.inspect(move |answer| self.see(to, answer.as_ref().err())));
            Ok(answers)
        })
    }
}

impl PeerTransport for Watched {
    fn know(&self, member: MemberId, peer_urls: &[String]) {
        self.transport.know(member, peer_urls);
    }

    fn call(
        &self,
        to: MemberId,
        call: Call,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let body = if call == Call::Heartbeat {
            wire::say_forsaken(&body, self.heard.is_forsaken())
        } else {
            body
        };
        let (this, answer) = (self.clone(), self.transport.call(to, call, body, timeout));
        Box::pin(async move {
            let answer = answer.await;
            this.see(to, answer.as_ref().err());
            this.track_reachability(to, call, answer.as_ref().err());
            answer
        })
    }

    fn append(
        &self,
        to: MemberId,
        requests: Requests,
    ) -> BoxFuture<'static, Result<Answers<PeerError>, PeerError>> {
        self.clone().seen(to, self.transport.append(to, requests))
    }

    fn snapshot(
        &self,
        to: MemberId,
        requests: Requests,
    ) -> BoxFuture<'static, Result<Answers<PeerError>, PeerError>> {
        self.clone().seen(to, self.transport.snapshot(to, requests))
    }
}
