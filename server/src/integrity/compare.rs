//! Compares this member with the others: digests often, history now and then.
//!
//! Each member asks all others for the digests of what they have applied, which costs next to
//! nothing. The leader has all members hash their history now and then, and after compactions;
//! whoever starts has it done once before it serves. Hashing reads everything, so it is paced by
//! how long it takes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{join, join_all};
use keelson_store::alarm::{Alarm, AlarmKind};
use keelson_store::auth::Caller;
use keelson_store::command::{AlarmCommand, Command};
use keelson_store::digest::Point;
use keelson_store::types::{LogIndex, Revision};
use keelson_store::{HashKv, Store};
use keelson_wal::disk::Disk;
use tokio::time::{Instant, MissedTickBehavior};

use super::condition::{Finding, Integrity, Kind};
use super::desk::Desk;
use super::fetch::ask;
use super::judge::{Verdict, judge};
use super::wire::{Answer, Question, note_members};
use crate::raft::{MemberId, Proposer, RaftHandle, Row, Stores};

/// How often digests are compared.
const DIGEST_INTERVAL: Duration = Duration::from_secs(5);

/// Entries whose digests are asked for: near ones for members that are close, far ones for others.
pub(super) const SAMPLE_MAX: usize = 48;

/// Another member's answer from memory.
pub(super) const DIGEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A hash over all of a large store: so long,
const HASH_TIMEOUT: Duration = Duration::from_secs(120);

/// or so many times as long as this member has just taken for the same.
const HASH_PATIENCE: u32 = 4;

/// The least time between two hashes of history, where nothing else is asked for.
const HASH_INTERVAL_MIN: Duration = Duration::from_secs(300);

/// Hashing takes no more than this part of the time.
const HASH_PART: u32 = 200;

/// Rounds in a row that members must differ without a majority before the alarm is raised: others
/// may be about to answer.
const UNDECIDED_ROUNDS: u32 = 6;

/// Tries to find a revision that this member and others can hash alike, before it serves.
const INITIAL_TRIES: usize = 3;

/// About what an alarm takes in the log.
const ALARM_BYTES: usize = 24;

/// When members are compared.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CompareOptions {
    /// `--corrupt-check-time`: time between two hashes of history; by our own pace if it is 0.
    pub(crate) hash_interval: Duration,
    /// `--compact-hash-check-time`: after a compaction, no earlier than this since the last one.
    pub(crate) compact_interval: Duration,
    /// How long a start waits for its comparison.
    pub(crate) initial_wait: Duration,
}

/// What compares; cheap to clone.
#[derive(Clone)]
pub(crate) struct Comparer {
    pub(crate) raft: RaftHandle,
    pub(crate) store: Store,
    pub(crate) stores: Arc<Stores>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) desk: Arc<Desk>,
    pub(crate) integrity: Arc<Integrity>,
    pub(crate) proposer: Proposer,
    pub(crate) options: CompareOptions,
}

/// What is remembered from round to round.
#[derive(Default)]
struct Memory {
    undecided: u32,
    noted: Vec<Row>,
    /// Rounds in a row in which a peer answered but had no digest in common with this member.
    uncompared: BTreeMap<MemberId, u32>,
    hashed: Option<Hashed>,
}

/// The last hash of history that this member, leading, has had compared.
#[derive(Clone, Copy)]
struct Hashed {
    when: Instant,
    took: Duration,
    compacted: Revision,
}

impl Comparer {
    /// Compares for as long as the node runs.
    pub(crate) async fn run(self) {
        let mut memory = Memory::default();
        let mut tick = tokio::time::interval(DIGEST_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            self.note_members(&mut memory).await;
            if self.integrity.is_quarantined() {
                memory.undecided = 0;
                continue;
            }
            self.digests(&mut memory).await;
            if !memory.uncompared.is_empty() && self.check_origins_differ().await {
                continue;
            }
            if self.hash_is_due(&mut memory) {
                self.hashes(&mut memory).await;
            }
        }
    }

    /// Compares history with the others' before anything is served, if they answer in time; else it
    /// goes on behind.
    pub(crate) async fn initial(&self) {
        let comparing = tokio::spawn(self.clone().compare_own());
        if tokio::time::timeout(self.options.initial_wait, comparing).await.is_err() {
            tracing::info!("the initial hash check continues in the background");
        }
    }

