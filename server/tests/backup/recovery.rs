//! After a restore or `--force-new-cluster`, terms and revisions do not go back, and members with
//! different data do not form a cluster.

use std::path::PathBuf;

use keelson_api::etcdserverpb::ResponseHeader;

use super::tools::{Tool, everything_at, revision, save, succeeded, told};
use crate::common::requests::put;
use crate::common::{
    Cluster, Kind, Request, START_BOUND, STEADY, Server, copy, http_request, insist, poll, remove,
};

/// A lock's fencing token is the revision of such a write.
async fn write(server: &Server) -> ResponseHeader {
    let reply = insist(&server.client().await, &Request::Put(put("key", "value"))).await;
    reply.unwrap().header().to_owned()
}

/// A server with one key, and its backup.
async fn backed_up() -> (Server, PathBuf) {
    let server = Server::start(Kind::Keelson);
    write(&server).await;
    let file = save(&server, "backup.db");
    (server, file)
}

async fn keys(server: &Server) -> usize {
    everything_at(&server.client().await, 0).await.len()
}

#[tokio::test]
async fn repeated_restores_of_one_backup_reissue_no_term_and_no_token() {
    let (mut server, file) = backed_up().await;
    // Some runbooks start a restored member with this flag.
    let mut force = Some("--force-new-cluster".to_owned());
    for (flags, exact) in [
        (&[][..], None),
        (&[], None),
        (&["--bump-revision=0"], Some(3)),
        (&["--bump-revision=1000"], Some(1003)),
    ] {
        server.kill();
        server.launch();
        let before = write(&server).await;
        server.kill();
        remove(&server.data_dir);
        succeeded(&Tool::Keelson.restore(&file, &server, flags));
        server.flags.extend(force.take());
        server.launch();
        server.flags.clear();
        let after = write(&server).await;
        assert!(after.raft_term > before.raft_term, "{before:?}, then {after:?}");
        match exact {
            Some(revision) => assert_eq!(after.revision, revision),
            None => assert!(after.revision > before.revision, "{before:?}, then {after:?}"),
        }
    }
}

#[tokio::test]
async fn forcing_a_stale_member_reissues_no_term_and_no_token_and_keeps_history() {
    let mut cluster = Cluster::start(3);
    let first = write(&cluster.servers[2]).await.revision;
    let mut stale = cluster.servers.remove(2);
    stale.kill();
    for _ in 0..2 {
        cluster.kill();
        cluster.launch();
        write(&cluster.servers[0]).await;
    }
    let mut before = write(&cluster.servers[0]).await;
    cluster.kill();
    let kept = stale.folder().join("kept");
    copy(&stale.data_dir, &kept);
    stale.flags.push("--force-new-cluster".to_owned());
    for _ in 0..2 {
        copy(&kept, &stale.data_dir);
        stale.launch();
        let after = write(&stale).await;
        assert!(after.raft_term > before.raft_term, "{before:?}, then {after:?}");
        assert!(after.revision > before.revision, "{before:?}, then {after:?}");
        let client = stale.client().await;
        assert_eq!(told(&client, first, after.revision).await.len(), 2);
        for at in [first, after.revision - 7] {
            assert_eq!(everything_at(&client, at).await[0].mod_revision, first);
        }
        before = after;
        stale.kill();
    }
    succeeded(&Tool::Keelson.run(["verify", "--data-dir", stale.data_dir.to_str().unwrap()]));

    // A backup keeps a jump that no write has followed yet.
    stale.launch();
    let (file, jumped) = (save(&stale, "backup.db"), revision(&stale.client().await).await);
    for (kind, tool, flags) in [
        (Kind::Keelson, Tool::Keelson, &["--bump-revision=0"][..]),
        (Kind::Etcd, Tool::Etcdutl, &[]),
    ] {
        let mut restored = Server::prepare(kind, &[]);
        succeeded(&tool.restore(&file, &restored, flags));
        restored.launch();
        assert_eq!((keys(&restored).await, write(&restored).await.revision), (1, jumped + 1));
    }
}

