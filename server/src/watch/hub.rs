//! The watchers of one client runtime: their streams, and what wakes them.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb::ResponseHeader;
use keelson_store::types::Revision;
use keelson_store::{Error as StoreError, Store};
use parking_lot::Mutex;
use slab::Slab;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, MissedTickBehavior};
use tonic::Status;

use super::body::WatchBody;
use super::catch_up::Turns;
use super::dispatch::Dispatch;
use super::feed::Fed;
use super::index::Index;
use super::large::Large;
use super::stream::{Next, Stream};
use super::watcher::{Wanted, Watcher};
use crate::integrity::Integrity;
use crate::observe::metrics::Metrics;

/// Looks without a leader after which streams that want one end; etcd's.
const LEADERLESS_LOOKS_MAX: u32 = 3;

/// What a watcher may be told of one revision that takes it in parts, in responses of the largest size:
/// clients could take more, but it is held here until they have.
const IN_PARTS_MAX: usize = 2;

/// What a hub is made of.
pub(crate) struct HubOptions {
    pub(crate) store: Store,
    /// Makes the header of a response as of a revision.
    pub(crate) header: Box<dyn Fn(Revision) -> ResponseHeader + Send + Sync>,
    /// Whether there is a leader.
    pub(crate) has_leader: Box<dyn Fn() -> bool + Send + Sync>,
    /// How often that is looked at.
    pub(crate) leader_interval: Duration,
    /// How often watchers that ask for it are told of progress.
    pub(crate) progress_interval: Duration,
    /// Events that watchers are told of before the runtime gets to do something else.
    pub(crate) slice: usize,
    /// Of a revision of more events whoever it concerns is told when it catches up.
    pub(crate) live_events_max: usize,
    /// The same for one of several events, and of more matches than this.
    pub(crate) live_matches_max: usize,
    /// One of more events than this is [large](super::large).
    pub(crate) round_events_max: usize,
    /// Responses of more than this are cut where clients allow it.
    pub(crate) fragment_bytes: usize,
    /// The largest response that a client can receive.
    pub(crate) response_bytes_max: usize,
    pub(crate) metrics: Arc<Metrics>,
    /// Whether the store can be relied on.
    pub(crate) integrity: Arc<Integrity>,
}

/// See the module.
pub(crate) struct Hub {
    pub(super) options: HubOptions,
    pub(super) state: Mutex<State>,
    /// The first watcher has come.
    pub(super) populated: Notify,
    /// Somebody who is behind can be caught up.
    pub(super) lagging: Notify,
    /// Events that watchers were told of.
    pub(super) told: AtomicU64,
}

impl HubOptions {
    /// Whether a watcher can be told of so many bytes of events together.
    pub(super) fn fits(&self, wanted: &Wanted, bytes: usize) -> bool {
        let responses = if wanted.fragment { IN_PARTS_MAX } else { 1 };
        bytes <= self.response_bytes_max.saturating_mul(responses)
    }

    /// Bytes from which on a response to a watcher is cut.
    pub(super) fn limit(&self, wanted: &Wanted) -> usize {
        if wanted.fragment { self.fragment_bytes } else { usize::MAX }
    }
}

impl std::fmt::Debug for Hub {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hub").finish_non_exhaustive()
    }
}

/// What a hub holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HubLoad {
    pub(crate) streams: usize,
    pub(crate) watchers: usize,
    /// Watchers that are behind.
    pub(crate) behind: usize,
    /// Bytes that wait for clients.
    pub(crate) bytes: usize,
    /// Events that do.
    pub(crate) events: u64,
}

/// A stream: slots are used again, serials are not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StreamId {
    pub(super) slot: usize,
    serial: u64,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) streams: Slab<(u64, Stream)>,
    pub(super) watchers: Slab<Watcher>,
    pub(super) live: Index,
    /// Everything before it has been delivered to all that are live, or is the delivery under way.
    pub(super) position: Revision,
    pub(super) dispatch: Dispatch,
    /// Watchers that are behind, by slot.
    pub(super) behind: BTreeSet<usize>,
    /// Which of them are caught up next.
    pub(super) turns: Turns,
    /// What is being read for those of them that are set apart.
    pub(super) large: Option<Large>,
    /// Streams, by slot, whose clients have asked how far their watchers have come.
    pub(super) progress_wanted: BTreeSet<usize>,
    /// Numbers streams and watchers.
    pub(super) serial: u64,
    leaderless: u32,
    /// The node is stopping: nobody is told of anything any more.
    is_over: bool,
}

impl Hub {
    /// A hub at the store's position. [`run`](Self::run) and
    /// [`catch_up`](super::catch_up) are to be spawned on its runtime.
    pub(crate) fn new(options: HubOptions) -> Arc<Self> {
        let position = Revision(options.store.view().revision().0 + 1);
        let state = Mutex::new(State { position, ..State::default() });
        let (populated, lagging, told) = (Notify::new(), Notify::new(), AtomicU64::new(0));
        Arc::new(Self { options, state, populated, lagging, told })
    }

