//! Whether this member is so far behind the others that nobody should wait for it.
//!
//! A member answers a write when it has applied it itself, and a linearizable read when it has applied
//! what was committed before. A snapshot of a large store takes minutes, and a request waits for
//! seconds: the read would fail late, and so would the write, though it is carried out. So neither is
//! begun, and whoever asks is told at once to ask another member. A shorter wait is waited for: clients
//! do not make a refused write again by themselves.
//!
//! It begins with what is known of a snapshot: at its pace the rest takes too long, or there is no room
//! for it. It ends with what is seen: a read of the member's own is answered in time. So no estimate can
//! have it come and go.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::handle::RaftHandle;

/// See the module. One for the process.
#[derive(Debug, Default)]
pub(crate) struct FarBehind {
    /// The same as what is told, where requests look at it.
    now: AtomicBool,
    told: watch::Sender<bool>,
}

impl FarBehind {
    /// Whether it is so now.
    pub(crate) fn now(&self) -> bool {
        self.now.load(Ordering::Relaxed)
    }

    /// Follows it.
    pub(crate) fn subscribe(&self) -> watch::Receiver<bool> {
        self.told.subscribe()
    }

    /// Returns once it is so, or once it is not.
    pub(crate) async fn wait(&self, far_behind: bool) {
        let mut told = self.subscribe();
        // The sender lives as long as `self`.
        drop(told.wait_for(|told| *told == far_behind).await);
    }

    /// From now on whoever would have to wait is refused.
    pub(crate) fn begin(&self, why: &str) {
        if self.set(true) {
            tracing::warn!(
                why,
                "this member is far behind: it refuses writes and linearizable reads until it has \
                 caught up"
            );
        }
    }

    fn end(&self) {
        if self.set(false) {
            tracing::info!("this member has caught up and accepts all requests again");
        }
    }

    /// Tells whether that is news.
    fn set(&self, far_behind: bool) -> bool {
        self.told.send_if_modified(|told| {
            self.now.store(far_behind, Ordering::Relaxed);
            std::mem::replace(told, far_behind) != far_behind
        })
    }
}

impl RaftHandle {
    /// Whether this member is so far behind that nobody should wait for it.
    pub(crate) fn far_behind(&self) -> &Arc<FarBehind> {
        &self.far_behind
    }

    /// Has a member that was far behind refuse nobody any more once a read of its own is answered
    /// `in_time`, for as long as the node runs.
    pub(super) async fn tend_far_behind(self, in_time: Duration) {
        loop {
            self.far_behind.wait(true).await;
            loop {
                let asked = Instant::now();
                if self.recovered().await.is_err() {
                    // Raft has stopped.
                    return;
                }
                if asked.elapsed() < in_time {
                    break;
                }
            }
            self.far_behind.end();
        }
    }
}
