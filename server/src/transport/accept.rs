//! Accepts connections and deals them out.
//!
//! Each connection goes to the runtime that has the fewest, and to the first of them on an idle
//! node. When as many are open as may be, the next ones wait in the kernel until others end.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

use super::listen::{Address, Listen, Listener, Speaks};
use super::stream::{Detached, Stream};
use crate::tls::Complaints;

/// Connections accepted and not yet picked up by their runtime, each: a runtime that is this far
/// behind has the others take its share.
const HANDOVER_MAX: usize = 128;

/// Pause after a connection that could not be accepted. Files have run out, most likely: trying again
/// at once would spin.
const FAILED_PAUSE: Duration = Duration::from_millis(10);

/// Where a runtime gets its connections from.
pub type Connections = mpsc::Receiver<Accepted>;

/// A connection, and what it counts as.
#[derive(Debug)]
pub struct Accepted {
    /// The socket.
    pub(super) socket: Detached,
    /// What is spoken on it.
    pub(super) speaks: Speaks,
    /// One of those that may be open at once.
    pub(super) place: OwnedSemaphorePermit,
    /// One of its runtime's.
    pub(super) counted: Counted,
}

/// What a connection counts as, to be kept for as long as its socket is open.
pub(super) type Kept = (Counted, OwnedSemaphorePermit);

/// One of the open connections of a runtime.
#[derive(Debug)]
pub(super) struct Counted(Arc<AtomicUsize>);

