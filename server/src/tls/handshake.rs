//! The server's side of the handshake.

use std::cell::Cell;
use std::future::poll_fn;
use std::net::{IpAddr, Ipv4Addr};
use std::pin::pin;
use std::sync::Arc;
use std::task::ready;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::certificate::Certificate;
use super::complaints::Complaints;
use super::handle::{Side, Tls};
use super::origin;
use super::queue::Queue;
use super::why::{Other, why};
use crate::transport::{Peer, Stream};

/// From the connection to the end of its handshake, the wait for its turn included.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long one that is refused may take to hear why: to close at once would reset the connection,
/// and the reason be lost on the way.
const FAREWELL_TIMEOUT: Duration = Duration::from_millis(500);

/// What it may still say meanwhile.
const FAREWELL_BYTES_MAX: u64 = 64 << 10;

/// Handshakes may take so much of a thread until everything else there has its turn. A signature takes up to a
/// millisecond, and far less with most keys.
const STEPS_MAX: Duration = Duration::from_millis(5);

/// What all that come in by a socket file count as, where sources are told apart.
const SOCKET_FILE: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// Takes secured connections for one listener.
#[derive(Debug)]
pub struct TlsListener {
    tls: Tls,
    queue: Queue,
    complaints: Complaints,
}

/// A connection after its handshake.
#[derive(Debug)]
pub(crate) struct Admitted {
    pub(crate) stream: TlsStream<Stream>,
    /// The common name of the certificate that was shown and found good; none unless clients are
    /// known by it, or if it is empty.
    pub(crate) certificate_user: Option<Arc<str>>,
}

impl TlsListener {
    /// A listener with these certificates.
    #[must_use]
    pub fn new(tls: Tls) -> Self {
        Self { tls, queue: Queue::new(), complaints: Complaints::default() }
    }

    /// The secured connection; none if it did not come about, which is logged.
    pub(crate) async fn accept(&self, socket: Stream) -> Option<Admitted> {
        let from = socket.peer().ok()?;
        let Some(place) = self.queue.join(from.ip().unwrap_or(SOCKET_FILE)) else {
            self.complain(from, "too many connections wait for a handshake");
            return None;
        };
        let accepting = async {
            let _turn = place.turn().await;
            self.handshake(socket, from).await
        };
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, accepting).await {
            Ok(Ok(admitted)) => return Some(admitted),
            Ok(Err(why)) => self.complain(from, &why),
            Err(_) => self.complain(from, "it did not complete the handshake in time"),
        }
        None
    }

    async fn handshake(&self, socket: Stream, from: Peer) -> Result<Admitted, String> {
        let config = self.tls.server().ok_or("no server certificate is configured")?;
        let accepting = TlsAcceptor::from(config).accept(socket).into_fallible();
        let accepted = match self.tls.options().side {
            Side::Clients => in_turns(accepting).await,
            Side::Peers => accepting.await,
        };
        let mut stream = match accepted {
            Ok(stream) => stream,
            Err((error, socket)) => {
                farewell(socket).await;
                return Err(why(&error, Other::Client));
            }
        };
        let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
        if let Some(certificate) = certificates.first()
            && !self.tls.options().skip_client_san_verification
            && let Some(from) = from.ip()
            && let Err(why) = origin::check(certificate, from).await
        {
            stream.shutdown().await.ok();
            return Err(why);
        }
        let certificate_user = self.certificate_user(&stream);
        Ok(Admitted { stream, certificate_user })
    }

    /// As in etcd, a certificate speaks for a user only where `--client-cert-auth` asks for it,
    /// and not where authorities alone are given.
    fn certificate_user(&self, stream: &TlsStream<Stream>) -> Option<Arc<str>> {
        if !self.tls.options().certificates_are_users {
            return None;
        }
        let certificate = stream.get_ref().1.peer_certificates()?.first()?;
        let name = Certificate::read(certificate).ok()?.common_name;
        (!name.is_empty()).then(|| name.into())
    }

    fn complain(&self, from: Peer, why: &str) {
        let from = from.source();
        let Some(suppressed) = self.complaints.say(&from, why) else { return };
        let whom = match self.tls.options().side {
            Side::Clients => "a client",
            Side::Peers => "a member",
        };
        tracing::warn!(from, why, suppressed, "rejected a TLS connection from {whom}");
    }
}

thread_local! {
    /// Whose turn it is on the runtime that this thread runs.
    static STEP: Arc<Semaphore> = Arc::new(Semaphore::new(1));

    /// What handshakes have taken of it since everything else had its turn.
    static TAKEN: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

async fn next_step() -> OwnedSemaphorePermit {
    let turn = STEP.with(Arc::clone).acquire_owned();
    turn.await.expect("nobody closes it")
}

/// Goes on with a handshake only once everything else on this thread has had a turn, if those before have taken
/// long: a thousand clients that come back at once want a signature each. Where much else is to be done a turn of
/// that is long, too, and to wait for one with each step would take them longer than they have.
async fn in_turns<H: Future>(handshake: H) -> H::Output {
    let mut handshake = pin!(handshake);
    let mut waiting: Option<BoxFuture<'static, OwnedSemaphorePermit>> = None;
    poll_fn(|cx| {
        let next = waiting.get_or_insert_with(|| Box::pin(next_step()));
        let turn = ready!(next.as_mut().poll(cx));
        waiting = None;
        let began = Instant::now();
        let step = handshake.as_mut().poll(cx);
        let taken = TAKEN.get() + began.elapsed();
        if taken < STEPS_MAX {
            TAKEN.set(taken);
            return step;
        }
        TAKEN.set(Duration::ZERO);
        tokio::spawn(async move {
            tokio::task::yield_now().await;
            drop(turn);
        });
        step
    })
    .await
}

/// Hears the other side out, so that it reads the alert that was sent.
async fn farewell(mut socket: Stream) {
    let listening = async {
        socket.shutdown().await.ok();
        let mut rest = (&mut socket).take(FAREWELL_BYTES_MAX);
        tokio::io::copy(&mut rest, &mut tokio::io::sink()).await.ok();
    };
    tokio::time::timeout(FAREWELL_TIMEOUT, listening).await.ok();
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use parking_lot::Mutex;

    use super::*;

    /// Whose turns it was, while there was more to be done than ten handshakes that take so long.
    async fn turns(each: Duration) -> Vec<&'static str> {
        let turns = Arc::new(Mutex::new(Vec::new()));
        let others = Arc::clone(&turns);
        tokio::spawn(async move {
            loop {
                others.lock().push("other");
                tokio::task::yield_now().await;
            }
        });
        let handshake = |_| {
            let turns = Arc::clone(&turns);
            tokio::spawn(in_turns(async move {
                std::thread::sleep(each);
                turns.lock().push("handshake");
            }))
        };
        join_all((0..10).map(handshake)).await;
        let turns = turns.lock().clone();
        assert_eq!(turns.iter().filter(|turn| **turn == "handshake").count(), 10);
        turns
    }

    fn in_a_row(turns: &[&str]) -> bool {
        turns.windows(2).any(|two| two == ["handshake"; 2])
    }

    #[tokio::test]
    async fn others_have_a_turn_between_handshakes_that_take_long() {
        let turns = turns(STEPS_MAX).await;
        assert!(!in_a_row(&turns), "{turns:?}");
    }

    /// On a busy member others have much to do in each turn.
    #[tokio::test]
    async fn quick_handshakes_do_not_wait_for_others_each_time() {
        let turns = turns(Duration::ZERO).await;
        assert!(in_a_row(&turns), "{turns:?}");
    }
}
