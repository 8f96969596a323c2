//! What `keelson ctl` does that etcdctl does not, and what is neither's output: files, other
//! endpoints, links, completions, pages.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use keelson_api::etcdserverpb::{RangeResponse, RangeStreamResponse};
use keelson_api::mvccpb::KeyValue;
use prost::Message as _;
use tokio::net::TcpListener;

use super::clients::{Client, Tail, said};
use super::common::{
    Cluster, Kind, START_BOUND, STEADY, Server, etcd35_program, grpc_frame, output, patient, poll,
};

#[test]
fn endpoints_are_tried_in_turn_and_the_dead_are_named() {
    let server = Server::start(Kind::subject());
    let run = |endpoints: &str, args: &[&str]| {
        let mut command = Client::Keelson.command();
        command.arg(format!("--endpoints={endpoints}")).args(patient(&[])).args(args);
        output(command, "")
    };
    let both = format!("127.0.0.1:1,{}", server.endpoint());
    assert_eq!(run(&both, &["put", "key", "value"]).stdout, b"OK\n");
    assert_eq!(run(&both, &["get", "key"]).stdout, b"key\nvalue\n");
    let dead = run("127.0.0.1:1", &["get", "key", "--dial-timeout=300ms"]);
    assert_eq!(
        (dead.code, said(&dead.stderr).as_str()),
        (Some(1), "Error: context deadline exceeded")
    );
    assert!(dead.stderr.contains("Hint: 127.0.0.1:1: connection refused"), "{dead:?}");
    let health = run(&both, &["endpoint", "health", "--dial-timeout=300ms"]);
    assert_eq!(health.code, Some(1));
    assert!(String::from_utf8_lossy(&health.stdout).contains("is healthy"), "{health:?}");
    let lines: Vec<_> = health.stderr.lines().map(|line| line.split(':').next().unwrap()).collect();
    assert_eq!(lines, ["127.0.0.1", "Error", "Hint"], "{health:?}");
    let status = run(&both, &["endpoint", "status", "--dial-timeout=300ms"]);
    assert_eq!((status.code, status.stdout.is_empty()), (Some(1), false));
    assert!(said(&status.stderr).starts_with("Failed to get the status of endpoint 127.0.0.1:1 ("));
    assert_eq!(run("", &["get", "key"]).code, Some(2));
}

#[test]
fn a_flag_beats_its_variable() {
    let server = Server::start(Kind::subject());
    let mut command = Client::Keelson.command();
    command.env("ETCDCTL_ENDPOINTS", "127.0.0.1:1").env("ETCDCTL_WRITE_OUT", "json");
    command.args(["get", "none", "--endpoints", &server.endpoint()]);
    let output = output(command, "");
    assert!(output.stdout.starts_with(b"{\"header\":"), "{output:?}");
}

#[test]
fn a_snapshot_is_whole_private_and_readable_by_etcd() {
    let server = Server::start(Kind::subject());
    assert_eq!(Client::Keelson.line(&server, "put key value").code, Some(0));
    let file = server.folder().join("backup.db");
    let path = file.display().to_string();
    let saved = Client::Keelson.line(&server, &format!("snapshot save {path}"));
    assert_eq!(String::from_utf8(saved.stdout).unwrap(), format!("Snapshot saved at {path}\n"));
    assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!server.folder().join("backup.db.part").exists());
    for form in ["simple", "json", "fields", "table"] {
        let ours = Client::Keelson.line(&server, &format!("snapshot status {path} -w {form}"));
        let theirs = Client::Etcdctl.line(&server, &format!("snapshot status {path} -w {form}"));
        assert_eq!((ours.code, &ours.stdout), (Some(0), &theirs.stdout), "{form} {ours:?}");
        assert!(ours.stderr.starts_with("Deprecated: Use `keelson utl snapshot status` instead."));
    }
    files_are_read_as_by_etcdutl(&path);
    for client in [Client::Keelson, Client::Etcdctl] {
        let made = server.folder().join(format!("{client:?}"));
        let line = format!("--data-dir {} snapshot restore {path} --cacert=/none", made.display());
        let restored = client.line(&server, &line);
        assert_eq!((restored.code, made.join("member").is_dir()), (Some(0), true), "{restored:?}");
    }
    let nowhere = Client::Keelson.line(&server, "snapshot save /nonexistent/x.db");
    let theirs = Client::Etcdctl.line(&server, "snapshot save /nonexistent/x.db");
    assert_eq!((nowhere.code, said(&nowhere.stderr)), (theirs.code, said(&theirs.stderr)));
    let mut command = Client::Keelson.command();
    command.arg("--endpoints=a:1,b:2").args(["snapshot", "save", "x.db"]);
    assert_eq!(output(command, "").code, Some(5));
}

