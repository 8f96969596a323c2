//! Sets going what looks after the data.

use std::sync::Arc;
use std::time::Duration;

use keelson_store::Store;
use keelson_wal::disk::RealDisk;

use super::boot::wal_dir;
use super::identity::unix_time;
use super::run::NodeError;
use crate::config::Config;
use crate::integrity::{
    CompareOptions, Comparer, Desk, Finding, Healer, Integrity, Kind, Scrubber,
};
use crate::raft::{Proposer, RaftHandle, Stores};
use crate::upkeep::Space;

/// How long a start waits for its comparison with others: a large store takes longer to hash, and
/// is then compared while it serves.
const INITIAL_WAIT: Duration = Duration::from_secs(3);

/// What looks after the data, at work.
pub(super) struct Care {
    scrubber: Scrubber,
    comparer: Comparer,
}

impl Care {
    pub(super) fn start(
        config: &Config,
        raft: &RaftHandle,
        (store, stores, desk): (Store, Arc<Stores>, Arc<Desk>),
        proposer: Proposer,
        space: Arc<Space>,
    ) -> Result<Self, NodeError> {
        let integrity: Arc<Integrity> = Arc::clone(raft.integrity());
        let scrubber = Scrubber::start(
            Arc::clone(&stores),
            Arc::new(RealDisk),
            Arc::clone(&integrity),
            wal_dir(config),
            || unix_time().as_secs(),
        )
        .map_err(NodeError::System)?;
        let healer = Healer {
            raft: raft.clone(),
            store: store.clone(),
            stores: Arc::clone(&stores),
            integrity: Arc::clone(&integrity),
            proposer: proposer.clone(),
            bytes_per_second: config.storage.snapshot_bytes_per_second,
            to_spare: Arc::new(move || space.to_spare()),
        };
        tokio::spawn(healer.run());
        let comparer = Comparer {
            raft: raft.clone(),
            store,
            stores,
            disk: Arc::new(RealDisk),
            desk,
            integrity,
            proposer,
            options: CompareOptions {
                hash_interval: config.storage.corrupt_check_time,
                compact_interval: config.storage.compact_hash_check_time,
                initial_wait: INITIAL_WAIT,
            },
        };
        Ok(Self { scrubber, comparer })
    }

    /// Compares with the others before anybody is served, and from then on.
    pub(super) async fn compare(&self) {
        self.comparer.initial().await;
        tokio::spawn(self.comparer.clone().run());
    }

    /// Blocks until the scrubber lets go of what it reads.
    pub(super) fn stop(self) {
        self.scrubber.stop();
    }
}

/// Has the next start heal the store, if damage to it is why this one cannot go on: without that, each
/// would end where this one did.
pub(super) fn leave_word(store: &Store, integrity: &Integrity) {
    if let Some(what) = store.damage() {
        integrity.quarantine(Finding { kind: Kind::Store, what });
    }
}
