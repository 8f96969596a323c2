//! Members in one process, on a net and on disks that do as they are told.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use keelson_store::command::{Command, Put};
use keelson_store::engine::{Engine, MemoryEngine};
use keelson_store::types::LeaseId;
use keelson_store::{Options as StoreOptions, Store};
use keelson_wal::Wal;
use keelson_wal::disk::{Disk, FaultyDisk, RealDisk};
use tokio::time::Instant;

use super::net::{Link, Net};
use super::stall::{Stall, StallDisk};
use crate::integrity::{Desk, Integrity};
use crate::lease::{Lessor, LessorOptions};
use crate::observe::metrics::Metrics;
use crate::raft::auth_desk::AuthDesk;
use crate::raft::handle::RaftHandle;
use crate::raft::housekeeping::{LogKeep, Room};
use crate::raft::lease_desk::LeaseDesk;
use crate::raft::proposer::{Proposer, ProposerLimits};
use crate::raft::reconfigure::ChangeRules;
use crate::raft::snapshot::Stores;
use crate::raft::start::RaftOptions;
use crate::raft::types::{ClusterId, Member, MemberId};
use crate::raft::version::Version;

pub(super) const HEARTBEAT: Duration = Duration::from_millis(50);
/// Longer than a thread of a busy machine stands still: an election loses what only the old leader had.
pub(super) const ELECTION: Duration = Duration::from_secs(3);
/// What a new leader gives leases on top. Their clocks are the tests'.
pub(super) const GRACE: Duration = Duration::from_millis(500);
pub(super) const REQUEST: Duration = Duration::from_secs(60);
pub(super) const BOUND: Duration = Duration::from_secs(120);
pub(super) const CLUSTER: ClusterId = ClusterId(77);

pub(super) const LIMITS: ProposerLimits = ProposerLimits {
    batch_commands_max: 64,
    batch_bytes_max: 1 << 20,
    pending_commands_max: 1000,
    pending_bytes_max: 1 << 20,
    timeout: REQUEST,
};

pub(super) struct Node {
    pub(super) id: MemberId,
    pub(super) raft: RaftHandle,
    pub(super) proposer: Proposer,
    pub(super) store: Store,
    pub(super) stall: Arc<Stall>,
    /// The same for whoever looks how much room the disks have.
    pub(super) look: Arc<Stall>,
    /// Where the log is.
    pub(super) disk: FaultyDisk,
    pub(super) wal: Wal,
    pub(super) lessor: Arc<Lessor>,
    /// Milliseconds since the machine's boot.
    pub(super) clock: Arc<AtomicU64>,
    /// Where snapshots are sent from and received in.
    pub(super) home: tempfile::TempDir,
    pub(super) stores: Arc<Stores>,
    pub(super) desk: Arc<Desk>,
    /// Bytes that may lie beside its store for a while.
    pub(super) to_spare: Arc<AtomicU64>,
    /// What the store began on.
    pub(super) engine: Arc<dyn Engine>,
}

pub(super) struct Three {
    pub(super) net: Arc<Net>,
    pub(super) nodes: Vec<Node>,
}

impl Three {
    pub(super) async fn start() -> Self {
        Self::start_with([7, 7, 7]).await
    }

    /// Each with a server of its own minor version.
    pub(super) async fn start_with(minors: [u16; 3]) -> Self {
        let net = Arc::<Net>::default();
        let ids = [1, 2, 3].map(MemberId);
        let mut nodes = Vec::new();
        for (id, minor) in ids.into_iter().zip(minors) {
            nodes.push(node(&net, id, &ids, minor).await);
        }
        // None need wait for a leader to be silent.
        nodes[0].raft.raft.trigger().elect(false).await.unwrap();
        for node in &nodes {
            let recovered = tokio::time::timeout(BOUND, node.raft.recovered()).await;
            recovered.expect("there is a leader").unwrap();
        }
        Self { net, nodes }
    }

