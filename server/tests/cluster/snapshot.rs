//! Members that were away catch up: from the log while it reaches back to them, with a snapshot
//! when it does not.
//!
//! `KEELSON_LAG_WRITES` sets how many writes a member misses that catches up from the log.

use std::fs;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use keelson_api::client::Client;
use keelson_api::etcdserverpb::watch_request::RequestUnion;
use keelson_api::etcdserverpb::{
    MemberRemoveRequest, MoveLeaderRequest, RangeRequest, WatchCreateRequest, WatchRequest,
    WatchResponse,
};
use keelson_api::health::HealthCheckRequest;
use keelson_api::health::health_check_response::ServingStatus;
use rustix::process::Signal;
use tonic::{Code, Streaming};

use super::common::requests::{get, put};
use super::common::{
    Cluster, Reply, Request, Rng, START_BOUND, STEADY, Server, http_request, insist, now, poll,
    send, setting, status, within,
};
use super::integrity::{metric, store_dir};
use super::membership::{added, wait_voter};

/// Writes missed in a usual run; none of them may be gone from a log of usual settings.
const LAG_WRITES: u64 = 20_000;

/// Requests under way at once.
const AT_ONCE: usize = 64;

/// Keeps so little log, and so little in memory, that [`leave_behind`] exceeds both.
pub(super) const SHORT_LOG: &[&str] = &[
    "--snapshot-catchup-entries=100",
    "--keelson-catchup-bytes=0",
    "--keelson-wal-segment-bytes=4194304",
    "--keelson-memory-budget-bytes=67108864",
];

/// Half of [`SHORT_LOG`]'s memory is for what is not flushed yet.
const LARGE_WRITES: u64 = 700;
const LARGE_BYTES: usize = 48 << 10;

type Watching = Streaming<WatchResponse>;

/// The log line of a member whose store was replaced.
pub(super) const REPLACED: &str = "installed a snapshot";

/// What a member says, in its log too, for which nobody should wait.
const FAR_BEHIND: &str = "this member is far behind";

async fn write(client: &Client, prefix: &str, count: u64, value_bytes: usize) {
    let value = Bytes::from(vec![b'v'; value_bytes]);
    let puts = stream::iter(0..count).map(|n| {
        let (client, value) = (client.clone(), value.clone());
        async move { send(&client, &Request::Put(put(format!("{prefix}/{n}"), value))).await }
    });
    puts.buffer_unordered(AT_ONCE).for_each(|reply| async { drop(reply.unwrap()) }).await;
}

/// Segment files of a member's log; the number of the first.
fn first_segment(server: &Server) -> String {
    let names = fs::read_dir(server.data_dir.join("member/wal")).unwrap();
    let names = names.map(|name| name.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.ends_with(".wal")).min().unwrap()
}

/// Writes until the log of those who are there does not reach back to where it was.
pub(super) async fn leave_behind(client: &Client, there: &[&Server], prefix: &str) {
    let before: Vec<_> = there.iter().map(|server| first_segment(server)).collect();
    for part in 0.. {
        assert!(part < 10, "the log is never purged");
        write(client, &format!("{prefix}-{part}"), LARGE_WRITES, LARGE_BYTES).await;
        // The log is looked at once a second, after a flush. More is written only if that was not
        // enough: it would be in the snapshot, and flushed by a disk that may be slow already.
        let purged = poll(Duration::from_secs(15), || {
            let cut = |(server, before): (&&Server, &String)| first_segment(server) != *before;
            there.iter().zip(&before).all(cut).then_some(())
        });
        if purged.is_some() {
            return;
        }
    }
}

