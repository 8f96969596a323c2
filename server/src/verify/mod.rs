//! Whether the data directory of a member that does not run is good.
//!
//! ```text
//! log    every segment is read, every entry taken apart
//! state  the tables are checked against each other (store's View::verify)
//! replay what the log has beyond the store is applied, and the tables are checked again; where the
//!        log goes back to its beginning, all of it is applied to an empty store, and the two compared
//! ```
//! All of that is done on a copy beside the data, whose tables are links: nothing of the member's own
//! is changed, whatever is found. A log that has been cut at its front cannot be replayed as a whole;
//! what lies before is vouched for by the tables alone.

mod copy;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keelson_store as store;
use keelson_store::engine::{RocksEngine, RocksOptions};
use keelson_store::{Applier, Store, Verified, VerifyError, View};
use keelson_wal as wal;
use keelson_wal::Wal;
use keelson_wal::disk::RealDisk;
use serde::Serialize;

use crate::node::{Identity, IdentityError};
use crate::raft::{ReplayError, StoresError, log_suffices, replay};

use copy::Copy;
pub(crate) use copy::remove_left;

/// Memory for a walk over everything.
const MEMORY: RocksOptions = RocksOptions { memtable_bytes: 64 << 20, block_cache_bytes: 64 << 20 };

/// What is being done, how much of it is done, and of how much; of nothing where that is not known.
pub type Progress<'a> = dyn FnMut(&'static str, u64, u64) + 'a;

