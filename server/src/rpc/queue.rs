//! The queue that locks and elections are: keys under a name, one for each lease that waits, and
//! whichever was created first is at the head. Keys are etcd's, so that clients who queue by
//! themselves, etcdctl among them, and those who ask the server wait for each other.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb as pb;
use keelson_api::etcdserverpb::watch_create_request::FilterType;
use keelson_store::View;
use keelson_store::auth::{Caller, Need};
use keelson_store::command::{
    Command, DeleteRange, KeyRange, Op, Put, Range, SortOrder, SortTarget, Txn,
};
use keelson_store::response::{Response as Stored, TxnResponse};
use keelson_store::types::{KeyValue, KeyValueRef, LeaseId, Revision};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Status};

use super::door::{Asker, Shown, caller_of, shown_by};
use super::errors;
use super::guard::{only, still};
use super::heads::Heads;
use super::joined::{Joined, as_it_is, look_at};
use super::kv::{KvService, blocking};
use super::lease::LeaseService;
use crate::watch::{Hub, Inside};

/// Seconds that a lease lives which the server makes for somebody who has none; etcd's.
pub(super) const OWN_LEASE_TTL: i64 = 60;

/// The shortest pause between two renewals of a lease that was made for somebody who waits.
const RENEWAL_PAUSE_MIN: Duration = Duration::from_millis(200);

/// What queues are made of.
#[derive(Clone)]
pub(super) struct Queues {
    pub(super) kv: KvService,
    pub(super) leases: LeaseService,
    pub(super) hub: Arc<Hub>,
    pub(super) heads: Arc<Heads>,
    /// On whose behalf.
    pub(super) caller: Caller,
    /// What it is known by.
    shown: Shown,
}

/// A place in a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) key: Bytes,
    /// Its key's create revision, which orders the queue.
    pub(super) revision: Revision,
    pub(super) lease: LeaseId,
}

/// What came of waiting.
pub(super) enum Turn {
    /// The place is at the head.
    Come(pb::ResponseHeader),
    /// The place is gone, with its lease.
    Lost,
    /// The wait has lasted as long as it may.
    Overdue,
}

/// The interval of all places under a name.
pub(super) fn places(name: &[u8]) -> KeyRange {
    let with = |last: u8| Bytes::from([name, &[last]].concat());
    KeyRange { key: with(b'/'), end: with(b'/' + 1) }
}

/// The name that a place stands under whose key [`key_of`] has made.
pub(super) fn name_of(key: &[u8]) -> &[u8] {
    let slash = key.iter().rposition(|byte| *byte == b'/').expect("one stands before the lease");
    &key[..slash]
}

fn key_of(name: &[u8], lease: LeaseId) -> Bytes {
    let mut key = BytesMut::with_capacity(name.len() + 17);
    key.extend_from_slice(name);
    key.put_u8(b'/');
    key.extend_from_slice(format!("{:x}", lease.0).as_bytes());
    key.freeze()
}

impl Queues {
    pub(super) fn new(kv: KvService, leases: LeaseService, hub: Arc<Hub>) -> Self {
        let (caller, shown) = (Caller::Anonymous, Shown::default());
        Self { kv, leases, hub, heads: Arc::default(), caller, shown }
    }

    /// The same on behalf of whoever asks.
    pub(super) fn of<T>(&self, request: &Request<T>) -> Self {
        Self { caller: caller_of(request), shown: shown_by(request), ..self.clone() }
    }

    /// A current view, for one who may see the queue.
    pub(super) async fn view(&self, name: &[u8]) -> Result<Arc<View>, Status> {
        let view = self.kv.view(false).await?;
        self.permit(&view, name)?;
        Ok(view)
    }

    pub(super) fn permit(&self, view: &View, name: &[u8]) -> Result<(), Status> {
        self.permit_as(view, &self.caller, name)
    }

