//! The generated service in terms of [`PeerHandler`].

use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use keelson_api::peer::Frame;
use keelson_api::peer::peer_server::Peer;
use tokio::sync::watch;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

use super::grpc::{CLUSTER_HEADER, FROM_HEADER, ORIGIN_HEADER, REFUSAL_HEADER, TO_HEADER};
use super::message::{Call, Envelope, Refusal, Refused};
use super::traffic::{self, Traffic};
use super::transport::{Answers, OriginId, PeerHandler, Requests};
use crate::observe::metrics::PeerMetrics;
use crate::raft::{ClusterId, MemberId};

/// Hands calls on to the handler, once the handler talks to their sender.
#[derive(Clone)]
pub(super) struct PeerService {
    pub(super) handler: Arc<dyn PeerHandler>,
    pub(super) traffic: Traffic,
    pub(super) origin: OriginId,
    pub(super) stop: watch::Receiver<bool>,
}

impl PeerService {
    fn admit(&self, headers: &MetadataMap) -> Result<From, Status> {
        let envelope = envelope(headers).ok_or_else(|| {
            refused(&Refused::new(
                Refusal::Malformed,
                "the peer request lacks a sender or recipient id",
            ))
        })?;
        self.handler.admit(&envelope).map_err(|why| refused(&why))?;
        if let (Some(own), Some(other)) = (self.origin.get(), hex_header(headers, ORIGIN_HEADER))
            && *own != other
        {
            let Envelope { from, to, .. } = envelope;
            let text = format!(
                "members {from} and {to} have different origins ({other:x} and {own:x}): the cluster was \
                 bootstrapped or restored again without one of them; decide which data to keep, then \
                 replace the other members"
            );
            return Err(refused(&Refused::new(Refusal::ForeignCluster, text)));
        }
        Ok(From { member: envelope.from, traffic: self.traffic.of(envelope.from) })
    }

    async fn call(&self, call: Call, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        let from = self.admit(request.metadata())?;
        let body = request.into_inner().body;
        traffic::received(from.traffic.as_ref(), body.len());
        let answer = self.handler.call(from.member, call, body).await;
        from.answered(&answer);
        answer.map(|body| Response::new(Frame { body })).map_err(|why| refused(&why))
    }
}

/// A sender that is talked to.
#[derive(Clone)]
struct From {
    member: MemberId,
    traffic: Option<Arc<PeerMetrics>>,
}

impl From {
    fn answered(&self, answer: &Result<Bytes, Refused>) {
        match (answer, &self.traffic) {
            (Ok(body), traffic) => traffic::sent(traffic.as_ref(), body.len()),
            (Err(_), Some(traffic)) => traffic.received_failures.inc(),
            (Err(_), None) => {}
        }
    }
}

fn hex_header(headers: &MetadataMap, name: &str) -> Option<u64> {
    u64::from_str_radix(headers.get(name)?.to_str().ok()?, 16).ok()
}

fn envelope(headers: &MetadataMap) -> Option<Envelope> {
    let id = |name| hex_header(headers, name);
    Some(Envelope {
        cluster: ClusterId(id(CLUSTER_HEADER)?),
        from: MemberId(id(FROM_HEADER)?),
        to: MemberId(id(TO_HEADER)?),
    })
}

fn refused(refused: &Refused) -> Status {
    let mut status = Status::failed_precondition(refused.text.clone());
    let word = refused.why.word().parse().expect("a refusal's word is a header value");
    status.metadata_mut().insert(REFUSAL_HEADER, word);
    status
}

type Frames = BoxStream<'static, Result<Frame, Status>>;

/// A stream that breaks ends: what came whole is answered.
fn bodies(from: &From, request: Request<Streaming<Frame>>) -> Requests {
    let traffic = from.traffic.clone();
    let body = move |frame: Result<Frame, Status>| match (frame, &traffic) {
        (Ok(frame), traffic) => {
            traffic::received(traffic.as_ref(), frame.body.len());
            Some(frame.body)
        }
        (Err(_), Some(traffic)) => {
            traffic.received_failures.inc();
            None
        }
        (Err(_), None) => None,
    };
    let bodies = request.into_inner().map(body);
    let whole = bodies.take_while(|body| std::future::ready(body.is_some()));
    Box::pin(whole.filter_map(std::future::ready))
}

/// The stream ends when the node stops, so that its connection can close.
fn frames(
    from: From,
    answers: Answers<Refused>,
    mut stop: watch::Receiver<bool>,
) -> Response<Frames> {
    let stopped = async move { drop(stop.wait_for(|stop| *stop).await) };
    let frames = answers.take_until(stopped).map(move |answer| {
        from.answered(&answer);
        match answer {
            Ok(body) => Ok(Frame { body }),
            Err(why) => Err(refused(&why)),
        }
    });
    Response::new(Box::pin(frames))
}

#[tonic::async_trait]
impl Peer for PeerService {
    type AppendStream = Frames;
    type SnapshotStream = Frames;

    async fn append(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let from = self.admit(request.metadata())?;
        let requests = bodies(&from, request);
        let answers = self.handler.append(from.member, requests);
        Ok(frames(from, answers, self.stop.clone()))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let from = self.admit(request.metadata())?;
        if let Some(origin) = hex_header(request.metadata(), ORIGIN_HEADER) {
            self.origin.get_or_init(|| origin);
        }
        let requests = bodies(&from, request);
        let answers = self.handler.snapshot(from.member, requests);
        Ok(frames(from, answers, self.stop.clone()))
    }

    async fn heartbeat(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.call(Call::Heartbeat, request).await
    }

    async fn vote(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.call(Call::Vote, request).await
    }

    async fn pre_vote(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.call(Call::PreVote, request).await
    }

    async fn transfer_leader(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.call(Call::TransferLeader, request).await
    }

    async fn read_index(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.call(Call::ReadIndex, request).await
    }

    async fn propose(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.call(Call::Propose, request).await
    }

    async fn reconfigure(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.call(Call::Reconfigure, request).await
    }

    async fn lease(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.call(Call::Lease, request).await
    }

    async fn integrity(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.call(Call::Integrity, request).await
    }
}