    async fn compare_own(self) {
        if self.check_origins_differ().await {
            return;
        }
        for _ in 0..INITIAL_TRIES {
            if self.others().is_empty() {
                return;
            }
            let revision = self.store.view().revision();
            let asked = Question::Hash(revision);
            let asking = self.ask_all(&asked, HASH_TIMEOUT);
            let (own, answers) = join(self.desk.hash(revision), asking).await;
            let Ok(own) = own else { return };
            let said = self.comparable(own, answers);
            if said.len() < 2 {
                continue;
            }
            match judge(self.raft.member_id(), &self.voters(), &said) {
                Verdict::Same => {
                    tracing::info!(
                        revision = own.revision.0,
                        members = said.len(),
                        "hash check passed"
                    );
                }
                Verdict::OwnWrong => self.own_hash_is_wrong(own, &said),
                // The leader looks after it.
                verdict @ (Verdict::OthersWrong(_) | Verdict::Undecided) => {
                    tracing::warn!(
                        ?verdict,
                        ?said,
                        "hash check failed: members have different data"
                    );
                }
            }
            return;
        }
    }

    fn own_hash_is_wrong(&self, own: HashKv, said: &BTreeMap<MemberId, u32>) {
        self.integrity.quarantine(Finding {
            kind: Kind::Hash,
            what: format!(
                "the hash up to revision {} (compacted at {}) differs from the majority's: {}",
                own.revision.0,
                own.compacted.0,
                shown(said, |hash| format!("{hash:08x}"))
            ),
        });
    }

    /// A start that cannot read its store must know whom to ask.
    async fn note_members(&self, memory: &mut Memory) {
        let rows = self.raft.members();
        if rows == memory.noted || rows.is_empty() {
            return;
        }
        let (disk, stores, noting) =
            (Arc::clone(&self.disk), Arc::clone(&self.stores), rows.clone());
        let noted =
            tokio::task::spawn_blocking(move || note_members(&*disk, stores.member_dir(), &noting));
        match noted.await {
            Ok(Ok(())) => memory.noted = rows,
            Ok(Err(error)) => tracing::warn!(%error, "cannot save the peer list used for repair"),
            Err(error) => tracing::warn!(%error, "cannot save the peer list used for repair"),
        }
    }

    pub(super) fn voters(&self) -> BTreeSet<MemberId> {
        self.raft.members().into_iter().filter(|row| row.voting).map(|row| row.id).collect()
    }

    fn others(&self) -> Vec<MemberId> {
        let own = self.raft.member_id();
        self.raft.members().into_iter().map(|row| row.id).filter(|id| *id != own).collect()
    }

    pub(super) async fn ask_all(
        &self,
        question: &Question,
        timeout: Duration,
    ) -> Vec<(MemberId, Answer)> {
        let transport = self.raft.transport();
        let asked = self.others().into_iter().map(|id| {
            let transport = Arc::clone(&transport);
            async move { (id, ask(&*transport, id, question, timeout).await) }
        });
        let answered = join_all(asked).await.into_iter();
        answered.filter_map(|(id, answer)| Some((id, answer.ok()?))).collect()
    }

    async fn digests(&self, memory: &mut Memory) {
        let sample = self.store.digests(SAMPLE_MAX);
        if sample.is_empty() {
            return;
        }
        let asked = sample.iter().map(|point| (point.index, point.chain.since)).collect();
        let answers = self.ask_all(&Question::Digests(asked), DIGEST_TIMEOUT).await;
        self.report_uncompared(memory, &answers);
        let Some((index, said)) = most_said(self.raft.member_id(), &sample, answers) else {
            return;
        };
        self.integrity.counts.digests_compared.fetch_add(1, Ordering::Relaxed);
        let verdict = judge(self.raft.member_id(), &self.voters(), &said);
        let shown = || shown(&said, |digest| format!("{digest:016x}"));
        match verdict {
            Verdict::Same => memory.undecided = 0,
            Verdict::OwnWrong => self.integrity.quarantine(Finding {
                kind: Kind::Digest,
                what: format!(
                    "this member's digest at entry {} differs from the majority's: {}",
                    index.0,
                    shown()
                ),
            }),
            Verdict::OthersWrong(wrong) => {
                memory.undecided = 0;
                tracing::warn!(
                    ?wrong,
                    index = index.0,
                    "a peer's digest differs from this member's"
                );
            }
            Verdict::Undecided => self.undecided(memory, &shown()).await,
        }
    }

