//! Watches across faults: whatever becomes of members, whoever goes on where it was is told
//! everything once and in order, or that it is gone. Names begin with the known way to be wrong.
//!
//! `KEELSON_CLUSTER_ROUNDS` sets how often the faults go round, `KEELSON_KILL_SEED` another course.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use keelson_api::client::Client;
use keelson_api::etcdserverpb::watch_request::RequestUnion;
use keelson_api::etcdserverpb::{
    LeaseGrantRequest, LeaseRevokeRequest, PutRequest, WatchCreateRequest, WatchProgressRequest,
    WatchRequest, WatchResponse,
};
use rustix::process::Signal;
use tokio::sync::mpsc;
use tonic::Streaming;

use super::book::{Book, Told, Wanted};
use super::common::requests::{compact, delete, get, put, range};
use super::common::{Cluster, Reply, Request, START_BOUND, STEADY, insist, send, setting, within};
use super::follow::Watching;
use super::lease::{TTL, renewing};
use super::scene::{ALL, DEAF, PROGRESS, Scene, check_proved, with_link};
use super::snapshot::{REPLACED, SHORT_LOG, leave_behind};

/// Requests of all writers together that are enough to tell watchers of.
const ENOUGH: u64 = 400;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_goes_on_where_it_was_misses_nothing_whoever_dies() {
    let mut scene = Scene::of(Cluster::start_with(3, &[PROGRESS]));
    scene.follow();
    for _ in 0..setting("KEELSON_CLUSTER_ROUNDS", 1) {
        let load = scene.load(3).await;
        scene.work().await;
        let leader = scene.cluster.leader().await;
        scene.cluster.servers[leader].kill();
        scene.work().await;
        scene.cluster.servers[leader].launch();
        let leader = scene.cluster.leader().await;
        let paused = (leader + 1) % 3;
        scene.compact(leader).await;
        scene.cluster.servers[paused].signal(Signal::STOP);
        scene.work().await;
        scene.compact(leader).await;
        scene.cluster.servers[paused].signal(Signal::CONT);
        scene.work().await;
        scene.cluster.kill();
        scene.cluster.launch();
        scene.work().await;
        load.does(ENOUGH).await;
        load.stop();
        load.join().await;
        scene.compact(paused).await;
    }
    let proved = scene.finish().await;
    check_proved(&proved);
    for (follower, _) in &proved {
        // All members were killed at least once.
        assert!(follower.streams > 1, "{}", follower.name);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn w4_a_member_that_was_cut_off_until_its_snapshot_repeats_and_loses_nothing() {
    let flags = [SHORT_LOG, &[PROGRESS]].concat();
    let (cluster, link) = with_link(&flags).await;
    let mut scene = Scene::of(cluster);
    scene.follow();
    let load = scene.load(DEAF).await;
    scene.work().await;
    scene.compact(1).await;
    // A member that answers this has applied the compaction: what it misses from here on is not gone.
    let deaf = scene.cluster.servers[DEAF].client().await;
    insist(&deaf, &Request::Range(get("key-00"))).await.unwrap();
    link.cut();
    scene.work().await;
    load.does(ENOUGH).await;
    load.stop();
    load.join().await;
    // What it missed lies in other keys, but for the first of it.
    let client = scene.cluster.servers[0].client().await;
    let there = [&scene.cluster.servers[0], &scene.cluster.servers[1]];
    leave_behind(&client, &there, "other").await;
    let load = scene.load(DEAF).await;
    scene.work().await;
    link.heal();
    scene.cluster.servers[DEAF].wait_log(REPLACED);
    scene.work().await;
    load.stop();
    load.join().await;
    let proved = scene.finish().await;
    check_proved(&proved);
    let loyal = format!("loyal of m{DEAF}");
    let (loyal, proved) = proved.iter().find(|(follower, _)| follower.name == loyal).unwrap();
    assert_eq!(loyal.streams, 1, "its connection has outlived all of it");
    assert_eq!(proved.compacted, 0, "and nothing that it wanted was gone");
}

/// A stream with one watch, read by hand.
struct Hand {
    requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    watching: Watching,
}

impl Hand {
    async fn open(client: &Client, wanted: Wanted, start: i64) -> Self {
        let (requests, mut asked) = mpsc::channel(100);
        let create = WatchCreateRequest {
            key: wanted.key.into(),
            range_end: wanted.end.into(),
            prev_kv: wanted.prev_kv,
            start_revision: start,
            ..WatchCreateRequest::default()
        };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        requests.try_send(create).unwrap();
        let asked = futures_util::stream::poll_fn(move |cx| asked.poll_recv(cx));
        let responses = client.watch().watch(asked).await.unwrap().into_inner();
        let mut hand = Self { requests, responses, watching: Watching::new(wanted, start) };
        assert!(hand.next().await.created);
        hand
    }

    async fn next(&mut self) -> WatchResponse {
        let next = within(START_BOUND, "a response", self.responses.message()).await;
        next.expect("the connection stays").expect("the stream goes on")
    }

    fn ask_progress(&self) {
        let ask = RequestUnion::ProgressRequest(WatchProgressRequest {});
        self.requests.try_send(WatchRequest { request_union: Some(ask) }).unwrap();
    }

    /// Asks for a watch from what is no revision. Its refusal comes after all that was asked before has
    /// been looked at.
    async fn expect_refusal(&mut self) {
        let create =
            WatchCreateRequest { start_revision: -1, key: "key-".into(), ..<_>::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        self.requests.try_send(create).unwrap();
        let refused = self.next().await;
        assert!(refused.created && refused.canceled && refused.watch_id == -1, "{refused:?}");
    }

    /// Reads until a revision has been told, or the watch has ended for want of what is gone.
    async fn until(&mut self, last: i64, compacted: i64) {
        loop {
            let response = self.next().await;
            let revision = response.header.unwrap().revision;
            if response.canceled {
                let revision = response.compact_revision;
                self.watching.told.push(Told::Compacted { revision, compacted });
                return;
            }
            let Some(event) = response.events.last() else {
                panic!("nobody asked for {response:?}");
            };
            let reached = event.kv.as_ref().unwrap().mod_revision;
            let events = response.events;
            self.watching.told.push(Told::Events { revision, events, compacted });
            if reached >= last {
                return;
            }
        }
    }
}

/// More than a member's memory of events and all buffers to its client hold.
const SLOW_WRITES: usize = 1400;
const SLOW_BYTES: usize = 6 << 10;
const SLOW_FLAGS: &[&str] = &["--keelson-memory-budget-bytes=67108864", STEADY];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn w5_a_slow_reader_is_told_everything_or_what_is_gone() {
    let cluster = Cluster::start_with(3, SLOW_FLAGS);
    let clients = cluster.clients().await;
    let mut book = Book::new();
    // Two at each member that read nothing meanwhile: one is overtaken by a compaction.
    let mut slow = Vec::new();
    for client in &clients {
        slow.push((Hand::open(client, ALL, 1).await, Hand::open(client, ALL, 1).await));
    }
    let value = Bytes::from(vec![b'v'; SLOW_BYTES]);
    let writes = futures_util::stream::iter(0..SLOW_WRITES).map(|number| {
        let (client, value) = (clients[number % 3].clone(), value.clone());
        let key = format!("key-{:02}", number % 7);
        let request = match number % 5 {
            4 => Request::Delete(delete(key)),
            _ => Request::Put(put(key, value)),
        };
        async move { send(&client, &request).await.unwrap().header().revision }
    });
    writes.buffer_unordered(32).for_each(|_| async {}).await;
    let last = Request::Put(put("key-00", "last"));
    let last = send(&clients[0], &last).await.unwrap().header().revision;
    book.read(&clients[0]).await;
    cluster.check_same_data().await;
    for (reader, _) in &mut slow {
        reader.until(last, 0).await;
        book.check("a slow reader", &ALL, 1, &reader.watching.told);
    }
    let compacted = last - 20;
    send(&clients[0], &Request::Compact(compact(compacted))).await.unwrap();
    cluster.check_same_data().await;
    for (number, (_, reader)) in slow.iter_mut().enumerate() {
        reader.until(last, compacted).await;
        let Some(Told::Compacted { revision, .. }) = reader.watching.told.last() else {
            panic!("m{number}: what it was told at last was compacted away")
        };
        assert_eq!(*revision, compacted);
        // It goes on there, on the same stream, and hears of progress again.
        let create = WatchCreateRequest {
            key: ALL.key.into(),
            range_end: ALL.end.into(),
            prev_kv: true,
            start_revision: compacted,
            ..WatchCreateRequest::default()
        };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        reader.requests.try_send(create).unwrap();
        assert!(reader.next().await.created);
        reader.until(last, compacted).await;
        reader.ask_progress();
        let progress = reader.next().await;
        assert_eq!((progress.watch_id, progress.events.len()), (-1, 0));
        reader.watching.told.push(Told::Progress(progress.header.unwrap().revision));
        let proved = book.check(&format!("m{number}"), &ALL, 1, &reader.watching.told);
        assert!(proved.compacted == 1 && proved.progress == 1, "{proved:?}");
    }
}

/// Some of what is asked for lies in the future of all members, some only in that of one that lags.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn w8_a_watch_from_the_future_begins_there_on_every_member() {
    let (cluster, link) = with_link(&[PROGRESS]).await;
    let clients = cluster.clients().await;
    let mut book = Book::new();
    let write = async |key: u64| {
        let put = Request::Put(put(format!("key-{:02}", key % 3), key.to_string()));
        send(&clients[0], &put).await.unwrap().header().revision
    };
    let mut revision = 0;
    for key in 0..10 {
        revision = write(key).await;
    }
    cluster.check_same_data().await;
    link.cut();
    for key in 0..10 {
        revision = write(key).await;
    }
    let mut hands = Vec::new();
    for (number, client) in clients.iter().enumerate() {
        for start in [revision - 5, revision, revision + 1, revision + 5] {
            let mut hand = Hand::open(client, ALL, start).await;
            if start > revision + 1 || number == DEAF {
                // It has not begun, so that there is no progress to speak of.
                hand.ask_progress();
                hand.expect_refusal().await;
            }
            hands.push((number, hand));
        }
    }
    for key in 0..3 {
        revision = write(key).await;
    }
    link.heal();
    for key in 0..10 {
        revision = write(key).await;
    }
    book.read(&clients[0]).await;
    for (number, hand) in &mut hands {
        hand.until(revision, 0).await;
        let start = hand.watching.first;
        let proved =
            book.check(&format!("m{number} from {start}"), &ALL, start, &hand.watching.told);
        assert!(proved.events >= 9, "{proved:?}");
    }
    // What is no revision is refused, and the stream goes on.
    for (_, hand) in &mut hands {
        hand.expect_refusal().await;
    }
}

/// A lease takes several keys with it at one revision; wherever somebody goes on, that revision is
/// told whole or not at all.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn w10_what_a_lease_took_at_once_is_told_at_once() {
    let mut cluster = Cluster::start_with(3, &[STEADY]);
    let mut book = Book::new();
    let clients = cluster.clients().await;
    let mut live = Vec::new();
    for client in &clients {
        live.push(Hand::open(client, ALL, 1).await);
    }
    for (id, ttl) in [(1, 600), (2, TTL)] {
        clients[0].lease().lease_grant(LeaseGrantRequest { id, ttl }).await.unwrap();
        // The one that runs out must live until all keys hang on it.
        let renewing = (ttl == TTL).then(|| renewing(clients[2].clone(), id));
        for key in 0..6 {
            // Not in the order of the keys.
            let key = format!("key-{:02}", key * 5 % 6);
            let put = PutRequest { lease: id, ..put(key, format!("of lease {id}")) };
            send(&clients[1], &Request::Put(put)).await.unwrap();
        }
        let Some(renewing) = renewing else {
            clients[2].lease().lease_revoke(LeaseRevokeRequest { id }).await.unwrap();
            continue;
        };
        renewing.abort();
        let gone = async {
            while live_keys(&clients[0]).await > 0 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        within(START_BOUND, "the end of a lease", gone).await;
    }
    let last = Request::Put(put("key-02", "last"));
    let last = send(&clients[0], &last).await.unwrap().header().revision;
    book.read(&clients[0]).await;
    // Told while it happened, then from memory, then, after a restart, from the table.
    for hand in &mut live {
        hand.until(last, 0).await;
        check_whole(&book, hand, last);
    }
    drop(live);
    for restarted in [false, true] {
        if restarted {
            cluster.kill();
            cluster.launch();
        }
        for client in cluster.clients().await {
            for start in 1..=last {
                let mut hand = Hand::open(&client, ALL, start).await;
                hand.until(last, 0).await;
                check_whole(&book, &hand, last);
            }
        }
    }
}

async fn live_keys(client: &Client) -> usize {
    let request = Request::Range(range(ALL.key, ALL.end));
    let Ok(Reply::Range(found)) = insist(client, &request).await else {
        panic!("the keys are not readable");
    };
    found.kvs.len()
}

fn check_whole(book: &Book, hand: &Hand, last: i64) {
    let start = hand.watching.first;
    book.check(&format!("from {start}"), &ALL, start, &hand.watching.told);
    let mut sizes: BTreeMap<i64, usize> = BTreeMap::new();
    for told in &hand.watching.told {
        let Told::Events { events, .. } = told else { panic!("{told:?}") };
        for event in events {
            *sizes.entry(event.kv.as_ref().unwrap().mod_revision).or_default() += 1;
        }
    }
    // Six puts and one end of each lease, and one put.
    assert_eq!(last, 1 + 7 + 7 + 1);
    for (revision, size) in sizes {
        assert_eq!(size, if [8, 15].contains(&revision) { 6 } else { 1 }, "{revision}");
    }
}