    /// The member that all of `among` take for the leader.
    pub(super) async fn leader(&self, among: &[MemberId]) -> &Node {
        let start = Instant::now();
        loop {
            let rows = self.nodes.iter().filter(|node| among.contains(&node.id));
            let told: BTreeSet<_> = rows.map(|node| node.raft.status().leader).collect();
            if let (1, Some(Some(leader))) = (told.len(), told.first()) {
                return self.nodes.iter().find(|node| node.id == *leader).unwrap();
            }
            assert!(start.elapsed() < BOUND, "no leader: {told:?}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub(super) fn ids(&self) -> Vec<MemberId> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    pub(super) fn others(&self, than: MemberId) -> Vec<&Node> {
        self.nodes.iter().filter(|node| node.id != than).collect()
    }

    /// Waits until all have the revision, and for good measure that none has another.
    pub(super) async fn all_at(&self, revision: i64) {
        let start = Instant::now();
        loop {
            let at: Vec<_> = self.nodes.iter().map(|n| n.store.view().revision().0).collect();
            assert!(at.iter().all(|at| *at <= revision), "applied twice: {at:?}, not {revision}");
            if at.iter().all(|at| *at == revision) {
                return;
            }
            assert!(start.elapsed() < BOUND, "{at:?}, not {revision}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// An engine in memory, empty or as a checkpoint says.
fn open(dir: &Path) -> Result<Arc<dyn Engine>, keelson_store::engine::Error> {
    if dir.exists() {
        return Ok(Arc::new(MemoryEngine::open_checkpoint(dir)?));
    }
    Ok(Arc::new(MemoryEngine::new()))
}

pub(super) async fn node(net: &Arc<Net>, id: MemberId, ids: &[MemberId], minor: u16) -> Node {
    node_telling(net, id, ids, minor, Arc::new(())).await
}

/// A node that has `auth` told what becomes of users.
pub(super) async fn node_telling(
    net: &Arc<Net>,
    id: MemberId,
    ids: &[MemberId],
    minor: u16,
    auth: Arc<dyn AuthDesk>,
) -> Node {
    let (stall, look) = (Arc::<Stall>::default(), Arc::<Stall>::default());
    let disk = FaultyDisk::new(id.0);
    disk.create_dir_all(Path::new("/wal")).unwrap();
    let stalling = StallDisk(disk.clone(), Arc::clone(&stall));
    let options = keelson_wal::Options { segment_bytes: 1 << 20, ..Default::default() };
    let (wal, _) = Wal::open(Arc::new(stalling), Path::new("/wal"), options).unwrap();
    let home = tempfile::tempdir().unwrap();
    let stores = Stores::read(Arc::new(RealDisk), home.path(), Box::new(open)).unwrap();
    let stores = Arc::new(stores);
    let integrity = Integrity::new(Arc::new(RealDisk), home.path());
    let engine = stores.open_current().unwrap();
    let (store, applier) = Store::open(Arc::clone(&engine), StoreOptions::default()).unwrap();
    let desk = Desk::new(store.clone(), Arc::clone(&stores), Arc::clone(&integrity));
    let (pending, looking) = (Arc::clone(&stall), Arc::clone(&look));
    // Each machine was booted at another time.
    let clock = Arc::new(AtomicU64::new(id.0 * 1_000_000));
    let lessor = lessor(Arc::clone(&clock));
    let to_spare = Arc::new(AtomicU64::new(u64::MAX));
    let spared = Arc::clone(&to_spare);
    let election_timeout = net.election_timeout.unwrap_or(ELECTION);
    let options = RaftOptions {
        cluster: CLUSTER,
        id,
        founders: ids.iter().map(|id| (*id, Member::default())).collect(),
        start: id.0 + 100,
        transport: Arc::new(Link { net: Arc::clone(net), own: id }),
        disk_pending: Arc::new(move || pending.pending()),
        leases: Arc::clone(&lessor) as Arc<dyn LeaseDesk>,
        auth,
        write_here: Arc::default(),
        version: Version::new(3, minor, 1),
        force_new_cluster: false,
        unix_time: Duration::ZERO,
        changes: ChangeRules {
            strict: true,
            learners_max: 1,
            timeout: REQUEST,
            silence_max: election_timeout,
        },
        pre_vote: true,
        heartbeat_interval: HEARTBEAT,
        election_timeout,
        request_timeout: REQUEST,
        keep: LogKeep { entries: 100, bytes: 0 },
        room: Arc::new(move || {
            looking.wait();
            Room::Enough
        }),
        to_spare: Arc::new(move || spared.load(Ordering::SeqCst)),
        stores: Arc::clone(&stores),
        snapshot_bytes_per_second: 1 << 30,
        metrics: Arc::new(Metrics::new(false)),
        slow_apply: REQUEST,
        desk: Arc::clone(&desk),
        integrity,
    };
    let (raft, handler) =
        RaftHandle::start(options, wal.clone(), store.clone(), applier).await.unwrap();
    net.handlers.lock().insert(id, handler);
    lessor.start(raft.clone(), raft.proposer(LIMITS));
    Node {
        id,
        proposer: raft.proposer(LIMITS),
        raft,
        store,
        stall,
        look,
        disk,
        wal,
        lessor,
        clock,
        home,
        stores,
        desk,
        to_spare,
        engine,
    }
}

fn lessor(clock: Arc<AtomicU64>) -> Arc<Lessor> {
    let options = LessorOptions {
        clock: Arc::new(move || Duration::from_millis(clock.load(Ordering::SeqCst))),
        election_timeout: GRACE,
        timeout: REQUEST,
    };
    Lessor::new(options, Arc::new(Metrics::new(false)))
}

pub(super) async fn put(proposer: &Proposer, key: String) {
    put_value(proposer, key, Bytes::from_static(b"v")).await;
}

pub(super) async fn put_value(proposer: &Proposer, key: String, value: Bytes) {
    let put = Put { key: key.into(), value, ..empty_put() };
    let proposed = proposer.propose(Command::Put(put), 100).await;
    proposed.expect("it is answered").outcome.expect("it is carried out");
}

fn empty_put() -> Put {
    Put {
        key: Bytes::new(),
        value: Bytes::new(),
        lease: LeaseId::NONE,
        prev_kv: false,
        ignore_value: false,
        ignore_lease: false,
    }
}
