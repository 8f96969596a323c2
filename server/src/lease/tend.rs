//! The leader's work: it learns all leases when it begins, revokes those that have run out, and
//! notes now and then how much is left.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use keelson_store::Lease;
use keelson_store::command::{Command, Expiry, LeaseCheckpoint, LeaseRevoke, Remaining};
use keelson_store::response::Rejection;
use keelson_store::types::{LeaseId, LogIndex, Term};
use tokio::sync::watch;

use super::deadlines::{Deadlines, Millis};
use super::lessor::{CHECKPOINT_BYTES, Lessor, Works, millis_by};
use crate::raft::{Leadership, Proposer};

/// The longest between two looks at the clock: a machine that was suspended finds out that late.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The shortest, so that leases which end one after the other end a few at a time.
const LOOK_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Leases in one round of revocations, which becomes one log entry: applied in four milliseconds, so
/// that puts in between do not wait long.
const REVOKE_MAX: usize = 128;

/// Rounds of revocations under way: one is applied while the next one is written.
const ROUNDS_MAX: usize = 2;

/// Pause before a revocation that came to nothing is proposed again.
const RETRY_PAUSE: Millis = 1_000;

/// Notes in one command.
const NOTES_MAX: usize = 1024;

/// Leases that are read at a time.
const READ_SLICE: usize = 10_000;

/// About what a revocation takes in the log.
const REVOKE_BYTES: usize = 24;

/// Pause before leases are read again.
const READ_AGAIN_PAUSE: Duration = Duration::from_millis(10);

/// What a leader has proposed in its term and not heard of. It outlives a loss of the quorum: what
/// Raft refuses meanwhile is proposed again once there is one, and counts if the term is the same.
#[derive(Default)]
struct UnderWay<'a> {
    term: u64,
    /// Of revocations.
    rounds: FuturesUnordered<BoxFuture<'a, ()>>,
    notes: FuturesUnordered<BoxFuture<'a, ()>>,
}

impl UnderWay<'_> {
    /// Returns once there is nothing any more that might still come into the log.
    async fn landed(&mut self) {
        while self.rounds.next().await.is_some() {}
        while self.notes.next().await.is_some() {}
    }
}

impl Lessor {
    /// Follows who leads for as long as the runtime lives.
    pub(super) async fn tend(self: Arc<Self>, works: Works) {
        let (this, works) = (&*self, &works);
        let mut leadership = works.raft.leadership();
        let mut under_way = UnderWay::default();
        loop {
            let Leadership { term, leader, .. } = *leadership.borrow_and_update();
            let ended = if leader == Some(works.raft.member_id()) {
                if under_way.term != term {
                    // Whatever comes of the former term's, apply passes over it.
                    under_way = UnderWay { term, ..UnderWay::default() };
                }
                tokio::select! {
                    ended = changed(&mut leadership) => ended,
                    never = this.lead(works, &mut under_way) => match never {},
                }
            } else {
                changed(&mut leadership).await
            };
            // What it knew is worth nothing when it leads again: others may have led meanwhile.
            self.table.lock().leave();
            if ended {
                return;
            }
        }
    }

