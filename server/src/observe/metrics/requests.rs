//! What becomes of requests: how long each phase of one takes, and how long it is in all.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus::IntCounter;

use super::families::Families;
use super::timings::{Bounds, Part, Row, Timings};

/// The phases of a request. Those of a write follow each other, but for the sync, which is part of
/// Raft's; so do those of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// A command waits until the proposer takes it, without a leader also for one.
    WriteQueue,
    /// Its entry is in Raft, until this member begins to apply it.
    WriteRaft,
    /// What of that this member's log was syncing.
    WriteFsync,
    /// The batch it is in is applied.
    WriteApply,
    /// Its outcome is on the way to the request, and becomes the response.
    WriteSend,
    /// A read waits until this member is known to be current.
    ReadBarrier,
    /// It is read, and becomes the response.
    ReadRead,
    /// A response that is larger than memory's share is taken by the client.
    ReadSend,
}

impl Phase {
    const ALL: [(Phase, &'static str, &'static str); 8] = [
        (Phase::WriteQueue, "write", "queue"),
        (Phase::WriteRaft, "write", "raft"),
        (Phase::WriteFsync, "write", "fsync"),
        (Phase::WriteApply, "write", "apply"),
        (Phase::WriteSend, "write", "send"),
        (Phase::ReadBarrier, "read", "barrier"),
        (Phase::ReadRead, "read", "read"),
        (Phase::ReadSend, "read", "send"),
    ];
}

/// The calls of KV, as requests are told apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    /// `Range` and `RangeStream`.
    Range,
    /// `Put`.
    Put,
    /// `DeleteRange`.
    DeleteRange,
    /// `Txn`.
    Txn,
    /// `Compact`.
    Compaction,
}

impl RequestKind {
    const ALL: [(RequestKind, &'static str); 5] = [
        (RequestKind::Range, "range"),
        (RequestKind::Put, "put"),
        (RequestKind::DeleteRange, "delete_range"),
        (RequestKind::Txn, "txn"),
        (RequestKind::Compaction, "compaction"),
    ];
}

/// Handles of what is timed about requests.
#[derive(Debug)]
pub struct RequestMetrics {
    phases: Timings,
    ranges: Timings,
    requests: Timings,
    applies: Timings,
    /// Requests that took too long.
    pub slow: IntCounter,
    /// Those of them that no line in the log tells of.
    pub slow_unlogged: IntCounter,
    /// Nanoseconds that the log has been syncing, in all. Whoever waits for an entry knows by it
    /// what of the time was the disk's.
    synced_nanos: AtomicU64,
}

impl RequestMetrics {
    pub(super) fn new(f: &Families<'_>) -> RequestMetrics {
        let always = |values: &[&'static str]| Row { values: values.to_vec(), always: true };
        let success = ["true", "false"];
        let types = RequestKind::ALL.map(|(_, word)| success.map(|ok| always(&[word, ok])));
        RequestMetrics {
            phases: f.timings(
                "keelson_request_phase_seconds",
                "time of one phase of a request to KV, Lease or Auth",
                Bounds { first: Duration::from_micros(8), count: 21 },
                &["kind", "phase"],
                Phase::ALL.map(|(_, kind, phase)| always(&[kind, phase])).to_vec(),
            ),
            ranges: f.timings(
                "etcd_server_range_duration_seconds",
                "time of one range request",
                Bounds { first: Duration::from_micros(100), count: 20 },
                &["success"],
                success.map(|ok| always(&[ok])).to_vec(),
            ),
            requests: f.timings(
                "etcd_server_request_duration_seconds",
                "time of one request to KV, from when it was read to its response",
                Bounds { first: Duration::from_millis(1), count: 14 },
                &["type", "success"],
                types.concat(),
            ),
            applies: f.timings(
                "etcd_server_apply_duration_seconds",
                "time to apply one command: its share of its batch",
                Bounds { first: Duration::from_micros(100), count: 20 },
                &["version", "op", "success"],
                keelson_store::metrics::KINDS
                    .iter()
                    .flat_map(|op| success.map(|ok| (*op, ok)))
                    .map(|(op, ok)| Row { values: vec!["v3", op, ok], always: op == "Put" })
                    .collect(),
            ),
            slow: f.counter("keelson_slow_requests_total", "requests that took too long"),
            slow_unlogged: f.counter(
                "keelson_slow_requests_unlogged_total",
                "slow requests omitted from the log by its rate limit",
            ),
            synced_nanos: AtomicU64::new(0),
        }
    }

    /// What a runtime observes with.
    pub(crate) fn part(&self) -> RequestPart {
        RequestPart {
            phases: self.phases.part(),
            ranges: self.ranges.part(),
            requests: self.requests.part(),
        }
    }

    /// What the thread that applies observes with.
    pub(crate) fn applies(&self) -> Arc<Part> {
        self.applies.part()
    }

    /// The log has synced for so long.
    pub(crate) fn synced_for(&self, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.synced_nanos.fetch_add(nanos, Ordering::Relaxed);
    }

    pub(crate) fn synced(&self) -> Duration {
        Duration::from_nanos(self.synced_nanos.load(Ordering::Relaxed))
    }
}

/// One runtime's share of [`RequestMetrics`]; clones share it.
#[derive(Debug, Clone)]
pub(crate) struct RequestPart {
    phases: Arc<Part>,
    ranges: Arc<Part>,
    requests: Arc<Part>,
}

impl RequestPart {
    pub(crate) fn phase(&self, phase: Phase, took: Duration) {
        self.phases.observe(phase as usize, took);
    }

    /// A phase that as many requests had in common.
    pub(crate) fn phase_of_many(&self, phase: Phase, took: Duration, requests: usize) {
        self.phases.observe_many(phase as usize, took, requests as u64);
    }

    pub(crate) fn request(&self, kind: RequestKind, ok: bool, took: Duration) {
        self.requests.observe(2 * kind as usize + usize::from(!ok), took);
        if kind == RequestKind::Range {
            self.ranges.observe(usize::from(!ok), took);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rows are found by these numbers.
    #[test]
    fn phases_and_kinds_are_listed_in_their_order() {
        for (number, (phase, ..)) in Phase::ALL.into_iter().enumerate() {
            assert_eq!(phase as usize, number, "{phase:?}");
        }
        for (number, (kind, _)) in RequestKind::ALL.into_iter().enumerate() {
            assert_eq!(kind as usize, number, "{kind:?}");
        }
    }
}
