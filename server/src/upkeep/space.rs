//! How full a member is, and the alarm that goes with it.
//!
//! A request that might not fit is refused before it is proposed; what has been proposed is refused
//! by all members or by none, by the alarm that is raised through the log. So whoever is told that
//! there is no space knows that nothing was written. What is counted is what is needed: living keys
//! and the history that can be read, not what is waiting to be swept up. The alarm goes by itself.
//!
//! A request is refused only on a fresh measurement, and only once the alarm is raised.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use keelson_store::Store;
use keelson_store::alarm::{Alarm, AlarmKind};
use keelson_store::auth::Caller;
use keelson_store::command::{AlarmCommand, Command};
use keelson_wal::{Health, Wal};
use tokio::sync::Mutex;

use crate::raft::{ProposeError, Proposer, RaftHandle, Room};

/// Time between two looks: a disk of a gigabyte a second gains a gigabyte between them.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Of a hundred parts of the quota, those below which writing may begin again.
const CLEAR_PERCENT: u64 = 95;

/// Shares of the quota at which operators are told.
const WARN_PERCENT: [u64; 3] = [70, 85, 95];

/// With less than so many reserves left, what can be done without has to go: log that is kept for
/// members that lag, and what a backup puts aside. So no alarm comes of either.
const SPARED_RESERVES: u64 = 2;

/// About what raising an alarm takes in the log.
const COMMAND_BYTES: usize = 24;

/// What a member may fill.
#[derive(Clone, Debug)]
pub(crate) struct SpaceOptions {
    /// This member.
    pub(crate) member: u64,
    /// Bytes of keys and history; none if there is no quota.
    pub(crate) quota: Option<u64>,
    /// Where the data is.
    pub(crate) data_dir: PathBuf,
    /// Where the log is, which may be another disk.
    pub(crate) wal_dir: PathBuf,
    /// Bytes that must be free on both: room for what the log and the store do next.
    pub(crate) reserve: u64,
    /// What of it a flush of the store may take.
    pub(crate) flush: u64,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Space {
    options: SpaceOptions,
    store: Store,
    wal: Wal,
    /// Bytes of history, as of the last look.
    history: AtomicU64,
    /// Bytes that the data's disk has left, as of the last look.
    free: AtomicU64,
    /// The same for the log's, which may be another one.
    free_for_log: AtomicU64,
    /// The log found no room for its next file, as of the last look.
    log_is_full: AtomicBool,
    /// The store's count of bytes put when `history` was measured.
    put_bytes: AtomicU64,
    /// The compacted revision that `measure` last flushed the store for.
    flushed_compaction: AtomicI64,
    /// The size of the request that raised the alarm, or 0. The alarm stays until that request would
    /// fit. The lock is held while the alarm changes.
    refused_bytes: Mutex<u64>,
}

impl Space {
    pub(crate) fn new(store: Store, wal: Wal, options: SpaceOptions) -> Arc<Self> {
        let space = Self {
            options,
            store,
            wal,
            history: AtomicU64::new(0),
            free: AtomicU64::new(u64::MAX),
            free_for_log: AtomicU64::new(u64::MAX),
            log_is_full: AtomicBool::new(false),
            put_bytes: AtomicU64::new(0),
            flushed_compaction: AtomicI64::new(0),
            refused_bytes: Mutex::new(0),
        };
        space.look();
        Arc::new(space)
    }

    /// Whether `bytes` more fit, by the last measurement.
    pub(crate) fn fits(&self, bytes: u64) -> bool {
        let quota = self.options.quota.unwrap_or(u64::MAX);
        self.used().saturating_add(bytes) <= quota && !self.disk_is_full()
    }

    /// Measures again for a request that did not [fit](Self::fits). Returns true if it fits now, and
    /// false once the NOSPACE alarm is raised.
    ///
    /// # Errors
    /// The alarm could not be raised within the request timeout.
    pub(crate) async fn admit_or_raise(
        self: &Arc<Self>,
        bytes: u64,
        proposer: &Proposer,
    ) -> Result<bool, ProposeError> {
        let decision = async {
            let mut refused_bytes = self.refused_bytes.lock().await;
            if self.store.view().alarms().any(AlarmKind::NoSpace) {
                return Ok(false);
            }
            // A request ahead in the queue may have measured already.
            if !self.fits(bytes) {
                self.measure().await;
            }
            if self.fits(bytes) {
                return Ok(true);
            }
            *refused_bytes = bytes;
            self.set_alarm(true, proposer).await.map(|()| false)
        };
        let decided = tokio::time::timeout(proposer.timeout(), decision).await;
        decided.unwrap_or(Err(ProposeError::Timeout))
    }

