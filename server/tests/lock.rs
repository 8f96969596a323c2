//! Locks and elections, beside real etcd: the same keys, answers and errors, and what etcd does not
//! promise: whoever waits learns of its own lease's end, and leaves no place behind.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test may panic and tell")]

use std::process::{Command, Stdio};
use std::time::Duration;

use crate::common;
use common::requests::{put, range};
use common::{Kind, Reply, Request, START_BOUND, Server, etcd_program, patient, send, within};
use keelson_api::client::Client;
use keelson_api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest};
use keelson_api::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use keelson_api::v3lockpb::{LockRequest, UnlockRequest};
use tonic::Status;

/// Longest wait for something that must come.
const BOUND: Duration = START_BOUND;

fn both() -> [Server; 2] {
    [Server::start(Kind::subject()), Server::etcd()]
}

async fn grant(client: &Client, id: i64) -> i64 {
    let granted = client.lease().lease_grant(LeaseGrantRequest { id, ttl: 600 }).await;
    granted.unwrap().into_inner().id
}

async fn revoke(client: &Client, id: i64) {
    client.lease().lease_revoke(LeaseRevokeRequest { id }).await.unwrap();
}

fn lock(client: &Client, lease: i64) -> tokio::task::JoinHandle<Result<String, Status>> {
    let mut locks = client.lock();
    tokio::spawn(async move {
        let request = LockRequest { name: "lock".into(), lease };
        let locked = locks.lock(request).await?.into_inner();
        assert!(locked.header.unwrap().revision > 1);
        Ok(String::from_utf8(locked.key.to_vec()).unwrap())
    })
}

async fn unlock(client: &Client, key: &str) {
    let key = key.to_owned().into();
    client.lock().unlock(UnlockRequest { key }).await.unwrap();
}

/// The keys of the queue, oldest first.
async fn queue(client: &Client) -> Vec<String> {
    let Ok(Reply::Range(found)) = send(client, &Request::Range(range("lock/", "lock0"))).await
    else {
        panic!("the queue is not readable");
    };
    let mut kvs = found.kvs;
    kvs.sort_by_key(|kv| kv.create_revision);
    kvs.into_iter().map(|kv| String::from_utf8(kv.key.to_vec()).unwrap()).collect()
}

