//! A member that begins with a store already: what its log and its membership must be, so that Raft
//! takes it for one that has applied the founding entry, and purged it.
//!
//! Founders of an empty cluster all write the same first entry. Those of a restored one all have the
//! same store, which says that this entry is applied; an entry could not carry that much. So their
//! logs begin behind it, and whoever leads goes on from there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use keelson_store::types::{LogIndex, LogPosition, Term};
use keelson_wal::Wal;

use super::codec::{self, AppliedMembership};
use super::feature_level::REVISION_JUMP;
use super::log_store::{entry_id, waited};
use super::terms;
use super::types::{Member, MemberId, Membership, StoredMembership, Vote};
use super::version::{Agreed, Version};

/// Where the founding entry stands.
pub const FIRST_POSITION: LogPosition = LogPosition { term: Term(0), index: LogIndex(0) };

/// The founding entry's membership, as a store keeps it: these members, all of them voters.
#[must_use]
pub fn first_membership(founders: BTreeMap<MemberId, Member>) -> Bytes {
    encode_founders(founders, Agreed::default())
}

/// The same for a store whose revision jumps at entry 1. An older binary would skip the jump.
pub(crate) fn first_membership_with_jump(
    founders: BTreeMap<MemberId, Member>,
    own: Version,
) -> Bytes {
    let mut agreed = Agreed::default();
    agreed.take(agreed.requiring(REVISION_JUMP, own));
    encode_founders(founders, agreed)
}

fn encode_founders(founders: BTreeMap<MemberId, Member>, agreed: Agreed) -> Bytes {
    let voters: BTreeSet<_> = founders.keys().copied().collect();
    let membership = Membership::new(vec![voters], founders).expect("all voters are nodes");
    let LogPosition { term, index } = FIRST_POSITION;
    let stored = StoredMembership::new(Some(codec::log_id(term.0, index.0)), membership);
    codec::encode_applied_membership(&AppliedMembership {
        stored,
        agreed,
        ..AppliedMembership::default()
    })
}

/// Has an empty log begin behind the founding entry. Blocks until that is durable.
///
/// # Errors
/// The log failed.
pub fn plant(wal: &Wal) -> Result<(), keelson_wal::Error> {
    let LogPosition { term, index } = FIRST_POSITION;
    let (done, purged) = waited();
    wal.purge(entry_id(&codec::log_id(term.0, index.0)), done)?;
    purged.blocking_recv().map_err(|_| keelson_wal::Error::Closed)?
}

/// Saves a term above those that clients of the backed-up cluster have seen. Blocks until it is durable.
///
/// Only the vote gets that term. Members are restored at different times, and an entry of a later term
/// would let the last one win an election without the writes that the others have committed.
pub(crate) fn start_recovery_term(
    wal: &Wal,
    own: MemberId,
    backup_term: u64,
    unix_time: Duration,
) -> Result<(), keelson_wal::Error> {
    let term = terms::after_recovery(backup_term.min(terms::UNDOUBTED_MAX / 2), unix_time);
    let (done, saved) = waited();
    wal.save_vote(codec::encode_vote(&Vote::new(term, own)), done)?;
    saved.blocking_recv().map_err(|_| keelson_wal::Error::Closed)?
}
