//! Puts a quarantined member's store right, without an operator.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use keelson_store::Store;
use keelson_store::alarm::{Alarm, AlarmKind};

use super::compare::raise_corrupt;
use super::condition::Integrity;
use super::fetch::{Fetch, fetch};
use crate::raft::{Proposer, RaftHandle, Stores};

/// Pause after a try that came to nothing, doubled each time,
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// up to this.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(15);

/// What heals.
pub(crate) struct Healer {
    pub(crate) raft: RaftHandle,
    pub(crate) store: Store,
    pub(crate) stores: Arc<Stores>,
    pub(crate) integrity: Arc<Integrity>,
    pub(crate) proposer: Proposer,
    pub(crate) bytes_per_second: u64,
    /// Bytes that may lie beside the store for a while.
    pub(crate) to_spare: Arc<dyn Fn() -> u64 + Send + Sync>,
}

impl Healer {
    /// Heals whenever that is needed, for as long as the node runs.
    pub(crate) async fn run(self) {
        loop {
            self.integrity.wait(true).await;
            self.heal().await;
        }
    }

    async fn heal(&self) {
        let mut pause = RETRY_PAUSE;
        let mut told_alone = false;
        let mut turn = 0;
        // A snapshot of the leader's heals as well, and then there is nothing more to do.
        while self.integrity.is_quarantined() {
            let others: BTreeMap<_, _> =
                self.raft.members().into_iter().map(|row| (row.id, row)).collect();
            let others: Vec<_> =
                others.into_keys().filter(|id| *id != self.raft.member_id()).collect();
            let source = others.get(turn % others.len().max(1)).copied();
            turn += 1;
            if let Some(from) = source {
                let transport = self.raft.transport();
                let (from_text, bytes_per_second) = (from.to_string(), self.bytes_per_second);
                let healing = self.stores.healing();
                let to_spare = &*self.to_spare;
                let one = Fetch { transport: &*transport, from, bytes_per_second, to_spare };
                let healed = async {
                    fetch(one, &healing).await?;
                    self.replace().await
                };
                match Box::pin(healed).await {
                    Ok(()) => return,
                    Err(error) => {
                        tracing::warn!(%error, from = from_text, "repair failed: retrying");
                        if error.kind() == io::ErrorKind::StorageFull {
                            let stores = Arc::clone(&self.stores);
                            drop(tokio::task::spawn_blocking(move || stores.expire_replaced(true)));
                        }
                    }
                }
            } else if !told_alone {
                told_alone = true;
                tracing::error!(
                    marker = %self.integrity.marker().display(),
                    "a single-node cluster has no peer to repair from: restore it from a backup \
                     (keelson utl snapshot restore)"
                );
                let member = self.raft.member_id().0;
                raise_corrupt(
                    &self.store,
                    &self.proposer,
                    Alarm { member, kind: AlarmKind::Corrupt },
                )
                .await;
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }

    /// Puts what was fetched in the place of the store.
    async fn replace(&self) -> io::Result<()> {
        let stores = Arc::clone(&self.stores);
        let opened = tokio::task::spawn_blocking(move || stores.candidate_of(&stores.healing()));
        let candidate = opened.await.map_err(io::Error::other)??;
        self.raft.take_over(candidate).await
    }
}
