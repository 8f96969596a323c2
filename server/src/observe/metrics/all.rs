//! All metrics of a member, and their text.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use prometheus::{Gauge, IntCounter, Registry, TextEncoder};

use super::disk::DiskMetrics;
use super::families::Families;
use super::idle::IdleMetrics;
use super::integrity::IntegrityMetrics;
use super::mvcc::MvccMetrics;
use super::network::NetworkMetrics;
use super::own::OwnMetrics;
use super::process::ProcessMetrics;
use super::requests::RequestMetrics;
use super::rpc::RpcMetrics;
use super::server::ServerMetrics;
use super::watch::WatchMetrics;

/// Called before metrics are rendered, to set what is a view on some state. It must not wait.
type Hook = Arc<dyn Fn(&Metrics) + Send + Sync>;

/// Handles of everything that is counted, made once and shared behind an `Arc`.
pub struct Metrics {
    /// Leadership, proposals, health, requests.
    pub server: ServerMetrics,
    /// The log and the store on disk.
    pub disk: DiskMetrics,
    /// What is done so that the data is what it was.
    pub integrity: IntegrityMetrics,
    /// What is stored, watched and leased.
    pub mvcc: MvccMetrics,
    /// What travels.
    pub network: NetworkMetrics,
    /// What becomes of requests, and in what time.
    pub requests: RequestMetrics,
    /// What waits where, and how far things are; Keelson's own.
    pub own: OwnMetrics,
    /// How long watchers are told things.
    pub watch: WatchMetrics,
    /// Calls.
    pub rpc: RpcMetrics,
    /// Log lines that were left out; Keelson's own. Set by a hook or where lines are dropped.
    pub log_lines_dropped: IntCounter,
    /// Comparisons with a peer that gave no result.
    pub(crate) uncompared: IntCounter,
    /// Feature levels, by kind.
    pub(crate) feature_level: prometheus::IntGaugeVec,
    /// Seconds since the oldest open read view was superseded.
    pub(crate) oldest_view_age: Gauge,
    process: ProcessMetrics,
    _idle: IdleMetrics,
    registry: Registry,
    hooks: Mutex<Vec<Hook>>,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Metrics {
    /// All at zero. `extensive` adds the latency of every RPC, as `--metrics=extensive`.
    pub fn new(extensive: bool) -> Metrics {
        let registry = Registry::new();
        let families = Families(&registry);
        Metrics {
            server: ServerMetrics::new(&families),
            disk: DiskMetrics::new(&families),
            integrity: IntegrityMetrics::new(&families),
            mvcc: MvccMetrics::new(&families),
            network: NetworkMetrics::new(&families),
            requests: RequestMetrics::new(&families),
            own: OwnMetrics::new(&families),
            watch: WatchMetrics::new(&families),
            rpc: RpcMetrics::new(&families, extensive),
            log_lines_dropped: families
                .counter("keelson_log_lines_dropped_total", "log lines dropped because the queue was full"),
            uncompared: families.counter(
                "keelson_integrity_inconclusive_comparisons_total",
                "digest or hash comparisons with a peer that gave no result",
            ),
            feature_level: families.gauges(
                "keelson_feature_level",
                "feature level supported by this binary, available on all members, or required by the data",
                &["kind"],
            ),
            oldest_view_age: families.real_gauge(
                "keelson_oldest_read_view_age_seconds",
                "seconds since a write superseded the oldest open read view; 0 if there is none",
            ),
            process: ProcessMetrics::new(&families),
            _idle: IdleMetrics::new(&families),
            registry,
            hooks: Mutex::default(),
        }
    }

    /// Adds a hook that sets gauges whenever metrics are rendered.
    pub fn on_render(&self, hook: impl Fn(&Metrics) + Send + Sync + 'static) {
        self.hooks.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::new(hook));
    }

    /// Bytes of memory in use, and of address space, as of now.
    pub fn memory(&self) -> (i64, i64) {
        self.process.refresh();
        self.process.memory()
    }

    /// The text of `/metrics`.
    pub fn render(&self) -> String {
        // One page at a time: series that a hook takes away and sets anew would be missing in another,
        // and what it adds up could be added twice.
        let hooks = self.hooks.lock().unwrap_or_else(PoisonError::into_inner);
        for hook in &*hooks {
            hook(self);
        }
        self.rpc.gather();
        self.server.gather();
        self.process.refresh();
        let families = self.registry.gather();
        drop(hooks);
        TextEncoder::new().encode_to_string(&families).unwrap_or_else(|error| {
            tracing::error!(%error, "metrics cannot be rendered");
            String::new()
        })
    }
}
