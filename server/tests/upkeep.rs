//! What a node does by itself: it refuses data when there is no room, takes it again when there is,
//! and drops history that is old.

#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "a test may panic and tell")]

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::common;
use common::{Cluster, Kind, START_BOUND, STEADY, Server, etcdctl, http_request, poll};
use keelson_api::client::Client;
use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb as pb;
use tonic::Status;

/// Longest wait for the node to notice that there is room again, or none.
const NOTICE_BOUND: Duration = START_BOUND;

const QUOTA_BYTES: usize = 6 << 20;

const VALUE_BYTES: usize = 16 << 10;

/// Writes that are tried at most until there is no room: a few times what fits.
const PUTS_MAX: usize = 4 * QUOTA_BYTES / VALUE_BYTES;

async fn client(server: &Server) -> Client {
    Client::connect(&[server.endpoint()]).await.unwrap()
}

fn key(number: usize) -> String {
    format!("key/{number:06}")
}

async fn put(client: &Client, number: usize) -> Result<(), Status> {
    put_bytes(client, number, VALUE_BYTES).await
}

async fn put_bytes(client: &Client, number: usize, len: usize) -> Result<(), Status> {
    let mut value = vec![0; len];
    // Nothing that a table could make smaller.
    let mut rng = common::Rng::new(u64::try_from(number).unwrap() + 1);
    value.iter_mut().for_each(|byte| *byte = u8::try_from(rng.below(256)).unwrap());
    let put = pb::PutRequest { key: key(number).into(), value: value.into(), ..Default::default() };
    client.kv().put(put).await.map(drop)
}

/// Puts one key after another until one is refused; answers with how many were taken.
async fn fill(client: &Client) -> usize {
    for number in 0..PUTS_MAX {
        if let Err(status) = put(client, number).await {
            assert_eq!(Etcd::from_status(&status), Some(Etcd::NoSpace), "{status:?}");
            return number;
        }
    }
    panic!("{PUTS_MAX} values fit");
}

async fn all(client: &Client) -> Vec<String> {
    let range = pb::RangeRequest {
        key: "key/".into(),
        range_end: "key0".into(),
        keys_only: true,
        ..Default::default()
    };
    let found = client.kv().range(range).await.unwrap().into_inner();
    found.kvs.into_iter().map(|kv| String::from_utf8(kv.key.to_vec()).unwrap()).collect()
}

async fn delete_all(client: &Client) -> i64 {
    let delete = pb::DeleteRangeRequest {
        key: "key/".into(),
        range_end: "key0".into(),
        ..Default::default()
    };
    let deleted = client.kv().delete_range(delete).await.unwrap().into_inner();
    deleted.header.unwrap().revision
}

async fn compact(client: &Client, revision: i64) {
    let compact = pb::CompactionRequest { revision, physical: true };
    client.kv().compact(compact).await.unwrap();
}

fn ctl(server: &Server, args: &[&str]) -> common::CtlOutput {
    let args: Vec<_> = args.iter().map(ToString::to_string).collect();
    etcdctl(server, &args, "")
}

/// What is raised, if the server says anything.
fn try_alarms(server: &Server) -> Option<String> {
    let listed = ctl(server, &["alarm", "list"]);
    (listed.code == Some(0)).then(|| String::from_utf8(listed.stdout).unwrap())
}

fn alarms(server: &Server) -> String {
    try_alarms(server).expect("alarms are listed")
}

fn health(server: &Server) -> (u16, String) {
    let response = http_request(&server.endpoint(), "GET", "/health");
    (response.status, response.body)
}

/// Returns when the alarm is raised, or over.
fn wait_for_alarm(server: &Server, raised: bool) {
    let look = || (try_alarms(server)?.contains("NOSPACE") == raised).then_some(());
    poll(NOTICE_BOUND, look).unwrap_or_else(|| panic!("alarm raised: {}", !raised));
}

