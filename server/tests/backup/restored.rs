//! What a restore makes: members of one cluster, a directory of its own, or nothing.

use std::process::{Command, Stdio};
use std::time::Duration;

use super::tools::{Tool, everything_at, fill, leases, look, revision, save, stderr, succeeded};
use crate::common::requests::{all, compact, put};
use crate::common::{Cluster, Kind, START_BOUND, STEADY, Server, now};
use keelson_api::etcdserverpb::RangeRequest;

#[tokio::test]
async fn one_file_makes_a_cluster() {
    let source = Server::start(Kind::Keelson);
    let client = source.client().await;
    fill(&client, 600, true).await;
    let seen = look(&client).await;
    let file = save(&source, "backup.db");
    let mut cluster = Cluster::prepare(3, &["--initial-cluster-token=restored", STEADY]);
    for server in &cluster.servers {
        let flags = ["--initial-cluster-token=restored"];
        succeeded(&Tool::Keelson.restore(&file, server, &flags));
    }
    // Two are enough, and the third one catches up by the log alone.
    for server in &mut cluster.servers[..2] {
        server.spawn();
    }
    for server in &cluster.servers[..2] {
        server.wait_log("ready to serve client requests");
    }
    let client = cluster.servers[1].client().await;
    assert_eq!(everything_at(&client, 0).await, seen.at[0].1);
    let raised = revision(&client).await;
    assert!(raised > seen.revision + 1_000_000_000, "{raised}");
    for number in 0..50 {
        client.kv().put(put(format!("after/{number}"), "x")).await.unwrap();
    }
    assert_eq!(revision(&client).await, raised + 50);
    cluster.servers[2].launch();
    cluster.check_same_data().await;
    assert!(!cluster.servers[2].log().contains("installed a snapshot"));
    assert_eq!(leases(&cluster.servers[2].client().await, 3).await, seen.leases);
    cluster.kill();
    cluster.launch();
    cluster.check_same_data().await;
    // A cluster of its own: one more member can be added, removed, and backed up again.
    let again = save(&cluster.servers[2], "again.db");
    let mut alone = Server::prepare(Kind::Keelson, &[]);
    succeeded(&Tool::Keelson.restore(&again, &alone, &["--bump-revision=0"]));
    alone.launch();
    let client = alone.client().await;
    assert_eq!(revision(&client).await, raised + 50);
    let rows = everything_at(&client, 0).await;
    assert_eq!(rows.len(), seen.at[0].1.len() + 50);
    alone.kill();
    alone.launch();
    assert_eq!(everything_at(&alone.client().await, 0).await, rows);
}

#[tokio::test]
async fn a_backup_is_one_moment_whatever_is_written_meanwhile() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    fill(&client, 2000, false).await;
    let writing = tokio::spawn({
        let client = client.clone();
        async move { super::tools::fill_more(&client, 4000).await }
    });
    let before = revision(&client).await;
    client.kv().compact(compact(before / 2)).await.unwrap();
    let file = tokio::task::spawn_blocking(move || {
        let file = save(&server, "backup.db");
        (server, file)
    });
    let (server, file) = file.await.unwrap();
    writing.await.unwrap();
    let mut restored = Server::prepare(Kind::Keelson, &[]);
    succeeded(&Tool::Keelson.restore(&file, &restored, &["--bump-revision=0"]));
    restored.launch();
    let copy = restored.client().await;
    let last = revision(&copy).await;
    assert!(last >= before);
    for at in [before / 2, before, last] {
        assert_eq!(everything_at(&copy, at).await, everything_at(&client, at).await, "at {at}");
    }
    let hidden = RangeRequest { revision: before / 2 - 1, ..all() };
    assert!(copy.kv().range(hidden).await.is_err());
    drop(server);
}

#[tokio::test]
async fn directories_that_hold_something_are_left_alone() {
    let source = Server::start(Kind::Keelson);
    fill(&source.client().await, 100, false).await;
    let file = save(&source, "backup.db");
    let mut server = Server::prepare(Kind::Keelson, &[]);
    let keepsake = server.data_dir.join("keepsake");
    std::fs::create_dir_all(&server.data_dir).unwrap();
    std::fs::write(&keepsake, "kept").unwrap();
    let refused = Tool::Keelson.restore(&file, &server, &[]);
    assert!(!refused.status.success() && stderr(&refused).contains("is not empty"));
    assert_eq!(std::fs::read_to_string(&keepsake).unwrap(), "kept");
    std::fs::remove_file(&keepsake).unwrap();
    // The log's directory, too.
    let wal = server.folder().join("wal");
    let wal_flag = format!("--wal-dir={}", wal.display());
    std::fs::create_dir_all(&wal).unwrap();
    std::fs::write(wal.join("keepsake"), "kept").unwrap();
    let refused = Tool::Keelson.restore(&file, &server, &[&wal_flag]);
    assert!(!refused.status.success() && stderr(&refused).contains("is not empty"));
    std::fs::remove_file(wal.join("keepsake")).unwrap();
    succeeded(&Tool::Keelson.restore(&file, &server, &[&wal_flag]));
    assert!(!server.data_dir.join("member/wal").exists() && wal.exists());
    let refused = Tool::Keelson.restore(&file, &server, &[]);
    assert!(!refused.status.success(), "it is there already");
    server.flags = vec![wal_flag];
    server.launch();
    assert!(!everything_at(&server.client().await, 0).await.is_empty());
}

