//! Damage to what is on a member's disk, and data that differs: found, kept from everybody, and put
//! right, while the other members serve on.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use keelson_api::client::Client;
use keelson_api::etcdserverpb::watch_request::RequestUnion;
use keelson_api::etcdserverpb::{
    HashKvRequest, HashRequest, RangeRequest, WatchCreateRequest, WatchRequest,
};
use keelson_store::engine::{Engine, RocksEngine, RocksOptions, Table, WriteBatch};
use tokio::task::JoinHandle;
use tonic::Code;

use super::common::requests::{all, get, put};
use super::common::{
    Cluster, Kind, Reply, Request, START_BOUND, STEADY, Server, http_request, now, poll, send,
    status, within,
};
use super::membership::{END_BOUND, removed};

/// What is promised: found, and healed, in this time.
const FOUND_WITHIN: Duration = Duration::from_secs(60);

/// Long enough for a small store to be healed, on a busy machine.
const HEALED_WITHIN: Duration = START_BOUND;

const KEYS: usize = 400;

/// A copy of the store takes some seconds, so that a quarantine can be looked at.
const SLOW_HEALING: &str = "--keelson-snapshot-bytes-per-second=100000";

const QUARANTINED: &str = "is quarantined until it is repaired";
const HEALED: &str = "repair complete: this member is serving again";

/// A start waits for its comparison for 3 s only.
const COMPARED_LATER: &str = "the initial hash check continues in the background";

fn key(number: usize) -> String {
    format!("key-{number:04}")
}

/// Hard to compress, and told by its key.
fn value(number: usize) -> Vec<u8> {
    let mut state = number as u64 + 1;
    let byte = |_| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        state.to_be_bytes()[0]
    };
    (0..1_000).map(byte).collect()
}

async fn fill(client: &Client) {
    let puts = stream::iter(0..KEYS)
        .map(|n| async move { send(client, &Request::Put(put(key(n), value(n)))).await });
    let mut put = Box::pin(puts.buffer_unordered(32));
    while let Some(reply) = put.next().await {
        reply.unwrap();
    }
}

/// A cluster whose members all have their data in tables on disk.
async fn filled(members: usize, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::start_with(members, &[flags, &[STEADY]].concat());
    fill(&cluster.servers[0].client().await).await;
    cluster.check_same_data().await;
    for server in &mut cluster.servers {
        // A clean stop leaves nothing to replay.
        assert!(server.terminate(START_BOUND).is_some_and(|status| status.success()));
        server.launch();
    }
    cluster.check_same_data().await;
    cluster
}

/// The folder of the store that counts.
pub(super) fn store_dir(server: &Server) -> PathBuf {
    let member = server.data_dir.join("member");
    match fs::read_to_string(member.join("store-current")) {
        Ok(text) => member.join(format!("store-{}", text.split(' ').nth(2).unwrap())),
        Err(_) => member.join("store"),
    }
}

/// The largest table, which holds the values.
fn table(server: &Server) -> PathBuf {
    let files = fs::read_dir(store_dir(server)).unwrap().map(|file| file.unwrap().path());
    let tables = files.filter(|path| path.extension().is_some_and(|ext| ext == "sst"));
    tables.max_by_key(|path| fs::metadata(path).unwrap().len()).expect("there are tables")
}

/// Changes one byte of a table, somewhere in its data.
pub(super) fn flip(table: &Path) {
    let mut bytes = fs::read(table).unwrap();
    let at = bytes.len() / 3;
    bytes[at] ^= 0x10;
    // In its place, as a disk would do it.
    use std::os::unix::fs::FileExt;
    let file = fs::OpenOptions::new().write(true).open(table).unwrap();
    file.write_all_at(&bytes[at..=at], at as u64).unwrap();
}

pub(super) fn metric(server: &Server, name: &str) -> f64 {
    let page = http_request(&server.endpoint(), "GET", "/metrics").body;
    let line = page.lines().find(|line| line.starts_with(&format!("{name} ")));
    line.unwrap_or_else(|| panic!("no {name}")).rsplit(' ').next().unwrap().parse().unwrap()
}

/// Waits until the files have been read as they were written.
fn wait_scrubbed(server: &Server) {
    let scrubbed = || (metric(server, "keelson_integrity_passes_total") >= 1.0).then_some(());
    assert!(poll(FOUND_WITHIN, scrubbed).is_some(), "{}", server.log_tail());
}

