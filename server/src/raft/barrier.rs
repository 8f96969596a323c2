//! The barrier before a linearizable read.
//!
//! A read may be answered from any state that is not older than what had been committed when the
//! read arrived. Asking Raft for that point costs a round with a quorum, so reads share rounds:
//! all that wait when a round starts are served by it, later ones wait for the next. A read never
//! joins a round that is already under way, because the point that round confirms may lie before
//! the read's arrival.
//!
//! A round that comes to nothing, because leaders change or a quorum does not answer, is tried
//! again until the reads are overdue; whoever arrived meanwhile takes part in the next try. A read
//! that is overdue is told so, and the round goes on for the others: reads that time out one after
//! the other, as after a stall, must not break off one round after the other.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::read_index::{Miss, ReadIndex};
use crate::observe::metrics::Metrics;

/// Pause after a round that came to nothing.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// A round that takes longer is slow; after as long etcd asks once more.
const SLOW_ROUND: Duration = Duration::from_millis(500);

/// Why a read could not be shown to be current.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BarrierError {
    /// No answer in time.
    #[error("request timed out")]
    Timeout,
    /// The node is stopping.
    #[error("server stopped")]
    Stopped,
    /// This member's data cannot be relied on.
    #[error("this member is quarantined for repair, use another member")]
    Quarantined,
    /// The answer would come too late.
    #[error("this member is far behind the leader, use another member")]
    FarBehind,
}

struct Waiter {
    deadline: Instant,
    answer: oneshot::Sender<Result<(), BarrierError>>,
}

impl Waiter {
    fn answer(self, result: Result<(), BarrierError>) {
        // A client that has gone away needs no answer.
        let _answered: bool = self.answer.send(result).is_ok();
    }
}

#[derive(Default)]
struct State {
    waiting: Vec<Waiter>,
    running: bool,
}

/// Gives reads their barrier; cheap to clone, meant for the runtime it is used on.
#[derive(Clone)]
pub struct ReadBarrier {
    index: Arc<ReadIndex>,
    timeout: Duration,
    state: Arc<Mutex<State>>,
    metrics: Arc<Metrics>,
}

impl std::fmt::Debug for ReadBarrier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReadBarrier").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

impl ReadBarrier {
    pub(crate) fn new(index: Arc<ReadIndex>, timeout: Duration, metrics: Arc<Metrics>) -> Self {
        Self { index, timeout, state: Arc::default(), metrics }
    }

    /// Returns once the store holds everything that was committed before the call.
    ///
    /// # Errors
    /// When that cannot be shown; the read must then not be answered.
    pub async fn pass(&self) -> Result<(), BarrierError> {
        if self.index.far_behind.now() {
            return Err(BarrierError::FarBehind);
        }
        let (answer, passed) = oneshot::channel();
        let deadline = Instant::now() + self.timeout;
        let start = {
            let mut state = self.state.lock();
            state.waiting.push(Waiter { deadline, answer });
            !std::mem::replace(&mut state.running, true)
        };
        if start {
            tokio::spawn(self.clone().run());
        }
        passed.await.unwrap_or(Err(BarrierError::Stopped))
    }

    /// Whether an entry is applied here, and whoever hears of what was applied has heard of it.
    pub(crate) fn has_applied(&self, index: u64) -> bool {
        self.index.has_applied(index)
    }

    /// Runs rounds until nobody waits.
    async fn run(self) {
        let mut waiting = Vec::new();
        loop {
            let oldest = {
                let mut state = self.state.lock();
                waiting.append(&mut state.waiting);
                let oldest = dismiss(&mut waiting);
                state.running = oldest.is_some();
                oldest
            };
            let Some(oldest) = oldest else { return };
            let began = Instant::now();
            let ended = self.round_for(&mut waiting, oldest).await;
            self.count(began.elapsed(), ended.is_ok());
            let result = match ended {
                Ok(()) => Ok(()),
                Err(Miss::Stopped) => Err(BarrierError::Stopped),
                Err(Miss::Quarantined) => Err(BarrierError::Quarantined),
                Err(Miss::Again) if self.index.far_behind.now() => Err(BarrierError::FarBehind),
                Err(Miss::Again) => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                    continue;
                }
            };
            waiting.drain(..).for_each(|waiter| waiter.answer(result));
        }
    }

    /// One round, for as long as somebody waits for it.
    async fn round_for(&self, waiting: &mut Vec<Waiter>, mut oldest: Instant) -> Result<(), Miss> {
        let mut round = pin!(self.round());
        loop {
            if let Ok(ended) = tokio::time::timeout_at(oldest, round.as_mut()).await {
                return ended;
            }
            oldest = dismiss(waiting).ok_or(Miss::Again)?;
        }
    }

    /// Ends as soon as it is known that it would take too long.
    async fn round(&self) -> Result<(), Miss> {
        let at = self.index.ask().await?;
        tokio::select! {
            biased;
            applied = self.index.applied(&at) => applied,
            () = self.index.far_behind.wait(true) => Err(Miss::Again),
        }
    }

    fn count(&self, took: Duration, confirmed: bool) {
        let metrics = &self.metrics.server;
        if took >= SLOW_ROUND {
            metrics.slow_read_indexes.inc();
        }
        if !confirmed {
            metrics.read_indexes_failed.inc();
        }
    }
}

/// Tells those that are overdue, forgets those whose clients have gone away, and says when the next
/// one will be overdue.
fn dismiss(waiting: &mut Vec<Waiter>) -> Option<Instant> {
    let now = Instant::now();
    let is_over = |waiter: &mut Waiter| waiter.deadline <= now || waiter.answer.is_closed();
    for waiter in waiting.extract_if(.., is_over) {
        waiter.answer(Err(BarrierError::Timeout));
    }
    waiting.iter().map(|waiter| waiter.deadline).min()
}
