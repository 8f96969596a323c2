//! Hands leadership over.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, RaftMetrics};
use tokio::sync::watch;

use super::election::RPC_TIMEOUT;
use super::handle::Raft;
use super::leadership::Leadership;
use super::log_store::LogStore;
use super::types::{MemberId, TypeConfig};
use crate::integrity::is_sound;
use crate::peer::PeerTransport;

/// How often the transferee is probed during a transfer.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// The voter that has most of the log and can take over, if this member leads and there is one. Each is
/// asked first, for `silence_max` at the longest: while the lead is on its way nobody can write, and a
/// member that is quarantined, or has just died, would not take it.
pub(crate) async fn successor(
    raft: &Raft,
    transport: &dyn PeerTransport,
    own: MemberId,
    silence_max: Duration,
) -> Option<MemberId> {
    for id in candidates(raft, own, silence_max) {
        if is_sound(transport, id, silence_max).await {
            return Some(id);
        }
        tracing::debug!(member = %id, "skipping an unhealthy leadership transfer target");
    }
    None
}

/// The voters that have answered a heartbeat lately, those with most of the log first.
fn candidates(raft: &Raft, own: MemberId, silence_max: Duration) -> Vec<MemberId> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let (Some(replication), Some(heard)) = (&metrics.replication, &metrics.heartbeat) else {
        return Vec::new();
    };
    let lives = |id: &MemberId| {
        heard.get(id).and_then(Option::as_ref).is_some_and(|last| last.elapsed() <= silence_max)
    };
    let voters = metrics.membership_config.voter_ids();
    let mut rows: Vec<_> = voters
        .filter(|id| *id != own && lives(id))
        .map(|id| (replication.get(&id).copied().flatten(), id))
        .collect();
    rows.sort_unstable();
    rows.into_iter().rev().map(|(_, id)| id).collect()
}

/// Waits until `member` has stored every entry that the leader's log holds now. False if it is down,
/// quarantined or too far behind: a transfer to it would only stop writes until the next election.
pub(super) async fn is_ready_to_lead(
    (raft, log): (&Raft, &LogStore),
    transport: &dyn PeerTransport,
    member: MemberId,
    timeout: Duration,
) -> bool {
    let last = log.last();
    let caught_up = |metrics: &RaftMetrics<TypeConfig>| {
        metrics.replication.as_ref().and_then(|all| all.get(&member)).is_some_and(|at| *at >= last)
    };
    is_sound(transport, member, timeout).await
        && raft.wait(Some(RPC_TIMEOUT * timeout)).metrics(caught_up, "transferee").await.is_ok()
}

/// Asks Raft to transfer leadership once the whole log is committed, and waits for the election.
/// Returns the new leader, which is not `to` if another member won. `timeout` is the election timeout.
pub(crate) async fn to(
    (raft, log): (&Raft, &LogStore),
    transport: &dyn PeerTransport,
    leadership: &watch::Receiver<Leadership>,
    own: MemberId,
    to: MemberId,
    timeout: Duration,
) -> Option<MemberId> {
    tracing::info!(from = %own, %to, "transferring leadership");
    let transfer = async {
        let timeout = RPC_TIMEOUT * timeout;
        // Where that takes longer, something may be lost, as with every other election.
        let _held_back = tokio::time::timeout(timeout, log.hold_back(raft)).await.ok();
        raft.trigger().transfer_leader(to).await.ok()?;
        let mut leadership = leadership.clone();
        let other = |now: &Leadership| now.leader.is_some_and(|leader| leader != own);
        let elected = tokio::time::timeout(timeout, leadership.wait_for(other)).await;
        elected.ok()?.ok()?.leader
    };
    // When a whole cluster is stopped, the transferee exits meanwhile.
    let transferee_is_gone = async {
        while is_sound(transport, to, RPC_TIMEOUT * timeout).await {
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    };
    let leader = tokio::select! {
        biased;
        leader = transfer => leader,
        () = transferee_is_gone => None,
    };
    match leader {
        Some(to) => tracing::info!(from = %own, %to, "leadership transferred"),
        None => tracing::warn!(from = %own, %to, "leadership transfer timed out"),
    }
    leader
}
