//! Requests that take too long: one line each, with where the time went, and the last of them kept
//! for `/debug/status`. Keys are shown, escaped and cut; values, passwords and tokens never are.
//!
//! A disk that is slow makes every request slow. So lines are bounded in number, and each says how
//! many requests went without one before it; a counter counts all.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use tokio::time::Instant;

use super::metrics::Metrics;

/// Lines at once, after a quiet time.
const LINES_MAX: u32 = 20;

/// A line more becomes possible after each of these.
const LINE_INTERVAL: Duration = Duration::from_millis(200);

/// Requests that are kept.
const RECENT_MAX: usize = 20;

/// From when on a request is slow.
#[derive(Clone, Copy, Debug)]
pub struct SlowOptions {
    /// `--warning-apply-duration`: applying it took longer, or answering it where it is a read.
    pub apply: Duration,
    /// `--warning-unary-request-duration`: it took longer in all.
    pub unary: Duration,
}

/// The times of a request. What it did not come to is zero.
#[derive(Clone, Copy, Debug, Default)]
pub struct Took {
    /// From when it was read until its response.
    pub total: Duration,
    /// The phases of a write that was applied.
    pub write: Option<WriteTook>,
    /// The phases of a read.
    pub read: Option<ReadTook>,
}

/// Where the time of a write went.
#[derive(Clone, Copy, Debug, Default)]
pub struct WriteTook {
    /// It waited for the proposer.
    pub queue: Duration,
    /// In Raft.
    pub raft: Duration,
    /// What of that the log was syncing.
    pub fsync: Duration,
    /// Its batch was applied.
    pub apply: Duration,
    /// On the way back.
    pub send: Duration,
}

/// Where the time of a read went.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadTook {
    /// It waited to be current.
    pub barrier: Duration,
    /// It was read.
    pub read: Duration,
}

/// What was asked for, as far as it may be told.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Asked {
    /// The method, as in `Put`.
    pub kind: &'static str,
    /// The key, or where a range begins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Where it ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub range_end: Option<String>,
    /// The operations of a txn, with sizes in the place of values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ops: Option<String>,
    /// Bytes of the request.
    pub request_bytes: usize,
    /// Bytes of the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_bytes: Option<usize>,
    /// How many rows were wanted at the most.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<i64>,
    /// As of which revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// The lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<i64>,
    /// Its time to live in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<i64>,
}

/// A slow request.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SlowRequest {
    /// What was asked for.
    #[serde(flatten)]
    pub asked: Asked,
    /// The client's address.
    pub caller: String,
    /// The user it speaks for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// gRPC's word for how it ended.
    pub code: &'static str,
    /// Rows, operations or deletions in the response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rows: Option<usize>,
    /// Bytes of the response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response_bytes: Option<usize>,
    /// What most of the time was.
    pub cause: &'static str,
    /// Milliseconds by phase.
    pub took_ms: Millis,
    /// Seconds since it ended; as of when the status was asked for.
    pub seconds_ago: u64,
}

/// [`Took`] in milliseconds.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Millis {
    /// All phases.
    pub total: f64,
    /// See [`WriteTook`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue: Option<f64>,
    /// See [`WriteTook`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub raft: Option<f64>,
    /// See [`WriteTook`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fsync: Option<f64>,
    /// See [`WriteTook`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub apply: Option<f64>,
    /// See [`WriteTook`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub send: Option<f64>,
    /// See [`ReadTook`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub barrier: Option<f64>,
    /// See [`ReadTook`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read: Option<f64>,
}

/// In microseconds' steps: finer is noise.
#[expect(clippy::cast_precision_loss, reason = "of years it is off by less than a microsecond")]
fn millis(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1000.0
}

impl Took {
    /// What most of the time was, as far as that can be told from outside.
    #[must_use]
    pub fn cause(&self) -> &'static str {
        let largest = |phases: &[(Duration, &'static str)]| {
            phases.iter().max_by_key(|(took, _)| *took).map_or("unknown", |(_, cause)| *cause)
        };
        match self {
            Self { write: Some(write), .. } => {
                let WriteTook { queue, raft, fsync, apply, send } = *write;
                let others = raft.saturating_sub(fsync);
                largest(&[
                    (queue, "waiting to be proposed: queued behind other requests, or no leader"),
                    (fsync, "waiting for fsync"),
                    (others, "waiting for a quorum"),
                    (apply, "applying its batch"),
                    (send, "waiting to send the response"),
                ])
            }
            Self { read: Some(read), .. } => largest(&[
                (read.barrier, "waiting for the leader to be confirmed, or to catch up with it"),
                (read.read, "reading"),
            ]),
            Self { write: None, read: None, .. } => "timed out or rejected",
        }
    }

