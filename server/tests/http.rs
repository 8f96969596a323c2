//! Plain HTTP on the client port: health, versions, metrics; as etcd answers.

#![allow(clippy::unwrap_used, reason = "a test may panic and tell")]

mod alerts;
mod families;
mod metrics;
mod page;
mod slow;
mod status;
mod views;

use crate::common;
use common::{Cluster, HttpResponse, Kind, START_BOUND, Server, free_port, http_request, poll};
use page::Page;
use serde_json::Value;

/// The release whose behaviour keelson offers; the one that runs beside it is older.
const VERSION: &str = "3.7.1";

fn ask(server: &Server, method: &str, target: &str) -> HttpResponse {
    http_request(&server.endpoint(), method, target)
}

fn pair() -> (Server, Server) {
    (Server::start(Kind::subject()), Server::etcd())
}

#[test]
fn health_is_as_etcds() {
    let (keelson, etcd) = pair();
    for target in ["/health", "/health?serializable=true", "/health?exclude=NOSPACE"] {
        let (ours, theirs) = (ask(&keelson, "GET", target), ask(&etcd, "GET", target));
        assert_eq!(ours.status, 200, "{target}");
        let parsed: Value = serde_json::from_str(&ours.body).unwrap();
        assert_eq!(parsed, serde_json::from_str::<Value>(&theirs.body).unwrap(), "{target}");
        assert_eq!(parsed["health"], "true");
    }
    for method in ["POST", "PUT", "DELETE"] {
        let (ours, theirs) = (ask(&keelson, method, "/health"), ask(&etcd, method, "/health"));
        assert_eq!((ours.status, theirs.status), (405, 405), "{method}");
        assert_eq!(ours.header("allow"), theirs.header("allow"), "{method}");
    }
}

#[test]
fn version_has_etcds_fields() {
    let (keelson, etcd) = pair();
    let version = |server| {
        let response = ask(server, "GET", "/version");
        assert_eq!(response.status, 200);
        serde_json::from_str::<Value>(&response.body).unwrap()
    };
    // On a busy machine a server may be ready before it has agreed with itself on a version.
    let agreed = || Some(version(&keelson)).filter(|ours| ours["etcdcluster"] == "3.7.0");
    let (ours, theirs) = (poll(START_BOUND, agreed).expect("a cluster's version"), version(&etcd));
    for field in theirs.as_object().unwrap().keys() {
        assert!(ours.get(field).is_some(), "{field} is missing: {ours}");
    }
    assert_eq!(ours["etcdserver"], VERSION);
    assert_eq!(ask(&keelson, "POST", "/version").status, 405);
    // Who reads the log later learns which server wrote it.
    let first = format!(r#""etcd_version":"{VERSION}""#);
    assert!(keelson.log().lines().next().is_some_and(|line| line.contains(&first)));
}

#[test]
fn probes_answer() {
    for kind in [Kind::Keelson, Kind::Etcd] {
        let server = Server::start(kind);
        for target in ["/livez", "/readyz", "/livez/serializable_read", "/readyz/linearizable_read"]
        {
            let response = ask(&server, "GET", target);
            assert_eq!((response.status, response.body.as_str()), (200, "ok\n"), "{target}");
        }
        let verbose = ask(&server, "GET", "/readyz?verbose");
        assert_eq!(verbose.status, 200);
        assert!(verbose.body.contains("[+]data_corruption ok\n"), "{}", verbose.body);
        assert!(verbose.body.contains("[+]serializable_read ok\n"), "{}", verbose.body);
        assert!(verbose.body.ends_with("ok\n"), "{}", verbose.body);
        let shorter = ask(&server, "GET", "/readyz?verbose&exclude=data_corruption");
        assert!(!shorter.body.contains("[+]data_corruption ok"), "{}", shorter.body);
        let paths = ["/livez/nonsense", "/nothing"];
        for path in paths {
            assert_eq!(ask(&server, "GET", path).status, 404, "{path}");
        }
    }
}

/// Whoever restarts members that do not answer would keep them from ever finding each other.
#[test]
fn a_member_that_finds_no_others_says_so() {
    let endpoint = format!("127.0.0.1:{}", free_port());
    let mut cluster = Cluster::prepare(3, &[&format!("--listen-metrics-urls=http://{endpoint}")]);
    let alone = &mut cluster.servers[0];
    alone.spawn();
    alone.wait_log("listening for peers");
    let get = |target| http_request(&endpoint, "GET", target);
    for target in ["/livez", "/health?serializable=true"] {
        assert_eq!(get(target).status, 200, "{target}");
    }
    let health = get("/health");
    assert_eq!(health.status, 503);
    assert!(health.body.contains("RAFT NO LEADER"), "{}", health.body);
    assert!(Page::read(&get("/metrics").body).sum("etcd_server_has_leader") < 0.5);
}