/// Watches all keys with a prefix, on a connection that has to stay.
async fn watch(client: &Client, prefix: &'static str, end: &'static str) -> Watching {
    let create = WatchCreateRequest {
        key: prefix.into(),
        range_end: end.into(),
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    // The stream of requests stays open for as long as its answers are read.
    let requests = stream::iter([request]).chain(stream::pending());
    let mut watching = client.watch().watch(requests).await.unwrap().into_inner();
    assert!(watching.message().await.unwrap().unwrap().created);
    watching
}

/// The keys of the next events.
async fn told(watching: &mut Watching, count: usize) -> Vec<String> {
    let mut keys = Vec::new();
    while keys.len() < count {
        let message = within(START_BOUND, "an event", watching.message()).await;
        let response = message.expect("the connection stays").expect("the stream goes on");
        let events = response.events.into_iter().map(|event| event.kv.unwrap().key.to_vec());
        keys.extend(events.map(|key| String::from_utf8(key).unwrap()));
    }
    keys
}

/// Puts a key, once more for as long as the answer comes too late: a member that receives a snapshot
/// answers when it has applied the put itself. How often it was put: a member that takes too long for
/// that has put nothing.
async fn put_until_told(client: &Client, key: &str) -> usize {
    let (start, mut puts) = (now(), 0);
    loop {
        match send(client, &Request::Put(put(key.to_owned(), "v"))).await {
            Ok(_) => return puts + 1,
            Err((Code::Unavailable, why)) if why.contains("request timed out") => puts += 1,
            Err((Code::Unavailable, why)) if why.contains(FAR_BEHIND) => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Err(error) => panic!("{key}: {error:?}"),
        }
        assert!(start.elapsed() < START_BOUND, "{key} is never acknowledged");
    }
}

/// Has a member lead.
async fn lead(cluster: &Cluster, number: usize) {
    let target_id = status(&cluster.servers[number]).await.header.unwrap().member_id;
    let start = now();
    loop {
        let leader = cluster.leader().await;
        if leader == number {
            return;
        }
        assert!(start.elapsed() < START_BOUND, "member {leader} keeps the lead");
        let mut maintenance = cluster.servers[leader].client().await.maintenance();
        // Who leads by now is looked at above.
        drop(maintenance.move_leader(MoveLeaderRequest { target_id }).await);
    }
}

/// Stores and transfers that are on a member's disk.
fn stores(server: &Server) -> Vec<String> {
    let names = fs::read_dir(server.data_dir.join("member")).unwrap();
    let names = names.map(|name| name.unwrap().file_name().into_string().unwrap());
    let is_store =
        |name: &String| ["store", "incoming", "outgoing"].iter().any(|word| name.starts_with(word));
    let mut names: Vec<_> = names.filter(is_store).collect();
    names.sort_unstable();
    names
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_was_away_for_a_while_catches_up_from_the_log() {
    let mut cluster = Cluster::start_with(3, &[STEADY]);
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.servers[away].kill();
    let client = cluster.servers[leader].client().await;
    write(&client, "missed", setting("KEELSON_LAG_WRITES", LAG_WRITES), 100).await;
    cluster.servers[away].launch();
    cluster.check_same_data().await;
    assert!(!cluster.servers[away].log().contains(REPLACED), "the log reached back to it");
    assert_eq!(stores(&cluster.servers[away]), ["store"]);
}

/// A paused process keeps its connections, and so does one whose store is replaced.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_arrives_under_open_connections() {
    let cluster = Cluster::start_with(3, SHORT_LOG);
    let leader = cluster.leader().await;
    let (paused, other) = (&cluster.servers[(leader + 1) % 3], &cluster.servers[(leader + 2) % 3]);
    let own_client = paused.client().await;
    send(&own_client, &Request::Put(put("before", "v"))).await.unwrap();
    let mut watching = watch(&own_client, "own-", "own.").await;
    paused.signal(Signal::STOP);
    let client = cluster.servers[leader].client().await;
    leave_behind(&client, &[&cluster.servers[leader], other], "missed").await;
    paused.signal(Signal::CONT);
    // Its clients write on meanwhile, and are told so.
    let keys: Vec<_> = (0..20).map(|n| format!("own-{n}")).collect();
    let mut puts = 0;
    for key in &keys {
        puts += put_until_told(&own_client, key).await;
    }
    cluster.check_same_data().await;
    paused.wait_log(REPLACED);
    // What was put once more is there once more.
    let mut events = told(&mut watching, puts).await;
    events.dedup();
    assert_eq!(events, keys);
    let sizes = |server: &Server| stores(server).len();
    let tidy = poll(START_BOUND, || cluster.servers.iter().all(|s| sizes(s) <= 2).then_some(()));
    assert!(tidy.is_some(), "{:?}", stores(paused));
    assert_eq!(stores(paused), ["store-1", "store-current"]);
}

/// What a member says of itself, to whom, while nobody should wait for it.
async fn check_far_behind(server: &Server, client: &Client) {
    for request in [Request::Put(put("own-refused", "v")), Request::Range(get("before"))] {
        let (code, why) = send(client, &request).await.unwrap_err();
        assert!(code == Code::Unavailable && why.contains(FAR_BEHIND), "{code:?}: {why}");
    }
    let what_is_there = RangeRequest { serializable: true, ..get("before") };
    let Reply::Range(found) = send(client, &Request::Range(what_is_there)).await.unwrap() else {
        panic!("not a range")
    };
    assert_eq!(found.kvs.len(), 1);
    let readyz = http_request(&server.endpoint(), "GET", "/readyz");
    assert!(readyz.status == 503 && readyz.body.contains(FAR_BEHIND), "{}", readyz.body);
    assert_eq!(http_request(&server.endpoint(), "GET", "/livez").status, 200, "it is at work");
    let health = client.health().check(HealthCheckRequest::default()).await.unwrap().into_inner();
    assert_eq!(health.status, i32::from(ServingStatus::NotServing));
    let errors = status(server).await.errors;
    assert!(errors.iter().any(|error| error.contains(FAR_BEHIND)), "{errors:?}");
    assert_eq!(metric(server, "keelson_far_behind"), 1.0);
}

/// A snapshot that takes longer than requests wait. Who would have to wait for it is told at once to ask
/// another member, and has written nothing; who need not wait is answered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_waits_for_a_member_that_is_far_behind() {
    let mut cluster = Cluster::prepare(3, &[SHORT_LOG, &[STEADY]].concat());
    let (slow, quick, behind) = (0, 1, 2);
    // From this one it would take minutes.
    cluster.servers[slow].flags.push("--keelson-snapshot-bytes-per-second=65536".to_owned());
    cluster.launch();
    lead(&cluster, slow).await;
    let server = &cluster.servers[behind];
    let own_client = server.client().await;
    insist(&own_client, &Request::Put(put("before", "v"))).await.unwrap();
    let mut watching = watch(&own_client, "own-", "own.").await;
    server.signal(Signal::STOP);
    let client = cluster.servers[slow].client().await;
    let there = [&cluster.servers[slow], &cluster.servers[quick]];
    leave_behind(&client, &there, "missed").await;
    server.signal(Signal::CONT);
    server.wait_log(FAR_BEHIND);
    check_far_behind(server, &own_client).await;

    lead(&cluster, quick).await;
    server.wait_log("this member has caught up");
    assert_eq!(http_request(&server.endpoint(), "GET", "/readyz").status, 200);
    assert_eq!(metric(server, "keelson_far_behind"), 0.0);
    insist(&own_client, &Request::Put(put("own-after", "v"))).await.unwrap();
    let events = told(&mut watching, 1).await;
    assert_eq!(events[0], "own-after", "what was refused was not written");
    cluster.check_same_data().await;
}

