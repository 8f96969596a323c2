//! Removes old revisions in the background, a step at a time, whenever there are any.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

use keelson_store::types::Revision;
use keelson_store::{PhysicalProgress, Store};
use tokio::sync::watch;

use crate::integrity::Integrity;
use crate::observe::metrics::Metrics;

/// Pause between two steps: the step itself is short, and the pause leaves the disk to writers.
const STEP_PAUSE: Duration = Duration::from_millis(10);

/// Pause while there is nothing to remove.
const IDLE_PAUSE: Duration = Duration::from_millis(200);

/// Pause after a step that failed, as all do while the disk is full.
const FAILED_PAUSE: Duration = Duration::from_secs(5);

/// How long compactions take, which are carried out step by step.
#[derive(Debug)]
struct Timing {
    /// When the first step of one began; none while there is nothing to do.
    since: Option<Instant>,
    /// Where removal stands. What was compacted before the process began is nobody's news.
    done: Revision,
}

impl Timing {
    fn step(&mut self, metrics: &Metrics, began: Instant, progress: PhysicalProgress) {
        let PhysicalProgress { done, wanted } = progress;
        let before = self.done;
        if before < wanted {
            self.since.get_or_insert(began);
        }
        if done <= before {
            return;
        }
        self.done = done;
        let mvcc = &metrics.mvcc;
        let removed = done.0.saturating_sub(before.0.max(0));
        mvcc.compacted_keys.inc_by(u64::try_from(removed).unwrap_or(0));
        mvcc.compaction_pause_ms.observe(began.elapsed().as_secs_f64() * 1e3);
        if done >= wanted {
            let since = self.since.take().unwrap_or(began);
            mvcc.compaction_total_ms.observe(since.elapsed().as_secs_f64() * 1e3);
            mvcc.compaction_last.set(unix_now());
        }
    }
}

fn unix_now() -> i64 {
    #[expect(clippy::disallowed_methods, reason = "the node is where clocks are read")]
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |since| i64::try_from(since.as_secs()).unwrap_or(i64::MAX))
}

fn now() -> Instant {
    #[expect(clippy::disallowed_methods, reason = "the node is where clocks are read")]
    Instant::now()
}

/// The thread that removes.
#[derive(Debug)]
pub(super) struct Compactor {
    stop: Sender<()>,
    thread: JoinHandle<()>,
}

impl Compactor {
    /// Starts the thread; the receiver follows the revision that removal has reached.
    pub(super) fn start(
        store: Store,
        metrics: Arc<Metrics>,
        integrity: Arc<Integrity>,
    ) -> io::Result<(Self, watch::Receiver<Revision>)> {
        let (stop, stopped) = mpsc::channel();
        let (reached, removed) = watch::channel(Revision::NEVER);
        let mut timing = Timing { since: None, done: store.view().compacted() };
        let thread = thread::Builder::new().name("compactor".into()).spawn(move || {
            let mut pause = IDLE_PAUSE;
            while stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                if integrity.is_quarantined() {
                    pause = IDLE_PAUSE;
                    continue;
                }
                let began = now();
                pause = match store.physical_compaction_step() {
                    Ok(progress) => {
                        timing.step(&metrics, began, progress);
                        reached.send_replace(progress.done);
                        if progress.done < progress.wanted { STEP_PAUSE } else { IDLE_PAUSE }
                    }
                    Err(error) => {
                        tracing::error!(%error, "cannot remove compacted revisions");
                        FAILED_PAUSE
                    }
                };
            }
        })?;
        Ok((Self { stop, thread }, removed))
    }

    /// Lets the current step end, then returns.
    pub(super) fn stop(self) {
        drop(self.stop);
        if self.thread.join().is_err() {
            tracing::error!("the compactor panicked");
        }
    }
}