/// Waits until so many are in the queue.
async fn queued(client: &Client, count: usize) {
    let waiting = async {
        while queue(client).await.len() != count {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    within(BOUND, "the queue's length", waiting).await;
}

#[tokio::test]
async fn a_lock_goes_from_hand_to_hand() {
    for server in both() {
        let client = server.client().await;
        for id in [10, 11, 12] {
            grant(&client, id).await;
        }
        assert_eq!(lock(&client, 10).await.unwrap().unwrap(), "lock/a");
        assert_eq!(lock(&client, 10).await.unwrap().unwrap(), "lock/a", "whoever has it has it");
        let second = lock(&client, 11);
        queued(&client, 2).await;
        let third = lock(&client, 12);
        queued(&client, 3).await;
        assert_eq!(queue(&client).await, ["lock/a", "lock/b", "lock/c"]);
        assert!(!second.is_finished() && !third.is_finished());
        unlock(&client, "lock/a").await;
        assert_eq!(within(BOUND, "the second", second).await.unwrap().unwrap(), "lock/b");
        assert!(!third.is_finished());
        // The end of the holder's lease unlocks as well.
        revoke(&client, 11).await;
        assert_eq!(within(BOUND, "the third", third).await.unwrap().unwrap(), "lock/c");
        unlock(&client, "lock/none").await;
        let unknown = lock(&client, 99).await.unwrap().unwrap_err();
        assert_eq!(unknown.message(), "etcdserver: requested lease not found", "{:?}", server.kind);
        // Without a lease the server makes one.
        unlock(&client, "lock/c").await;
        assert!(lock(&client, 0).await.unwrap().unwrap().starts_with("lock/"));
    }
}

#[tokio::test]
async fn the_servers_own_lease_lives_for_a_minute() {
    for server in both() {
        let client = server.client().await;
        let key = lock(&client, 0).await.unwrap().unwrap();
        let id = i64::from_str_radix(key.strip_prefix("lock/").unwrap(), 16).unwrap();
        let ask = LeaseTimeToLiveRequest { id, keys: false };
        let left = client.lease().lease_time_to_live(ask).await.unwrap().into_inner();
        assert_eq!(left.granted_ttl, 60, "{:?}", server.kind);
    }
}

#[tokio::test]
async fn who_waits_learns_of_its_leases_end() {
    for server in both() {
        let client = server.client().await;
        for id in [10, 11] {
            grant(&client, id).await;
        }
        lock(&client, 10).await.unwrap().unwrap();
        let waiting = lock(&client, 11);
        queued(&client, 2).await;
        revoke(&client, 11).await;
        if server.kind == Kind::Etcd {
            // It waits on for a lock that it will not get.
            unlock(&client, "lock/a").await;
        }
        let told = within(BOUND, "the end", waiting).await.unwrap().unwrap_err();
        assert_eq!(told.message(), "mutex: session is expired", "{:?}", server.kind);
    }
}

#[tokio::test]
async fn who_goes_away_while_waiting_leaves_the_queue() {
    for server in both() {
        let client = server.client().await;
        for id in [10, 11, 12] {
            grant(&client, id).await;
        }
        lock(&client, 10).await.unwrap().unwrap();
        let gone = lock(&client, 11);
        queued(&client, 2).await;
        let last = lock(&client, 12);
        queued(&client, 3).await;
        gone.abort();
        queued(&client, 2).await;
        unlock(&client, "lock/a").await;
        assert_eq!(within(BOUND, "the last", last).await.unwrap().unwrap(), "lock/c");
    }
}

/// Whoever has given up a call makes it again with the same lease, and so in the same place: what
/// becomes of the first call is of no matter to the second.
#[tokio::test]
async fn a_call_that_is_made_again_has_the_place() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    for id in [10, 11] {
        grant(&client, id).await;
    }
    // What was asked for before is on its way by then, and done before as many writes are.
    let on_its_way = async || {
        for _ in 0..20 {
            send(&client, &Request::Put(put("other", "x"))).await.unwrap();
        }
    };
    lock(&client, 10).await.unwrap().unwrap();
    let given_up = lock(&client, 11);
    queued(&client, 2).await;
    let again = lock(&client, 11);
    on_its_way().await;
    given_up.abort();
    on_its_way().await;
    assert_eq!(queue(&client).await, ["lock/a", "lock/b"]);
    unlock(&client, "lock/a").await;
    assert_eq!(within(BOUND, "the second call", again).await.unwrap().unwrap(), "lock/b");
    // Elections are the same queues.
    let given_up = campaign(&client, 10, "given up");
    queued(&client, 2).await;
    let again = campaign(&client, 10, "again");
    on_its_way().await;
    given_up.abort();
    on_its_way().await;
    unlock(&client, "lock/b").await;
    let leader = within(BOUND, "the second campaign", again).await.unwrap().unwrap();
    assert_eq!((&leader.key[..], leader.lease), (&b"lock/a"[..], 10));
    // Two that wait together are one holder.
    let both = [lock(&client, 11), lock(&client, 11)];
    on_its_way().await;
    unlock(&client, "lock/a").await;
    for one in both {
        assert_eq!(within(BOUND, "both", one).await.unwrap().unwrap(), "lock/b");
    }
    // The last one that waits takes the place along.
    let last = lock(&client, 10);
    queued(&client, 2).await;
    last.abort();
    queued(&client, 1).await;
}

/// Each goes before it is known what became of the other, and none of them knows whether the other has
/// been told that it holds the lock.
#[tokio::test]
async fn calls_that_cross_and_are_given_up_leave_nothing() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    for id in [10, 11] {
        grant(&client, id).await;
    }
    lock(&client, 10).await.unwrap().unwrap();
    for round in 0..100 {
        let both = [lock(&client, 11), lock(&client, 11)];
        tokio::time::sleep(Duration::from_micros(20 * round)).await;
        both.iter().for_each(tokio::task::JoinHandle::abort);
        // What they had asked for is done before this is.
        send(&client, &Request::Put(put("other", "x"))).await.unwrap();
        queued(&client, 1).await;
    }
}

fn campaign(
    client: &Client,
    lease: i64,
    value: &'static str,
) -> tokio::task::JoinHandle<Result<LeaderKey, Status>> {
    let mut elections = client.election();
    tokio::spawn(async move {
        let request = CampaignRequest { name: "lock".into(), lease, value: value.into() };
        Ok(elections.campaign(request).await?.into_inner().leader.unwrap())
    })
}