    /// In milliseconds.
    #[must_use]
    pub fn millis(&self) -> Millis {
        let write = |phase: fn(&WriteTook) -> Duration| self.write.as_ref().map(phase).map(millis);
        let read = |phase: fn(&ReadTook) -> Duration| self.read.as_ref().map(phase).map(millis);
        Millis {
            total: millis(self.total),
            queue: write(|took| took.queue),
            raft: write(|took| took.raft),
            fsync: write(|took| took.fsync),
            apply: write(|took| took.apply),
            send: write(|took| took.send),
            barrier: read(|took| took.barrier),
            read: read(|took| took.read),
        }
    }
}

/// Lines that may be written now.
#[derive(Debug)]
struct Room {
    lines: u32,
    since: Instant,
    /// Requests without a line since the last one.
    unlogged: u64,
}

impl Room {
    /// Whether there is a line for a request that ends now: how many went without one before it.
    fn take(&mut self, now: Instant) -> Option<u64> {
        let waited = now.saturating_duration_since(self.since);
        let more = waited.as_millis() / LINE_INTERVAL.as_millis();
        if more > 0 {
            let more = u32::try_from(more).unwrap_or(LINES_MAX).min(LINES_MAX);
            self.lines = (self.lines + more).min(LINES_MAX);
            self.since = now;
        }
        if self.lines == 0 {
            self.unlogged += 1;
            return None;
        }
        self.lines -= 1;
        Some(std::mem::take(&mut self.unlogged))
    }
}

/// See the module; one for the process.
#[derive(Debug)]
pub struct SlowLog {
    options: SlowOptions,
    metrics: Arc<Metrics>,
    room: Mutex<Room>,
    recent: Mutex<VecDeque<(Instant, SlowRequest)>>,
}

impl SlowLog {
    /// Nothing has been slow yet.
    #[must_use]
    pub fn new(options: SlowOptions, metrics: Arc<Metrics>) -> Self {
        let room = Room { lines: LINES_MAX, since: Instant::now(), unlogged: 0 };
        Self { options, metrics, room: Mutex::new(room), recent: Mutex::default() }
    }

    /// Whether a request took too long; the log's words for it, the first of them etcd's.
    pub(crate) fn verdict(&self, took: &Took) -> Option<&'static str> {
        let applied = match took {
            Took { write: Some(write), .. } => write.apply,
            Took { read: Some(_), total, .. } => *total,
            Took { write: None, read: None, .. } => Duration::ZERO,
        };
        if applied > self.options.apply {
            return Some("apply request took too long");
        }
        (took.total > self.options.unary).then_some("request took too long")
    }

    /// Notes a request that took too long; `describe` is only called where somebody will read it.
    pub(crate) fn note(&self, verdict: &'static str, describe: impl FnOnce() -> SlowRequest) {
        self.metrics.requests.slow.inc();
        let now = Instant::now();
        let Some(unlogged) = self.room.lock().take(now) else {
            self.metrics.requests.slow_unlogged.inc();
            return;
        };
        let request = describe();
        log(verdict, &request, unlogged);
        let mut recent = self.recent.lock();
        recent.truncate(RECENT_MAX - 1);
        recent.push_front((now, request));
    }

    /// The last ones that have a line, the newest first.
    #[must_use]
    pub fn recent(&self) -> Vec<SlowRequest> {
        let recent = self.recent.lock();
        let dated = |(ended, request): &(Instant, SlowRequest)| SlowRequest {
            seconds_ago: ended.elapsed().as_secs(),
            ..request.clone()
        };
        recent.iter().map(dated).collect()
    }
}