/// Wherever the flags stand, and whatever is wrong.
fn files_are_read_as_by_etcdutl(file: &str) {
    for line in [
        "-w table snapshot status FILE",
        "snapshot --write-out=json status FILE",
        "snap stat FILE",
        "-w protobuf snapshot status FILE",
        "snapshot status FILE -w nonsense",
        "snapshot status",
        "snapshot status FILE FILE",
        "snapshot status FILE --nonsense",
        "nonsense",
    ] {
        let run = |mut command: Command| {
            command.args(line.replace("FILE", file).split(' '));
            let output = output(command, "");
            (output.code, String::from_utf8(output.stdout).unwrap())
        };
        let mut ours = Command::new(env!("CARGO_BIN_EXE_keelson"));
        ours.arg("utl");
        assert_eq!(run(ours), run(Command::new(etcd35_program("etcdutl"))), "{line}");
    }
}

#[test]
fn a_mirror_has_what_was_there_and_what_comes() {
    let (from, to) = (Server::start(Kind::subject()), Server::start(Kind::subject()));
    let put = |line: &str| assert_eq!(Client::Keelson.line(&from, line).code, Some(0), "{line}");
    put("put jobs/1 one");
    put("put jobs/2 two");
    put("put other x");
    put("compaction 4");
    let flags = "--prefix jobs/ --dest-prefix copies/ --rev 1";
    let line = format!("make-mirror {} {flags}", to.endpoint());
    let mut child = Client::Keelson.spawn(&from, &line);
    let all = || {
        let args = ["get", "", "--prefix"].map(str::to_owned);
        String::from_utf8(Client::Etcdctl.run(&to, &args, "").stdout).unwrap()
    };
    let wait = |wanted: &str| {
        let found = poll(START_BOUND, || (all() == wanted).then_some(()));
        assert!(found.is_some(), "wanted {wanted:?}, there is {:?}", all());
    };
    wait("copies/1\none\ncopies/2\ntwo\n");
    put("put jobs/3 three");
    put("del jobs/1");
    put("put other y");
    wait("copies/2\ntwo\ncopies/3\nthree\n");
    child.kill().unwrap();
    child.wait().unwrap();
}

