//! `keelson_*` beside those of requests: what waits where, and how far things are.

use prometheus::{IntGauge, IntGaugeVec};

use super::families::Families;

/// Handles of Keelson's own gauges, all set by a hook.
#[derive(Debug)]
pub struct OwnMetrics {
    /// Connections of clients.
    pub connections: IntGaugeVec,
    /// Commands that wait for an outcome.
    pub queued_commands: IntGauge,
    /// Bytes of them.
    pub queued_bytes: IntGauge,
    /// Bytes that wait for clients that watch.
    pub watch_held_bytes: IntGauge,
    /// Revisions that are compacted and not removed yet.
    pub compaction_debt: IntGauge,
    /// Bytes that count against the quota.
    pub quota_used_bytes: IntGauge,
    /// Bytes that the disk has left.
    pub disk_free_bytes: IntGauge,
    /// Leases.
    pub leases: IntGauge,
    /// This member refuses whoever would have to wait for it.
    pub far_behind: IntGauge,
    /// Entries that other members have not confirmed, where this one leads.
    pub lag: IntGaugeVec,
    /// When certificates end.
    pub certificates: IntGaugeVec,
}

impl OwnMetrics {
    pub(super) fn new(f: &Families<'_>) -> OwnMetrics {
        OwnMetrics {
            connections: f.gauges(
                "keelson_client_connections",
                "open connections of clients, by runtime",
                &["runtime"],
            ),
            queued_commands: f.gauge("keelson_queue_commands", "pending commands"),
            queued_bytes: f.gauge("keelson_queue_bytes", "bytes of pending commands"),
            watch_held_bytes: f.gauge("keelson_watch_held_bytes", "bytes buffered for watchers"),
            compaction_debt: f.gauge(
                "keelson_compaction_debt_revisions",
                "revisions that are compacted and not removed yet",
            ),
            quota_used_bytes: f.gauge(
                "keelson_quota_used_bytes",
                "bytes of live keys or uncompacted history that count toward the quota",
            ),
            disk_free_bytes: f.gauge(
                "keelson_disk_free_bytes",
                "free bytes on the data disk or the WAL disk, whichever has fewer",
            ),
            leases: f.gauge("keelson_leases", "active leases; reported by the leader"),
            far_behind: f.gauge(
                "keelson_far_behind",
                "1 while this member lags so far that it rejects writes and linearizable reads",
            ),
            lag: f.gauges(
                "keelson_peer_lag_entries",
                "entries not yet acknowledged by a follower; reported by the leader",
                &["To"],
            ),
            certificates: f.gauges(
                "keelson_tls_certificate_not_after_seconds",
                "expiry of the certificate in use, in Unix seconds",
                &["side"],
            ),
        }
    }
}