#[tokio::test]
async fn an_interrupted_restore_leaves_nothing_that_starts() {
    let source = Server::start(Kind::Keelson);
    fill(&source.client().await, 8000, false).await;
    let file = save(&source, "backup.db");
    let mut server = Server::prepare(Kind::Keelson, &[]);
    let start = now();
    succeeded(&Tool::Keelson.restore(&file, &server, &["--bump-revision=0"]));
    let whole = start.elapsed();
    server.launch();
    let rows = everything_at(&server.client().await, 0).await;
    let (mut halves, mut wholes) = (0, 0);
    for round in 0..12 {
        let mut server = Server::prepare(Kind::Keelson, &[]);
        let mut child = Command::new(env!("CARGO_BIN_EXE_keelson"))
            .args(["utl", "snapshot", "restore", "--bump-revision=0"])
            .arg(&file)
            .arg(format!("--data-dir={}", server.data_dir.display()))
            .arg(format!("--initial-cluster=default={}", server.peer_url()))
            .arg(format!("--initial-advertise-peer-urls={}", server.peer_url()))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        tokio::time::sleep(whole * round / 10).await;
        child.kill().unwrap();
        child.wait().unwrap();
        if server.data_dir.join("member").exists()
            && !server.data_dir.join("restore-incomplete").exists()
        {
            server.launch();
            assert_eq!(everything_at(&server.client().await, 0).await, rows);
            wholes += 1;
        } else if server.data_dir.join("restore-incomplete").exists() {
            let refused = server.try_launch().expect_err("it is half of one");
            assert!(refused.log.contains("an interrupted restore"), "{}", refused.log);
            halves += 1;
        }
    }
    assert!(halves + wholes > 0, "all were killed before they began");
    // However it went above: this is what a half looks like.
    let mut server = Server::prepare(Kind::Keelson, &[]);
    std::fs::create_dir_all(server.data_dir.join("restore-incomplete")).unwrap();
    let refused = server.try_launch().expect_err("it is half of one");
    assert!(refused.log.contains("an interrupted restore"), "{}", refused.log);
}

/// What the server may take for a backup beside what it has at rest, where caches and RocksDB's own
/// readers have their share too.
const EXTRA_BYTES_MAX: u64 = 64 << 20;

fn resident(server: &Server, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let line = status.lines().find(|line| line.starts_with(field)).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() << 10
}

/// All of it lies below the compacted revision, so that all has to be sorted.
#[tokio::test]
async fn a_backup_takes_bounded_memory_and_cleans_up() {
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    let value = vec![b'v'; 8 << 10];
    for first in 0..320_u32 {
        let puts = (0..64).map(|number| {
            // Neither in the order of keys nor in that of revisions.
            let number = (first * 64 + number).wrapping_mul(0x9e37_79b1);
            crate::common::requests::op(put(number.to_be_bytes().to_vec(), value.clone()))
        });
        let txn = crate::common::requests::txn(vec![], puts.collect(), vec![]);
        client.kv().txn(txn).await.unwrap();
    }
    let last = revision(&client).await;
    client.kv().compact(compact(last)).await.unwrap();
    std::fs::write(format!("/proc/{}/clear_refs", server.pid()), "5").unwrap();
    let before = resident(&server, "VmRSS:");
    let file = save(&server, "backup.db");
    let extra = resident(&server, "VmHWM:").saturating_sub(before);
    assert!(extra < EXTRA_BYTES_MAX, "{} MB more", extra >> 20);
    assert!(std::fs::metadata(&file).unwrap().len() > 160 << 20);
    let scratch = server.data_dir.join("member/outgoing-backup");
    assert_eq!(std::fs::read_dir(scratch).unwrap().count(), 0);
    let mut restored = Server::prepare(Kind::Keelson, &[]);
    succeeded(&Tool::Keelson.restore(&file, &restored, &["--bump-revision=0"]));
    restored.launch();
    let rows = everything_at(&restored.client().await, 0).await;
    assert!(rows == everything_at(&client, 0).await);
    assert_eq!(rows.len(), 320 * 64);
}

#[tokio::test]
async fn a_client_that_goes_away_leaves_nothing_behind() {
    use keelson_api::etcdserverpb::SnapshotRequest;
    let server = Server::start(Kind::Keelson);
    let client = server.client().await;
    fill(&client, 3000, true).await;
    let begin = || async {
        let start = now();
        loop {
            let answer = client.maintenance().snapshot(SnapshotRequest {}).await;
            if let Ok(messages) = answer {
                return messages.into_inner();
            }
            assert!(start.elapsed() < START_BOUND, "places of backups are not given back");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    for _ in 0..6 {
        // Dropped before the end: its place is free again soon, for no more are made than two.
        assert!(begin().await.message().await.unwrap().is_some());
    }
    let (mut messages, mut bytes, mut last) = (begin().await, 0, u64::MAX);
    while let Some(message) = messages.message().await.unwrap() {
        assert!(message.remaining_bytes <= last);
        (bytes, last) = (bytes + message.blob.len(), message.remaining_bytes);
    }
    assert_eq!((bytes % 512, last), (32, 0));
}
