//! Filling a server with history, the programs that back up and restore, and all that a client can
//! see of a server.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use futures_util::StreamExt;
use keelson_api::client::Client;
use keelson_api::etcdserverpb::watch_request::RequestUnion;
use keelson_api::etcdserverpb::{
    LeaseGrantRequest, LeaseLeasesRequest, LeaseTimeToLiveRequest, RangeRequest,
    WatchCreateRequest, WatchRequest,
};
use keelson_api::mvccpb::{Event, KeyValue};

use crate::common::requests::{all, compact, delete, delete_range, op, put, txn};
use crate::common::{
    Kind, Rng, START_BOUND, Server, etcd_program, etcd35_program, etcdctl, within,
};

/// Clients that write at the same time.
const WRITERS: u64 = 16;

/// Ranges at old revisions that are compared at the most; events are all compared.
const REVISIONS_COMPARED: i64 = 60;

/// Revisions whose events are compared at the most, the newest. etcd reads all that is left for each
/// thousand revisions that it sends: a million would take hours. Hashes compare the others.
const EVENTS_COMPARED: i64 = 20_000;

/// Keys that are written, over and over.
const KEYS: usize = 300;

/// Writes about so many revisions; with a compaction on the way if asked for.
pub async fn fill(client: &Client, revisions: u64, compacting: bool) {
    let leases: Vec<i64> = (1..=8).map(|id| id * 1_000_003).collect();
    for (number, id) in leases.iter().enumerate() {
        let grant = LeaseGrantRequest { id: *id, ttl: 3600 + i64::try_from(number).unwrap() };
        client.lease().lease_grant(grant).await.unwrap();
    }
    for half in 0..2 {
        let writers = (0..WRITERS).map(|writer| {
            tokio::spawn(write(
                client.clone(),
                half * WRITERS + writer,
                revisions / WRITERS / 2,
                leases.clone(),
            ))
        });
        for writer in writers.collect::<Vec<_>>() {
            writer.await.unwrap();
        }
        if half == 0 && compacting {
            let last = revision(client).await;
            // Most of what lies before is compacted, and some of it is still to be seen.
            client.kv().compact(compact(last - last / 5)).await.unwrap();
        }
    }
}

/// Some more of the same, by one client, without leases.
pub async fn fill_more(client: &Client, revisions: u64) {
    write(client.clone(), 1 << 20, revisions, vec![0]).await;
}

async fn write(client: Client, seed: u64, revisions: u64, leases: Vec<i64>) {
    let mut rng = Rng::new(seed);
    let mut kv = client.kv();
    for number in 0..revisions {
        let key = format!("key/{:04}", rng.index(KEYS));
        let value = format!("{seed}.{number}").repeat(1 + rng.index(12));
        let lease = if rng.below(4) == 0 { leases[rng.index(leases.len())] } else { 0 };
        let with_lease = |mut put: keelson_api::etcdserverpb::PutRequest| {
            put.lease = lease;
            put
        };
        match rng.below(20) {
            0..=13 => drop(kv.put(with_lease(put(key, value))).await.unwrap()),
            14..=15 => drop(kv.delete_range(delete(key)).await.unwrap()),
            16 => {
                let end = format!("{key}~");
                drop(kv.delete_range(delete_range(key, end)).await.unwrap());
            }
            17 => drop(kv.put(put(key, "")).await.unwrap()),
            _ => {
                let puts = (0..3 + rng.below(4))
                    .map(|at| op(with_lease(put(format!("txn/{seed}/{at}"), value.clone()))));
                let puts = puts.chain([op(delete(key))]).collect();
                drop(kv.txn(txn(vec![], puts, vec![])).await.unwrap());
            }
        }
    }
}

pub async fn revision(client: &Client) -> i64 {
    let request = RangeRequest { count_only: true, ..all() };
    client.kv().range(request).await.unwrap().into_inner().header.unwrap().revision
}

pub async fn everything_at(client: &Client, revision: i64) -> Vec<KeyValue> {
    client.kv().range(RangeRequest { revision, ..all() }).await.unwrap().into_inner().kvs
}

/// What a client can find out about a server.
#[derive(Debug, PartialEq)]
pub struct Seen {
    pub revision: i64,
    /// All keys at some revisions, the last one among them.
    pub at: Vec<(i64, Vec<KeyValue>)>,
    pub events: Vec<Event>,
    /// Id, what was granted, and keys.
    pub leases: Vec<(i64, i64, Vec<Vec<u8>>)>,
}

/// Looks at everything from the first revision on that can be seen.
pub async fn look(client: &Client) -> Seen {
    let revision = revision(client).await;
    let first = first_visible(client, revision).await;
    let mut at = Vec::new();
    let step = ((revision - first) / REVISIONS_COMPARED).max(1);
    let steps = usize::try_from(step).unwrap();
    for at_revision in (first..=revision).rev().step_by(steps) {
        at.push((at_revision, everything_at(client, at_revision).await));
    }
    // Of the first one itself, etcd tells what is left of it.
    let events = told(client, (first + 1).max(revision - EVENTS_COMPARED), revision).await;
    Seen { revision, at, events, leases: leases(client, 0).await }
}

