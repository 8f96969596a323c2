//! From etcd to keelson, and back.

use super::tools::{Tool, assert_same, everything_at, fill, look, revision, save, succeeded, told};
use super::verified::{assert_hashed_alike, hashed};
use crate::common::{Kind, START_BOUND, Server, now, setting, within};

/// Revisions that are migrated; a million takes minutes.
fn revisions() -> u64 {
    setting("KEELSON_MIGRATE_REVISIONS", 3000)
}

fn same_status(file: &std::path::Path) {
    for form in ["simple", "json", "table", "fields"] {
        assert_eq!(Tool::Keelson.status(file, form), Tool::Etcdutl35.status(file, form), "{form}");
    }
    // etcdutl 3.7 counts live keys instead of records, and adds the storage version.
    let [ours, theirs] = [Tool::Keelson, Tool::Etcdutl]
        .map(|tool| tool.status(file, "json").parse::<serde_json::Value>().unwrap());
    for field in ["hash", "revision", "totalSize"] {
        assert_eq!(ours[field].as_u64().unwrap(), theirs[field], "{field}");
    }
}

#[expect(clippy::print_stderr, reason = "how long it took, for those who ask")]
fn timed<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let start = now();
    let done = work();
    eprintln!("{what}: {:?}", start.elapsed());
    done
}

#[tokio::test]
async fn etcd_serves_what_keelson_backed_up() {
    for compacting in [false, true] {
        let server = Server::start_with(Kind::Keelson, &["--keelson-client-threads=1"]);
        let client = server.client().await;
        fill(&client, revisions(), compacting).await;
        let seen = look(&client).await;
        let file = timed("snapshot save of keelson", || save(&server, "backup.db"));
        same_status(&file);
        let mut etcd = Server::prepare(Kind::Etcd, &["--unsafe-no-fsync"]);
        succeeded(&timed("etcdutl restore", || Tool::Etcdutl.restore(&file, &etcd, &[])));
        etcd.launch();
        assert_same(&look(&etcd.client().await).await, &seen);
        assert_hashed_alike(&etcd.client().await, &file, 0).await;
        // And it can be written, compacted and backed up once more.
        let etcd_client = etcd.client().await;
        fill_a_little(&etcd_client).await;
        let again = save(&etcd, "again.db");
        same_status(&again);
        let mut back = Server::prepare(Kind::Keelson, &[]);
        succeeded(&Tool::Keelson.restore(&again, &back, &["--bump-revision=0"]));
        back.launch();
        assert_same(&look(&back.client().await).await, &look(&etcd_client).await);
    }
}

