//! Answers what other members ask.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use keelson_store::command;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{
    AppendEntriesRequest, StreamAppendError, StreamAppendResult, VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::change_wire;
use super::codec::{self, CodecError, Proposed};
use super::election::{ElectionState, rejects_candidates};
use super::handle::Raft;
use super::leadership::{Heard, Leadership};
use super::lease_desk::LeaseDesk;
use super::log_store::LogStore;
use super::read_index::{Miss, confirm};
use super::reconfigure::Reconfigurer;
use super::responder::Responder;
use super::roster::Roster;
use super::snapshot::Incoming;
use super::submit::{another_leads, taken};
use super::terms;
use super::types::{Batch, ClientWriteResult, ClusterId, LogId, MemberId, TypeConfig, Vote};
use super::wire::{self, Taken};
use crate::integrity::{Desk, Integrity};
use crate::peer::{Answers, Call, Envelope, PeerHandler, Refusal, Refused, Requests};

/// Refusals that are remembered as logged; beyond, the log has said enough.
const LOGGED_MAX: usize = 256;

/// What answers other members; one for the process.
pub(crate) struct Inbound {
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) cluster: ClusterId,
    pub(crate) own: MemberId,
    pub(crate) roster: Arc<Roster>,
    pub(crate) heard: Arc<Heard>,
    pub(crate) election_timeout: Duration,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) reconfigurer: Arc<Reconfigurer>,
    pub(crate) incoming: Arc<Incoming>,
    pub(crate) leases: Arc<dyn LeaseDesk>,
    pub(crate) integrity: Arc<Integrity>,
    pub(crate) desk: Arc<Desk>,
    /// Refusals that have been logged once.
    pub(crate) logged: Mutex<BTreeSet<(u64, u64, Refusal)>>,
}

/// What a leader sends.
struct Appends {
    requests: Requests,
    /// Of the last request, what the log had no room for yet.
    rest: Option<AppendEntriesRequest<TypeConfig>>,
}

fn malformed(error: CodecError) -> Refused {
    Refused::new(Refusal::Malformed, error.to_string())
}

fn stopping(what: &impl std::fmt::Display) -> Refused {
    Refused::new(Refusal::Unavailable, what.to_string())
}

impl Inbound {
    fn check(&self, envelope: &Envelope) -> Result<(), Refused> {
        let Envelope { cluster, from, to } = *envelope;
        if cluster != self.cluster {
            let own = self.cluster;
            let text = format!(
                "member {from} belongs to cluster {cluster}, this member to cluster {own}: their \
                 --initial-cluster or --initial-cluster-token differ, or they were not restored from the \
                 same backup with the same flags"
            );
            return Err(Refused::new(Refusal::ForeignCluster, text));
        }
        if to != self.own {
            let own = self.own;
            let text = format!("member {from} addressed member {to}, but reached member {own}");
            return Err(Refused::new(Refusal::WrongTarget, text));
        }
        if self.is_alone() && !self.is_member(from) {
            // It has been alone by its log, if not yet by what it has applied: nobody can have
            // become a member, let alone the leader, without it.
            let text = format!("member {from} is not a member of this single-node cluster");
            let why =
                if self.roster.was_removed(from) { Refusal::Removed } else { Refusal::Unknown };
            return Err(Refused::new(why, text));
        }
        if self.roster.was_removed(from) {
            let text = format!("member {from} has been permanently removed from the cluster");
            return Err(Refused::new(Refusal::Removed, text));
        }
        Ok(())
    }

    /// A refusal is logged when it first happens, not each time.
    fn log_once(&self, envelope: &Envelope, refused: &Refused) {
        let mut logged = self.logged.lock();
        let row = (envelope.cluster.0, envelope.from.0, refused.why);
        if logged.len() < LOGGED_MAX && logged.insert(row) {
            tracing::warn!(
                from = %envelope.from,
                cluster = %envelope.cluster,
                why = %refused.why,
                text = refused.text,
                "rejecting messages from a peer"
            );
        }
    }

    /// Whether this is the only member.
    fn is_alone(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let mut members = metrics.membership_config.nodes().map(|(id, _)| *id);
        members.next() == Some(self.own) && members.next().is_none()
    }

    fn is_member(&self, id: MemberId) -> bool {
        let metrics = self.raft.server_metrics();
        metrics.borrow_watched().membership_config.get_node(&id).is_some()
    }

