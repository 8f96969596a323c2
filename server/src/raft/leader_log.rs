//! Logs term and leader changes, and probes the other members while no leader is heard.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver;

use super::handle::RaftHandle;
use super::leadership::{Heard, Leadership};
use super::watched::Watched;
use crate::integrity::is_sound;

/// Interval of the warning that there is no leader.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Logs the difference between two states.
pub(super) fn log_change(before: &Leadership, term: u64, leader: Option<super::MemberId>) {
    if before.term != term {
        tracing::info!(from = before.term, to = term, "Raft term changed");
    }
    match (before.leader, leader) {
        (_, Some(leader)) => tracing::info!(%leader, term, "leader established"),
        (Some(leader), None) if before.term == term => tracing::warn!(%leader, term, "leader lost"),
        (_, None) => {}
    }
}

impl RaftHandle {
    /// Repeats a warning while there is no leader. Runs until Raft stops.
    pub(super) async fn warn_without_leader(self, peers: Watched) {
        loop {
            self.without_leader(WARNING_INTERVAL).await;
            if self.leadership.has_changed().is_err() {
                return;
            }
            tracing::warn!(
                term = self.term(),
                voters = self.members().iter().filter(|row| row.voting).count(),
                unreachable = ?peers.unreachable(),
                "no leader: writes and linearizable reads fail until a majority of voters is connected"
            );
        }
    }

    /// Calls every other member while heartbeats are missing. The responses show which peers are
    /// down. They also tell a removed member of its removal, since the leader sends it nothing more.
    pub(super) async fn probe_peers(self, heard: Arc<Heard>, heartbeat_interval: Duration) {
        let interval = 2 * heartbeat_interval;
        while self.raft.metrics().borrow_watched().running_state.is_ok() {
            tokio::time::sleep(interval).await;
            if heard.contact().is_none_or(|at| at.elapsed() > interval) {
                let others = self.members().into_iter().filter(|row| row.id != self.id);
                let transport = &*self.routes.transport;
                join_all(others.map(|row| is_sound(transport, row.id, self.election_timeout)))
                    .await;
            }
        }
    }
}
