//! Tokens and rights in a cluster: known everywhere at once, gone everywhere at once, the same
//! everywhere after whatever happens.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use keelson_api::authpb::permission::Type;
use keelson_api::client::Client;
use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb as pb;
use rustix::process::Signal;

use super::callers::{
    Asker, CHEAP, ROOT_PASSWORD, authenticate, enabled, error_of, login, password_of, user_with,
};
use super::common::{Cluster, Kind, START_BOUND, STEADY, Server, now, poll};

/// Keeps so little log that a member that misses a few megabytes needs a snapshot.
const SHORT_LOG: &[&str] = &[
    CHEAP,
    STEADY,
    "--snapshot-catchup-entries=100",
    "--keelson-catchup-bytes=0",
    "--keelson-wal-segment-bytes=4194304",
    "--keelson-memory-budget-bytes=67108864",
];

/// Seconds that a token lives after its last use: far more than lie between two uses, however busy the
/// machine is.
const TOKEN_TTL: u64 = 8;

/// Clients of each member that write while auth is enabled.
const WRITERS: usize = 4;

/// Pause between two looks.
const PAUSE: Duration = Duration::from_millis(20);

/// Waits until all members answer root with the same hash of the same revision.
async fn alike(cluster: &Cluster, root: &Asker) {
    let start = now();
    loop {
        let mut hashes = Vec::new();
        for client in cluster.clients().await {
            let (asker, ask) = (root.at(&client), pb::HashKvRequest { revision: 0 });
            let hash = client.maintenance().hash_kv(asker.ask(ask)).await.unwrap().into_inner();
            let status = client.auth().auth_status(pb::AuthStatusRequest {}).await.unwrap();
            let revision = status.into_inner().auth_revision;
            hashes.push((hash.header.unwrap().revision, hash.hash, revision));
        }
        if hashes.iter().all(|hash| *hash == hashes[0]) {
            return;
        }
        assert!(start.elapsed() < START_BOUND, "members differ: {hashes:?}");
        tokio::time::sleep(PAUSE).await;
    }
}

/// The leader by what members say to root.
async fn leader(cluster: &Cluster, root: &Asker) -> usize {
    let start = now();
    loop {
        for (number, client) in cluster.clients().await.iter().enumerate() {
            let ask = root.at(client).ask(pb::StatusRequest::default());
            let status = client.maintenance().status(ask).await.unwrap().into_inner();
            if status.leader == status.header.unwrap().member_id {
                return number;
            }
        }
        assert!(start.elapsed() < START_BOUND, "nobody leads");
        tokio::time::sleep(PAUSE).await;
    }
}