#[tokio::test]
async fn an_empty_member_beside_restored_ones_is_refused_or_gets_their_data() {
    let (_source, file) = backed_up().await;
    let mut cluster = Cluster::prepare(3, &[]);
    let mut empty = cluster.servers.remove(2);
    for server in &cluster.servers {
        succeeded(&Tool::Keelson.restore(&file, server, &[]));
    }
    cluster.launch();
    let refused = empty.try_launch().expect_err("it has no data");
    assert!(refused.log.contains("restored from a backup"), "{}", refused.log);
    empty.flags.push("--initial-cluster-state=existing".to_owned());
    empty.launch();
    assert_eq!(keys(&empty).await, 1);
}

#[tokio::test]
async fn members_with_no_backup_or_another_one_refuse_each_other() {
    let (source, older) = backed_up().await;
    write(&source).await;
    let mut cluster = Cluster::prepare(3, &[]);
    cluster.servers[0].spawn();
    cluster.servers[0].wait_log("listening for peers");
    for (server, file) in cluster.servers[1..].iter_mut().zip([older, save(&source, "newer.db")]) {
        succeeded(&Tool::Keelson.restore(&file, server, &[]));
        server.spawn();
    }
    for server in &cluster.servers {
        let refused_by_both = || {
            let log = server.log();
            assert!(!log.contains("ready to serve"), "{log}");
            (log.matches("a peer rejects this member's messages").count() == 2).then_some(())
        };
        poll(START_BOUND, refused_by_both).expect("both peers refuse it");
    }
}

#[tokio::test]
async fn a_member_that_missed_a_second_restore_is_refused_and_keeps_its_data() {
    let (_source, file) = backed_up().await;
    let restore = |cluster: &mut Cluster| {
        for server in &mut cluster.servers {
            server.kill();
            remove(&server.data_dir);
            succeeded(&Tool::Keelson.restore(&file, server, &[]));
        }
        cluster.launch();
    };
    let mut cluster = Cluster::prepare(3, &[STEADY]);
    restore(&mut cluster);
    let mut missed = cluster.servers.remove(2);
    insist(&missed.client().await, &Request::Put(put("only here", ""))).await.unwrap();
    missed.terminate(START_BOUND).unwrap();
    restore(&mut cluster);
    missed.spawn();
    missed.wait_log("have different origins");
    missed.kill();
    cluster.kill();
    missed.flags.push("--force-new-cluster".to_owned());
    missed.launch();
    assert_eq!(keys(&missed).await, 2);
}

/// Starts three members. The first `restored` of them have a backup and, as at feature level 1, the
/// cluster id of an empty cluster.
async fn mixed_origins_with_one_cluster_id(restored: usize) -> Cluster {
    let (source, file) = backed_up().await;
    let mut cluster = Cluster::start(3);
    cluster.kill();
    let identity = source.folder().join("identity");
    for (number, server) in cluster.servers.iter().enumerate() {
        let member = server.data_dir.join("member");
        copy(&member.join("identity"), &identity);
        remove(&server.data_dir);
        if number < restored {
            succeeded(&Tool::Keelson.restore(&file, server, &["--bump-revision=0"]));
            copy(&identity, &member.join("identity"));
            ["stamp", "wal/stamp", "store/stamp"]
                .iter()
                .for_each(|name| remove(&member.join(name)));
        }
    }
    cluster.launch();
    cluster
}

#[tokio::test]
async fn an_empty_minority_with_the_same_cluster_id_gets_the_restored_data() {
    let cluster = mixed_origins_with_one_cluster_id(2).await;
    let empty = &cluster.servers[2];
    // A restored leader may send a snapshot at once. Otherwise the comparison finds the difference.
    let has_data =
        || empty.log().contains("is serving again") || empty.log().contains("installed a snapshot");
    poll(START_BOUND, || has_data().then_some(())).expect("it gets the data");
    assert_eq!(keys(empty).await, 1);
}

#[tokio::test]
async fn a_restored_minority_with_the_same_cluster_id_raises_an_alarm_and_keeps_its_data() {
    let cluster = mixed_origins_with_one_cluster_id(1).await;
    let restored = &cluster.servers[0];
    let reported = || {
        let metrics = http_request(&restored.endpoint(), "GET", "/metrics").body;
        let health = http_request(&restored.endpoint(), "GET", "/health").body;
        let is_counted = !metrics.contains("inconclusive_comparisons_total 0");
        (is_counted && health.contains("CORRUPT")).then_some(())
    };
    poll(START_BOUND, reported).expect("the difference is reported");
    assert!(!restored.log().contains("quarantined"), "{}", restored.log_tail());
}
