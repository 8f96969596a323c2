//! Watches: transactions that change several keys at once, and watchers that follow everything,
//! some at one member for as long as it lets them, some from one to the next.

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use keelson_api::client::{Client as Api, Options};
use keelson_api::etcdserverpb::watch_request::RequestUnion;
use keelson_api::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use keelson_api::mvccpb::{Event as ApiEvent, KeyValue};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tonic::Streaming;

use super::client::Client;
use super::drive::Load;
use super::{ROOT, WATCHED};
use crate::cluster::Endpoints;
use crate::history::{
    Action, Event, RangeRequest, Recorder, Request, Told, Version, WatchEvent, digest,
};
use crate::random::Random;

/// Keys of a group; a transaction changes one to all of them.
const KEYS_OF_GROUP: usize = 4;
/// Watchers that go from member to member; there is one more for each member, which stays.
const WANDERERS: usize = 2;
/// A watcher that wanders leaves after so many responses, or after this long without one.
const RESPONSES_MAX: u64 = 400;
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// Between two questions for progress.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// Before another try where nobody answers.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Requests of a stream that wait to be sent.
const ROOM: usize = 64;

impl Client {
    /// Puts some keys of a group and deletes one of them now and then, all at once. A put is
    /// always there, so that a transaction of unknown outcome can be found by its value.
    pub(super) async fn watch_step(&mut self) -> bool {
        let group = self.shared.watched_group();
        let name = self.unique();
        let mut keys: Vec<String> =
            (0..KEYS_OF_GROUP).map(|key| format!("{WATCHED}{group:05}/{key}")).collect();
        self.random.shuffle(&mut keys);
        keys.truncate(1 + self.random.index(KEYS_OF_GROUP));
        let deletes = keys.len() > 1 && self.random.percent(40);
        let deleted = if deletes { keys.pop() } else { None };
        let put =
            |(number, key): (usize, String)| Action::Put { key, value: format!("{name}.{number}") };
        let mut success: Vec<Action> = keys.into_iter().enumerate().map(put).collect();
        success.extend(deleted.map(|key| Action::Delete { key }));
        let request = Request::Txn { compares: Vec::new(), success, failure: Vec::new() };
        self.ask(request).await.is_some()
    }
}

/// All watchers of a round.
#[derive(Debug)]
pub struct Watchers {
    last: watch::Sender<i64>,
    tasks: JoinSet<()>,
}

impl Watchers {
    /// Watchers of everything, from the beginning on.
    pub fn start(load: &Load, endpoints: &Arc<Endpoints>, recorder: &Arc<Recorder>) -> Self {
        let (last, is_last) = watch::channel(0);
        let mut tasks = JoinSet::new();
        let nodes = endpoints.addresses.len();
        for number in 0..nodes + WANDERERS {
            let seed = load.seed.wrapping_add(u64::try_from(number).unwrap_or_default());
            let watcher = Watcher {
                number,
                node: number % nodes,
                wanders: number >= nodes,
                next: 1,
                random: Random::new(seed, u64::from_le_bytes(*b"watchers")),
                endpoints: Arc::clone(endpoints),
                recorder: Arc::clone(recorder),
                connect_timeout: load.deadlines.read,
                last: is_last.clone(),
            };
            tasks.spawn(watcher.run());
        }
        Self { last, tasks }
    }

    /// Waits until all have been told of this revision.
    ///
    /// # Errors
    /// Some have not, within this time.
    pub async fn finish(mut self, revision: i64, patience: Duration) -> anyhow::Result<()> {
        self.last.send_replace(revision);
        let all = async {
            while let Some(ended) = self.tasks.join_next().await {
                ended.expect("a watcher does not panic");
            }
        };
        let in_time = tokio::time::timeout(patience, all).await.is_ok();
        let left = self.tasks.len();
        ensure!(in_time, "{left} watchers never received revision {revision}");
        Ok(())
    }
}

/// A client that watches.
#[derive(Debug)]
struct Watcher {
    number: usize,
    node: usize,
    wanders: bool,
    /// The first revision that it has not been told of.
    next: i64,
    random: Random,
    endpoints: Arc<Endpoints>,
    recorder: Arc<Recorder>,
    connect_timeout: Duration,
    last: watch::Receiver<i64>,
}

