//! Leadership goes where it should, and nobody is misled while it moves.

use std::time::Duration;

use keelson_api::etcdserverpb::{LeaseGrantRequest, MoveLeaderRequest};
use keelson_api::v3lockpb::LockRequest;
use rustix::process::Signal;
use tonic::Code;

use super::checker::Checker;
use super::common::requests::{get, put};
use super::common::{
    Cluster, Reply, Request, Rng, START_BOUND, STEADY, poll, send, setting, status, within,
};
use super::history::History;
use super::integrity::metric;
use super::link::Link;
use super::load::Load;

/// The limit for a stop, including the leadership transfer and open requests.
pub(super) const STOP_BOUND: Duration = Duration::from_secs(5);

/// Requests that are answered at least from one restart to the next.
const ENOUGH: u64 = 20;

/// Longer than a member that stops waits for clients that want nothing of it.
const IDLE: Duration = Duration::from_secs(1);

#[tokio::test]
async fn leadership_moves_when_it_is_told_to() {
    let cluster = Cluster::start_with(3, &[STEADY]);
    let leader = cluster.leader().await;
    let mut ids = Vec::new();
    for server in &cluster.servers {
        ids.push(status(server).await.header.unwrap().member_id);
    }
    let follower = (leader + 1) % 3;
    let move_to = async |asked: usize, target_id: u64| {
        let mut maintenance = cluster.servers[asked].client().await.maintenance();
        let moved = maintenance.move_leader(MoveLeaderRequest { target_id }).await;
        moved.map(drop).map_err(|status| (status.code(), status.message().to_owned()))
    };
    let not_leader = Err((Code::FailedPrecondition, "etcdserver: not leader".to_owned()));
    assert_eq!(move_to(follower, ids[follower]).await, not_leader);
    let bad = Err((Code::FailedPrecondition, "etcdserver: bad leader transferee".to_owned()));
    assert_eq!(move_to(leader, 7).await, bad);
    assert_eq!(move_to(leader, ids[leader]).await, Ok(()), "it leads already");
    assert_eq!(move_to(leader, ids[follower]).await, Ok(()));
    assert_eq!(cluster.leader().await, follower);
    for turn in follower..follower + 12 {
        let (from, to) = (turn % 3, (turn + 1) % 3);
        assert_eq!(move_to(from, ids[to]).await, Ok(()));
        for member in [to, from] {
            assert_eq!(status(&cluster.servers[member]).await.leader, ids[to], "turn {turn}");
        }
    }
    let client = cluster.servers[leader].client().await;
    send(&client, &Request::Put(put("k", "v"))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_fails_no_request() {
    roll(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_of_five_fails_no_request() {
    roll(5).await;
}

/// One follower hears of the new leader late, and is still forwarding writes when the old one exits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_stops_loses_no_forwarded_write() {
    let mut cluster = Cluster::prepare(5, &[STEADY]);
    let mut links = Vec::new();
    for server in &mut cluster.servers {
        let link = Link::to(server.peer_port).await;
        server.flags.push(format!("--listen-peer-urls={}", server.peer_url()));
        server.peer_port = link.port;
        links.push(link);
    }
    cluster.introduce();
    cluster.launch();
    for round in 0..3 {
        let leader = cluster.leader().await;
        let late = (leader + 1) % 5;
        let client = cluster.servers[late].client().await;
        links[leader].delay(Duration::from_millis(20));
        links[late].delay(Duration::from_millis(400));
        let before = send(&client, &Request::Put(put("k", "v"))).await.unwrap().header().revision;
        let mut writes = Vec::new();
        let mut pace = tokio::time::interval(Duration::from_millis(10));
        while cluster.servers[leader].alive() {
            if writes.len() == 20 {
                cluster.servers[leader].signal(Signal::TERM);
            }
            assert!(writes.len() < 5000, "the leader does not exit");
            let mut kv = client.kv();
            writes.push(tokio::spawn(async move { kv.put(put("k", "v")).await }));
            pace.tick().await;
        }
        links.iter().for_each(|link| link.delay(Duration::ZERO));
        let expected = before + i64::try_from(writes.len()).unwrap();
        for write in writes {
            write.await.unwrap().unwrap_or_else(|error| panic!("round {round}: {error}"));
        }
        let read = send(&client, &Request::Range(get("k"))).await.unwrap();
        assert_eq!(read.header().revision, expected, "each write is applied once");
        assert!(cluster.servers[leader].wait_end(START_BOUND).unwrap().success());
        cluster.servers[leader].launch();
    }
}

#[tokio::test]
async fn elections_and_outages_are_logged() {
    let mut cluster = Cluster::prepare(3, &[]);
    cluster.servers[0].spawn();
    for line in ["peer is unreachable", "not serving clients yet", "no leader: writes"] {
        cluster.servers[0].wait_log(line);
    }
    cluster.servers[1].launch();
    for line in ["peer is reachable again", "Raft term changed", "leader established"] {
        cluster.servers[0].wait_log(line);
    }
    cluster.servers[2].launch();
    let old = cluster.leader().await;
    cluster.servers[old].kill();
    let new = cluster.leader_among(&[(old + 1) % 3, (old + 2) % 3]).await;
    let voter = 3 - old - new;
    cluster.servers[new].wait_log("starting a leader election");
    cluster.servers[voter].wait_log("voted in a leader election");
    cluster.servers[new].kill();
    cluster.servers[voter].wait_log("leader lost");
}

/// Restarts whoever leads, again and again, then every member in turn, under load.
async fn roll(members: usize) {
    let mut rng = Rng::new(setting("KEELSON_KILL_SEED", 1));
    let mut cluster = Cluster::start(members);
    let mut checker = Checker::new();
    let load = Load::start_on(&cluster.servers, rng.next(), 0).await;
    for turn in 0..2 * members {
        load.does(ENOUGH).await;
        let number = if turn < members { cluster.leader().await } else { turn - members };
        let status = cluster.servers[number].terminate(STOP_BOUND).expect("it ends in time");
        assert!(status.success(), "{status}");
        cluster.servers[number].launch();
    }
    load.stop();
    let ops = load.join().await;
    assert!(ops.len() > 100, "{} requests show little", ops.len());
    cluster.check_same_data().await;
    let client = cluster.servers[0].client().await;
    checker.check(&ops, History::read(&client, 1, &Default::default()).await);
}

/// What a member was asked before it stops may have to wait: for a slow disk, or for the leader. Who would
/// have to wait for others is told at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_stops_answers_what_it_was_asked() {
    // Nobody else leads before this one goes on.
    let mut cluster = Cluster::start_with(3, &["--election-timeout=10000"]);
    let leader = cluster.leader().await;
    let stopping = (leader + 1) % 3;
    let client = cluster.servers[stopping].client().await;
    let lock = |lease| LockRequest { name: "lock".into(), lease };
    for id in [10, 11] {
        client.lease().lease_grant(LeaseGrantRequest { id, ttl: 600 }).await.unwrap();
    }
    client.lock().lock(lock(10)).await.unwrap();
    cluster.servers[leader].signal(Signal::STOP);
    let (mut locks, second) = (client.lock(), lock(11));
    let queued = tokio::spawn(async move { locks.lock(second).await });
    let asked = tokio::spawn(async move { send(&client, &Request::Put(put("k", "v"))).await });
    let server = &cluster.servers[stopping];
    let are_waiting = || (metric(server, "etcd_server_proposals_pending") >= 2.0).then_some(());
    poll(START_BOUND, are_waiting).expect("both are there");
    server.signal(Signal::TERM);
    server.wait_log("\"msg\":\"stopping\"");
    tokio::time::sleep(IDLE).await;
    cluster.servers[leader].signal(Signal::CONT);
    asked.await.unwrap().expect("it is answered");
    let told = queued.await.unwrap().expect_err("somebody else has the lock");
    assert_eq!(told.message(), "etcdserver: server stopped");
    let status = cluster.servers[stopping].wait_end(START_BOUND).expect("it ends");
    assert!(status.success(), "{status}");
}

/// A leader that stood still wakes up and does not know that another leads.
#[tokio::test]
async fn a_leader_that_was_stopped_reads_nothing_stale() {
    let cluster = Cluster::start(3);
    for round in 0..3 {
        let old = cluster.leader().await;
        let clients = cluster.clients().await;
        let before = Request::Put(put("k", format!("old {round}")));
        send(&clients[old], &before).await.unwrap();
        cluster.servers[old].signal(Signal::STOP);
        let others = [(old + 1) % 3, (old + 2) % 3];
        cluster.leader_among(&others).await;
        let value = format!("new {round}");
        send(&clients[others[0]], &Request::Put(put("k", value.clone()))).await.unwrap();
        // They wait in its sockets when it wakes up.
        let reads: Vec<_> = (0..20)
            .map(|_| {
                let client = clients[old].clone();
                tokio::spawn(async move { send(&client, &Request::Range(get("k"))).await })
            })
            .collect();
        tokio::time::sleep(Duration::from_millis(50)).await;
        cluster.servers[old].signal(Signal::CONT);
        let mut answered = 0;
        for read in reads {
            let read = within(Duration::from_secs(20), "a read", read).await.unwrap();
            // It may fail, but not tell what was.
            if let Ok(Reply::Range(found)) = read {
                assert_eq!(found.kvs[0].value, value.as_bytes(), "a stale read");
                answered += 1;
            }
        }
        assert!(answered > 0, "round {round}: every read failed, so none was checked");
        cluster.leader().await;
    }
    cluster.check_same_data().await;
}
