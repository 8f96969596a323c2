//! Who leads, as far as this member can honestly say.
//!
//! openraft names the last leader it heard of until there is a new one, and a leader that has lost
//! its quorum names itself. Clients are told what etcd would tell them: a follower that has not
//! heard from its leader for an election timeout knows none, and neither does a leader that no
//! quorum has answered for as long. Raft has such a leader go on with its heartbeats, as it may find
//! its quorum again; they say that it is without one, and whoever follows it knows no leader either.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use openraft::type_config::alias::InstantOf;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, MissedTickBehavior};

use super::election::LEADER_LEASE;
use super::handle::Raft;
use super::leader_log::log_change;
use super::log_store::LogStore;
use super::types::{MemberId, TypeConfig};

/// Who leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leadership {
    /// The current term.
    pub term: u64,
    /// The leader, if this member knows of one that lives.
    pub leader: Option<MemberId>,
    /// How many leaders this member has followed or been since it started.
    pub changes: u64,
    /// When the last of them came.
    pub since: Option<Instant>,
}

/// Whom this member last heard as its leader, and when.
#[derive(Debug, Default)]
pub(crate) struct Heard {
    last: Mutex<Option<Last>>,
    /// See [`Heard::contact`].
    contact: Mutex<Option<Instant>>,
    /// Somebody else than before.
    news: Notify,
    /// This member leads without a quorum, and says so in its heartbeats.
    forsaken: AtomicBool,
}

#[derive(Clone, Copy, Debug)]
struct Last {
    leader: MemberId,
    when: Instant,
    /// It said that it has no quorum.
    forsaken: bool,
    /// Since when every call to it has failed although its heartbeats arrive.
    failing_since: Option<Instant>,
    /// Those calls have failed for so long that this member wants another leader.
    unreachable: bool,
}

impl Heard {
    /// The leader has just been heard and was followed.
    pub(crate) fn note(&self, leader: MemberId) {
        self.update(leader, None);
    }

    /// The same, by a heartbeat, which says whether the leader is without a quorum.
    pub(crate) fn note_heartbeat(&self, leader: MemberId, forsaken: bool) {
        self.update(leader, Some(forsaken));
    }

    fn update(&self, leader: MemberId, forsaken: Option<bool>) {
        let mut last = self.last.lock();
        let when = Instant::now();
        let before = last.filter(|last| last.leader == leader);
        let new = Last { leader, when, forsaken: false, failing_since: None, unreachable: false };
        let known = before.unwrap_or(new);
        let now = Last { when, forsaken: forsaken.unwrap_or(known.forsaken), ..known };
        *last = Some(now);
        if !now.forsaken && !now.unreachable {
            *self.contact.lock() = Some(when);
        }
        if before.is_none_or(|before| before.forsaken != now.forsaken) {
            self.news.notify_one();
        }
    }

    /// Records the result of a call. A leader that can send heartbeats but accepts no connections is
    /// of no use to this member's clients.
    pub(super) fn note_call(&self, to: MemberId, answered: bool, election_timeout: Duration) {
        let mut last = self.last.lock();
        let Some(last) = last.as_mut().filter(|last| last.leader == to) else { return };
        let one_way = !answered && last.when.elapsed() < election_timeout / 2;
        last.failing_since = one_way.then(|| last.failing_since.unwrap_or_else(Instant::now));
        last.unreachable = last.failing_since.is_some_and(|at| at.elapsed() > 2 * election_timeout);
    }

    /// When this member last led, heard from a working leader, or granted a vote.
    pub(super) fn contact(&self) -> Option<Instant> {
        *self.contact.lock()
    }

    pub(super) fn reset_election_timer(&self) {
        *self.contact.lock() = Some(Instant::now());
    }

    fn within(&self, leader: MemberId, silence_max: Duration) -> bool {
        let last = *self.last.lock();
        last.is_some_and(|last| {
            last.leader == leader && !last.forsaken && last.when.elapsed() <= silence_max
        })
    }

    /// Whether this member leads without a quorum.
    pub(crate) fn is_forsaken(&self) -> bool {
        self.forsaken.load(Ordering::Relaxed)
    }
}

