//! The other members: what Raft is told about this node, and the listener that they reach it on.

use std::collections::BTreeMap;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::clients::request_timeout;
use super::identity::{Identity, unix_time};
use super::secured::Listening;
use super::wal_timing::WalTiming;
use crate::auth::Tokens;
use crate::cli::ETCD_VERSION;
use crate::config::Config;
use crate::integrity::{Desk, Integrity};
use crate::lease::Lessor;
use crate::observe::metrics::Metrics;
use crate::peer::{self, Dialer, GrpcTransport, OriginId, PeerHandler, PeerHttp, Traffic};
use crate::raft::{
    ChangeRules, FEATURE_LEVEL, LogKeep, Member, MemberId, RaftHandle, RaftOptions, Stores,
    Version, WriteHere,
};
use crate::upkeep::Space;

/// The etcd version that this server implements, with its feature level as the patch number.
pub(super) fn own_version() -> Version {
    let version = Version::parse(ETCD_VERSION).expect("the version is written as one");
    Version { patch: FEATURE_LEVEL, ..version }
}

/// What of this process Raft works with.
pub(super) struct Tools {
    pub(super) dialer: Dialer,
    pub(super) origin: OriginId,
    pub(super) stores: Arc<Stores>,
    pub(super) timing: Arc<WalTiming>,
    pub(super) write_here: Arc<WriteHere>,
    pub(super) leases: Arc<Lessor>,
    pub(super) auth: Arc<Tokens>,
    pub(super) traffic: Traffic,
    pub(super) metrics: Arc<Metrics>,
    pub(super) integrity: Arc<Integrity>,
    pub(super) desk: Arc<Desk>,
    pub(super) space: Arc<Space>,
}

/// What Raft is told.
pub(super) fn raft_options(
    config: &Config,
    identity: &Identity,
    founders: BTreeMap<MemberId, Member>,
    tools: Tools,
) -> RaftOptions {
    let Tools {
        dialer,
        origin,
        stores,
        timing,
        write_here,
        leases,
        auth,
        traffic,
        metrics,
        integrity,
        desk,
        space,
    } = tools;
    let (cluster, id) = (identity.cluster_id, identity.member_id);
    let election_timeout = config.raft.election_timeout;
    let beside = Arc::clone(&space);
    RaftOptions {
        cluster,
        id,
        founders,
        start: RandomState::new().hash_one("keelson start"),
        transport: Arc::new(
            GrpcTransport::new(cluster, id, dialer, election_timeout, traffic).with_origin(origin),
        ),
        disk_pending: Arc::new(move || timing.pending()),
        leases,
        auth,
        write_here,
        version: own_version(),
        force_new_cluster: config.member.force_new_cluster,
        unix_time: unix_time(),
        changes: ChangeRules {
            strict: config.member.strict_reconfig_check,
            learners_max: config.member.max_learners,
            timeout: request_timeout(config),
            silence_max: election_timeout,
        },
        pre_vote: config.raft.pre_vote,
        heartbeat_interval: config.raft.heartbeat_interval,
        election_timeout,
        request_timeout: request_timeout(config),
        keep: LogKeep {
            entries: config.raft.snapshot_catchup_entries,
            bytes: config.storage.catchup_bytes,
        },
        room: Arc::new(move || space.room()),
        to_spare: Arc::new(move || beside.to_spare()),
        stores,
        snapshot_bytes_per_second: config.storage.snapshot_bytes_per_second,
        metrics,
        slow_apply: config.limits.warning_apply_duration,
        integrity,
        desk,
    }
}

/// The listener at work.
#[derive(Debug)]
pub(super) struct PeerListener {
    stop: watch::Sender<bool>,
    tasks: [JoinHandle<()>; 2],
}

impl PeerListener {
    pub(super) fn start(
        config: &Config,
        identity: &Identity,
        raft: RaftHandle,
        handler: Arc<dyn PeerHandler>,
        traffic: Traffic,
        origin: OriginId,
        (acceptor, mut connections): Listening,
    ) -> Self {
        let (stop, stopping) = watch::channel(false);
        let rows = raft.clone();
        let http = PeerHttp {
            cluster: identity.cluster_id,
            version: ETCD_VERSION,
            agreed: Box::new(move || raft.agreed_with_level()),
            members: Box::new(move || {
                let rows = rows.members().into_iter();
                rows.map(|row| (row.id, row.member.clone(), row.is_learner())).collect()
            }),
            traffic,
        };
        let keepalive = config.raft.election_timeout;
        tracing::info!(addresses = ?acceptor.addresses(), "listening for peers");
        let serving = peer::serve_with_origin(
            handler,
            Arc::new(http),
            origin,
            keepalive,
            connections.remove(0),
            stopping.clone(),
        );
        let tasks = [tokio::spawn(serving), tokio::spawn(acceptor.run(stopping))];
        Self { stop, tasks }
    }

    /// Ends all connections and stops listening.
    pub(super) async fn stop(self) {
        self.stop.send_replace(true);
        for task in self.tasks {
            if let Err(error) = task.await {
                tracing::error!(%error, "the peer listener panicked");
            }
        }
    }
}
