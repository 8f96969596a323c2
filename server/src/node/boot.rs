//! From a data directory to an open log, store and identity.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keelson_store as store;
use keelson_store::engine::{Engine, RocksEngine, RocksOptions};
use keelson_store::{Applier, Held, Store};
use keelson_wal as wal;
use keelson_wal::Wal;
use keelson_wal::disk::{Disk, RealDisk};

use super::identity::{Identity, IdentityError};
use super::stamp::Stamp;
use super::{after_panic, bootstrap};
use crate::backup::RESTORING;
use crate::config::{ClusterState, Config, Rejected};
use crate::integrity::{Finding, Integrity, Kind, forget_lost_tables};
use crate::raft::{
    ClusterId, Member, MemberId, OpenEngine, Stores, StoresError, Version, other_owner,
};
use crate::verify;

/// Why a node did not boot.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// The directory is etcd's own.
    #[error(
        "{0} is an etcd data directory, which Keelson cannot open: restore a snapshot of it, or \
         its member/snap/db, into another --data-dir with keelson utl snapshot restore"
    )]
    EtcdData(PathBuf),
    /// A restore into the directory was interrupted.
    #[error("{0} contains an interrupted restore: remove it and restore again")]
    HalfRestored(PathBuf),
    /// The directory cannot be made or used.
    #[error("cannot use {path} (check --data-dir and its owner)")]
    DataDir {
        /// The directory.
        path: PathBuf,
        /// What went wrong.
        #[source]
        source: io::Error,
    },
    /// The log.
    #[error("write-ahead log")]
    Wal(#[from] wal::Error),
    /// The store.
    #[error("store")]
    Store(#[from] store::Error),
    /// Which store is the one.
    #[error("store")]
    Stores(#[from] StoresError),
    /// The identity.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Nobody can begin with these flags.
    #[error(transparent)]
    Flags(#[from] Rejected),
    /// Told to join, and nobody is there.
    #[error(
        "--initial-cluster-state=existing, but no other member of --initial-cluster answers on \
         its peer URLs; start a new cluster with --initial-cluster-state=new"
    )]
    NobodyAnswers,
    /// Told to join a cluster that does not expect it.
    #[error(
        "cluster {cluster} has no member at {peer_urls}: add this member there first \
         (member add), then start it"
    )]
    NotAdded {
        /// The cluster that was asked.
        cluster: ClusterId,
        /// Where this member would be reached.
        peer_urls: String,
    },
    /// The member has lived before, and what it had promised is gone with its data.
    #[error(
        "member {0} has already been bootstrapped, but its data directory is empty: restore the \
         directory, or remove the member and add it again"
    )]
    KnownAlready(MemberId),
    /// The directory was made with other flags and never got further.
    #[error(
        "{path} was created for member {kept} and has no data yet, but --initial-cluster and \
         --initial-cluster-token give member {given}: start with the original flags, or with an \
         empty directory"
    )]
    OtherFlags {
        /// The directory.
        path: PathBuf,
        /// The member that it was made for.
        kept: MemberId,
        /// The one that the flags give.
        given: MemberId,
    },
    /// The directory belongs to another member.
    #[error(
        "{path} is the data directory of member {own}, but --initial-advertise-peer-urls are \
         those of member {other}: start each member with its own directory"
    )]
    OtherMember {
        /// The directory.
        path: PathBuf,
        /// Whose it is.
        own: MemberId,
        /// Whose the flags are.
        other: MemberId,
    },
    /// Told to go on alone, with nothing to go on with.
    #[error(
        "--force-new-cluster needs existing data, but {0} has none: use the surviving member's \
         data directory, or remove the flag"
    )]
    NothingToForce(PathBuf),
    /// Told to join a cluster of another version.
    #[error(
        "server version {own} is older than cluster version {cluster}: upgrade this server before \
         it joins"
    )]
    OtherVersion {
        /// This server's.
        own: Version,
        /// The cluster's.
        cluster: Version,
    },
    /// The store cannot be relied on, and there is nobody to heal from.
    #[error(
        "the data of this single-node cluster is corrupt: {what}; restore it from a backup into \
         another --data-dir (keelson utl snapshot restore). If {marker} exists, it blocks \
         startup: remove it only after verifying the data"
    )]
    Damaged {
        /// What is wrong.
        what: String,
        /// What keeps it from starting.
        marker: PathBuf,
    },
    /// A log without an identity: files have been removed by hand.
    #[error(
        "{0} holds data but no identity file; restore it, or start over with an empty directory"
    )]
    IdentityLost(PathBuf),
}

impl BootError {
    /// The directory is readable, but the member must not start from it.
    pub(super) fn refused(dir: &Path, reason: impl ToString) -> Self {
        Self::DataDir { path: dir.to_owned(), source: io::Error::other(reason.to_string()) }
    }
}

