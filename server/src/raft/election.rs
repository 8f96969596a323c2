//! Decides when this member campaigns, and whether it helps another member to.
//!
//! openraft derives its vote timeout, heartbeat timeout and leader lease from the setting that also
//! times elections. Fast failover would then leave no time for a slow link or a slow fsync. So
//! openraft gets long timeouts and no election timer, and this module runs the timer and the pre-vote.
//!
//! Only liveness depends on this timing. openraft still counts and persists the real votes, and no
//! read relies on a leader lease.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::handle::{Raft, RaftHandle};
use super::leadership::Heard;
use super::types::{Member, MemberId, Membership, TypeConfig, Vote};
use super::{terms, wire};
use crate::peer::Call;

/// A follower campaigns after this much silence, in election timeouts.
const SILENCE: Range<f64> = 0.9..1.2;

/// A member rejects candidates for this long after it heard from a leader, in election timeouts.
pub(super) const LEADER_LEASE: f64 = 0.6;

/// Pause between two campaigns, in election timeouts.
const RETRY: Range<f64> = 0.3..0.6;

/// The pause doubles with each term that brings no leader, at most this often.
const BACKOFF_STEPS_MAX: u32 = 4;

/// Timeout of a vote or a read index, in election timeouts.
pub(super) const RPC_TIMEOUT: u32 = 5;

/// Whether a working leader, or a candidate that got this member's vote, was heard recently.
pub(super) fn rejects_candidates(heard: &Heard, election_timeout: Duration) -> bool {
    heard.contact().is_some_and(|at| at.elapsed() < election_timeout.mul_f64(LEADER_LEASE))
}

/// Whether `voter` once served in this cluster and now has an empty log. Its vote must not count: it
/// would elect a candidate that lacks entries which the voter had acknowledged.
pub(super) fn has_lost_its_log(voter: &Member, response: &VoteResponse<TypeConfig>) -> bool {
    !voter.name.is_empty() && response.last_log_id.is_none_or(|last| last.index == 0)
}

/// The part of Raft's state that an election depends on.
pub(super) struct ElectionState {
    pub(super) vote: Vote,
    pub(super) membership: Membership,
    /// A voter whose removal is not committed yet may have the only log that can win.
    may_campaign: bool,
}

impl ElectionState {
    /// Waits for a vote that is being synced, which openraft's metrics do not show yet. Returns `None`
    /// if Raft has stopped.
    pub(super) async fn read(raft: &Raft, own: MemberId) -> Option<Self> {
        let (sender, receiver) = oneshot::channel();
        let request = raft.external_request(move |state| {
            let members = &state.membership_state;
            let mut voters = members.effective().voter_ids().chain(members.committed().voter_ids());
            drop(sender.send(Self {
                vote: *state.vote_ref(),
                membership: members.effective().membership().clone(),
                may_campaign: voters.any(|id| id == own) && !state.server_state.is_leader(),
            }));
        });
        request.await.ok()?;
        receiver.await.ok()
    }

    fn is_quorum(&self, members: &BTreeSet<MemberId>) -> bool {
        let mut configs = self.membership.get_joint_config().iter();
        configs.all(|voters| 2 * voters.intersection(members).count() > voters.len())
    }
}

/// The election timer of one member.
pub(super) struct ElectionTimer {
    handle: RaftHandle,
    heard: Arc<Heard>,
    pre_vote: bool,
    random: u64,
    /// The highest term in any pre-vote response. Voters reject a pre-vote that is not above theirs.
    highest_term: u64,
}

impl ElectionTimer {
    pub(super) fn new(handle: RaftHandle, heard: Arc<Heard>, pre_vote: bool, seed: u64) -> Self {
        Self { handle, heard, pre_vote, random: seed, highest_term: 0 }
    }

    /// Runs until Raft stops.
    pub(super) async fn run(mut self) {
        let mut metrics = self.handle.raft.server_metrics();
        let mut leadership = self.handle.leadership();
        let (mut term, mut backoff_steps) = (0, 0);
        let mut silence = self.draw(SILENCE);
        let mut not_before = Instant::now() + self.draw(RETRY);
        loop {
            let now = Instant::now();
            let current = metrics.borrow_and_update().vote.leader_id().term;
            if std::mem::replace(&mut term, current) != current {
                not_before = now + self.draw(RETRY) * (1 << backoff_steps);
                backoff_steps = BACKOFF_STEPS_MAX.min(backoff_steps + 1);
                silence = self.draw(SILENCE);
            }
            if leadership.borrow_and_update().leader.is_some() && backoff_steps > 0 {
                (not_before, backoff_steps) = (now + self.draw(RETRY), 0);
            }
            let due = self.heard.contact().map_or(not_before, |at| not_before.max(at + silence));
            if due <= now {
                self.campaign(term).await;
                not_before = Instant::now() + self.draw(RETRY);
                continue;
            }
            tokio::select! {
                () = tokio::time::sleep_until(due) => {}
                changed = metrics.changed() => if changed.is_err() { return },
                changed = leadership.changed() => if changed.is_err() { return },
            }
        }
    }

    /// A random multiple of the election timeout.
    fn draw(&mut self, range: Range<f64>) -> Duration {
        self.random = BuildHasherDefault::<DefaultHasher>::default().hash_one(self.random);
        let fraction = self.random as f64 / u64::MAX as f64;
        self.handle.election_timeout.mul_f64(range.start + fraction * (range.end - range.start))
    }

    /// Starts an election, unless `term` is over or the pre-vote fails.
    async fn campaign(&mut self, term: u64) {
        let Some(state) = self.state_if_leaderless(term).await else { return };
        if self.pre_vote {
            let won = tokio::time::timeout(self.handle.election_timeout, self.run_pre_vote(&state));
            if won.await != Ok(true) || self.state_if_leaderless(term).await.is_none() {
                return;
            }
        }
        tracing::info!(term = term + 1, "starting a leader election");
        // If Raft has stopped, `run` sees it next.
        drop(self.handle.raft.trigger().elect(false).await);
    }

    async fn state_if_leaderless(&self, term: u64) -> Option<ElectionState> {
        let RaftHandle { raft, id, integrity, election_timeout, .. } = &self.handle;
        ElectionState::read(raft, *id).await.filter(|state| {
            state.may_campaign
                && state.vote.leader_id().term == term
                && !integrity.is_quarantined()
                && !rejects_candidates(&self.heard, *election_timeout)
        })
    }

    /// Whether a quorum would vote for this member.
    async fn run_pre_vote(&mut self, state: &ElectionState) -> bool {
        let handle = &self.handle;
        let term = self.highest_term.max(state.vote.leader_id().term) + 1;
        let request = VoteRequest::new(Vote::new(term, handle.id), handle.log.last());
        let body = &wire::encode_vote_request(&request);
        let ask = |id| async move {
            let response = handle.call(id, Call::PreVote, body.clone(), handle.election_timeout);
            let response = wire::decode_vote_answer(response.await.ok()?).ok()?;
            terms::check(&response.vote, term).ok()?;
            let voter = state.membership.get_node(&id)?;
            (!has_lost_its_log(voter, &response)).then_some((id, response))
        };
        let others = state.membership.voter_ids().filter(|id| *id != handle.id);
        let mut responses: FuturesUnordered<_> = others.map(ask).collect();
        let mut granted = BTreeSet::from([handle.id]);
        while !state.is_quorum(&granted) {
            let Some(response) = responses.next().await else { return false };
            let Some((id, response)) = response else { continue };
            self.highest_term = self.highest_term.max(response.vote.leader_id().term);
            if response.vote_granted {
                granted.insert(id);
            }
        }
        true
    }
}
