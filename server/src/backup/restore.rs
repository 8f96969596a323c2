//! A data directory made of a snapshot file.
//!
//! Each of the members that are given makes one of the same file, and they come to the same store, the
//! same first position and the same membership, as if all had applied the same log up to there: none
//! needs another one's log. All is built in a folder that no server starts from, made durable, and
//! renamed last.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crc32fast::Hasher;
use keelson_bolt::Content;
use keelson_store::engine::{RocksEngine, RocksOptions};
use keelson_store::history::Change;
use keelson_store::types::{KeyValueRef, LeaseId, Revision};
use keelson_store::{Error as StoreError, ImportEnd, ImportError, Importer, Lease, Options, Store};
use keelson_wal::disk::{Disk, RealDisk};
use prost::Message;

use super::auth;
use super::file::{FileError, HashCheck, SnapshotFile};
use super::progress::{Progress, Step};
use super::schema::{self, LeaseRecord};
use crate::config::{Member, Url};
use crate::node::{Founding, FoundingError};

/// Folder in the data directory in which a restore is built. Where it is, there is half of one.
pub const RESTORING: &str = "restore-incomplete";

/// Memory of the store while it is filled: large tables make for little rewriting.
const FILLING: RocksOptions =
    RocksOptions { memtable_bytes: 64 << 20, block_cache_bytes: 32 << 20 };

/// Changes after which somebody is told.
const TOLD_EVERY: u64 = 10_000;

/// What is to be made of which file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreOptions {
    /// The file.
    pub file: PathBuf,
    /// Whether it must have its hash.
    pub hash: HashCheck,
    /// The member that is made, its directories, and all members that the cluster is to have. The
    /// directories may be there, but empty.
    pub member: Member,
    /// Where the others reach this one.
    pub peer_urls: Vec<Url>,
    /// How far the revision is raised above that of the file. If it is, all that was is compacted,
    /// so that nobody takes the new future for the old one that the file does not know.
    pub bump_revision: i64,
}

/// What was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The store's revision.
    pub revision: Revision,
    /// Its compacted revision.
    pub compacted: Revision,
    /// Records of keys that were read.
    pub changes: u64,
    /// Leases.
    pub leases: u64,
    /// Alarms that were dropped.
    pub alarms: u64,
    /// Who it is, and whose.
    pub founding: Founding,
}