    /// Refuses who is not a member.
    fn known(&self, from: MemberId) -> Result<(), Refused> {
        if self.is_member(from) {
            return Ok(());
        }
        let text = format!("member {from} is not a member of this cluster");
        let refused = Refused::new(Refusal::Unknown, text);
        self.log_once(&Envelope { cluster: self.cluster, from, to: self.own }, &refused);
        Err(refused)
    }

    /// A candidate that this member does not know may have been added by an entry that is still to
    /// come here; then its log goes beyond this one. If it does not, there is no such entry.
    fn known_candidate(
        &self,
        from: MemberId,
        request: &VoteRequest<TypeConfig>,
    ) -> Result<(), Refused> {
        let last = self.log.last();
        if request.last_log_id > last { Ok(()) } else { self.known(from) }
    }

    /// Refuses a vote that would leave too few terms.
    fn believe(&self, from: MemberId, vote: &Vote) -> Result<(), Refused> {
        let known = self.raft.metrics().borrow_watched().current_term;
        terms::check(vote, known).map_err(|leap| {
            let refused = Refused::new(Refusal::Malformed, leap.to_string());
            self.log_once(&Envelope { cluster: self.cluster, from, to: self.own }, &refused);
            refused
        })
    }

    /// A current leader has every entry that this member has applied. If it names a later term at such an
    /// index, a majority has lost its data or was started from old copies. Following it would mix
    /// two histories, or replace the only copy of the old one.
    fn check_history(
        &self,
        from: MemberId,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<(), Refused> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let is_current = request.vote.leader_id().term >= metrics.current_term;
        let Some(applied) = metrics.last_applied.filter(|_| is_current) else { return Ok(()) };
        let entries = request.entries.iter().map(|entry| entry.log_id);
        let mut named = entries.chain(request.prev_log_id).chain(request.leader_commit);
        let Some(other) = named.find(|id| id.index <= applied.index && *id > applied) else {
            return Ok(());
        };
        let reason = format!(
            "leader {from} has another history (entry {other}, but member {} has applied {applied}): \
             the other members were wiped, restored or started from old copies; keep this data \
             directory if you need the old data, then remove the member and add it again",
            self.own
        );
        self.roster.diverge(reason.clone());
        Err(Refused::new(Refusal::ForeignCluster, reason))
    }

    /// The leader lives. The answer does not wait for entries that are on their way to the disk:
    /// it says that this member follows, not what it holds. Raft itself is asked, so that a vote
    /// given to somebody else meanwhile is seen.
    async fn heartbeat(&self, from: MemberId, body: Bytes) -> Result<Bytes, Refused> {
        let (request, forsaken) = wire::decode_heartbeat(body).map_err(malformed)?;
        let (vote, prev) = (request.vote, request.prev_log_id);
        self.believe(from, &vote)?;
        self.check_history(from, &request)?;
        let slow = self.follow(request);
        let answer = tokio::select! {
            biased;
            followed = self.followed(vote, prev) => match followed {
                Some(answer) => answer,
                None => return Err(stopping(&"raft has stopped")),
            },
            answer = slow => answer?,
        };
        if answer.is_ok() {
            self.heard.note_heartbeat(from, forsaken);
        }
        Ok(wire::encode_append_answer(&answer))
    }