#[tokio::test]
async fn a_leader_announces_itself_and_resigns() {
    for server in both() {
        let client = server.client().await;
        let mut elections = client.election();
        let who = || LeaderRequest { name: "lock".into() };
        let nobody = elections.leader(who()).await.unwrap_err();
        assert_eq!(nobody.message(), "election: no leader", "{:?}", server.kind);
        let unnamed = ProclaimRequest { leader: None, value: "x".into() };
        let unnamed = elections.proclaim(unnamed).await.unwrap_err();
        assert_eq!(unnamed.message(), "\"leader\" field must be provided");
        for id in [10, 11] {
            grant(&client, id).await;
        }
        let first = campaign(&client, 10, "one").await.unwrap().unwrap();
        assert_eq!((&first.key[..], first.rev, first.lease), (&b"lock/a"[..], 2, 10));
        let mut observed = elections.observe(who()).await.unwrap().into_inner();
        let mut next = async || {
            let told = within(BOUND, "the leader", observed.message()).await.unwrap().unwrap();
            String::from_utf8(told.kv.unwrap().value.to_vec()).unwrap()
        };
        assert_eq!(next().await, "one");
        let second = campaign(&client, 11, "two");
        queued(&client, 2).await;
        let proclaim = |leader: &LeaderKey, value: &'static str| ProclaimRequest {
            leader: Some(leader.clone()),
            value: value.into(),
        };
        // What is proclaimed twice is told twice.
        for _ in 0..2 {
            elections.proclaim(proclaim(&first, "one again")).await.unwrap();
            assert_eq!(next().await, "one again");
        }
        let led = elections.leader(who()).await.unwrap().into_inner().kv.unwrap();
        assert_eq!((&led.key[..], &led.value[..]), (&b"lock/a"[..], &b"one again"[..]));
        elections.resign(ResignRequest { leader: Some(first.clone()) }).await.unwrap();
        let second = within(BOUND, "the second", second).await.unwrap().unwrap();
        assert_eq!(second.lease, 11);
        assert_eq!(next().await, "two");
        let late = elections.proclaim(proclaim(&first, "late")).await.unwrap_err();
        assert_eq!(late.message(), "election: not leader");
        // Who has resigned takes nothing from whoever came after.
        elections.resign(ResignRequest { leader: Some(first) }).await.unwrap();
        assert_eq!(queue(&client).await, ["lock/b"]);
        // Campaigning again announces anew.
        let again = campaign(&client, 11, "two again").await.unwrap().unwrap();
        assert_eq!(again.rev, second.rev);
        assert_eq!(next().await, "two again");
    }
}

/// A lease's id, and with it the key, says nothing of who came first.
#[tokio::test]
async fn who_stood_first_leads() {
    for server in both() {
        let client = server.client().await;
        for id in [10, 11] {
            grant(&client, id).await;
        }
        campaign(&client, 11, "first").await.unwrap().unwrap();
        let second = campaign(&client, 10, "second");
        queued(&client, 2).await;
        let who = LeaderRequest { name: "lock".into() };
        let led = client.election().leader(who).await.unwrap().into_inner().kv.unwrap();
        assert_eq!((&led.key[..], &led.value[..]), (&b"lock/b"[..], &b"first"[..]));
        second.abort();
    }
}

/// Whoever observes slowly is told of several at once inside the server, and passes on each.
#[tokio::test]
async fn no_value_of_a_leader_is_passed_over() {
    const VALUES: usize = 100;
    for server in both() {
        let client = server.client().await;
        grant(&client, 10).await;
        let leader = campaign(&client, 10, "first").await.unwrap().unwrap();
        let who = LeaderRequest { name: "lock".into() };
        // A connection of its own, for what is not read yet holds up all of it.
        let observer = server.client().await;
        let mut observed = observer.election().observe(who).await.unwrap().into_inner();
        let mut next = async || {
            let told = within(BOUND, "a value", observed.message()).await.unwrap().unwrap();
            String::from_utf8(told.kv.unwrap().value.to_vec()).unwrap()
        };
        assert_eq!(next().await, "first");
        for number in 0..VALUES {
            let value = format!("{number:50000}").into();
            let request = ProclaimRequest { leader: Some(leader.clone()), value };
            client.election().proclaim(request).await.unwrap();
        }
        for number in 0..VALUES {
            assert_eq!(next().await.trim_start(), number.to_string(), "{:?}", server.kind);
        }
    }
}

/// Of the same lease, and so the same key: only its create revision tells the one from the other.
#[tokio::test]
async fn a_late_resignation_takes_nothing_from_the_next_term() {
    for server in both() {
        let client = server.client().await;
        let mut elections = client.election();
        grant(&client, 10).await;
        let first = campaign(&client, 10, "first").await.unwrap().unwrap();
        elections.resign(ResignRequest { leader: Some(first.clone()) }).await.unwrap();
        let second = campaign(&client, 10, "second").await.unwrap().unwrap();
        assert_eq!(second.key, first.key);
        assert!(second.rev > first.rev);
        for _ in 0..3 {
            elections.resign(ResignRequest { leader: Some(first.clone()) }).await.unwrap();
            let late = ProclaimRequest { leader: Some(first.clone()), value: "late".into() };
            let late = elections.proclaim(late).await.unwrap_err();
            assert_eq!(late.message(), "election: not leader", "{:?}", server.kind);
        }
        let who = LeaderRequest { name: "lock".into() };
        let led = elections.leader(who).await.unwrap().into_inner().kv.unwrap();
        assert_eq!((led.create_revision, &led.value[..]), (second.rev, &b"second"[..]));
    }
}

