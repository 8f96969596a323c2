//! Families of etcd's that dashboards may name and that nothing here moves: what they measure,
//! bbolt's pages, the files of Raft's own snapshots and the v2 store, does not exist.

use prometheus::{Histogram, IntCounter, IntCounterVec, IntGauge};

use super::families::{Families, doubling};

/// Actions of the v2 store.
const READS: [&str; 2] = ["get", "getRecursive"];
const WRITES: [&str; 6] =
    ["compareAndDelete", "compareAndSwap", "create", "delete", "set", "update"];

/// They stay at 0; registered, they live with the registry.
#[derive(Debug)]
pub(super) struct IdleMetrics {
    _histograms: [Histogram; 5],
    _counters: [IntCounter; 2],
    _actions: [IntCounterVec; 4],
    _watchers: IntGauge,
}

impl IdleMetrics {
    pub(super) fn new(f: &Families<'_>) -> IdleMetrics {
        let seconds = |name: &str| {
            f.histogram(name, "always 0: kept for etcd compatibility", doubling(0.001, 14))
        };
        let actions = |name: &str, actions: &[&str]| {
            let made = f.counters(
                &format!("etcd_debugging_store_{name}"),
                "always 0: there is no v2 store",
                &["action"],
            );
            for action in actions {
                made.with_label_values(&[action]).inc_by(0);
            }
            made
        };
        let store = |name: &str| {
            f.counter(&format!("etcd_debugging_store_{name}"), "always 0: there is no v2 store")
        };
        IdleMetrics {
            _histograms: [
                seconds("etcd_debugging_disk_backend_commit_rebalance_duration_seconds"),
                seconds("etcd_debugging_disk_backend_commit_spill_duration_seconds"),
                seconds("etcd_debugging_snap_save_marshalling_duration_seconds"),
                seconds("etcd_debugging_snap_save_total_duration_seconds"),
                f.histogram(
                    "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
                    "always 0: there is no index in memory to compact",
                    doubling(0.5, 14),
                ),
            ],
            _counters: [store("expires_total"), store("watch_requests_total")],
            _actions: [
                actions("reads_total", &READS),
                actions("reads_failed_total", &READS),
                actions("writes_total", &WRITES),
                actions("writes_failed_total", &WRITES),
            ],
            _watchers: f.gauge("etcd_debugging_store_watchers", "always 0: there is no v2 store"),
        }
    }
}
