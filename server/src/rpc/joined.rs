//! A place in a queue, for as long as a call may have to give it back.
//!
//! Several calls may stand in one place: whoever has given up a call and makes it again has the same
//! lease, and so the same key. Each writes the key as it comes. Those of one member share the place,
//! which is given back by the last of them to go ([`places`](super::places)). Of calls at several
//! members the place is that of who wrote last: it is given back only as long as nobody has written
//! since, so a call that goes away late, maybe on a member that was cut off, takes nothing from one that
//! was made after it.
//!
//! Nor does it take anything from a holder. A call is answered only while the last write is its
//! member's ([`Joined::hold`]), and what a call elsewhere may hold is left to its lease. What one may
//! only wait for is left to it until it would hold up others ([`linger`]).

use std::sync::Arc;
use std::time::Duration;

use keelson_api::errors::Error as Etcd;
use keelson_store::command::{
    Command, Compare, CompareResult, CompareTarget, DeleteRange, LeaseRevoke, Op, Put, Range, Txn,
};
use keelson_store::response::{OpResponse, Outcome, Response as Stored, TxnResponse};
use keelson_store::types::{LeaseId, Revision};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::Status;

use super::guard::{only, still};
use super::places::Write;
use super::queue::{Place, Queues, look, name_of, waited_at};

/// Pause before it is tried again to give a place back: nobody else will, and others wait behind it.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A place that has just been taken, or was the lease's already. Dropped, it is given back.
pub(super) struct Joined {
    queues: Queues,
    pub(super) place: Place,
    /// A lease that was made for the place, and is to go with it.
    made: Option<LeaseId>,
    /// It was answered, or is given back.
    has_gone: bool,
}

impl Joined {
    /// Before it is known what there is.
    pub(super) fn begin(queues: Queues, place: Place, made: Option<LeaseId>) -> Self {
        queues.leases.room.places.enter(&place.key);
        Self { queues, place, made, has_gone: false }
    }

    /// The key was written by a txn that [looked at it](look_at) first.
    pub(super) fn taken(&mut self, response: TxnResponse) {
        let at = response.revision;
        let before = match response.responses.into_iter().next() {
            Some(OpResponse::Range(range)) => range.kvs.into_iter().next(),
            other => unreachable!("a range answers as a range: {other:?}"),
        };
        let (created, before) =
            before.map_or((at, Revision(0)), |kv| (kv.create_revision, kv.mod_revision));
        self.place.revision = created;
        self.queues.leases.room.places.wrote(&self.place.key, Write { at, created, before });
    }

    /// Takes and gives back what was asked for by a call that has been answered with an error, if that
    /// is done after all.
    pub(super) async fn hear(queues: Queues, place: Place, late: oneshot::Receiver<Outcome>) {
        if let Ok(Ok(Stored::Txn(response))) = late.await {
            let mut joined = Self::begin(queues, place, None);
            joined.taken(response);
        }
    }

    /// The lease that was made for the place, if one was.
    pub(super) fn made(&self) -> Option<LeaseId> {
        self.made
    }

    /// Others were seen before the place, whose key was last written at `written`.
    pub(super) fn waits(&self, written: Revision) {
        self.queues.leases.room.places.waits(&self.place.key, written);
    }

    /// The place is gone already; a lease that was made for it may not be.
    pub(super) fn lost(&self) {
        self.queues.leases.room.places.lost(&self.place.key, self.place.revision);
    }

    /// Makes sure of a place that has come to the head and whose key was last written at `written`.
    /// If that was a call of another member, it may be about to give the place back, or be answered
    /// already: this one writes the key once more, and leaves the place to its lease. False if it is
    /// gone.
    pub(super) async fn hold(&mut self, written: Revision) -> Result<bool, Status> {
        let key = self.place.key.clone();
        if self.queues.leases.room.places.is_ours(&key, written) {
            return Ok(true);
        }
        let txn = Txn {
            compare: vec![still(key.clone(), self.place.revision)],
            success: vec![look_at(key.clone()), Op::Put(as_it_is(key))],
            failure: Vec::new(),
        };
        let response = self.queues.own_txn(txn).await?;
        let is_there = response.succeeded;
        if is_there {
            self.taken(response);
        } else {
            self.lost();
        }
        Ok(is_there)
    }

    /// The place is its client's now.
    pub(super) fn keep(mut self) -> Place {
        self.made = None;
        let places = &self.queues.leases.room.places;
        places.told(&self.place.key, self.place.revision);
        // Otherwise the key was made anew by a call that has gone, and that place is given back.
        self.has_gone = places.leave(&self.place.key).is_none();
        self.place.clone()
    }