/// What a command of etcdctl that ends by itself prints.
fn ctl(server: &Server, args: &[&str]) -> String {
    let output = Command::new(etcd_program("etcdctl"))
        .arg(format!("--endpoints={}", server.endpoint()))
        .args(patient(&[]))
        .args(args)
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap())
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    format!("{:?} {}", output.status.code(), String::from_utf8_lossy(&text))
}

/// The lease in a key is drawn by chance.
fn masked(text: &str) -> String {
    let parts = text.split('/').map(|part| {
        let digits = part.chars().take_while(char::is_ascii_hexdigit).count();
        if digits > 10 { format!("<lease>{}", &part[digits..]) } else { part.to_owned() }
    });
    parts.collect::<Vec<_>>().join("/")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcdctl_locks_and_elects() {
    let servers = both();
    for args in [
        &["lock", "name", "--", "echo", "held"][..],
        &["lock", "name", "--", "sh", "-c", "echo $ETCD_LOCK_KEY $ETCD_LOCK_REV"],
        &["lock", "name", "--", "sh", "-c", "exit 3"],
        &["lock", "--ttl=5", "name", "--", "true"],
        &["get", "--prefix", "name/"],
        &["elect", "-l", "--command-timeout=1s", "--help"],
    ] {
        let [ours, theirs] = [&servers[0], &servers[1]].map(|server| masked(&ctl(server, args)));
        println!("etcdctl {args:?}: {theirs}");
        assert_eq!(ours, theirs, "{args:?}");
    }
    // A campaign of etcdctl's stands in the same queue as one of the service.
    for server in &servers {
        let client = server.client().await;
        grant(&client, 10).await;
        campaign(&client, 10, "service").await.unwrap().unwrap();
        let mut child = Command::new(etcd_program("etcdctl"))
            .arg(format!("--endpoints={}", server.endpoint()))
            .args(["elect", "lock", "etcdctl"])
            .env_clear()
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        queued(&client, 2).await;
        revoke(&client, 10).await;
        let mut elections = client.election();
        let elected = async {
            loop {
                let led = elections.leader(LeaderRequest { name: "lock".into() }).await;
                let led = led.unwrap().into_inner().kv.unwrap();
                if led.value == "etcdctl" {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        within(BOUND, "etcdctl's election", elected).await;
        child.kill().unwrap();
        child.wait().unwrap();
    }
}

/// The smallest WAL segments, and the largest request size limit that they allow.
const SMALL_SEGMENTS: [&str; 2] =
    ["--keelson-wal-segment-bytes=1048576", "--max-request-bytes=524288"];

#[tokio::test]
async fn lock_and_election_commands_obey_the_request_size_limit() {
    let server = Server::start_with(Kind::Keelson, &SMALL_SEGMENTS);
    let client = server.client().await;
    let lease = grant(&client, 10).await;
    // A request with this name is within the limit. Its txn repeats the name, and is not.
    let name = || vec![b'n'; 300_000].into();
    let large = || vec![b'v'; 600_000].into();
    let leader = |key| Some(LeaderKey { name: "e".into(), key, rev: 2, lease });
    let campaign = |name, value| CampaignRequest { name, lease, value };
    let proclaim = ProclaimRequest { leader: leader("e/a".into()), value: large() };
    let fenced =
        keelson_api::keelson::v1::LockRequest { name: name(), lease, ..Default::default() };
    let (mut locks, mut elections) = (client.lock(), client.election());
    for (call, error) in [
        ("lock", locks.lock(LockRequest { name: name(), lease }).await.err()),
        ("lock without a lease", locks.lock(LockRequest { name: name(), lease: 0 }).await.err()),
        ("fenced lock", client.fenced_lock().lock(fenced).await.err()),
        ("unlock", locks.unlock(UnlockRequest { key: large() }).await.err()),
        ("campaign name", elections.campaign(campaign(name(), "v".into())).await.err()),
        ("campaign value", elections.campaign(campaign("e".into(), large())).await.err()),
        ("proclaim", elections.proclaim(proclaim).await.err()),
        ("resign", elections.resign(ResignRequest { leader: leader(name()) }).await.err()),
    ] {
        let message = error.as_ref().map(Status::message);
        assert_eq!(message, Some("etcdserver: request is too large"), "{call}");
    }
    assert_eq!(lock(&client, lease).await.unwrap().unwrap(), "lock/a");
}

#[tokio::test]
async fn a_batch_of_large_election_commands_fits_into_a_wal_segment() {
    let server = Server::start_with(Kind::Keelson, &SMALL_SEGMENTS);
    let client = server.client().await;
    let resign = async |_| {
        let key = vec![b'k'; 100_000].into();
        let leader = Some(LeaderKey { name: "e".into(), key, rev: 2, lease: 10 });
        client.election().resign(ResignRequest { leader }).await.unwrap();
    };
    futures_util::future::join_all((0..32).map(resign)).await;
}