    /// Hands a heartbeat to Raft at once, and answers once what was appended before is durable.
    fn follow(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> impl Future<Output = Result<StreamAppendResult<TypeConfig>, Refused>> + use<> {
        let raft = self.raft.clone();
        let following = tokio::spawn(async move {
            let mut answers = Box::pin(raft.stream_append(stream::iter([request])));
            answers.next().await
        });
        async move {
            match following.await {
                Ok(Some(Ok(answer))) => Ok(answer),
                Ok(Some(Err(fatal))) => Err(stopping(&fatal)),
                Ok(None) | Err(_) => Err(stopping(&"raft has stopped")),
            }
        }
    }

    /// What can be said of a heartbeat without the disk: pending where that is not enough.
    async fn followed(
        &self,
        vote: Vote,
        prev: Option<LogId>,
    ) -> Option<StreamAppendResult<TypeConfig>> {
        // `with_raft_state` logs an error where nobody waits for it any more, and nobody does when the
        // answer that needs the disk is first.
        let (tell, told) = oneshot::channel();
        let asking = self.raft.external_request(move |state| {
            let _is_wanted: bool = tell.send(*state.vote_ref()).is_ok();
        });
        asking.await.ok()?;
        let known = told.await.ok()?;
        if known == vote && prev.is_none_or(|prev| self.log.holds(&prev)) {
            return Some(Ok(prev));
        }
        if known > vote {
            return Some(Err(StreamAppendError::HigherVote(known)));
        }
        std::future::pending().await
    }

    fn candidate(&self, from: MemberId, body: Bytes) -> Result<VoteRequest<TypeConfig>, Refused> {
        let request = wire::decode_vote_request(body).map_err(malformed)?;
        self.known_candidate(from, &request)?;
        self.believe(from, &request.vote)?;
        Ok(request)
    }

    async fn pre_vote(&self, from: MemberId, body: Bytes) -> Result<Bytes, Refused> {
        let request = self.candidate(from, body)?;
        let state = ElectionState::read(&self.raft, self.own).await;
        let vote = state.ok_or_else(|| stopping(&"raft has stopped"))?.vote;
        let last = self.log.last();
        let granted = request.vote >= vote
            && request.last_log_id >= last
            && !rejects_candidates(&self.heard, self.election_timeout);
        Ok(wire::encode_vote_answer(&VoteResponse::new(vote, last, granted)))
    }

    async fn vote(&self, from: MemberId, body: Bytes) -> Result<Bytes, Refused> {
        let mut request = self.candidate(from, body)?;
        // The flag's only effect is that openraft ignores its own leader lease, which is longer than
        // ours and is renewed even by a leader that has no quorum.
        request.leadership_transfer |= !rejects_candidates(&self.heard, self.election_timeout);
        let answer = self.raft.vote(request).await.map_err(|error| stopping(&error))?;
        if answer.vote_granted {
            self.heard.reset_election_timer();
            let term = answer.vote.leader_id().term;
            tracing::info!(candidate = %from, term, "voted in a leader election");
        }
        Ok(wire::encode_vote_answer(&answer))
    }

    async fn transfer(&self, body: Bytes) -> Result<Bytes, Refused> {
        let request = wire::decode_transfer(body).map_err(malformed)?;
        if self.integrity.is_quarantined() {
            return Err(stopping(&"this member is quarantined and cannot become leader"));
        }
        let answer = self.raft.handle_transfer_leader(request).await;
        Ok(wire::encode_transfer_answer(&answer.map_err(|error| stopping(&error))?))
    }

    async fn read_index(&self, from: MemberId, body: Bytes) -> Result<Bytes, Refused> {
        let id = wire::decode_read(body).map_err(malformed)?;
        self.known(from)?;
        match confirm(&self.raft).await {
            Ok(at) => Ok(wire::encode_read_answer(id, Some(&at))),
            Err(Miss::Again | Miss::Quarantined) => Ok(wire::encode_read_answer(id, None)),
            Err(Miss::Stopped) => Err(stopping(&"raft has stopped")),
        }
    }

    /// Appends a batch of another member's clients. It is looked at first: an entry that cannot be
    /// read would stop every member for good. Nothing is refused once Raft has the batch.
    async fn propose(&self, from: MemberId, batch: Bytes) -> Result<Bytes, Refused> {
        self.known(from)?;
        if !self.log.wal.fits_segment(batch.len()) {
            let text = "the proposal exceeds the leader's WAL segment size: give all members the same \
                        --max-request-bytes and --keelson-wal-segment-bytes";
            return Err(Refused::new(Refusal::Malformed, text));
        }
        let batch = Batch(batch);
        let Proposed { id, commands, .. } = codec::decode_proposal(&batch).map_err(malformed)?;
        if id.is_none_or(|id| id.member != from) {
            return Err(malformed(CodecError::Malformed { what: "proposal" }));
        }
        command::codec::decode(&commands)
            .map_err(|error| Refused::new(Refusal::Malformed, error.to_string()))?;
        let mut leadership = self.leadership.clone();
        let turn = tokio::select! {
            biased;
            turn = self.log.invite(&self.raft, &batch) => turn,
            // Whoever leads now may have room.
            () = another_leads(&mut leadership, self.own) => None,
        };
        let Some(turn) = turn else { return Ok(Taken::NotAppended.encode()) };
        let (done, result) = oneshot::channel();
        let on_complete = Responder::new(move |result: ClientWriteResult| {
            // Whoever forwarded it may have given up waiting.
            let _heard: bool = done.send(taken(&result)).is_ok();
        });
        let handed_over = self.raft.client_write_ff(batch, Some(on_complete)).await;
        drop(turn);
        let taken = match handed_over {
            Ok(()) => result.await.unwrap_or(Taken::Unknown),
            Err(_) => Taken::NotAppended,
        };
        Ok(taken.encode())
    }

    /// The next thing that a leader sends, as far as the log has room for it. Nothing follows entries that
    /// it has none for: the leader sends those again after a pause.
    async fn next_append(
        &self,
        from: MemberId,
        appends: &mut Appends,
    ) -> Option<AppendEntriesRequest<TypeConfig>> {
        let mut request = match appends.rest.take() {
            Some(rest) => rest,
            None => match wire::decode_append(appends.requests.next().await?) {
                Ok(request) => request,
                Err(error) => {
                    tracing::error!(%error, %from, "cannot decode entries from the leader");
                    return None;
                }
            },
        };
        self.believe(from, &request.vote).ok()?;
        self.check_history(from, &request).ok()?;
        let entries = self.log.cut_to_room(&self.raft, &mut request.entries).await;
        if !entries.is_empty() {
            let prev_log_id = Some(request.entries.last()?.log_id);
            let (vote, leader_commit) = (request.vote, request.leader_commit);
            appends.rest = Some(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit });
        }
        Some(request)
    }