impl Counted {
    fn new(open: &Arc<AtomicUsize>) -> Self {
        open.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(open))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// How many connections a runtime has.
#[derive(Clone, Debug)]
pub struct Load(Arc<AtomicUsize>);

impl Load {
    /// Now.
    #[must_use]
    pub fn open(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// A runtime that connections are dealt to.
#[derive(Clone, Debug)]
struct Runtime {
    queue: mpsc::Sender<Accepted>,
    open: Arc<AtomicUsize>,
}

/// Accepts on all listen addresses.
#[derive(Debug)]
pub struct Acceptor {
    listeners: Vec<(Listener, Speaks)>,
    runtimes: Vec<Runtime>,
    places: Arc<Places>,
}

/// Places of connections that may be open at once.
#[derive(Debug)]
struct Places {
    free: Arc<Semaphore>,
    max: usize,
    complaints: Complaints,
}

impl Places {
    fn new(max: usize) -> Self {
        let max = max.min(Semaphore::MAX_PERMITS);
        Self { free: Arc::new(Semaphore::new(max)), max, complaints: Complaints::default() }
    }

    /// A place for the next connection, as soon as there is one.
    async fn take(&self) -> OwnedSemaphorePermit {
        if self.free.available_permits() == 0 {
            let why =
                "connection limit reached: new connections wait; raise the file descriptor limit";
            self.complain(why);
        }
        let free = Arc::clone(&self.free);
        free.acquire_owned().await.expect("the places of a listener are never closed")
    }

    fn complain(&self, why: &str) {
        if let Some(suppressed) = self.complaints.say("", why) {
            tracing::warn!(why, open_max = self.max, suppressed, "cannot accept connections");
        }
    }
}

impl Acceptor {
    /// Binds the addresses; returns one receiver for each of `runtimes`. No more connections than
    /// `connections_max` are open at once.
    ///
    /// # Errors
    /// When an address cannot be listened on; the address is named.
    pub fn bind(
        listens: &[Listen],
        runtimes: usize,
        reuse_port: bool,
        connections_max: usize,
    ) -> io::Result<(Self, Vec<Connections>)> {
        let listen = |Listen { address, speaks }: &Listen| {
            Ok((Listener::bind(address, reuse_port)?, speaks.clone()))
        };
        let listeners = listens.iter().map(listen).collect::<io::Result<_>>()?;
        let runtime = |_| {
            let (queue, connections) = mpsc::channel(HANDOVER_MAX);
            (Runtime { queue, open: Arc::default() }, connections)
        };
        let (runtimes, receivers) = (0..runtimes).map(runtime).unzip();
        let places = Arc::new(Places::new(connections_max));
        Ok((Self { listeners, runtimes, places }, receivers))
    }

    /// The addresses that are listened on, with ports filled in.
    #[must_use]
    pub fn addresses(&self) -> Vec<Address> {
        self.listeners.iter().filter_map(|(listener, _)| listener.address().ok()).collect()
    }

    /// How many connections each runtime has, as it changes.
    #[must_use]
    pub fn loads(&self) -> Vec<Load> {
        self.runtimes.iter().map(|runtime| Load(Arc::clone(&runtime.open))).collect()
    }

    /// Accepts until `stop` turns true.
    pub async fn run(self, stop: watch::Receiver<bool>) {
        let tasks: Vec<_> = self
            .listeners
            .into_iter()
            .map(|(listener, speaks)| {
                let (runtimes, places) = (self.runtimes.clone(), Arc::clone(&self.places));
                tokio::spawn(accept(listener, speaks, runtimes, places, stop.clone()))
            })
            .collect();
        for task in tasks {
            if let Err(error) = task.await {
                tracing::error!(%error, "a listener task failed");
            }
        }
    }
}

async fn accept(
    listener: Listener,
    speaks: Speaks,
    runtimes: Vec<Runtime>,
    places: Arc<Places>,
    mut stop: watch::Receiver<bool>,
) {
    loop {
        let next = async {
            let place = places.take().await;
            (place, listener.accept().await.and_then(Stream::detach))
        };
        let (place, accepted) = tokio::select! {
            next = next => next,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        match accepted {
            Ok(socket) => deal(socket, place, &speaks, &runtimes).await,
            Err(error) => {
                places.complain(&error.to_string());
                tokio::time::sleep(FAILED_PAUSE).await;
            }
        }
    }
}

async fn deal(
    mut socket: Detached,
    mut place: OwnedSemaphorePermit,
    speaks: &Speaks,
    runtimes: &[Runtime],
) {
    let mut by_load: Vec<&Runtime> = runtimes.iter().collect();
    by_load.sort_by_key(|runtime| runtime.open.load(Ordering::Relaxed));
    for runtime in &by_load {
        let accepted = accepted(socket, place, speaks, runtime);
        match runtime.queue.try_send(accepted) {
            Ok(()) => return,
            Err(
                mpsc::error::TrySendError::Full(back) | mpsc::error::TrySendError::Closed(back),
            ) => (socket, place) = (back.socket, back.place),
        }
    }
    // All are behind: wait for the least loaded, and accept no more meanwhile. It is gone only
    // when the node stops, and the connection with it.
    if let Some(runtime) = by_load.first() {
        drop(runtime.queue.send(accepted(socket, place, speaks, runtime)).await);
    }
}

fn accepted(
    socket: Detached,
    place: OwnedSemaphorePermit,
    speaks: &Speaks,
    runtime: &Runtime,
) -> Accepted {
    Accepted { socket, speaks: speaks.clone(), place, counted: Counted::new(&runtime.open) }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn any() -> Listen {
        let address = Address::Tcp(([127, 0, 0, 1], 0).into());
        Listen { address, speaks: Speaks::Plain }
    }

    fn connect(acceptor: &Acceptor) -> Detached {
        let [Address::Tcp(address)] = acceptor.addresses()[..] else { panic!("one, of TCP") };
        Detached::Tcp(std::net::TcpStream::connect(address).unwrap())
    }

    /// Deals a connection as if it had been accepted.
    async fn deal_one(acceptor: &Acceptor) {
        let place = acceptor.places.take().await;
        deal(connect(acceptor), place, &Speaks::Plain, &acceptor.runtimes).await;
    }

    async fn dealt(runtimes: usize, count: usize) -> Vec<usize> {
        let (acceptor, mut receivers) =
            Acceptor::bind(&[any()], runtimes, false, usize::MAX).unwrap();
        for _ in 0..count {
            deal_one(&acceptor).await;
        }
        receivers
            .iter_mut()
            .map(|queue| std::iter::from_fn(|| queue.try_recv().ok()).count())
            .collect()
    }

    #[tokio::test(flavor = "current_thread")]
    async fn the_runtime_with_the_fewest_gets_the_connection() {
        assert_eq!(dealt(2, 1).await, [1, 0], "idle, it is the first");
        assert_eq!(dealt(3, 11).await, [4, 4, 3]);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_closed_connection_counts_no_more() {
        let (acceptor, mut receivers) = Acceptor::bind(&[any()], 2, false, 1).unwrap();
        deal_one(&acceptor).await;
        let first = receivers[0].try_recv().unwrap();
        assert!(acceptor.places.take().now_or_never().is_none(), "one may be open");
        drop(first);
        deal_one(&acceptor).await;
        assert!(receivers[0].try_recv().is_ok() && receivers[1].try_recv().is_err());
    }
}
