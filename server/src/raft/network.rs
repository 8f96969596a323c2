//! openraft's messages to other members, on a [`PeerTransport`].

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{RPCOption, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError,
    StreamAppendResult, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use tokio::sync::watch;
use tokio::time::Instant;

use super::codec::CodecError;
use super::election::has_lost_its_log;
use super::snapshot::Outgoing;
use super::state_machine::SnapshotDir;
use super::terms::{self, Leap};
use super::types::{Member, MemberId, TypeConfig, Vote};
use super::wire;
use crate::observe::metrics::Metrics;
use crate::peer::{Call, PeerError, PeerTransport};

/// A heartbeat is late after so many intervals; etcd's.
const LATE_INTERVALS: u32 = 2;

/// Makes clients of other members.
#[derive(Debug)]
pub(crate) struct Peers {
    pub(crate) transport: Arc<dyn PeerTransport>,
    pub(crate) outgoing: Arc<Outgoing>,
    pub(crate) pace: Pace,
}

/// How often heartbeats are due, and where it is counted that one comes late.
#[derive(Clone, Debug)]
pub(crate) struct Pace {
    pub(crate) interval: Duration,
    pub(crate) metrics: Arc<Metrics>,
}

/// A client of one other member.
#[derive(Debug)]
pub(crate) struct Peer {
    to: MemberId,
    member: Member,
    /// Carries heartbeats alone: single calls, which wait behind no entries.
    heartbeats: bool,
    transport: Arc<dyn PeerTransport>,
    outgoing: Arc<Outgoing>,
    pace: Pace,
    /// When the last heartbeat was answered, or given up.
    last_heartbeat: Option<Instant>,
}

impl Peers {
    fn client(&self, to: MemberId, node: &Member, heartbeats: bool) -> Peer {
        self.transport.know(to, &node.peer_urls);
        let (transport, outgoing) = (Arc::clone(&self.transport), Arc::clone(&self.outgoing));
        let pace = self.pace.clone();
        Peer {
            to,
            member: node.clone(),
            heartbeats,
            transport,
            outgoing,
            pace,
            last_heartbeat: None,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: MemberId, node: &Member) -> Peer {
        self.client(target, node, false)
    }

    async fn new_heartbeat_client(&mut self, target: MemberId, node: &Member) -> Peer {
        self.client(target, node, true)
    }
}

type Failed = RPCError<TypeConfig>;

/// openraft waits before it tries an unreachable member again, and tries a failed call at once.
fn failed(error: PeerError) -> Failed {
    match error {
        PeerError::NoAnswer { .. } => RPCError::Network(NetworkError::from_string(error)),
        PeerError::NotSent { .. } | PeerError::Refused { .. } => {
            RPCError::Unreachable(Unreachable::from_string(error))
        }
    }
}

/// The other member answers in a form that this version does not know.
fn odd(error: CodecError) -> Failed {
    RPCError::Unreachable(Unreachable::new(&error))
}

/// The other member tells of a term that would leave too few.
fn beyond(leap: Leap) -> Failed {
    RPCError::Unreachable(Unreachable::new(&leap))
}

/// What a member says to entries or a heartbeat of a term.
fn decode_answer(body: Bytes, term: u64) -> AppendAnswer {
    let answer = wire::decode_append_answer(body).map_err(odd)?;
    if let Err(StreamAppendError::HigherVote(vote)) = &answer {
        terms::check(vote, term).map_err(beyond)?;
    }
    Ok(answer)
}

impl Peer {
    async fn call(&self, call: Call, body: Bytes, option: RPCOption) -> Result<Bytes, Failed> {
        self.transport.call(self.to, call, body, option.hard_ttl()).await.map_err(failed)
    }

    async fn ask_for_vote(
        &self,
        request: &VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Failed> {
        let body = self.call(Call::Vote, wire::encode_vote_request(request), option).await?;
        let mut answer = wire::decode_vote_answer(body).map_err(odd)?;
        terms::check(&answer.vote, request.vote.leader_id().term).map_err(|leap| {
            tracing::error!(from = %self.to, %leap, "ignoring an invalid vote response");
            beyond(leap)
        })?;
        answer.vote_granted &= !has_lost_its_log(&self.member, &answer);
        Ok(answer)
    }

    async fn heartbeat(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<StreamAppendResult<TypeConfig>, Failed> {
        self.watch_pace();
        let term = request.vote.leader_id().term;
        let answered = self.call(Call::Heartbeat, wire::encode_append(request), option).await;
        self.last_heartbeat = Some(Instant::now());
        decode_answer(answered?, term)
    }

    /// Counts a heartbeat that comes late because this member had no time for it. How long the one
    /// before was without an answer is the other member's business.
    fn watch_pace(&self) {
        let late = |last: Instant| last.elapsed() > LATE_INTERVALS * self.pace.interval;
        if self.last_heartbeat.is_some_and(late) {
            self.pace.metrics.server.heartbeat_send_failures.inc();
        }
    }
}

type AppendAnswer = Result<StreamAppendResult<TypeConfig>, Failed>;
type AppendAnswers<'s> = BoxStream<'s, AppendAnswer>;

/// The answers of a member that has the log up to `matched`; an error once what it lacks is given
/// up. openraft has the log keep what it sends until that is answered or has failed, and a disk
/// that stands still does neither.
fn unless_given_up<'s>(
    to: MemberId,
    answers: impl Stream<Item = AppendAnswer> + Send + Unpin + 's,
    matched: u64,
    given_up: watch::Receiver<u64>,
) -> AppendAnswers<'s> {
    Box::pin(stream::unfold(Some((answers, matched, given_up)), move |state| async move {
        let (mut answers, mut matched, mut given_up) = state?;
        loop {
            let index = *given_up.borrow_and_update();
            if index > matched {
                tracing::warn!(%to, matched, "purging WAL entries that a slow follower still needs");
                let why = format!("entry {index} is being purged from the WAL");
                return Some((Err(RPCError::Network(NetworkError::from_string(why))), None));
            }
            tokio::select! {
                biased;
                answer = answers.next() => {
                    let answer = answer?;
                    if let Ok(Ok(Some(at))) = &answer {
                        matched = matched.max(at.index);
                    }
                    return Some((answer, Some((answers, matched, given_up))));
                }
                Ok(()) = given_up.changed() => {}
            }
        }
    }))
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotDir;

    /// Not used by openraft once [`stream_append`](Self::stream_append) is there.
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, Failed> {
        let last = rpc.entries.last().map(|entry| entry.log_id).or(rpc.prev_log_id);
        let mut answers = self.stream_append(Box::pin(stream::iter([rpc])), option).await?;
        match answers.next().await {
            None => Err(RPCError::Network(NetworkError::from_string("the stream ended"))),
            Some(answer) => Ok(match answer? {
                Ok(matched) if matched == last => AppendEntriesResponse::Success,
                Ok(matched) => AppendEntriesResponse::PartialSuccess(matched),
                Err(StreamAppendError::Conflict(_)) => AppendEntriesResponse::Conflict,
                Err(StreamAppendError::HigherVote(vote)) => AppendEntriesResponse::HigherVote(vote),
            }),
        }
    }

    /// Many appends are under way at once: requests are encoded and sent as the connection takes
    /// them, answers come back in their order. The first request is taken before the connection is
    /// tried, because taking it is where openraft waits after a failure.
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendAnswers<'s>, Failed>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            let Some(request) = input.next().await else {
                return Ok(Box::pin(stream::empty()) as AppendAnswers<'s>);
            };
            if self.heartbeats {
                let answer = self.heartbeat(request, option).await?;
                return Ok(Box::pin(stream::iter([Ok(answer)])) as AppendAnswers<'s>);
            }
            let matched = request.prev_log_id.map_or(0, |at| at.index);
            let term = request.vote.leader_id().term;
            let requests = stream::iter([request]).chain(input).map(wire::encode_append);
            let answers = self.transport.append(self.to, Box::pin(requests)).await;
            let answers = answers
                .map_err(failed)?
                .map(move |answer| decode_answer(answer.map_err(failed)?, term));
            Ok(unless_given_up(self.to, answers, matched, self.outgoing.given_up()))
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Failed> {
        self.ask_for_vote(&rpc, option).await
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, Failed> {
        let answer = self.call(Call::TransferLeader, wire::encode_transfer(&req), option).await?;
        wire::decode_transfer_answer(answer).map_err(odd)
    }

    /// The description says how far the snapshot goes at least; what travels is newer.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        described: SnapshotOf<TypeConfig, SnapshotDir>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let index = described.meta.last_log_id.map_or(0, |last| last.index);
        let sending = self.outgoing.send(&*self.transport, self.to, vote, index);
        let sent = tokio::select! {
            sent = sending => sent,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        sent.map(SnapshotResponse::new).map_err(|error| {
            tracing::warn!(to = %self.to, %error, "snapshot transfer failed");
            StreamingError::Unreachable(Unreachable::new(&error))
        })
    }
}
