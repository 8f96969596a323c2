//! [`PeerTransport`] over gRPC.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt};
use keelson_api::peer::Frame;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Request, Response, Status, Streaming};

use super::connect::Dialer;
use super::link::{Lane, Link};
use super::message::{Call, PeerError, Refusal, Refused};
use super::traffic::{self, Traffic};
use super::transport::{Answers, OriginId, PeerTransport, Requests};
use crate::observe::metrics::PeerMetrics;
use crate::raft::{ClusterId, MemberId};

pub(super) const CLUSTER_HEADER: &str = "keelson-cluster-id";
pub(super) const FROM_HEADER: &str = "keelson-from";
pub(super) const TO_HEADER: &str = "keelson-to";
pub(super) const ORIGIN_HEADER: &str = "keelson-origin";
pub(super) const REFUSAL_HEADER: &str = "keelson-refusal";

/// A gRPC transport; one for the process.
#[derive(Debug)]
pub struct GrpcTransport {
    cluster: ClusterId,
    own: MemberId,
    dialer: Dialer,
    patience: Duration,
    traffic: Traffic,
    origin: OriginId,
    links: Mutex<BTreeMap<MemberId, Arc<Link>>>,
}

impl GrpcTransport {
    /// A transport for a member. Connecting takes twice `patience` at the most, and a connection that is
    /// silent for that long is given up.
    #[must_use]
    pub fn new(
        cluster: ClusterId,
        own: MemberId,
        dialer: Dialer,
        patience: Duration,
        traffic: Traffic,
    ) -> Self {
        Self {
            cluster,
            own,
            dialer,
            patience,
            traffic,
            origin: OriginId::default(),
            links: Mutex::default(),
        }
    }

    pub(crate) fn with_origin(self, origin: OriginId) -> Self {
        Self { origin, ..self }
    }

    fn link(&self, to: MemberId) -> Arc<Link> {
        let mut links = self.links.lock();
        let link = || {
            let traffic = self.traffic.of(to);
            Arc::new(Link::new(self.dialer.clone(), self.patience, traffic))
        };
        Arc::clone(links.entry(to).or_insert_with(link))
    }

    fn request<T>(&self, to: MemberId, body: T) -> Request<T> {
        let mut request = Request::new(body);
        let id = |id: u64| -> MetadataValue<Ascii> {
            format!("{id:x}").parse().expect("hexadecimal digits are a header value")
        };
        let headers = request.metadata_mut();
        headers.insert(CLUSTER_HEADER, id(self.cluster.0));
        headers.insert(FROM_HEADER, id(self.own.0));
        headers.insert(TO_HEADER, id(to.0));
        if let Some(origin) = self.origin.get() {
            headers.insert(ORIGIN_HEADER, id(*origin));
        }
        request
    }
}

impl PeerTransport for GrpcTransport {
    fn know(&self, member: MemberId, peer_urls: &[String]) {
        self.link(member).point_at(peer_urls);
    }

    fn call(
        &self,
        to: MemberId,
        call: Call,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let (link, lane) = (self.link(to), Lane::of(call));
        let mut client = link.lane(lane);
        let bytes = body.len();
        let request = self.request(to, Frame { body });
        Box::pin(async move {
            traffic::sent(link.traffic.as_ref(), bytes);
            let began = Instant::now();
            let answer = async {
                match call {
                    Call::Heartbeat => client.heartbeat(request).await,
                    Call::Vote => client.vote(request).await,
                    Call::PreVote => client.pre_vote(request).await,
                    Call::TransferLeader => client.transfer_leader(request).await,
                    Call::ReadIndex => client.read_index(request).await,
                    Call::Propose => client.propose(request).await,
                    Call::Reconfigure => client.reconfigure(request).await,
                    Call::Lease => client.lease(request).await,
                    Call::Integrity => client.integrity(request).await,
                }
            };
            let answered = match tokio::time::timeout(timeout, answer).await {
                Ok(answered) => answered
                    .map(Response::into_inner)
                    .map(|frame| frame.body)
                    .map_err(|status| error(to, &status)),
                Err(_) => Err(PeerError::NoAnswer { to, why: "timed out".to_owned() }),
            };
            let heartbeat = (call == Call::Heartbeat).then(|| began.elapsed());
            count(link.traffic.as_ref(), &answered, heartbeat);
            if let Err(PeerError::Refused { refused, .. }) = &answered {
                link.refused(lane, refused.why);
            }
            answered
        })
    }

