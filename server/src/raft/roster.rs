//! Who the members are, were, and are no more, as this member has applied it.

use std::collections::BTreeSet;
use std::io;

use keelson_store::{Store, View};
use keelson_wal::Wal;
use openraft::EntryPayload;
use parking_lot::RwLock;
use tokio::sync::watch;

use super::change::Row;
use super::codec::{self, AppliedMembership, CodecError, decode_applied_membership};
use super::log_store::READ_CHUNK_BYTES;
use super::state_machine::applied_membership;
use super::types::{Member, MemberId, StoredMembership};
use super::version::{Agreed, Agreement};

/// The applied membership and the ids that may never return.
#[derive(Debug)]
pub(crate) struct Roster {
    own: MemberId,
    applied: RwLock<AppliedMembership>,
    expelled: watch::Sender<bool>,
    diverged: watch::Sender<Option<String>>,
}

impl Roster {
    pub(crate) fn new(own: MemberId, applied: AppliedMembership) -> Self {
        let expelled = applied.removed.contains(&own);
        Self {
            own,
            applied: RwLock::new(applied),
            expelled: watch::Sender::new(expelled),
            diverged: watch::Sender::default(),
        }
    }

    /// Takes the membership of an entry; returns what the store is to keep. Whoever was a member
    /// before and is none now has been removed for good: every member concludes it alike, from the
    /// same entries in the same order.
    pub(crate) fn apply(&self, stored: StoredMembership) -> AppliedMembership {
        let mut applied = self.applied.write();
        let ids = |of: &StoredMembership| of.nodes().map(|(id, _)| *id).collect::<BTreeSet<_>>();
        let now = ids(&stored);
        let gone: Vec<_> = ids(&applied.stored).difference(&now).copied().collect();
        applied.removed.extend(gone);
        applied.stored = stored;
        if applied.removed.contains(&self.own) {
            self.expelled.send_replace(true);
        }
        applied.clone()
    }

    /// Takes what a snapshot says in the place of what was known.
    pub(crate) fn install(&self, snapshot: AppliedMembership) {
        let expelled = snapshot.removed.contains(&self.own);
        *self.applied.write() = snapshot;
        if expelled {
            self.expelled.send_replace(true);
        }
    }

    /// Takes what the members have agreed on; returns what the store is to keep.
    pub(crate) fn agree(&self, agreement: Agreement) -> AppliedMembership {
        let mut applied = self.applied.write();
        applied.agreed.take(agreement);
        applied.clone()
    }

    pub(crate) fn agreed(&self) -> Agreed {
        self.applied.read().agreed
    }

    /// Whether there is any other member.
    pub(crate) fn has_others(&self) -> bool {
        self.applied.read().stored.nodes().any(|(id, _)| *id != self.own)
    }

    pub(crate) fn was_removed(&self, id: MemberId) -> bool {
        self.applied.read().removed.contains(&id)
    }

    pub(crate) fn removed(&self) -> BTreeSet<MemberId> {
        self.applied.read().removed.clone()
    }

    /// The leader's log contradicts entries that this member has applied. The member must stop.
    pub(super) fn diverge(&self, reason: String) {
        self.diverged.send_replace(Some(reason));
    }

    /// Returns the reason once that has happened.
    pub(super) async fn diverged(&self) -> String {
        let mut diverged = self.diverged.subscribe();
        let reason = diverged.wait_for(Option::is_some).await;
        reason.ok().and_then(|reason| reason.clone()).unwrap_or_default()
    }

    /// Another member says that this one has been removed.
    pub(crate) fn expel(&self) {
        self.expelled.send_replace(true);
    }

    /// Whether this member has been removed from the cluster.
    pub(crate) fn is_expelled(&self) -> bool {
        *self.expelled.borrow()
    }

    /// Returns once it has been.
    pub(crate) async fn expelled(&self) {
        // The sender lives as long as the roster does.
        drop(self.expelled.subscribe().wait_for(|expelled| *expelled).await);
    }
}

/// Who has one of these peer URLs, as far as a store knows.
///
/// # Errors
/// The store cannot be read.
pub fn owner_of(store: &Store, peer_urls: &[String]) -> io::Result<Option<MemberId>> {
    Ok(owner_in(&applied_membership(store)?.stored, peer_urls))
}