#[tokio::test]
async fn a_full_store_refuses_data_and_takes_it_again_when_it_is_not() {
    let server =
        Server::start_with(Kind::Keelson, &[&format!("--quota-backend-bytes={QUOTA_BYTES}")]);
    let client = client(&server).await;
    let taken = fill(&client).await;
    assert!(taken * VALUE_BYTES > QUOTA_BYTES / 2, "{taken} values and no more");
    wait_for_alarm(&server, true);
    assert_eq!(health(&server).0, 503);
    assert!(health(&server).1.contains("ALARM NOSPACE"), "{:?}", health(&server));
    // What was refused was not written, and what frees room or needs none is let through.
    let expected: Vec<_> = (0..taken).map(key).collect();
    assert_eq!(all(&client).await, expected);
    let txn = pb::TxnRequest::default();
    client.kv().txn(txn).await.unwrap();
    let lease = client.lease().lease_grant(pb::LeaseGrantRequest { ttl: 60, id: 7 }).await;
    assert_eq!(Etcd::from_status(&lease.unwrap_err()), Some(Etcd::NoSpace));
    // Deleting alone is not enough: the past can still be read.
    let revision = delete_all(&client).await;
    compact(&client, revision).await;
    wait_for_alarm(&server, false);
    assert_eq!(health(&server).0, 200);
    put(&client, 0).await.unwrap();
    assert_eq!(all(&client).await, [key(0)]);
}

/// Overwrites one key until the quota is exceeded, and returns the alarms right after the error.
async fn overwrite_until_full(client: &Client, len: usize) -> Vec<pb::AlarmMember> {
    let filling = async {
        loop {
            if let Err(status) = put_bytes(client, 0, len).await {
                return Etcd::from_status(&status);
            }
        }
    };
    assert_eq!(common::within(START_BOUND, "a full store", filling).await, Some(Etcd::NoSpace));
    client.maintenance().alarm(pb::AlarmRequest::default()).await.unwrap().into_inner().alarms
}

#[tokio::test]
async fn a_space_error_raises_the_alarm_until_the_request_would_fit() {
    let server = Server::start_with(Kind::Keelson, &["--quota-backend-bytes=3990000"]);
    let client = client(&server).await;
    for number in 1..=3 {
        put_bytes(&client, number, 1_000_000).await.unwrap();
    }
    // The fourth put is refused at 75 % of the quota.
    assert_eq!(overwrite_until_full(&client, 1_000_000).await.len(), 1);
    // The member checks once a second whether it can clear the alarm.
    let cleared = poll(Duration::from_millis(2500), || (health(&server).0 == 200).then_some(()));
    assert_eq!(cleared, None, "no space was freed");
    compact(&client, delete_all(&client).await).await;
    wait_for_alarm(&server, false);
    put_bytes(&client, 0, 1_000_000).await.unwrap();
}

#[tokio::test]
async fn a_put_succeeds_right_after_compaction_and_disarm() {
    for members in [1, 3] {
        let cluster = Cluster::start_with(members, &["--quota-backend-bytes=53248", STEADY]);
        let clients = cluster.clients().await;
        let client = &clients[0];
        for physical in [false, true, false] {
            assert_ne!(overwrite_until_full(client, 4096).await, []);
            let revision = common::status(&cluster.servers[0]).await.header.unwrap().revision;
            client.kv().compact(pb::CompactionRequest { revision, physical }).await.unwrap();
            let raised = client.maintenance().alarm(pb::AlarmRequest::default()).await.unwrap();
            for pb::AlarmMember { member_id, alarm } in raised.into_inner().alarms {
                let action = pb::alarm_request::AlarmAction::Deactivate.into();
                let disarm = pb::AlarmRequest { action, member_id, alarm };
                client.maintenance().alarm(disarm).await.unwrap();
            }
            for client in &clients {
                put_bytes(client, 0, 4096).await.unwrap();
            }
        }
    }
}

#[tokio::test]
async fn an_alarm_is_not_forgotten_at_a_restart() {
    let quota = format!("--quota-backend-bytes={QUOTA_BYTES}");
    let mut server = Server::start_with(Kind::Keelson, &[&quota]);
    let taken = fill(&client(&server).await).await;
    wait_for_alarm(&server, true);
    server.kill();
    server.launch();
    assert!(alarms(&server).contains("NOSPACE"), "{}", alarms(&server));
    assert_eq!(all(&client(&server).await).await.len(), taken);
    // More room by another flag ends it, too.
    server.kill();
    server.flags = vec![format!("--quota-backend-bytes={}", 4 * QUOTA_BYTES)];
    server.launch();
    wait_for_alarm(&server, false);
    put(&client(&server).await, taken).await.unwrap();
}

