//! What the service manager is told, if one listens (systemd's protocol): ready, alive, stopping.
//!
//! The sign of life is given by the thread that Raft and apply run on, so a node whose heart stands
//! still is restarted by its watchdog, however busy its other threads look.

use std::time::Duration;

use sd_notify::NotifyState;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Time between two signs of life where no watchdog asks for more.
const PACE_MAX: Duration = Duration::from_secs(10);

/// How much longer a start may take, said anew with each sign of life: one that waits for the other
/// members, or replays its log, is late and not dead.
const START_EXTENSION_USEC: u32 = 30_000_000;

/// The service manager, told of the node for as long as this lives.
#[derive(Debug)]
pub(super) struct Manager {
    ready: watch::Sender<bool>,
    attending: Option<JoinHandle<()>>,
}

impl Manager {
    /// Begins to give signs of life on the current runtime, if somebody asks for them.
    pub(super) fn attend() -> Self {
        let (ready, is_ready) = watch::channel(false);
        let asked = std::env::var_os("NOTIFY_SOCKET").is_some();
        let attending = asked.then(|| tokio::spawn(attend(is_ready)));
        Self { ready, attending }
    }

    /// It serves.
    pub(super) async fn ready(&self) {
        self.ready.send_replace(true);
        self.tell(&[NotifyState::Ready, NotifyState::Status("serving")]).await;
    }

    /// It comes to its end, which is not to be hurried by the watchdog either.
    pub(super) async fn stopping(&self) {
        self.tell(&[NotifyState::Stopping, NotifyState::Status("stopping")]).await;
    }

    async fn tell(&self, states: &'static [NotifyState<'static>]) {
        if self.attending.is_some() {
            tell(states).await;
        }
    }
}

impl Drop for Manager {
    fn drop(&mut self) {
        if let Some(attending) = &self.attending {
            attending.abort();
        }
    }
}

async fn attend(is_ready: watch::Receiver<bool>) {
    // Half of what is asked for, as systemd advises: one may be late.
    let pace = sd_notify::watchdog_enabled().map_or(PACE_MAX, |bound| (bound / 2).min(PACE_MAX));
    // No faster than makes sense, whatever is asked for.
    let mut turns = tokio::time::interval(pace.max(Duration::from_millis(10)));
    loop {
        turns.tick().await;
        if *is_ready.borrow() {
            tell(&[NotifyState::Watchdog]).await;
        } else {
            tell(&[
                NotifyState::Watchdog,
                NotifyState::ExtendTimeoutUsec(START_EXTENSION_USEC),
                NotifyState::Status("waiting for the cluster, or replaying the WAL"),
            ])
            .await;
        }
    }
}

/// On another thread, as whoever listens may not read.
async fn tell(states: &'static [NotifyState<'static>]) {
    match tokio::task::spawn_blocking(move || sd_notify::notify(states)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(%error, "cannot notify systemd"),
        Err(error) => tracing::error!(%error, "the systemd notification task panicked"),
    }
}