/// Who sends or receives a snapshot may die at any moment of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_survives_kills_of_both_ends() {
    let mut flags = SHORT_LOG.to_vec();
    // About two seconds for all of it.
    flags.push("--keelson-snapshot-bytes-per-second=15000000");
    flags.push(STEADY);
    let mut cluster = Cluster::start_with(3, &flags);
    let mut rng = Rng::new(setting("KEELSON_KILL_SEED", 1));
    let leader = cluster.leader().await;
    let (away, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.servers[away].kill();
    let client = cluster.servers[leader].client().await;
    let there = [&cluster.servers[leader], &cluster.servers[other]];
    leave_behind(&client, &there, "missed").await;
    let mut store = store_dir(&cluster.servers[away]);
    for round in 0..6 {
        cluster.servers[away].spawn();
        cluster.servers[away].wait_log("receiving a snapshot");
        tokio::time::sleep(Duration::from_millis(rng.below(1_500))).await;
        if round % 3 == 2 {
            // The leader: another member sends then.
            let sender = cluster.leader_among(&[leader, other]).await;
            cluster.servers[sender].kill();
            cluster.servers[sender].launch();
        }
        cluster.servers[away].kill();
        let before = std::mem::replace(&mut store, store_dir(&cluster.servers[away]));
        if store != before {
            // On a busy machine all of it was there before the kill: it has to need another one.
            let client = cluster.servers[leader].client().await;
            let there = [&cluster.servers[leader], &cluster.servers[other]];
            leave_behind(&client, &there, "missed").await;
        }
    }
    cluster.servers[away].launch();
    cluster.check_same_data().await;
    for number in [leader, away, other] {
        let client = cluster.servers[number].client().await;
        insist(&client, &Request::Put(put("after", "v"))).await.unwrap();
    }
    // Nothing of the attempts is left after the next start.
    cluster.servers[away].kill();
    cluster.servers[away].launch();
    cluster.check_same_data().await;
    let left = stores(&cluster.servers[away]);
    assert!(left.len() == 2 && left[0].starts_with("store-"), "{left:?}");
}

/// A member whose disk is gone is removed, and comes back as a new one with an empty disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_member_is_replaced() {
    let mut cluster = Cluster::start_with(3, &[SHORT_LOG, &[STEADY]].concat());
    let leader = cluster.leader().await;
    let (wiped, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let client = cluster.servers[leader].client().await;
    leave_behind(&client, &[&cluster.servers[leader], &cluster.servers[other]], "data").await;
    let id = status(&cluster.servers[wiped]).await.header.unwrap().member_id;
    cluster.servers[wiped].kill();
    fs::remove_dir_all(&cluster.servers[wiped].data_dir).unwrap();
    // It cannot come back as what it was: what it had promised is gone.
    let refused = cluster.servers[wiped].try_launch().unwrap_err();
    assert!(refused.log.contains("remove the member and add it again"), "{}", refused.log);

    let mut members = client.cluster();
    let start = now();
    while let Err(error) = members.member_remove(MemberRemoveRequest { id }).await {
        if error.code() == Code::NotFound {
            // It was made after its answer was due.
            break;
        }
        assert!(start.elapsed() < START_BOUND, "{error}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let new = added(&cluster.servers[leader], &cluster.servers[wiped], false).await;
    assert_ne!(new.id, id, "ids never return");
    fs::remove_dir_all(&cluster.servers[wiped].data_dir).ok();
    cluster.servers[wiped].flags.push("--initial-cluster-state=existing".to_owned());
    cluster.servers[wiped].launch();
    cluster.check_same_data().await;
    cluster.servers[wiped].wait_log(REPLACED);
    assert_eq!(status(&cluster.servers[wiped]).await.header.unwrap().member_id, new.id);
    // It votes: with it, the cluster bears the loss of another.
    wait_voter(&cluster, new.id).await;
    cluster.servers[other].kill();
    let client = cluster.servers[wiped].client().await;
    insist(&client, &Request::Put(put("after", "v"))).await.unwrap();
}