fn owner_in(members: &StoredMembership, peer_urls: &[String]) -> Option<MemberId> {
    let has_one = |urls: &[String]| urls.iter().any(|url| peer_urls.contains(url));
    members.nodes().find(|(_, member)| has_one(&member.peer_urls)).map(|(id, _)| *id)
}

/// The member other than `own` that has one of these peer URLs at the end of the log. A membership from
/// before `own` was added does not count: the URLs may belong to the member that it replaced.
pub(crate) fn other_owner(
    wal: &Wal,
    store: &Store,
    own: MemberId,
    peer_urls: &[String],
) -> io::Result<Option<MemberId>> {
    let latest = replayed::<AnyError>(wal, store, &applied_membership(store)?);
    let members = latest.map_err(io::Error::other)?.stored;
    Ok(owner_in(&members, peer_urls).filter(|id| *id != own && members.get_node(&own).is_some()))
}

pub(super) type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// Members and versions at the end of the log. After a crash the store, whose record is `applied`, is
/// behind the log, so start-up checks must use this.
pub(super) fn replayed<E: From<keelson_wal::Error> + From<CodecError>>(
    wal: &Wal,
    store: &Store,
    applied: &AppliedMembership,
) -> Result<AppliedMembership, E> {
    let mut latest = applied.clone();
    let mut next = store.applied().map_or(0, |at| at.index.0 + 1);
    loop {
        let entries = wal.entries(next..u64::MAX, READ_CHUNK_BYTES)?;
        let Some(last) = entries.last() else { return Ok(latest) };
        next = last.id.index.0 + 1;
        for entry in entries {
            match codec::decode_payload(&entry.payload)? {
                EntryPayload::Blank => {}
                EntryPayload::Membership(members) => {
                    let at = codec::log_id(entry.id.term.0, entry.id.index.0);
                    latest.stored = StoredMembership::new(Some(at), members);
                }
                EntryPayload::Normal(batch) => {
                    latest
                        .agreed
                        .take(codec::decode_agreement(&batch)?.unwrap_or(Agreement::Nothing));
                }
            }
        }
    }
}

/// Who the members are, and were, as of one moment of a store.
///
/// # Errors
/// The store cannot be read.
pub fn members_of(view: &View) -> io::Result<(Vec<Row>, Vec<MemberId>)> {
    let Some(bytes) = view.membership().map_err(io::Error::other)? else {
        return Ok(Default::default());
    };
    let applied = decode_applied_membership(&bytes)?;
    let voters: BTreeSet<_> = applied.stored.voter_ids().collect();
    let row = |(id, member): (&MemberId, &Member)| Row {
        id: *id,
        member: member.clone(),
        voting: voters.contains(id),
    };
    Ok((applied.stored.nodes().map(row).collect(), applied.removed.into_iter().collect()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::codec::log_id;
    use super::super::types::{Member, Membership};
    use super::*;

    fn membership(index: u64, ids: &[u64]) -> StoredMembership {
        let ids: BTreeSet<_> = ids.iter().copied().map(MemberId).collect();
        let nodes: BTreeMap<_, _> = ids.iter().map(|id| (*id, Member::default())).collect();
        let membership = Membership::new(vec![ids], nodes).unwrap();
        StoredMembership::new(Some(log_id(1, index)), membership)
    }

    #[test]
    fn who_leaves_is_remembered_for_good() {
        let roster = Roster::new(MemberId(1), AppliedMembership::default());
        roster.apply(membership(0, &[1, 2, 3]));
        assert!(!roster.was_removed(MemberId(3)));
        roster.apply(membership(5, &[1, 2]));
        let applied = roster.apply(membership(6, &[1, 2, 4]));
        assert_eq!(applied.removed, BTreeSet::from([MemberId(3)]));
        assert!(roster.was_removed(MemberId(3)) && !roster.was_removed(MemberId(2)));
        assert!(!*roster.expelled.borrow());
        roster.apply(membership(7, &[2, 4]));
        assert!(*roster.expelled.borrow(), "this member itself");
        let other = Roster::new(MemberId(3), AppliedMembership::default());
        other.install(applied);
        assert!(other.was_removed(MemberId(3)) && *other.expelled.borrow(), "by a snapshot");
        let again = Roster::new(MemberId(1), roster.apply(membership(8, &[2])));
        assert!(*again.expelled.borrow(), "and after a restart");
    }
}
