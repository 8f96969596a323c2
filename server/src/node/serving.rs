//! What a node serves: pages that tell how it is, from early on, and then clients.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::auth;
use super::boot::wal_dir;
use super::clients::{self, Clients};
use super::gauges;
use super::probe::NodeProbe;
use super::run::{Node, NodeError};
use super::secured::Listening;
use super::status::{Hubs, Sources};
use crate::config::{AllowList, Config};
use crate::http::HttpState;
use crate::observe::log::Log;
use crate::observe::slow::{SlowLog, SlowOptions};
use crate::transport::{self, Load};

/// Metrics and health, and the listeners that they have for themselves. These are at work before the
/// member has found the others: whether it does is what is asked there, and whoever restarts a member
/// that does not answer would keep it from ever getting so far.
pub(super) struct Pages {
    stop: watch::Sender<bool>,
    tasks: [JoinHandle<()>; 2],
    http: Arc<HttpState>,
    hubs: Hubs,
    slow: Arc<SlowLog>,
}

impl Pages {
    /// `clients` are the connections that are shown.
    pub(super) fn start(
        config: &Config,
        node: &Node,
        log: &Log,
        clients: Vec<Load>,
        (acceptor, mut connections): Listening,
    ) -> Self {
        let (stop, stopping) = watch::channel(false);
        let slow = SlowLog::new(slow_options(config), Arc::clone(&node.metrics));
        let (slow, hubs) = (Arc::new(slow), Hubs::default());
        let sources = Arc::new(sources(config, node, &slow, &hubs, clients));
        let http = Arc::new(http_state(config, node, sources, log));
        // Whoever reads metrics may call this member by any name, and may have no client's certificate:
        // no keys are to be had there.
        let open =
            HttpState { hosts: AllowList::Any, serves_keys: false, ..HttpState::clone(&http) };
        let plain = transport::run_plain(
            Arc::new(open),
            clients::serve_options(config),
            connections.remove(0),
            stopping.clone(),
        );
        let tasks = [tokio::spawn(plain), tokio::spawn(acceptor.run(stopping))];
        Self { stop, tasks, http, hubs, slow }
    }

    /// Stops them, and with them whoever serves clients.
    pub(super) async fn stop(self) {
        self.stop.send_replace(true);
        for task in self.tasks {
            ended(task).await;
        }
    }
}

/// The listeners of clients at work, beside the pages.
pub(super) struct Serving {
    pages: Pages,
    clients: clients::Serving,
    accepting: JoinHandle<()>,
}

impl Serving {
    pub(super) fn start(
        config: &Config,
        node: &Node,
        pages: Pages,
        (acceptor, connections): Listening,
    ) -> Result<Self, NodeError> {
        let stopping = pages.stop.subscribe();
        let clients = Clients {
            identity: Arc::clone(&node.identity),
            raft: node.raft.clone(),
            store: node.store.clone(),
            leases: node.leases.clone(),
            tokens: Arc::clone(&node.tokens),
            passwords: Arc::new(auth::passwords(config)),
            space: Arc::clone(&node.space),
            http: Arc::clone(&pages.http),
            metrics: Arc::clone(&node.metrics),
            removed: node.removed.clone(),
            stopping: stopping.clone(),
            hubs: Arc::clone(&pages.hubs),
            slow: Arc::clone(&pages.slow),
        }
        .start(config, connections)?;
        let shown = acceptor.addresses();
        let accepting = tokio::spawn(acceptor.run(stopping));
        tracing::info!(
            member_id = %node.identity.member_id,
            cluster_id = %node.identity.cluster_id,
            addresses = ?shown,
            "ready to serve client requests"
        );
        Ok(Self { pages, clients, accepting })
    }

    pub(super) async fn stop(self) {
        self.pages.stop().await;
        ended(self.accepting).await;
        self.clients.join().await;
    }
}

async fn ended(task: JoinHandle<()>) {
    if let Err(error) = task.await {
        tracing::error!(%error, "a listener panicked");
    }
}

fn slow_options(config: &Config) -> SlowOptions {
    SlowOptions {
        apply: config.limits.warning_apply_duration,
        unary: config.limits.warning_unary_request_duration,
    }
}

fn sources(
    config: &Config,
    node: &Node,
    slow: &Arc<SlowLog>,
    hubs: &Hubs,
    connections: Vec<Load>,
) -> Sources {
    Sources {
        identity: Arc::clone(&node.identity),
        name: config.member.name.clone(),
        raft: node.raft.clone(),
        store: node.store.clone(),
        wal: node.wal.clone(),
        wal_dir: wal_dir(config),
        timing: Arc::clone(&node.timing),
        lessor: Arc::clone(&node.leases.lessor),
        hubs: Arc::clone(hubs),
        space: Arc::clone(&node.space),
        quota_bytes: clients::quota_bytes(config),
        connections,
        removed: node.removed.clone(),
        secured: node.secured.clone(),
        slow: Arc::clone(slow),
        metrics: Arc::clone(&node.metrics),
        started: node.started,
    }
}

/// What the pages of HTTP are made of; the metrics follow the node from here on.
fn http_state(config: &Config, node: &Node, sources: Arc<Sources>, log: &Log) -> HttpState {
    let (following, traffic) = (Arc::clone(&sources), node.traffic.clone());
    gauges::follow(&node.metrics, following, traffic, log.clone());
    let probe = NodeProbe {
        identity: Arc::clone(&node.identity),
        raft: node.raft.clone(),
        barrier: node.raft.barrier(clients::request_timeout(config)),
        store: node.store.clone(),
        sources,
    };
    HttpState {
        probe: Arc::new(probe),
        metrics: Arc::clone(&node.metrics),
        cors: config.client.cors.clone(),
        hosts: config.client.host_whitelist.clone(),
        serves_keys: true,
        command_line: std::env::args().collect(),
    }
}
