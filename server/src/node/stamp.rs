//! Ties a member's identity file, WAL and store together. Each can be lost, rolled back or swapped
//! separately, and a member that has forgotten a vote or an acknowledged entry must not run.
//!
//! A file named `stamp` lies in `member/`, in the WAL directory and in the store directory:
//!
//! ```text
//! keelson-stamp 1
//! cluster_id    hexadecimal, like all values
//! member_id
//! instance      random; distinguishes members that were created with the same flags
//! origin        the origin id of the history, or 0 if it is unknown
//! wal_lsn       the WAL was synced at least up to here
//! feature_level the level that the data requires
//! crc32
//! ```
//! Only the copy in `member/` is kept current. It is overwritten in place without a sync: it fits into
//! one sector, and an older value is still a valid lower bound. Feature level 1 ignores these files.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use keelson_wal::Wal;
use keelson_wal::disk::{Disk, RealDisk};
use parking_lot::Mutex;

use super::boot::BootError;
use super::identity::Identity;
use crate::integrity::small_file;
use crate::peer::OriginId;
use crate::raft::{ClusterId, MemberId, RaftHandle, Stores, check_level};

const FILE: &str = "stamp";
const FORMAT: &str = "keelson-stamp 1";
const FIELDS: [&str; 6] =
    ["cluster_id", "member_id", "instance", "origin", "wal_lsn", "feature_level"];

/// After a crash, a WAL that was rolled back by less than this is not detected.
const UPDATE_INTERVAL: Duration = Duration::from_millis(500);

const REMEDY: &str = "check --data-dir, --wal-dir and their mounts; if the data is lost, remove this \
    member and add it again with empty directories, or restore a backup";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stamp {
    identity: Identity,
    instance: u64,
    origin: u64,
    wal_lsn: u64,
    feature_level: u16,
}

impl Stamp {
    pub(super) fn new(identity: Identity) -> Self {
        Self {
            identity,
            instance: RandomState::new().hash_one(FILE),
            origin: 0,
            wal_lsn: 0,
            feature_level: 1,
        }
    }

    pub(super) fn origin(&self) -> OriginId {
        if self.origin == 0 { OriginId::default() } else { Arc::new(self.origin.into()) }
    }

    /// Checks that the parts of a member exist and belong together, and changes nothing. Returns their
    /// stamp, if they have one.
    pub(super) fn check(member: &Path, wal_dir: &Path) -> Result<Option<Self>, BootError> {
        let own = Self::read(member)?;
        if let Some(own) = own {
            check_level(own.feature_level).map_err(|error| BootError::refused(member, error))?;
        }
        let store_dir = Stores::dir_that_counts(&RealDisk, member)?;
        let Some(identity) = Identity::read(&RealDisk, member)? else {
            // A first start writes the identity before either of these.
            if member.join(FILE).exists() || store_dir.exists() {
                return Err(BootError::IdentityLost(member.to_owned()));
            }
            return Ok(None);
        };
        let refuse = |what: String| Err(BootError::refused(member, format!("{what}: {REMEDY}")));
        // A first start creates the WAL before the identity.
        if !Wal::exists(&RealDisk, wal_dir)? {
            return refuse(format!("the WAL is missing from {}", wal_dir.display()));
        }
        if own.is_some() && !wal_dir.join(FILE).exists() {
            return refuse(format!(
                "the WAL in {} has no file named {FILE} (if you moved the WAL, move that file too)",
                wal_dir.display()
            ));
        }
        let mut first = None;
        for (dir, stamp) in
            [(member, own), (wal_dir, Self::read(wal_dir)?), (&store_dir, Self::read(&store_dir)?)]
        {
            let Some(stamp) = stamp else { continue };
            if stamp.identity != identity || first.get_or_insert(stamp).instance != stamp.instance {
                let Identity { cluster_id, member_id } = stamp.identity;
                return refuse(format!(
                    "{} does not belong to this identity file (it was created for another instance: \
                     member {member_id} of cluster {cluster_id})",
                    dir.display()
                ));
            }
        }
        Ok(first)
    }

    /// Checks that the WAL holds everything that was synced to it.
    pub(super) fn check_wal(&self, member: &Path, wal: &Wal) -> Result<(), BootError> {
        let (found, synced) = (wal.durable_lsn().0, self.wal_lsn);
        if found >= synced {
            return Ok(());
        }
        let text = format!(
            "the WAL is stale or truncated: it ends at byte {found}, but {synced} bytes were synced to \
             it: {REMEDY}; to accept the loss of acknowledged writes instead, delete {}",
            member.join(FILE).display()
        );
        Err(BootError::refused(member, text))
    }

