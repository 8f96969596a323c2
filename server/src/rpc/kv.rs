//! The KV service: what a store lives by.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use http::Response;
use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb as pb;
use keelson_store::auth::{Caller, Need, command_needs, txn_needs};
use keelson_store::command::{Command, Compact, Range, SortTarget, Txn, codec};
use keelson_store::response::{Outcome, Response as Stored, TxnResponse};
use keelson_store::types::Revision;
use keelson_store::{Store, View, validate};
use tokio::sync::watch;
use tonic::Status;

use super::body::{self, Message, ResponseBody};
use super::door::{Asker, Door, permit};
use super::effects::{adds_data, operation_count, reads_only, reads_serializably, tells};
use super::{check, convert, errors, large, rows, stream, trace};
use crate::node::{Identity, for_client};
use crate::raft::{BarrierError, Late, Proposal, ProposeError, Proposer, RaftHandle, ReadBarrier};
use crate::transport::{Origin, Room, Untaken};
use crate::upkeep::Space;

/// Limits of the KV service.
#[derive(Clone, Copy, Debug)]
pub struct KvLimits {
    /// Compares or operations in one list of a txn.
    pub txn_ops_max: usize,
    /// Largest request that goes into the log.
    pub request_bytes_max: usize,
}

/// Reads that look at no more rows than this are answered on the runtime's own thread; larger ones
/// go to another one, so that they hold up no other connection. A thousand rows take about as long as
/// ten small requests.
const INLINE_ROWS_MAX: u64 = 1000;

/// So do answers of up to this many bytes.
const INLINE_BYTES_MAX: usize = 512 << 10;

/// A command may exceed the request size limit by this many bytes per operation and compare. Each
/// takes a few more bytes in the Raft log than in protobuf.
const ENCODING_ALLOWANCE_BYTES: usize = 16;

/// The KV service of one runtime.
#[derive(Clone)]
pub struct KvService {
    /// Reads.
    pub store: Store,
    /// Writes.
    pub proposer: Proposer,
    /// The barrier before linearizable reads.
    pub barrier: ReadBarrier,
    /// How far old revisions have been removed.
    pub removed: watch::Receiver<Revision>,
    /// For the term of read responses.
    pub raft: RaftHandle,
    /// For response headers.
    pub identity: Arc<Identity>,
    /// Limits.
    pub limits: KvLimits,
    /// Who is who.
    pub door: Arc<Door>,
    /// How much room there is.
    pub(crate) space: Arc<Space>,
}

impl std::fmt::Debug for KvService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KvService").field("limits", &self.limits).finish_non_exhaustive()
    }
}

type Answer = Result<Response<ResponseBody>, Status>;

impl KvService {
    /// `KV.Range`.
    pub(super) async fn range(
        &self,
        request: Bytes,
        asker: Asker<'_>,
        untaken: &Arc<Untaken>,
    ) -> Answer {
        let (range, serializable) = decode_range(request)?;
        let view = self.view(serializable).await?;
        self.door.permit(&view, asker, Need::Read(&range.range.key, &range.range.end))?;
        let header = self.header(view.revision());
        if is_small(&view, &range)
            && let Some(message) = read_small(&view, &range, &header)?
            && let Some(message) = untaken.admit(message)
        {
            return Ok(body::unary(message));
        }
        Box::pin(self.large_range(view, range, serializable, asker, untaken)).await
    }

    /// A range whose answer has to find room among those that its client has not taken.
    async fn large_range(
        &self,
        view: Arc<View>,
        range: Range,
        serializable: bool,
        asker: Asker<'_>,
        untaken: &Arc<Untaken>,
    ) -> Answer {
        let (view, room) = if let Some(room) = untaken.room_now() {
            (view, room)
        } else {
            // Whoever waits with a view holds back the removal of old revisions.
            drop(view);
            let request_bytes = range.range.key.len() + range.range.end.len();
            let room = untaken.room_to_read(request_bytes).await.ok_or_else(no_room)?;
            let view = self.view(serializable).await?;
            self.door.permit(&view, asker, Need::Read(&range.range.key, &range.range.end))?;
            (view, room)
        };
        let header = self.header(view.revision());
        large::answer(view, range, header, room).await
    }

    /// `KV.RangeStream`.
    pub(super) async fn range_stream(
        &self,
        request: Bytes,
        asker: Asker<'_>,
        untaken: &Arc<Untaken>,
    ) -> Answer {
        let request_bytes = request.len();
        let (range, serializable) = decode_range(request)?;
        stream::check(&range)?;
        let room = untaken.room_to_read(request_bytes).await.ok_or_else(no_room)?;
        let view = self.view(serializable).await?;
        self.door.permit(&view, asker, Need::Read(&range.range.key, &range.range.end))?;
        let header = self.header(view.revision());
        let message_bytes = self.limits.request_bytes_max;
        Ok(body::stream(stream::start(view, range, header, message_bytes, room).await?))
    }