/// A directory that is not good, or cannot be looked at.
#[derive(Debug, thiserror::Error)]
pub enum Finding {
    /// There is no member in it.
    #[error("{0} is not the data directory of a member: it holds no member/wal and no store")]
    NoMember(PathBuf),
    /// Somebody uses it.
    #[error("{0} is in use by a running member: stop it first, or verify a copy")]
    Running(PathBuf),
    /// The copy cannot be made.
    #[error("{path}")]
    Io {
        /// Where.
        path: PathBuf,
        /// What went wrong.
        #[source]
        source: io::Error,
    },
    /// Whose it is cannot be read.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log is damaged.
    #[error("the WAL is corrupt")]
    Wal(#[from] wal::Error),
    /// It is not known which store counts.
    #[error("the store is corrupt")]
    Stores(#[from] StoresError),
    /// The store cannot be read.
    #[error("the store is corrupt")]
    Store(#[from] store::Error),
    /// Its tables do not agree.
    #[error("the store is corrupt: {0}")]
    Tables(#[source] VerifyError),
    /// The log cannot be applied.
    #[error("the WAL does not match the store")]
    Replay(#[from] ReplayError),
    /// The log ends before the store, and there is nobody who has the rest.
    #[error(
        "the WAL ends at entry {log}, but the store has applied entry {applied}: entries are \
         missing"
    )]
    Behind {
        /// The log's last.
        log: u64,
        /// The store's last.
        applied: u64,
    },
    /// The store does not hold what the log says.
    #[error("replaying the whole WAL produces a different store")]
    Differs(#[source] VerifyError),
}

/// What was looked at, all of it good.
#[derive(Clone, Debug, Serialize)]
pub struct Verdict {
    /// First and last entry of the log, if it has any.
    pub log: Option<[u64; 2]>,
    /// Segments of the log.
    pub segments: usize,
    /// Where a write broke off that nobody was told of; the next start cuts it off.
    pub torn_tail: Option<String>,
    /// The last entry that the store has applied.
    pub applied: Option<u64>,
    /// The store's revision.
    pub revision: i64,
    /// The compacted revision, or -1.
    pub compacted: i64,
    /// Living keys.
    pub keys: u64,
    /// Changes above the compacted revision.
    pub changes: u64,
    /// Leases.
    pub leases: u64,
    /// Keys that hang on them.
    pub attached: u64,
    /// Entries that the store has applied and the log lacks. A member of several applies what the others
    /// hold, and a power cut may take it from its own log; it is sent again.
    pub lacking: u64,
    /// Entries applied beyond those that the store had.
    pub replayed: u64,
    /// Whether all of the log was replayed into an empty store, and gave the same.
    pub from_the_beginning: bool,
}

/// Verifies a data directory; `wal_dir` is where its log lies, if not inside.
///
/// # Errors
/// The first thing that is wrong.
pub fn verify(
    data_dir: &Path,
    wal_dir: Option<&Path>,
    progress: &mut Progress<'_>,
) -> Result<Verdict, Finding> {
    let copy = Copy::make(data_dir, wal_dir)?;
    progress("reading the WAL", 0, 0);
    let (wal, recovery) = Wal::open(Arc::new(RealDisk), &copy.wal(), wal::Options::default())?;
    let (store, mut applier) = open(&copy.store())?;
    let applied = applier.applied().map(|at| at.index);
    let verified = tables(&store.view(), "checking the store", progress)?;
    let state = wal.state();
    let last = state.last.or(state.purged).map_or(0, |id| id.index.0);
    let lacking = applied.map_or(0, |at| at.0).saturating_sub(last);
    if lacking > 0 && !is_sent_again(data_dir, &wal, &store)? {
        return Err(Finding::Behind { log: last, applied: last + lacking });
    }
    let mut told = |done, total| progress("replaying unflushed entries", done, total);
    let replayed = replay(&wal, applied.map_or(0, |at| at.0 + 1), &mut applier, &mut told)?;
    if replayed > 0 {
        tables(&store.view(), "checking the store after replay", progress)?;
    }
    let from_the_beginning = state.purged.is_none() && state.last.is_some() && lacking == 0;
    if from_the_beginning {
        let (again, mut applier) = open(&copy.again())?;
        let mut told = |done, total| progress("replaying from the beginning", done, total);
        replay(&wal, 0, &mut applier, &mut told)?;
        store::compare(&store.view(), &again.view()).map_err(Finding::Differs)?;
    }
    let first = state.purged.map_or(0, |id| id.index.0 + 1);
    let torn_tail = recovery.torn_tail.map(|torn| {
        let name = torn.segment.file_name().unwrap_or_default().display().to_string();
        format!("{name} at offset {}: {}", torn.offset, torn.reason)
    });
    let Verified { revision, compacted, keys, changes, leases, attached } = verified;
    Ok(Verdict {
        log: (last >= first).then_some([first, last]),
        segments: recovery.segments,
        torn_tail,
        applied: applied.map(|at| at.0),
        revision,
        compacted,
        keys,
        changes,
        leases,
        attached,
        lacking,
        replayed,
        from_the_beginning,
    })
}

/// Whether other members send what the log lacks, as a start of this one would find.
fn is_sent_again(data_dir: &Path, wal: &Wal, store: &Store) -> Result<bool, Finding> {
    let member = data_dir.join("member");
    let Some(identity) = Identity::read(&RealDisk, &member)? else { return Ok(false) };
    log_suffices(identity.member_id, wal, store)
        .map_err(|source| Finding::Io { path: member, source })
}

fn open(dir: &Path) -> Result<(Store, Applier), Finding> {
    let engine = RocksEngine::open(dir, &MEMORY).map_err(store::Error::from)?;
    Ok(Store::open(Arc::new(engine), store::Options::default())?)
}

fn tables(
    view: &View,
    step: &'static str,
    progress: &mut Progress<'_>,
) -> Result<Verified, Finding> {
    let mut told = |rows| progress(step, rows, 0);
    view.verify(&mut told).map_err(Finding::Tables)
}

#[cfg(test)]
mod tests {
    use keelson_store::types::{LogIndex, LogPosition, Term};
    use keelson_store::{LogEntry, Payload};
    use keelson_wal::disk::Disk;

    use super::*;
    use crate::raft::{ClusterId, Member, MemberId, first_membership, plant};

    /// What the first of some voters has left: a store that is two entries ahead of the log.
    fn left_by_one_of(voters: &[u64]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let member = dir.path().join("member");
        RealDisk.create_dir_all(&member).unwrap();
        let identity = Identity { cluster_id: ClusterId(1), member_id: MemberId(1) };
        identity.write(&RealDisk, &member).unwrap();
        let options = wal::Options {
            segment_bytes: 1 << 20,
            writer: wal::WriterMode::Inline,
            ..wal::Options::default()
        };
        let (wal, _) = Wal::open(Arc::new(RealDisk), &member.join("wal"), options).unwrap();
        plant(&wal).unwrap();
        let founders = voters.iter().map(|id| (MemberId(*id), Member::default())).collect();
        let payloads =
            [Payload::Membership(first_membership(founders)), Payload::Blank, Payload::Blank];
        let entry = |(index, payload)| {
            let position = LogPosition { term: Term(1), index: LogIndex(index) };
            LogEntry { position, payload, wanted: false }
        };
        let entries: Vec<_> = (0..).zip(payloads).map(entry).collect();
        let (store, mut applier) = open(&member.join("store")).unwrap();
        applier.apply(&entries).unwrap();
        store.flush().unwrap();
        dir
    }

    /// They had committed it before this member's disk had it, and then the power went.
    #[test]
    fn a_log_may_lack_what_other_members_hold() {
        let verify = |dir: &tempfile::TempDir| verify(dir.path(), None, &mut |_, _, _| {});
        let verdict = verify(&left_by_one_of(&[1, 2, 3])).unwrap();
        assert_eq!((verdict.applied, verdict.lacking), (Some(2), 2));
        let alone = verify(&left_by_one_of(&[1]));
        assert!(matches!(alone, Err(Finding::Behind { log: 0, applied: 2 })), "{alone:?}");
    }
}