    fn permit_as(&self, view: &View, caller: &Caller, name: &[u8]) -> Result<(), Status> {
        let KeyRange { key, end } = places(name);
        let asker = Asker { caller, ..self.asker() };
        self.kv.door.permit(view, asker, Need::Read(&key, &end))
    }

    pub(super) fn asker(&self) -> Asker<'_> {
        Asker { caller: &self.caller, shown: Some(&self.shown) }
    }

    /// Takes the lease's place under a name; for lease 0 that of a new lease with the TTL given.
    /// Without a `value` a place that is there keeps its own.
    ///
    /// It runs to its end even if nobody waits for it any more, so that it is known what there is
    /// to give back.
    pub(super) async fn join(
        &self,
        name: &[u8],
        lease: i64,
        own_ttl: i64,
        value: Option<Bytes>,
    ) -> Result<Joined, Status> {
        let (queues, name) = (self.clone(), name.to_vec());
        let joining = tokio::spawn(async move {
            if lease != 0 {
                return queues.take_place(&name, LeaseId(lease), None, value).await;
            }
            let lease = queues.leases.grant_any(own_ttl, &queues.caller).await?.0;
            let taking = Box::pin(queues.take_place(&name, lease, Some(lease), value));
            queues.while_renewing(Some(lease), taking).await
        });
        joining.await.unwrap_or_else(|_| Err(Etcd::Stopped.status()))
    }

    /// `made` is the lease if it was made for this place, and is to go with it.
    async fn take_place(
        &self,
        name: &[u8],
        lease: LeaseId,
        made: Option<LeaseId>,
        value: Option<Bytes>,
    ) -> Result<Joined, Status> {
        let key = key_of(name, lease);
        let place = Place { key: key.clone(), revision: Revision(0), lease };
        let mut joined = Joined::begin(self.clone(), place, made);
        let look = look_at(key.clone());
        let new = value.clone().unwrap_or_default();
        let put = Put { key: key.clone(), value: new, lease, ..Put::default() };
        // Written in any case: the place is that of whoever came last.
        let mut txn = Txn { success: vec![look.clone(), Op::Put(put)], ..Txn::default() };
        if value.is_none() {
            txn.compare = vec![still(key.clone(), Revision(0))];
            txn.failure = vec![look, Op::Put(as_it_is(key))];
        }
        let (late, told) = oneshot::channel();
        let txn = Command::Txn(txn);
        let (stored, _) = match self.kv.propose_and_hear(txn, &self.caller, late).await {
            Ok(answered) => answered,
            Err(status) => {
                if made.is_none() {
                    tokio::spawn(Joined::hear(self.clone(), joined.place.clone(), told));
                }
                return Err(status);
            }
        };
        let Stored::Txn(response) = stored else { unreachable!("a txn answers as a txn") };
        joined.taken(response);
        Ok(joined)
    }

    /// Waits until a place is at the head, for so long at the most.
    pub(super) async fn reach_head(
        &self,
        name: &[u8],
        joined: &mut Joined,
        limit: Option<Duration>,
    ) -> Result<Turn, Status> {
        let made = joined.made();
        self.while_renewing(made, Box::pin(self.wait_for_head(name, joined, limit))).await
    }

    /// Runs `work` while renewing the lease that the server granted for it, if there is one. Any
    /// step of `work` can wait behind a slow apply.
    async fn while_renewing<T>(&self, lease: Option<LeaseId>, work: impl Future<Output = T>) -> T {
        tokio::select! {
            biased;
            done = work => done,
            never = self.keep_alive(lease) => match never {},
        }
    }

    async fn wait_for_head(
        &self,
        name: &[u8],
        joined: &mut Joined,
        limit: Option<Duration>,
    ) -> Result<Turn, Status> {
        let until = limit.and_then(|limit| Instant::now().checked_add(limit));
        let place = joined.place.clone();
        loop {
            let view = self.kv.view(false).await?;
            self.permit_as(&view, &as_of(&view, &self.caller), name)?;
            let (ahead, written) = look(&view, name, &place).await?;
            let revision = view.revision();
            // A view pins history, and the wait below has no time limit.
            drop(view);
            let Some(written) = written else {
                joined.lost();
                return Ok(Turn::Lost);
            };
            let Some(ahead) = ahead else {
                if !joined.hold(written).await? {
                    return Ok(Turn::Lost);
                }
                self.heads.note(name, place.revision, &place.key);
                return Ok(Turn::Come(self.kv.header(revision)));
            };
            joined.waits(written);
            let change = self.change_of(ahead, place.key.clone(), revision);
            match until {
                None => change.await?,
                Some(until) => match timeout_at(until, change).await {
                    Ok(changed) => changed?,
                    Err(_) => return Ok(Turn::Overdue),
                },
            }
        }
    }

    /// Returns when the key before a place has been deleted after `revision`, or the place's own has
    /// changed, or either may have.
    pub(super) async fn change_of(
        &self,
        ahead: Bytes,
        own: Bytes,
        revision: Revision,
    ) -> Result<(), Status> {
        let mut watching = Inside::open(&self.hub);
        for (key, filters) in [(ahead, vec![FilterType::Noput.into()]), (own, Vec::new())] {
            watching.create(pb::WatchCreateRequest {
                key,
                start_revision: revision.0 + 1,
                filters,
                ..Default::default()
            });
        }
        loop {
            let told = watching.next().await?;
            if told.canceled || !told.events.is_empty() {
                return Ok(());
            }
        }
    }

    /// Renews a lease that was made for a place, as long as this is polled: nobody else knows of it before
    /// the call is answered.
    async fn keep_alive(&self, made: Option<LeaseId>) -> Infallible {
        let Some(lease) = made else { return std::future::pending().await };
        // An uncontended call ends before it needs a renewal.
        tokio::time::sleep(RENEWAL_PAUSE_MIN).await;
        loop {
            let told = self.leases.room.lessor.ask(&[lease], true).await.pop();
            let left = told.and_then(Result::ok).flatten().map_or(0, |left| left.millis);
            let pause = Duration::from_millis(u64::try_from(left / 3).unwrap_or(0));
            tokio::time::sleep(pause.max(RENEWAL_PAUSE_MIN)).await;
        }
    }

    /// Puts a value in a place that is still held; `None` if it is not.
    pub(super) async fn set(
        &self,
        place: &Place,
        value: Bytes,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        let Place { key, revision, lease } = place.clone();
        let put = Put { key: key.clone(), value, lease, ..Put::default() };
        let compare = vec![still(key, revision)];
        let txn = Txn { compare, success: vec![Op::Put(put)], failure: Vec::new() };
        let (response, header) = self.txn(txn).await?;
        Ok(response.succeeded.then_some(header))
    }

    /// Gives a place back, and tells whether it was there; whoever has the key by now keeps it.
    pub(super) async fn leave(&self, place: &Place) -> Result<(pb::ResponseHeader, bool), Status> {
        let Place { key, revision, .. } = place.clone();
        let delete = DeleteRange { range: only(key.clone()), prev_kv: false };
        let compare = vec![still(key, revision)];
        let txn = Txn { compare, success: vec![Op::DeleteRange(delete)], failure: Vec::new() };
        let (response, header) = self.txn(txn).await?;
        Ok((header, response.succeeded))
    }

    /// Who is at the head, as of now.
    pub(super) async fn head(
        &self,
        name: &[u8],
    ) -> Result<(pb::ResponseHeader, Option<KeyValue>), Status> {
        let view = self.view(name).await?;
        let header = self.kv.header(view.revision());
        let range = Range {
            range: places(name),
            sort_target: SortTarget::Create,
            sort_order: SortOrder::Ascend,
            limit: 1,
            ..Range::default()
        };
        let head = blocking(move || Ok(rows(&view, &range)?.into_iter().next())).await?;
        Ok((header, head))
    }

    async fn txn(&self, txn: Txn) -> Result<(TxnResponse, pb::ResponseHeader), Status> {
        let (stored, term) = self.kv.propose(Command::Txn(txn), &self.caller).await?;
        let Stored::Txn(response) = stored else { unreachable!("a txn answers as a txn") };
        let header = self.kv.header_at(response.revision, term);
        Ok((response, header))
    }

    /// The same on behalf of the node, about a place that it has taken for somebody.
    pub(super) async fn own_txn(&self, txn: Txn) -> Result<TxnResponse, Status> {
        let (stored, _) = self.kv.propose_own(Command::Txn(txn)).await?;
        let Stored::Txn(response) = stored else { unreachable!("a txn answers as a txn") };
        Ok(response)
    }
}

