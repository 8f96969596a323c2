//! openraft's state machine on the store.
//!
//! The store is durable by itself, a step behind: what it has applied and not yet flushed is
//! replayed from the log after a crash. So a "snapshot" costs nothing here: building one only
//! reads how far RocksDB has flushed, and that position is what lets openraft purge the log. The
//! log is never purged further, which is the whole of the guarantee. A snapshot that came from
//! another member is a store of its own, which takes the place of this one.
//!
//! What takes long is applied on another thread: Raft's own must stay free for heartbeats and
//! votes. What does not is applied here at once, because a lone client would wait for the hand-over
//! twice. If it takes long after all, the rest of it is handed over.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use keelson_store as store;
use keelson_store::auth::AuthChange;
use keelson_store::types::{LogIndex, LogPosition, Term};
use keelson_store::{Applier, Store};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta};
use tokio::time::Instant;

use super::auth_desk::AuthDesk;
use super::codec::{self, AppliedMembership};
use super::feature_level::check_level;
use super::flights::{Applied, Flights, Landing};
use super::lease_desk::LeaseDesk;
use super::proposer::ProposeError;
use super::quarantine::Took;
use super::rebuild::Rebuild;
use super::roster::Roster;
use super::snapshot::Candidate;
use super::types::{Entry, LogId, ProposalId, StoredMembership, TypeConfig};
use crate::integrity::{Finding, Integrity, Kind};
use crate::observe::metrics::{Metrics, Part};
use crate::watch::Feed;

/// Bytes of commands that are applied on Raft's thread at the most: a few hundred small puts,
/// about a millisecond.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// What of a batch is not done there by then is left to another thread. A command that finds its key in
/// memory takes some microseconds; in a store that is far larger than that, some reads of the disk.
const INLINE_TIME_MAX: Duration = Duration::from_millis(5);

/// Entries applied in one write batch at the most; with it, the store's memory for one batch is
/// bounded by this many entries of the largest admitted request.
const APPLY_ENTRIES_MAX: usize = 1024;

/// Bytes of commands after which a batch is full: one larger entry still fits.
const APPLY_BYTES_MAX: usize = 8 << 20;

/// Pause between two attempts to write to a store whose disk is full.
const ROOM_PAUSE: Duration = Duration::from_secs(1);

/// A snapshot on disk: a store that was received from another member. Empty for the descriptions
/// that only gate the purge.
#[derive(Debug, Default)]
pub(crate) struct SnapshotDir(Option<Candidate>);

impl SnapshotDir {
    pub(crate) fn received(candidate: Candidate) -> Self {
        Self(Some(candidate))
    }
}

/// What an entry takes along past its being applied.
struct Ticket {
    responder: Option<ApplyResponder<TypeConfig>>,
    id: Option<ProposalId>,
    term: u64,
}

/// Entries on their way into one write batch.
#[derive(Default)]
struct Gathered {
    entries: Vec<store::LogEntry>,
    tickets: Vec<Ticket>,
    bytes: usize,
    long: bool,
}

/// What the times of batches are told to.
struct Timing {
    metrics: Arc<Metrics>,
    applies: Arc<Part>,
    /// A batch that takes longer is slow.
    slow: Duration,
}

impl Timing {
    /// Each command has its share of its batch's time: what a batch is written for is done for all
    /// of them together.
    fn note(&self, tally: &store::metrics::Tally, took: Duration) {
        self.metrics.disk.backend_commit_seconds.observe(took.as_secs_f64());
        self.metrics.disk.backend_write_seconds.observe(took.as_secs_f64());
        if took > self.slow {
            self.metrics.server.slow_apply.inc();
        }
        let commands = u32::try_from(tally.commands()).unwrap_or(u32::MAX).max(1);
        for (kind, ok, count) in tally.each() {
            self.applies.observe_many(2 * kind + usize::from(!ok), took / commands, count);
        }
    }
}