/// Who begins to watch at the compacted revision is told of a deletion there, also by who was made
/// of a backup.
#[tokio::test]
async fn a_deletion_at_the_compacted_revision_goes_along() {
    use crate::common::requests::{compact, delete, put};
    let server = Server::start_with(Kind::Keelson, &["--keelson-client-threads=1"]);
    let client = server.client().await;
    for key in ["a", "b"] {
        client.kv().put(put(key, "value")).await.unwrap();
    }
    client.kv().delete_range(delete("a")).await.unwrap();
    client.kv().compact(compact(4)).await.unwrap();
    let seen = told(&client, 4, 4).await;
    assert_eq!((seen.len(), seen[0].r#type), (1, 1), "{seen:?}");
    let file = save(&server, "backup.db");
    let mut etcd = Server::prepare(Kind::Etcd, &["--unsafe-no-fsync"]);
    succeeded(&Tool::Etcdutl.restore(&file, &etcd, &[]));
    let mut copy = Server::prepare(Kind::Keelson, &[]);
    succeeded(&Tool::Keelson.restore(&file, &copy, &["--bump-revision=0"]));
    for server in [&mut etcd, &mut copy] {
        server.launch();
        assert_eq!(told(&server.client().await, 4, 4).await, seen);
    }
    assert_hashed_alike(&etcd.client().await, &file, 0).await;
    // Where nothing else is left, the hash is that of nothing: of the bucket's name.
    client.kv().delete_range(delete("b")).await.unwrap();
    client.kv().compact(compact(5)).await.unwrap();
    assert_eq!(hashed(&save(&server, "deleted.db"), 0)["hash"], 0x40a4_756d);
}

/// Deletes much and compacts, so that bbolt joins the pages that keelson has written.
async fn fill_a_little(client: &keelson_api::client::Client) {
    use crate::common::requests::{compact, delete_range};
    client.kv().delete_range(delete_range("key/", "key/0150")).await.unwrap();
    let last = revision(client).await;
    let request = keelson_api::etcdserverpb::CompactionRequest { physical: true, ..compact(last) };
    client.kv().compact(request).await.unwrap();
    super::tools::fill_more(client, 300).await;
}

#[tokio::test]
async fn keelson_serves_what_etcd_backed_up() {
    for compacting in [false, true] {
        let etcd = Server::etcd();
        let client = etcd.client().await;
        fill(&client, revisions(), compacting).await;
        let seen = look(&client).await;
        let file = timed("snapshot save of etcd", || save(&etcd, "backup.db"));
        same_status(&file);

        let mut same = Server::prepare(Kind::Keelson, &[]);
        let exact = ["--bump-revision=0"];
        succeeded(&timed("keelson restore", || Tool::Keelson.restore(&file, &same, &exact)));
        same.launch();
        assert_same(&look(&same.client().await).await, &seen);
        assert_hashed_alike(&client, &file, 0).await;
        assert_eq!(hashed(&save(&same, "again.db"), 0), hashed(&file, 0));

        let mut bumped = Server::prepare(Kind::Keelson, &[]);
        succeeded(&timed("keelson restore, raised", || Tool::Keelson.restore(&file, &bumped, &[])));
        bumped.launch();
        let client = bumped.client().await;
        let raised = revision(&client).await;
        assert!(raised > seen.revision + 1_000_000_000, "{raised}");
        compacted_at(&client, raised - 1).await;
        assert_eq!(everything_at(&client, 0).await, seen.at[0].1, "keys keep their revisions");
        assert_eq!(look(&client).await.leases, seen.leases);
        compacted_at(&client, seen.revision).await;
        compacted_at(&client, seen.revision + 7).await;
        client.kv().put(crate::common::requests::put("new", "value")).await.unwrap();
        let events = told(&client, raised + 1, raised + 1).await;
        assert_eq!(events.len(), 1);
    }
}

/// A watcher that goes on where it was before the restore is told that it cannot.
async fn compacted_at(client: &keelson_api::client::Client, revision: i64) {
    use futures_util::StreamExt;
    use keelson_api::etcdserverpb::watch_request::RequestUnion;
    use keelson_api::etcdserverpb::{WatchCreateRequest, WatchRequest};
    let create = WatchCreateRequest {
        key: "key/0001".into(),
        start_revision: revision,
        ..Default::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = futures_util::stream::iter([request]).chain(futures_util::stream::pending());
    let mut responses = client.watch().watch(requests).await.unwrap().into_inner();
    loop {
        let response = within(START_BOUND, "the refusal", responses.next()).await;
        let response = response.unwrap().unwrap();
        if response.canceled {
            assert!(response.compact_revision > revision, "{response:?}");
            return;
        }
        assert!(response.created && response.events.is_empty(), "{response:?}");
    }
}

#[tokio::test]
async fn the_database_of_a_stopped_etcd_is_taken_when_asked_for() {
    let mut etcd = Server::etcd();
    let client = etcd.client().await;
    fill(&client, 500, true).await;
    let seen = look(&client).await;
    etcd.terminate(START_BOUND).expect("it ends");
    let file = etcd.data_dir.join("member/snap/db");
    let mut server = Server::prepare(Kind::Keelson, &[]);
    let refused = Tool::Keelson.restore(&file, &server, &["--bump-revision=0"]);
    assert!(!refused.status.success());
    let text = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(text.contains("--skip-hash-check"), "{text}");
    assert!(!server.data_dir.exists());
    let flags = ["--bump-revision=0", "--skip-hash-check"];
    succeeded(&Tool::Keelson.restore(&file, &server, &flags));
    server.launch();
    assert_same(&look(&server.client().await).await, &seen);
}

/// What is asked of both servers about users; the first ones as root, the last ones as others.
const QUESTIONS: [&str; 9] = [
    "--user=root:secret user list",
    "--user=root:secret role list",
    "--user=root:secret user get ann",
    "--user=root:secret role get reader",
    "--user=root:secret role get writer",
    "--user=ann:wrong get a",
    "--user=ann:right get a c",
    "--user=ann:right get d",
    "--user=ann:right put q/1 x",
];

fn ctl(server: &Server, command: &str) -> String {
    let args: Vec<_> = command.split(' ').map(str::to_owned).collect();
    let told = crate::common::etcdctl(server, &args, "");
    let error = told.stderr.lines().last().unwrap_or_default().to_owned();
    format!("{command}: {:?}\n{}{error}", told.code, String::from_utf8_lossy(&told.stdout))
}

fn found_users(server: &Server) {
    for command in [
        "user add root:secret",
        "user grant-role root root",
        "user add ann:right",
        "user add --no-password cat",
        "role add reader",
        "role add writer",
        "role grant-permission reader read a c",
        "role grant-permission writer readwrite q/ --prefix",
        "role grant-permission writer write z --from-key",
        "user grant-role ann reader",
        "user grant-role ann writer",
        "user grant-role cat reader",
        "put a 1",
        "auth enable",
    ] {
        assert!(ctl(server, command).contains("Some(0)"), "{}", ctl(server, command));
    }
}

fn answers(server: &Server) -> Vec<String> {
    QUESTIONS.map(|question| ctl(server, question)).to_vec()
}

/// As root, since who may take a backup is asked, too.
fn saved(server: &Server) -> std::path::PathBuf {
    let file = server.folder().join("users.db");
    let told = ctl(server, &format!("--user=root:secret snapshot save {}", file.display()));
    assert!(told.contains("Some(0)"), "{told}");
    file
}

#[test]
fn users_and_roles_go_both_ways() {
    let etcd = Server::etcd();
    found_users(&etcd);
    let asked = answers(&etcd);
    assert!(asked.iter().any(|answer| answer.contains("permission denied")), "{asked:?}");
    let file = saved(&etcd);
    let mut keelson = Server::prepare(Kind::Keelson, &[]);
    succeeded(&Tool::Keelson.restore(&file, &keelson, &[]));
    keelson.launch();
    assert_eq!(answers(&keelson), asked);
    // Nobody gets in who did not before.
    assert!(ctl(&keelson, "get a").contains("user name is empty"));

    let file = saved(&keelson);
    let mut back = Server::prepare(Kind::Etcd, &["--unsafe-no-fsync"]);
    succeeded(&Tool::Etcdutl.restore(&file, &back, &[]));
    back.launch();
    assert_eq!(answers(&back), asked);
}