    /// `KV.Put`.
    pub(super) async fn put(
        &self,
        request: Bytes,
        caller: &Caller,
        untaken: &Arc<Untaken>,
    ) -> Answer {
        let bytes = self.admit(&request)?;
        let put = convert::put(decode(request)?);
        validate::put(&put).map_err(errors::invalid)?;
        let room = room_to_tell(put.prev_kv, untaken, bytes).await?;
        let (stored, term) = self.propose(Command::Put(put), caller).await?;
        let Stored::Put(response) = stored else { unreachable!("a put answers as a put") };
        let header = self.header_at(response.revision, term);
        answer(&convert::put_response(response, header), room)
    }

    /// `KV.DeleteRange`.
    pub(super) async fn delete_range(
        &self,
        request: Bytes,
        caller: &Caller,
        untaken: &Arc<Untaken>,
    ) -> Answer {
        let bytes = self.admit(&request)?;
        let delete = convert::delete_range(decode(request)?);
        validate::delete_range(&delete).map_err(errors::invalid)?;
        let room = room_to_tell(delete.prev_kv, untaken, bytes).await?;
        let (stored, term) = self.propose(Command::DeleteRange(delete), caller).await?;
        let Stored::DeleteRange(response) = stored else {
            unreachable!("a delete answers as a delete")
        };
        let header = self.header_at(response.revision, term);
        answer(&convert::delete_range_response(response, header), room)
    }

    /// `KV.Txn`.
    pub(super) async fn txn(&self, request: Bytes, asker: Asker<'_>, origin: &Origin) -> Answer {
        let (admitted, request_bytes) = (self.admit(&request), request.len());
        check::parts(&request, self.limits.txn_ops_max)?;
        let request: pb::TxnRequest = decode(request)?;
        let serializable = reads_serializably(&request);
        let txn = self.checked_txn(request)?;
        if reads_only(&txn) {
            let waiting = (&origin.untaken, request_bytes);
            return Box::pin(self.read_txn(txn, serializable, asker, waiting)).await;
        }
        let bytes = admitted?;
        let room = room_to_tell(tells(&txn), &origin.untaken_of_writes, bytes).await?;
        let (stored, term) = self.propose(Command::Txn(txn), asker.caller).await?;
        let Stored::Txn(response) = stored else { unreachable!("a txn answers as a txn") };
        let header = self.header_at(response.revision, term);
        answer(&convert::txn_response(response, header), room)
    }

    /// A txn that breaks no rule.
    pub(super) fn checked_txn(&self, request: pb::TxnRequest) -> Result<Txn, Status> {
        check::txn(&request, self.limits.txn_ops_max)?;
        let txn = convert::txn(request)?;
        validate::txn(&txn, self.limits.txn_ops_max).map_err(errors::invalid)?;
        Ok(txn)
    }

    /// Does a txn that has been checked; answers with the header, too.
    pub(super) async fn run_txn(
        &self,
        txn: Txn,
        asker: Asker<'_>,
    ) -> Result<(TxnResponse, pb::ResponseHeader), Status> {
        if reads_only(&txn) {
            let view = self.view(false).await?;
            self.permit_txn(&view, asker, &txn)?;
            let header = self.header(view.revision());
            let read = move || view.read_txn(&txn).map_err(|error| errors::not_read(&error));
            return Ok((blocking(read).await?, header));
        }
        let (stored, term) = self.propose(Command::Txn(txn), asker.caller).await?;
        let Stored::Txn(response) = stored else { unreachable!("a txn answers as a txn") };
        let header = self.header_at(response.revision, term);
        Ok((response, header))
    }

    /// A txn of nothing but ranges needs no log entry: it is a read. An answer for which there is no room
    /// is made again when there is some.
    async fn read_txn(
        &self,
        txn: Txn,
        serializable: bool,
        asker: Asker<'_>,
        (untaken, request_bytes): (&Arc<Untaken>, usize),
    ) -> Answer {
        let txn = Arc::new(txn);
        let mut room: Option<Room> = None;
        loop {
            let view = self.view(serializable).await?;
            self.permit_txn(&view, asker, &txn)?;
            let header = self.header(view.revision());
            let asked = Arc::clone(&txn);
            let message = blocking(move || {
                let response = view.read_txn(&asked).map_err(|error| errors::not_read(&error))?;
                encode(&convert::txn_response(response, header))
            })
            .await?;
            let held = match room {
                Some(room) => Some(room.hold(message)),
                None => untaken.admit(message),
            };
            match held {
                Some(message) => return Ok(body::unary(message)),
                None => {
                    let waited = untaken.room_to_read(request_bytes).await;
                    room = Some(waited.ok_or_else(no_room)?);
                }
            }
        }
    }