    /// Writes the stamps that are missing or corrupt. A member can run without them, on a full disk for
    /// example, so a failure is only logged.
    pub(super) fn write_missing(&self, member: &Path, wal_dir: &Path, store_dir: &Path) {
        // The stamp in `member` implies the one in the WAL directory.
        let dirs = [wal_dir, member, store_dir];
        if let Err(error) = dirs.iter().try_for_each(|dir| self.write_if_missing(dir)) {
            tracing::warn!(%error, "cannot write the stamp files that detect a stale or foreign WAL");
        }
    }

    fn write_if_missing(&self, dir: &Path) -> io::Result<()> {
        if matches!(Self::read(dir), Ok(Some(found)) if found.instance == self.instance) {
            return Ok(());
        }
        small_file::write(&RealDisk, dir, FILE, &Self { wal_lsn: 0, ..*self }.text())
    }

    /// A corrupt stamp counts as none.
    fn read(dir: &Path) -> Result<Option<Self>, BootError> {
        let path = dir.join(FILE);
        let text = small_file::read(&RealDisk, &path).unwrap_or_else(|error| {
            tracing::warn!(%error, path = %path.display(), "ignoring an unreadable stamp file");
            None
        });
        let unknown = || {
            BootError::refused(
                dir,
                "the stamp file has an unknown format version: run a newer Keelson release",
            )
        };
        text.map(|text| Self::parse(&text).ok_or_else(unknown)).transpose()
    }

    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        lines.next().filter(|line| *line == FORMAT)?;
        let [cluster, member, instance, origin, wal_lsn, level] = FIELDS
            .map(|name| u64::from_str_radix(lines.next()?.strip_prefix(name)?.trim(), 16).ok());
        Some(Self {
            identity: Identity { cluster_id: ClusterId(cluster?), member_id: MemberId(member?) },
            instance: instance?,
            origin: origin?,
            wal_lsn: wal_lsn?,
            feature_level: level?.try_into().ok()?,
        })
    }

    /// Always of the same length.
    fn text(&self) -> String {
        let Self { identity, instance, origin, wal_lsn, feature_level } = *self;
        let values = [
            identity.cluster_id.0,
            identity.member_id.0,
            instance,
            origin,
            wal_lsn,
            feature_level.into(),
        ];
        let lines = FIELDS.iter().zip(values).map(|(name, value)| format!("{name} {value:016x}\n"));
        format!("{FORMAT}\n{}", lines.collect::<String>())
    }
}

/// Keeps the stamps of a running member current.
pub(super) struct StampUpdater {
    pub(super) origin: OriginId,
    wal: Wal,
    stores: Arc<Stores>,
    raft: RaftHandle,
    /// The stamp in `member/`, and the last store that was stamped.
    written: Mutex<(Stamp, PathBuf)>,
}

impl StampUpdater {
    pub(super) fn start(
        stamp: Stamp,
        origin: OriginId,
        wal: Wal,
        stores: Arc<Stores>,
        raft: RaftHandle,
    ) -> Arc<Self> {
        let this = Arc::new(Self {
            origin,
            wal,
            stores,
            raft,
            written: Mutex::new((stamp, PathBuf::new())),
        });
        let weak = Arc::downgrade(&this);
        tokio::spawn(async move {
            while let Some(this) = weak.upgrade() {
                this.update().await;
                tokio::time::sleep(UPDATE_INTERVAL).await;
            }
        });
        this
    }

    /// The next call retries a failure.
    pub(super) async fn update(self: Arc<Self>) {
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || self.try_update()).await {
            tracing::debug!(%error, "cannot update the stamp file");
        }
    }

    fn try_update(&self) -> io::Result<()> {
        let (stamp, stamped_store) = &mut *self.written.lock();
        let feature_level = stamp.feature_level.max(self.raft.required_feature_level());
        let origin = self.origin.get().copied().unwrap_or(0);
        let current = Stamp { origin, wal_lsn: self.wal.durable_lsn().0, feature_level, ..*stamp };
        if current != *stamp {
            let file = RealDisk.open(&self.stores.member_dir().join(FILE))?;
            file.write_at(small_file::sealed(&current.text()).as_bytes(), 0)?;
            *stamp = current;
        }
        let store_dir = self.stores.current_dir();
        if store_dir != *stamped_store {
            stamp.write_if_missing(&store_dir)?;
            *stamped_store = store_dir;
        }
        Ok(())
    }
}