#[tokio::test]
async fn members_come_and_go_and_leadership_moves() {
    let cluster = Cluster::start_with(3, &[STEADY]);
    // All of them know who leads.
    cluster.leader().await;
    let endpoints = cluster.endpoints();
    let run = |client: Client, line: &str| {
        let mut command = client.command();
        command.arg(format!("--endpoints={endpoints}")).args(patient(&[])).args(line.split(' '));
        output(command, "")
    };
    let list = String::from_utf8(run(Client::Keelson, "member list").stdout).unwrap();
    assert_eq!(list.as_bytes(), run(Client::Etcdctl, "member list").stdout);
    let status = run(Client::Keelson, "endpoint status -w simple");
    let status = String::from_utf8(status.stdout).unwrap();
    let of = |leads: &str| {
        let line = status.lines().find(|line| line.split(", ").nth(4) == Some(leads)).unwrap();
        line.split(", ").nth(1).unwrap().to_owned()
    };
    let (leader, follower) = (of("true"), of("false"));
    let moved = run(Client::Keelson, &format!("move-leader {follower}"));
    assert_eq!(
        String::from_utf8(moved.stdout).unwrap(),
        format!("Leadership transferred from {leader} to {follower}\n"),
        "{:?}",
        moved.stderr
    );
    // A change is refused while a member does not answer quickly enough, and may be made again.
    let change = |line: &str| {
        let changed = || Some(run(Client::Keelson, line)).filter(|output| output.code == Some(0));
        let changed = poll(START_BOUND, changed);
        changed.unwrap_or_else(|| panic!("{line}: {:?}", run(Client::Keelson, line)))
    };
    let added = change("member add new --peer-urls=http://127.0.0.1:1 --learner");
    let added = String::from_utf8(added.stdout).unwrap();
    let id = added.split(' ').nth(1).unwrap();
    let lines: Vec<_> = added.lines().map(|line| line.split('=').next().unwrap()).collect();
    assert_eq!(
        lines[1..],
        [
            "",
            "ETCD_NAME",
            "ETCD_INITIAL_CLUSTER",
            "ETCD_INITIAL_ADVERTISE_PEER_URLS",
            "ETCD_INITIAL_CLUSTER_STATE"
        ]
    );
    assert!(added.contains("new=http://127.0.0.1:1"), "{added}");
    let promoted = run(Client::Keelson, &format!("member promote {id}"));
    let theirs = run(Client::Etcdctl, &format!("member promote {id}"));
    assert_eq!((promoted.code, said(&promoted.stderr)), (theirs.code, said(&theirs.stderr)));
    let updated = change(&format!("member update {id} --peer-urls=http://127.0.0.1:2"));
    assert!(
        String::from_utf8(updated.stdout)
            .unwrap()
            .starts_with(&format!("Member {id} updated in cluster "))
    );
    let removed = change(&format!("member remove {id}"));
    assert!(
        String::from_utf8(removed.stdout)
            .unwrap()
            .starts_with(&format!("Member {id} removed from cluster "))
    );
    for line in ["endpoint health", "endpoint hashkv", "endpoint status --cluster"] {
        let output = run(Client::Keelson, line);
        assert_eq!(output.stdout.iter().filter(|byte| **byte == b'\n').count(), 3, "{output:?}");
    }
}

/// Whoever is woken because the cluster stands still asks for just that.
#[tokio::test]
async fn all_members_are_found_without_a_quorum() {
    let mut cluster = Cluster::start_with(3, &[STEADY]);
    // What the one that stays answers has been applied there, and all that came before.
    assert_eq!(Client::Keelson.line(&cluster.servers[0], "put key value").code, Some(0));
    cluster.servers[1].kill();
    cluster.servers[2].kill();
    let mut command = Client::Keelson.command();
    command.arg(format!("--endpoints={}", cluster.servers[0].endpoint()));
    command.args(["--dial-timeout=5s", "--command-timeout=10s", "endpoint", "status", "--cluster"]);
    let status = output(command, "");
    let shown = String::from_utf8(status.stdout).unwrap();
    assert_eq!((status.code, shown.lines().count()), (Some(1), 1), "{shown}{}", status.stderr);
    for gone in &cluster.servers[1..] {
        assert!(status.stderr.contains(&gone.endpoint()), "{}", status.stderr);
    }
}

