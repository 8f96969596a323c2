//! What `/metrics` shows: the families and series that dashboards and alerts look for, with values
//! that move as they should.

use std::collections::BTreeSet;

use futures_util::stream;
use keelson_api::client::Client;
use keelson_api::etcdserverpb::watch_request::RequestUnion;
use keelson_api::etcdserverpb::{
    AlarmRequest, AlarmType, DefragmentRequest, HashKvRequest, LeaseGrantRequest,
    LeaseKeepAliveRequest, MemberPromoteRequest, SnapshotRequest, StatusRequest,
    WatchCreateRequest, WatchRequest, alarm_request::AlarmAction,
};
use tokio::sync::mpsc;

use super::common::requests::{compact, delete, get, op, put, range, txn};
use super::common::{
    Cluster, Kind, Request, START_BOUND, STEADY, Server, http_request, poll, send, within,
};
use super::families::{all, needs_a_member};
use super::page::Page;

const EXTENSIVE: &[&str] = &["--metrics=extensive"];

/// Waits until a page shows what it must.
fn shown(server: &Server, what: &str, wanted: impl Fn(&Page) -> bool) -> Page {
    let found = poll(START_BOUND, || Some(Page::of(server)).filter(&wanted));
    found.unwrap_or_else(|| panic!("{what}: {:#?}", Page::of(server).samples))
}

/// Waits until each of these has come so far.
fn reached(server: &Server, least: &[(&str, f64)]) -> Page {
    let reached = |page: &Page| least.iter().all(|(name, least)| page.sum_so_far(name) >= *least);
    shown(server, &format!("{least:?}"), reached)
}

/// A watch stream with one watcher, which has been told that it was made.
async fn watch(
    client: &Client,
    key: &str,
) -> (mpsc::Sender<WatchRequest>, tonic::Streaming<keelson_api::etcdserverpb::WatchResponse>) {
    let (requests, mut receiver) = mpsc::channel(10);
    let create = WatchCreateRequest { key: key.to_owned().into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    requests.send(create).await.unwrap();
    let asked = stream::poll_fn(move |cx| receiver.poll_recv(cx));
    let mut responses = client.watch().watch(asked).await.unwrap().into_inner();
    let created = within(START_BOUND, "created", responses.message()).await.unwrap().unwrap();
    assert!(created.created);
    (requests, responses)
}

/// Some of everything that a family needs to have a value.
async fn traffic(server: &Server) {
    let client = server.client().await;
    for n in 0..5 {
        send(&client, &Request::Put(put(format!("k{n}"), "value"))).await.unwrap();
    }
    send(&client, &Request::Range(get("k0"))).await.unwrap();
    send(&client, &Request::Txn(txn(vec![], vec![op(put("k1", "x"))], vec![]))).await.unwrap();
    send(&client, &Request::Delete(delete("k4"))).await.unwrap();
    send(&client, &Request::Compact(compact(3))).await.unwrap();
    let grant = LeaseGrantRequest { ttl: 100, id: 7 };
    client.lease().lease_grant(grant).await.unwrap();
    let asked = stream::iter([LeaseKeepAliveRequest { id: 7 }; 2]);
    let mut kept = client.lease().lease_keep_alive(asked).await.unwrap().into_inner();
    while kept.message().await.unwrap().is_some() {}
    let mut maintenance = client.maintenance();
    maintenance.hash_kv(HashKvRequest::default()).await.unwrap();
    maintenance.defragment(DefragmentRequest::default()).await.unwrap();
    let mut backup = maintenance.snapshot(SnapshotRequest::default()).await.unwrap().into_inner();
    while backup.message().await.unwrap().is_some() {}
    let promote = MemberPromoteRequest { id: 1 };
    client.cluster().member_promote(promote).await.unwrap_err();
    let member_id = status_id(&client).await;
    let raise = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id,
        alarm: AlarmType::Corrupt.into(),
    };
    maintenance.alarm(raise).await.unwrap();
}