/// Applies committed entries; the only writer of the store.
pub(crate) struct StateMachine {
    store: Store,
    /// Away only while a long batch is applied on another thread.
    applier: Option<Applier>,
    flights: Arc<Flights>,
    roster: Arc<Roster>,
    feed: Feed,
    leases: Option<Arc<dyn LeaseDesk>>,
    auth: Arc<dyn AuthDesk>,
    /// Where the log ended when the process began. What is applied up to there has been before, as
    /// far as clients are concerned: tokens that were made then ended with the former process.
    began: u64,
    /// The term of that last entry.
    began_term: u64,
    timing: Timing,
    disk_is_quick: Arc<dyn Fn() -> bool + Send + Sync>,
    /// What batches have taken of Raft's thread since it was left to others.
    taken: Duration,
    integrity: Arc<Integrity>,
    /// While this member is quarantined: the last entry that was passed over.
    passed: Option<u64>,
    /// The position the last description named, so that an unmoved one is not built again.
    described: Option<LogPosition>,
}

impl StateMachine {
    pub(crate) fn new(
        store: Store,
        applier: Applier,
        flights: Arc<Flights>,
        roster: Arc<Roster>,
        feed: Feed,
        (metrics, slow): (Arc<Metrics>, Duration),
        integrity: Arc<Integrity>,
    ) -> Self {
        let applier = Some(applier);
        let timing = Timing { applies: metrics.requests.applies(), metrics, slow };
        let auth = Arc::new(());
        Self {
            store,
            applier,
            flights,
            roster,
            feed,
            leases: None,
            auth,
            began: 0,
            began_term: 0,
            timing,
            disk_is_quick: Arc::new(|| true),
            taken: Duration::ZERO,
            integrity,
            passed: None,
            described: None,
        }
    }

    /// Has somebody told what becomes of leases and of users.
    /// The log ended at `began` when the process did begin.
    pub(crate) fn telling(
        mut self,
        leases: Arc<dyn LeaseDesk>,
        auth: Arc<dyn AuthDesk>,
        (began_term, began): (u64, u64),
    ) -> Self {
        self.leases = Some(leases);
        self.auth = auth;
        self.began = began;
        self.began_term = began_term;
        self
    }

    /// Has another thread wait for the disk unless that is quick.
    pub(crate) fn minding(mut self, disk_is_quick: Arc<dyn Fn() -> bool + Send + Sync>) -> Self {
        self.disk_is_quick = disk_is_quick;
        self
    }

    fn gather(
        &self,
        batch: &mut Gathered,
        (entry, responder): EntryResponder<TypeConfig>,
    ) -> io::Result<()> {
        let (mut entry, id, long) = translate(entry, &self.roster)?;
        batch.long |= long;
        if let store::Payload::Commands(commands) = &entry.payload {
            batch.bytes += commands.len();
        }
        entry.wanted = id.as_ref().is_some_and(|id| self.flights.awaits(id));
        batch.tickets.push(Ticket { responder, id, term: entry.position.term.0 });
        batch.entries.push(entry);
        Ok(())
    }

    /// The last entry that Raft takes for applied.
    fn position(&self) -> u64 {
        let applied = self.store.applied().map_or(0, |at| at.index.0);
        self.passed.unwrap_or(0).max(applied)
    }

    /// Passes over entries, as the store is not to be touched: nobody here knows what they did.
    fn pass_over(&mut self, batch_end: Option<LogPosition>, tickets: Vec<Ticket>) {
        self.passed = batch_end.map(|at| at.index.0).or(self.passed);
        for ticket in tickets {
            if let Some(id) = ticket.id {
                self.flights.fail(&id, ProposeError::Timeout);
            }
            if let Some(responder) = ticket.responder {
                responder.send(());
            }
        }
    }

    /// Whether another member can help this one to another store.
    fn has_others(&self) -> bool {
        self.roster.has_others()
    }

