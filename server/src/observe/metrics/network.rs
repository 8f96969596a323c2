//! `etcd_network_*` and `etcd_snap_*`: what travels to and from clients and other members.

use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGaugeVec};

use super::families::{Families, doubling};

/// Handles of `etcd_network_*`.
#[derive(Debug)]
pub struct NetworkMetrics {
    /// Bytes received from clients, on connections of HTTP/2.
    pub client_received_bytes: IntCounter,
    /// Bytes sent to clients.
    pub client_sent_bytes: IntCounter,
    /// What goes to and comes from other members, by member.
    pub peers: PeerFamilies,
    /// Snapshots among members.
    pub snapshots: SnapshotMetrics,
    stream_failures: IntCounterVec,
}

/// Families with a member's id for a label; [`PeerFamilies::of`] resolves them once for each.
#[derive(Debug)]
pub struct PeerFamilies {
    active: IntGaugeVec,
    known: IntGaugeVec,
    disconnected: IntCounterVec,
    received_bytes: IntCounterVec,
    received_failures: IntCounterVec,
    sent_bytes: IntCounterVec,
    sent_failures: IntCounterVec,
    round_trip: HistogramVec,
}

/// What goes to and comes from one other member.
#[derive(Debug, Clone)]
pub struct PeerMetrics {
    /// 1 while there is a connection that this member has made.
    pub active: prometheus::IntGauge,
    /// 1 while it is a member.
    pub known: prometheus::IntGauge,
    /// Times that the last connection went.
    pub disconnected: IntCounter,
    /// Bytes of messages from it.
    pub received_bytes: IntCounter,
    /// Messages from it that were refused, and streams from it that broke.
    pub received_failures: IntCounter,
    /// Bytes of messages to it.
    pub sent_bytes: IntCounter,
    /// Messages to it that nobody has answered.
    pub sent_failures: IntCounter,
    /// From a heartbeat to its answer.
    pub round_trip: Histogram,
}

impl PeerFamilies {
    /// The handles of one other member, at 0 from here on.
    pub fn of(&self, local: &str, remote: &str) -> PeerMetrics {
        let both = [local, remote];
        PeerMetrics {
            active: self.active.with_label_values(&both),
            known: self.known.with_label_values(&both),
            disconnected: self.disconnected.with_label_values(&both),
            received_bytes: self.received_bytes.with_label_values(&[remote]),
            received_failures: self.received_failures.with_label_values(&[remote]),
            sent_bytes: self.sent_bytes.with_label_values(&[remote]),
            sent_failures: self.sent_failures.with_label_values(&[remote]),
            round_trip: self.round_trip.with_label_values(&[remote]),
        }
    }
}

/// Handles of what is known of snapshots among members.
#[derive(Debug)]
pub struct SnapshotMetrics {
    /// On their way to a member.
    pub sending: IntGaugeVec,
    /// That arrived there.
    pub sent: IntCounterVec,
    /// That did not.
    pub send_failures: IntCounterVec,
    /// How long those took that did.
    pub send_seconds: HistogramVec,
    /// On their way from a member.
    pub receiving: IntGaugeVec,
    /// That have come from it.
    pub received: IntCounterVec,
    /// That have not.
    pub receive_failures: IntCounterVec,
    /// How long those took that have.
    pub receive_seconds: HistogramVec,
    /// One file of a received store, synced.
    pub db_fsync_seconds: Histogram,
    /// From the first piece of a received store until all of it is on the disk.
    pub db_save_seconds: Histogram,
    /// The note of which store counts, written and synced.
    pub fsync_seconds: Histogram,
}

