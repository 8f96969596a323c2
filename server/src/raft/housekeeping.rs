//! Upkeep of the log and the store, for as long as the node runs.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use keelson_store::Store;
use keelson_store::types::LogPosition;
use keelson_wal::{Health, Wal};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use tokio::time::MissedTickBehavior;

use super::handle::RaftHandle;
use super::snapshot::{Outgoing, Stores};
use super::types::TypeConfig;

/// How often the log's head is looked at for purging, and the store for flushing.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);

/// Entries the store may be ahead of what it has flushed before it is asked to flush: bounds what
/// a restart has to replay, and with it the time to ready, to about a second.
const UNFLUSHED_ENTRIES_MAX: u64 = 200_000;

/// The same in bytes of the log, which stays until then. What writes to the store makes it flush by
/// itself far earlier; what does not, like txns whose compares fail, may be as large.
const UNFLUSHED_BYTES_MAX: u64 = 256 << 20;

/// Superseded versions that readers may step over between two flushes: about a tenth of a second of
/// one core, a little more than the flush that ends it.
const STALE_STEPS_MAX: u64 = 1_000_000;

/// Entries that are kept because they fit in [`LogKeep::bytes`], at the most. Each takes 32 bytes
/// of memory, and a member that has more to catch up on is faster with a snapshot.
const KEPT_ENTRIES_MAX: u64 = 250_000;

/// Bytes that the log keeps for members that lag, at the most, unless [`LogKeep::bytes`] are more:
/// [`LogKeep::entries`] of the largest size would be ten times as many.
const KEPT_BYTES_MAX: u64 = 1 << 30;

/// Segments that stay while room is short: the active one, and one for members that lag a little.
const SHORT_SEGMENTS: u64 = 2;

/// Entries kept while a snapshot is on its way, at the most: 64 MiB of memory. A transfer that
/// lasts longer is in vain, and the next one has to be faster: more bytes per second are needed.
const HELD_ENTRIES_MAX: u64 = 2_000_000;

/// Bytes of the log kept for the same reason, at the most: twice what a store may hold by default.
/// The disk is there for those who write, too.
const HELD_BYTES_MAX: u64 = 4 << 30;

/// Looks after which the log waits no more for a member that has yet to answer for what is to go,
const IN_USE_LOOKS_MAX: u32 = 60;

/// and where room is short.
const IN_USE_LOOKS_SHORT: u32 = 5;

/// What the log keeps for members that lag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogKeep {
    /// Entries behind what the store has flushed, always.
    pub entries: u64,
    /// Where there are other members: more of them, as far as they lie within the log's newest
    /// bytes.
    pub bytes: u64,
}

/// How much room the disks have for log and store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Room {
    /// Enough.
    Enough,
    /// Little: the log gives back what this member does not need.
    Short,
    /// Not even enough for a flush. One that fails would stop the store.
    Full,
}

/// What decides how far the log is purged.
#[derive(Clone, Copy, Debug)]
struct Reach {
    /// The last entry that the store has flushed.
    flushed: u64,
    /// The last entry of the log.
    last: u64,
    /// Where there are other members: the first entry within the bytes that are kept for them.
    kept_from: Option<u64>,
    /// The last entry outside the bytes that may stay at all once the store has flushed them.
    surplus: u64,
    /// While snapshots are on their way: the last entry that nobody needs after them, and the first
    /// within the bytes that are kept for them.
    held: Option<(u64, u64)>,
}

impl Reach {
    /// The last entry that may go, if `entries` are kept always.
    fn purge_upto(self, entries: u64) -> u64 {
        let Self { flushed, last, kept_from, surplus, held } = self;
        let mut upto = flushed.saturating_sub(entries);
        if let Some(from) = kept_from {
            upto = upto.min(from.max(last.saturating_sub(KEPT_ENTRIES_MAX)));
        }
        upto = upto.max(surplus.min(flushed));
        if let Some((unneeded, from)) = held {
            upto = upto.min(unneeded.max(from).max(last.saturating_sub(HELD_ENTRIES_MAX)));
        }
        upto
    }
}

/// What is to go from the log, and how often it was still there: openraft keeps what it is sending
/// to a member.
#[derive(Debug, Default)]
struct Overdue {
    upto: u64,
    looks: u32,
}

impl Overdue {
    /// Takes in how far the log is purged and is to be; what it has waited for long enough.
    fn look(&mut self, purged: u64, upto: u64, looks_max: u32) -> Option<u64> {
        if self.upto <= purged {
            *self = Self { upto, looks: 0 };
            return None;
        }
        self.looks += 1;
        (self.looks >= looks_max).then_some(self.upto)
    }
}

