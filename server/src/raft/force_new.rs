//! A member goes on as a cluster of its own, after the majority it belonged to has been lost.
//!
//! The operator says that the others are gone for good, so this member elects itself: before Raft
//! starts, it appends to its log, at a term above all it knows, a membership that names it alone,
//! and waits until that is on disk. From there on everything is as usual: it is the only voter of
//! the last membership in its log, wins the election that follows, and commits what stands before.
//!
//! Everything in its log is kept. Some of it may never have been committed; but what was, and was
//! acknowledged by a leader that is gone now, looks just the same here. (etcd keeps what it knows to
//! be committed and drops the rest, acknowledged or not.) Memberships in the log, joint ones among
//! them, come to be applied on the way to the last one and mean nothing any more.
//!
//! The lost members may have issued higher terms and revisions than this one knows. So the new term
//! comes from the clock, and a revision jump precedes the membership. That holds for a member that is
//! alone already, too: its directory may be an old copy.
//!
//! A kill at any moment is harmless. Before the entry is durable nothing has happened but that a
//! term was passed over, and this member waits for the others as before, or is told again to go on
//! alone. After it, this member is alone with the flag or without it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use keelson_store::{Payload, Store};
use keelson_wal::{EntryId, Wal};
use openraft::EntryPayload;

use super::codec::{self, AppliedMembership, CodecError};
use super::feature_level::REVISION_JUMP;
use super::log_store::{entry_id, waited};
use super::roster::replayed;
use super::terms;
use super::types::{Batch, LogId, Member, MemberId, Membership, Vote};
use super::version::Version;

/// Why a member cannot go on alone.
#[derive(Debug, thiserror::Error)]
pub enum ForceError {
    /// It never belonged to a cluster.
    #[error("--force-new-cluster needs existing data, but this member has none: remove the flag")]
    NoData,
    /// The cluster has removed it.
    #[error(
        "--force-new-cluster: member {0} has been removed from its cluster; use the data of one \
         that was not, or restore a backup"
    )]
    Removed(MemberId),
    /// The log.
    #[error("--force-new-cluster: write-ahead log")]
    Wal(#[from] keelson_wal::Error),
    /// The log holds what cannot be read.
    #[error("--force-new-cluster: WAL entry")]
    Entry(#[from] CodecError),
}

/// Makes this member the only one of its cluster.
pub(super) async fn force(
    own: MemberId,
    wal: &Wal,
    store: &Store,
    applied: &AppliedMembership,
    (version, unix_time): (Version, Duration),
) -> Result<(), ForceError> {
    let latest = replayed::<ForceError>(wal, store, applied)?;
    let last = latest.stored.membership();
    if last.nodes().next().is_none() {
        return Err(ForceError::NoData);
    }
    let node = last.get_node(&own).filter(|_| !applied.removed.contains(&own));
    let node = node.cloned().ok_or(ForceError::Removed(own))?;
    let alone = alone(own, node);
    if *last == alone {
        tracing::warn!(member = %own, "--force-new-cluster: this is already a single-node cluster");
    } else {
        tell_dropped(own, last);
    }
    let level = codec::encode_agreement(latest.agreed.requiring(REVISION_JUMP, version));
    let jump = Batch([&[codec::TAG_COMMANDS], Payload::REVISION_JUMP].concat().into());
    let payloads =
        [EntryPayload::Normal(level), EntryPayload::Normal(jump), EntryPayload::Membership(alone)];
    append(own, wal, store, payloads.map(codec::encode_payload), unix_time).await
}

/// The membership of a cluster of one.
fn alone(own: MemberId, node: Member) -> Membership {
    let nodes = BTreeMap::from([(own, Member { joining: false, ..node })]);
    Membership::new(vec![BTreeSet::from([own])], nodes).expect("its only voter is a node")
}

fn tell_dropped(own: MemberId, last: &Membership) {
    for (id, member) in last.nodes().filter(|(id, _)| **id != own) {
        tracing::warn!(
            member = %id,
            name = member.name,
            peer_urls = ?member.peer_urls,
            "--force-new-cluster: permanently removing a member"
        );
    }
    tracing::warn!(member = %own, "--force-new-cluster: continuing as a single-node cluster");
}

/// Appends the entries to the log in a new term.
async fn append(
    own: MemberId,
    wal: &Wal,
    store: &Store,
    payloads: [Bytes; 3],
    unix_time: Duration,
) -> Result<(), ForceError> {
    let stopped = |_| keelson_wal::Error::Closed;
    let applied = store.applied().map(|at| codec::log_id(at.term.0, at.index.0));
    let mut last = last_of(wal);
    if applied.as_ref().map(|at| at.index) > last.as_ref().map(|at| at.index) {
        // A quorum held what this member applied, its own disk did not: the log goes on behind it.
        if let Some(applied) = &applied {
            let (done, purged) = waited();
            wal.purge(entry_id(applied), done)?;
            purged.await.map_err(stopped)??;
        }
        last = applied;
    }
    let voted = wal.vote().map(codec::decode_vote).transpose()?;
    let known = voted.map_or(0, |vote| vote.leader_id().term);
    let known = known.max(last.as_ref().map_or(0, |at| at.leader_id.term));
    let term = terms::after_recovery(known, unix_time);
    tracing::warn!(
        term,
        "--force-new-cluster: the term and the revision jump ahead, which requires feature level 2; \
         remove the flag before the next start"
    );
    let (done, saved) = waited();
    wal.save_vote(codec::encode_vote(&Vote::new(term, own)), done)?;
    saved.await.map_err(stopped)??;
    let entry = |(index, payload)| keelson_wal::Entry { id: EntryId::new(term, index), payload };
    let entries = (last.map_or(0, |at| at.index + 1)..).zip(payloads).map(entry);
    let (done, appended) = waited();
    wal.append(entries.collect(), done)?;
    appended.await.map_err(stopped)??;
    Ok(())
}

fn last_of(wal: &Wal) -> Option<LogId> {
    let state = wal.state();
    state.last.or(state.purged).map(|id| codec::log_id(id.term.0, id.index.0))
}

#[cfg(test)]
#[path = "force_new_test.rs"]
mod tests;