impl Watcher {
    async fn run(mut self) {
        while !self.is_done() {
            if self.follow().await.is_none() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            if self.wanders {
                self.node = self.random.index(self.endpoints.addresses.len());
            }
        }
    }

    fn is_done(&self) -> bool {
        let last = *self.last.borrow();
        last > 0 && self.next > last
    }

    /// One stream; `None` where there is none to be had.
    async fn follow(&mut self) -> Option<()> {
        let endpoint = [&self.endpoints.addresses[self.node]];
        let options = Options { connect_timeout: self.connect_timeout, ..Options::default() };
        let connecting = Api::connect_with(&endpoint, options);
        let client = tokio::time::timeout(self.connect_timeout, connecting).await.ok()?.ok()?;
        let (requests, mut asked) = mpsc::channel(ROOM);
        let range = RangeRequest::prefix(ROOT);
        let create = WatchCreateRequest {
            key: range.key.into(),
            range_end: range.end.unwrap_or_default().into(),
            start_revision: self.next,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        requests.try_send(ask(RequestUnion::CreateRequest(create))).ok()?;
        let asked = futures_util::stream::poll_fn(move |cx| asked.poll_recv(cx));
        let mut stub = client.watch();
        let opening = tokio::time::timeout(self.connect_timeout, stub.watch(asked));
        let mut responses = opening.await.ok()?.ok()?.into_inner();
        self.note(Told::From(self.next));
        self.read(&requests, &mut responses).await;
        Some(())
    }

    async fn read(
        &mut self,
        requests: &mpsc::Sender<WatchRequest>,
        responses: &mut Streaming<WatchResponse>,
    ) {
        let mut asking = tokio::time::interval(ASK_EVERY);
        let mut left = RESPONSES_MAX;
        let mut heard = self.recorder.clock().elapsed();
        while !self.is_done() && left > 0 {
            tokio::select! {
                response = responses.message() => {
                    let Ok(Some(response)) = response else { return };
                    if !self.take(response) {
                        return;
                    }
                    left -= u64::from(self.wanders);
                    heard = self.recorder.clock().elapsed();
                }
                _ = asking.tick() => {
                    // A member that stands still takes none; then there is nothing to ask.
                    requests.try_send(ask(RequestUnion::ProgressRequest(WatchProgressRequest {}))).ok();
                    let silence = self.recorder.clock().elapsed().saturating_sub(heard);
                    if self.wanders && silence > SILENCE_MAX {
                        return;
                    }
                }
                _ = self.last.changed() => {}
            }
        }
    }

    /// Records a response; `false` if the watch is over.
    fn take(&mut self, response: WatchResponse) -> bool {
        let revision = response.header.map_or(0, |header| header.revision);
        if response.canceled {
            let why = format!("{} {}", response.compact_revision, response.cancel_reason);
            self.note(Told::Canceled(why));
            return false;
        }
        if response.created {
            return true;
        }
        let events: Vec<WatchEvent> = response.events.into_iter().filter_map(event).collect();
        let reached = events.last().map_or(revision, |event| event.revision);
        self.next = self.next.max(reached + 1);
        self.note(if events.is_empty() {
            Told::Progress(revision)
        } else {
            Told::Events(revision, events)
        });
        true
    }

    fn note(&self, told: Told) {
        self.recorder.note(Event::Watch { watcher: self.number, node: self.node, told });
    }
}

fn ask(request: RequestUnion) -> WatchRequest {
    WatchRequest { request_union: Some(request) }
}

fn event(event: ApiEvent) -> Option<WatchEvent> {
    let deletion = event.r#type == 1;
    let kv = event.kv?;
    Some(WatchEvent {
        key: String::from_utf8_lossy(&kv.key).into_owned(),
        revision: kv.mod_revision,
        now: (!deletion).then(|| version(&kv)),
        before: event.prev_kv.as_ref().map(version),
    })
}

fn version(kv: &KeyValue) -> Version {
    Version {
        create: kv.create_revision,
        modified: kv.mod_revision,
        version: kv.version,
        digest: digest(&String::from_utf8_lossy(&kv.value)),
    }
}