async fn everywhere(clients: &[Client], asker: &Asker, expected: Option<Etcd>) {
    for (number, client) in clients.iter().enumerate() {
        let answer = asker.at(client).get("k").await;
        assert_eq!(error_of(answer), expected, "member {number}");
        let range = pb::RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
        // Whoever knows the linearizable answer knows the other one, too.
        let asker = asker.at(client);
        let answer = client.kv().range(asker.ask(range)).await;
        assert_eq!(error_of(answer), expected, "member {number}, serializable");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_is_known_everywhere_at_once_and_gone_everywhere_at_once() {
    let cluster = Cluster::start_with(3, &[CHEAP, STEADY]);
    let clients = cluster.clients().await;
    let root = enabled(&clients[0]).await;
    user_with(&root, "ann", Type::Readwrite, "k", "").await;
    for round in 0..30 {
        let (made_by, used_by) = (&clients[round % 3], &clients[(round + 1 + round / 3 % 2) % 3]);
        let ann = login(made_by, "ann").await;
        // The one that did not make it may not have heard of it yet: serializable reads wait, too.
        let range = pb::RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
        let asker = ann.at(used_by);
        assert_eq!(error_of(used_by.kv().range(asker.ask(range)).await), None, "round {round}");
    }
    let ann = login(&clients[0], "ann").await;
    everywhere(&clients, &ann, None).await;
    root.change_password("ann", "other-Passw0rd").await.unwrap();
    // A linearizable read comes after the change, wherever it is asked for.
    everywhere_after(&clients, &root, &ann).await;
    let wrong = authenticate(&clients[1], "ann", &password_of("ann")).await;
    assert_eq!(error_of(wrong), Some(Etcd::AuthFailed));
    let ann = Asker::login(&clients[1], "ann", "other-Passw0rd").await;
    everywhere(&clients, &ann, None).await;
    // What others may does not end her token, what she may holds at once.
    root.permit("ann", Type::Read, "other", "").await.unwrap();
    everywhere_current(&clients, &root, &ann, None).await;
    let take = pb::AuthUserRevokeRoleRequest { name: "ann".to_owned(), role: "ann".to_owned() };
    root.client.auth().user_revoke_role(root.ask(take)).await.unwrap();
    everywhere_current(&clients, &root, &ann, Some(Etcd::PermissionDenied)).await;
    root.delete_user("ann").await.unwrap();
    everywhere_after(&clients, &root, &ann).await;
    root.add_user("ann", &password_of("ann")).await.unwrap();
    everywhere_after(&clients, &root, &ann).await;

    let ann = login(&clients[2], "ann").await;
    root.disable().await.unwrap();
    enabled_again(&clients[0]).await;
    let root_again = Asker::login(&clients[0], "root", ROOT_PASSWORD).await;
    everywhere_after(&clients, &root_again, &ann).await;
    everywhere_after(&clients, &root_again, &root).await;
}

async fn enabled_again(client: &Client) {
    Asker::nobody(client).enable().await.unwrap();
}

/// Brings all members up to date first.
async fn everywhere_current(
    clients: &[Client],
    root: &Asker,
    asker: &Asker,
    expected: Option<Etcd>,
) {
    for client in clients {
        root.at(client).get("k").await.unwrap();
    }
    everywhere(clients, asker, expected).await;
}

async fn everywhere_after(clients: &[Client], root: &Asker, gone: &Asker) {
    everywhere_current(clients, root, gone, Some(Etcd::InvalidAuthToken)).await;
}

/// It was stopped while the token was made, and so many entries more that it knows of none.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lags_waits_until_it_knows_the_token() {
    let cluster = Cluster::start_with(3, &[CHEAP, STEADY]);
    let clients = cluster.clients().await;
    let root = enabled(&clients[0]).await;
    user_with(&root, "ann", Type::Readwrite, "k", "").await;
    for _ in 0..5 {
        let leads = leader(&cluster, &root).await;
        let (lags, there) = ((leads + 1) % 3, &clients[leads]);
        let own = clients[lags].clone();
        cluster.servers[lags].signal(Signal::STOP);
        for number in 0..50 {
            root.at(there).put("busy", &number.to_string()).await.unwrap();
        }
        let ann = login(there, "ann").await.at(&own);
        // It finds the request beside all that it missed, and whichever it looks at first.
        let range = pb::RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
        let asked = tokio::spawn(async move { own.kv().range(ann.ask(range)).await });
        tokio::time::sleep(PAUSE).await;
        cluster.servers[lags].signal(Signal::CONT);
        assert_eq!(error_of(asked.await.unwrap()), None);
    }
}

/// A member begins to answer before it has heard of the change, and has heard of it when it reads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_roles_fails_no_read_that_is_under_way() {
    let cluster = Cluster::start_with(3, &[CHEAP, STEADY]);
    let clients = cluster.clients().await;
    let root = enabled(&clients[0]).await;
    user_with(&root, "ann", Type::Read, "k", "").await;
    let leads = leader(&cluster, &root).await;
    let (lags, root) = ((leads + 1) % 3, root.at(&clients[leads]));
    let ann = login(&clients[lags], "ann").await;
    for round in 0..10 {
        cluster.servers[lags].signal(Signal::STOP);
        root.add_role(&format!("new-{round}")).await.unwrap();
        let asking = ann.clone();
        let asked = tokio::spawn(async move { asking.get("k").await });
        tokio::time::sleep(PAUSE).await;
        cluster.servers[lags].signal(Signal::CONT);
        assert_eq!(error_of(asked.await.unwrap()), None, "round {round}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_end_with_their_time_and_with_the_process() {
    let ttl = format!("--auth-token-ttl={TOKEN_TTL}");
    let mut server = Server::start_with(Kind::subject(), &[CHEAP, &ttl]);
    let client = server.client().await;
    let root = enabled(&client).await;
    user_with(&root, "ann", Type::Readwrite, "k", "").await;
    let (used, left) = (login(&client, "ann").await, login(&client, "ann").await);
    let start = now();
    // Used all the time it stays, beyond the time it was made for.
    while start.elapsed() < Duration::from_secs(TOKEN_TTL + 1) {
        used.put("k", "v").await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(error_of(left.get("k").await), Some(Etcd::InvalidAuthToken));
    assert_eq!(error_of(used.get("k").await), None);
    // After a kill the end of the log is applied again, but not the tokens in it.
    for kill in [true, false] {
        let ann = login(&server.client().await, "ann").await;
        match kill {
            true => server.kill(),
            false => drop(server.terminate(START_BOUND).expect("it ends")),
        }
        server.launch();
        let client = server.client().await;
        assert_eq!(error_of(ann.at(&client).get("k").await), Some(Etcd::InvalidAuthToken));
        assert_eq!(error_of(login(&client, "ann").await.get("k").await), None);
    }
}

/// Signed tokens say at which auth revision they were made.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_make_signed_tokens_old_everywhere() {
    let keys = concat!(env!("CARGO_MANIFEST_DIR"), "/src/auth/tests/keys");
    let tokens = format!(
        "--auth-token=jwt,sign-method=ES256,priv-key={keys}/ec256.pem,pub-key={keys}/ec256.pub.pem"
    );
    let cluster = Cluster::start_with(3, &[CHEAP, STEADY, &tokens]);
    let clients = cluster.clients().await;
    let root = enabled(&clients[0]).await;
    user_with(&root, "ann", Type::Readwrite, "k", "").await;
    for change in 0..3 {
        let ann = login(&clients[change], "ann").await;
        everywhere(&clients, &ann, None).await;
        match change {
            0 => root.add_role("new").await.unwrap(),
            1 => root.add_user("new", "secret").await.unwrap(),
            _ => root.delete_user("new").await.unwrap(),
        }
        for client in &clients {
            // Any member that has heard of the change says so; a linearizable read has.
            let answer = ann.at(client).get("k").await;
            assert_eq!(error_of(answer), Some(Etcd::AuthOldRevision), "change {change}");
            let answer = ann.at(client).put("k", "v").await;
            assert_eq!(error_of(answer), Some(Etcd::AuthOldRevision), "change {change}");
        }
    }
    // They outlive the process, as nobody has to remember them.
    let mut cluster = cluster;
    let ann = login(&clients[0], "ann").await;
    cluster.kill();
    cluster.launch();
    everywhere(&cluster.clients().await, &ann, None).await;
}

/// Which writes come before auth is enabled and which after is the log's to say, for all alike.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn enabling_amid_writes_leaves_members_alike() {
    let mut cluster = Cluster::start_with(3, SHORT_LOG);
    let clients = cluster.clients().await;
    let nobody = Asker::nobody(&clients[0]);
    nobody.add_user("root", ROOT_PASSWORD).await.unwrap();
    nobody.grant_role("root", "root").await.unwrap();
    user_with(&nobody, "ann", Type::Readwrite, "k/", "k0").await;
    for round in 0..3 {
        let begun = &AtomicUsize::new(0);
        let writers = clients.iter().enumerate().flat_map(|(number, client)| {
            (0..WRITERS).map(move |writer| {
                write_until_refused(client, format!("k/{number}/{writer}"), begun)
            })
        });
        let enable = async {
            while begun.load(Ordering::Relaxed) < WRITERS * clients.len() {
                tokio::time::sleep(PAUSE).await;
            }
            Asker::nobody(&clients[round]).enable().await.unwrap();
        };
        let (written, ()) = tokio::join!(join_all(writers), enable);
        let root = Asker::login(&clients[0], "root", ROOT_PASSWORD).await;
        alike(&cluster, &root).await;
        // All that was acknowledged is there, and nothing of what was refused.
        let range =
            pb::RangeRequest { key: "k/".into(), range_end: "k0".into(), ..Default::default() };
        let there = clients[1].kv().range(root.ask(range)).await.unwrap().into_inner().kvs;
        let last: Vec<u64> = there
            .iter()
            .map(|kv| std::str::from_utf8(&kv.value).unwrap().parse().unwrap())
            .collect();
        let mut expected: Vec<u64> = written.iter().map(|count| count - 1).collect();
        expected.sort_unstable();
        let mut found = last;
        found.sort_unstable();
        assert_eq!(found, expected, "round {round}");
        root.disable().await.unwrap();
    }
    enabled_again(&clients[0]).await;
    let root = Asker::login(&clients[0], "root", ROOT_PASSWORD).await;
    behind_a_snapshot(&mut cluster, &root).await;
    cluster.kill();
    cluster.launch();
    let root = Asker::login(&cluster.clients().await[0], "root", ROOT_PASSWORD).await;
    alike(&cluster, &root).await;
}

/// Writes as nobody until that is not permitted any more; how many were. The first one is counted in
/// `begun`.
async fn write_until_refused(client: &Client, key: String, begun: &AtomicUsize) -> u64 {
    let nobody = Asker::nobody(client);
    for count in 0.. {
        match nobody.put(&key, &count.to_string()).await {
            Ok(()) => {
                begun.fetch_add(usize::from(count == 0), Ordering::Relaxed);
            }
            Err(status) => {
                assert_eq!(Etcd::from_status(&status), Some(Etcd::UserEmpty), "{status:?}");
                return count;
            }
        }
    }
    unreachable!("there is no end of numbers")
}

/// A member misses changes of users and roles, and learns them from a snapshot: it decides as the
/// others do from then on, and knows no token that has ended meanwhile.
async fn behind_a_snapshot(cluster: &mut Cluster, root: &Asker) {
    let leads = leader(cluster, root).await;
    let lags = (leads + 1) % 3;
    let own = cluster.servers[lags].client().await;
    let there = cluster.servers[leads].client().await;
    let root = root.at(&there);
    let ann = login(&own, "ann").await;
    assert_eq!(error_of(ann.get("k/").await), None);
    cluster.servers[lags].signal(Signal::STOP);
    root.change_password("ann", "other-Passw0rd").await.unwrap();
    root.add_role("more").await.unwrap();
    root.permit("more", Type::Read, "more", "").await.unwrap();
    root.grant_role("ann", "more").await.unwrap();
    let value = "v".repeat(48 << 10);
    let replaced = "installed a snapshot";
    for part in 0.. {
        assert!(part < 6, "the log is never purged");
        for number in 0..22 {
            let puts = (0..32).map(|n| {
                let (root, value) = (&root, &value);
                async move { root.put(&format!("bulk/{part}/{number}/{n}"), value).await.unwrap() }
            });
            join_all(puts).await;
        }
        let first = |server: &Server| {
            let names = std::fs::read_dir(server.data_dir.join("member/wal")).unwrap();
            let names = names.map(|name| name.unwrap().file_name().into_string().unwrap());
            names.filter(|name| name.ends_with(".wal")).min().unwrap()
        };
        let before = first(&cluster.servers[lags]);
        let servers = [&cluster.servers[leads], &cluster.servers[3 - leads - lags]];
        // A slow machine needs time and not ever more data.
        let purged = poll(Duration::from_secs(4 << part), || {
            servers.iter().all(|server| first(server) != before).then_some(())
        });
        if purged.is_some() {
            break;
        }
    }
    cluster.servers[lags].signal(Signal::CONT);
    cluster.servers[lags].wait_log(replaced);
    alike(cluster, &Asker::login(&there, "root", ROOT_PASSWORD).await).await;
    assert_eq!(error_of(ann.get("k/").await), Some(Etcd::InvalidAuthToken));
    let ann = Asker::login(&own, "ann", "other-Passw0rd").await;
    assert_eq!(error_of(ann.get("more").await), None);
    assert_eq!(error_of(ann.put("more", "v").await), Some(Etcd::PermissionDenied));
    ann.put("k/new", "0").await.unwrap();
    alike(cluster, &Asker::login(&there, "root", ROOT_PASSWORD).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_leader_accepts_tokens_at_the_indexes_of_its_truncated_tail() {
    let mut cluster = Cluster::start_with(3, &[CHEAP, STEADY]);
    let root = enabled(&cluster.servers[0].client().await).await;
    let old = leader(&cluster, &root).await;
    cluster.servers.rotate_left(old);
    let root = root.at(&cluster.servers[0].client().await);
    cluster.servers[1..].iter_mut().for_each(Server::kill);
    for _ in 0..50 {
        // Each put leaves an uncommitted entry in the leader's log.
        assert!(tokio::time::timeout(PAUSE, root.put("k", "v")).await.is_err());
    }
    cluster.servers[0].kill();
    cluster.servers[1..].iter_mut().for_each(Server::spawn);
    cluster.servers[1..].iter_mut().for_each(Server::wait_ready);
    cluster.servers[0].launch();

    let clients = cluster.clients().await;
    for issuer in &clients {
        everywhere(&clients, &Asker::login(issuer, "root", ROOT_PASSWORD).await, None).await;
    }
    // Replay does not revive the token from before the restart.
    everywhere(&clients[..1], &root, Some(Etcd::InvalidAuthToken)).await;
}
