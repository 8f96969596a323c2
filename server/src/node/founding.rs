//! A founder's data directory, made before the member ever runs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use keelson_store::types::LogPosition;
use keelson_wal::disk::{Disk, RealDisk};
use keelson_wal::{Options, Wal};

use super::bootstrap;
use super::identity::{Identity, IdentityError, unix_time};
use super::peers::own_version;
use super::stamp::Stamp;
use crate::config::{Member, Url};
use crate::raft::{
    FIRST_POSITION, Stores, first_membership, first_membership_with_jump, plant,
    start_recovery_term,
};

/// Why there is no such directory.
#[derive(Debug, thiserror::Error)]
pub enum FoundingError {
    /// The log.
    #[error("write-ahead log")]
    Wal(#[from] keelson_wal::Error),
    /// The identity.
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// Who a founder is; the same flags give the same when the member starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Founding {
    /// The member's id and its cluster's.
    pub identity: Identity,
}

impl Founding {
    /// What the store of a founder has applied.
    pub const APPLIED: LogPosition = FIRST_POSITION;

    /// The founder that these flags speak of.
    #[must_use]
    pub fn of(member: &Member, peer_urls: &[Url]) -> Self {
        Self { identity: bootstrap::founding_of(member, peer_urls) }
    }

    /// What the store of a founder says of the members.
    #[must_use]
    pub fn membership(member: &Member) -> Bytes {
        first_membership(bootstrap::founders(member))
    }

    /// The same for a store whose revision jumps at the first log entry.
    pub(crate) fn membership_with_jump(member: &Member) -> Bytes {
        first_membership_with_jump(bootstrap::founders(member), own_version())
    }

    /// Where the store lies in the folder `member`.
    #[must_use]
    pub fn store_dir(member: &Path) -> PathBuf {
        Stores::first_dir(member)
    }

    /// Writes what there is beside the store, durably.
    ///
    /// # Errors
    /// The disk failed.
    pub fn write(&self, member: &Path, wal_dir: &Path) -> Result<(), FoundingError> {
        self.write_after(0, member, wal_dir)
    }

    /// The same for a backup that was taken in `backup_term`.
    pub(crate) fn write_after(
        &self,
        backup_term: u64,
        member: &Path,
        wal_dir: &Path,
    ) -> Result<(), FoundingError> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let (wal, _) = Wal::open(Arc::clone(&disk), wal_dir, Options::default())?;
        plant(&wal)?;
        start_recovery_term(&wal, self.identity.member_id, backup_term, unix_time())?;
        wal.close()?;
        Stamp::new(self.identity).write_missing(member, wal_dir, &Self::store_dir(member));
        Ok(self.identity.write(&*disk, member)?)
    }
}
