//! Who may hand entries to Raft, and when: what can wait does so until the log has room for it.
//!
//! Raft ends when the log refuses an entry, or a purge for which entries have left no room. And a log
//! takes entries that there is no room for: that a disk is full is found out only when the next file is
//! prepared. So whoever has one that can wait asks here before. While a file is being prepared it waits
//! here, and if there is none to be had it tries again later: a batch that was not handed over is in no
//! log, and what a follower does not take the leader sends once more. Meanwhile the store flushes, and
//! the log gives back what lies before that. Batches also wait here while the store is far behind its log.

use std::sync::Arc;
use std::time::Duration;

use keelson_wal as wal;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::{OwnedMutexGuard, OwnedRwLockReadGuard, OwnedRwLockWriteGuard, oneshot};

use super::codec;
use super::handle::Raft;
use super::log_store::LogStore;
use super::types::{Batch, Entry};

/// Messages with entries that Raft may hold before the log has seen the first of them: openraft takes
/// about so many ahead from a leader.
const UNSEEN_MAX: usize = 64;

/// Entries of the log that may wait to be applied before batches wait elsewhere: as many as with etcd,
pub(super) const UNAPPLIED_ENTRIES_MAX: u64 = 5_000;

/// and so many bytes, by whole files.
const UNAPPLIED_BYTES_MAX: u64 = 256 << 20;

/// Pause between two looks for room while a file is being prepared, which takes far longer.
const READY_PAUSE: Duration = Duration::from_millis(5);

/// Pause between two looks for room by entries that cannot wait elsewhere.
const LOOK_PAUSE: Duration = Duration::from_millis(100);

/// How often they look: for half a minute. Segments that were purged are back far earlier. If it is
/// the disk that has to be waited for longer, a restart may help: it begins with a flush.
const LOOKS_MAX: usize = 300;

/// Held until the entries are with Raft.
#[derive(Debug)]
pub(super) struct Turn {
    _while_near: Option<OwnedMutexGuard<()>>,
    _gate: OwnedRwLockReadGuard<()>,
}

/// Keeps batches from Raft until it is dropped.
#[derive(Debug)]
pub(super) struct HeldBack(#[expect(dead_code, reason = "held")] OwnedRwLockWriteGuard<()>);

impl LogStore {
    /// Whether a batch may be handed to Raft.
    pub(super) async fn invite(&self, raft: &Raft, batch: &Batch) -> Option<Turn> {
        self.nearly_applied(raft).await;
        let lens = [batch.0.len()];
        let mut while_near = None;
        if !self.is_at_ease(&lens) {
            while_near = Some(self.turn(raft).await);
            if self.ready(&lens).await == 0 {
                return None;
            }
        }
        let turn =
            Turn { _while_near: while_near, _gate: Arc::clone(&self.gate).read_owned().await };
        self.lease_end.lock().is_none_or(|end| tokio::time::Instant::now() < end).then_some(turn)
    }

    /// Keeps further batches back, and returns once all that this leader's log has is committed. Whoever
    /// leads next has it then: what only this log held when the lead went would be lost, and whoever waits
    /// for it would not be told.
    pub(super) async fn hold_back(&self, raft: &Raft) -> HeldBack {
        let gate = Arc::clone(&self.gate).write_owned().await;
        // Not by a turn of its own: who has one may wait at the gate.
        all_in_the_log(raft).await;
        let last = self.wal.state().last.map_or(0, |last| last.index.0);
        let mut metrics = raft.metrics();
        loop {
            let committed = metrics.borrow_watched().cluster_committed.map_or(0, |at| at.index);
            if committed >= last || metrics.changed().await.is_err() {
                return HeldBack(gate);
            }
        }
    }

    /// Returns once little of the log is left to be applied. While a deletion takes minutes, whatever is taken
    /// could only wait here, and fill the disk.
    async fn nearly_applied(&self, raft: &Raft) {
        let mut metrics = raft.metrics();
        loop {
            let applied = metrics.borrow_watched().last_applied.as_ref().map_or(0, |at| at.index);
            let last = self.wal.state().last.map_or(0, |at| at.index.0);
            let are_few = last.saturating_sub(applied) < UNAPPLIED_ENTRIES_MAX;
            if are_few && self.wal.first_index_within(UNAPPLIED_BYTES_MAX).0 <= applied + 1 {
                return;
            }
            if metrics.changed().await.is_err() {
                // It has stopped, and says so when it gets the entries.
                return;
            }
        }
    }

    /// Leaves of the entries that a leader sends those that may be handed to Raft, and returns the others.
    /// There is one leader, whose next ones are looked at when these are with Raft.
    pub(super) async fn cut_to_room(&self, raft: &Raft, entries: &mut Vec<Entry>) -> Vec<Entry> {
        let len = |entry: &Entry| codec::encode_payload(entry.payload.clone()).len();
        let lens: Vec<_> = entries.iter().map(len).collect();
        if self.is_at_ease(&lens) {
            return Vec::new();
        }
        let _while_looking = self.turn(raft).await;
        entries.split_off(self.ready(&lens).await)
    }

    /// Whether the log has room for many such messages, so that nobody has to look closely.
    fn is_at_ease(&self, lens: &[usize]) -> bool {
        let half = usize::try_from(self.wal.segment_bytes() / 2).unwrap_or(usize::MAX);
        let bytes = lens.iter().sum::<usize>().saturating_mul(UNSEEN_MAX);
        let is_small = bytes <= half && !self.wal.is_short();
        lens.is_empty() || (is_small && self.wal.is_ready_for([half].into_iter()))
    }

    /// One looks after the other, and each once all that was handed over before is in the log.
    async fn turn(&self, raft: &Raft) -> OwnedMutexGuard<()> {
        let turn = Arc::clone(&self.turns).lock_owned().await;
        all_in_the_log(raft).await;
        turn
    }

    /// How many of these entries the log has room for, the first ones. None only if there is no more room
    /// to be had.
    async fn ready(&self, lens: &[usize]) -> usize {
        let fits = |count: &usize| self.wal.is_ready_for(lens.iter().take(*count).copied());
        loop {
            if fits(&lens.len()) {
                return lens.len();
            }
            let count = (1..lens.len()).take_while(fits).count();
            if count > 0 || self.wal.is_short() {
                return count;
            }
            tokio::time::sleep(READY_PAUSE).await;
        }
    }

    /// Waits for room for entries that Raft has made or taken already. The log says what is wrong if
    /// there is none in time.
    pub(super) async fn wait_for_room(&self, entries: &[wal::Entry]) {
        let has_room = || self.wal.takes(entries.iter().map(|entry| entry.payload.len()));
        if has_room() {
            return;
        }
        tracing::warn!(health = ?self.wal.health(), "the WAL disk is full: waiting for free space");
        for _ in 0..LOOKS_MAX {
            tokio::time::sleep(LOOK_PAUSE).await;
            if has_room() {
                return;
            }
        }
    }
}

/// Returns once the log has all that was handed to Raft before.
async fn all_in_the_log(raft: &Raft) {
    // Raft does one thing after the other. If it has stopped, it says so when it gets the entries.
    let (tell, told) = oneshot::channel();
    let asking = raft.external_request(move |_| {
        let _is_wanted: bool = tell.send(()).is_ok();
    });
    if asking.await.is_ok() {
        drop(told.await);
    }
}
