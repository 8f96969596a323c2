//! A copy of another member's store on its way to where this member is, by this member's own log.
//!
//! What a log entry did is the same everywhere, and what is applied is committed; so the entries
//! that the copy lacks are taken from here. It gets a writer of its own for that, which is gone
//! before the copy takes the place of the store.

use std::io;

use keelson_store as store;
use keelson_store::types::Revision;
use keelson_store::{Applier, Held, Store};

use super::codec::{AppliedMembership, decode_applied_membership};
use super::log_store::LogStore;
use super::roster::Roster;
use super::snapshot::Candidate;
use super::state_machine::translate;
use super::types::MemberId;

/// Entries that are read and applied at once, by their bytes.
const CHUNK_BYTES: usize = 4 << 20;

/// What reading the copy leaves in memory is of no use later.
const OPTIONS: store::Options = store::Options {
    meta_cache_bytes: 4 << 20,
    batch_bytes_kept: 0,
    batch_bytes_max: 8 << 20,
    event_log_bytes: 0,
    start_bytes_max: 64 << 20,
    // The copy is read as a whole anyway.
    recount: true,
};

/// See the module.
pub(crate) struct Rebuild {
    // Dropped in this order: the writer, its store, and then what they work on.
    applier: Applier,
    store: Store,
    roster: Roster,
    log: LogStore,
    candidate: Candidate,
}

impl Rebuild {
    /// Opens the copy. All of it is read once, while that is `wanted`: what has been damaged on its way,
    /// or was before, must not take the place of anything.
    pub(crate) fn begin(
        candidate: Candidate,
        own: MemberId,
        log: LogStore,
        wanted: &dyn Fn() -> bool,
    ) -> io::Result<Self> {
        let engine = candidate.engine();
        let held = Held::read(&**engine).map_err(io::Error::other)?;
        let applied = match &held.membership {
            Some(bytes) => decode_applied_membership(bytes)?,
            None => AppliedMembership::default(),
        };
        let opened = Store::open(std::sync::Arc::clone(engine), OPTIONS);
        let (store, applier) = opened.map_err(io::Error::other)?;
        store.view().hash_data_while(Revision(0), wanted).map_err(io::Error::other)?;
        let rebuild = Self { applier, store, roster: Roster::new(own, applied), log, candidate };
        rebuild.check_log()?;
        Ok(rebuild)
    }

    /// The last entry in it.
    pub(crate) fn applied(&self) -> u64 {
        self.store.applied().map_or(0, |at| at.index.0)
    }

    /// The own log must go on where the copy ends.
    fn check_log(&self) -> io::Result<()> {
        let first = self.log.first_index();
        if self.applied() + 1 < first {
            let text = format!(
                "the copy ends at entry {}, but the WAL starts at entry {first}",
                self.applied()
            );
            return Err(io::Error::other(text));
        }
        Ok(())
    }

    /// Applies the log's entries up to `upto`, all of which are committed. Takes as long as it takes.
    pub(crate) fn advance(&mut self, upto: u64) -> io::Result<()> {
        while self.applied() < upto {
            self.check_log()?;
            let next = self.applied() + 1;
            let entries = self.log.read(next..upto + 1, CHUNK_BYTES)?;
            if entries.first().is_none_or(|entry| entry.log_id.index != next) {
                return Err(io::Error::other(format!("entry {next} is not in the WAL")));
            }
            let entries = entries
                .into_iter()
                .map(|entry| Ok(translate(entry, &self.roster)?.0))
                .collect::<io::Result<Vec<_>>>()?;
            self.applier.apply(&entries).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Makes all of it durable, and gives up the writer. Nothing is applied while the copy takes the place
    /// of the store: it is to be opened quickly.
    pub(crate) fn finish(self) -> io::Result<Candidate> {
        self.store.settle().map_err(io::Error::other)?;
        let Self { candidate, .. } = self;
        Ok(candidate)
    }
}
