//! Automatic compaction: the leader drops history that is old, or more than was asked for.

use std::time::Duration;

use keelson_store::Store;
use keelson_store::auth::Caller;
use keelson_store::command::{Command, Compact};
use keelson_store::response::Rejection;
use keelson_store::types::{Revision, SubRevision};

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
                let reader = store.clone();
                let target = tokio::task::spawn_blocking(move || retention_start(&reader, kept));
                if let Ok(Some(to)) = target.await {
                    compact(&store, &proposer, to).await;
                }
            }
        },
    }
}

/// The revision that leaves `kept` later ones. Returns `None` if a revision jump skipped it: fewer than
/// `kept` revisions have been written since, so the history before the jump is still retained.
fn retention_start(store: &Store, kept: i64) -> Option<Revision> {
    let view = store.view();
    let main = Some(Revision(view.revision().0 - kept)).filter(|to| to.0 > 0)?;
    let (events, _) = view.events_within(SubRevision { main, sub: 0 }, 1, &mut |_| true).ok()?;
    (!events.is_empty()).then_some(main)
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
            Ok(_) => tracing::info!(revision = revision.0, "auto-compaction completed"),
            Err(error) => tracing::warn!(%error, "auto-compaction was rejected"),
        },
        Err(error) => tracing::warn!(%error, "auto-compaction failed: retrying"),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use keelson_store::command::{Put, codec};
    use keelson_store::engine::MemoryEngine;
    use keelson_store::types::{LogIndex, LogPosition, Term};
    use keelson_store::{LogEntry, Options, Payload};

    use super::*;

    #[test]
    fn a_revision_jump_does_not_count_toward_the_retention() {
        let (store, mut applier) =
            Store::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
        let puts = codec::encode(&vec![Command::Put(Put { key: "k".into(), ..Put::default() }); 5]);
        for (index, bytes) in (1..).zip([puts.clone(), Payload::REVISION_JUMP.into(), puts]) {
            let position = LogPosition { term: Term(2_000_000), index: LogIndex(index) };
            applier
                .apply(&[LogEntry { position, payload: Payload::Commands(bytes), wanted: false }])
                .unwrap();
        }
        assert_eq!(retention_start(&store, 3), Some(Revision(2_000_000_002)));
        assert_eq!(retention_start(&store, 8), None);
        assert_eq!(retention_start(&store, i64::MAX), None);
    }
}
