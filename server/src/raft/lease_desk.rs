//! Who keeps the time of leases, as far as Raft needs to know.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use keelson_store::LeaseChange;

use super::handle::RaftHandle;
use super::read_index::confirm;
use super::types::LogId;

/// Hears what becomes of leases, and answers what other members ask about them.
pub trait LeaseDesk: Send + Sync {
    /// What a batch has done to leases; it is applied and can be read. Called before anybody is
    /// told, so that who was granted a lease can renew it.
    fn applied(&self, changes: &[LeaseChange]);

    /// Answers another member; nothing if what it asks does not read.
    fn answer(self: Arc<Self>, body: Bytes) -> BoxFuture<'static, Option<Bytes>>;
}

/// A quorum's confirmation that this member is the leader. Its read index may not be applied yet.
pub(crate) struct Confirmation<'a> {
    raft: &'a RaftHandle,
    read_index: LogId,
}

impl RaftHandle {
    /// Confirms leadership with a quorum, without waiting for apply. Returns `None` if this member
    /// is not the leader or is quarantined.
    pub(crate) async fn confirm_quorum(&self) -> Option<Confirmation<'_>> {
        let read_index = confirm(&self.raft).await.ok()?;
        (!self.integrity.is_quarantined()).then_some(Confirmation { raft: self, read_index })
    }
}

impl Confirmation<'_> {
    pub(crate) fn term(&self) -> u64 {
        self.read_index.leader_id.term
    }

    pub(crate) fn read_index(&self) -> u64 {
        self.read_index.index
    }

    /// Waits until the read index is applied. Returns false if the member stops or is quarantined.
    pub(crate) async fn applied(&self) -> bool {
        self.raft.index.applied(&self.read_index).await.is_ok()
    }
}