    async fn lead<'a>(
        &'a self,
        works: &'a Works,
        under_way: &mut UnderWay<'a>,
    ) -> std::convert::Infallible {
        under_way.landed().await;
        let UnderWay { term, rounds, notes } = under_way;
        let term = *term;
        self.learn(works, term).await;
        loop {
            let (expired, due, next) = self.due(term, rounds.len(), notes.len());
            if !expired.is_empty() {
                rounds.push(self.revoke(&works.proposer, term, expired).boxed());
            }
            if !due.is_empty() {
                notes.push(self.note(&works.proposer, term, due).boxed());
            }
            tokio::select! {
                Some(()) = rounds.next() => {}
                Some(()) = notes.next() => {}
                () = tokio::time::sleep(next) => {}
            }
        }
    }

    /// What is to be done now, as far as there is room for it, and how long until the next look.
    fn due(
        &self,
        term: u64,
        rounds: usize,
        notes: usize,
    ) -> (Vec<(LeaseId, LogIndex)>, Vec<Remaining>, Duration) {
        let now = self.now();
        let mut table = self.table.lock();
        let Some(deadlines) = table.leading(term) else {
            return (Vec::new(), Vec::new(), LOOK_INTERVAL);
        };
        let expired =
            if rounds < ROUNDS_MAX { deadlines.expired(now, REVOKE_MAX) } else { Vec::new() };
        let due = if notes == 0 { deadlines.due_checkpoints(now, NOTES_MAX) } else { Vec::new() };
        let next = deadlines.next().map_or(LOOK_INTERVAL, |at| {
            Duration::from_millis(at.saturating_sub(now)).min(LOOK_INTERVAL)
        });
        (expired, due, next.max(LOOK_INTERVAL_MIN))
    }

    /// Reads all leases, once everything is applied that is in the log before an entry of its own:
    /// whatever an earlier leader has granted or revoked is among it, and whatever this one has
    /// proposed in the same term before it lost its quorum and found it again.
    async fn learn(&self, works: &Works, term: u64) {
        loop {
            // A member that does not lead, or is quarantined, appends nothing for this.
            if works.raft.confirm_lead().await == Some(term) && caught_up(works, term).await {
                self.table.lock().read(term);
                let view = works.raft.store().view();
                let extra = self.options.election_timeout.as_millis();
                let extra = Millis::try_from(extra).unwrap_or(Millis::MAX);
                let clock = Arc::clone(&self.options.clock);
                let read = tokio::task::spawn_blocking(move || {
                    let mut leases: Vec<Lease> = Vec::new();
                    let mut from = Some(LeaseId(i64::MIN));
                    while let Some(first) = from {
                        let slice = view.leases(first, READ_SLICE)?;
                        from = slice.last().and_then(|last| last.id.0.checked_add(1)).map(LeaseId);
                        leases.extend(slice);
                    }
                    // A million of them take some tenths of a second more.
                    let deadlines = Deadlines::begin(&leases, millis_by(&clock), extra);
                    Ok::<_, keelson_store::Error>((leases.len(), deadlines))
                });
                match read.await {
                    Ok(Ok((count, deadlines))) => {
                        if self.table.lock().lead(deadlines, self.now()) {
                            tracing::info!(term, leases = count, "started the lease expiry timers");
                            return;
                        }
                    }
                    Ok(Err(error)) => tracing::error!(%error, "cannot load leases from the store"),
                    Err(error) => tracing::error!(%error, "the task that loads leases failed"),
                }
            }
            tokio::time::sleep(READ_AGAIN_PAUSE).await;
        }
    }

    /// Revokes leases, each at a revision of its own.
    async fn revoke(&self, proposer: &Proposer, term: u64, leases: Vec<(LeaseId, LogIndex)>) {
        let revoke = |(id, granted): (LeaseId, LogIndex)| {
            let expiry = Some(Expiry { term: Term(term), granted });
            let command = Command::LeaseRevoke(LeaseRevoke { id, expiry });
            proposer.propose(command, REVOKE_BYTES)
        };
        let proposed = join_all(leases.iter().copied().map(revoke)).await;
        let again = self.now() + RETRY_PAUSE;
        let mut table = self.table.lock();
        for ((id, granted), proposed) in leases.into_iter().zip(proposed) {
            let done = match proposed {
                Ok(proposal) => match proposal.outcome {
                    Ok(_) => {
                        self.metrics.mvcc.leases_expired.inc();
                        true
                    }
                    Err(Rejection::LeaseNotFound) => true,
                    Err(_) => false,
                },
                Err(_) => false,
            };
            if !done && let Some(deadlines) = table.leading(term) {
                deadlines.not_revoked(id, granted, again);
            }
        }
    }

    /// Notes what is left of leases. Whatever comes of it, it may have been written.
    async fn note(&self, proposer: &Proposer, term: u64, leases: Vec<Remaining>) {
        let checkpoint = LeaseCheckpoint { term: Term(term), leases: leases.clone() };
        let bytes = leases.len() * CHECKPOINT_BYTES;
        let proposed = proposer.propose(Command::LeaseCheckpoint(checkpoint), bytes).await;
        if let Err(error) = proposed {
            tracing::warn!(%error, leases = leases.len(), "lease checkpoint failed");
        }
        if let Some(deadlines) = self.table.lock().leading(term) {
            for Remaining { id, granted, .. } in leases {
                deadlines.noted(id, granted);
            }
        }
    }
}

/// Has an entry applied that says nothing, and all that is before it; false if that was not in this
/// term, or is not known.
async fn caught_up(works: &Works, term: u64) -> bool {
    let nothing = LeaseCheckpoint { term: Term(term), leases: Vec::new() };
    let proposed = works.proposer.propose(Command::LeaseCheckpoint(nothing), CHECKPOINT_BYTES);
    proposed.await.is_ok_and(|proposal| proposal.term == term)
}

/// Waits for another leader or term; true when Raft is gone.
async fn changed(leadership: &mut watch::Receiver<Leadership>) -> bool {
    leadership.changed().await.is_err()
}