/// See the module.
pub(crate) struct Housekeeping {
    pub(crate) handle: RaftHandle,
    pub(crate) wal: Wal,
    pub(crate) keep: LogKeep,
    pub(crate) room: Arc<dyn Fn() -> Room + Send + Sync>,
    pub(crate) outgoing: Arc<Outgoing>,
    pub(crate) stores: Arc<Stores>,
}

impl Housekeeping {
    /// Runs until Raft stops.
    pub(crate) async fn run(self) {
        let (mut described, mut stale_before, mut overdue) = (None, 0, Overdue::default());
        let mut tick = tokio::time::interval(HOUSEKEEPING_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            if self.handle.integrity.is_quarantined() {
                // A copy of another member's store is brought up to date by this log: nothing of it
                // goes, and what the damaged store has flushed counts for nothing.
                continue;
            }
            let (persisted, disks) = match self.look().await {
                Ok(found) => found,
                Err(error) => {
                    tracing::error!(%error, "cannot read the store's flushed index");
                    continue;
                }
            };
            let room = self.room(disks);
            if self.purge(room, &mut overdue).await.is_err() {
                return;
            }
            if let Some(upto) = self.last_corrupt_entry()
                && self.cut_out(upto, persisted).await.is_err()
            {
                return;
            }
            if persisted != described {
                described = persisted;
                if self.handle.raft.trigger().snapshot().await.is_err() {
                    return;
                }
            }
            if room < Room::Full && self.wants_flush(persisted, room, &mut stale_before) {
                self.handle.flush().await;
            }
            if self.stores.is_untidy() {
                let stores = Arc::clone(&self.stores);
                // It logs what goes wrong.
                drop(tokio::task::spawn_blocking(move || stores.tidy()));
            }
        }
    }

    /// The last entry that must be purged because of corruption.
    fn last_corrupt_entry(&self) -> Option<u64> {
        let RaftHandle { integrity, log, .. } = &self.handle;
        let segment = integrity.log_damage().and_then(|damage| self.wal.freed_by(damage.segment));
        let entry = log.unreadable.lock().filter(|index| *index >= log.first_index());
        entry.max(segment.map(|index| index.0))
    }

    /// Purges the log until it lets go of a damaged segment, as soon as the store holds what was in it:
    /// members that lag get a snapshot instead. The scrubber sees when the file is gone.
    async fn cut_out(
        &self,
        upto: u64,
        persisted: Option<LogPosition>,
    ) -> Result<(), Fatal<TypeConfig>> {
        if self.handle.store.applied().is_none_or(|at| at.index.0 < upto) {
            return Ok(());
        }
        if persisted.is_none_or(|at| at.index.0 < upto) {
            self.handle.flush().await;
        }
        let described = self.handle.raft.metrics().borrow_watched().snapshot;
        if described.is_some_and(|at| at.index >= upto) {
            self.handle.raft.trigger().purge_log(upto).await?;
            // openraft purges nothing that it is sending, and it cannot finish sending this.
            self.outgoing.give_up(upto);
        }
        Ok(())
    }

    /// How far the store has flushed, and how much room the disks have. Either may have to wait for them.
    async fn look(&self) -> io::Result<(Option<LogPosition>, Room)> {
        let (store, room) = (self.handle.store.clone(), Arc::clone(&self.room));
        let stores = Arc::clone(&self.stores);
        let looking = tokio::task::spawn_blocking(move || {
            let room = room();
            stores.expire_replaced(room != Room::Enough);
            (store.persisted(), room)
        });
        let (persisted, disks) = looking.await.map_err(io::Error::other)?;
        Ok((persisted.map_err(io::Error::other)?, disks))
    }

    /// What the log has found out by itself counts, too.
    fn room(&self, disks: Room) -> Room {
        let log = match self.wal.health() {
            Health::NoSpace { .. } => Room::Short,
            // The store has none either.
            Health::NoFiles { .. } => Room::Full,
            Health::Ok | Health::Poisoned { .. } | Health::Closed => Room::Enough,
        };
        log.max(disks)
    }

    /// Bytes of the log that may stay although the store has flushed what is in them.
    fn kept_bytes_max(&self, room: Room) -> u64 {
        let segment = self.wal.segment_bytes();
        let half = usize::try_from(segment / 2).unwrap_or(usize::MAX);
        match room {
            Room::Enough => KEPT_BYTES_MAX.max(self.keep.bytes),
            Room::Short | Room::Full if self.wal.invites([half].into_iter()) => {
                SHORT_SEGMENTS * segment
            }
            // All but the active one are needed to go on in.
            Room::Short | Room::Full => segment,
        }
    }