    fn permit_txn(&self, view: &View, asker: Asker<'_>, txn: &Txn) -> Result<(), Status> {
        self.door.permit(view, asker, Need::User)?;
        txn_needs(txn, &mut |need| self.door.permit(view, asker, need))
    }

    /// `KV.Compact`.
    pub(super) async fn compact(&self, request: Bytes, caller: &Caller) -> Answer {
        let request: pb::CompactionRequest = decode(request)?;
        let compact = Compact { revision: Revision(request.revision) };
        let (stored, term) = self.propose(Command::Compact(compact), caller).await?;
        let Stored::Compact(response) = stored else { unreachable!("so does a compaction") };
        if request.physical {
            // The sender is gone only when the node stops.
            drop(self.removed.clone().wait_for(|removed| *removed >= compact.revision).await);
        }
        let header = Some(self.header_at(response.revision, term));
        answer(&pb::CompactionResponse { header }, None)
    }

    /// A view that is current, or whatever is there if the client does not mind.
    pub(super) async fn view(&self, serializable: bool) -> Result<Arc<View>, Status> {
        if !serializable {
            if self.raft.is_learner() {
                return Err(Etcd::NotSupportedForLearner.status());
            }
            self.barrier.pass().await.map_err(errors::not_current)?;
            trace::current();
        }
        Ok(self.store.view())
    }

    /// Has a command carried out that a caller asks for, and answers with the term, too.
    pub(super) async fn propose(
        &self,
        command: Command,
        caller: &Caller,
    ) -> Result<(Stored, u64), Status> {
        self.submit(command, Some(caller), None).await
    }

    /// The same for who has to know what becomes of the command, even when it has been answered that it
    /// takes too long.
    pub(super) async fn propose_and_hear(
        &self,
        command: Command,
        caller: &Caller,
        late: Late,
    ) -> Result<(Stored, u64), Status> {
        self.submit(command, Some(caller), Some(late)).await
    }

    /// The same for what nobody asks for: the node puts right what it has done for somebody.
    pub(super) async fn propose_own(&self, command: Command) -> Result<(Stored, u64), Status> {
        self.submit(command, None, None).await
    }

    /// The only path from an RPC to the proposer. `caller` is `None` for the node's own commands.
    ///
    /// Sizes are measured here and not estimated by the services: a command can be several times
    /// larger than its request, and an entry that exceeds a WAL segment stops Raft.
    async fn submit(
        &self,
        command: Command,
        caller: Option<&Caller>,
        late: Option<Late>,
    ) -> Result<(Stored, u64), Status> {
        let bytes = self.check_size(&command)?;
        if let Some(caller) = caller {
            self.check_distance()?;
            self.check_room(&command, caller, bytes).await?;
        }
        let command = command.on_behalf_of(caller.cloned().unwrap_or(Caller::Node));
        // The caller's name counts toward the size of a batch.
        let bytes = codec::encoded_len(&command);
        self.answered(match late {
            Some(late) => self.proposer.propose_and_hear(command, bytes, late).await,
            None => self.proposer.propose(command, bytes).await,
        })
    }

    /// Returns the command's size in the Raft log, if `--max-request-bytes` allows it.
    pub(super) fn check_size(&self, command: &Command) -> Result<usize, Status> {
        let bytes = codec::encoded_len(command);
        let limit = self.limits.request_bytes_max;
        // A WAL segment holds at least twice the limit.
        let allowance = || (ENCODING_ALLOWANCE_BYTES * operation_count(command)).min(limit / 4 * 3);
        if bytes > limit && bytes - limit > allowance() {
            return Err(Etcd::RequestTooLarge.status());
        }
        Ok(bytes)
    }

    fn answered(&self, proposed: Result<Proposal, ProposeError>) -> Result<(Stored, u64), Status> {
        let proposal = proposed.map_err(|error| {
            let leader_lost = self.raft.lost_leader_during(self.proposer.timeout());
            errors::not_proposed(error, leader_lost)
        })?;
        trace::applied(proposal.phases);
        let outcome: Outcome = proposal.outcome;
        Ok((outcome.map_err(errors::rejected)?, proposal.term))
    }

