//! Table `meta`: the few records that are about the store as a whole. A key is one byte, never
//! reused; keyed tables (leases, users, roles, alarms) take a byte of their own as prefix.
//!
//! ```text
//! 0x00 live bytes   │ format │ index + 1 │ bytes │
//! 0x01 schema       │ version │
//! 0x02 state        │ format │ term │ index │ revision │ compacted + 1 │ since │ digest (8) │
//! 0x03 membership   bytes of the consensus layer, opaque here
//! 0x04 compaction   │ format │ count │ (compacted, applied revision at that time) … │
//! 0x05, 0x06        leases, see lease.rs
//! 0x07 to 0x09      users and roles, see auth.rs
//! 0x0a              alarms, see alarm.rs
//! 0x0b, 0x0c        how many keys live where, see counts.rs
//! 0x0d              no value: the revision jumps at log entry 1, see apply/jump.rs
//! ```
//! The state is written in every batch, together with what it counts: that is what makes an entry
//! take effect exactly once. So are the live bytes, apart from it: earlier versions of this code know
//! nothing of them, and can read a store that has them.

use crate::digest::Chain;
use crate::types::{LogIndex, LogPosition, Revision, Term};

use super::bytes::{Malformed, Reader, put_natural, put_varint};

/// What this code writes and the only version it reads.
pub(crate) const SCHEMA_VERSION: u8 = 1;

pub(crate) const LIVE: &[u8] = &[0x00];
pub(crate) const SCHEMA: &[u8] = &[0x01];
pub(crate) const STATE: &[u8] = &[0x02];
pub(crate) const MEMBERSHIP: &[u8] = &[0x03];
pub(crate) const COMPACTION: &[u8] = &[0x04];
pub(crate) const JUMP_AFTER_IMPORT: &[u8] = &[0x0d];

pub(crate) const FORMAT: u8 = 1;

/// A state without a chain is of format 1, one with a chain of format 2.
pub(crate) const FORMAT_CHAINED: u8 = 2;

/// How far the store has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct State {
    /// The last entry whose effects are in the store.
    pub(crate) applied: Option<LogPosition>,
    pub(crate) revision: Revision,
    pub(crate) compacted: Revision,
    /// What applying has done so far; none before the first entry, or where an older version of
    /// this code has applied the last one.
    pub(crate) chain: Option<Chain>,
}

impl State {
    /// A store that nothing was ever applied to. Never compacted is -1, so that a first compaction
    /// at 0 is news, as it is to etcd.
    pub(crate) const EMPTY: Self =
        Self { applied: None, revision: Revision::EMPTY, compacted: Revision::NEVER, chain: None };

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(if self.chain.is_some() { FORMAT_CHAINED } else { FORMAT });
        match self.applied {
            None => out.push(0),
            Some(LogPosition { term, index }) => {
                out.push(1);
                put_varint(out, term.0);
                put_varint(out, index.0);
            }
        }
        put_natural(out, self.revision.0);
        put_natural(out, self.compacted.0 + 1);
        if let Some(Chain { since, digest }) = self.chain {
            put_varint(out, since.0);
            out.extend_from_slice(&digest.to_le_bytes());
        }
    }

    pub(crate) fn decode(record: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(record);
        let format = reader.byte("state format")?;
        if format != FORMAT && format != FORMAT_CHAINED {
            return Err(Malformed("state format"));
        }
        let applied = match reader.byte("applied flag")? {
            0 => None,
            1 => Some(LogPosition {
                term: Term(reader.varint("term")?),
                index: LogIndex(reader.varint("index")?),
            }),
            _ => return Err(Malformed("applied flag")),
        };
        let revision = Revision(reader.natural("revision")?);
        let compacted = Revision(reader.natural("compacted revision")? - 1);
        let chain = match format {
            FORMAT_CHAINED => Some(Chain {
                since: LogIndex(reader.varint("since")?),
                digest: reader.fixed("digest")?,
            }),
            _ => None,
        };
        reader.end("state")?;
        if revision < Revision::EMPTY || compacted > revision {
            return Err(Malformed("state"));
        }
        Ok(Self { applied, revision, compacted, chain })
    }
}

