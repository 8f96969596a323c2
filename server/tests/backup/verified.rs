//! `utl verify` of data directories, good and damaged, and `utl hashkv` of snapshots.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Output;

use keelson_api::client::Client;
use keelson_api::etcdserverpb::HashKvRequest;

use super::tools::{Tool, fill, revision, save, stderr, succeeded};
use crate::common::requests::delete_range;
use crate::common::{Kind, START_BOUND, Server};

fn verify(server: &Server) -> Output {
    Tool::Keelson.run(["verify", "--data-dir", server.data_dir.to_str().unwrap()])
}

fn verdict(server: &Server) -> String {
    let output = verify(server);
    succeeded(&output);
    String::from_utf8(output.stdout).unwrap()
}

/// All files below a folder, with what is in them.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            let bytes = std::fs::read(&path).unwrap();
            found.insert(path, bytes);
        }
    }
    found
}

#[tokio::test]
async fn what_a_member_left_is_verified_and_not_touched() {
    let mut server = Server::start(Kind::Keelson);
    let client = server.client().await;
    fill(&client, 600, true).await;
    let running = verify(&server);
    assert_eq!(running.status.code(), Some(1));
    assert!(stderr(&running).contains("in use by a running member"), "{}", stderr(&running));
    server.kill();
    let before = files(&server.data_dir);
    let said = verdict(&server);
    assert!(said.contains("keys: consistent"), "{said}");
    assert!(
        said.contains("the whole WAL, replayed into an empty store, gives the same state"),
        "{said}"
    );
    let lock = server.data_dir.join("member/wal/LOCK");
    let mut after = files(&server.data_dir);
    let mut expected = before;
    for files in [&mut expected, &mut after] {
        files.remove(&lock);
    }
    assert!(after == expected, "something was changed");
    // A verification that is killed leaves its copy, and no other one may ever follow.
    let left = server.data_dir.join("verify/store");
    std::fs::create_dir_all(&left).unwrap();
    std::fs::write(left.join("000001.sst"), "a link").unwrap();
    server.launch();
    assert!(!left.parent().unwrap().exists(), "the start has removed it");
    server.terminate(START_BOUND).expect("it ends");
    assert!(verdict(&server).contains("the same"));
    // What was restored has a log that begins behind what the store has.
    server.launch();
    let file = save(&server, "backup.db");
    let restored = Server::prepare(Kind::Keelson, &[]);
    succeeded(&Tool::Keelson.restore(&file, &restored, &["--bump-revision=0"]));
    let said = verdict(&restored);
    assert!(said.contains("no entries") && said.contains("keys: consistent"), "{said}");
    succeeded(&Tool::Keelson.run(["defrag", "--data-dir", restored.data_dir.to_str().unwrap()]));
    for command in ["verify", "defrag"] {
        let nothing = Tool::Keelson.run([command, "--data-dir", "/nonexistent"]);
        assert!(stderr(&nothing).contains("not the data directory of a member"));
    }
}

#[tokio::test]
async fn a_flipped_byte_is_found() {
    let mut server = Server::start(Kind::Keelson);
    fill(&server.client().await, 600, true).await;
    server.terminate(START_BOUND).expect("it ends");
    let good = verdict(&server);
    let member = server.data_dir.join("member");
    let is_checked = |path: &Path, bytes: &[u8]| match path.extension().and_then(|e| e.to_str()) {
        Some("sst") => Some(bytes.len()),
        // A log file has room at its end that nothing was written to.
        Some("wal") => bytes.iter().rposition(|byte| *byte != 0),
        _ => None,
    };
    let mut flipped = 0;
    for (path, bytes) in files(&member) {
        let Some(used) = is_checked(&path, &bytes) else { continue };
        for at in (0..used / 2).step_by(used / 12 + 1) {
            let mut wrong = bytes.clone();
            wrong[at] ^= 0x10;
            std::fs::write(&path, &wrong).unwrap();
            let output = verify(&server);
            let text = stderr(&output);
            if output.status.success() {
                // Between two frames of the log there are bytes that mean nothing.
                let is_log = path.extension().is_some_and(|kind| kind == "wal");
                assert!(is_log, "{} at {at}", path.display());
                assert_eq!(String::from_utf8(output.stdout).unwrap(), good);
                continue;
            }
            assert_eq!(output.status.code(), Some(1), "{} at {at}", path.display());
            assert!(text.contains("corrupt") && !text.contains("panicked"), "{at}: {text}");
            flipped += 1;
        }
        std::fs::write(&path, &bytes).unwrap();
    }
    assert!(flipped > 20, "{flipped}");
    verdict(&server);
}

#[tokio::test]
async fn a_snapshot_hashes_as_in_etcd() {
    for compacting in [false, true] {
        let server = Server::start_with(Kind::Etcd, &["--unsafe-no-fsync"]);
        let client = server.client().await;
        fill(&client, 600, compacting).await;
        let file = save(&server, "backup.db");
        let last = revision(&client).await;
        for asked in [0, last, last - 1, last - last / 10] {
            assert_hashed_alike(&client, &file, asked).await;
        }
        let beyond = format!("--rev={}", last + 1);
        let refused = Tool::Keelson.run(["hashkv", file.to_str().unwrap(), &beyond]);
        assert!(stderr(&refused).contains("is a future revision"), "{}", stderr(&refused));
        // Where a compaction would leave nothing, etcd hashes all that there is.
        client.kv().delete_range(delete_range("\0", "\0")).await.unwrap();
        assert_hashed_alike(&client, &save(&server, "deleted.db"), 0).await;
    }
}

/// etcd hashes what it holds up to a revision as we hash a snapshot of it.
pub async fn assert_hashed_alike(etcd: &Client, file: &Path, revision: i64) {
    let said = etcd.maintenance().hash_kv(HashKvRequest { revision }).await.unwrap().into_inner();
    let ours = hashed(file, revision);
    assert_eq!(ours["hash"], said.hash, "at {revision} of {}", file.display());
    assert_eq!(ours["compactRevision"], said.compact_revision);
}

/// What `utl hashkv` says.
pub fn hashed(file: &Path, revision: i64) -> serde_json::Value {
    let rev = format!("--rev={revision}");
    let said = Tool::Keelson.run(["hashkv", file.to_str().unwrap(), &rev, "-w", "json"]);
    succeeded(&said);
    serde_json::from_slice(&said.stdout).unwrap()
}
