//! The index that a linearizable read must not lie before, from whoever leads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};
use tokio::sync::watch;

use super::far_behind::FarBehind;
use super::handle::Raft;
use super::leadership::Leadership;
use super::submit::another_leads;
use super::types::{LogId, MemberId};
use super::wire::{self, ReadId};
use crate::integrity::Integrity;
use crate::peer::{Call, PeerTransport};

/// Why there is no index now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Miss {
    /// No leader is known, or it could not show in time that it leads: ask again.
    Again,
    /// This member's store is not to be read.
    Quarantined,
    /// The node is stopping.
    Stopped,
}

/// Asks for read indexes; one for the process.
pub(crate) struct ReadIndex {
    pub(crate) raft: Raft,
    pub(crate) own: MemberId,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) transport: Arc<dyn PeerTransport>,
    /// Drawn by chance at the start of the process.
    pub(crate) start: u64,
    pub(crate) next: AtomicU64,
    /// How long one question may take.
    pub(crate) timeout: Duration,
    pub(crate) integrity: Arc<Integrity>,
    pub(crate) far_behind: Arc<FarBehind>,
}

impl ReadIndex {
    /// Asks once: what was committed before this call is not behind the index.
    pub(crate) async fn ask(&self) -> Result<LogId, Miss> {
        #[cfg(feature = "planted-defects")]
        if let Some(at) = super::defects::unconfirmed_read(&self.raft) {
            return Ok(at);
        }
        let leader = self.leadership.borrow().leader.ok_or(Miss::Again)?;
        if leader == self.own { confirm(&self.raft).await } else { self.ask_leader(leader).await }
    }

    pub(super) async fn ask_leader(&self, leader: MemberId) -> Result<LogId, Miss> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let id = ReadId { start: self.start, number };
        let body = wire::encode_read(id);
        let mut leadership = self.leadership.clone();
        let answer = tokio::select! {
            biased;
            answer = self.transport.call(leader, Call::ReadIndex, body, self.timeout) => answer,
            () = another_leads(&mut leadership, leader) => return Err(Miss::Again),
        };
        let body = answer.map_err(|_| Miss::Again)?;
        match wire::decode_read_answer(body) {
            Ok((answered, Some(at))) if answered == id => Ok(at),
            // Does not lead, or answers another question, which says nothing of this one.
            Ok(_) | Err(_) => Err(Miss::Again),
        }
    }

    /// Whether Raft has heard that an index is applied, which is the last to hear.
    pub(crate) fn has_applied(&self, index: u64) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.last_applied.as_ref().is_some_and(|at| at.index >= index)
    }

    /// Waits until this member has applied an index. A quarantined one passes over entries, so what
    /// Raft takes for applied says nothing of its store; whoever sees an entry passed over sees the
    /// quarantine too, which came before.
    pub(crate) async fn applied(&self, at: &LogId) -> Result<(), Miss> {
        let wait = self.raft.wait(None);
        let waited = wait.applied_index_at_least(Some(at.index), "a read index").await;
        waited.map_err(|_| Miss::Stopped)?;
        if self.integrity.is_quarantined() { Err(Miss::Quarantined) } else { Ok(()) }
    }
}

/// The read index of this member, after a quorum has confirmed that it leads.
pub(crate) async fn confirm(raft: &Raft) -> Result<LogId, Miss> {
    #[cfg(feature = "planted-defects")]
    if let Some(at) = super::defects::unconfirmed_read(raft) {
        return Ok(at);
    }
    match raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
        Ok(linearizer) => Ok(*linearizer.read_log_id().log_id()),
        Err(RaftError::APIError(
            LinearizableReadError::ForwardToLeader(_) | LinearizableReadError::QuorumNotEnough(_),
        )) => Err(Miss::Again),
        Err(RaftError::Fatal(_)) => Err(Miss::Stopped),
    }
}