/// When the newest message that a quorum acknowledged was sent, and its age when that was first seen.
#[derive(Default)]
struct QuorumAck(Option<(InstantOf<TypeConfig>, Duration)>);

impl QuorumAck {
    /// Silence counts from the acknowledgement, so a round trip of up to `silence_max` is not silence.
    fn silence(&mut self, sent: InstantOf<TypeConfig>, silence_max: Duration) -> Duration {
        let known = self.0.filter(|(known, _)| *known == sent);
        let (_, round_trip) = *self.0.insert(known.unwrap_or((sent, sent.elapsed())));
        sent.elapsed().saturating_sub(round_trip.min(silence_max))
    }
}

/// Keeps a [`Leadership`] up to date.
pub(crate) struct LeadershipWatch {
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) own: MemberId,
    pub(crate) heard: Arc<Heard>,
    pub(crate) silence_max: Duration,
    /// How often silence is looked for.
    pub(crate) interval: Duration,
}

impl LeadershipWatch {
    pub(crate) async fn run(self, leadership: watch::Sender<Leadership>) {
        let mut changes = self.raft.server_metrics();
        let mut tick = tokio::time::interval(self.interval);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut progress = self.raft.metrics();
        let (mut elected, mut ack) = (None, QuorumAck::default());
        loop {
            let (term, leader) = self.look(&mut ack);
            let same_term = elected.filter(|(elected_in, _)| *elected_in == term);
            elected = self.leads().then(|| same_term.unwrap_or((term, Instant::now())));
            // Whoever has just been elected has not been answered yet.
            let unanswered = elected.filter(|_| leader.is_none());
            let forsaken = unanswered.is_some_and(|(_, at)| at.elapsed() >= self.silence_max);
            self.heard.forsaken.store(forsaken, Ordering::Relaxed);
            if elected.is_some() && !forsaken {
                self.heard.reset_election_timer();
            }
            leadership.send_if_modified(|known| {
                if (known.term, known.leader) == (term, leader) {
                    return false;
                }
                log_change(known, term, leader);
                if leader.is_some() {
                    known.changes += 1;
                    known.since = Some(Instant::now());
                }
                (known.term, known.leader) = (term, leader);
                true
            });
            tokio::select! {
                changed = changes.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                // The first acknowledgement by a quorum is no change of the server metrics.
                Ok(()) = progress.changed(), if unanswered.is_some() => {}
                () = self.heard.news.notified() => {}
                _ = tick.tick() => {}
            }
        }
    }

    /// Whether Raft thinks that this member leads.
    fn leads(&self) -> bool {
        self.raft.metrics().borrow_watched().state.is_leader()
    }

    fn look(&self, ack: &mut QuorumAck) -> (u64, Option<MemberId>) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let lives = |leader: &MemberId| {
            if *leader != self.own {
                return self.heard.within(*leader, self.silence_max);
            }
            let voters: Vec<_> = metrics.membership_config.voter_ids().collect();
            let acked = metrics.last_quorum_acked.as_ref();
            let alone = voters == [self.own];
            let silence = acked.map_or(Duration::MAX, |sent| ack.silence(**sent, self.silence_max));
            let lease_left = self.silence_max.mul_f64(LEADER_LEASE).saturating_sub(silence);
            *self.log.lease_end.lock() = (!alone).then(|| Instant::now() + lease_left);
            metrics.state.is_leader() && (alone || silence <= self.silence_max)
        };
        let leader = metrics.current_leader.filter(lives);
        (metrics.vote.leader_id().term, leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_counts_while_it_is_heard_and_has_a_quorum() {
        // Nothing here takes so long.
        let hour = Duration::from_secs(3600);
        let heard = Heard::default();
        let [one, two] = [1, 2].map(MemberId);
        assert!(!heard.within(one, hour));
        heard.note(one);
        assert!(heard.within(one, hour) && !heard.within(two, hour));
        heard.note_heartbeat(one, true);
        assert!(!heard.within(one, hour));
        heard.note(one);
        assert!(!heard.within(one, hour), "entries say nothing of its quorum");
        heard.note_heartbeat(one, false);
        assert!(heard.within(one, hour));
        heard.note_heartbeat(one, true);
        heard.note(two);
        assert!(heard.within(two, hour) && !heard.within(one, hour), "another one begins anew");
    }
}