/// Who has waited, as of now. It showed who it is when it came: its token may have ended since, and
/// other users may have changed. What it may is asked anew.
fn as_of(view: &View, caller: &Caller) -> Caller {
    match caller {
        Caller::User { name, .. } => {
            Caller::User { name: name.clone(), revision: view.auth().revision() }
        }
        Caller::Anonymous | Caller::Node => caller.clone(),
    }
}

/// The place right before this one, and when this one was last written, if it is there.
pub(super) async fn look(
    view: &Arc<View>,
    name: &[u8],
    place: &Place,
) -> Result<(Option<Bytes>, Option<Revision>), Status> {
    let (view, place, before) = (Arc::clone(view), place.clone(), before(name, place));
    blocking(move || {
        let own = view.get(&place.key).map_err(|error| errors::not_read(&error.into()))?;
        let own = own.filter(|kv| kv.create_revision == place.revision);
        let before = rows(&view, &before)?.into_iter().next();
        Ok((before.map(|kv| kv.key), own.map(|kv| kv.mod_revision)))
    })
    .await
}

/// Whether there was a place before this one at a revision.
pub(super) async fn waited_at(
    view: &Arc<View>,
    name: &[u8],
    place: &Place,
    revision: Revision,
) -> Result<bool, Status> {
    let (view, before) = (Arc::clone(view), Range { revision, ..before(name, place) });
    blocking(move || Ok(!rows(&view, &before)?.is_empty())).await
}