    /// Gives the place back, and waits for that as long as for any request.
    pub(super) async fn give_back(mut self) {
        if let Some(leaving) = self.leave() {
            // What takes longer is done all the same.
            drop(tokio::time::timeout(self.queues.kv.proposer.timeout(), leaving).await);
        }
    }

    fn leave(&mut self) -> Option<JoinHandle<()>> {
        if std::mem::replace(&mut self.has_gone, true) {
            return None;
        }
        // Without a runtime the node is stopping.
        let runtime = tokio::runtime::Handle::try_current().ok()?;
        Some(runtime.spawn(clear_up(self.queues.clone(), self.place.clone(), self.made)))
    }
}

impl Drop for Joined {
    fn drop(&mut self) {
        drop(self.leave());
    }
}

/// What is read of a place's key before it is written.
pub(super) fn look_at(key: bytes::Bytes) -> Op {
    Op::Range(Range { range: only(key), keys_only: true, ..Range::default() })
}

/// Writes a key and changes nothing but its mod revision.
pub(super) fn as_it_is(key: bytes::Bytes) -> Put {
    Put { key, ignore_value: true, ignore_lease: true, ..Put::default() }
}

/// Ends what a call has left that goes unanswered, however long there is no leader: it would stand in the
/// way of others for as long as its client keeps the lease alive.
async fn clear_up(queues: Queues, place: Place, mut made: Option<LeaseId>) {
    let places = Arc::clone(&queues.leases.room.places);
    loop {
        let cleared = if let Some(lease) = made {
            // The place goes with it.
            let ended = end(&queues, lease).await;
            if ended.is_ok() {
                made = None;
                places.lost(&place.key, place.revision);
            }
            ended
        } else {
            let doubted = places.doubted(&place.key);
            let Some(written) = places.leave(&place.key) else {
                if let Some((revision, written)) = doubted {
                    // Of the key that is there, which a call that has failed never saw.
                    let place = Place { revision, ..place };
                    tokio::spawn(linger(queues, place, written));
                }
                return;
            };
            let deleted = delete(&queues, &place, written).await;
            deleted.map(|is_deleted| places.cleared(&place.key, written, is_deleted))
        };
        if let Err(status) = cleared {
            tracing::debug!(%status, "cannot delete an abandoned waiter key: retrying");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Sees to a place that a call has left which was the last to write its key. One at another member may stand
/// there still, or may have gone before and left the place to this one.
///
/// If others were before the place then, nobody had been told that it holds it, and nobody is before having
/// written the key once more. Whoever stands there does so when the place comes to the head, and has as long
/// for that as for any request; if nobody does, the place is given back. If nobody was before it, somebody
/// may hold it, and it is left to its lease.
async fn linger(queues: Queues, place: Place, written: Revision) -> Result<(), Status> {
    let (view, name) = (queues.kv.store.view(), name_of(&place.key));
    if !waited_at(&view, name, &place, written).await? {
        return Ok(());
    }
    // A view pins history, and the waits below have no time limit.
    drop(view);
    loop {
        // Any view will do: who is gone from before a place does not come back.
        let view = queues.kv.store.view();
        let (ahead, last) = look(&view, name, &place).await?;
        let revision = view.revision();
        drop(view);
        match ahead {
            _ if last != Some(written) => return Ok(()),
            Some(ahead) => queues.change_of(ahead, place.key.clone(), revision).await?,
            None => break,
        }
    }
    tokio::time::sleep(queues.kv.proposer.timeout()).await;
    while let Err(status) = delete(&queues, &place, written).await {
        tracing::debug!(%status, "cannot delete an abandoned waiter key: retrying");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    Ok(())
}

/// On behalf of the node, like all that is given back: whoever asked may have lost its rights, and must
/// not stand in the way of others for that.
async fn end(queues: &Queues, lease: LeaseId) -> Result<(), Status> {
    let revoke = Command::LeaseRevoke(LeaseRevoke { id: lease, expiry: None });
    match queues.kv.propose_own(revoke).await {
        Err(status) if Etcd::from_status(&status) != Some(Etcd::LeaseNotFound) => Err(status),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Deletes a place's key, and tells whether it was as it had been written then.
async fn delete(queues: &Queues, place: &Place, written: Revision) -> Result<bool, Status> {
    let (range, target) = (only(place.key.clone()), CompareTarget::Mod(written));
    let compare = Compare { range: range.clone(), result: CompareResult::Equal, target };
    let delete = Op::DeleteRange(DeleteRange { range, prev_kv: false });
    let txn = Txn { compare: vec![compare], success: vec![delete], failure: Vec::new() };
    Ok(queues.own_txn(txn).await?.succeeded)
}
