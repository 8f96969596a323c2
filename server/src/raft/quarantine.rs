//! A quarantined member among the others: it votes and appends, and neither leads nor applies.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::handle::RaftHandle;
use super::rebuild::Rebuild;
use super::snapshot::Candidate;
use crate::integrity::Integrity;
use crate::node::while_waited_for;
use crate::peer::PeerTransport;

/// Pause before it is looked again whether the log has come to where a copy is.
const BEHIND_PAUSE: Duration = Duration::from_millis(50);

/// A copy that the log does not reach in that time is given up: another one will do.
const BEHIND_MAX: Duration = Duration::from_secs(60);

/// What became of a copy that was to take the place of the store.
pub(crate) enum Took {
    /// It has, or a snapshot has done so before it.
    Place,
    /// It is ahead of this member, which must not answer from it yet.
    Ahead(Box<Rebuild>),
}

impl RaftHandle {
    /// Whether this member's data can be relied on.
    #[must_use]
    pub fn integrity(&self) -> &Arc<Integrity> {
        &self.integrity
    }

    /// The way to other members.
    pub(crate) fn transport(&self) -> Arc<dyn PeerTransport> {
        Arc::clone(&self.routes.transport)
    }

    /// Puts a copy of another member's store in the place of this member's, once the own log has
    /// brought it to where this member is.
    pub(crate) async fn take_over(&self, candidate: Candidate) -> io::Result<()> {
        let (log, own) = (self.log.clone(), self.id);
        let (_waiting, wanted) = while_waited_for();
        let begun = move || Rebuild::begin(candidate, own, log, &wanted);
        let mut rebuild = Box::new(blocking(begun).await?);
        tracing::info!(applied = rebuild.applied(), "received a copy of a peer's store");
        let deadline = tokio::time::Instant::now() + BEHIND_MAX;
        loop {
            // Most of what is missing is applied here, while Raft goes on.
            let upto = self.status().applied_index;
            rebuild = blocking(move || {
                rebuild.advance(upto)?;
                Ok(rebuild)
            })
            .await?;
            let taking =
                self.raft.with_state_machine(|machine| Box::pin(machine.take_over(rebuild)));
            match Box::pin(taking).await.map_err(io::Error::other)?? {
                Took::Place => return Ok(()),
                Took::Ahead(back) => rebuild = back,
            }
            if tokio::time::Instant::now() > deadline {
                return Err(io::Error::other("the Raft log has not reached the copy's index"));
            }
            tokio::time::sleep(BEHIND_PAUSE).await;
        }
    }

    /// Has a quarantined leader transfer leadership, for as long as the node runs.
    pub(super) async fn tend_quarantine(self) {
        loop {
            self.integrity.wait(true).await;
            while self.integrity.is_quarantined() {
                // Nothing to do for who does not lead.
                self.hand_over().await;
                drop(tokio::time::timeout(self.election_timeout, self.integrity.wait(false)).await);
            }
        }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}
