//! A member whose files are lost, stale, foreign or corrupt serves every acknowledged write or none.

use std::fs;
use std::path::{Path, PathBuf};

use keelson_api::etcdserverpb::RangeRequest;

use super::common::requests::{all, put};
use super::common::{
    Cluster, Kind, Reply, Request, START_BOUND, STEADY, Server, copy, insist, poll, remove, status,
};
use super::integrity::flip;
use super::membership::{added, removed};

const SMALL_WAL: [&str; 3] =
    ["--keelson-wal-segment-bytes=1048576", "--max-request-bytes=200000", STEADY];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Part {
    Current,
    Missing,
    Empty,
    Stale,
    Foreign,
}

const PARTS: [Part; 5] = [Part::Current, Part::Missing, Part::Empty, Part::Stale, Part::Foreign];

impl Part {
    /// Where the test keeps this version of the directory `member`.
    fn saved(self, server: &Server) -> PathBuf {
        server.folder().join(format!("{self:?}"))
    }

    fn install(self, server: &Server, name: &str) {
        let path = member(server).join(name);
        remove(&path);
        match self {
            Self::Missing => {}
            Self::Empty if name == "identity" => fs::write(path, "").unwrap(),
            Self::Empty => fs::create_dir(path).unwrap(),
            Self::Current | Self::Stale | Self::Foreign => {
                copy(&self.saved(server).join(name), &path)
            }
        }
    }
}

fn member(server: &Server) -> PathBuf {
    server.data_dir.join("member")
}

async fn write(server: &Server, keys: std::ops::Range<i64>) {
    let client = server.client().await;
    for key in keys {
        insist(&client, &Request::Put(put(key.to_string(), vec![7; 120_000]))).await.unwrap();
    }
}

async fn count(server: &Server) -> i64 {
    let found =
        insist(&server.client().await, &Request::Range(RangeRequest { count_only: true, ..all() }))
            .await;
    let Ok(Reply::Range(found)) = found else { panic!("{found:?}") };
    found.count
}

async fn check_every_combination(members: usize) {
    // The foreign WAL and store have the same ids and a longer log. The foreign identity has other ids.
    let mut cluster = Cluster::start_with(members, &SMALL_WAL);
    write(&cluster.servers[0], 100..130).await;
    cluster.servers[0].terminate(START_BOUND).unwrap();
    cluster.kill();
    let foreign = Part::Foreign.saved(&cluster.servers[0]);
    copy(&member(&cluster.servers[0]), &foreign);
    copy(&member(&Server::start(Kind::Keelson)).join("identity"), &foreign.join("identity"));
    cluster.servers.iter().for_each(|server| remove(&server.data_dir));

    cluster.launch();
    let server = &mut cluster.servers[0];
    write(server, 0..5).await;
    server.terminate(START_BOUND).unwrap();
    copy(&member(server), &Part::Stale.saved(server));
    let stamp = |dir: &Path| fs::read(dir.join("stamp")).unwrap();
    server.launch();
    write(server, 5..10).await;
    let is_updated = || stamp(&member(server)) != stamp(&Part::Stale.saved(server));
    poll(START_BOUND, || is_updated().then_some(())).expect("the stamp follows the WAL");
    server.kill();
    copy(&member(server), &Part::Current.saved(server));

    for wal in PARTS {
        for store in PARTS {
            // The identity file never changes, so it cannot be stale.
            for identity in PARTS.into_iter().filter(|part| *part != Part::Stale) {
                copy(&Part::Current.saved(server), &member(server));
                for (part, name) in [(wal, "wal"), (store, "store"), (identity, "identity")] {
                    part.install(server, name);
                }
                let case = format!("WAL {wal:?}, store {store:?}, identity {identity:?}");
                let started = server.try_launch();
                if [wal, identity] == [Part::Current; 2] && store != Part::Foreign {
                    started.expect(&case);
                    assert_eq!(count(server).await, 10, "{case}");
                    server.kill();
                } else {
                    let refused = started.expect_err(&case);
                    assert_eq!(refused.status.and_then(|status| status.code()), Some(1), "{case}");
                    assert!(!refused.log.contains("listening for peers"), "{case}");
                }
            }
        }
    }
}

#[tokio::test]
async fn a_single_node_starts_only_with_its_own_current_state() {
    check_every_combination(1).await;
}

#[tokio::test]
async fn a_member_of_three_starts_only_with_its_own_current_state() {
    check_every_combination(3).await;
}

#[tokio::test]
async fn an_unmounted_wal_is_refused_before_the_first_flush() {
    let mut server = Server::start_with(Kind::Keelson, &["--wal-dir=mounted"]);
    write(&server, 0..5).await;
    server.kill();
    // Feature level 1 writes no stamp.
    remove(&member(&server).join("stamp"));
    server.flags.push("--wal-dir=unmounted".to_owned());
    for _ in 0..2 {
        let refused = server.try_launch().expect_err("the writes are in the other directory");
        assert!(refused.log.contains("the WAL is missing"), "{}", refused.log);
    }
    server.flags.pop();
    server.launch();
    assert_eq!(count(&server).await, 5);
}

