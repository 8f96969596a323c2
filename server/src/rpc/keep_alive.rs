//! `LeaseKeepAlive`: a stream of requests, each with an answer, in their order.
//!
//! There is no task between the two: the body of the response reads the requests as HTTP/2 wants
//! the answers, all that have come at a time, and where this member is the only one the lessor
//! answers them at once.
//!
//! Requests are read and renewed while earlier responses are pending. A renewal that waits for apply,
//! such as that of an expired lease, must not let the stream's other leases expire.

use std::task::{Context, Poll, ready};

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt as _, StreamExt as _};
use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse, ResponseHeader};
use keelson_store::types::LeaseId;
use prost::Message as _;
use tonic::Status;

use super::body::prefix;
use super::door::Shown;
use super::errors;
use super::frame::Messages;
use super::lease::LeaseService;
use super::router::RequestBody;
use crate::lease::TimeLeft;

/// Keep-alives of one stream that are answered together.
const TOGETHER_MAX: usize = 256;

/// A stream with this many pending keep-alives is not read until some have their responses.
const PENDING_MAX: usize = 16 * TOGETHER_MAX;

/// A stream that asked for a leader ends after so many election timeouts without one; etcd's.
const LEADERLESS_ELECTIONS: u32 = 3;

/// Where requests come from, whatever carries them.
trait Requests: Send {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>>;
}

impl<B: RequestBody> Requests for Messages<B> {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        Self::poll_next(self, cx)
    }
}

type Told = Result<Option<TimeLeft>, Status>;

/// The answers of one stream. It ends with this value.
pub struct KeepAliveBody {
    service: LeaseService,
    requests: Box<dyn Requests>,
    /// What tells who asks.
    shown: Shown,
    /// Ends when the client's demand for a leader is disappointed; none if it has none.
    leaderless: Option<BoxFuture<'static, ()>>,
    /// Those whose answers are on their way.
    asked: FuturesOrdered<BoxFuture<'static, Asked>>,
    /// The number of keep-alives in `asked`.
    pending: usize,
    /// How the requests have ended.
    last: Option<Status>,
    ended: bool,
}

struct Asked {
    ids: Vec<LeaseId>,
    header: ResponseHeader,
    /// One for each lease, or up to the first that is not answered.
    told: Vec<Told>,
}

impl std::fmt::Debug for KeepAliveBody {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeepAliveBody").field("ended", &self.ended).finish_non_exhaustive()
    }
}

impl KeepAliveBody {
    pub(super) fn new<B: RequestBody>(
        service: LeaseService,
        requests: Messages<B>,
        shown: Shown,
        requires_leader: bool,
    ) -> Self {
        let (raft, election) = (service.kv.raft.clone(), service.room.election_timeout);
        let leaderless = requires_leader.then(|| {
            async move { raft.without_leader(LEADERLESS_ELECTIONS * election).await }.boxed()
        });
        let requests = Box::new(requests);
        Self {
            service,
            requests,
            shown,
            leaderless,
            asked: FuturesOrdered::new(),
            pending: 0,
            last: None,
            ended: false,
        }
    }

    pub(super) fn is_ended(&self) -> bool {
        self.ended
    }

    /// The next answers, or how the stream has ended; `None` after that.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let disappointed = |end: &mut BoxFuture<'static, ()>| end.poll_unpin(cx).is_ready();
        let answers = if self.leaderless.as_mut().is_some_and(disappointed) {
            Err(Etcd::NoLeader.status())
        } else {
            ready!(self.poll_answers(cx))
        };
        self.ended = answers.is_err();
        Poll::Ready(Some(answers))
    }

    fn poll_answers(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, Status>> {
        while self.pending < PENDING_MAX {
            let ids = match self.poll_requests(cx) {
                Poll::Ready(Ok(ids)) => ids,
                Poll::Ready(Err(status)) if self.asked.is_empty() => {
                    return Poll::Ready(Err(status));
                }
                Poll::Ready(Err(_)) | Poll::Pending => break,
            };
            // The header tells of the moment before, as etcd's does.
            let kv = &self.service.kv;
            let view = kv.store.view();
            let header = kv.header(view.revision());
            let asks_who = view.auth().enabled();
            if !asks_who && self.asked.is_empty() {
                let here = self.service.room.lessor.ask_here(&ids, true);
                if here.iter().all(Option::is_some) {
                    return Poll::Ready(encoded(header, &ids, here.into_iter().map(Ok)));
                }
            }
            let (service, shown) = (self.service.clone(), self.shown.clone());
            self.pending += ids.len();
            let asked = async move {
                let (count, refusal) = match asks_who {
                    true => service.permit_renewals(&shown, &ids).await,
                    false => (ids.len(), None),
                };
                let told = service.room.lessor.ask(&ids[..count], true).await.into_iter();
                let told = told.map(|told| told.map_err(errors::not_asked));
                Asked { ids, header, told: told.chain(refusal.map(Err)).collect() }
            };
            self.asked.push_back(asked.boxed());
        }
        let Some(Asked { ids, header, told }) = ready!(self.asked.poll_next_unpin(cx)) else {
            // The next request wakes the task.
            return Poll::Pending;
        };
        self.pending -= ids.len();
        // What cannot be answered ends the stream, behind what can.
        let answered = told.iter().take_while(|told| told.is_ok()).count();
        if let Some(Err(status)) = told.get(answered) {
            self.last = Some(status.clone());
            (self.asked, self.pending) = (FuturesOrdered::new(), 0);
            if answered == 0 {
                return Poll::Ready(Err(status.clone()));
            }
        }
        Poll::Ready(encoded(header, &ids, told.into_iter().take(answered)))
    }

    /// The requests that have come, at least one; then how they have ended.
    fn poll_requests(&mut self, cx: &mut Context<'_>) -> Poll<Result<Vec<LeaseId>, Status>> {
        let mut ids = Vec::new();
        while self.last.is_none() && ids.len() < TOGETHER_MAX {
            match self.requests.poll_next(cx) {
                Poll::Ready(Ok(Some(message))) => match LeaseKeepAliveRequest::decode(message) {
                    Ok(request) => ids.push(LeaseId(request.id)),
                    Err(error) => self.last = Some(malformed(&error)),
                },
                // The client has said all, and has all answers.
                Poll::Ready(Ok(None)) => self.last = Some(Status::ok("")),
                Poll::Ready(Err(status)) => self.last = Some(status),
                Poll::Pending if ids.is_empty() => return Poll::Pending,
                Poll::Pending => break,
            }
        }
        match &self.last {
            Some(status) if ids.is_empty() => Poll::Ready(Err(status.clone())),
            Some(_) | None => Poll::Ready(Ok(ids)),
        }
    }
}

fn malformed(error: &prost::DecodeError) -> Status {
    Status::internal(format!("grpc: failed to unmarshal the received message: {error}"))
}

/// Answers in frames, up to the first that is none.
fn encoded(
    header: ResponseHeader,
    ids: &[LeaseId],
    told: impl Iterator<Item = Told>,
) -> Result<Bytes, Status> {
    let mut out = BytesMut::with_capacity(ids.len() * ANSWER_BYTES);
    for (id, told) in ids.iter().zip(told) {
        let ttl = told?.map_or(0, |left| left.granted);
        let answer = LeaseKeepAliveResponse { header: Some(header), id: id.0, ttl };
        out.put_slice(&prefix(answer.encoded_len())?);
        answer.encode_raw(&mut out);
    }
    Ok(out.freeze())
}

/// About what an answer takes in its frame.
const ANSWER_BYTES: usize = 64;