    /// Puts a copy of another member's store in the place of this one, if the log has come as far.
    pub(crate) async fn take_over(&mut self, mut rebuild: Box<Rebuild>) -> io::Result<Took> {
        if !self.integrity.is_quarantined() {
            // A snapshot of the leader's was faster, and the copy is of no use any more.
            return Ok(Took::Place);
        }
        let upto = self.position();
        if rebuild.applied() > upto {
            return Ok(Took::Ahead(rebuild));
        }
        let mut applier = self.applier.take().expect("one thing is done after the other");
        let taking = tokio::task::spawn_blocking(move || {
            let taken = rebuild.advance(upto).and_then(|()| {
                let candidate = rebuild.finish()?;
                applier.replace(candidate.adopt_as_repair()?).map_err(io::Error::other)
            });
            (applier, taken)
        });
        let (applier, taken) = taking.await.map_err(io::Error::other)?;
        self.applier = Some(applier);
        taken?;
        self.replaced()?;
        Ok(Took::Place)
    }

    /// Another store has taken the place of the one before.
    fn replaced(&mut self) -> io::Result<()> {
        self.passed = None;
        self.auth.replaced();
        let applied = applied_membership(&self.store)?;
        check_level(applied.agreed.required_level()).map_err(io::Error::other)?;
        self.roster.install(applied);
        self.described = None;
        self.integrity.healed();
        self.feed.moved();
        Ok(())
    }

    /// Hands entries to the store, and again for as long as its disk is full: they are committed, and
    /// the log keeps them. Whoever waits for them is told in time that it takes too long.
    async fn carry_out(
        &mut self,
        mut entries: Vec<store::LogEntry>,
        elsewhere: bool,
    ) -> io::Result<Result<Vec<Vec<store::response::Outcome>>, store::Error>> {
        loop {
            let mut applier = self.applier.take().expect("batches are applied one after the other");
            let mut done = None;
            if !elsewhere {
                let began = Instant::now();
                let mut has_time = || began.elapsed() < INLINE_TIME_MAX;
                done = applier.apply_while(&entries, &mut has_time).transpose();
            }
            let outcomes = match done {
                Some(outcomes) => outcomes,
                None => {
                    let applying = tokio::task::spawn_blocking(move || {
                        let outcomes = applier.apply(&entries);
                        (applier, entries, outcomes)
                    });
                    let (back, same, outcomes) = applying.await.map_err(io::Error::other)?;
                    (applier, entries) = (back, same);
                    outcomes
                }
            };
            self.applier = Some(applier);
            match outcomes {
                Err(error) if error.is_full() => self.until_room(&error).await?,
                outcomes => return Ok(outcomes),
            }
        }
    }

