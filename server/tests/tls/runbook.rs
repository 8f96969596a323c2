//! What docs/operations/bootstrap.md tells operators to do works as it stands: its certificates, the
//! package's configuration on three members, and its commands.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use super::common::{Kind, START_BOUND, etcd_program, free_port, patient, poll};

const RUNBOOK: &str = include_str!("../../../docs/operations/bootstrap.md");
const SAMPLE: &str = include_str!("../../packaging/keelson.yaml");

/// The commands in a chapter of the runbook, with this machine in place of the three.
fn commands(chapter: &str) -> String {
    let (_, rest) = RUNBOOK.split_once(&format!("## {chapter}")).expect("the chapter is there");
    let (_, rest) = rest.split_once("```sh\n").expect("it has commands");
    let (commands, _) = rest.split_once("```").expect("which end");
    here(commands)
}

fn here(text: &str) -> String {
    (1..=3).fold(text.to_owned(), |text, n| text.replace(&format!("10.0.0.{n}"), "127.0.0.1"))
}

/// Runs them as a shell does that stops at the first mistake; what they printed.
fn run(folder: &Path, script: &str) -> String {
    let tools = etcd_program("etcdctl");
    let path = format!("{}:/usr/bin:/bin", tools.parent().unwrap().display());
    // The password's cost is meant to take long, and takes a busy machine longer.
    let flags = patient(&[]).join(" ");
    let script = format!("etcdctl() {{ command etcdctl {flags} \"$@\"; }}\n{script}");
    let output = Command::new("bash")
        .args(["-euo", "pipefail", "-c", &script])
        .current_dir(folder)
        .env_clear()
        .env("PATH", path)
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let both = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert!(output.status.success(), "{script}\n{}{}", both[0], both[1]);
    both.concat()
}

/// A member that runs until this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

/// The sample configuration of member `n`, with this folder in place of the system's.
fn configuration(folder: &Path, n: usize, ports: &[[u16; 3]; 3]) -> String {
    let [client, peer, metrics] = ports[n - 1];
    let dir = folder.display();
    let cluster: Vec<_> =
        ports.iter().zip(1..).map(|(p, n)| format!("m{n}=https://127.0.0.1:{}", p[1])).collect();
    let mut text = String::new();
    for line in here(SAMPLE).lines() {
        let line = match line.split_once(": ") {
            Some(("name", _)) => format!("name: m{n}"),
            Some(("data-dir", _)) => format!("data-dir: {dir}/data-{n}"),
            Some(("listen-client-urls", _)) => {
                format!("listen-client-urls: https://127.0.0.1:{client}")
            }
            Some(("initial-cluster", _)) => format!("initial-cluster: {}", cluster.join(",")),
            _ => line
                .replace(":2379", &format!(":{client}"))
                .replace(":2380", &format!(":{peer}"))
                .replace(":2381", &format!(":{metrics}")),
        };
        text += &line
            .replace("/etc/keelson/tls/server.", &format!("{dir}/m{n}-server."))
            .replace("/etc/keelson/tls/peer.", &format!("{dir}/m{n}-peer."))
            .replace("/etc/keelson/tls/", &format!("{dir}/"));
        text.push('\n');
    }
    text
}

fn start(folder: &Path, n: usize, ports: &[[u16; 3]; 3]) -> Running {
    let file = folder.join(format!("m{n}.yaml"));
    std::fs::write(&file, configuration(folder, n, ports)).unwrap();
    let log = File::create(folder.join(format!("m{n}.log"))).unwrap();
    let child = Command::new(Kind::Keelson.program())
        .arg("--config-file")
        .arg(&file)
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log)
        .spawn()
        .unwrap();
    Running(child)
}

#[tokio::test]
async fn the_runbook_makes_a_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    run(folder, &commands("1. Certificates"));
    let ports = [(); 3].map(|()| [(); 3].map(|()| free_port()));
    let _members = [1, 2, 3].map(|n| start(folder, n, &ports));
    for n in 1..=3 {
        let log = || std::fs::read_to_string(folder.join(format!("m{n}.log"))).unwrap();
        let ready = || log().contains("ready to serve client requests").then_some(());
        poll(START_BOUND, ready).unwrap_or_else(|| panic!("m{n}: {}", log()));
    }
    let endpoints: Vec<_> = ports.iter().map(|p| format!("https://127.0.0.1:{}", p[0])).collect();
    let mut session = String::new();
    for line in (commands("3. Look") + &commands("4. Users")).lines() {
        session += &match line.split_once("ETCDCTL_ENDPOINTS=") {
            Some((before, _)) => format!("{before}ETCDCTL_ENDPOINTS={}", endpoints.join(",")),
            None => line.to_owned(),
        };
        session.push('\n');
    }
    assert!(run(folder, &session).contains("Authentication Enabled"));
    let exports = &session[..session.find("etcdctl").expect("the exports come first")];
    let said = run(
        folder,
        &format!(
            "{exports}\n{}",
            "etcdctl --user app:another-long-one put app/x 1\n\
             etcdctl --user app:another-long-one get app/x\n\
             ! etcdctl --user app:another-long-one put elsewhere 1\n\
             etcdctl get greeting\n\
             ! env -u ETCDCTL_CERT -u ETCDCTL_KEY etcdctl --command-timeout=2s get greeting"
        ),
    );
    assert!(said.starts_with("OK\napp/x\n1\ngreeting\nhello\n"), "{said}");
    assert!(said.contains("permission denied"), "{said}");
}
