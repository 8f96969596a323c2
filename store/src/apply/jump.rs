//! Revision jumps. After disaster recovery the revision skips the numbers that the lost cluster may
//! have issued, because clients use revisions as fencing tokens.
//!
//! The revision jumps to 1,000 times the term of the log entry. Recovery derives that term from the
//! clock, so each recovery lands above all earlier ones, and apply needs no clock. A read at a skipped
//! revision returns the state before the jump.

use crate::error::Error;
use crate::schema::{Table, meta};
use crate::types::{LogIndex, Revision, Term};

use super::Payload;
use super::machine::Machine;

/// A batch of commands of version 2, which has no body. Clients cannot propose it: it does not decode.
const JUMP: &[u8] = &[2];

const REVISIONS_PER_TERM: i64 = 1000;

/// The size of a jump if the revision is ahead of the term already.
const FALLBACK: i64 = 1_000_000_000;

impl Payload {
    /// The bytes of a [`Payload::Commands`] that makes the revision jump and keeps all history.
    pub const REVISION_JUMP: &[u8] = JUMP;
}

/// Whether a jump can have ended at `revision`. Any other gap in the history is corruption.
pub(crate) const fn may_end_at(revision: Revision) -> bool {
    revision.0 >= FALLBACK && revision.0 % REVISIONS_PER_TERM == 0
}

fn target(revision: Revision, term: Term) -> Option<Revision> {
    let by_term = i64::try_from(term.0).ok().and_then(|term| term.checked_mul(REVISIONS_PER_TERM));
    // Equal for a second jump in one term. Running ahead of the clock would undercut the next recovery.
    let by_term = by_term.filter(|to| *to >= revision.0.max(FALLBACK));
    let rounded = revision.0 - revision.0 % REVISIONS_PER_TERM;
    by_term.or_else(|| rounded.checked_add(FALLBACK + REVISIONS_PER_TERM)).map(Revision)
}

impl Machine {
    /// Makes the jump that is due at the current entry, if there is one. Returns whether it jumped.
    pub(super) fn jump_if_due(&mut self, payload: &Payload) -> Result<bool, Error> {
        let after_import = self.position.index == LogIndex(1)
            && self.base.snapshot().get(Table::Meta, meta::JUMP_AFTER_IMPORT)?.is_some();
        if !after_import && !matches!(payload, Payload::Commands(bytes) if bytes == JUMP) {
            return Ok(false);
        }
        let to = target(self.state.revision, self.position.term);
        let to = to.ok_or(Error::Exhausted("revisions"))?;
        self.state.revision = to;
        if after_import && to > self.state.compacted {
            self.state.compacted = to;
            self.cuts.push(to, to);
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::command::{Command, Put, codec};
    use crate::engine::MemoryEngine;
    use crate::types::LogPosition;
    use crate::{LogEntry, Options, Store};

    const TERM: Term = Term(1_800_000_000_000);
    const TARGET: i64 = 1_800_000_000_000_000;

    #[test]
    fn a_jump_always_goes_forward() {
        assert_eq!(target(Revision(7), TERM), Some(Revision(TARGET)));
        assert_eq!(target(Revision(TARGET), TERM), Some(Revision(TARGET)));
        for (from, term) in [(7, Term(3)), (TARGET + 999, TERM), (7, Term(u64::MAX))] {
            let to = target(Revision(from), term).unwrap();
            assert!(to.0 > from + FALLBACK && may_end_at(to), "{from} to {to:?}");
        }
        assert_eq!(target(Revision(i64::MAX - 5), TERM), None);
    }

    #[test]
    fn history_is_kept_however_the_entries_are_batched() {
        let put = codec::encode(&[Command::Put(Put { key: "k".into(), ..Put::default() })]);
        let entry = |(index, bytes)| LogEntry {
            position: LogPosition { term: TERM, index: LogIndex(index) },
            payload: Payload::Commands(bytes),
            wanted: false,
        };
        let payloads = [put.clone(), JUMP.into(), put.clone(), put];
        let entries: Vec<_> = (1..).zip(payloads).map(entry).collect();
        for size in 1..=entries.len() {
            let engine = Arc::new(MemoryEngine::new());
            let (store, mut applier) = Store::open(engine, Options::default()).unwrap();
            for batch in entries.chunks(size) {
                applier.apply(batch).unwrap();
                store.view().verify(&mut |_| {}).unwrap();
            }
            let slice = store.view().events(Revision(1), usize::MAX, &mut |_, _| true).unwrap();
            let revisions: Vec<_> = slice.events.iter().map(|event| event.revision().0).collect();
            assert_eq!(revisions, [2, TARGET + 1, TARGET + 2]);
            let before = store.view().before(&slice.events[1]).unwrap();
            assert_eq!(before.unwrap().mod_revision, Revision(2));
        }
        assert!(codec::decode(&JUMP.into()).is_err());
    }
}