    fn append(
        &self,
        to: MemberId,
        requests: Requests,
    ) -> BoxFuture<'static, Result<Answers<PeerError>, PeerError>> {
        let link = self.link(to);
        let mut client = link.lane(Lane::Append);
        let request = self.request(to, Frames(requests, link.traffic.clone()));
        Box::pin(async move {
            let answers = client.append(request).await;
            opened(to, answers, &link, Lane::Append)
        })
    }

    fn snapshot(
        &self,
        to: MemberId,
        requests: Requests,
    ) -> BoxFuture<'static, Result<Answers<PeerError>, PeerError>> {
        let link = self.link(to);
        let mut client = link.lane(Lane::Snapshot);
        let request = self.request(to, Frames(requests, link.traffic.clone()));
        Box::pin(async move {
            let answers = client.snapshot(request).await;
            opened(to, answers, &link, Lane::Snapshot)
        })
    }
}

/// Bodies as messages; a type with a name, which the compiler can follow through the client.
struct Frames(Requests, Option<Arc<PeerMetrics>>);

impl Stream for Frames {
    type Item = Frame;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Frame>> {
        let next = self.0.as_mut().poll_next(cx);
        if let Poll::Ready(Some(body)) = &next {
            traffic::sent(self.1.as_ref(), body.len());
        }
        next.map(|body| body.map(|body| Frame { body }))
    }
}

/// A stream's answers, if it came about.
fn opened(
    to: MemberId,
    answers: Result<Response<Streaming<Frame>>, Status>,
    link: &Link,
    lane: Lane,
) -> Result<Answers<PeerError>, PeerError> {
    match answers {
        Ok(answers) => Ok(bodies(to, answers.into_inner(), link.traffic.clone())),
        Err(status) => {
            let error = error(to, &status);
            if let PeerError::Refused { refused, .. } = &error {
                link.refused(lane, refused.why);
            }
            count(link.traffic.as_ref(), &Err(error.clone()), None);
            Err(error)
        }
    }
}

fn bodies(
    to: MemberId,
    answers: Streaming<Frame>,
    traffic: Option<Arc<PeerMetrics>>,
) -> Answers<PeerError> {
    Box::pin(answers.map(move |answer| {
        let answer = match answer {
            Ok(frame) => Ok(frame.body),
            Err(status) => Err(error(to, &status)),
        };
        count(traffic.as_ref(), &answer, None);
        answer
    }))
}

/// Counts an answer, or that there is none.
fn count(
    traffic: Option<&Arc<PeerMetrics>>,
    answer: &Result<Bytes, PeerError>,
    round_trip: Option<Duration>,
) {
    match answer {
        Ok(body) => {
            traffic::received(traffic, body.len());
            if let (Some(traffic), Some(took)) = (traffic, round_trip) {
                traffic.round_trip.observe(took.as_secs_f64());
            }
        }
        Err(_) => {
            if let Some(traffic) = traffic {
                traffic.sent_failures.inc();
            }
        }
    }
}

/// What a status says of the fate of its call.
fn error(to: MemberId, status: &Status) -> PeerError {
    let word = status.metadata().get(REFUSAL_HEADER).and_then(|word| word.to_str().ok());
    if let Some(why) = word.and_then(Refusal::of) {
        return PeerError::Refused { to, refused: Refused::new(why, status.message()) };
    }
    let why = status.message().to_owned();
    if never_sent(status) {
        PeerError::NotSent { to, why }
    } else {
        PeerError::NoAnswer { to, why }
    }
}

/// There was no connection, or it closed before it took the request: hyper calls only that
/// cancelled. Everything else that can break leaves it open whether the request got through.
fn never_sent(status: &Status) -> bool {
    let first = std::error::Error::source(status);
    std::iter::successors(first, |error| error.source()).any(|error| {
        error.is::<tonic::ConnectError>()
            || error.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_canceled)
            || error.downcast_ref::<h2::Error>().is_some_and(is_unprocessed)
    })
}

/// h2 reports a graceful GOAWAY only to streams above its last stream id, which the server ignores.
fn is_unprocessed(error: &h2::Error) -> bool {
    error.is_remote() && error.is_go_away() && error.reason() == Some(h2::Reason::NO_ERROR)
}
