//! Without a quorum nothing is promised.

use std::time::Duration;

use keelson_api::client::Client;
use keelson_api::etcdserverpb::{LeaseGrantRequest, RangeRequest};
use keelson_api::v3lockpb::{LockRequest, LockResponse};
use rustix::process::Signal;
use tokio::task::JoinHandle;
use tonic::{Code, Status};

use super::common::requests::{delete, get, put, range};
use super::common::{
    Cluster, Reply, Request, START_BOUND, STEADY, http_request, insist, now, send, status, within,
};

/// A request waits for a quorum for 5 s and two election timeouts, 11 s at the most here.
const REQUEST_BOUND: Duration = Duration::from_secs(20);

#[tokio::test]
async fn a_minority_refuses_what_it_cannot_know() {
    let mut cluster = Cluster::start(3);
    let client = cluster.servers[0].client().await;
    send(&client, &Request::Put(put("k", "v"))).await.unwrap();
    // Member 0 stays, be it the leader or not.
    cluster.servers[1].kill();
    cluster.servers[2].kill();

    let timed_out = (Code::Unavailable, "etcdserver: request timed out".to_owned());
    let began = now();
    let (write, read) = tokio::join!(
        within(REQUEST_BOUND, "a write", send_it(&client, Request::Put(put("k", "w")))),
        within(REQUEST_BOUND, "a read", send_it(&client, Request::Range(get("k")))),
    );
    assert_eq!((write, read), (Err(timed_out.clone()), Err(timed_out)));
    assert!(began.elapsed() >= Duration::from_secs(5), "they wait for a leader to come");

    // By now it knows that there is no leader, and says so.
    let told = status(&cluster.servers[0]).await;
    assert_eq!((told.leader, told.errors), (0, vec!["etcdserver: no leader".to_owned()]));
    let health = http_request(&cluster.servers[0].endpoint(), "GET", "/health");
    assert_eq!(health.status, 503, "{health:?}");
    let mut wanting = tonic::Request::new(get("k"));
    wanting.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let refused = client.kv().range(wanting).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unavailable, "etcdserver: no leader"));

    let serializable = RangeRequest { serializable: true, ..get("k") };
    let Ok(Reply::Range(found)) = send(&client, &Request::Range(serializable)).await else {
        panic!("serializable reads need no leader");
    };
    assert_eq!(found.kvs[0].value, "v");

    cluster.servers[1].launch();
    send(&client, &Request::Put(put("k", "again"))).await.unwrap();
    cluster.servers[2].launch();
    cluster.check_same_data().await;
}

async fn send_it(client: &Client, request: Request) -> super::common::Outcome {
    send(client, &request).await
}

/// Whoever asked for it was told that it takes too long, and waits for nothing any more.
#[tokio::test]
async fn a_place_in_a_queue_that_comes_too_late_is_given_back() {
    let cluster = Cluster::start_with(2, &[STEADY]);
    let leader = cluster.leader().await;
    let client = cluster.servers[leader].client().await;
    client.lease().lease_grant(LeaseGrantRequest { id: 10, ttl: 600 }).await.unwrap();
    // What the leader's log has by then is applied once the other one is back, which cannot lead.
    let other = &cluster.servers[1 - leader];
    other.signal(Signal::STOP);
    let answer = within(REQUEST_BOUND, "an answer", lock(&client, 10)).await.unwrap();
    assert_eq!(answer.unwrap_err().code(), Code::Unavailable);
    other.signal(Signal::CONT);
    let put = Request::Put(put("k", "behind it"));
    within(REQUEST_BOUND, "a write", send(&client, &put)).await.unwrap();
    queued(&client, 0).await;
}

fn lock(client: &Client, lease: i64) -> JoinHandle<Result<LockResponse, Status>> {
    let mut locks = client.lock();
    let request = LockRequest { name: "lock".into(), lease };
    tokio::spawn(async move { Ok(locks.lock(request).await?.into_inner()) })
}

/// Waits until so many stand in the queue.
async fn queued(client: &Client, count: usize) {
    let places = Request::Range(range("lock/", "lock0"));
    let waiting = async {
        loop {
            let found = send(client, &places).await;
            if matches!(found, Ok(Reply::Range(found)) if found.kvs.len() == count) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    within(REQUEST_BOUND, "the queue's length", waiting).await;
}

/// Each of them knows that it does not hold the place, and neither knows it of the other.
#[tokio::test]
async fn a_place_that_calls_at_two_members_have_left_holds_up_nobody() {
    let cluster = Cluster::start_with(2, &[STEADY]);
    let leader = cluster.leader().await;
    let other = &cluster.servers[1 - leader];
    let client = cluster.servers[leader].client().await;
    for id in [10, 11, 12] {
        client.lease().lease_grant(LeaseGrantRequest { id, ttl: 600 }).await.unwrap();
    }
    lock(&client, 10).await.unwrap().unwrap();
    let first = lock(&other.client().await, 11);
    queued(&client, 2).await;
    // The second call's write is in the log before the first one's member hears that its client has gone.
    other.signal(Signal::STOP);
    let second = within(REQUEST_BOUND, "an answer", lock(&client, 11)).await.unwrap();
    assert_eq!(second.unwrap_err().code(), Code::Unavailable);
    first.abort();
    other.signal(Signal::CONT);
    insist(&client, &Request::Delete(delete("lock/a"))).await.unwrap();
    let next = async {
        loop {
            match lock(&client, 12).await.unwrap() {
                Ok(locked) => return locked.key,
                Err(status) => assert_eq!(status.code(), Code::Unavailable, "{status}"),
            }
        }
    };
    assert_eq!(within(START_BOUND, "the next one", next).await, "lock/c");
}

/// One of three is enough to lose without anybody noticing for long.
#[tokio::test]
async fn two_of_three_go_on() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader().await;
    cluster.servers[leader].kill();
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let client = cluster.servers[others[0]].client().await;
    // Sent before anybody knows that the leader is gone, and maybe just in time to be lost with it.
    within(REQUEST_BOUND, "a write", insist(&client, &Request::Put(put("k", "v")))).await.unwrap();
    assert_ne!(cluster.leader_among(&others).await, leader);
    cluster.servers[leader].launch();
    cluster.check_same_data().await;
}