    /// Refuses what would be carried out and answered too late. Nothing has been proposed by then, so
    /// that another member can be asked for the same.
    fn check_distance(&self) -> Result<(), Status> {
        if self.raft.far_behind().now() {
            return Err(errors::not_current(BarrierError::FarBehind));
        }
        Ok(())
    }

    /// Refuses what the caller may not, and what there is no room for.
    async fn check_room(
        &self,
        command: &Command,
        caller: &Caller,
        bytes: usize,
    ) -> Result<(), Status> {
        assert!(*caller != Caller::Node, "who the node is, no request says");
        self.check_rights(command, caller).await?;
        if adds_data(command) {
            self.check_alarms(command, caller).await?;
            let bytes = (bytes + KEY_OVERHEAD_BYTES) as u64;
            if !self.space.fits(bytes) {
                let admitted = Box::pin(self.space.admit_or_raise(bytes, &self.proposer)).await;
                if !admitted.map_err(|error| errors::not_proposed(error, false))? {
                    return Err(Etcd::NoSpace.status());
                }
            }
        }
        Ok(())
    }

    /// Refuses whoever may not. That is decided where the command is applied, but until then it would take
    /// room in the logs of all members, and a sync of each, whoever sends it. What hangs on a lease is
    /// looked at there alone.
    async fn check_rights(&self, command: &Command, caller: &Caller) -> Result<(), Status> {
        if command.has_empty_key() {
            return Err(Etcd::EmptyKey.status());
        }
        let may = |view: &View| {
            command_needs(command, &mut |need| {
                let on_lease = matches!(need, Need::ReadLease(_) | Need::WriteLease(_));
                permit(view, caller, if on_lease { Need::User } else { need })
            })
        };
        if may(&self.store.view()).is_ok() {
            return Ok(());
        }
        // It may be permitted by now, and this member not have heard of it.
        self.barrier.pass().await.map_err(errors::not_current)?;
        may(&self.store.view())
    }

    /// Refuses what would be refused when it is applied: until then it would take room in the logs of
    /// all members, and one of them has none.
    async fn check_alarms(&self, command: &Command, caller: &Caller) -> Result<(), Status> {
        if self.store.view().alarms().admit(command).is_ok() {
            return Ok(());
        }
        // The alarm may be over, and this member not have heard of it.
        self.barrier.pass().await.map_err(errors::not_current)?;
        let view = self.store.view();
        command_needs(command, &mut |need| permit(&view, caller, need))?;
        view.alarms().admit(command).map_err(errors::rejected)
    }

    /// The size of a request that may go into the log.
    fn admit(&self, request: &Bytes) -> Result<usize, Status> {
        if request.len() > self.limits.request_bytes_max {
            return Err(Etcd::RequestTooLarge.status());
        }
        Ok(request.len())
    }

    pub(super) fn header(&self, revision: Revision) -> pb::ResponseHeader {
        self.header_at(revision, self.raft.term())
    }

    pub(super) fn header_at(&self, revision: Revision, raft_term: u64) -> pb::ResponseHeader {
        self.identity.header(revision, raft_term)
    }
}

fn decode<M: prost::Message + Default>(request: Bytes) -> Result<M, Status> {
    M::decode(request)
        .map_err(|error| Status::internal(format!("grpc: error unmarshalling request: {error}")))
}

/// A message in its frame.
fn encode(message: &impl prost::Message) -> Result<Bytes, Status> {
    let len = message.encoded_len();
    if len > body::MESSAGE_BYTES_MAX {
        return Err(body::too_large(len));
    }
    let mut out = Message::with_capacity(len);
    message.encode_raw(out.buffer());
    out.finish()
}

/// The answer to a write, which keeps the room that it was given.
fn answer(message: &impl prost::Message, room: Option<Room>) -> Answer {
    let message = encode(message)?;
    Ok(body::unary(match room {
        Some(room) => room.hold(message),
        None => message,
    }))
}

/// Room for the answer to a write, if that tells of keys and values.
async fn room_to_tell(
    tells: bool,
    untaken: &Arc<Untaken>,
    request_bytes: usize,
) -> Result<Option<Room>, Status> {
    if !tells {
        return Ok(None);
    }
    untaken.room_to_write(request_bytes).await.map(Some).ok_or_else(no_room)
}

/// The client has not taken what it has asked for, and goes on asking with large requests.
fn no_room() -> Status {
    Etcd::RequestTooManyRequests.status()
}

fn decode_range(request: Bytes) -> Result<(Range, bool), Status> {
    let request: pb::RangeRequest = decode(request)?;
    check::range(&request)?;
    let serializable = request.serializable;
    Ok((convert::range(request)?, serializable))
}