    /// Measures usage without compacted history. Memtables count in full, so the first measurement
    /// after a compaction flushes them.
    async fn measure(self: &Arc<Self>) {
        let this = Arc::clone(self);
        let measuring = tokio::task::spawn_blocking(move || {
            let compacted = this.store.view().compacted().0;
            if compacted > this.flushed_compaction.load(Ordering::Relaxed) && !this.disk_is_full() {
                match this.store.flush() {
                    Ok(()) => this.flushed_compaction.store(compacted, Ordering::Relaxed),
                    Err(error) => tracing::warn!(%error, "flush before the quota check failed"),
                }
            }
            this.look();
        });
        if let Err(error) = measuring.await {
            tracing::error!(%error, "disk space check failed");
        }
    }

    /// Bytes of history, or of the living keys if those are more: after a compaction history may
    /// have left what lives, and without one it has all of it.
    pub(crate) fn used(&self) -> u64 {
        let put_bytes = self.store.metrics().put_bytes.get();
        let unmeasured = put_bytes.saturating_sub(self.put_bytes.load(Ordering::Relaxed));
        self.store.view().live_bytes().max(self.history.load(Ordering::Relaxed) + unmeasured)
    }

    /// Bytes that the disk has left, as of the last look; the one with less, if there are two.
    pub(crate) fn disk_free(&self) -> u64 {
        self.free.load(Ordering::Relaxed).min(self.free_for_log.load(Ordering::Relaxed))
    }

    /// Looks what log and store may do with the disks.
    pub(crate) fn room(&self) -> Room {
        self.look_at_disks();
        if self.free.load(Ordering::Relaxed) < self.options.flush {
            Room::Full
        } else if self.disk_is_full() || self.disk_free() < self.spared() {
            Room::Short
        } else {
            Room::Enough
        }
    }

    /// Looks how many bytes may be put beside the data for a while, by what can be done without.
    pub(crate) fn to_spare(&self) -> u64 {
        self.look_at_disks();
        self.free.load(Ordering::Relaxed).saturating_sub(self.spared())
    }

    /// Whether what was put there has to go, as of the last look.
    pub(crate) fn spares_nothing(&self) -> bool {
        self.free.load(Ordering::Relaxed) <= self.spared()
    }

    fn spared(&self) -> u64 {
        self.options.reserve.saturating_mul(SPARED_RESERVES)
    }

    /// Looks for as long as the runtime lives, and raises and clears this member's alarm.
    pub(crate) async fn watch(self: Arc<Self>, raft: RaftHandle, proposer: Proposer) {
        let mut warned = 0;
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            // A slow check must not overwrite the newer measurement of a request.
            let measuring = self.refused_bytes.lock().await;
            let this = Arc::clone(&self);
            // It may have to wait for the disk.
            if let Err(error) = tokio::task::spawn_blocking(move || this.look()).await {
                tracing::error!(%error, "disk space check failed");
            }
            drop(measuring);
            warned = self.warn(warned);
            self.ring(&raft, &proposer).await;
            self.clear_strangers(&raft, &proposer).await;
        }
    }

    fn look(&self) {
        let put_bytes = self.store.metrics().put_bytes.get();
        match self.store.history_bytes() {
            Ok(bytes) => {
                self.history.store(bytes, Ordering::Relaxed);
                self.put_bytes.store(put_bytes, Ordering::Relaxed);
            }
            Err(error) => tracing::warn!(%error, "cannot read the store's size"),
        }
        self.look_at_disks();
    }

    fn look_at_disks(&self) {
        let SpaceOptions { data_dir, wal_dir, .. } = &self.options;
        for (dir, free) in [(data_dir, &self.free), (wal_dir, &self.free_for_log)] {
            match rustix::fs::statvfs(dir) {
                Ok(disk) => {
                    free.store(disk.f_bavail.saturating_mul(disk.f_frsize), Ordering::Relaxed);
                }
                Err(error) => {
                    let dir = dir.display();
                    tracing::warn!(%error, %dir, "cannot read the free disk space");
                }
            }
        }
        let log_is_full = matches!(self.wal.health(), Health::NoSpace { .. });
        self.log_is_full.store(log_is_full, Ordering::Relaxed);
    }