#[tokio::test]
async fn operators_raise_and_clear_alarms_as_with_etcd() {
    let server = Server::start(Kind::Keelson);
    let client = client(&server).await;
    let member = common::status(&server).await.header.unwrap().member_id;
    let corrupt = i32::from(pb::AlarmType::Corrupt);
    let alarm = |action: pb::alarm_request::AlarmAction| pb::AlarmRequest {
        action: action.into(),
        member_id: member,
        alarm: corrupt,
    };
    let raise = alarm(pb::alarm_request::AlarmAction::Activate);
    let raised = client.maintenance().alarm(raise).await.unwrap().into_inner();
    assert_eq!(raised.alarms, [pb::AlarmMember { member_id: member, alarm: corrupt }]);
    assert!(common::status(&server).await.errors.iter().any(|text| text.contains("CORRUPT")));
    let refused = put(&client, 1).await.unwrap_err();
    assert_eq!(Etcd::from_status(&refused), Some(Etcd::Corrupt));
    let disarmed = ctl(&server, &["alarm", "disarm"]);
    assert!(String::from_utf8_lossy(&disarmed.stdout).contains("CORRUPT"), "{disarmed:?}");
    put(&client, 1).await.unwrap();
    assert_eq!(alarms(&server), "");
}

#[tokio::test]
async fn old_history_goes_by_itself() {
    // A busy machine may take seconds until it is first looked at, and it is to be there then.
    let server = Server::start_with(Kind::Keelson, &["--auto-compaction-retention=4s"]);
    let client = client(&server).await;
    put(&client, 1).await.unwrap();
    put(&client, 1).await.unwrap();
    let old = || async {
        let range = pb::RangeRequest { key: key(1).into(), revision: 2, ..Default::default() };
        client.kv().range(range).await.map(drop)
    };
    old().await.unwrap();
    let bound = common::now() + NOTICE_BOUND;
    loop {
        match old().await {
            Err(status) => break assert_eq!(Etcd::from_status(&status), Some(Etcd::Compacted)),
            Ok(()) => assert!(common::now() < bound, "nothing was compacted"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(all(&client).await, [key(1)]);
}

/// A file system of its own, as small as a test wants it; gone with this value.
struct SmallDisk {
    dir: tempfile::TempDir,
}

impl SmallDisk {
    fn mount(bytes: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let size = format!("size={bytes}");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &size, "keelson-test"])
            .arg(dir.path())
            .output()
            .unwrap();
        assert!(mounted.status.success(), "cannot mount a tmpfs (needs root): {mounted:?}");
        Self { dir }
    }

    fn path(&self) -> PathBuf {
        self.dir.path().to_owned()
    }

    /// Takes what room there is, but for so many bytes.
    fn hog(&self, left: u64) -> PathBuf {
        let path = self.path().join("hog");
        let mut file = File::create(&path).unwrap();
        let piece = vec![0xa5; 1 << 20];
        loop {
            let disk = rustix::fs::statvfs(self.dir.path()).unwrap();
            if disk.f_bavail * disk.f_frsize <= left || file.write_all(&piece).is_err() {
                return path;
            }
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg("-l").arg(self.dir.path()).output();
        if !unmounted.is_ok_and(|output| output.status.success()) {
            eprintln!("{} is still mounted", self.dir.path().display());
        }
    }
}

/// Flags of a member that needs little room: 40 MiB must be free.
const SMALL: [&str; 2] =
    ["--keelson-wal-segment-bytes=4194304", "--keelson-memory-budget-bytes=67108864"];

const RESERVE_BYTES: usize = 40 << 20;

#[tokio::test]
#[ignore = "needs root to mount a tmpfs"]
async fn a_full_disk_loses_nothing_and_the_node_comes_back_by_itself() {
    let disk = SmallDisk::mount(192 << 20);
    let mut server = Server::prepare(Kind::Keelson, &SMALL);
    server.data_dir = disk.path().join("data");
    server.launch();
    let client = client(&server).await;
    put(&client, 0).await.unwrap();
    let hog = disk.hog(0);
    wait_for_alarm(&server, true);
    let refused = put(&client, 1).await.unwrap_err();
    assert_eq!(Etcd::from_status(&refused), Some(Etcd::NoSpace));
    assert_eq!(all(&client).await, [key(0)]);
    // What makes room needs some: the store stops when it cannot write a table.
    let revision = common::status(&server).await.header.unwrap().revision;
    let compact = pb::CompactionRequest { revision, physical: false };
    client.kv().compact(compact).await.unwrap();
    server.wait_log("cannot remove compacted revisions");
    let delete = pb::DeleteRangeRequest { key: key(0).into(), ..Default::default() };
    let (mut kv, room) = (client.kv(), async { fs::remove_file(hog).unwrap() });
    // It is carried out when the store goes on, which may be too late for an answer.
    drop(tokio::join!(kv.delete_range(delete), room));
    wait_for_alarm(&server, false);
    put(&client, 1).await.unwrap();
    server.kill();
    server.launch();
    assert_eq!(all(&self::client(&server).await).await, [key(1)]);
}

/// What frees room goes on in the two files that the log has, however much it is.
#[tokio::test]
#[ignore = "needs root to mount a tmpfs"]
async fn a_log_on_a_full_disk_of_its_own_lives_in_the_files_it_has() {
    let disk = SmallDisk::mount(128 << 20);
    let mut server = Server::prepare(Kind::Keelson, &SMALL);
    server.flags.push(format!("--wal-dir={}", disk.path().join("wal").display()));
    // Requests wait for so long, and some have to until a file of the log is free.
    server.flags.push("--election-timeout=10000".to_owned());
    server.launch();
    let client = client(&server).await;
    put(&client, 0).await.unwrap();
    let hog = disk.hog(0);
    wait_for_alarm(&server, true);
    let refused = put(&client, 1).await.unwrap_err();
    assert_eq!(Etcd::from_status(&refused), Some(Etcd::NoSpace));
    for number in 0..16 {
        let absent = vec![b'x'; 512 << 10];
        let delete = pb::DeleteRangeRequest { key: absent.into(), ..Default::default() };
        let deleted = client.kv().delete_range(delete).await;
        assert_eq!(deleted.unwrap().into_inner().deleted, 0, "{number}");
    }
    server.kill();
    server.launch();
    let client = self::client(&server).await;
    assert_eq!(all(&client).await, [key(0)]);
    fs::remove_file(hog).unwrap();
    wait_for_alarm(&server, false);
    put(&client, 1).await.unwrap();
}

/// The logs of all members get what one of them proposes, also that of the one without room.
#[tokio::test]
#[ignore = "needs root to mount a tmpfs"]
async fn a_member_without_room_outlives_what_is_written_at_others() {
    let disk = SmallDisk::mount(192 << 20);
    let mut cluster = Cluster::prepare(3, &[SMALL.as_slice(), &[STEADY]].concat());
    cluster.servers[2].data_dir = disk.path().join("data");
    cluster.launch();
    let client = client(&cluster.servers[0]).await;
    put(&client, 0).await.unwrap();
    let hog = disk.hog(0);
    wait_for_alarm(&cluster.servers[0], true);
    for number in 0..(2 * RESERVE_BYTES) >> 20 {
        let refused = put_bytes(&client, number, 1 << 20).await.unwrap_err();
        assert_eq!(Etcd::from_status(&refused), Some(Etcd::NoSpace));
    }
    assert!(cluster.servers[2].alive(), "{}", cluster.servers[2].log_tail());
    fs::remove_file(hog).unwrap();
    wait_for_alarm(&cluster.servers[0], false);
    put(&client, 1).await.unwrap();
    cluster.check_same_data().await;
}

#[tokio::test]
#[ignore = "needs root to mount a tmpfs"]
async fn a_backup_takes_no_room_that_data_needs() {
    // More than is sorted in memory.
    const LIVING: usize = 20 << 20;
    let disk = SmallDisk::mount(512 << 20);
    // 96 MiB must be free, and a backup leaves twice as much.
    let flags = ["--keelson-wal-segment-bytes=33554432", SMALL[1]];
    let mut server = Server::prepare(Kind::Keelson, &flags);
    server.data_dir = disk.path().join("data");
    server.launch();
    let client = client(&server).await;
    for number in 0..LIVING >> 18 {
        put_bytes(&client, number, 1 << 18).await.unwrap();
    }
    compact(&client, common::status(&server).await.header.unwrap().revision).await;
    let file = server.folder().join("backup.db");
    let save = || ctl(&server, &["snapshot", "save", file.to_str().unwrap()]);
    // Far from either bound, as the store may be writing or removing files.
    let hog = disk.hog(150 << 20);
    let refused = save();
    assert!(
        refused.code != Some(0) && refused.stderr.contains("of temporary disk space"),
        "{refused:?}"
    );
    assert_eq!(alarms(&server), "");
    fs::remove_file(hog).unwrap();
    let saved = save();
    assert_eq!(saved.code, Some(0), "{saved:?}");
}