async fn status_id(client: &Client) -> u64 {
    let status = client.maintenance().status(StatusRequest::default()).await.unwrap().into_inner();
    status.header.unwrap().member_id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_family_is_there_as_etcd_has_it() {
    let server = Server::start_with(Kind::Keelson, EXTENSIVE);
    traffic(&server).await;
    http_request(&server.endpoint(), "GET", "/readyz");
    let page = Page::of(&server);
    for family in all().iter().filter(|family| !needs_a_member(family.name)) {
        let name = family.name;
        assert_eq!(page.types.get(name).map(String::as_str), Some(family.kind), "{name}");
        let labels = page.labels(name);
        assert_eq!(labels, BTreeSet::from([family.labels.clone()]), "labels of {name}");
        let (bounds, wanted) = (page.bounds(name), &family.bounds);
        let close = |(a, b): (&f64, &f64)| (a - b).abs() <= b * 1e-9;
        let alike = bounds.len() == wanted.len() && bounds.iter().zip(wanted).all(close);
        assert!(alike, "bounds of {name}: {bounds:?}, and not {wanted:?}");
    }
    // Nothing under etcd's names that is not in the list.
    let listed: BTreeSet<_> = all().iter().map(|family| family.name).collect();
    let ours = page.types.keys().map(String::as_str);
    let unlisted: Vec<_> = ours.filter(|name| !listed.contains(name)).collect();
    assert_eq!(unlisted, ["process_threads"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_both_have_is_alike() {
    let keelson = Server::start_with(Kind::Keelson, EXTENSIVE);
    let etcd = Server::start_with(Kind::Etcd, &["--unsafe-no-fsync", "--metrics=extensive"]);
    let mut pages = Vec::new();
    for server in [&keelson, &etcd] {
        let client = server.client().await;
        for n in 0..5 {
            send(&client, &Request::Put(put(format!("k{n}"), "v"))).await.unwrap();
        }
        send(&client, &Request::Range(get("k0"))).await.unwrap();
        client.lease().lease_grant(LeaseGrantRequest { ttl: 100, id: 7 }).await.unwrap();
        pages.push(Page::of(server));
    }
    let [ours, theirs] = &pages[..] else { unreachable!("two servers") };
    let mut compared = 0;
    for (name, kind) in &theirs.types {
        let Some(own) = ours.types.get(name) else { continue };
        assert_eq!(own, kind, "the type of {name}");
        let (have, want) = (ours.labels(name), theirs.labels(name));
        if !want.is_empty() && !have.is_empty() {
            assert_eq!(have, want, "the labels of {name}");
        }
        if kind == "histogram" && !theirs.bounds(name).is_empty() {
            let (have, want) = (ours.bounds(name), theirs.bounds(name));
            let close = |(a, b): (&f64, &f64)| (a - b).abs() <= b * 1e-9;
            let alike = have.len() == want.len() && have.iter().zip(&want).all(close);
            assert!(alike, "the bounds of {name}: {have:?}, and not {want:?}");
        }
        compared += 1;
    }
    assert!(compared > 60, "{compared} families in common");
    // Every series of calls that etcd has from the start is there from the start.
    let series = |page: &Page| -> BTreeSet<_> {
        let handled =
            page.samples.iter().filter(|sample| sample.name == "grpc_server_handled_total");
        handled.map(|sample| sample.labels.clone()).collect()
    };
    let missing: BTreeSet<_> = series(theirs)
        .difference(&series(ours))
        .map(|labels| format!("{}/{}", labels["grpc_service"], labels["grpc_method"]))
        .collect();
    assert_eq!(
        Vec::from_iter(missing),
        ["grpc.health.v1.Health/List"],
        "see docs/etcd-differences.md"
    );
    for name in [
        "etcd_mvcc_put_total",
        "etcd_debugging_mvcc_current_revision",
        "etcd_debugging_mvcc_keys_total",
        "etcd_debugging_lease_granted_total",
        "grpc_server_handled_total{grpc_method=\"Put\",grpc_code=\"OK\"}",
        "grpc_server_started_total{grpc_method=\"LeaseGrant\"}",
        "etcd_server_apply_duration_seconds_count{version=\"v3\",op=\"Put\",success=\"true\"}",
        "etcd_server_apply_duration_seconds_count{version=\"v3\",op=\"LeaseGrant\",success=\"true\"}",
    ] {
        assert!((ours.sum(name) - theirs.sum(name)).abs() < 0.5, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_move_with_what_is_done() {
    let server = Server::start_with(Kind::Keelson, EXTENSIVE);
    // For that it has written an entry of its own, which is counted as well.
    server.wait_log("started the lease expiry timers");
    let before = Page::of(&server);
    let client = server.client().await;
    let value = "v".repeat(1_000);
    for n in 0..20 {
        send(&client, &Request::Put(put(format!("k{n:02}"), value.clone()))).await.unwrap();
    }
    for _ in 0..10 {
        send(&client, &Request::Range(range("k", "l"))).await.unwrap();
    }
    send(&client, &Request::Txn(txn(vec![], vec![op(put("k00", "x"))], vec![]))).await.unwrap();
    let missing = Request::Put(keelson_api::etcdserverpb::PutRequest { lease: 99, ..put("k", "") });
    send(&client, &missing).await.unwrap_err();
    let after = Page::of(&server);
    let grew = |name: &str| after.sum(name) - before.sum_so_far(name);
    for (name, by) in [
        ("etcd_mvcc_put_total", 21.0),
        ("etcd_mvcc_txn_total", 1.0),
        ("etcd_debugging_mvcc_total_put_size_in_bytes", 20_064.0),
        ("etcd_debugging_mvcc_keys_total", 20.0),
        ("etcd_server_proposals_pending", 0.0),
        ("etcd_server_proposals_failed_total", 0.0),
        ("etcd_server_apply_duration_seconds_count{op=\"Put\",success=\"true\"}", 20.0),
        ("etcd_server_range_duration_seconds_count{success=\"true\"}", 10.0),
        ("etcd_server_request_duration_seconds_count{type=\"range\",success=\"true\"}", 10.0),
        ("etcd_server_request_duration_seconds_count{type=\"put\",success=\"true\"}", 20.0),
        ("etcd_server_request_duration_seconds_count{type=\"put\",success=\"false\"}", 1.0),
        ("etcd_server_request_duration_seconds_count{type=\"txn\",success=\"true\"}", 1.0),
        ("grpc_server_started_total{grpc_method=\"Put\",grpc_type=\"unary\"}", 21.0),
        ("grpc_server_handled_total{grpc_method=\"Put\",grpc_code=\"OK\"}", 20.0),
        ("grpc_server_handled_total{grpc_method=\"Put\",grpc_code=\"NotFound\"}", 1.0),
        ("grpc_server_handling_seconds_count{grpc_method=\"Put\"}", 21.0),
        ("grpc_server_handling_seconds_count{grpc_method=\"Range\"}", 10.0),
        ("keelson_request_phase_seconds_count{kind=\"write\",phase=\"queue\"}", 22.0),
        ("keelson_request_phase_seconds_count{kind=\"write\",phase=\"raft\"}", 22.0),
        ("keelson_request_phase_seconds_count{kind=\"write\",phase=\"fsync\"}", 22.0),
        ("keelson_request_phase_seconds_count{kind=\"write\",phase=\"apply\"}", 22.0),
        ("keelson_request_phase_seconds_count{kind=\"write\",phase=\"send\"}", 22.0),
        ("keelson_request_phase_seconds_count{kind=\"read\",phase=\"barrier\"}", 10.0),
        ("keelson_request_phase_seconds_count{kind=\"read\",phase=\"read\"}", 10.0),
    ] {
        assert!((grew(name) - by).abs() < 0.5, "{name} grew by {} and not {by}", grew(name));
    }
    for (name, least) in [
        ("etcd_server_proposals_committed_total", 22.0),
        ("etcd_server_proposals_applied_total", 22.0),
        ("etcd_disk_wal_fsync_duration_seconds_count", 22.0),
        ("etcd_disk_wal_write_duration_seconds_count", 22.0),
        ("etcd_disk_wal_write_bytes_total", 20_000.0),
        ("etcd_disk_backend_commit_duration_seconds_count", 22.0),
        ("etcd_network_client_grpc_received_bytes_total", 20_000.0),
        ("etcd_network_client_grpc_sent_bytes_total", 200_000.0),
        ("etcd_server_client_requests_total{type=\"unary\"}", 32.0),
    ] {
        assert!(grew(name) >= least, "{name} grew by {} and not {least}", grew(name));
    }
    // What a phase is summed up to is no more than what the requests took.
    let phases: f64 = ["queue", "raft", "apply"]
        .iter()
        .map(|phase| grew(&format!("keelson_request_phase_seconds_sum{{phase=\"{phase}\"}}")))
        .sum();
    let requests = grew("etcd_server_request_duration_seconds_sum{type=\"put\"}")
        + grew("etcd_server_request_duration_seconds_sum{type=\"txn\"}");
    assert!(phases > 0.0 && phases <= requests, "{phases} s of {requests} s");
    let fsync = grew("keelson_request_phase_seconds_sum{phase=\"fsync\"}");
    let raft = grew("keelson_request_phase_seconds_sum{phase=\"raft\"}");
    assert!(fsync > 0.0 && fsync <= raft, "{fsync} s of {raft} s");
    for name in ["etcd_server_has_leader", "etcd_server_is_leader"] {
        assert!((after.sum(name) - 1.0).abs() < 0.5, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_streams_are_those_started_and_not_handled() {
    let server = Server::start(Kind::Keelson);
    let open = |page: &Page, method: &str| {
        let labels = format!("{{grpc_type=\"bidi_stream\",grpc_method=\"{method}\"}}");
        page.sum(&format!("grpc_server_started_total{labels}"))
            - page.sum(&format!("grpc_server_handled_total{labels}"))
    };
    let is = |page: &Page, method, count: f64| (open(page, method) - count).abs() < 0.5;
    let client = server.client().await;
    let mut streams = Vec::new();
    for n in 0..3 {
        streams.push(watch(&client, &format!("k{n}")).await);
    }
    let (renewals, mut receiver) = mpsc::channel(10);
    let asked = stream::poll_fn(move |cx| receiver.poll_recv(cx));
    client.lease().lease_grant(LeaseGrantRequest { ttl: 100, id: 7 }).await.unwrap();
    renewals.send(LeaseKeepAliveRequest { id: 7 }).await.unwrap();
    let mut kept = client.lease().lease_keep_alive(asked).await.unwrap().into_inner();
    kept.message().await.unwrap().unwrap();
    for (n, (_, responses)) in streams.iter_mut().enumerate() {
        send(&client, &Request::Put(put(format!("k{n}"), "x"))).await.unwrap();
        let events = within(START_BOUND, "an event", responses.message()).await.unwrap().unwrap();
        assert_eq!(events.events.len(), 1);
    }
    let page = Page::of(&server);
    assert!(is(&page, "Watch", 3.0) && is(&page, "LeaseKeepAlive", 1.0), "{page:?}");
    for (name, value) in [
        ("grpc_server_msg_received_total{grpc_method=\"Watch\",grpc_type=\"bidi_stream\"}", 3.0),
        ("grpc_server_msg_sent_total{grpc_method=\"Watch\",grpc_type=\"bidi_stream\"}", 6.0),
        ("grpc_server_msg_received_total{grpc_method=\"LeaseKeepAlive\"}", 1.0),
        ("grpc_server_msg_sent_total{grpc_method=\"LeaseKeepAlive\"}", 1.0),
        ("etcd_debugging_mvcc_watch_stream_total", 3.0),
        ("etcd_debugging_mvcc_watcher_total", 3.0),
        ("etcd_debugging_mvcc_events_total", 3.0),
        ("etcd_debugging_lease_renewed_total", 1.0),
        ("etcd_server_client_requests_total{type=\"stream\"}", 4.0),
    ] {
        assert!((page.sum(name) - value).abs() < 0.5, "{name} is {}", page.sum(name));
    }
    for slices in
        ["watch_stream_duration", "watch_stream_duration_per_event", "control_stream_duration"]
    {
        let name = format!("etcd_debugging_server_watch_send_loop_{slices}_seconds_count");
        assert!(page.sum(&name) >= 3.0, "{name}");
    }
    // One goes without a word, one says that it has said all, the rest go with their connection.
    drop(streams.pop());
    shown(&server, "one stream less", |page| is(page, "Watch", 2.0));
    drop(renewals);
    while kept.message().await.unwrap().is_some() {}
    let page = shown(&server, "no keep-alives", |page| is(page, "LeaseKeepAlive", 0.0));
    let ended = "grpc_server_handled_total{grpc_method=\"LeaseKeepAlive\",grpc_code=\"OK\"}";
    assert!((page.sum(ended) - 1.0).abs() < 0.5, "{}", page.sum(ended));
    drop((streams, kept, client));
    let page = shown(&server, "no streams", |page| is(page, "Watch", 0.0));
    let gone = "grpc_server_handled_total{grpc_method=\"Watch\",grpc_code=\"Canceled\"}";
    assert!((page.sum(gone) - 3.0).abs() < 0.5, "{}", page.sum(gone));
    assert!(page.sum("etcd_debugging_mvcc_watch_stream_total").abs() < 0.5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upkeep_is_counted() {
    let server = Server::start(Kind::Keelson);
    traffic(&server).await;
    let page = shown(&server, "old revisions are removed", |page| {
        page.sum("etcd_debugging_mvcc_db_compaction_last") > 0.5
    });
    for name in [
        "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count",
        "etcd_mvcc_hash_rev_duration_seconds_count",
        "etcd_disk_backend_defrag_duration_seconds_count",
        "etcd_disk_backend_snapshot_duration_seconds_count",
        "etcd_server_learner_promote_failures",
        "etcd_debugging_server_alarms{alarm_type=\"CORRUPT\"}",
        "etcd_debugging_mvcc_db_compaction_keys_total",
        "etcd_debugging_lease_granted_total",
        "etcd_debugging_lease_renewed_total",
        "etcd_debugging_lease_ttl_total_count",
        "keelson_leases",
        "keelson_quota_used_bytes",
        "keelson_disk_free_bytes",
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "etcd_mvcc_db_total_size_in_bytes",
    ] {
        assert!(page.sum(name) >= 1.0, "{name} is {}", page.sum(name));
    }
    assert!((page.sum("etcd_debugging_mvcc_compact_revision") - 3.0).abs() < 0.5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_count_each_other() {
    let cluster = Cluster::start_with(3, &[STEADY]);
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let client = cluster.servers[follower].client().await;
    for n in 0..20 {
        send(&client, &Request::Put(put(format!("k{n}"), "v".repeat(1_000)))).await.unwrap();
    }
    let members: Vec<_> = all().into_iter().filter(|family| needs_a_member(family.name)).collect();
    // The other follower may hear of the puts later than who asked for them.
    let page = reached(
        &cluster.servers[leader],
        &[
            ("etcd_network_peer_round_trip_time_seconds_count", 2.0),
            ("etcd_network_active_peers", 2.0),
            ("etcd_network_known_peers", 2.0),
            ("etcd_network_peer_sent_bytes_total", 40_000.0),
            ("etcd_network_peer_received_bytes_total", 20_000.0),
        ],
    );
    for family in members
        .iter()
        .filter(|family| !family.name.contains("snapshot") && !family.name.contains("tls"))
    {
        let name = family.name;
        assert_eq!(page.types.get(name).map(String::as_str), Some(family.kind), "{name}");
        assert_eq!(page.labels(name), BTreeSet::from([family.labels.clone()]), "{name}");
    }
    reached(
        &cluster.servers[follower],
        &[
            ("etcd_network_peer_sent_bytes_total", 20_000.0),
            ("etcd_network_peer_received_bytes_total", 20_000.0),
            ("keelson_request_phase_seconds_count{kind=\"write\",phase=\"raft\"}", 20.0),
        ],
    );
    let mut cluster = cluster;
    cluster.servers[follower].kill();
    shown(&cluster.servers[leader], "one is gone", |page| {
        page.sum("etcd_network_active_peers") < 1.5
    });
    let lost = ["etcd_network_disconnected_peers_total", "etcd_network_peer_sent_failures_total"];
    reached(&cluster.servers[leader], &lost.map(|name| (name, 1.0)));
    cluster.servers[(leader + 2) % 3].kill();
    a_read_that_is_given_up_is_counted(&cluster.servers[leader]).await;
}

/// Of a member without a quorum, where reads wait.
async fn a_read_that_is_given_up_is_counted(server: &Server) {
    let count = |page: &Page, name| page.sum(&format!("{name}{{grpc_method=\"Range\"}}"));
    let open = |page: &Page| {
        count(page, "grpc_server_started_total") - count(page, "grpc_server_handled_total")
    };
    let client = server.client().await;
    let reading = tokio::spawn(async move { client.kv().range(get("k0")).await });
    shown(server, "a read that waits", |page| open(page) > 0.5);
    reading.abort();
    let page = shown(server, "no read that waits", |page| open(page) < 0.5);
    let gone = "grpc_server_handled_total{grpc_method=\"Range\",grpc_code=\"Canceled\"}";
    assert!((page.sum(gone) - 1.0).abs() < 0.5, "{}", page.sum(gone));
}
