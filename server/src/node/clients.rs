//! The client runtimes, each with all that answers requests there. The first one is the node's own
//! runtime, which Raft runs on: what a lone client asks for crosses no thread but the log's. The
//! others have a thread each.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use keelson_store::Store;
use keelson_store::types::Revision;
use tokio::sync::watch;

use super::identity::Identity;
use super::run::NodeError;
use super::status::Hubs;
use super::threads::runtime;
use crate::auth::{Passwords, Tokens};
use crate::config::Config;
use crate::gateway::Gateway;
use crate::http::HttpState;
use crate::observe::metrics::Metrics;
use crate::observe::slow::SlowLog;
use crate::raft::{ProposerLimits, RaftHandle, Stores};
use crate::rpc::{Door, KvLimits, KvService, LeaseRoom, Router, Services};
use crate::transport::{Connections, ServeOptions, Server};
use crate::upkeep::Space;
use crate::watch::{Hub, HubOptions, LIVE_EVENTS_MAX, LIVE_MATCHES_MAX, ROUND_EVENTS_MAX, SLICE};

/// Commands in one log entry; see [`ProposerLimits`].
const BATCH_COMMANDS_MAX: usize = 1024;

/// Bytes in one log entry: about what one disk sync writes in the time the sync itself takes.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Commands waiting on one runtime: twenty full entries. Beyond, a client is better told at once.
const PENDING_COMMANDS_MAX: usize = 20 * BATCH_COMMANDS_MAX;

/// Bytes waiting on one runtime; a hundred requests of the largest size.
const PENDING_BYTES_MAX: usize = 160 << 20;

/// etcd's allowance for what wraps a request, in the size that a watch response may have.
const FRAGMENT_OVERHEAD_BYTES: usize = 512 << 10;

/// Bytes of events in one watch response: clients receive up to 2 GiB, and a little stands around
/// them.
const RESPONSE_BYTES_MAX: usize = (2 << 30) - (1 << 10);

/// What `Status` and metrics say where there is no quota, as with etcd: alerts that divide by it stay
/// silent.
const NO_QUOTA: i64 = -1;

/// What every client runtime gets a handle of.
pub(super) struct Clients {
    pub(super) identity: Arc<Identity>,
    pub(super) raft: RaftHandle,
    pub(super) store: Store,
    pub(super) leases: LeaseRoom,
    pub(super) tokens: Arc<Tokens>,
    pub(super) passwords: Arc<Passwords>,
    pub(super) space: Arc<Space>,
    pub(super) http: Arc<HttpState>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) removed: watch::Receiver<Revision>,
    pub(super) stopping: watch::Receiver<bool>,
    pub(super) hubs: Hubs,
    pub(super) slow: Arc<SlowLog>,
}

/// The client runtimes while they serve.
pub(super) struct Serving {
    here: Option<tokio::task::JoinHandle<()>>,
    threads: Vec<JoinHandle<()>>,
}

impl Serving {
    /// Waits until all have stopped.
    pub(super) async fn join(self) {
        let here = match self.here {
            Some(here) => here.await.is_err(),
            None => false,
        };
        let threads = self.threads;
        let joined = tokio::task::spawn_blocking(move || {
            threads.into_iter().filter_map(|thread| thread.join().err()).count()
        });
        match joined.await {
            Ok(0) if !here => {}
            Ok(threads) => tracing::error!(here, threads, "a client thread panicked"),
            Err(error) => tracing::error!(%error, "client threads could not be joined"),
        }
    }
}

impl Clients {
    /// Serves the first receiver's connections on the current runtime, and each other's on a
    /// thread with a runtime of its own.
    pub(super) fn start(
        &self,
        config: &Config,
        connections: Vec<Connections>,
    ) -> Result<Serving, NodeError> {
        let mut connections = connections.into_iter().enumerate();
        let here = connections.next().map(|(_, first)| tokio::spawn(self.serve(config, first)));
        let thread = |(number, connections)| self.start_thread(config, number, connections);
        Ok(Serving { here, threads: connections.map(thread).collect::<Result<_, _>>()? })
    }

    fn start_thread(
        &self,
        config: &Config,
        number: usize,
        connections: Connections,
    ) -> Result<JoinHandle<()>, NodeError> {
        let name = format!("client-{number}");
        let runtime = runtime(&name)?;
        let serve = self.serve(config, connections);
        std::thread::Builder::new()
            .name(name)
            .spawn(move || runtime.block_on(serve))
            .map_err(NodeError::System)
    }