/// Its store was last flushed when the peer URL still belonged to the member that it replaced.
#[tokio::test]
async fn a_replaced_member_restarts_after_a_crash() {
    let mut cluster = Cluster::start_with(3, &[STEADY]);
    let mut server = cluster.servers.remove(2);
    write(&server, 0..5).await;
    let old = status(&server).await.header.unwrap().member_id;
    server.terminate(START_BOUND).unwrap();
    copy(&member(&server), &Part::Stale.saved(&server));
    remove(&Part::Stale.saved(&server).join("store/stamp"));
    remove(&server.data_dir);
    removed(&cluster.servers[0], old).await;
    added(&cluster.servers[0], &server, false).await;
    server.flags.push("--initial-cluster-state=existing".to_owned());
    server.launch();
    server.kill();
    Part::Stale.install(&server, "store");
    remove(&member(&server).join("table-sums"));
    server.launch();
    assert_eq!(count(&server).await, 5);
}

/// Both histories have the same cluster id, and the same log ids at their start.
#[tokio::test]
async fn a_majority_that_is_bootstrapped_again_does_not_merge_with_the_old_member() {
    let mut cluster = Cluster::start(3);
    write(&cluster.servers[2], 0..5).await;
    cluster.kill();
    let mut old = cluster.servers.remove(2);
    cluster.servers.iter().for_each(|server| remove(&server.data_dir));
    cluster.launch();
    old.spawn();
    old.wait_log("have different origins");
    assert_eq!(count(&cluster.servers[0]).await, 0);
    assert!(!old.log().contains("ready to serve"), "{}", old.log_tail());
    old.kill();
    old.flags.push("--force-new-cluster".to_owned());
    old.launch();
    assert_eq!(count(&old).await, 5);
}

/// A complete old copy looks like a member that was down. The member with the newer data notices.
#[tokio::test]
async fn a_member_stops_and_keeps_its_data_if_the_majority_was_rolled_back() {
    let mut cluster = Cluster::start(3);
    cluster.kill();
    cluster.servers.iter().for_each(|server| copy(&member(server), &Part::Stale.saved(server)));
    cluster.launch();
    let mut newer = cluster.servers.remove(2);
    write(&newer, 0..30).await;
    newer.terminate(START_BOUND).unwrap();
    let term = status(&cluster.servers[0]).await.raft_term;
    cluster.kill();
    cluster.servers.iter().for_each(|server| copy(&Part::Stale.saved(server), &member(server)));
    cluster.launch();
    while status(&cluster.servers[0]).await.raft_term <= term + 1 {
        cluster.kill();
        cluster.launch();
    }
    let refused = newer.try_launch().expect_err("the leader lacks committed entries");
    assert!(refused.log.contains("has another history"), "{}", refused.log);
    cluster.kill();
    newer.flags.push("--force-new-cluster".to_owned());
    newer.launch();
    assert_eq!(count(&newer).await, 30);
}

fn corrupt_second_segment(server: &Server) {
    let files = fs::read_dir(member(server).join("wal")).unwrap();
    let mut segments: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    segments.sort_unstable();
    flip(&segments[1]);
}

#[tokio::test]
async fn a_leader_with_a_corrupt_old_segment_sends_a_snapshot() {
    let mut cluster = Cluster::start_with(3, &SMALL_WAL);
    let mut away = cluster.servers.remove(2);
    away.terminate(START_BOUND).unwrap();
    write(&cluster.servers[0], 0..60).await;
    // After a restart no entry is cached in memory.
    cluster.kill();
    cluster.launch();
    let leader = cluster.leader().await;
    corrupt_second_segment(&cluster.servers[leader]);
    away.launch();
    assert!(cluster.servers[leader].alive(), "{}", cluster.servers[leader].log_tail());
    away.wait_log("installed a snapshot");
    assert_eq!(count(&away).await, 60);
}

#[tokio::test]
async fn a_corrupt_old_segment_is_dropped_at_start_only_if_the_store_has_its_entries() {
    let mut server = Server::start_with(Kind::Keelson, &SMALL_WAL);
    write(&server, 0..30).await;
    server.kill();
    corrupt_second_segment(&server);
    let refused = server.try_launch().expect_err("the entries are nowhere else");
    assert!(refused.log.contains("is corrupt at offset"), "{}", refused.log);
    // The same flip repairs it.
    corrupt_second_segment(&server);
    server.launch();
    server.terminate(START_BOUND).unwrap();
    server.launch();
    write(&server, 30..40).await;
    server.kill();
    corrupt_second_segment(&server);
    for _ in 0..2 {
        server.launch();
        assert_eq!(count(&server).await, 40);
        server.kill();
    }
}
