//! A log's entries as the store applies them, without Raft: for looking at what a member has left.

use keelson_store as store;
use keelson_store::types::{LogIndex, LogPosition, Term};
use keelson_wal::{Entry, Wal};
use openraft::EntryPayload;

use super::codec::{self, CodecError, Proposed};

/// Bytes of the log that are read in one go.
const READ_CHUNK_BYTES: usize = 4 << 20;

/// A log cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// It cannot be read.
    #[error("write-ahead log")]
    Wal(#[from] keelson_wal::Error),
    /// An entry holds what cannot be read.
    #[error("WAL entry {index}")]
    Entry {
        /// Where it stands.
        index: u64,
        /// What is wrong with it.
        #[source]
        source: CodecError,
    },
    /// The entries do not follow one another.
    #[error("the WAL has entry {found}, expected entry {expected}")]
    Gap {
        /// What should come.
        expected: u64,
        /// What comes.
        found: u64,
    },
    /// The store refused one.
    #[error("cannot apply the entries after {after:?}")]
    Apply {
        /// The last that it took.
        after: Option<LogPosition>,
        /// Why.
        #[source]
        source: store::Error,
    },
}

/// Applies a log's entries from `first` on, committed or not. Who the members are is left out, as that
/// is not the store's. Returns how many there were.
///
/// # Errors
/// The log or the store.
pub fn replay(
    wal: &Wal,
    first: u64,
    applier: &mut store::Applier,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<u64, ReplayError> {
    let end = wal.state().last.map_or(0, |id| id.index.0 + 1);
    let mut next = first;
    while next < end {
        let entries = wal.entries(next..end, READ_CHUNK_BYTES)?;
        if entries.is_empty() {
            return Err(ReplayError::Gap { expected: next, found: end });
        }
        let mut batch = Vec::with_capacity(entries.len());
        for entry in &entries {
            let found = entry.id.index.0;
            if found != next {
                return Err(ReplayError::Gap { expected: next, found });
            }
            let read = of_the_store(entry);
            batch.push(read.map_err(|source| ReplayError::Entry { index: found, source })?);
            next += 1;
        }
        let after = applier.applied();
        applier.apply(&batch).map_err(|source| ReplayError::Apply { after, source })?;
        progress(next - first, end - first);
    }
    Ok(next.saturating_sub(first))
}

fn of_the_store(entry: &Entry) -> Result<store::LogEntry, CodecError> {
    let payload = match codec::decode_payload(&entry.payload)? {
        EntryPayload::Blank => store::Payload::Blank,
        EntryPayload::Membership(_) => store::Payload::Blank,
        EntryPayload::Normal(batch) => match codec::decode_agreement(&batch)? {
            Some(_) => store::Payload::Blank,
            None => {
                let Proposed { commands, .. } = codec::decode_proposal(&batch)?;
                store::Payload::Commands(commands)
            }
        },
    };
    let (term, index) = (Term(entry.id.term.0), LogIndex(entry.id.index.0));
    Ok(store::LogEntry { position: LogPosition { term, index }, payload, wanted: false })
}