/// Says how many bytes the living keys and their values take once an entry has been applied.
pub(crate) fn encode_live(applied: Option<LogPosition>, bytes: u64, out: &mut Vec<u8>) {
    out.push(FORMAT);
    put_varint(out, place_of(applied));
    put_varint(out, bytes);
}

/// What it says, if it was that entry. Whoever applied another one since did not know of it.
pub(crate) fn decode_live(
    record: &[u8],
    applied: Option<LogPosition>,
) -> Result<Option<u64>, Malformed> {
    let mut reader = Reader::new(record);
    if reader.byte("live bytes' format")? != FORMAT {
        return Ok(None);
    }
    let (at, bytes) = (reader.varint("index")?, reader.varint("live bytes")?);
    reader.end("live bytes")?;
    Ok((at == place_of(applied)).then_some(bytes))
}

fn place_of(applied: Option<LogPosition>) -> u64 {
    applied.map_or(0, |at| at.index.0.saturating_add(1))
}

/// One compaction whose log records may not all be cut yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pending {
    /// What was compacted to.
    pub(crate) compacted: Revision,
    /// The store's revision when it was. Pointers to below `compacted` were written at or below it.
    pub(crate) at: Revision,
}

pub(crate) fn encode_compaction(pending: &[Pending], out: &mut Vec<u8>) {
    out.push(FORMAT);
    put_varint(out, pending.len() as u64);
    for Pending { compacted, at } in pending {
        put_natural(out, compacted.0);
        put_natural(out, at.0);
    }
}

pub(crate) fn decode_compaction(record: &[u8]) -> Result<Vec<Pending>, Malformed> {
    let mut reader = Reader::new(record);
    if reader.byte("compaction format")? != FORMAT {
        return Err(Malformed("compaction format"));
    }
    let count = reader.varint("compaction count")?;
    let mut pending = Vec::new();
    for _ in 0..count {
        let compacted = Revision(reader.natural("compacted revision")?);
        let at = Revision(reader.natural("applied revision")?);
        pending.push(Pending { compacted, at });
    }
    reader.end("compaction")?;
    Ok(pending)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_round_trip_and_reject_every_prefix() {
        let applied = Some(LogPosition { term: Term(u64::MAX), index: LogIndex(12) });
        let chain = Some(Chain { since: LogIndex(3), digest: u64::MAX - 1 });
        let (revision, compacted) = (Revision(500), Revision(499));
        let full = State { applied, revision, compacted, chain: None };
        for state in [State::EMPTY, full, State { chain, ..full }] {
            let mut out = Vec::new();
            state.encode(&mut out);
            assert_eq!(State::decode(&out), Ok(state));
            for cut in 0..out.len() {
                assert!(State::decode(&out[..cut]).is_err());
            }
            out.push(0);
            assert!(State::decode(&out).is_err());
        }
    }

    #[test]
    fn live_bytes_are_those_of_one_entry() {
        let at = |index| Some(LogPosition { term: Term(2), index: LogIndex(index) });
        for applied in [None, at(0), at(700)] {
            let mut out = Vec::new();
            encode_live(applied, 1 << 40, &mut out);
            assert_eq!(decode_live(&out, applied), Ok(Some(1 << 40)));
            assert_eq!(decode_live(&out, at(7)), Ok(None));
            for cut in 0..out.len() {
                assert!(decode_live(&out[..cut], applied).is_err());
            }
        }
    }

    #[test]
    fn compactions_round_trip_and_reject_every_prefix() {
        let pending =
            [(0, 1), (5, 900)].map(|(c, a)| Pending { compacted: Revision(c), at: Revision(a) });
        let mut out = Vec::new();
        encode_compaction(&pending, &mut out);
        assert_eq!(decode_compaction(&out).unwrap(), pending);
        for cut in 0..out.len() {
            assert!(decode_compaction(&out[..cut]).is_err());
        }
        assert!(decode_compaction(&[FORMAT, 0xff, 0xff, 0xff, 0xff, 0x0f]).is_err());
    }
}
