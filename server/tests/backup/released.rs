//! Data of earlier releases opens whole, and data of later ones is refused as such.

use std::path::Path;
use std::process::Command;

use keelson_store::engine::{Engine, RocksEngine, RocksOptions, Table, WriteBatch};

use super::tools::{Tool, succeeded};
use crate::common::{CtlOutput, Kind, START_BOUND, Server, etcdctl, http_request, remove};

/// A server on the data that `fixtures/write` made with release 9512bad; not started.
fn unpacked() -> Server {
    let server = Server::prepare(Kind::Keelson, &[]);
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/9512bad.tar.gz");
    let mut tar = Command::new("tar");
    succeeded(&tar.arg("-xzf").arg(fixture).current_dir(server.folder()).output().unwrap());
    server
}

fn ctl(server: &Server, user: &str, command: &str) -> CtlOutput {
    let args = ["--user", user].into_iter().chain(command.split(' ')).map(str::to_owned);
    etcdctl(server, &args.collect::<Vec<_>>(), "")
}

fn check_contents(server: &Server) {
    let root = |command: &str| String::from_utf8(ctl(server, "root:root", command).stdout).unwrap();
    assert_eq!(root("get a z"), "app/a\n4\nleased\nflushed\ntail\nunflushed\n");
    assert_eq!(root("get a z --rev=3"), "app/a\n2\n");
    assert_eq!(root("get a z --rev=5"), "app/a\n3\ngone\nsoon\n");
    assert!(root("get a -w json").contains("\"revision\":9,"));
    assert!(ctl(server, "root:root", "get a --rev=2").stderr.contains("compacted"));
    let show = |id| root(&format!("lease timetolive --keys {id}"));
    let list = root("lease list");
    let leases: Vec<_> = list.lines().skip(1).map(show).collect();
    for (ttl, key) in [("TTL(100000s)", "[leased]"), ("TTL(200000s)", "[tail]")] {
        assert!(
            leases.iter().any(|lease| lease.contains(ttl) && lease.contains(key)),
            "{leases:?}"
        );
    }
    assert_eq!(ctl(server, "reader:changed", "get app/a").stdout, b"app/a\n4\n");
    assert!(ctl(server, "reader:changed", "get tail").stderr.contains("permission denied"));
    assert!(ctl(server, "reader:reader", "get app/a").stderr.contains("authentication failed"));
}

#[test]
fn a_data_directory_of_the_first_release_opens_whole() {
    let mut server = unpacked();
    let verified =
        Tool::Keelson.run(["verify", "-w=json", "--data-dir", server.data_dir.to_str().unwrap()]);
    let verdict: serde_json::Value = serde_json::from_slice(&verified.stdout).unwrap();
    assert_eq!(verdict["revision"], 7, "the last two revisions are only in the WAL");
    for _ in 0..2 {
        server.launch();
        check_contents(&server);
        let metrics = http_request(&server.endpoint(), "GET", "/metrics").body;
        for level in ["{kind=\"available\"} 2", "{kind=\"required\"} 1"] {
            assert!(metrics.contains(&format!("keelson_feature_level{level}")), "{level}");
        }
        server.terminate(START_BOUND).unwrap();
    }
}

#[test]
fn a_backup_of_the_first_release_restores_whole() {
    let mut server = unpacked();
    remove(&server.data_dir);
    let file = server.folder().join("backup.db");
    succeeded(&Tool::Keelson.restore(&file, &server, &["--bump-revision=0"]));
    server.launch();
    check_contents(&server);
}

fn assert_refused(server: &mut Server, reason: &str) {
    let log = server.try_launch().expect_err(reason).log;
    assert!(log.contains(reason) && !log.contains("corrupt") && !log.contains("damaged"), "{log}");
    assert!(!server.data_dir.join("member/quarantine").exists(), "{reason}");
}

#[test]
fn a_newer_store_is_refused_as_newer() {
    // Key in the meta table, offset in the record, and the message.
    for (key, offset, reason) in [
        (1, 0, "schema version 9"),
        (2, 0, "schema version 9"),
        (3, 0, "unknown tag or version 9"),
        (3, 25, "requires feature level 9"),
        (4, 0, "schema version 9"),
    ] {
        let mut server = unpacked();
        let options = RocksOptions { memtable_bytes: 4 << 20, block_cache_bytes: 4 << 20 };
        let engine = RocksEngine::open(&server.data_dir.join("member/store"), &options).unwrap();
        let mut record = engine.snapshot().get(Table::Meta, &[key]).unwrap().unwrap().to_vec();
        record[offset] = 9;
        let mut batch = WriteBatch::default();
        batch.put(Table::Meta, &[key], &record);
        engine.write(&batch).unwrap();
        engine.flush().unwrap();
        drop(engine);
        assert_refused(&mut server, reason);
    }
}

#[test]
fn a_newer_stamp_is_refused_before_the_store_is_opened() {
    for (version, reason) in [(1, "requires feature level 9"), (2, "unknown format version")] {
        let mut server = unpacked();
        let fields =
            "cluster_id 1\nmember_id 1\ninstance 1\norigin 0\nwal_lsn 0\nfeature_level 9\n";
        let text = format!("keelson-stamp {version}\n{fields}");
        let sealed = format!("{text}crc32 {:08x}\n", crc32fast::hash(text.as_bytes()));
        std::fs::write(server.data_dir.join("member/stamp"), sealed).unwrap();
        std::fs::write(server.data_dir.join("member/store/CURRENT"), "a newer engine").unwrap();
        assert_refused(&mut server, reason);
    }
}