/// What a node runs on.
pub(super) struct Booted {
    pub(super) identity: Identity,
    pub(super) stamp: Stamp,
    /// Who founds the cluster, if that is still to be done.
    pub(super) founders: BTreeMap<MemberId, Member>,
    pub(super) wal: Wal,
    pub(super) stores: Arc<Stores>,
    pub(super) store: Result<(Store, Applier), Damage>,
}

/// A store that cannot be relied on.
pub(super) struct Damage {
    pub(super) what: String,
    /// What could be opened of it.
    pub(super) opened: Option<(Store, Applier)>,
}

/// Opens everything that is on disk, making it where there is nothing yet. `new` is who the member
/// becomes if the disk does not say who it is.
pub(super) fn boot(
    config: &Config,
    new: Option<Identity>,
    observer: Option<Arc<dyn wal::Observer>>,
    integrity: &Integrity,
) -> Result<Booted, BootError> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let member = config.member.data_dir.join("member");
    if member.join("snap").join("db").exists() {
        return Err(BootError::EtcdData(config.member.data_dir.clone()));
    }
    if config.member.data_dir.join(RESTORING).exists() {
        return Err(BootError::HalfRestored(config.member.data_dir.clone()));
    }
    let wal_dir = wal_dir(config);
    let stamp = Stamp::check(&member, &wal_dir)?;
    for dir in [&member, &wal_dir] {
        let failed = |source| BootError::DataDir { path: dir.clone(), source };
        disk.create_dir_all(dir).map_err(failed)?;
    }
    let options = wal::Options {
        segment_bytes: config.storage.wal_segment_bytes,
        observer,
        ..wal::Options::default()
    };
    let wal_disk = Arc::clone(&disk);
    #[cfg(feature = "planted-defects")]
    let wal_disk = crate::raft::defects::disk(wal_disk);
    let (wal, recovery) = open_wal(config, wal_disk, &member, options)?;
    tracing::info!(?recovery, dir = %wal_dir.display(), "opened the write-ahead log");
    if let Err(error) = verify::remove_left(&config.member.data_dir) {
        tracing::warn!(%error, "cannot remove temporary files of keelson utl verify");
    }
    let identity = identity(new, &*disk, &member, &wal)?;
    let stamp = stamp.unwrap_or_else(|| Stamp::new(identity));
    stamp.check_wal(&member, &wal)?;
    let stores = Arc::new(Stores::read(Arc::clone(&disk), &member, opener(config))?);
    let store = sound_store(config, &stores, &wal, integrity)?;
    let founders = founders(config, &identity, &wal)?;
    if let Ok((store, _)) = &store {
        check_owner(config, &wal, store, identity.member_id)?;
    }
    Ok(Booted { identity, stamp, founders, wal, stores, store })
}

/// Opens the WAL. Corrupt segments are dropped if the store has flushed all of their entries.
fn open_wal(
    config: &Config,
    disk: Arc<dyn Disk>,
    member: &Path,
    options: wal::Options,
) -> Result<(Wal, wal::Recovery), wal::Error> {
    let dir = wal_dir(config);
    let error = match Wal::open(Arc::clone(&disk), &dir, options.clone()) {
        Err(error @ wal::Error::Corrupt { .. }) => error,
        opened => return opened,
    };
    let repair = || {
        let store_dir =
            Stores::dir_that_counts(&RealDisk, member).ok().filter(|dir| dir.is_dir())?;
        let flushed = Held::read(&*opener(config)(&store_dir).ok()?).ok()?.applied?;
        Wal::open_purging(disk, &dir, options, wal::EntryId::new(flushed.term.0, flushed.index.0))
            .ok()
    };
    let Some(opened) = repair() else {
        tracing::error!(
            "the corrupt part of the WAL may hold votes or entries that are not in the store: remove \
             this member and add it again with empty directories, or restore a backup"
        );
        return Err(error);
    };
    tracing::error!(%error, "dropped a corrupt WAL segment whose entries are all in the store");
    Ok(opened)
}

/// Refuses the data directory of another member of the same cluster.
fn check_owner(config: &Config, wal: &Wal, store: &Store, own: MemberId) -> Result<(), BootError> {
    let path = config.member.data_dir.clone();
    match other_owner(wal, store, own, &bootstrap::text(&config.peer.advertise_urls)) {
        Ok(None) => Ok(()),
        Ok(Some(other)) => Err(BootError::OtherMember { path, own, other }),
        Err(source) => Err(BootError::DataDir { path, source }),
    }
}