/// Reads for a client on another thread, when it is its turn.
pub(super) async fn blocking<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    match for_client(read).await {
        Ok(result) => result,
        Err(_) => Err(Etcd::Stopped.status()),
    }
}

/// Whether a read certainly looks at few rows that live; told without looking at any.
fn is_small(view: &View, range: &Range) -> bool {
    if range.range.end.is_empty() {
        return true;
    }
    if range.revision > Revision(0) && range.revision < view.revision() {
        // What was alive then is found by walking over all that has lived since, which nobody has
        // counted; and whatever the limit, the rest is walked over to be counted. A small one pays
        // for that with its way to another thread.
        return false;
    }
    if range.count_only {
        return true;
    }
    let rows = view.rows_at_most(&range.range);
    let rows = match u64::try_from(range.limit) {
        // In key order a limit ends the walk; filters and sorts look at everything.
        Ok(limit) if limit > 0 && is_plain(range) => rows.min(limit),
        _ => rows,
    };
    rows <= INLINE_ROWS_MAX
}

/// In key order and without filters on revisions.
pub(super) fn is_plain(range: &Range) -> bool {
    let bounds = [
        range.min_mod_revision,
        range.max_mod_revision,
        range.min_create_revision,
        range.max_create_revision,
    ];
    range.sort_target == SortTarget::Key && bounds.iter().all(|bound| *bound == Revision(0))
}

/// The answer, framed, unless it turns out to be large, or hidden behind much that has died.
fn read_small(
    view: &View,
    range: &Range,
    header: &pb::ResponseHeader,
) -> Result<Option<Bytes>, Status> {
    let mut message = Message::with_capacity(512);
    rows::put_header(message.buffer(), header);
    let mut outgrown = false;
    let totals = view
        .range_in_haste(range, &mut |row| {
            rows::put_row(message.buffer(), &row);
            outgrown = message.len() > INLINE_BYTES_MAX;
            if outgrown { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })
        .map_err(|error| errors::not_read(&error))?;
    let Some(totals) = totals.filter(|_| !outgrown) else { return Ok(None) };
    rows::put_totals(message.buffer(), totals.more, totals.count);
    message.finish().map(Some)
}

/// What etcd reckons for a key beside its own bytes and its value's.
const KEY_OVERHEAD_BYTES: usize = 256;

#[cfg(test)]
mod tests {
    use keelson_store::command::{KeyRange, SortTarget};

    use super::*;
    use crate::rpc::test_store::{view_of, view_of_the_last_of};

    #[test]
    fn what_may_take_long_is_not_small() {
        let view = view_of(3000);
        let newest = view.revision();
        let of = |end: &'static str, revision, limit| Range {
            range: KeyRange { key: "0000".into(), end: end.into() },
            revision,
            limit,
            ..Range::default()
        };
        for (end, revision, limit, expected) in [
            ("", Revision(0), 0, true),
            ("", Revision(2), 0, true),
            ("0010", Revision(0), 0, true),
            ("0010", newest, 0, true),
            ("9", Revision(0), 500, true),
            ("9", Revision(0), 0, false),
            // The rest is counted, and what has died since is walked over.
            ("9", Revision(newest.0 - 1), 500, false),
            ("0010", Revision(newest.0 - 1), 0, false),
        ] {
            let range = of(end, revision, limit);
            assert_eq!(is_small(&view, &range), expected, "{range:?}");
            let count = Range { count_only: true, ..range };
            let is_past = revision > Revision(0) && revision < newest;
            assert_eq!(is_small(&view, &count), end.is_empty() || !is_past, "{count:?}");
        }
        let sorted = Range { sort_target: SortTarget::Mod, ..of("9", Revision(0), 500) };
        assert!(!is_small(&view, &sorted), "all is looked at to be sorted");
    }

    #[test]
    fn much_that_has_died_is_not_stepped_over_here() {
        let view = view_of_the_last_of(3000);
        let all = KeyRange { key: "0".into(), end: "9".into() };
        let range = Range { range: all, ..Range::default() };
        let count = Range { count_only: true, ..range.clone() };
        let is_read = |range: &Range| {
            let header = pb::ResponseHeader::default();
            read_small(&view, range, &header).unwrap().is_some()
        };
        assert!(is_small(&view, &range), "one key lives");
        assert!(!is_read(&range) && !is_read(&count));
        // Whoever steps over it notes where it lies.
        view.range(&range, &mut |_| ControlFlow::Continue(())).unwrap();
        assert!(is_read(&range) && is_read(&count));
    }
}