fn wait_for(server: &Server, text: &str, bound: Duration) {
    let found = poll(bound, || server.log().contains(text).then_some(()));
    assert!(found.is_some(), "{text:?} is not in the log:\n{}", server.log_tail());
}

/// What one member's clients were told.
#[derive(Default)]
struct Told {
    answered: AtomicU64,
    refused: AtomicU64,
}

/// Clients that read all the time: what they are told must be right, and some may be told nothing.
struct Readers {
    stop: Arc<AtomicBool>,
    told: Vec<Arc<Told>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Readers {
    /// One for each member. `may_refuse` is the member that may be quarantined; the others are
    /// written to as well.
    async fn start(cluster: &Cluster, may_refuse: usize) -> Self {
        let stop = Arc::<AtomicBool>::default();
        let (mut told, mut tasks) = (Vec::new(), Vec::new());
        for (number, server) in cluster.servers.iter().enumerate() {
            let one = Arc::<Told>::default();
            told.push(Arc::clone(&one));
            let (client, stop) = (server.client().await, Arc::clone(&stop));
            tasks.push(tokio::spawn(async move {
                let mut turn = 0;
                while !stop.load(Ordering::SeqCst) {
                    turn += 1;
                    read(&client, number, turn, number == may_refuse, &one).await;
                    if number != may_refuse && turn % 5 == 0 {
                        let put = put(format!("more-{number}-{turn}"), "v");
                        send(&client, &Request::Put(put)).await.expect("the others serve on");
                    }
                    tokio::time::sleep(Duration::from_millis(3)).await;
                }
            }));
        }
        Self { stop, told, tasks }
    }

    fn answered(&self) -> Vec<u64> {
        self.told.iter().map(|told| told.answered.load(Ordering::SeqCst)).collect()
    }

    fn refused(&self, number: usize) -> u64 {
        self.told[number].refused.load(Ordering::SeqCst)
    }

    /// Waits until one has been answered once more.
    fn wait_answered(&self, number: usize) {
        let before = self.answered()[number];
        let more = poll(START_BOUND, || (self.answered()[number] > before).then_some(()));
        assert!(more.is_some(), "member {number} answers nobody");
    }

    async fn finish(self) {
        self.stop.store(true, Ordering::SeqCst);
        for task in self.tasks {
            within(START_BOUND, "a reader's end", task).await.expect("nobody was told lies");
        }
    }
}

async fn read(client: &Client, number: usize, turn: usize, may_refuse: bool, told: &Told) {
    let n = turn * 7 % KEYS;
    let range = RangeRequest { serializable: turn.is_multiple_of(2), ..get(key(n)) };
    match send(client, &Request::Range(range)).await {
        Ok(Reply::Range(found)) => {
            assert_eq!(found.kvs.len(), 1, "{} is gone", key(n));
            assert_eq!(found.kvs[0].value, value(n), "{} is wrong", key(n));
            told.answered.fetch_add(1, Ordering::SeqCst);
        }
        Ok(other) => panic!("{other:?}"),
        Err(error) => {
            assert!(may_refuse, "member {number} does not serve: {error:?}");
            told.refused.fetch_add(1, Ordering::SeqCst);
        }
    }
}

/// Everything that was written is there, on the member that has healed as well.
async fn check_all_there(server: &Server) {
    let client = server.client().await;
    for serializable in [false, true] {
        let range = RangeRequest { serializable, ..all() };
        let Reply::Range(found) = send(&client, &Request::Range(range)).await.unwrap() else {
            panic!("not a range")
        };
        let ours = found.kvs.iter().filter(|kv| kv.key.starts_with(b"key-"));
        for (n, kv) in ours.clone().enumerate() {
            assert_eq!((kv.key.as_ref(), kv.value.as_ref()), (key(n).as_bytes(), &value(n)[..]));
        }
        assert_eq!(ours.count(), KEYS);
    }
}

/// What a quarantined member says, to whom.
async fn check_quarantined(server: &Server) {
    let readyz = http_request(&server.endpoint(), "GET", "/readyz");
    assert_eq!(readyz.status, 503, "{}", readyz.body);
    assert!(readyz.body.contains("[-]data_corruption failed"), "{}", readyz.body);
    assert!(readyz.body.contains("quarantined"), "{}", readyz.body);
    assert_eq!(http_request(&server.endpoint(), "GET", "/health").status, 503);
    assert_eq!(http_request(&server.endpoint(), "GET", "/livez").status, 200, "it is at work");
    assert_eq!(metric(server, "keelson_integrity_quarantined"), 1.0);
    let client = server.client().await;
    let range = RangeRequest { serializable: true, ..all() };
    for request in [Request::Range(range), Request::Put(put("x", "y"))] {
        let refused = send(&client, &request).await.unwrap_err();
        assert_eq!(refused.0, Code::Unavailable, "{refused:?}");
        assert!(refused.1.contains("quarantined"), "{refused:?}");
    }
    let mut maintenance = client.maintenance();
    let hash = maintenance.hash_kv(HashKvRequest { revision: 0 }).await.unwrap_err();
    assert_eq!(hash.code(), Code::Unavailable);
}

/// A byte changes in a member's table while the cluster serves.
async fn a_flip_is_found_and_healed(leads: bool) {
    let cluster = filled(3, &[SLOW_HEALING]).await;
    cluster.servers.iter().for_each(wait_scrubbed);
    let leader = cluster.leader().await;
    let victim = if leads { leader } else { (leader + 1) % 3 };
    let server = &cluster.servers[victim];
    let readers = Readers::start(&cluster, victim).await;
    let create =
        WatchCreateRequest { key: "key-".into(), range_end: "key.".into(), ..Default::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = stream::iter([request]).chain(stream::pending());
    let watcher = server.client().await;
    let mut watching = watcher.watch().watch(requests).await.unwrap().into_inner();
    assert!(watching.message().await.unwrap().unwrap().created);

    let table = table(server);
    readers.wait_answered(victim);
    flip(&table);
    wait_for(server, QUARANTINED, FOUND_WITHIN);
    check_quarantined(server).await;
    for other in (0..3).filter(|other| *other != victim) {
        readers.wait_answered(other);
    }
    let ended = within(START_BOUND, "the end of the watch", watching.message()).await;
    assert_eq!(ended.unwrap_err().code(), Code::Unavailable);
    wait_for(server, HEALED, HEALED_WITHIN);

    assert!(readers.refused(victim) > 0, "nobody met the quarantine");
    (0..3).for_each(|number| readers.wait_answered(number));
    readers.finish().await;
    cluster.check_same_data().await;
    check_all_there(server).await;
    assert_ne!(table.parent().unwrap(), store_dir(server), "it has another store");
    let kept = server.data_dir.join("member/replaced/CURRENT");
    poll(START_BOUND, || kept.exists().then_some(())).expect("the replaced store is kept");
    assert_eq!(metric(server, "keelson_integrity_quarantined"), 0.0);
    assert_eq!(metric(server, "keelson_integrity_heals_total"), 1.0);
    assert_eq!(http_request(&server.endpoint(), "GET", "/readyz").status, 200);
    for (number, other) in cluster.servers.iter().enumerate().filter(|(n, _)| *n != victim) {
        assert!(!other.log().contains(QUARANTINED), "member {number} was sound");
    }
    // The last word of each of the members is the same.
    let mut hashes = Vec::new();
    for server in &cluster.servers {
        let mut maintenance = server.client().await.maintenance();
        hashes.push(maintenance.hash(HashRequest {}).await.unwrap().into_inner().hash);
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flip_on_a_followers_disk_is_found_and_healed() {
    a_flip_is_found_and_healed(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flip_on_the_leaders_disk_is_found_and_healed() {
    a_flip_is_found_and_healed(true).await;
}

/// Damage that is done while the process is away; and one that goes so far that the store does not
/// open; and a quarantine that is cut short by the end of the process.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_done_to_a_stopped_member_is_healed_by_its_start() {
    let mut cluster = filled(3, &[]).await;
    let leader = cluster.leader().await;
    let victim = (leader + 1) % 3;
    wait_scrubbed(&cluster.servers[victim]);
    cluster.servers[victim].terminate(START_BOUND).unwrap();
    flip(&table(&cluster.servers[victim]));
    let client = cluster.servers[leader].client().await;
    send(&client, &Request::Put(put("missed", "v"))).await.unwrap();
    cluster.servers[victim].launch();
    wait_for(&cluster.servers[victim], HEALED, FOUND_WITHIN + HEALED_WITHIN);
    cluster.check_same_data().await;
    check_all_there(&cluster.servers[victim]).await;

    // Now nothing can be read of it.
    let server = &mut cluster.servers[victim];
    server.terminate(START_BOUND).unwrap();
    let tables = fs::read_dir(store_dir(server)).unwrap().map(|file| file.unwrap().path());
    for table in tables.filter(|path| path.extension().is_some_and(|ext| ext == "sst")) {
        fs::write(&table, vec![0; usize::try_from(fs::metadata(&table).unwrap().len()).unwrap()])
            .unwrap();
    }
    server.launch();
    wait_for(server, HEALED, HEALED_WITHIN);
    cluster.check_same_data().await;
    check_all_there(&cluster.servers[victim]).await;

    // A marker alone has the member start with another one's store.
    let server = &mut cluster.servers[victim];
    server.kill();
    let marker = server.data_dir.join("member/quarantine");
    fs::write(&marker, "whatever is left of it").unwrap();
    let before = store_dir(server);
    server.launch();
    wait_for(server, HEALED, HEALED_WITHIN);
    assert!(!marker.exists());
    assert_ne!(store_dir(server), before);
    poll(START_BOUND, || (!before.exists()).then_some(())).expect("the old store is moved");
    assert!(server.data_dir.join("member/replaced/CURRENT").exists());
    cluster.check_same_data().await;
    check_all_there(&cluster.servers[victim]).await;
    assert!(cluster.servers[victim].log().contains("ready to serve"));
}

/// So little log that it does not go back to the beginning for long.
const SHORT_LOG: &[&str] = &[
    "--snapshot-catchup-entries=1",
    "--keelson-catchup-bytes=0",
    "--keelson-wal-segment-bytes=4194304",
    STEADY,
];

/// The folder of a store is lost, and then a sector of one. Who has been removed meanwhile gets no other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_is_lost_is_healed_by_the_start() {
    let mut cluster = Cluster::start_with(3, SHORT_LOG);
    let client = cluster.servers[0].client().await;
    fill(&client).await;
    for _ in 0..60 {
        send(&client, &Request::Put(put("large", vec![7_u8; 100_000]))).await.unwrap();
    }
    cluster.check_same_data().await;
    let victim = (cluster.leader().await + 1) % 3;
    let server = &mut cluster.servers[victim];
    // A clean stop flushes the store, and then the log drops what it need not keep.
    server.terminate(START_BOUND).unwrap();
    server.launch();
    let first = server.data_dir.join("member/wal/0000000000000001-0000000000000000.wal");
    let purged = poll(START_BOUND, || (!first.exists()).then_some(()));
    assert!(purged.is_some(), "the log goes back to the beginning: {}", server.log_tail());
    server.kill();
    fs::remove_dir_all(store_dir(server)).unwrap();
    server.launch();
    wait_for(server, HEALED, HEALED_WITHIN);
    cluster.check_same_data().await;

    let server = &mut cluster.servers[victim];
    let id = status(server).await.header.unwrap().member_id;
    server.kill();
    let current = store_dir(server).join("CURRENT");
    fs::remove_file(&current).unwrap();
    // Reading from a process's memory at 0 fails as a bad sector does.
    std::os::unix::fs::symlink("/proc/self/mem", &current).unwrap();
    server.launch();
    wait_for(server, HEALED, HEALED_WITHIN);
    cluster.check_same_data().await;
    check_all_there(&cluster.servers[victim]).await;

    cluster.servers[victim].kill();
    fs::write(cluster.servers[victim].data_dir.join("member/quarantine"), "").unwrap();
    removed(&cluster.servers[(victim + 1) % 3], id).await;
    cluster.servers[victim].spawn();
    let ended = cluster.servers[victim].wait_end(END_BOUND).expect("it ends by itself");
    assert!(ended.success() && cluster.servers[victim].log().contains("permanently removed"));
}

/// A value that every checksum vouches for, and that nobody has written.
fn plant_divergence(server: &Server) {
    let options = RocksOptions { memtable_bytes: 4 << 20, block_cache_bytes: 4 << 20 };
    let engine = RocksEngine::open(&store_dir(server), &options).unwrap();
    let key = key(17);
    let found = engine.snapshot().get(Table::Current, key.as_bytes()).unwrap();
    let mut record = found.expect("the key is there").to_vec();
    // The value is what a record ends with.
    *record.last_mut().unwrap() ^= 1;
    let mut batch = WriteBatch::default();
    batch.put(Table::Current, key.as_bytes(), &record);
    engine.write(&batch).unwrap();
    engine.flush().unwrap();
}

/// Data that differs though no byte is damaged: the member that has it is told by its start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_that_differs_is_found_before_it_is_served() {
    let mut cluster = filled(3, &[SLOW_HEALING]).await;
    let leader = cluster.leader().await;
    let victim = (leader + 1) % 3;
    let mut tries = 0..5;
    loop {
        cluster.servers[victim].terminate(START_BOUND).unwrap();
        plant_divergence(&cluster.servers[victim]);
        cluster.servers[victim].launch();
        if !cluster.servers[victim].log().contains(COMPARED_LATER) {
            break;
        }
        // It may get no CPU for so long, but not each time.
        assert!(tries.next().is_some(), "it never compares in time");
        wait_for(&cluster.servers[victim], HEALED, HEALED_WITHIN);
    }
    let server = &cluster.servers[victim];
    // It serves now: but not this.
    assert!(server.log().contains("differs from the majority's"), "{}", server.log_tail());
    let refused = Arc::new(AtomicU64::new(0));
    let client = server.client().await;
    let read = Request::Range(RangeRequest { serializable: true, ..get(key(17)) });
    let start = now();
    loop {
        match send(&client, &read).await {
            Ok(Reply::Range(found)) => {
                assert_eq!(found.kvs[0].value, value(17), "what nobody wrote was served");
                break;
            }
            Ok(other) => panic!("{other:?}"),
            Err(error) => {
                assert_eq!(error.0, Code::Unavailable, "{error:?}");
                refused.fetch_add(1, Ordering::SeqCst);
            }
        }
        assert!(start.elapsed() < HEALED_WITHIN, "{}", server.log_tail());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(refused.load(Ordering::SeqCst) > 0, "it was quarantined");
    wait_for(server, HEALED, HEALED_WITHIN);
    cluster.check_same_data().await;
    check_all_there(&cluster.servers[victim]).await;
}

/// Who is alone cannot heal, and serves nobody; nor does its next start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_member_that_is_damaged_serves_nobody_and_says_why() {
    let mut server = Server::start(Kind::subject());
    fill(&server.client().await).await;
    server.terminate(START_BOUND).unwrap();
    server.launch();
    wait_scrubbed(&server);
    let table = table(&server);
    flip(&table);
    wait_for(&server, QUARANTINED, FOUND_WITHIN);
    check_quarantined(&server).await;
    wait_for(&server, "restore it from a backup", START_BOUND);
    // What the next start goes by.
    let marker = server.data_dir.join("member/quarantine");
    poll(START_BOUND, || marker.exists().then_some(())).expect("the finding is written down");
    server.kill();
    let refused = server.try_launch().unwrap_err();
    assert!(refused.status.is_some_and(|status| !status.success()), "{}", refused.log);
    for word in ["corrupt", table.file_name().unwrap().to_str().unwrap(), "snapshot restore"] {
        assert!(refused.log.contains(word), "{word:?} is not in {}", refused.log);
    }
}

/// A sealed segment of the log: the store has what was in it, so it just goes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_segment_of_the_log_is_dropped() {
    let mut server = Server::start_with(Kind::subject(), &["--keelson-wal-segment-bytes=4194304"]);
    let client = server.client().await;
    let large = vec![7_u8; 100_000];
    for n in 0..120 {
        send(&client, &Request::Put(put(format!("large-{n}"), large.clone()))).await.unwrap();
    }
    let segments = || {
        let names = fs::read_dir(server.data_dir.join("member/wal")).unwrap();
        let mut paths: Vec<_> = names.map(|name| name.unwrap().path()).collect();
        paths.retain(|path| path.extension().is_some_and(|ext| ext == "wal"));
        paths.sort_unstable();
        paths
    };
    let before = segments();
    assert!(before.len() > 2, "{before:?}");
    flip(&before[1]);
    wait_for(&server, "a WAL segment is corrupt", FOUND_WITHIN);
    wait_for(&server, "purged the corrupt WAL segment", HEALED_WITHIN);
    assert!(!server.log().contains(QUARANTINED));
    send(&client, &Request::Put(put("after", "v"))).await.unwrap();
    // The next start reads the whole log, and would refuse.
    server.kill();
    server.launch();
    let client = server.client().await;
    let Reply::Range(found) = send(&client, &Request::Range(all())).await.unwrap() else {
        panic!("not a range")
    };
    assert_eq!(found.kvs.len(), 121);
    // Without the store nobody here knows what the log has dropped.
    server.kill();
    fs::remove_dir_all(store_dir(&server)).unwrap();
    let refused = server.try_launch().unwrap_err();
    for words in ["is empty, but the WAL is purged up to entry", "snapshot restore"] {
        assert!(refused.log.contains(words), "{words:?} is not in {}", refused.log);
    }
}