    fn wants_flush(
        &self,
        persisted: Option<LogPosition>,
        room: Room,
        stale_before: &mut u64,
    ) -> bool {
        let store = &self.handle.store;
        let applied = store.applied().map_or(0, |at| at.index.0);
        let persisted = persisted.map_or(0, |at| at.index.0).min(applied);
        let behind = applied - persisted;
        let bytes_max = UNFLUSHED_BYTES_MAX.min(self.kept_bytes_max(room));
        let is_long = behind > 0 && persisted + 1 < self.wal.first_index_within(bytes_max).0;
        // Another store may have taken the place of the one that was asked before.
        let stale = store.stale_steps();
        let wanted = is_long
            || behind > UNFLUSHED_ENTRIES_MAX
            || stale.saturating_sub(*stale_before) > STALE_STEPS_MAX;
        if wanted || stale < *stale_before {
            *stale_before = stale;
        }
        wanted
    }

    /// Has the log purged up to what the store has flushed, but for what is kept.
    async fn purge(&self, room: Room, overdue: &mut Overdue) -> Result<(), Fatal<TypeConfig>> {
        let metrics = self.handle.raft.metrics();
        let (flushed, several) = {
            let metrics = metrics.borrow_watched();
            let several = metrics.membership_config.nodes().count() > 1;
            (metrics.snapshot.map_or(0, |at| at.index), several)
        };
        let state = self.wal.state();
        let first_within = |bytes| self.wal.first_index_within(bytes).0;
        let reach = Reach {
            flushed,
            last: state.last.map_or(0, |at| at.index.0),
            kept_from: several.then(|| first_within(self.keep.bytes)),
            surplus: first_within(self.kept_bytes_max(room)).saturating_sub(1),
            held: self.outgoing.purge_limit().map(|upto| (upto, first_within(HELD_BYTES_MAX))),
        };
        let upto = reach.purge_upto(self.keep.entries);
        let purged = state.purged.map_or(0, |at| at.index.0);
        let looks_max = if room == Room::Enough { IN_USE_LOOKS_MAX } else { IN_USE_LOOKS_SHORT };
        if let Some(index) = overdue.look(purged, upto, looks_max) {
            self.outgoing.give_up(index);
        }
        if upto <= purged {
            return Ok(());
        }
        self.handle.raft.trigger().purge_log(upto).await
    }
}

impl RaftHandle {
    /// Has the store flush, off the runtime's thread.
    pub async fn flush(&self) {
        self.off_thread(Store::flush).await;
    }

    /// The same for the last time, so that the next start is a quick one.
    pub async fn settle(&self) {
        self.off_thread(Store::settle).await;
    }

    async fn off_thread(&self, flush: fn(&Store) -> Result<(), keelson_store::Error>) {
        let store = self.store.clone();
        let flushed = tokio::task::spawn_blocking(move || flush(&store)).await;
        match flushed {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(%error, "store flush failed"),
            Err(error) => tracing::error!(%error, "the store flush task failed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_keeps_what_others_need_within_its_bounds() {
        let alone = Reach { flushed: 900, last: 1_000, kept_from: None, surplus: 0, held: None };
        let many = Reach { flushed: 9_000_000, last: 9_000_000, ..alone };
        for (reach, upto) in [
            (alone, 800),
            (Reach { flushed: 50, ..alone }, 0),
            (Reach { kept_from: Some(300), ..alone }, 300),
            (Reach { kept_from: Some(950), ..alone }, 800),
            (Reach { kept_from: Some(300), ..many }, 9_000_000 - KEPT_ENTRIES_MAX),
            // Room is short: what lags gets a snapshot, but nothing goes that is not flushed.
            (Reach { kept_from: Some(300), surplus: 850, ..alone }, 850),
            (Reach { surplus: 950, ..alone }, 900),
            (Reach { held: Some((200, 10)), ..alone }, 200),
            (Reach { held: Some((200, 10)), ..many }, 9_000_000 - HELD_ENTRIES_MAX),
            // Few entries, but they are large: a snapshot that takes so long is in vain.
            (Reach { held: Some((200, 700)), ..alone }, 700),
        ] {
            assert_eq!(reach.purge_upto(100), upto, "{reach:?}");
        }
    }

    #[test]
    fn what_stays_too_long_is_given_up() {
        let mut overdue = Overdue::default();
        let looks = [(0, 10), (10, 30), (10, 50), (20, 60), (29, 70), (30, 80), (80, 80)];
        let given_up = looks.map(|(purged, upto)| overdue.look(purged, upto, 3));
        assert_eq!(given_up, [None, None, None, None, Some(30), None, None]);
    }
}
