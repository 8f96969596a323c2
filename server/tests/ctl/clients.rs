//! The two clients, and what is left of their output when what is random is masked.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

use super::common::{
    CtlOutput, START_BOUND, Server, etcd_program, etcd35_program, output, patient, poll,
};
use super::normal::Names;
use super::script;

/// Whose client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Client {
    Keelson,
    /// etcdctl 3.5, whose output formats `keelson ctl` keeps.
    Etcdctl,
    Etcdctl37,
}

impl Client {
    /// The program, without an environment.
    pub(crate) fn command(self) -> Command {
        let mut command = match self {
            Self::Keelson => Command::new(PathBuf::from(env!("CARGO_BIN_EXE_keelson"))),
            Self::Etcdctl => Command::new(etcd35_program("etcdctl")),
            Self::Etcdctl37 => Command::new(etcd_program("etcdctl")),
        };
        if self == Self::Keelson {
            command.arg("ctl");
        }
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command
    }

    /// Runs a command against a server, to its end.
    pub(crate) fn run(self, server: &Server, args: &[String], stdin: &str) -> CtlOutput {
        let mut command = self.command();
        // By a flag: some of etcdctl's commands refuse the variable.
        command.arg(format!("--endpoints={}", server.endpoint())).args(patient(args)).args(args);
        output(command, stdin)
    }

    /// The same for a line of words.
    pub(crate) fn line(self, server: &Server, line: &str) -> CtlOutput {
        let args: Vec<_> = line.split(' ').map(str::to_owned).collect();
        self.run(server, &args, "")
    }

    /// Starts a command that goes on.
    pub(crate) fn spawn(self, server: &Server, line: &str) -> Child {
        let mut command = self.command();
        command.arg(format!("--endpoints={}", server.endpoint())).args(patient(&[]));
        command.args(line.split(' '));
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        piped.spawn().unwrap()
    }
}

/// What both have to say on standard error. etcdctl says wrong flags twice and points to its help;
/// ours points out what can be done.
pub(crate) fn said(stderr: &str) -> String {
    let ours = ["Hint: ", "{"];
    let theirs = ["Run '", "Did you mean this?", "\t", "stty: "];
    let mut lines: Vec<&str> = Vec::new();
    for line in stderr.lines().filter(|line| !line.is_empty()) {
        let is_extra = ours.iter().chain(&theirs).any(|start| line.starts_with(start));
        if !is_extra && lines.last() != Some(&line) {
            lines.push(line);
        }
    }
    lines.join("\n").replace("\"keelson ctl\"", "\"etcdctl\"")
}

/// What this etcdctl does not know of yet, and leaves out.
const LATER: [&str; 4] = ["storageVersion", "dbSizeQuota", "downgradeInfo", "hash_revision"];

fn without_later(stdout: &[u8]) -> Vec<u8> {
    fn cut(value: &mut serde_json::Value) {
        if let Some(map) = value.as_object_mut() {
            map.retain(|name, _| !LATER.contains(&name.as_str()));
            map.values_mut().for_each(cut);
        }
        value.as_array_mut().into_iter().flatten().for_each(cut);
    }
    match serde_json::from_slice(stdout) {
        Ok(mut value) => {
            cut(&mut value);
            format!("{value}\n").into_bytes()
        }
        Err(_) => stdout.to_vec(),
    }
}

/// Standard output without what differs between two servers.
pub(crate) fn shown(
    server: &Server,
    names: &Names,
    command: &script::Command,
    stdout: &[u8],
) -> String {
    // etcdctl shows how it is used after a wrong flag; our words are other ones.
    if stdout.starts_with(b"NAME:") {
        return String::new();
    }
    let known = ["get", "put", "del", "txn", "compaction"];
    let is_known = command.args.first().is_some_and(|first| known.contains(&first.as_str()));
    if command.format() == "protobuf" && !is_known {
        return without_ids(server, stdout);
    }
    if command.starts_with(&["endpoint", "health"]) && command.format() == "fields" {
        let text = names.normal(command, stdout);
        let lines = text.lines().filter(|line| !line.starts_with("\"Took\""));
        return lines.collect::<Vec<_>>().join("\n");
    }
    let is_member = command.starts_with(&["member"]);
    let text = match command.format() {
        "json" => names.normal(command, &without_later(stdout)),
        _ => names.normal(command, stdout),
    };
    if is_member { without_hex(&text) } else { text }
}

/// Members and clusters have other ids on another server.
fn without_hex(text: &str) -> String {
    let mask = |word: &str| {
        let bare = word.trim_matches(|c: char| !c.is_ascii_alphanumeric());
        let is_id = bare.len() >= 14 && bare.chars().all(|c| c.is_ascii_hexdigit());
        if is_id { "<id>".to_owned() } else { word.to_owned() }
    };
    let line = |line: &str| line.split(' ').map(mask).collect::<Vec<_>>().join(" ");
    text.lines().map(line).collect::<Vec<_>>().join("\n")
}

/// The bytes of a message, with the server's own ids and addresses named.
fn without_ids(server: &Server, bytes: &[u8]) -> String {
    let list = Client::Etcdctl.line(server, "member list -w json");
    let list: serde_json::Value = serde_json::from_slice(&list.stdout).unwrap();
    let header = &list["header"];
    let mut hidden = bytes.to_vec();
    for name in ["cluster_id", "member_id"] {
        let id = header[name].as_u64().unwrap();
        let mut varint = Vec::new();
        prost::encoding::encode_varint(id, &mut varint);
        // Some ids take a byte less, and with them the message that they are in.
        let (id, named) = ([&[8][..], varint.as_slice()].concat(), format!("\u{8}<{name}>"));
        for at in (1..hidden.len()).rev() {
            if hidden[at..].starts_with(&id) {
                hidden[at - 1] = b'?';
            }
        }
        hidden = replaced(&hidden, &id, named.as_bytes());
        hidden = replaced(&hidden, &varint, format!("<{name}>").as_bytes());
    }
    hidden = replaced(&hidden, server.endpoint().as_bytes(), b"<client>");
    hidden = replaced(&hidden, server.peer_endpoint().as_bytes(), b"<peer>");
    hidden.escape_ascii().to_string()
}

fn replaced(bytes: &[u8], from: &[u8], to: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut rest = bytes;
    while let Some(at) = rest.windows(from.len()).position(|window| window == from) {
        out.extend_from_slice(&rest[..at]);
        out.extend_from_slice(to);
        rest = &rest[at + from.len()..];
    }
    out.extend_from_slice(rest);
    out
}

/// What a child writes, as far as it has come.
pub(crate) struct Tail {
    seen: Arc<Mutex<Vec<u8>>>,
}

impl Tail {
    pub(crate) fn of(mut stream: impl std::io::Read + Send + 'static) -> Self {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let kept = Arc::clone(&seen);
        std::thread::spawn(move || {
            let mut chunk = [0; 4096];
            while let Ok(read @ 1..) = stream.read(&mut chunk) {
                kept.lock().unwrap().extend_from_slice(&chunk[..read]);
            }
        });
        Self { seen }
    }

    pub(crate) fn bytes(&self) -> Vec<u8> {
        self.seen.lock().unwrap().clone()
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes()).into_owned()
    }

    /// Waits for a text.
    pub(crate) fn wait(&self, wanted: &str) {
        let found = poll(START_BOUND, || self.text().contains(wanted).then_some(()));
        assert!(found.is_some(), "{wanted:?} does not come; there is\n{}", self.text());
    }
}