    /// Delivers what happens until the node stops.
    pub(crate) async fn run(self: Arc<Self>, mut fed: Fed, mut stopping: watch::Receiver<bool>) {
        let interval = |every: Duration| {
            let mut interval = tokio::time::interval(every);
            interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
            interval
        };
        let mut progress = interval(self.options.progress_interval);
        let mut leader = interval(self.options.leader_interval);
        let mut condition = self.options.integrity.subscribe();
        loop {
            // Without watchers nothing that happens wakes this task.
            let idle = self.state.lock().watchers.is_empty();
            tokio::select! {
                () = self.populated.notified() => {}
                moved = fed.moved(), if !idle => if !moved { return },
                _ = progress.tick() => {
                    let began = Instant::now();
                    self.tell_progress();
                    let seconds = began.elapsed().as_secs_f64();
                    self.options.metrics.watch.progress_seconds.observe(seconds);
                }
                _ = leader.tick() => self.look_for_leader(),
                // The sender lives as long as the hub.
                _ = condition.changed() => {
                    condition.borrow_and_update();
                    self.follow_condition();
                }
                _ = stopping.wait_for(|stopping| *stopping) => {
                    let mut state = self.state.lock();
                    state.is_over = true;
                    state.end_all(&Etcd::Stopped.status());
                    return;
                }
            }
            while self.timed_dispatch() {
                tokio::task::yield_now().await;
            }
        }
    }

    /// One slice of events, timed if anybody was told of one.
    fn timed_dispatch(&self) -> bool {
        let (began, told) = (Instant::now(), self.told.load(Ordering::Relaxed));
        let more = self.dispatch();
        let told = self.told.load(Ordering::Relaxed) - told;
        if told > 0 {
            let (took, watch) = (began.elapsed(), &self.options.metrics.watch);
            watch.slice_seconds.observe(took.as_secs_f64());
            let each = took / u32::try_from(told).unwrap_or(u32::MAX);
            watch.event_seconds.observe(each.as_secs_f64());
        }
        more
    }

    /// What this hub holds now.
    pub(crate) fn load(&self) -> HubLoad {
        let state = self.state.lock();
        let mut load = HubLoad {
            streams: state.streams.len(),
            watchers: state.watchers.len(),
            behind: state.behind.len(),
            ..HubLoad::default()
        };
        for (_, (_, stream)) in &state.streams {
            load.bytes += stream.held();
            load.events += stream.events;
        }
        load
    }

    /// Opens a stream. One that comes when the node is stopping has ended already: whoever asks for a lock
    /// may only now begin to wait for its turn.
    pub(crate) fn open(self: &Arc<Self>, requires_leader: bool) -> (StreamId, WatchBody) {
        self.options.metrics.mvcc.watch_streams.inc();
        let mut state = self.state.lock();
        state.serial += 1;
        let serial = state.serial;
        let mut stream = Stream::default();
        stream.requires_leader = requires_leader;
        if state.is_over {
            stream.end(Etcd::Stopped.status());
        }
        let slot = state.streams.insert((serial, stream));
        (StreamId { slot, serial }, WatchBody::new(Arc::clone(self), slot))
    }

    /// Ends a stream once its client has got what was put into it.
    pub(crate) fn end(&self, id: StreamId, status: Status) {
        let mut state = self.state.lock();
        if let Some(stream) = state.stream(id) {
            stream.end(status);
        }
    }

    /// Returns when the stream's client has taken enough for more to be said, or `false` when
    /// nothing is any more.
    pub(crate) async fn room(&self, id: StreamId) -> bool {
        poll_fn(|cx| match self.state.lock().stream(id) {
            Some(stream) => stream.poll_room(cx),
            None => Poll::Ready(false),
        })
        .await
    }

    pub(super) fn take(&self, slot: usize, cx: &Context<'_>) -> Poll<Next> {
        let mut state = self.state.lock();
        let (_, stream) = &mut state.streams[slot];
        let next = stream.take(cx);
        if stream.behind > 0 && stream.is_low() {
            self.lagging.notify_one();
        }
        next
    }

    pub(super) fn close(&self, slot: usize) {
        let mut state = self.state.lock();
        let (_, stream) = &state.streams[slot];
        let watchers: Vec<_> = stream.watchers.values().copied().collect();
        for watcher in watchers {
            self.remove(&mut state, watcher);
        }
        state.progress_wanted.remove(&slot);
        let (_, mut stream) = state.streams.remove(slot);
        // Whoever still reads its requests learns that it is gone.
        stream.end(Status::cancelled("closed"));
        self.options.metrics.mvcc.watch_streams.dec();
    }

    /// Clients of a quarantined member go on elsewhere, from where they are; once it has healed, all
    /// begins where the other store is.
    fn follow_condition(&self) {
        let mut state = self.state.lock();
        match self.options.integrity.refusal() {
            Some(why) => state.end_all(&Status::unavailable(why)),
            None => {
                if state.watchers.is_empty() {
                    state.position = Revision(self.options.store.view().revision().0 + 1);
                }
            }
        }
    }

    fn look_for_leader(&self) {
        let has_leader = (self.options.has_leader)();
        let mut state = self.state.lock();
        state.leaderless = if has_leader { 0 } else { state.leaderless + 1 };
        if state.leaderless >= LEADERLESS_LOOKS_MAX {
            for (_, (_, stream)) in &mut state.streams {
                if stream.requires_leader {
                    stream.end(Etcd::NoLeader.status());
                }
            }
        }
    }
}

impl State {
    pub(super) fn stream(&mut self, id: StreamId) -> Option<&mut Stream> {
        let (serial, stream) = self.streams.get_mut(id.slot)?;
        (*serial == id.serial).then_some(stream)
    }

    fn end_all(&mut self, status: &Status) {
        for (_, (_, stream)) in &mut self.streams {
            stream.end(status.clone());
        }
    }

    /// The store cannot be read: nobody may believe that nothing happens.
    pub(super) fn fail(&mut self, error: &StoreError) {
        tracing::error!(%error, "cannot read events for watchers");
        self.end_all(&Status::internal(error.to_string()));
    }
}