    fn disk_is_full(&self) -> bool {
        self.disk_free() < self.options.reserve || self.log_is_full.load(Ordering::Relaxed)
    }

    /// Whether usage is still too high to clear the alarm.
    fn needs_alarm(&self) -> bool {
        // Raised at the reserve, cleared at half as much again, so that it does not flutter.
        let is_near = self.disk_free() < self.options.reserve / 2 * 3;
        let is_full = self.disk_is_full() || is_near;
        let Some(quota) = self.options.quota else { return is_full };
        is_full || self.used() >= quota / 100 * CLEAR_PERCENT + quota % 100
    }

    /// Raises or clears this member's alarm, if that is due.
    pub(crate) async fn ring(self: &Arc<Self>, raft: &RaftHandle, proposer: &Proposer) {
        let mut refused_bytes = self.refused_bytes.lock().await;
        let alarms = Arc::clone(self.store.view().alarms());
        let raise = !alarms.contains(self.alarm());
        let is_due = if raise {
            *refused_bytes = 0;
            // One quota alarm stops all writes. A second could land after the operator's disarm.
            let is_redundant = alarms.any(AlarmKind::NoSpace) && !self.disk_is_full();
            // Its log takes ever more room until it has healed, and the others can do without it.
            let is_healing = raft.integrity().is_quarantined();
            if !self.is_over() || is_redundant || is_healing {
                return;
            }
            self.measure().await;
            self.is_over()
        } else {
            !self.needs_alarm() && self.fits(*refused_bytes)
        };
        if is_due && let Err(error) = self.set_alarm(raise, proposer).await {
            tracing::debug!(%error, raise, "NOSPACE alarm not changed; the next check retries");
        }
    }

    fn alarm(&self) -> Alarm {
        Alarm { member: self.options.member, kind: AlarmKind::NoSpace }
    }

    async fn set_alarm(&self, raise: bool, proposer: &Proposer) -> Result<(), ProposeError> {
        let (used, quota) = (self.used(), self.options.quota);
        let free = self.disk_free();
        propose(proposer, AlarmCommand { raise, alarm: self.alarm() }).await?;
        if raise {
            tracing::warn!(
                used,
                ?quota,
                disk_free = free,
                "alarm NOSPACE raised: puts are rejected; delete keys and compact, free disk \
                 space, or raise the quota"
            );
        } else {
            tracing::info!(
                used,
                ?quota,
                disk_free = free,
                "alarm NOSPACE cleared: space is available again"
            );
        }
        Ok(())
    }

    /// Whether the next request may not fit: within a hundredth of the quota, which is more than
    /// the largest request where the quota is not tiny.
    fn is_over(&self) -> bool {
        let near = |quota: u64| self.used() >= quota - quota / 100;
        self.disk_is_full() || self.options.quota.is_some_and(near)
    }

    /// A member that has left cannot clear its alarm.
    async fn clear_strangers(&self, raft: &RaftHandle, proposer: &Proposer) {
        let alarms = Arc::clone(self.store.view().alarms());
        if raft.status().leader != Some(raft.member_id()) || alarms.iter().next().is_none() {
            return;
        }
        let members: Vec<_> = raft.members().into_iter().map(|row| row.id.0).collect();
        for alarm in alarms.iter().filter(|alarm| alarm.kind == AlarmKind::NoSpace) {
            if !members.contains(&alarm.member)
                && propose(proposer, AlarmCommand { raise: false, alarm }).await.is_ok()
            {
                tracing::info!(member = alarm.member, "cleared the alarm of a removed member");
            }
        }
    }

    fn warn(&self, warned: u64) -> u64 {
        let Some(quota) = self.options.quota.filter(|quota| *quota > 0) else { return 0 };
        let used = self.used();
        let share = used.saturating_mul(100) / quota;
        let reached = WARN_PERCENT.into_iter().rfind(|at| share >= *at).unwrap_or(0);
        if reached > warned {
            tracing::warn!(used, quota, percent = share, "the store is approaching its quota");
        }
        reached
    }
}

/// Proposes as the node itself, whose alarm commands apply never rejects.
async fn propose(proposer: &Proposer, command: AlarmCommand) -> Result<(), ProposeError> {
    let command = Command::Alarm(command).on_behalf_of(Caller::Node);
    proposer.propose(command, COMMAND_BYTES).await.map(drop)
}