    async fn reconfigure(&self, from: MemberId, body: Bytes) -> Result<Bytes, Refused> {
        let (change, again) = change_wire::decode_change(body).map_err(malformed)?;
        self.known(from)?;
        Ok(change_wire::encode_answer(&self.reconfigurer.asked(&change, again).await))
    }

    async fn lease(&self, from: MemberId, body: Bytes) -> Result<Bytes, Refused> {
        self.known(from)?;
        let answered = Arc::clone(&self.leases).answer(body).await;
        answered.ok_or_else(|| malformed(CodecError::Malformed { what: "lease requests" }))
    }

    async fn integrity(&self, from: MemberId, body: Bytes) -> Result<Bytes, Refused> {
        self.known(from)?;
        Arc::clone(&self.desk).answer(from, body).await
    }

    async fn answer(&self, from: MemberId, call: Call, body: Bytes) -> Result<Bytes, Refused> {
        match call {
            Call::Heartbeat => self.heartbeat(from, body).await,
            Call::Vote => self.vote(from, body).await,
            Call::PreVote => self.pre_vote(from, body).await,
            Call::TransferLeader => self.transfer(body).await,
            Call::ReadIndex => self.read_index(from, body).await,
            Call::Propose => self.propose(from, body).await,
            Call::Reconfigure => self.reconfigure(from, body).await,
            Call::Lease => self.lease(from, body).await,
            Call::Integrity => self.integrity(from, body).await,
        }
    }
}

/// Cheap to clone; what the listener holds.
#[derive(Clone)]
pub(crate) struct InboundHandle(pub(crate) Arc<Inbound>);

impl PeerHandler for InboundHandle {
    fn admit(&self, envelope: &Envelope) -> Result<(), Refused> {
        self.0.check(envelope).inspect_err(|refused| self.0.log_once(envelope, refused))
    }

    fn call(
        &self,
        from: MemberId,
        call: Call,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Refused>> {
        let this = Arc::clone(&self.0);
        Box::pin(async move { this.answer(from, call, body).await })
    }

    /// A leader has been voted for by a quorum, which only a member can be, even one that this
    /// member has not heard of yet: appends are taken from whoever leads.
    fn append(&self, from: MemberId, requests: Requests) -> Answers<Refused> {
        let this = Arc::clone(&self.0);
        let appends = Appends { requests, rest: None };
        let requests = stream::unfold(appends, move |mut appends| {
            let this = Arc::clone(&this);
            async move {
                let request = this.next_append(from, &mut appends).await?;
                Some((request, appends))
            }
        });
        let this = Arc::clone(&self.0);
        let answers = self.0.raft.stream_append(requests).map(move |answer| match answer {
            Ok(answer) => {
                if answer.is_ok() {
                    this.heard.note(from);
                }
                Ok(wire::encode_append_answer(&answer))
            }
            Err(fatal) => Err(stopping(&fatal)),
        });
        Box::pin(answers)
    }

    fn snapshot(&self, from: MemberId, requests: Requests) -> Answers<Refused> {
        let Inbound { raft, incoming, .. } = &*self.0;
        Arc::clone(incoming).receive(raft.clone(), from, requests)
    }
}