impl SnapshotMetrics {
    fn new(f: &Families<'_>) -> SnapshotMetrics {
        let network = |name: &str| format!("etcd_network_snapshot_{name}");
        let long = doubling(0.1, 10);
        SnapshotMetrics {
            sending: f.gauges(
                &network("send_inflights_total"),
                "snapshots that are being sent",
                &["To"],
            ),
            sent: f.counters(&network("send_success"), "snapshots sent", &["To"]),
            send_failures: f.counters(&network("send_failures"), "failed snapshot sends", &["To"]),
            send_seconds: f.histograms(
                &network("send_total_duration_seconds"),
                "time to send a snapshot",
                long,
                &["To"],
            ),
            receiving: f.gauges(
                &network("receive_inflights_total"),
                "snapshots that are being received",
                &["From"],
            ),
            received: f.counters(&network("receive_success"), "snapshots received", &["From"]),
            receive_failures: f.counters(
                &network("receive_failures"),
                "failed snapshot receives",
                &["From"],
            ),
            receive_seconds: f.histograms(
                &network("receive_total_duration_seconds"),
                "time to receive a snapshot",
                long,
                &["From"],
            ),
            db_fsync_seconds: f.histogram(
                "etcd_snap_db_fsync_duration_seconds",
                "time of one sync of a received store",
                doubling(0.001, 14),
            ),
            db_save_seconds: f.histogram(
                "etcd_snap_db_save_total_duration_seconds",
                "time to save a received store",
                long,
            ),
            fsync_seconds: f.histogram(
                "etcd_snap_fsync_duration_seconds",
                "time to sync the pointer to the current store",
                doubling(0.001, 14),
            ),
        }
    }
}

/// Streams of which etcd counts failures.
const STREAMS: [&str; 2] = ["watch", "lease-keepalive"];

impl NetworkMetrics {
    pub(super) fn new(f: &Families<'_>) -> NetworkMetrics {
        let peer = |name: &str| format!("etcd_network_peer_{name}");
        let stream_failures = f.counters(
            "etcd_network_server_stream_failures_total",
            "failed client streams",
            &["Type", "API"],
        );
        for api in STREAMS {
            for way in ["receive", "send"] {
                stream_failures.with_label_values(&[way, api]).inc_by(0);
            }
        }
        NetworkMetrics {
            client_received_bytes: f.counter(
                "etcd_network_client_grpc_received_bytes_total",
                "bytes received from gRPC clients",
            ),
            client_sent_bytes: f
                .counter("etcd_network_client_grpc_sent_bytes_total", "bytes sent to gRPC clients"),
            peers: PeerFamilies {
                active: f.gauges(
                    "etcd_network_active_peers",
                    "members that this one is connected to",
                    &["Local", "Remote"],
                ),
                known: f.gauges(
                    "etcd_network_known_peers",
                    "other members that this one knows",
                    &["Local", "Remote"],
                ),
                disconnected: f.counters(
                    "etcd_network_disconnected_peers_total",
                    "times that the last connection to a member was lost",
                    &["Local", "Remote"],
                ),
                received_bytes: f.counters(
                    &peer("received_bytes_total"),
                    "bytes received from members",
                    &["From"],
                ),
                received_failures: f.counters(
                    &peer("received_failures_total"),
                    "rejected peer messages",
                    &["From"],
                ),
                sent_bytes: f.counters(&peer("sent_bytes_total"), "bytes sent to members", &["To"]),
                sent_failures: f.counters(
                    &peer("sent_failures_total"),
                    "peer messages that got no response",
                    &["To"],
                ),
                round_trip: f.histograms(
                    &peer("round_trip_time_seconds"),
                    "heartbeat round-trip time",
                    doubling(0.0001, 16),
                    &["To"],
                ),
            },
            snapshots: SnapshotMetrics::new(f),
            stream_failures,
        }
    }

    /// A stream of a client has ended in something that is no end of the client's. Keep-alives and
    /// watchers are counted, as by etcd.
    pub(crate) fn stream_failed(&self, method: &str) {
        let api = match method {
            "Watch" => STREAMS[0],
            "LeaseKeepAlive" => STREAMS[1],
            _ => return,
        };
        self.stream_failures.with_label_values(&["receive", api]).inc();
    }
}