fn log(verdict: &'static str, request: &SlowRequest, unlogged: u64) {
    let SlowRequest { asked, caller, user, code, rows, response_bytes, cause, took_ms, .. } =
        request;
    tracing::warn!(
        kind = asked.kind,
        key = asked.key.as_deref(),
        range_end = asked.range_end.as_deref(),
        ops = asked.ops.as_deref(),
        request_bytes = asked.request_bytes,
        value_bytes = asked.value_bytes,
        limit = asked.limit,
        revision = asked.revision,
        lease = asked.lease,
        ttl = asked.ttl,
        rows,
        response_bytes,
        client = caller,
        user = user.as_deref(),
        code,
        took_ms = took_ms.total,
        queue_ms = took_ms.queue,
        raft_ms = took_ms.raft,
        fsync_ms = took_ms.fsync,
        apply_ms = took_ms.apply,
        send_ms = took_ms.send,
        barrier_ms = took_ms.barrier,
        read_ms = took_ms.read,
        likely_cause = cause,
        unlogged_before = unlogged,
        "{verdict}"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_of(apply: u64, unary: u64) -> SlowLog {
        let options = SlowOptions {
            apply: Duration::from_millis(apply),
            unary: Duration::from_millis(unary),
        };
        SlowLog::new(options, Arc::new(Metrics::new(false)))
    }

    fn write(total: u64, apply: u64) -> Took {
        let ms = Duration::from_millis;
        let write = WriteTook { apply: ms(apply), ..WriteTook::default() };
        Took { total: ms(total), write: Some(write), read: None }
    }

    #[test]
    fn both_thresholds_count() {
        let log = log_of(100, 300);
        let read = |total| {
            let read = Some(ReadTook::default());
            Took { total: Duration::from_millis(total), read, write: None }
        };
        for (took, slow) in [
            (write(299, 100), None),
            (write(299, 101), Some("apply request took too long")),
            (write(301, 0), Some("request took too long")),
            (read(100), None),
            (read(101), Some("apply request took too long")),
            (
                Took { total: Duration::from_millis(301), ..Took::default() },
                Some("request took too long"),
            ),
        ] {
            assert_eq!(log.verdict(&took), slow, "{took:?}");
        }
    }

    #[test]
    fn lines_are_bounded_and_the_rest_is_counted() {
        let start = Instant::now();
        let mut room = Room { lines: LINES_MAX, since: start, unlogged: 0 };
        let taken = (0..1_000).filter(|_| room.take(start).is_some()).count();
        assert_eq!(taken, LINES_MAX as usize);
        let later = start + LINE_INTERVAL;
        assert_eq!(room.take(later), Some(1_000 - u64::from(LINES_MAX)));
        assert_eq!(room.take(later), None, "one interval is one line");
        let much_later = later + 1_000 * LINE_INTERVAL;
        assert_eq!(room.take(much_later), Some(1));
        let taken = (0..1_000).filter(|_| room.take(much_later).is_some()).count();
        assert_eq!(taken, LINES_MAX as usize - 1, "lines do not gather for ever");
    }

    #[test]
    fn what_has_no_line_is_not_described() {
        let log = log_of(0, 0);
        // However long this takes, no other line is due.
        log.room.lock().since += Duration::from_secs(3600);
        let mut described = 0;
        for _ in 0..100 {
            log.note("slow", || {
                described += 1;
                SlowRequest::default()
            });
        }
        assert_eq!((described, log.recent().len()), (LINES_MAX as usize, RECENT_MAX));
        let metrics = &log.metrics.requests;
        assert_eq!((metrics.slow.get(), metrics.slow_unlogged.get()), (100, 80));
    }

    #[test]
    fn the_largest_phase_is_the_cause() {
        let ms = Duration::from_millis;
        let cause = |write| Took { write: Some(write), ..Took::default() }.cause();
        let all = WriteTook { queue: ms(1), raft: ms(9), fsync: ms(8), apply: ms(2), send: ms(3) };
        assert_eq!(cause(all), "waiting for fsync");
        assert_eq!(cause(WriteTook { fsync: ms(1), ..all }), "waiting for a quorum");
        assert_eq!(cause(WriteTook { apply: ms(20), ..all }), "applying its batch");
        let read = ReadTook { barrier: ms(1), read: ms(2) };
        assert_eq!(Took { read: Some(read), ..Took::default() }.cause(), "reading");
    }
}