/// The place right before this one.
fn before(name: &[u8], place: &Place) -> Range {
    Range {
        range: places(name),
        max_create_revision: Revision(place.revision.0 - 1),
        sort_target: SortTarget::Create,
        sort_order: SortOrder::Descend,
        limit: 1,
        ..Range::default()
    }
}

/// What a range finds.
pub(super) fn rows(view: &View, range: &Range) -> Result<Vec<KeyValue>, Status> {
    let mut rows = Vec::new();
    let sink = &mut |row: KeyValueRef<'_>| {
        rows.push(row.to_owned());
        ControlFlow::Continue(())
    };
    view.range(range, sink).map_err(|error| errors::not_read(&error))?;
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::test_store::view_after;

    /// Whoever stood there would think that it has come to the head, before one who came earlier.
    #[tokio::test(flavor = "current_thread")]
    async fn a_key_that_was_made_anew_is_not_the_place_that_it_was() {
        let put = |key: &'static str| Command::Put(Put { key: key.into(), ..Put::default() });
        let range = only("lock/b".into());
        let delete = Command::DeleteRange(DeleteRange { range, prev_kv: false });
        let view = view_after(&[vec![put("lock/b"), put("lock/c"), delete, put("lock/b")]]);
        let place = |revision| Place {
            key: "lock/b".into(),
            revision: Revision(revision),
            lease: LeaseId(11),
        };
        assert_eq!(look(&view, b"lock", &place(2)).await.unwrap(), (None, None));
        // The one before it is gone by now.
        let waited =
            async |place, at| waited_at(&view, b"lock", &place, Revision(at)).await.unwrap();
        assert!(waited(place(3), 3).await && !waited(place(3), 4).await);
        let (ahead, written) = look(&view, b"lock", &place(5)).await.unwrap();
        assert_eq!((ahead.as_deref(), written), (Some(&b"lock/c"[..]), Some(Revision(5))));
    }
}
