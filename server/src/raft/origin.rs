//! The origin id tells apart two histories that have the same cluster id, as when a majority is wiped
//! and bootstrapped again. Their log ids coincide, so Raft would merge them.
//!
//! The origin id is the random process id in the first committed proposal. Any member whose log is
//! complete can read it there, and a member that starts from a snapshot takes the sender's. Members send
//! it with each call and refuse another one. A member without an origin id is not checked.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::BytesMut;
use keelson_store::command;
use openraft::EntryPayload;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::codec;
use super::handle::RaftHandle;
use super::log_store::LogStore;
use super::submit::Submitter;
use super::types::Batch;

/// Time before the empty proposal is repeated. A duplicate does no harm.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);

impl RaftHandle {
    /// Sets `origin` if this member's log is complete. In a new cluster that takes an empty proposal.
    pub(crate) async fn establish_origin(&self, origin: &OnceLock<u64>) {
        while origin.get().is_none() {
            let applied = self.store.applied().map_or(0, |at| at.index.0);
            match first_proposer(&self.log, applied) {
                Ok(Some(id)) => _ = origin.get_or_init(|| id),
                Ok(None) => self.propose_nothing().await,
                Err(error) => return tracing::debug!(%error, "this member has no origin id"),
            }
        }
    }

    async fn propose_nothing(&self) {
        let submitter = Submitter::new(Arc::clone(&self.routes));
        let (way, id) = (submitter.way().await, submitter.next_id());
        let mut batch = BytesMut::new();
        codec::put_proposal_header(&mut batch, id, false);
        batch.extend_from_slice(&command::codec::encode(&[]));
        let (done, ended) = oneshot::channel();
        let deadline = Instant::now() + PROPOSAL_TIMEOUT;
        let on_end = Box::new(move |result| drop(done.send(result)));
        submitter.submit(way, id, Batch(batch.freeze()), (deadline, deadline), on_end).await;
        if !matches!(ended.await, Ok(Ok(_))) {
            tokio::time::sleep_until(deadline).await;
        }
    }
}

/// Only a few membership entries precede the first proposal.
fn first_proposer(log: &LogStore, applied: u64) -> io::Result<Option<u64>> {
    for index in 1..=applied {
        let entry = log.read(index..index + 1, 0)?.pop();
        let entry = entry.ok_or_else(|| io::Error::other("the start of the WAL is purged"))?;
        if let EntryPayload::Normal(batch) = entry.payload
            && codec::decode_agreement(&batch)?.is_none()
            && let Some(id) = codec::decode_proposal(&batch)?.id
        {
            return Ok(Some(id.start));
        }
    }
    Ok(None)
}