    /// A peer that lags has no digest in common for a moment. If that lasts, its data goes unchecked.
    fn report_uncompared(&self, memory: &mut Memory, answers: &[(MemberId, Answer)]) {
        let before = std::mem::take(&mut memory.uncompared);
        for (peer, answer) in answers {
            if matches!(answer, Answer::Digests(points) if !points.is_empty()) {
                continue;
            }
            self.integrity.counts.uncompared.fetch_add(1, Ordering::Relaxed);
            let rounds = before.get(peer).map_or(1, |rounds| rounds.saturating_add(1));
            memory.uncompared.insert(*peer, rounds);
            if rounds.is_multiple_of(UNDECIDED_ROUNDS) {
                tracing::warn!(%peer, rounds, "cannot compare digests: no applied entry in common");
            }
        }
    }

    /// Nobody can say who is right: as with etcd, nothing more is written.
    async fn undecided(&self, memory: &mut Memory, said: &str) {
        memory.undecided += 1;
        tracing::error!(
            said,
            rounds = memory.undecided,
            "members have different data, and no majority agrees"
        );
        if memory.undecided >= UNDECIDED_ROUNDS {
            let alarm = Alarm { member: 0, kind: AlarmKind::Corrupt };
            raise_corrupt(&self.store, &self.proposer, alarm).await;
        }
    }

    /// Whether this member, leading, is to have history compared now.
    fn hash_is_due(&self, memory: &mut Memory) -> bool {
        if self.raft.status().leader != Some(self.raft.member_id()) {
            memory.hashed = None;
            return false;
        }
        let compacted = self.store.view().compacted();
        let Some(last) = memory.hashed else {
            // A leader begins with a pause like that between two.
            let (when, took) = (Instant::now(), Duration::ZERO);
            memory.hashed = Some(Hashed { when, took, compacted });
            return false;
        };
        let own_pace = HASH_INTERVAL_MIN.max(last.took * HASH_PART);
        let interval = match self.options.hash_interval {
            Duration::ZERO => own_pace,
            asked => asked,
        };
        let since = last.when.elapsed();
        let after_compaction = self.options.compact_interval.max(last.took * HASH_PART);
        since >= interval || (compacted != last.compacted && since >= after_compaction)
    }

    async fn hashes(&self, memory: &mut Memory) {
        let when = Instant::now();
        let compacted = self.store.view().compacted();
        let revision = self.store.view().revision();
        let hashed = self.desk.hash(revision).await;
        let took = when.elapsed();
        memory.hashed = Some(Hashed { when, took, compacted });
        let Ok(own) = hashed else { return };
        let timeout = HASH_TIMEOUT.max(took * HASH_PATIENCE);
        let answers = self.ask_all(&Question::Hash(own.revision), timeout).await;
        let said = self.comparable(own, answers);
        let voters = self.voters();
        match judge(self.raft.member_id(), &voters, &said) {
            Verdict::Same => {}
            Verdict::OwnWrong => self.own_hash_is_wrong(own, &said),
            Verdict::OthersWrong(wrong) => {
                tracing::warn!(
                    ?wrong,
                    revision = own.revision.0,
                    "peers have a different hash than this member"
                );
                let transport = self.raft.transport();
                for id in wrong {
                    // Who does not hear it is told the next time.
                    drop(ask(&*transport, id, &Question::Verdict(own), timeout).await);
                }
            }
            Verdict::Undecided => {
                let text = shown(&said, |hash| format!("{hash:08x}"));
                tracing::error!(said = text, "members have different data, and no majority agrees");
                if voters.iter().all(|id| said.contains_key(id)) {
                    let alarm = Alarm { member: 0, kind: AlarmKind::Corrupt };
                    raise_corrupt(&self.store, &self.proposer, alarm).await;
                }
            }
        }
    }

