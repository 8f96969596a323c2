//! Serves the connections of one runtime.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::Either;
use http::{Request, Response, Version, header};
use hyper::body::Incoming;
use hyper::service::service_fn;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::accept::{Accepted, Connections};
use super::cork::Traffic;
use super::http::{Answers, HELLO_TIMEOUT, Http, HttpOptions};
use super::listen::Speaks;
use super::origin::Origin;
use super::sniff::begins_tls;
use super::socket::Socket;
use super::spin::Spin;
use super::stream::Stream;
use crate::gateway::Gateway;
use crate::http::{self as plain_http, HttpState};
use crate::rpc::{ResponseBody, Router, is_encoded};
use crate::tls::Admitted;

/// How long connections may take to end once the node stops and nobody waits for an answer.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(400);

/// How long they may take while somebody does: for a slow disk, or for the next leader. That is more
/// than a request waits for a quorum by default.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Flow-control window of a stream: a large value or range should not stop for round trips.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;

/// Flow-control window of a connection; with it, what a client can have us buffer.
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;

/// Options of client connections.
#[derive(Clone, Copy, Debug)]
pub struct ServeOptions {
    /// Streams open at once on one connection.
    pub max_concurrent_streams: u32,
    /// Silence after which a client is pinged; None: it never is.
    pub keepalive_interval: Option<Duration>,
    /// How long a pinged client may take to answer.
    pub keepalive_timeout: Duration,
}

/// Serves connections; one for each runtime.
#[derive(Clone, Debug)]
pub struct Server {
    options: HttpOptions,
    router: Router,
    gateway: Option<Gateway>,
    http: Arc<HttpState>,
    spin: Spin,
}

impl Server {
    /// A server of both protocols, for the current runtime.
    #[must_use]
    pub(crate) fn new(
        options: ServeOptions,
        router: Router,
        gateway: Option<Gateway>,
        http: Arc<HttpState>,
    ) -> Self {
        Self { options: http_options(options), router, gateway, http, spin: Spin::start() }
    }

    /// Serves connections until `stop` turns true and those open then have drained.
    pub async fn run(self, connections: Connections, stop: watch::Receiver<bool>) {
        let network = &self.router.metrics().network;
        let traffic = Traffic {
            received: network.client_received_bytes.clone(),
            sent: network.client_sent_bytes.clone(),
        };
        let server = Arc::new(self);
        let http = Http::new(server.options).counting(traffic).answering(&server);
        serve(connections, http, stop, move |origin| {
            let (server, requests) = (Arc::clone(&server), OnceLock::new());
            let connection = Arc::new(Connection { server, origin, requests });
            service_fn(move |request| connection.answer(request))
        })
        .await;
    }

    /// Whether somebody waits for an answer, or did a moment ago. Who waits for the log of a member that has
    /// no part in it any more waits in vain, and had better ask another.
    pub(super) fn is_answering(&self, moment: Duration) -> bool {
        self.spin.is_answering(moment) && self.router.takes_part()
    }
}

/// What the requests of one connection share: one count for each of them, not one for each part.
#[derive(Debug)]
struct Connection {
    server: Arc<Server>,
    origin: Origin,
    /// Counters of its client's version, unary calls and streams: a client has one version.
    requests: OnceLock<[Arc<AtomicU64>; 2]>,
}

impl Connection {
    /// Calls of KV are by far the most, and each request is a task with the future returned here
    /// in it, moved and moved again: it is kept to what they need.
    fn answer(
        self: &Arc<Self>,
        request: Request<Incoming>,
    ) -> impl Future<Output = Result<Response<ResponseBody>, Infallible>> + Send + use<> {
        let (connection, open) = (Arc::clone(self), self.server.spin.open());
        let grpc = request.version() == Version::HTTP_2 && is_grpc(&request);
        let router = &self.server.router;
        let encoded = grpc && is_encoded(request.headers());
        let call = if grpc && !encoded { router.kv_call(&request, &self.origin) } else { None };
        if grpc {
            let of_version = || router.client_requests(request.headers());
            let streams = router.streams(call.as_ref(), &request);
            let requests = &self.requests.get_or_init(of_version)[usize::from(streams)];
            requests.fetch_add(1, Ordering::Relaxed);
        }
        match call {
            Some(call) => {
                let body = request.into_body();
                Either::Left(async move {
                    let response =
                        connection.server.router.call_kv(call, body, &connection.origin).await;
                    drop(open);
                    Ok(response)
                })
            }
            None => Either::Right(Box::pin(async move {
                let Self { server, origin, .. } = &*connection;
                let response = match (grpc, &server.gateway) {
                    (true, _) if encoded => server.router.call_encoded(request, origin).await,
                    (true, _) => server.router.call(request, origin).await,
                    (false, Some(gateway)) if Gateway::is_asked(request.uri().path()) => {
                        through(gateway, &server.http, request, origin).await
                    }
                    (false, _) => plain(&server.http, request, origin).await,
                };
                drop(open);
                Ok(response)
            })),
        }
    }
}

