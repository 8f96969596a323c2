//! Automatic compaction: the leader drops history that is old, or more than was asked for.

use std::time::Duration;

use keelson_store::Store;
use keelson_store::auth::Caller;
use keelson_store::command::{Command, Compact};
use keelson_store::response::Rejection;
use keelson_store::types::Revision;

use super::samples::{Samples, pause};
use crate::config::AutoCompaction;
use crate::raft::{Proposer, RaftHandle};

/// How often revisions are counted where so many are kept; etcd's.
const COUNT_INTERVAL: Duration = Duration::from_secs(300);

/// About what a compaction takes in the log.
const COMMAND_BYTES: usize = 24;

/// Compacts while this member leads, for as long as the runtime lives.
pub(crate) async fn compact_by_itself(
    auto: AutoCompaction,
    store: Store,
    raft: RaftHandle,
    proposer: Proposer,
) {
    let leads = || raft.status().leader == Some(raft.member_id());
    match auto {
        AutoCompaction::Off => {}
        AutoCompaction::Periodic(period) => {
            let mut samples = Samples::new(period);
            loop {
                tokio::time::sleep(pause(period)).await;
                // Who follows counts as well, as it may lead before a period is over.
                let revision = store.view().revision();
                if let Some(to) = samples.take(revision, leads()) {
                    compact(&store, &proposer, to).await;
                }
            }
        }
        AutoCompaction::Revision(kept) => loop {
            tokio::time::sleep(COUNT_INTERVAL).await;
            let kept = i64::try_from(kept).unwrap_or(i64::MAX);
            if leads() {
                let revision = store.view().revision();
                compact(&store, &proposer, Revision(revision.0 - kept)).await;
            }
        },
    }
}

async fn compact(store: &Store, proposer: &Proposer, revision: Revision) {
    if revision.0 <= store.view().compacted().0.max(0) {
        return;
    }
    let command = Command::Compact(Compact { revision }).on_behalf_of(Caller::Node);
    match proposer.propose(command, COMMAND_BYTES).await {
        // Somebody compacted further meanwhile.
        Ok(proposal) if proposal.outcome == Err(Rejection::Compacted) => {}
        Ok(proposal) => match proposal.outcome {
            Ok(_) => tracing::info!(revision = revision.0, "compacted by itself"),
            Err(error) => tracing::warn!(%error, "could not compact by itself"),
        },
        Err(error) => tracing::warn!(%error, "could not compact by itself, will try again"),
    }
}
