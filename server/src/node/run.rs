//! Runs a node from boot to a clean stop.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use keelson_store::Store;
use keelson_store::types::Revision;
use keelson_wal::Wal;
use keelson_wal::disk::RealDisk;
use tokio::sync::watch;

use super::auth;
use super::boot::{BootError, Booted, boot, budget, wal_dir};
use super::bootstrap;
use super::clients;
use super::compactor::Compactor;
use super::end::{End, StopSignal, tell_removed};
use super::identity::Identity;
use super::integrity::{Care, leave_word};
use super::leases;
use super::manager::Manager;
use super::mend::Mend;
use super::open_files::Room;
use super::peers::{self, PeerListener, Tools};
use super::secured::{Listeners, Listening, Secured};
use super::serving::{Pages, Serving};
use super::stamp::StampUpdater;
use super::threads::runtime;
use super::wal_timing::WalTiming;
use crate::auth::{KeyError, Tokens};
use crate::cli::{ETCD_VERSION, KEELSON_VERSION, git_sha};
use crate::config::Config;
use crate::integrity::{Desk, Integrity};
use crate::lease::Lessor;
use crate::observe::log::{Log, LogError};
use crate::observe::metrics::Metrics;
use crate::peer::{Dialer, Traffic};
use crate::raft::{RaftHandle, StartError, WriteHere};
use crate::rpc::LeaseRoom;
use crate::tls::TlsError;
use crate::upkeep::{self, Space, SpaceOptions};

/// How long the end waits for its last log lines to be written. They say why it has come, and where the
/// disk is busy a file may take half a second for them.
const LOG_FLUSH: Duration = Duration::from_secs(1);