fn is_grpc<B>(request: &Request<B>) -> bool {
    let kind = request.headers().get(header::CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Serves what is not gRPC, for listeners of metrics and health.
pub async fn run_plain(
    state: Arc<HttpState>,
    options: ServeOptions,
    connections: Connections,
    stop: watch::Receiver<bool>,
) {
    serve(connections, Http::new(http_options(options)), stop, move |origin| {
        let shared = Arc::new((Arc::clone(&state), origin));
        service_fn(move |request| {
            let shared = Arc::clone(&shared);
            async move { Ok::<_, Infallible>(plain(&shared.0, request, &shared.1).await) }
        })
    })
    .await;
}

fn http_options(options: ServeOptions) -> HttpOptions {
    HttpOptions {
        stream_window_bytes: STREAM_WINDOW_BYTES,
        connection_window_bytes: CONNECTION_WINDOW_BYTES,
        streams_max: options.max_concurrent_streams,
        keepalive_interval: options.keepalive_interval,
        keepalive_timeout: options.keepalive_timeout,
        drain_timeout: DRAIN_TIMEOUT,
    }
}

/// Serves each connection in a task of its own, with a service of its own, until `stop` turns true
/// and those open then have drained.
pub(crate) async fn serve<S: Answers + 'static>(
    mut connections: Connections,
    http: Http,
    mut stop: watch::Receiver<bool>,
    service: impl Fn(Origin) -> S + Clone + Send + 'static,
) {
    let mut open = JoinSet::new();
    loop {
        let connection = tokio::select! {
            connection = connections.recv() => connection,
            _ = stop.wait_for(|stop| *stop) => None,
        };
        let Some(connection) = connection else { break };
        while open.try_join_next().is_some() {}
        let Accepted { socket, speaks, place, counted } = connection;
        match socket.attach() {
            Ok(socket) => {
                let (http, service, stop) = (http.clone(), service.clone(), stop.clone());
                open.spawn(async move {
                    if let Some((socket, origin)) = secure(socket, speaks).await {
                        http.serve(socket, (counted, place), service(origin), stop).await;
                    }
                });
            }
            Err(error) => tracing::warn!(%error, "a connection could not be registered"),
        }
    }
    let mut drained = pin!(async { while open.join_next().await.is_some() {} });
    let end = Instant::now() + ANSWER_TIMEOUT;
    while tokio::time::timeout(http.drain_timeout(), drained.as_mut()).await.is_err() {
        if !http.is_answering(DRAIN_TIMEOUT) || Instant::now() >= end {
            tracing::info!("connections were still busy when the node stopped");
            break;
        }
    }
}

/// None if the connection did not come about, or is over again.
async fn secure(socket: Stream, speaks: Speaks) -> Option<(Socket, Origin)> {
    let peer = socket.peer().ok()?;
    let tls = match speaks {
        Speaks::Plain => None,
        Speaks::Tls(tls) => Some(tls),
        Speaks::Either(tls) => {
            let hello = tokio::time::timeout(HELLO_TIMEOUT, begins_tls(&socket)).await;
            hello.ok()?.ok()?.then_some(tls)
        }
    };
    let is_secured = tls.is_some();
    let (socket, certificate_user) = match tls {
        None => (Socket::Plain(socket), None),
        Some(tls) => {
            // Apart, as it is large and soon over.
            let Admitted { stream, certificate_user } = Box::pin(tls.accept(socket)).await?;
            (Socket::secured(stream), certificate_user)
        }
    };
    let (untaken, untaken_of_writes) = Default::default();
    Some((socket, Origin { peer, is_secured, certificate_user, untaken, untaken_of_writes }))
}

async fn plain(
    state: &HttpState,
    request: Request<Incoming>,
    origin: &Origin,
) -> Response<ResponseBody> {
    let (head, _) = request.into_parts();
    let request = plain_http::Request::of(&head, origin.is_secured);
    let response = plain_http::handle(state, request).await;
    response.map(|bytes| ResponseBody::Plain(Some(bytes)))
}

/// Answers a request for the gateway, under the rules for all of plain HTTP.
async fn through(
    gateway: &Gateway,
    state: &HttpState,
    request: Request<Incoming>,
    origin: &Origin,
) -> Response<ResponseBody> {
    let (head, body) = request.into_parts();
    let asked = plain_http::Request::of(&head, origin.is_secured);
    let more = match plain_http::admit(state, &asked) {
        Ok(headers) => headers,
        Err(answer) => return (*answer).map(|bytes| ResponseBody::Plain(Some(bytes))),
    };
    let mut response = gateway.answer(Request::from_parts(head, body), origin).await;
    response.headers_mut().extend(more);
    response
}

#[cfg(test)]
#[path = "serve_test.rs"]
mod tests;