    /// Serves connections on whatever runtime this is polled on.
    fn serve(
        &self,
        config: &Config,
        connections: Connections,
    ) -> impl Future<Output = ()> + Send + use<> {
        let timeout = request_timeout(config);
        let (identity, raft, store) =
            (Arc::clone(&self.identity), self.raft.clone(), self.store.clone());
        let (http, metrics) = (Arc::clone(&self.http), Arc::clone(&self.metrics));
        let (removed, stopping) = (self.removed.clone(), self.stopping.clone());
        let (proposer_limits, limits) = (proposer_limits(config), kv_limits(config));
        let (options, quota_bytes) = (serve_options(config), quota_bytes(config));
        let has_gateway = config.client.grpc_gateway;
        let watching = (config.watch.progress_notify_interval, config.raft.election_timeout);
        let leases = self.leases.clone();
        let (tokens, passwords) = (Arc::clone(&self.tokens), Arc::clone(&self.passwords));
        let (space, slow) = (Arc::clone(&self.space), Arc::clone(&self.slow));
        let hubs = Arc::clone(&self.hubs);
        let member = config.member.data_dir.join("member");
        let backup_scratch = Arc::from(Stores::backup_scratch(&member));
        async move {
            // On its own runtime, because both start tasks that belong there.
            let proposer = raft.proposer(proposer_limits);
            let barrier = raft.barrier(timeout);
            let fed = raft.feed();
            let (door_store, door_barrier) = (store.clone(), barrier.clone());
            let door = Arc::new(Door { tokens, store: door_store, barrier: door_barrier });
            let kv = KvService {
                store,
                proposer,
                barrier,
                removed,
                raft,
                identity,
                limits,
                door,
                space,
            };
            let hub = Hub::new(hub_options(&kv, watching, Arc::clone(&metrics)));
            hubs.lock().push(Arc::clone(&hub));
            tokio::spawn(Arc::clone(&hub).run(fed, stopping.clone()));
            tokio::spawn(Arc::clone(&hub).catch_up());
            let router = Router::new(Services {
                kv,
                leases,
                hub,
                quota_bytes,
                passwords,
                backup_scratch,
                metrics,
                slow,
            });
            let gateway = has_gateway.then(|| Gateway::new(router.clone()));
            Server::new(options, router, gateway, http).run(connections, stopping).await;
        }
    }
}

fn hub_options(
    kv: &KvService,
    (progress_interval, leader_interval): (Duration, Duration),
    metrics: Arc<Metrics>,
) -> HubOptions {
    let (raft, identity) = (kv.raft.clone(), Arc::clone(&kv.identity));
    let leading = kv.raft.clone();
    HubOptions {
        store: kv.store.clone(),
        header: Box::new(move |revision| identity.header(revision, raft.term())),
        has_leader: Box::new(move || leading.has_leader()),
        leader_interval,
        progress_interval,
        slice: SLICE,
        live_events_max: LIVE_EVENTS_MAX,
        live_matches_max: LIVE_MATCHES_MAX,
        round_events_max: ROUND_EVENTS_MAX,
        fragment_bytes: kv.limits.request_bytes_max + FRAGMENT_OVERHEAD_BYTES,
        response_bytes_max: RESPONSE_BYTES_MAX,
        metrics,
        integrity: Arc::clone(kv.raft.integrity()),
    }
}

pub(super) fn proposer_limits(config: &Config) -> ProposerLimits {
    // An entry lies in one file of the log, with what the log adds to it. So does the largest request.
    let half_a_file = usize::try_from(config.storage.wal_segment_bytes / 2).unwrap_or(usize::MAX);
    ProposerLimits {
        batch_commands_max: BATCH_COMMANDS_MAX,
        batch_bytes_max: BATCH_BYTES_MAX.min(half_a_file),
        pending_commands_max: PENDING_COMMANDS_MAX,
        pending_bytes_max: PENDING_BYTES_MAX,
        timeout: request_timeout(config),
    }
}

fn kv_limits(config: &Config) -> KvLimits {
    KvLimits {
        txn_ops_max: config.limits.max_txn_ops,
        request_bytes_max: config.limits.max_request_bytes,
    }
}

pub(super) fn serve_options(config: &Config) -> ServeOptions {
    let client = &config.client;
    // A ping whose answer is not waited for is of no use, so that either zero means none.
    let pings = !client.keepalive_interval.is_zero() && !client.keepalive_timeout.is_zero();
    ServeOptions {
        max_concurrent_streams: client.max_concurrent_streams,
        keepalive_interval: pings.then_some(client.keepalive_interval),
        keepalive_timeout: client.keepalive_timeout,
    }
}

/// One runtime for each core unless told otherwise.
pub(super) fn runtimes(config: &Config) -> usize {
    match config.client.threads {
        0 => std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
        threads => threads,
    }
}

/// etcd's: what a request may wait for a quorum.
pub(super) fn request_timeout(config: &Config) -> Duration {
    Duration::from_secs(5) + 2 * config.raft.election_timeout
}

pub(super) fn quota_bytes(config: &Config) -> i64 {
    let quota = config.limits.quota_backend_bytes;
    quota.map_or(NO_QUOTA, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_is_told_only_where_there_is_one() {
        let mut config = Config::default();
        assert_eq!(quota_bytes(&config), 2 << 30);
        config.limits.quota_backend_bytes = None;
        assert_eq!(quota_bytes(&config), NO_QUOTA);
    }

    /// Raft ends when the log refuses one.
    #[test]
    fn a_batch_fits_into_a_file_of_the_log() {
        let mut config = Config::default();
        assert_eq!(proposer_limits(&config).batch_bytes_max, BATCH_BYTES_MAX);
        config.storage.wal_segment_bytes = 1 << 20;
        assert_eq!(proposer_limits(&config).batch_bytes_max, 512 << 10);
    }
}
