//! HTTP on one connection: tells the version, and serves it with one service, corked.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use hyper::body::Incoming;
use hyper::service::Service;
use hyper::upgrade::Upgraded;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::sync::watch;

use super::accept::Kept;
use super::cork::{ConnectionError, Cork, Corked, Traffic};
use super::head_timer::HeadTimer;
use super::origin::Peer;
use super::serve::Server;
use super::sniff::{Protocol, sniff};
use super::socket::Socket;
use crate::tls::Complaints;

/// A connection must have said what it speaks by then, and an HTTP/1.1 request its headers that long
/// after its first byte. Between requests a connection may be idle for as long as its client likes.
pub(super) const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// What the connections of a listener may do.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HttpOptions {
    /// Flow-control window of a stream.
    pub(crate) stream_window_bytes: u32,
    /// Flow-control window of a connection; with it, what the other side can have us buffer.
    pub(crate) connection_window_bytes: u32,
    /// Streams open at once.
    pub(crate) streams_max: u32,
    /// Silence after which the other side is pinged; None: it never is.
    pub(crate) keepalive_interval: Option<Duration>,
    /// How long it may take to answer.
    pub(crate) keepalive_timeout: Duration,
    /// How long a stopping node waits for connections to close.
    pub(crate) drain_timeout: Duration,
}

/// The socket of a connection that has been upgraded.
pub(crate) type Uncorked = super::cork::Uncorked<Socket>;

/// The socket below an upgraded connection, and what was read of it ahead; None if the connection
/// is not one of [`Http`].
pub(crate) fn uncorked(upgraded: Upgraded) -> Option<(Uncorked, Bytes)> {
    let parts = upgraded.downcast::<TokioIo<Cork<Socket>>>().ok()?;
    Some((Uncorked::new(parts.io.into_inner()), parts.read_buf))
}

/// Answers the requests of one connection.
pub(crate) trait Answers:
    Service<
        Request<Incoming>,
        Response = Response<Self::Body>,
        Error = Infallible,
        Future: Send + 'static,
    > + Send
{
    type Body: Body<Data = Bytes, Error: Into<ConnectionError>> + Send + 'static;
}

impl<S, B> Answers for S
where
    S: Service<Request<Incoming>, Response = Response<B>, Error = Infallible> + Send,
    S::Future: Send + 'static,
    B: Body<Data = Bytes, Error: Into<ConnectionError>> + Send + 'static,
{
    type Body = B;
}

/// Serves HTTP on the connections of a listener; clones share what was said about them.
#[derive(Clone, Debug)]
pub(crate) struct Http {
    options: HttpOptions,
    hello_timeout: Duration,
    complaints: Arc<Complaints>,
    traffic: Option<Traffic>,
    /// What knows of requests that are being answered.
    server: Option<Arc<Server>>,
}

impl Http {
    pub(crate) fn new(options: HttpOptions) -> Self {
        let hello_timeout = HELLO_TIMEOUT;
        Self { options, hello_timeout, complaints: Arc::default(), traffic: None, server: None }
    }

    /// With another time for heads than [`HELLO_TIMEOUT`].
    #[cfg(test)]
    pub(super) fn hello_within(self, hello_timeout: Duration) -> Self {
        Self { hello_timeout, ..self }
    }

    /// Counts the bytes of connections of HTTP/2, which is what gRPC comes over.
    pub(crate) fn counting(self, traffic: Traffic) -> Self {
        Self { traffic: Some(traffic), ..self }
    }

    /// Has a stop wait for the answers of this server.
    pub(super) fn answering(self, server: &Arc<Server>) -> Self {
        Self { server: Some(Arc::clone(server)), ..self }
    }

    pub(super) fn drain_timeout(&self) -> Duration {
        self.options.drain_timeout
    }

    /// Whether somebody waits for an answer, or did a moment ago, as far as that is known.
    pub(super) fn is_answering(&self, moment: Duration) -> bool {
        self.server.as_ref().is_some_and(|server| server.is_answering(moment))
    }

    /// Serves a connection until it ends, or `stop` turns true. One that is upgraded goes on, and
    /// counts for as long.
    pub(super) async fn serve(
        &self,
        mut socket: Socket,
        kept: Kept,
        service: impl Answers,
        stop: watch::Receiver<bool>,
    ) {
        let Ok(Ok((protocol, replay))) =
            tokio::time::timeout(self.hello_timeout, sniff(&mut socket)).await
        else {
            return;
        };
        let corked = |socket| Cork::new(socket, replay).keeping(kept);
        let ended = match protocol {
            Protocol::Http2 => {
                let cork = corked(socket).counting(self.traffic.clone());
                self.http2(cork, service, stop).await
            }
            Protocol::Http1 => self.http1(corked(socket), service, stop).await,
            Protocol::Tls => return self.complain(&socket),
        };
        if let Err(error) = ended {
            tracing::debug!(error, "a connection closed with an error");
        }
    }

    async fn http2(
        &self,
        cork: Cork<Socket>,
        service: impl Answers,
        mut stop: watch::Receiver<bool>,
    ) -> Result<(), ConnectionError> {
        let options = &self.options;
        let connection = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(options.stream_window_bytes)
            .initial_connection_window_size(options.connection_window_bytes)
            .max_concurrent_streams(options.streams_max)
            .keep_alive_interval(options.keepalive_interval)
            .keep_alive_timeout(options.keepalive_timeout)
            .serve_connection(TokioIo::new(cork.clone()), service);
        let mut corked = Corked::new(connection, cork);
        tokio::select! {
            ended = &mut corked => return ended,
            _ = stop.wait_for(|stop| *stop) => {}
        }
        corked.connection().graceful_shutdown();
        corked.await
    }

    async fn http1(
        &self,
        cork: Cork<Socket>,
        service: impl Answers,
        mut stop: watch::Receiver<bool>,
    ) -> Result<(), ConnectionError> {
        let connection = hyper::server::conn::http1::Builder::new()
            .timer(HeadTimer(cork.clone()))
            .header_read_timeout(self.hello_timeout)
            .serve_connection(TokioIo::new(cork.clone()), service)
            .with_upgrades();
        let mut corked = Corked::new(connection, cork);
        tokio::select! {
            ended = &mut corked => return ended,
            _ = stop.wait_for(|stop| *stop) => {}
        }
        corked.connection().graceful_shutdown();
        corked.await
    }

    /// Of TLS where it is not spoken, or within TLS.
    fn complain(&self, socket: &Socket) {
        let Some(from) = socket.peer().map(Peer::source) else { return };
        let why =
            "it uses TLS, but this listener does not: connect with http, or listen with https";
        if let Some(suppressed) = self.complaints.say(&from, why) {
            tracing::warn!(from, why, suppressed, "rejected a connection");
        }
    }
}