    /// What all members that can say it say of history up to the same revision from the same on.
    fn comparable(&self, own: HashKv, answers: Vec<(MemberId, Answer)>) -> BTreeMap<MemberId, u32> {
        let mut said = BTreeMap::from([(self.raft.member_id(), own.hash)]);
        for (id, answer) in answers {
            if let Answer::Hash(other) = answer
                && (other.revision, other.compacted) == (own.revision, own.compacted)
            {
                said.insert(id, other.hash);
                self.integrity.counts.hashes_compared.fetch_add(1, Ordering::Relaxed);
            }
        }
        let mut peers = self.others();
        peers.retain(|id| !said.contains_key(id));
        if !peers.is_empty() {
            self.integrity.counts.uncompared.fetch_add(peers.len() as u64, Ordering::Relaxed);
            tracing::warn!(
                ?peers,
                revision = own.revision.0,
                "cannot compare hashes: these peers are down, behind, or at another compaction"
            );
        }
        said
    }
}

/// The entry that most members have said something about, the newest of them, and what they said.
fn most_said(
    own: MemberId,
    sample: &[Point],
    answers: Vec<(MemberId, Answer)>,
) -> Option<(LogIndex, BTreeMap<MemberId, u64>)> {
    let mut said: BTreeMap<LogIndex, BTreeMap<MemberId, u64>> = BTreeMap::new();
    for (id, answer) in answers {
        let Answer::Digests(points) = answer else { continue };
        for point in points {
            let known = sample.iter().find(|own| own.index == point.index);
            let Some(known) = known.filter(|known| known.chain.since == point.chain.since) else {
                continue;
            };
            let row = said.entry(point.index).or_default();
            row.insert(own, known.chain.digest);
            row.insert(id, point.chain.digest);
        }
    }
    said.into_iter().max_by_key(|(index, row)| (row.len(), *index))
}

fn shown<T>(said: &BTreeMap<MemberId, T>, word: impl Fn(&T) -> String) -> String {
    let one = |(id, said): (&MemberId, &T)| format!("{id}={}", word(said));
    said.iter().map(one).collect::<Vec<_>>().join(" ")
}

/// Raises CORRUPT, unless it is raised. What does not come about is tried again by whoever asks.
pub(super) async fn raise_corrupt(store: &Store, proposer: &Proposer, alarm: Alarm) {
    if store.view().alarms().contains(alarm) {
        return;
    }
    let command = Command::Alarm(AlarmCommand { raise: true, alarm });
    match proposer.propose(command.on_behalf_of(Caller::Node), ALARM_BYTES).await {
        Ok(_) => tracing::error!(member = alarm.member, "alarm CORRUPT raised"),
        Err(error) => tracing::warn!(%error, "cannot raise the CORRUPT alarm: retrying"),
    }
}

#[cfg(test)]
mod tests {
    use keelson_store::digest::Chain;

    use super::*;

    fn point(index: u64, since: u64, digest: u64) -> Point {
        Point { index: LogIndex(index), chain: Chain { since: LogIndex(since), digest } }
    }

    #[test]
    fn members_are_compared_where_most_of_them_have_been() {
        let own = MemberId(1);
        let sample = [point(9, 1, 90), point(8, 1, 80), point(4, 1, 40)];
        let of = |id, points: &[Point]| (MemberId(id), Answer::Digests(points.to_vec()));
        let answers = vec![
            of(2, &[point(9, 1, 90), point(4, 1, 40)]),
            of(3, &[point(8, 1, 81), point(4, 1, 41)]),
            // Its chain begins elsewhere and says nothing.
            of(4, &[point(4, 2, 40)]),
            (MemberId(5), Answer::Heard),
        ];
        let (index, said) = most_said(own, &sample, answers).unwrap();
        assert_eq!(index, LogIndex(4));
        let expected = [(1, 40), (2, 40), (3, 41)].map(|(id, digest)| (MemberId(id), digest));
        assert_eq!(said, BTreeMap::from(expected));
        assert_eq!(most_said(own, &sample, vec![of(2, &[])]), None);
    }
}