/// Why there is no data directory now.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The file.
    #[error(transparent)]
    File(#[from] FileError),
    /// There is something already.
    #[error("{0} is not empty: restore into a new or empty directory")]
    NotEmpty(PathBuf),
    /// The revision would leave the numbers there are.
    #[error("--bump-revision {bump} is out of range for a snapshot at revision {revision}")]
    Bump {
        /// By how much.
        bump: i64,
        /// From where.
        revision: i64,
    },
    /// The file's history.
    #[error("the snapshot's history is inconsistent")]
    History(#[source] ImportError),
    /// The store that is made.
    #[error("building the store")]
    Store(#[from] StoreError),
    /// The rest of the directory.
    #[error(transparent)]
    Founding(#[from] FoundingError),
    /// The disk.
    #[error("{path}")]
    Io {
        /// What was to be written.
        path: PathBuf,
        /// What went wrong.
        #[source]
        source: io::Error,
    },
}

/// Verifies the file, and only then makes the directory; leaves nothing when it fails.
///
/// # Errors
/// See [`RestoreError`].
pub fn restore(
    options: &RestoreOptions,
    progress: &mut Progress<'_>,
) -> Result<Restored, RestoreError> {
    restore_with(options, false, progress)
}

/// Like [`restore`]. With `jump`, the revision also jumps at the first election, to a value above those
/// of earlier restores. The members cannot choose that value here: their clocks would disagree.
pub(crate) fn restore_with(
    options: &RestoreOptions,
    jump: bool,
    progress: &mut Progress<'_>,
) -> Result<Restored, RestoreError> {
    let Member { data_dir, wal_dir, .. } = &options.member;
    for dir in std::iter::once(data_dir).chain(wal_dir) {
        check_empty(dir)?;
    }
    let file = SnapshotFile::open(&options.file, options.hash, progress)?;
    let target = Target::of(&file, options.bump_revision)?;
    let site = Site::new(&options.member)?;
    let restored = build(&site, &file, target, jump, options, progress)?;
    site.finish()?;
    Ok(restored)
}

/// The revisions that the store is to have.
#[derive(Clone, Copy)]
struct Target {
    /// Up to which nothing can be seen of how keys became what they are.
    folded: Revision,
    revision: Revision,
    compacted: Revision,
}

impl Target {
    fn of(file: &SnapshotFile, bump: i64) -> Result<Self, RestoreError> {
        if bump == 0 {
            let (revision, compacted) = (file.revision, file.compacted);
            return Ok(Self { folded: compacted, revision, compacted });
        }
        let revision = file.revision.0.checked_add(bump).filter(|_| bump > 0);
        let wrong = RestoreError::Bump { bump, revision: file.revision.0 };
        let revision = Revision(revision.ok_or(wrong)?);
        Ok(Self { folded: file.revision, revision, compacted: revision })
    }
}

fn build(
    site: &Site,
    file: &SnapshotFile,
    target: Target,
    jump: bool,
    options: &RestoreOptions,
    progress: &mut Progress<'_>,
) -> Result<Restored, RestoreError> {
    let member = site.member();
    let engine = RocksEngine::open(&Founding::store_dir(&member), &FILLING);
    let engine = Arc::new(engine.map_err(StoreError::from)?);
    let (_, applier) = Store::open(engine, Options::default())?;
    let mut importer = Importer::begin(applier, target.folded).map_err(imported)?;
    importer.auth(&file.auth).map_err(imported)?;
    let mut checksum = Hasher::new();
    checksum.update(&target.revision.0.to_be_bytes());
    checksum.update(&target.compacted.0.to_be_bytes());
    checksum.update(&[u8::from(jump)]);
    auth::state(&file.auth).into_iter().for_each(|(_, value)| checksum.update(&value));
    let leases = import_leases(file, &mut importer, &mut checksum)?;
    let changes = import_keys(file, &mut importer, &mut checksum, progress)?;
    let membership = if jump {
        importer.jump_at_first_entry();
        Founding::membership_with_jump(&options.member)
    } else {
        Founding::membership(&options.member)
    };
    let end = ImportEnd {
        revision: target.revision,
        compacted: target.compacted,
        applied: Founding::APPLIED,
        membership,
    };
    importer.finish(end).map_err(imported)?;
    let identity = Founding::of(&options.member, &options.peer_urls).identity;
    let founding = Founding { identity: identity.restored_from(checksum.finalize()) };
    founding.write_after(file.term()?, &member, &site.wal())?;
    let alarms = count(file, schema::ALARM)?;
    let Target { revision, compacted, .. } = target;
    Ok(Restored { revision, compacted, changes, leases, alarms, founding })
}

fn import_leases(
    file: &SnapshotFile,
    importer: &mut Importer,
    checksum: &mut Hasher,
) -> Result<u64, RestoreError> {
    let Some(bucket) = file.bucket(schema::LEASE)? else { return Ok(0) };
    let (mut cursor, mut count) = (bucket.cursor(), 0_u64);
    while let Some((key, content)) = cursor.next().map_err(|source| file.damaged(source))? {
        let wrong = || file.wrong(schema::LEASE, key, schema::Malformed("a lease"));
        let Content::Value(value) = content else { return Err(wrong().into()) };
        let record = LeaseRecord::decode(value).map_err(|_| wrong())?;
        if key != schema::lease_key(record.id) {
            return Err(wrong().into());
        }
        let LeaseRecord { id, ttl, remaining } = record;
        let granted = Founding::APPLIED.index;
        let lease = Lease { id: LeaseId(id), ttl, remaining, granted };
        checksum.update(key);
        importer.lease(lease).map_err(imported)?;
        count += 1;
    }
    Ok(count)
}

fn import_keys(
    file: &SnapshotFile,
    importer: &mut Importer,
    checksum: &mut Hasher,
    progress: &mut Progress<'_>,
) -> Result<u64, RestoreError> {
    let bucket = file.bucket(schema::KEY)?.expect("without it the file is not taken");
    let (mut cursor, mut count) = (bucket.cursor(), 0_u64);
    while let Some((key, content)) = cursor.next().map_err(|source| file.damaged(source))? {
        let wrong = |malformed| file.wrong(schema::KEY, key, malformed);
        let Content::Value(value) = content else {
            return Err(wrong(schema::Malformed("a key's record")).into());
        };
        let (at, is_deletion) = schema::decode_revision(key).map_err(wrong)?;
        let record = schema::decode_key_value(value).map_err(wrong)?;
        // What etcd's tool leaves when it raises the revision: a record of nothing.
        if record.key.is_empty() && record.mod_revision == 0 {
            continue;
        }
        let change = if is_deletion { Change::Deletion(&record.key) } else { version(&record) };
        checksum.update(value);
        importer.change(at, change).map_err(imported)?;
        count += 1;
        if count.is_multiple_of(TOLD_EVERY) {
            progress(Step::Restoring, count, file.checked.entries.max(count));
        }
    }
    Ok(count)
}

fn version(record: &keelson_api::mvccpb::KeyValue) -> Change<'_> {
    Change::Version(KeyValueRef {
        key: &record.key,
        create_revision: Revision(record.create_revision),
        mod_revision: Revision(record.mod_revision),
        version: record.version,
        lease: LeaseId(record.lease),
        value: &record.value,
    })
}

fn count(file: &SnapshotFile, bucket: &str) -> Result<u64, RestoreError> {
    let Some(bucket) = file.bucket(bucket)? else { return Ok(0) };
    let (mut cursor, mut count) = (bucket.cursor(), 0_u64);
    while cursor.next().map_err(|source| file.damaged(source))?.is_some() {
        count += 1;
    }
    Ok(count)
}

fn imported(error: ImportError) -> RestoreError {
    match error {
        ImportError::Store(error) => error.into(),
        ImportError::NotEmpty | ImportError::Change { .. } | ImportError::Lease(..) => {
            RestoreError::History(error)
        }
    }
}

fn check_empty(dir: &Path) -> Result<(), RestoreError> {
    match std::fs::read_dir(dir).map(|mut entries| entries.next().is_none()) {
        Ok(true) => Ok(()),
        Ok(false) => Err(RestoreError::NotEmpty(dir.to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(RestoreError::Io { path: dir.to_owned(), source }),
    }
}

/// Where the directory is built. What has been made goes again unless it is finished.
struct Site {
    data_dir: PathBuf,
    wal_dir: Option<PathBuf>,
    /// Folders that were not there, the outermost last.
    made: Vec<PathBuf>,
    finished: bool,
}

impl Site {
    fn new(member: &Member) -> Result<Self, RestoreError> {
        let Member { data_dir, wal_dir, .. } = member;
        let mut site = Self {
            data_dir: data_dir.clone(),
            wal_dir: wal_dir.clone(),
            made: Vec::new(),
            finished: false,
        };
        for dir in [Some(site.member()), wal_dir.clone()].into_iter().flatten() {
            let missing =
                dir.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists());
            site.made.splice(0..0, missing.map(Path::to_owned).collect::<Vec<_>>());
            let failed = |source| RestoreError::Io { path: dir.clone(), source };
            RealDisk.create_dir_all(&dir).map_err(failed)?;
        }
        Ok(site)
    }

    fn building(&self) -> PathBuf {
        self.data_dir.join(RESTORING)
    }

    fn member(&self) -> PathBuf {
        self.building().join("member")
    }

    fn wal(&self) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| self.member().join("wal"))
    }

    /// Gives the directory its name. Everything in it is durable.
    fn finish(mut self) -> Result<(), RestoreError> {
        let failed = |source| RestoreError::Io { path: self.data_dir.clone(), source };
        let move_in_place = || -> io::Result<()> {
            RealDisk.sync_dir(&self.member())?;
            RealDisk.sync_dir(&self.wal())?;
            RealDisk.rename(&self.member(), &self.data_dir.join("member"))?;
            RealDisk.sync_dir(&self.data_dir)?;
            std::fs::remove_dir(self.building())?;
            RealDisk.sync_dir(&self.data_dir)?;
            for made in &self.made {
                if let Some(parent) = made.parent().filter(|parent| parent.exists()) {
                    RealDisk.sync_dir(parent)?;
                }
            }
            Ok(())
        };
        move_in_place().map_err(failed)?;
        self.finished = true;
        Ok(())
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        // What is left of it keeps a server from starting, and says why.
        for dir in [Some(self.building()), self.wal_dir.clone()].into_iter().flatten() {
            drop(std::fs::remove_dir_all(dir));
        }
        for dir in &self.made {
            drop(std::fs::remove_dir(dir));
        }
    }
}