#[test]
fn a_link_is_the_client_or_the_tool_for_files() {
    let folder = tempfile::tempdir().unwrap();
    let link = |name: &str| {
        let path = folder.path().join(name);
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_keelson"), &path).unwrap();
        path
    };
    let version = Command::new(link("etcdctl")).arg("version").output().unwrap();
    let text = String::from_utf8(version.stdout).unwrap();
    let mut lines = text.lines();
    assert_eq!(lines.next(), Some("etcdctl version: 3.7.1"));
    assert_eq!(lines.next(), Some("API version: 3.7"));
    let theirs = Command::new(etcd35_program("etcdctl")).arg("version").output().unwrap();
    let theirs = String::from_utf8(theirs.stdout).unwrap();
    let shape = |text: &str| {
        text.lines().take(2).map(|l| l.split(": ").next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(shape(&text), shape(&theirs));
    let utl = Command::new(link("etcdutl")).arg("version").output().unwrap();
    let text = String::from_utf8(utl.stdout).unwrap();
    assert!(text.starts_with("etcdutl version: 3.7.1\nAPI version: 3.7\n"), "{text}");
}

#[test]
fn shells_complete_and_pages_are_written() {
    for (shell, sign) in [
        ("bash", "complete -F _keelson"),
        ("zsh", "#compdef keelson"),
        ("fish", "complete -c keelson"),
        ("powershell", "Register-ArgumentCompleter"),
    ] {
        let mut command = Client::Keelson.command();
        command.args(["completion", shell]);
        let output = output(command, "");
        let script = String::from_utf8(output.stdout).unwrap();
        for part in [sign, "grant-permission", "print-value-only", "initial-cluster"] {
            assert!(script.contains(part), "{shell}: {part}");
        }
    }
    let mut command = Client::Keelson.command();
    command.args(["completion", "cmd"]);
    assert_eq!(output(command, "").code, Some(128));
    let folder = tempfile::tempdir().unwrap();
    let man =
        Command::new(env!("CARGO_BIN_EXE_keelson")).arg("man").arg(folder.path()).output().unwrap();
    assert!(man.status.success(), "{man:?}");
    let page = std::fs::read_to_string(folder.path().join("keelson-ctl-get.1")).unwrap();
    assert!(page.starts_with(".ie") || page.contains(".TH"), "{page}");
}

#[test]
fn every_command_has_help_with_what_it_does() {
    for line in [
        "",
        "get",
        "put",
        "txn",
        "watch",
        "lease grant",
        "member add",
        "snapshot save",
        "check perf",
    ] {
        let mut command = Client::Keelson.command();
        command.args(line.split(' ').filter(|word| !word.is_empty())).arg("--help");
        let output = output(command, "");
        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.code, Some(0), "{line}");
        assert!(text.contains("Examples:") && text.contains("--endpoints"), "{line}: {text}");
    }
}

#[test]
fn leases_are_kept_alive_until_they_end() {
    let server = Server::start(Kind::subject());
    // A third of it passes before it is renewed; the rest is for clients to start in.
    let granted = Client::Keelson.line(&server, "lease grant 12");
    let id = String::from_utf8(granted.stdout).unwrap().split(' ').nth(1).unwrap().to_owned();
    for client in [Client::Keelson, Client::Etcdctl] {
        let mut child = client.spawn(&server, &format!("lease keep-alive {id}"));
        let out = Tail::of(child.stdout.take().unwrap());
        out.wait(&format!("lease {id} keepalived with TTL(12)\n").repeat(2));
        if client == Client::Etcdctl {
            assert_eq!(Client::Keelson.line(&server, &format!("lease revoke {id}")).code, Some(0));
            out.wait(&format!("lease {id} expired or revoked.\n"));
            assert_eq!(child.wait().unwrap().code(), Some(0));
            return;
        }
        child.kill().unwrap();
        child.wait().unwrap();
    }
}

/// Answers every request of one connection with this body, and says that all is well.
async fn answer_all(listener: &TcpListener, body: &Bytes) {
    let (socket, _) = listener.accept().await.unwrap();
    let mut connection = h2::server::handshake(socket).await.unwrap();
    while let Some(Ok((_, mut respond))) = connection.accept().await {
        let head = http::Response::builder().header("content-type", "application/grpc");
        let mut stream = respond.send_response(head.body(()).unwrap(), false).unwrap();
        stream.send_data(body.clone(), false).unwrap();
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static("0"));
        stream.send_trailers(trailers).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_without_its_last_piece_is_none() {
    let kvs = vec![KeyValue { key: "key".into(), ..KeyValue::default() }];
    let piece = RangeResponse { kvs, ..RangeResponse::default() };
    let piece = RangeStreamResponse { range_response: Some(piece) };
    let body = grpc_frame(&piece.encode_to_vec());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    for (form, shown) in [("simple", "key\n\n"), ("json", "")] {
        let mut command = Client::Keelson.command();
        command.args(patient(&[]));
        command.args(["get", "", "--prefix", "--stream", "--endpoints", &endpoint, "-w", form]);
        let output = tokio::task::spawn_blocking(move || output(command, ""));
        let (output, ()) = tokio::join!(output, answer_all(&listener, &body));
        let output = output.unwrap();
        let told = (output.code, said(&output.stderr));
        assert_eq!(
            told,
            (Some(1), "Error: the range stream ended before its last chunk".to_owned())
        );
        assert_eq!(output.stdout, shown.as_bytes());
    }
}