/// The store, unless it is damaged, or was found to be so before, or is not all there.
fn sound_store(
    config: &Config,
    stores: &Stores,
    wal: &Wal,
    integrity: &Integrity,
) -> Result<Result<(Store, Applier), Damage>, BootError> {
    let opened = match open_store(config, stores) {
        Ok(opened) => Some(opened),
        Err(BootError::Store(error)) if error.is_damage() => {
            let dir = stores.current_dir();
            let what = format!("the store in {} could not be read: {error}", dir.display());
            integrity.quarantine(Finding { kind: Kind::Store, what });
            None
        }
        Err(error) => return Err(error),
    };
    let finding = integrity.finding().map(|finding| finding.what.clone());
    let lost = opened.as_ref().and_then(|(store, _)| gap(store, wal, &stores.current_dir()));
    Ok(match (finding.or(lost), opened) {
        (None, Some(opened)) => Ok(opened),
        (what, opened) => Err(Damage { what: what.unwrap_or_default(), opened }),
    })
}

/// What is missing between store and log, if anything. The log drops only what the store has flushed:
/// a store that ends before that is an old one, or an empty one in the place of one that was lost.
fn gap(store: &Store, wal: &Wal, dir: &Path) -> Option<String> {
    let applied = store.applied().map(|at| at.index.0);
    let dropped = wal.state().purged.map(|at| at.index.0).filter(|at| Some(*at) > applied)?;
    let holds = applied.map_or_else(|| "is empty".to_owned(), |at| format!("ends at entry {at}"));
    Some(format!(
        "the store in {} {holds}, but the WAL is purged up to entry {dropped}",
        dir.display()
    ))
}

/// Where the log is.
pub(super) fn wal_dir(config: &Config) -> PathBuf {
    let member = config.member.data_dir.join("member");
    config.member.wal_dir.clone().unwrap_or_else(|| member.join("wal"))
}

/// Who founds the cluster: nobody, once there is a log, or where another cluster is joined.
fn founders(
    config: &Config,
    identity: &Identity,
    wal: &Wal,
) -> Result<BTreeMap<MemberId, Member>, BootError> {
    if wal.state().last.is_some() || config.member.initial_cluster_state == ClusterState::Existing {
        return Ok(BTreeMap::new());
    }
    let given = bootstrap::founding(config);
    if given != *identity {
        let path = config.member.data_dir.clone();
        let (kept, given) = (identity.member_id, given.member_id);
        return Err(BootError::OtherFlags { path, kept, given });
    }
    Ok(bootstrap::founders(&config.member))
}

/// The kept identity, or the new one where the log is as empty as the directory.
fn identity(
    new: Option<Identity>,
    disk: &dyn Disk,
    member: &Path,
    wal: &Wal,
) -> Result<Identity, BootError> {
    if let Some(identity) = Identity::read(disk, member)? {
        return Ok(identity);
    }
    let lost = wal.state().last.is_some() || wal.vote().is_some();
    match new {
        Some(identity) if !lost => {
            identity.write(disk, member)?;
            Ok(identity)
        }
        _ => Err(BootError::IdentityLost(member.to_owned())),
    }
}

/// Splits the memory budget: nearly half for memtables (their size sets how often RocksDB writes),
/// a quarter each for cached blocks and for what the applier remembers of keys, and the rest for the
/// newest events.
pub(super) fn budget(config: &Config) -> (RocksOptions, store::Options) {
    let budget = usize::try_from(config.storage.memory_budget_bytes).unwrap_or(usize::MAX);
    let event_log_bytes = budget / 16;
    let memtable_bytes = budget / 2 - event_log_bytes;
    let rocks = RocksOptions { memtable_bytes, block_cache_bytes: budget / 4 };
    let meta_cache_bytes = budget / 4;
    let options = store::Options { meta_cache_bytes, event_log_bytes, ..store::Options::default() };
    (rocks, options)
}

fn opener(config: &Config) -> OpenEngine {
    let (rocks, _) = budget(config);
    Box::new(move |dir| Ok(Arc::new(RocksEngine::open(dir, &rocks)?)))
}

fn open_store(config: &Config, stores: &Stores) -> Result<(Store, Applier), BootError> {
    let engine = stores.open_current().map_err(store::Error::from)?;
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    if let Err(error) = forget_lost_tables(&disk, stores, &*engine) {
        tracing::warn!(%error, "cannot remove the checksums of deleted SST files");
    }
    let member = config.member.data_dir.join("member");
    let recount = after_panic::is_left(&member);
    if recount {
        tracing::warn!("the previous process panicked: recounting all keys");
    }
    after_panic::leave_word(&member);
    let (_, options) = budget(config);
    let opened = Store::open(engine, store::Options { recount, ..options })?;
    if recount {
        // Whoever is killed before what is new is on the disk comes back to what is not to be relied on.
        let flushed = opened.0.flush().map_err(io::Error::other);
        if let Err(error) = flushed.and_then(|()| after_panic::take_away(&member)) {
            tracing::warn!(%error, "cannot remove the panic marker: the next start will recount all keys");
        }
    }
    Ok(opened)
}

pub(super) fn open_as_store(
    config: &Config,
    engine: Arc<dyn Engine>,
) -> Result<(Store, Applier), store::Error> {
    let (_, options) = budget(config);
    Store::open(engine, options)
}