    /// Returns once the store takes writes again.
    async fn until_room(&mut self, error: &store::Error) -> io::Result<()> {
        tracing::error!(%error, "the store's disk is full: apply is paused until space is freed");
        loop {
            tokio::time::sleep(ROOM_PAUSE).await;
            let mut applier = self.applier.take().expect("it was put back");
            let beginning = tokio::task::spawn_blocking(move || (applier.begin_again(), applier));
            let (begun, applier) = beginning.await.map_err(io::Error::other)?;
            self.applier = Some(applier);
            match begun {
                Ok(()) => break,
                Err(error) if error.is_full() => {}
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        tracing::info!("the store's disk has free space again: apply resumed");
        Ok(())
    }

    /// Applies one batch and answers those who wait for it.
    async fn apply_batch(&mut self, batch: Gathered) -> io::Result<()> {
        let Gathered { entries, tickets, bytes, long } = batch;
        let batch_end = entries.last().map(|entry| entry.position);
        if self.integrity.is_quarantined() {
            self.pass_over(batch_end, tickets);
            return Ok(());
        }
        // An entry of a later term was not in the log at start-up: it has replaced a truncated tail.
        if let Some(new) = entries.iter().find(|entry| entry.position.term.0 > self.began_term) {
            self.began = self.began.min(new.position.index.0.saturating_sub(1));
        }
        let (began, synced) = (Instant::now(), self.timing.metrics.requests.synced());
        // While RocksDB syncs its folder, at the end of each flush, whoever wants a snapshot of it or asks it
        // anything has to wait.
        let elsewhere = long
            || bytes > INLINE_BYTES_MAX
            || self.applier.as_ref().is_some_and(Applier::is_late)
            || !(self.disk_is_quick)()
            || self.store.holds_back();
        let outcomes = self.carry_out(entries, elsewhere).await?;
        let applier = self.applier.as_ref().expect("it is back");
        let outcomes = match outcomes {
            Ok(outcomes) => outcomes,
            Err(error) if error.is_damage() => {
                let what = format!("corruption found while applying entries: {error}");
                self.integrity.quarantine(Finding { kind: Kind::Store, what });
                if !self.has_others() {
                    return Err(io::Error::other(error));
                }
                self.pass_over(batch_end, tickets);
                return Ok(());
            }
            Err(error) => return Err(io::Error::other(error)),
        };
        let applied = Applied { began, ended: Instant::now(), synced };
        if !elsewhere {
            self.taken += applied.ended - began;
        }
        self.timing.note(applier.tally(), applied.ended - began);
        self.feed.moved();
        if let Some(leases) = &self.leases
            && !applier.lease_changes().is_empty()
        {
            leases.applied(applier.lease_changes());
        }
        if !applier.auth_changes().is_empty() {
            let of_now = |change: &&AuthChange| match change {
                AuthChange::Token { index, .. } => index.0 > self.began,
                AuthChange::Forget(_) | AuthChange::ForgetAll => true,
            };
            let changes: Vec<_> = applier.auth_changes().iter().filter(of_now).cloned().collect();
            self.auth.applied(&changes);
        }
        assert_eq!(outcomes.len(), tickets.len(), "outcomes for each entry");
        for (ticket, outcomes) in tickets.into_iter().zip(outcomes) {
            if let Some(id) = ticket.id {
                self.flights.land(&id, Landing { term: ticket.term, outcomes, applied });
            }
            if let Some(responder) = ticket.responder {
                responder.send(());
            }
        }
        Ok(())
    }
}

/// A snapshot that takes the place of the store; until it is dropped.
struct InProgress(prometheus::IntGauge);

impl InProgress {
    fn begin(metrics: &Metrics) -> Self {
        let gauge = metrics.server.snapshots_applying.clone();
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// What the store is to apply for an entry, with who proposed it and whether it may take long.
pub(super) fn translate(
    entry: Entry,
    roster: &Roster,
) -> io::Result<(store::LogEntry, Option<ProposalId>, bool)> {
    let position = position(&entry.log_id);
    let (mut id, mut long) = (None, false);
    let payload = match entry.payload {
        EntryPayload::Blank => store::Payload::Blank,
        EntryPayload::Normal(proposed) => {
            if let Some(agreement) = codec::decode_agreement(&proposed)? {
                let applied = roster.agree(agreement);
                check_level(applied.agreed.required_level()).map_err(io::Error::other)?;
                store::Payload::Membership(codec::encode_applied_membership(&applied))
            } else {
                let proposed = codec::decode_proposal(&proposed)?;
                (id, long) = (proposed.id, proposed.long);
                store::Payload::Commands(proposed.commands)
            }
        }
        EntryPayload::Membership(membership) => {
            let stored = StoredMembership::new(Some(entry.log_id), membership);
            let applied = roster.apply(stored);
            store::Payload::Membership(codec::encode_applied_membership(&applied))
        }
    };
    Ok((store::LogEntry { position, payload, wanted: false }, id, long))
}

fn position(log_id: &LogId) -> LogPosition {
    LogPosition { term: Term(log_id.leader_id.term), index: LogIndex(log_id.index) }
}

fn log_id(position: LogPosition) -> LogId {
    codec::log_id(position.term.0, position.index.0)
}

/// What the store keeps of the members.
pub(crate) fn applied_membership(store: &Store) -> io::Result<AppliedMembership> {
    match store.membership().map_err(io::Error::other)? {
        Some(bytes) => Ok(codec::decode_applied_membership(&bytes)?),
        None => Ok(AppliedMembership::default()),
    }
}

fn stored_membership(store: &Store) -> io::Result<StoredMembership> {
    Ok(applied_membership(store)?.stored)
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotDir;
    type SnapshotBuilder = FlushedPosition;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let applied = self.store.applied().map(log_id);
        Ok((applied, stored_membership(&self.store)?))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut batch = Gathered::default();
        while let Some(entry) = entries.next().await {
            self.gather(&mut batch, entry?)?;
            if batch.entries.len() >= APPLY_ENTRIES_MAX || batch.bytes >= APPLY_BYTES_MAX {
                self.apply_batch(std::mem::take(&mut batch)).await?;
                // A log that was missed may be a thousand batches, and none of them may have waited.
                tokio::task::yield_now().await;
            }
        }
        if !batch.entries.is_empty() {
            self.apply_batch(batch).await?;
        }
        // What was committed while a long batch was applied comes as thousands of small ones in a row.
        if self.taken >= INLINE_TIME_MAX {
            self.taken = Duration::ZERO;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<FlushedPosition> {
        let persisted = self.store.persisted().ok().flatten();
        if !force && persisted == self.described {
            return None;
        }
        self.described = persisted;
        Some(FlushedPosition(self.store.clone()))
    }

    async fn get_snapshot_builder(&mut self) -> FlushedPosition {
        FlushedPosition(self.store.clone())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        snapshot: SnapshotDir,
    ) -> io::Result<()> {
        let candidate =
            snapshot.0.ok_or_else(|| io::Error::other("the snapshot contains no store"))?;
        let metrics = Arc::clone(&self.timing.metrics);
        let repairs = self.integrity.is_quarantined();
        let _applying = InProgress::begin(&metrics);
        let mut applier = self.applier.take().expect("one thing is done after the other");
        // The store counts before anything is read from it: a crash comes back to it, or to the
        // former one with the log that belongs to it, which is purged only after this.
        let installing = tokio::task::spawn_blocking(move || {
            let began = Instant::now();
            let engine = if repairs { candidate.adopt_as_repair() } else { candidate.adopt() }?;
            let seconds = began.elapsed().as_secs_f64();
            metrics.network.snapshots.fsync_seconds.observe(seconds);
            applier.replace(engine).map_err(io::Error::other)?;
            Ok::<_, io::Error>(applier)
        });
        self.applier = Some(installing.await.map_err(io::Error::other)??);
        self.replaced()?;
        tracing::info!(%meta, "installed a snapshot");
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotDir>>> {
        describe(&self.store)
    }
}

/// Builds the description of what RocksDB has flushed.
pub(crate) struct FlushedPosition(Store);

impl RaftSnapshotBuilder<TypeConfig> for FlushedPosition {
    type SnapshotData = SnapshotDir;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotDir>> {
        let described = describe(&self.0)?;
        Ok(described.unwrap_or_else(|| Snapshot {
            meta: SnapshotMeta::default(),
            snapshot: SnapshotDir::default(),
        }))
    }
}

fn describe(store: &Store) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotDir>>> {
    let Some(persisted) = store.persisted().map_err(io::Error::other)? else { return Ok(None) };
    let membership = stored_membership(store)?;
    // A membership later than the flushed position is in the log still; openraft reads it there.
    let last_membership = match membership.log_id() {
        Some(at) if at.index > persisted.index.0 => StoredMembership::default(),
        _ => membership,
    };
    let meta = SnapshotMeta { last_log_id: Some(log_id(persisted)), last_membership };
    Ok(Some(Snapshot { meta, snapshot: SnapshotDir::default() }))
}

#[cfg(test)]
#[path = "state_machine_test.rs"]
mod tests;