/// The compacted revision, or the first of all.
async fn first_visible(client: &Client, last: i64) -> i64 {
    let (mut hidden, mut visible) = (0, last);
    while visible - hidden > 1 {
        let middle = hidden + (visible - hidden) / 2;
        let request = RangeRequest { revision: middle, count_only: true, ..all() };
        match client.kv().range(request).await {
            Ok(_) => visible = middle,
            Err(_) => hidden = middle,
        }
    }
    visible
}

/// All events from one revision to another one, with what was before each.
pub async fn told(client: &Client, from: i64, to: i64) -> Vec<Event> {
    if from > to {
        return Vec::new();
    }
    let create = WatchCreateRequest {
        key: all().key,
        range_end: all().range_end,
        start_revision: from,
        prev_kv: true,
        ..Default::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = futures_util::stream::iter([request]).chain(futures_util::stream::pending());
    let mut responses = client.watch().watch(requests).await.unwrap().into_inner();
    let mut events: Vec<Event> = Vec::new();
    while events.last().is_none_or(|last| last.kv.as_ref().unwrap().mod_revision < to) {
        let response = within(START_BOUND, "events", responses.next()).await.unwrap().unwrap();
        assert!(!response.canceled, "{response:?}");
        events.extend(response.events);
    }
    events
}

/// All leases. A new leader extends each by its election timeout, as in etcd; `extension` is the number
/// of whole seconds that can remain of that.
pub async fn leases(client: &Client, extension: i64) -> Vec<(i64, i64, Vec<Vec<u8>>)> {
    let listed = client.lease().lease_leases(LeaseLeasesRequest {}).await.unwrap().into_inner();
    let mut leases = Vec::new();
    for lease in listed.leases {
        let request = LeaseTimeToLiveRequest { id: lease.id, keys: true };
        let told = client.lease().lease_time_to_live(request).await.unwrap().into_inner();
        let mut keys: Vec<_> = told.keys.iter().map(|key| key.to_vec()).collect();
        keys.sort();
        assert!(told.ttl > 0 && told.ttl <= told.granted_ttl + extension, "{told:?}");
        leases.push((lease.id, told.granted_ttl, keys));
    }
    leases.sort();
    leases
}

pub fn assert_same(left: &Seen, right: &Seen) {
    assert_eq!(left.revision, right.revision);
    for ((revision, left), (other, right)) in left.at.iter().zip(&right.at) {
        assert_eq!(revision, other, "the same revisions can be seen");
        assert!(left == right, "at {revision}");
    }
    assert_eq!(left.at.len(), right.at.len());
    for (left, right) in left.events.iter().zip(&right.events) {
        assert_eq!(left, right);
    }
    assert_eq!(left.events.len(), right.events.len());
    assert_eq!(left.leases, right.leases);
}

/// Saves a snapshot with etcd's own client.
pub fn save(server: &Server, name: &str) -> PathBuf {
    let file = server.folder().join(name);
    let args = ["snapshot", "save", file.to_str().unwrap()].map(str::to_owned);
    let output = etcdctl(server, &args, "");
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    file
}

/// The tool that works on files: etcd's or keelson's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tool {
    Etcdutl,
    /// etcdutl 3.5, whose output formats `keelson utl` keeps.
    Etcdutl35,
    Keelson,
}

impl Tool {
    pub fn run<I: AsRef<std::ffi::OsStr>>(self, args: impl IntoIterator<Item = I>) -> Output {
        let mut command = match self {
            Self::Etcdutl => Command::new(etcd_program("etcdutl")),
            Self::Etcdutl35 => Command::new(etcd35_program("etcdutl")),
            Self::Keelson => {
                let mut command = Command::new(Kind::Keelson.program());
                command.arg("utl");
                command
            }
        };
        command.args(args).env_clear().output().unwrap()
    }

    pub fn status(self, file: &Path, form: &str) -> String {
        let output = self.run(["snapshot", "status", file.to_str().unwrap(), "-w", form]);
        assert!(output.status.success(), "{self:?}: {}", stderr(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Makes the data directory of a server that has not been started.
    pub fn restore(self, file: &Path, server: &Server, more: &[&str]) -> Output {
        let alone = format!("{}={}", server.name, server.peer_url());
        let args = [
            "snapshot".to_owned(),
            "restore".to_owned(),
            file.display().to_string(),
            format!("--data-dir={}", server.data_dir.display()),
            format!("--name={}", server.name),
            format!("--initial-cluster={}", server.cluster.clone().unwrap_or(alone)),
            format!("--initial-advertise-peer-urls={}", server.peer_url()),
        ];
        self.run(args.into_iter().chain(more.iter().map(|flag| (*flag).to_owned())))
    }
}

pub fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

pub fn succeeded(output: &Output) {
    assert!(output.status.success(), "{}", stderr(output));
}
