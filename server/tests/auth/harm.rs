//! What only means harm, or is a mistake: answered, and nobody else notices.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use futures_util::future::join_all;
use http::{HeaderValue, Request};
use keelson_api::authpb::permission::Type;
use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb as pb;
use keelson_api::health::HealthCheckRequest;
use pb::auth_client::AuthClient;
use prost::Message as _;
use tonic::Code;
use tonic::transport::Endpoint;

use super::callers::{
    Asker, BOUND, CHEAP, ROOT_PASSWORD, authenticate, enabled, error_of, login, user_with,
};
use super::common::requests::get;
use super::common::{Kind, Server, grpc_frame, http_request, open_h2, within};

/// The gRPC status that a range with this token gets; none if it is not even read.
async fn range_with(server: &Server, name: &'static str, token: HeaderValue) -> Option<u16> {
    let mut send = open_h2(&server.endpoint()).await.ready().await.unwrap();
    let request = Request::post(format!("http://{}/etcdserverpb.KV/Range", server.endpoint()))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .header(name, token)
        .body(())
        .unwrap();
    let (response, mut body) = send.send_request(request, false).unwrap();
    body.send_data(grpc_frame(&get("k").encode_to_vec()), true).ok();
    let (head, mut body) = within(BOUND, "an answer", response).await.ok()?.into_parts();
    if let Some(status) = head.headers.get("grpc-status") {
        return Some(status.to_str().unwrap().parse().unwrap());
    }
    while let Some(data) = body.data().await {
        data.ok()?;
    }
    let trailers = body.trailers().await.ok()??;
    Some(trailers.get("grpc-status")?.to_str().unwrap().parse().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_that_are_none_are_refused() {
    let server = Server::start_with(Kind::subject(), &[CHEAP]);
    let client = server.client().await;
    let root = enabled(&client).await;
    let refused = Some(16);
    for name in ["token", "authorization"] {
        for token in [&b"\xff\xfe"[..], b"", b"Bearer ", b".", b"a.1", b"a.18446744073709551615"] {
            let value = HeaderValue::from_bytes(token).unwrap();
            assert_eq!(range_with(&server, name, value).await, refused, "{name}: {token:?}");
        }
        // Too large for what heads of requests may be: the head is refused, or the token is.
        let value = HeaderValue::from_bytes(&vec![b'a'; 1 << 20]).unwrap();
        let answered = range_with(&server, name, value).await;
        assert!(answered != Some(0), "{name}: a token of 1 MiB is taken");
        assert_eq!(error_of(root.get("k").await), None);
    }
    // One from the future is nobody's at once, and many at once hold nobody up.
    let log = root.get("k").await.unwrap().header.unwrap().revision;
    let futures = (0..200).map(|n| {
        let asker = Asker::with(&client, &format!("aaaaaaaaaaaaaaaa.{}", log + 1 + n));
        async move { error_of(asker.get("k").await) }
    });
    let refusals = within(BOUND, "200 tokens of nobody", join_all(futures)).await;
    assert!(refusals.iter().all(|error| *error == Some(Etcd::InvalidAuthToken)), "{refusals:?}");
    assert_eq!(error_of(root.get("k").await), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn odd_names_are_names_and_wrong_ones_are_refused() {
    let server = Server::start_with(Kind::subject(), &[CHEAP]);
    let client = server.client().await;
    let root = enabled(&client).await;
    for name in ["a:b", "a/b", "a b", "\0", "ä\n", "{}", "root "] {
        root.add_user(name, "secret").await.unwrap();
        root.add_role(name).await.unwrap();
        root.permit(name, Type::Write, name, "").await.unwrap();
        root.grant_role(name, name).await.unwrap();
        let user = Asker::login(&client, name, "secret").await;
        assert_eq!(error_of(user.put(name, "v").await), None, "{name:?}");
        assert_eq!(error_of(user.get(name).await), Some(Etcd::PermissionDenied), "{name:?}");
        assert_eq!(error_of(user.put("k", "v").await), Some(Etcd::PermissionDenied), "{name:?}");
        let ask = pb::AuthUserGetRequest { name: name.to_owned() };
        let user = client.auth().user_get(root.ask(ask)).await.unwrap().into_inner();
        assert_eq!(user.roles, [name]);
    }
    assert_eq!(error_of(root.add_user("", "secret").await), Some(Etcd::UserEmpty));
    assert_eq!(error_of(root.add_user("", "").await), Some(Etcd::UserEmpty));
    assert_eq!(error_of(root.add_role("").await), Some(Etcd::RoleEmpty));
    assert_eq!(error_of(root.delete_user("").await), Some(Etcd::UserNotFound));
    assert_eq!(error_of(root.grant_role("", "a:b").await), Some(Etcd::UserNotFound));
    assert_eq!(error_of(root.grant_role("a:b", "").await), Some(Etcd::RoleNotFound));
    assert_eq!(error_of(authenticate(&client, "", "").await), Some(Etcd::AuthFailed));
    for (key, end) in [("", ""), ("", "z"), ("b", "a"), ("b", "b")] {
        let refused = root.permit("a:b", Type::Read, key, end).await;
        assert_eq!(error_of(refused), Some(Etcd::InvalidAuthMgmt), "{key:?} to {end:?}");
    }
    let none = pb::AuthRoleGrantPermissionRequest { name: "a:b".to_owned(), perm: None };
    let refused = client.auth().role_grant_permission(root.ask(none)).await;
    assert_eq!(error_of(refused), Some(Etcd::PermissionNotGiven));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_too_long_is_refused() {
    let server = Server::start_with(Kind::subject(), &[CHEAP]);
    let client = server.client().await;
    let root = enabled(&client).await;
    for bytes in [73, 200, 1 << 20] {
        let refused = root.add_user("long", &"x".repeat(bytes)).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unknown);
        assert_eq!(refused.message(), "bcrypt: password length exceeds 72 bytes");
    }
    root.add_user("long", &"x".repeat(72)).await.unwrap();
    Asker::login(&client, "long", &"x".repeat(72)).await;
    // The longest names that a backup has room for.
    let name = "n".repeat(32_768);
    root.add_user(&name, "secret").await.unwrap();
    root.add_role(&name).await.unwrap();
    root.grant_role(&name, &name).await.unwrap();
    let long = Asker::login(&client, &name, "secret").await;
    assert_eq!(error_of(long.get("k").await), Some(Etcd::PermissionDenied));
    let ask = root.ask(pb::SnapshotRequest {});
    let mut backup = client.maintenance().snapshot(ask).await.unwrap().into_inner();
    while backup.message().await.unwrap().is_some() {}
    root.delete_user(&name).await.unwrap();
    assert_eq!(error_of(long.get("k").await), Some(Etcd::InvalidAuthToken));
    for bytes in [32_769, 1 << 20] {
        let name = "n".repeat(bytes);
        for refused in [root.add_user(&name, "secret").await, root.add_role(&name).await] {
            let refused = refused.unwrap_err();
            assert_eq!(refused.code(), Code::InvalidArgument);
            assert_eq!(refused.message(), "keelson: a name must not exceed 32768 bytes");
        }
    }
    // As any other request that the log does not take.
    let name = "n".repeat(1_600_000);
    assert_eq!(error_of(root.add_user(&name, "secret").await), Some(Etcd::RequestTooLarge));
    assert_eq!(error_of(root.add_role(&name).await), Some(Etcd::RequestTooLarge));
    let key = Bytes::from(name);
    root.add_role("role").await.unwrap();
    let refused = root.permit("role", Type::Read, key, "").await;
    assert_eq!(error_of(refused), Some(Etcd::RequestTooLarge));
}

/// Whoever guesses costs the others nothing they notice: they are served while it goes on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_logins_at_once_are_answered_and_hold_nobody_up() {
    static SERVED: AtomicBool = AtomicBool::new(false);
    let server = Server::start_with(Kind::subject(), &["--bcrypt-cost=6"]);
    let client = server.client().await;
    let root = enabled(&client).await;
    user_with(&root, "ann", Type::Readwrite, "k", "").await;
    let ann = login(&client, "ann").await;
    let guesses = (0..200).map(|number| {
        let client = client.clone();
        let user = ["ann", "root", "stranger"][number % 3];
        async move {
            loop {
                let answer = authenticate(&client, user, &format!("guess-{number}")).await;
                let error = error_of(answer);
                assert!(
                    matches!(error, Some(Etcd::AuthFailed | Etcd::RequestTooManyRequests)),
                    "{error:?}"
                );
                if SERVED.load(Ordering::Relaxed) {
                    return;
                }
            }
        }
    });
    let storm = tokio::spawn(join_all(guesses.collect::<Vec<_>>()));
    for _ in 0..10 {
        within(BOUND, "a put amid logins", ann.put("k", "v")).await.unwrap();
        within(BOUND, "a get amid logins", ann.get("k")).await.unwrap();
    }
    assert!(!storm.is_finished(), "they guess no more");
    SERVED.store(true, Ordering::Relaxed);
    within(BOUND, "all logins", storm).await.unwrap();
    Asker::login(&client, "root", ROOT_PASSWORD).await;
}

/// Those of one address wait for each other, and are refused when too many do.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guesses_of_one_address_refuse_nobody_elsewhere() {
    /// More than may wait, so that some are refused all the time.
    const GUESSES: usize = 400;
    const PAUSE: Duration = Duration::from_millis(5);
    static REFUSED: AtomicBool = AtomicBool::new(false);
    static DONE: AtomicBool = AtomicBool::new(false);
    let server = Server::start_with(Kind::Keelson, &["--bcrypt-cost=6"]);
    let client = server.client().await;
    enabled(&client).await;
    let elsewhere = Endpoint::from_shared(format!("http://{}", server.endpoint())).unwrap();
    let elsewhere = elsewhere.local_address(Some([127, 0, 0, 2].into())).connect().await.unwrap();
    let guesses = (0..GUESSES).map(|number| {
        let client = client.clone();
        async move {
            while !DONE.load(Ordering::Relaxed) {
                let answer = authenticate(&client, "root", &format!("guess-{number}")).await;
                if error_of(answer) == Some(Etcd::RequestTooManyRequests) {
                    REFUSED.store(true, Ordering::Relaxed);
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    });
    let storm = tokio::spawn(join_all(guesses.collect::<Vec<_>>()));
    let refused = async {
        while !REFUSED.load(Ordering::Relaxed) {
            tokio::time::sleep(PAUSE).await;
        }
    };
    within(BOUND, "a refusal", refused).await;
    for _ in 0..5 {
        let (name, password) = ("root".to_owned(), ROOT_PASSWORD.to_owned());
        let request = pb::AuthenticateRequest { name, password };
        let login = AuthClient::new(elsewhere.clone()).authenticate(request).await;
        assert_eq!(error_of(login), None);
    }
    DONE.store(true, Ordering::Relaxed);
    within(BOUND, "all guesses", storm).await.unwrap();
}

/// A hash takes as long as thousands of requests.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_hashed_for_who_may_not_change_users() {
    let server = Server::start_with(Kind::subject(), &[CHEAP]);
    let client = server.client().await;
    let root = enabled(&client).await;
    user_with(&root, "ann", Type::Read, "k", "").await;
    // Whoever would hash this says that it is too long.
    let long = "x".repeat(73);
    for (asker, expected) in [
        (Asker::nobody(&client), Etcd::UserEmpty),
        (login(&client, "ann").await, Etcd::PermissionDenied),
    ] {
        assert_eq!(error_of(asker.add_user("new", &long).await), Some(expected));
        assert_eq!(error_of(asker.change_password("ann", &long).await), Some(expected));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_may_come_as_its_hash() {
    let server = Server::start_with(Kind::Keelson, &[CHEAP]);
    let client = server.client().await;
    let root = enabled(&client).await;
    let add = async |name: &str, hash: &str| {
        let (name, hashed_password) = (name.to_owned(), BASE64.encode(hash));
        let add = pb::AuthUserAddRequest { name, hashed_password, ..Default::default() };
        error_of(client.auth().user_add(root.ask(add)).await)
    };
    // The hash is of the tests of Go's library.
    let hash = "$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga";
    assert_eq!(add("ann", hash).await, None);
    Asker::login(&client, "ann", "allmine").await;
    for wrong in ["", hash] {
        assert_eq!(error_of(authenticate(&client, "ann", wrong).await), Some(Etcd::AuthFailed));
    }
    for rubbish in ["rubbish", "$2a$99$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga"] {
        assert_eq!(add("ben", rubbish).await, Some(Etcd::InvalidAuthMgmt), "{rubbish}");
    }
}

/// The password is checked as of one auth revision, and the token made as of a later one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_of_roles_fail_no_login() {
    // A check takes far longer than some changes.
    let server = Server::start_with(Kind::subject(), &["--bcrypt-cost=12"]);
    let client = server.client().await;
    let root = enabled(&client).await;
    let asking = client.clone();
    let login = tokio::spawn(async move { authenticate(&asking, "root", ROOT_PASSWORD).await });
    for number in 0..10 {
        root.add_role(&format!("new-{number}")).await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(error_of(within(BOUND, "the login", login).await.unwrap()), None);
}

/// Each entry of the log is written and synced by all members, whatever comes of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_nobody_permits_does_not_come_into_the_log() {
    const TRIES: u64 = 100;
    let server = Server::start_with(Kind::Keelson, &[CHEAP]);
    let client = server.client().await;
    let root = enabled(&client).await;
    user_with(&root, "reader", Type::Read, "k", "").await;
    let (nobody, reader) = (Asker::nobody(&client), login(&client, "reader").await);
    let logged = || {
        let status = http_request(&server.endpoint(), "GET", "/debug/status").body;
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        status["raft"]["last_index"].as_u64().unwrap()
    };
    let before = logged();
    for _ in 0..TRIES {
        assert_eq!(error_of(nobody.put("k", "v").await), Some(Etcd::UserEmpty));
        assert_eq!(error_of(reader.put("k", "v").await), Some(Etcd::PermissionDenied));
    }
    let after = logged();
    assert!(after - before < TRIES, "from {before} to {after}");
}

/// Who looks after a server need be nobody.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_is_told_to_anybody() {
    let server = Server::start_with(Kind::subject(), &[CHEAP]);
    let client = server.client().await;
    enabled(&client).await;
    for target in ["/health", "/livez", "/readyz", "/version", "/metrics"] {
        let answer = http_request(&server.endpoint(), "GET", target);
        assert_eq!(answer.status, 200, "{target}: {}", answer.body);
    }
    let health = http_request(&server.endpoint(), "GET", "/health").body;
    assert!(health.contains(r#""health":"true""#), "{health}");
    for asker in [Asker::nobody(&client), Asker::with(&client, "rubbish.7")] {
        let check = asker.ask(HealthCheckRequest::default());
        assert_eq!(client.health().check(check).await.unwrap().into_inner().status, 1);
    }
}
