//! How many files this process may have open, and how many connections that leaves room for.
//!
//! A connection is a file, and so is every table of the store and every segment of the log. One more
//! connection than the system allows would take the file that the next write needs.

use keelson_store::engine::OPEN_TABLES_MAX;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// What the node keeps for itself: the tables, and beside them segments, snapshots on their way, and
/// what is open for a moment.
const OWN_FILES: u64 = OPEN_TABLES_MAX as u64 + 128;

/// Connections that may be open at once, of each kind of listener: whoever fills one of them keeps
/// nobody from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Room {
    pub(super) clients: usize,
    pub(super) metrics: usize,
    pub(super) members: usize,
}

impl Room {
    /// Has the system allow as many files as it will, and divides them.
    pub(super) fn make() -> Self {
        let limit = raise();
        let room = Self::of(limit);
        if limit < 2 * OWN_FILES {
            tracing::warn!(
                limit,
                max_client_connections = room.clients,
                max_peer_connections = room.members,
                max_metrics_connections = room.metrics,
                "the file descriptor limit is low: raise ulimit -n, or LimitNOFILE"
            );
        } else {
            tracing::info!(
                limit,
                max_client_connections = room.clients,
                max_peer_connections = room.members,
                max_metrics_connections = room.metrics,
                "file descriptor and connection limits"
            );
        }
        room
    }

    /// An eighth each for metrics and members, and the rest for clients, without what is the node's
    /// own. Where little is allowed they have a quarter: such a node has few tables, too.
    fn of(limit: u64) -> Self {
        let eighth = limit / 8;
        let clients = limit.saturating_sub(OWN_FILES + 2 * eighth).max(2 * eighth);
        let count = |files: u64| usize::try_from(files).unwrap_or(usize::MAX);
        Self { clients: count(clients), metrics: count(eighth), members: count(eighth) }
    }
}

/// Raises the limit to the highest that needs no privilege, and tells it. Shells begin with a lower
/// one for the sake of old programs that cannot handle more.
fn raise() -> u64 {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        let highest = Rlimit { current: limit.maximum, ..limit };
        match setrlimit(Resource::Nofile, highest) {
            Ok(()) => limit = highest,
            Err(error) => tracing::warn!(%error, "cannot raise the file descriptor limit"),
        }
    }
    limit.current.unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_room_for_what_they_are_served_from() {
        for limit in [64, 256, 1024, 4096, 1 << 20, u64::MAX] {
            let Room { clients, metrics, members } = Room::of(limit);
            let own = limit - (clients + metrics + members) as u64;
            assert!(own >= OWN_FILES.min(limit / 2), "{own} of {limit}");
        }
        assert_eq!(Room::of(1024).clients, 256);
        assert_eq!(Room::of(1 << 20).clients, (3 << 18) - 640);
    }
}