/// How often a starting member logs what it waits for.
const START_LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Why a node ended.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// It did not boot.
    #[error(transparent)]
    Boot(#[from] BootError),
    /// Certificates or keys cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Keys of tokens cannot be used.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// Raft did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// An address cannot be listened on.
    #[error("cannot listen for clients (see --listen-client-urls and --listen-metrics-urls)")]
    Listen(#[source] io::Error),
    /// The same for other members.
    #[error("cannot listen for peers (see --listen-peer-urls)")]
    ListenPeers(#[source] io::Error),
    /// The log lines have nowhere to go.
    #[error("logging")]
    Log(#[from] LogError),
    /// The operating system refused a thread or a signal handler.
    #[error("starting")]
    System(#[source] io::Error),
    /// The node can no longer keep its log or its store.
    #[error("stopped to protect acknowledged writes: {0}")]
    Failed(String),
}

/// Runs a node until SIGTERM or SIGINT.
///
/// # Errors
/// When it cannot start, or must not go on.
pub fn run(config: &Config, notes: &[String]) -> Result<(), NodeError> {
    #[expect(clippy::disallowed_methods, reason = "the node is where clocks are read")]
    let log = Log::open(&config.logging, Arc::new(SystemTime::now))?;
    log.install()?;
    let ended = runtime("main")?.block_on(serve(config, notes, &log));
    if let Err(error) = &ended {
        tracing::error!(error = error_chain(error), "the member stopped with an error");
    }
    log.flush(LOG_FLUSH);
    ended
}

fn error_chain(error: &dyn std::error::Error) -> String {
    std::iter::successors(Some(error), |error| error.source())
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}

async fn serve(config: &Config, notes: &[String], log: &Log) -> Result<(), NodeError> {
    let mut stop_signal = StopSignal::new().map_err(NodeError::System)?;
    let manager = Manager::attend();
    tracing::info!(
        version = KEELSON_VERSION,
        git_sha = git_sha(),
        etcd_version = ETCD_VERSION,
        name = config.member.name,
        data_dir = %config.member.data_dir.display(),
        "starting"
    );
    for note in notes {
        tracing::warn!(note, "configuration warning");
    }
    let secured = Secured::load(config)?;
    let Listeners { clients, metrics, peers } = Listeners::bind(config, &secured, Room::make())?;
    let dialer = Dialer::new(secured.peers.clone());
    let new = tokio::select! {
        new = bootstrap::new_identity(config, &dialer) => new?,
        () = stop_signal.received() => return Ok(()),
    };
    // A start that heals first waits for other members.
    let node = tokio::select! {
        node = Box::pin(Node::start(config, new, (secured, dialer), peers)) => node?,
        () = stop_signal.received() => return Ok(()),
    };
    let Some(node) = node else { return Ok(()) };
    let pages = Pages::start(config, &node, log, clients.0.loads(), metrics);
    if let Some(end) = node.recover(config, &mut stop_signal).await? {
        pages.stop().await;
        return node.finish(end).await;
    }
    let serving = Serving::start(config, &node, pages, clients)?;
    manager.ready().await;
    let end = End::of(&node.raft, &mut stop_signal).await;
    tracing::info!("stopping");
    manager.stopping().await;
    if matches!(end, End::Asked) {
        // While clients are still served: what arrives meanwhile goes to the next leader.
        node.raft.hand_over().await;
    }
    serving.stop().await;
    node.finish(end).await
}

/// A member among the others, whether or not it serves clients.
pub(super) struct Node {
    pub(super) identity: Arc<Identity>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) wal: Wal,
    pub(super) store: Store,
    pub(super) raft: RaftHandle,
    pub(super) leases: LeaseRoom,
    pub(super) tokens: Arc<Tokens>,
    pub(super) space: Arc<Space>,
    peers: PeerListener,
    compactor: Compactor,
    care: Care,
    stamps: Arc<StampUpdater>,
    pub(super) removed: watch::Receiver<Revision>,
    pub(super) timing: Arc<WalTiming>,
    pub(super) traffic: Traffic,
    pub(super) secured: Secured,
    pub(super) started: Instant,
}

impl Node {
    /// Opens what is on disk, and takes part in the cluster; nothing comes of it if that has removed
    /// the member while it was away with a damaged store.
    async fn start(
        config: &Config,
        new: Option<Identity>,
        (secured, dialer): (Secured, Dialer),
        listening: Listening,
    ) -> Result<Option<Self>, NodeError> {
        #[expect(clippy::disallowed_methods, reason = "the node is where clocks are read")]
        let started = Instant::now();
        let metrics = Arc::new(Metrics::new(config.metrics.extensive));
        let write_here = Arc::new(WriteHere::default());
        let timing = Arc::new(WalTiming::new(Arc::clone(&metrics), Arc::clone(&write_here)));
        let integrity = Integrity::new(Arc::new(RealDisk), &config.member.data_dir.join("member"));
        let Booted { identity, stamp, founders, wal, stores, store } =
            boot(config, new, Some(Arc::clone(&timing) as _), &integrity)?;
        let origin = stamp.origin();
        let traffic = Traffic::new(identity.member_id, Arc::clone(&metrics));
        let (store, applier) = match store {
            Ok(opened) => opened,
            Err(damage) => {
                let mend = Mend {
                    config,
                    dialer: &dialer,
                    traffic: &traffic,
                    identity: &identity,
                    origin: &origin,
                    wal: &wal,
                    stores: &stores,
                    integrity: &integrity,
                };
                let Some(mended) = Box::pin(mend.run(damage)).await? else {
                    tell_removed();
                    wal.close().map_err(BootError::Wal)?;
                    return Ok(None);
                };
                mended
            }
        };
        let desk = Desk::new(store.clone(), Arc::clone(&stores), Arc::clone(&integrity));
        let identity = Arc::new(identity);
        let lessor = Lessor::new(leases::lessor_options(config), Arc::clone(&metrics));
        let tokens = Arc::new(auth::tokens(config)?);
        let space = Space::new(store.clone(), wal.clone(), space_options(config, &identity));
        let tools = Tools {
            dialer,
            origin: Arc::clone(&origin),
            stores: Arc::clone(&stores),
            timing: Arc::clone(&timing),
            write_here,
            leases: Arc::clone(&lessor),
            auth: Arc::clone(&tokens),
            traffic: traffic.clone(),
            metrics: Arc::clone(&metrics),
            integrity: Arc::clone(&integrity),
            desk: Arc::clone(&desk),
            space: Arc::clone(&space),
        };
        let options = peers::raft_options(config, &identity, founders, tools);
        let leases = leases::room(config, Arc::clone(&lessor), options.start);
        let begun = RaftHandle::start(options, wal.clone(), store.clone(), applier).await;
        let (raft, handler) = begun.inspect_err(|_| leave_word(&store, &integrity))?;
        // Not earlier: a refused start must not tie the wrong WAL or store to this member.
        stamp.write_missing(stores.member_dir(), &wal_dir(config), &stores.current_dir());
        let stamps = StampUpdater::start(
            stamp,
            Arc::clone(&origin),
            wal.clone(),
            Arc::clone(&stores),
            raft.clone(),
        );
        let limits = clients::proposer_limits(config);
        lessor.start(raft.clone(), raft.proposer(limits));
        tokio::spawn(Arc::clone(&space).watch(raft.clone(), raft.proposer(limits)));
        tokio::spawn(upkeep::compact_by_itself(
            config.compaction.auto,
            store.clone(),
            raft.clone(),
            raft.proposer(limits),
        ));
        let peers = PeerListener::start(
            config,
            &identity,
            raft.clone(),
            handler,
            traffic.clone(),
            origin,
            listening,
        );
        let compactor = Compactor::start(store.clone(), Arc::clone(&metrics), integrity);
        let (compactor, removed) = compactor.map_err(NodeError::System)?;
        let keep = (store.clone(), stores, desk);
        let care = Care::start(config, &raft, keep, raft.proposer(limits), Arc::clone(&space))?;
        Ok(Some(Self {
            identity,
            metrics,
            wal,
            store,
            raft,
            leases,
            tokens,
            space,
            peers,
            compactor,
            care,
            stamps,
            removed,
            timing,
            traffic,
            secured,
            started,
        }))
    }

    /// Comes to where the cluster is, and is published in it; the end, if that comes first.
    async fn recover(
        &self,
        config: &Config,
        stop_signal: &mut StopSignal,
    ) -> Result<Option<End>, NodeError> {
        let client_urls = bootstrap::text(&config.client.advertise_urls);
        let starting = async {
            wait_for(
                "a leader, and for the committed entries to be applied",
                self.raft.recovered(),
            )
            .await?;
            // Until then it would refuse whoever comes.
            wait_for("this member to catch up", self.raft.far_behind().wait(false)).await;
            let origin = self.raft.establish_origin(&self.stamps.origin);
            wait_for("the first entry to be committed", origin).await;
            Arc::clone(&self.stamps).update().await;
            let published = self.raft.publish(&config.member.name, &client_urls);
            wait_for("the leader to commit this member's name and client URLs", published).await?;
            self.raft.version_agreed().await;
            self.care.compare().await;
            Ok::<_, StartError>(())
        };
        tokio::select! {
            started = starting => started?,
            end = End::of(&self.raft, stop_signal) => return Ok(Some(end)),
        }
        tracing::info!(name = config.member.name, "published local member to cluster through raft");
        Ok(None)
    }

    async fn finish(self, end: End) -> Result<(), NodeError> {
        let Self { raft, wal, store, peers, compactor, care, stamps, .. } = self;
        if matches!(end, End::Failed(_)) {
            leave_word(&store, raft.integrity());
        }
        // What the two have in hand waits for the disk; other members are answered meanwhile.
        let stopping = tokio::task::spawn_blocking(move || {
            compactor.stop();
            care.stop();
        });
        if let Err(error) = stopping.await {
            tracing::error!(%error, "compactor and scrubber did not stop cleanly");
        }
        end.finish(&raft, &wal, peers).await?;
        stamps.update().await;
        Ok(())
    }
}

/// Runs a step of the start-up, and logs what it waits for while it takes long.
async fn wait_for<T>(what: &str, step: impl Future<Output = T>) -> T {
    let mut step = Box::pin(step);
    loop {
        match tokio::time::timeout(START_LOG_INTERVAL, &mut step).await {
            Ok(done) => return done,
            Err(_) => tracing::info!(waiting_for = what, "not serving clients yet"),
        }
    }
}

/// Segments of the log that must fit on the disk: the one that is written and the next one.
const RESERVED_SEGMENTS: u64 = 2;

/// Beside them, what the store writes between two looks; more if it may flush more at once.
const RESERVED_BYTES: u64 = 32 << 20;

fn space_options(config: &Config, identity: &Identity) -> SpaceOptions {
    let (rocks, _) = budget(config);
    let flush = rocks.memtable_bytes as u64;
    let segments = RESERVED_SEGMENTS * config.storage.wal_segment_bytes;
    SpaceOptions {
        member: identity.member_id.0,
        quota: config.limits.quota_backend_bytes,
        data_dir: config.member.data_dir.clone(),
        wal_dir: wal_dir(config),
        reserve: segments + flush.max(RESERVED_BYTES),
        flush,
    }
}
