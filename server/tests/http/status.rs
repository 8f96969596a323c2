//! `/debug/status` and `/debug/vars`.

use serde_json::Value;

use super::ask;
use super::common::requests::{compact, put};
use super::common::{Cluster, Kind, Request, START_BOUND, STEADY, Server, poll, send};

fn status(server: &Server) -> Value {
    let response = ask(server, "GET", "/debug/status");
    assert_eq!((response.status, response.header("content-type")), (200, Some("application/json")));
    serde_json::from_str(&response.body).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_says_how_it_is() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    for n in 0..10 {
        send(&client, &Request::Put(put(format!("k{n}"), "v"))).await.unwrap();
    }
    send(&client, &Request::Compact(compact(5))).await.unwrap();
    let lease = keelson_api::etcdserverpb::LeaseGrantRequest { ttl: 100, id: 7 };
    client.lease().lease_grant(lease).await.unwrap();
    let status = status(&server);
    assert_eq!(status["member"]["name"], "default");
    assert_eq!(status["version"]["server"], "3.7.1");
    assert_eq!(status["raft"]["role"], "leader");
    assert_eq!(status["raft"]["leader"], status["member"]["id"]);
    let index = |name: &str| status["raft"][name].as_u64().unwrap();
    assert!(index("applied_index") > 11 && index("applied_index") <= index("committed_index"));
    assert!(index("committed_index") <= index("last_index"));
    assert_eq!(index("last_term"), index("term"), "it has led since its start");
    let store = &status["store"];
    assert_eq!(
        (store["revision"].as_i64(), store["compacted_revision"].as_i64()),
        (Some(11), Some(5))
    );
    assert_eq!((store["keys"].as_u64(), store["live_bytes"].as_u64()), (Some(10), Some(30)));
    let wal = &status["wal"];
    assert!(wal["segments"].as_u64().unwrap() >= 1 && wal["bytes"].as_u64().unwrap() > 0);
    let p50 = wal["fsync_p50_ms"].as_f64().unwrap();
    assert!(p50 > 0.0 && p50 <= wal["fsync_p99_ms"].as_f64().unwrap());
    assert_eq!(status["lease"]["count"], 1);
    assert!(status["lease"]["next_expiry_ms"].as_u64().is_some_and(|ms| ms <= 100_000));
    let open: u64 =
        status["connections"].as_array().unwrap().iter().filter_map(Value::as_u64).sum();
    assert!(open >= 2, "the client's and this one's: {}", status["connections"]);
    for queue in status["queues"].as_array().unwrap() {
        assert!(queue["commands"].as_u64() <= queue["commands_max"].as_u64(), "{queue}");
        assert!(queue["bytes_max"].as_u64() > Some(0));
    }
    assert_eq!(
        (&status["auth"]["enabled"], &status["alarms"]),
        (&false.into(), &Value::Array(vec![]))
    );
    assert!(status["quota"]["quota_bytes"].as_i64() > Some(0));
    assert_eq!(ask(&server, "POST", "/debug/status").status, 405);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_says_how_far_the_others_are() {
    let cluster = Cluster::start_with(3, &[STEADY]);
    let leader = cluster.leader().await;
    let client = cluster.servers[leader].client().await;
    send(&client, &Request::Put(put("k", "v"))).await.unwrap();
    let caught_up = poll(START_BOUND, || {
        let status = status(&cluster.servers[leader]);
        let followers = status["raft"]["followers"].as_array().unwrap().clone();
        let lags: Vec<_> = followers.iter().filter_map(|one| one["lag_entries"].as_u64()).collect();
        (lags == [0, 0]).then_some(status)
    });
    let leaders = caught_up.expect("both followers have everything");
    let follower = status(&cluster.servers[(leader + 1) % 3]);
    assert_eq!(follower["raft"]["role"], "follower");
    assert_eq!(follower["raft"]["leader"], leaders["member"]["id"]);
    assert_eq!(follower["raft"]["followers"], Value::Array(vec![]));
    assert_eq!(follower["lease"]["count"], Value::Null, "who does not lead does not know");
    // The same in etcd's words.
    let vars = ask(&cluster.servers[leader], "GET", "/debug/vars").body;
    let vars: Value = serde_json::from_str(&vars).unwrap();
    let progress = vars["raft.status"]["progress"].as_object().unwrap();
    assert_eq!(progress.len(), 3);
    assert!(progress.values().all(|one| one["match"].as_u64() > Some(0)), "{progress:?}");
}

#[test]
fn vars_have_etcds_names() {
    let (keelson, etcd) = super::pair();
    let read = |server| -> Value {
        serde_json::from_str(&ask(server, "GET", "/debug/vars").body).unwrap()
    };
    let (ours, theirs) = (read(&keelson), read(&etcd));
    for name in theirs.as_object().unwrap().keys() {
        assert!(ours.get(name).is_some(), "{name} is missing");
    }
    for name in theirs["raft.status"].as_object().unwrap().keys() {
        assert!(ours["raft.status"].get(name).is_some(), "raft.status/{name} is missing");
    }
    for name in ["Alloc", "Sys"] {
        let wanted = theirs["memstats"][name].is_u64();
        assert!(wanted && ours["memstats"][name].as_u64() > Some(0), "memstats/{name}");
    }
}
