//! What is secret is written down nowhere, however much is logged.

use std::path::Path;

use keelson_api::authpb::permission::Type;
use keelson_api::etcdserverpb as pb;

use super::callers::{
    Asker, CHEAP, ROOT_PASSWORD, authenticate, ctl, enabled, login, password_of, user_with,
};
use super::common::{Cluster, Kind, STEADY, Server};
use super::signed::jwt;

const LOUD: [&str; 3] = ["--log-level=debug", CHEAP, "--warning-unary-request-duration=1ns"];

/// What is logged at the level of debugging alone.
const REFUSED: &str = "rejected an auth token";

/// Files below a folder that hold one of these texts.
fn found(folder: &Path, texts: &[String]) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(self::found(&path, texts));
            continue;
        }
        let bytes = std::fs::read(&path).unwrap_or_default();
        for text in texts {
            if bytes.windows(text.len()).any(|window| window == text.as_bytes()) {
                found.push(format!("{text} in {}", path.display()));
            }
        }
    }
    found
}

/// Passwords and tokens on all ways that they take, also on wrong ones; answers with all of them.
async fn secrets(server: &Server, other: &Server) -> Vec<String> {
    let client = server.client().await;
    let root = enabled(&client).await;
    user_with(&root, "ann", Type::Readwrite, "k", "").await;
    let mut secrets = vec![ROOT_PASSWORD.to_owned(), password_of("ann")];
    let ann = login(&other.client().await, "ann").await;
    ann.put("k", "v").await.unwrap();
    ann.get("x").await.unwrap_err();
    ann.at(&client).get("k").await.unwrap();
    let ttl = pb::LeaseTimeToLiveRequest { id: ann.lease().await, keys: true };
    ann.client.lease().lease_time_to_live(ann.ask(ttl)).await.unwrap();
    // Wrong ones are somebody's right ones elsewhere.
    for wrong in ["wr0ng-Passw0rd", "an0ther-wr0ng-Passw0rd"] {
        authenticate(&client, "ann", wrong).await.unwrap_err();
        authenticate(&client, "stranger", wrong).await.unwrap_err();
        Asker::with(&client, &format!("{wrong}.7")).get("k").await.unwrap_err();
        Asker::with(&client, wrong).get("k").await.unwrap_err();
        secrets.push(wrong.to_owned());
    }
    root.change_password("ann", "changed-Passw0rd").await.unwrap();
    root.change_password("stranger", "strangers-Passw0rd").await.unwrap_err();
    ann.change_password("ann", "denied-Passw0rd").await.unwrap_err();
    let changed = Asker::login(&client, "ann", "changed-Passw0rd").await;
    let long = "l0ng-Passw0rd".repeat(9);
    root.add_user("long", &long).await.unwrap_err();
    for line in [
        format!("--user=root:{ROOT_PASSWORD} user add ben:typed-Passw0rd"),
        "--user=ben:typed-Passw0rd get k".to_owned(),
        "--user=ben:mistyped-Passw0rd get k".to_owned(),
    ] {
        ctl(server, &line);
    }
    let more = ["changed", "strangers", "denied", "l0ng", "typed", "mistyped"];
    secrets.extend(more.map(|word| format!("{word}-Passw0rd")));
    for asker in [&root, &ann, &changed] {
        secrets.push(asker.token.clone().unwrap());
    }
    secrets
}

fn check(server: &Server, mut secrets: Vec<String>) {
    let log = server.log();
    assert_eq!(found(server.folder(), &secrets), [""; 0]);
    // The log of entries has what a simple token is made of; the log of what happens has not. What
    // a signed one says may be read by anybody; what signs it is what counts.
    secrets.retain(|secret| secret.contains('.'));
    for token in secrets {
        let (before, after) = token.rsplit_once('.').unwrap();
        let part = if after.len() > 20 { after } else { before };
        assert!(!log.contains(part), "{part} is in the log of {}", server.name);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_passwords_nor_tokens_are_written_down() {
    let cluster = Cluster::start_with(3, &[LOUD.as_slice(), &[STEADY]].concat());
    let known = secrets(&cluster.servers[0], &cluster.servers[1]).await;
    assert!(known.len() >= 13);
    // Otherwise the log is not loud.
    cluster.servers[0].wait_log(REFUSED);
    for server in &cluster.servers {
        check(server, known.clone());
    }
    drop(cluster);
    let jwt = jwt("ES256", "");
    let flags = [LOUD.as_slice(), &[&jwt]].concat();
    let server = Server::start_with(Kind::subject(), &flags);
    let known = secrets_signed(&server).await;
    server.wait_log(REFUSED);
    check(&server, known);
}

/// Changes make tokens old: fewer ways than of simple ones.
async fn secrets_signed(server: &Server) -> Vec<String> {
    let client = server.client().await;
    let root = enabled(&client).await;
    user_with(&root, "ann", Type::Readwrite, "k", "").await;
    let ann = login(&client, "ann").await;
    ann.put("k", "v").await.unwrap();
    authenticate(&client, "ann", "wr0ng-Passw0rd").await.unwrap_err();
    let token = ann.token.clone().unwrap();
    let forged = format!("{token}AAAA");
    Asker::with(&client, &forged).get("k").await.unwrap_err();
    root.add_role("more").await.unwrap();
    ann.get("k").await.unwrap_err();
    vec![ROOT_PASSWORD.to_owned(), password_of("ann"), "wr0ng-Passw0rd".to_owned(), token, forged]
}
