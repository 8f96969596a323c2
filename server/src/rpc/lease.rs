//! The Lease service.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb as pb;
use keelson_store::auth::{Caller, Need};
use keelson_store::command::{Command, LeaseGrant, LeaseRevoke};
use keelson_store::response::Response as Stored;
use keelson_store::types::LeaseId;
use pb::lease_server::Lease;
use tonic::{Request, Response, Status, Streaming};

use super::door::{Shown, caller_of, permit};
use super::errors;
use super::kv::{KvService, blocking};
use super::places::Places;
use crate::lease::{LeaseIds, Lessor, TTL_MAX, TimeLeft};

/// Keys or leases that are read at a time.
const READ_SLICE: usize = 10_000;

/// Ids that are tried for a lease whose client leaves the choice to the server: a second one is
/// needed about never.
const TRIES: usize = 5;

/// What the service is made of beside what KV is.
#[derive(Clone, Debug)]
pub struct LeaseRoom {
    /// Knows the time of leases.
    pub lessor: Arc<Lessor>,
    /// Chooses ids.
    pub ids: Arc<LeaseIds>,
    /// What a TTL is raised to, in seconds.
    pub ttl_min: i64,
    /// The election timeout.
    pub election_timeout: Duration,
    /// Where in queues calls of this member stand, by their leases.
    pub(crate) places: Arc<Places>,
}

/// The Lease service of one runtime.
#[derive(Clone, Debug)]
pub(super) struct LeaseService {
    pub(super) kv: KvService,
    pub(super) room: LeaseRoom,
}

type NoAnswers = stream::Empty<Result<pb::LeaseKeepAliveResponse, Status>>;

impl LeaseService {
    async fn grant(
        &self,
        id: LeaseId,
        ttl: i64,
        caller: &Caller,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        let grant = Command::LeaseGrant(LeaseGrant { id, ttl });
        let (stored, term) = self.kv.propose(grant, caller).await?;
        let Stored::LeaseGrant(response) = stored else { unreachable!("a grant answers as one") };
        Ok(Some(self.kv.header_at(response.revision, term)))
    }

    /// Grants under an id that nobody has.
    pub(super) async fn grant_any(
        &self,
        ttl: i64,
        caller: &Caller,
    ) -> Result<(LeaseId, Option<pb::ResponseHeader>), Status> {
        let mut refused = Etcd::LeaseExist.status();
        for _ in 0..TRIES {
            let id = LeaseId(self.room.ids.next());
            match self.grant(id, ttl, caller).await {
                Ok(header) => return Ok((id, header)),
                Err(status) if status.message() == refused.message() => refused = status,
                Err(status) => return Err(status),
            }
        }
        Err(refused)
    }

    pub(super) async fn time_left(&self, id: LeaseId) -> Result<Option<TimeLeft>, Status> {
        let told = self.room.lessor.ask(&[id], false).await.pop().expect("one answer");
        told.map_err(errors::not_asked)
    }

    /// The keys that hang on a lease, as the store has them once it holds all that was committed.
    async fn keys(&self, id: LeaseId, caller: &Caller) -> Result<Vec<Bytes>, Status> {
        self.kv.barrier.pass().await.map_err(errors::not_current)?;
        let view = self.kv.store.view();
        permit(&view, caller, Need::ReadLease(id))?;
        blocking(move || {
            let mut keys: Vec<Bytes> = Vec::new();
            loop {
                let after = keys.last().cloned();
                let slice = view
                    .lease_keys(id, after.as_deref(), READ_SLICE)
                    .map_err(|error| errors::not_read(&error.into()))?;
                if slice.is_empty() {
                    return Ok(keys);
                }
                keys.extend(slice);
            }
        })
        .await
    }

    /// How many of these leases may be renewed, up to the first that may not, and why that one may
    /// not. Whoever renews a lease keeps its keys alive, and must be one who may write them. A stream
    /// may outlive what its first request showed, so it is asked each time.
    pub(super) async fn permit_renewals(
        &self,
        shown: &Shown,
        ids: &[LeaseId],
    ) -> (usize, Option<Status>) {
        let caller = match self.kv.door.caller(shown).await {
            Ok(caller) => caller,
            Err(status) => return (0, Some(status)),
        };
        let view = self.kv.store.view();
        let refused = |id: &LeaseId| permit(&view, &caller, Need::WriteLease(*id)).err();
        let refusal = ids.iter().enumerate().find_map(|(at, id)| Some((at, refused(id)?)));
        refusal.map_or((ids.len(), None), |(at, status)| (at, Some(status)))
    }
}

#[tonic::async_trait]
impl Lease for LeaseService {
    type LeaseKeepAliveStream = NoAnswers;

    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        let caller = caller_of(&request);
        let pb::LeaseGrantRequest { ttl, id } = request.into_inner();
        if ttl > TTL_MAX {
            return Err(Etcd::LeaseTTLTooLarge.status());
        }
        let ttl = ttl.max(self.room.ttl_min);
        let (id, header) = match id {
            0 => self.grant_any(ttl, &caller).await?,
            id => (LeaseId(id), self.grant(LeaseId(id), ttl, &caller).await?),
        };
        let error = String::new();
        Ok(Response::new(pb::LeaseGrantResponse { header, id: id.0, ttl, error }))
    }

    async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        let revoke = LeaseRevoke { id: LeaseId(request.get_ref().id), expiry: None };
        let (revoke, caller) = (Command::LeaseRevoke(revoke), caller_of(&request));
        let (stored, term) = self.kv.propose(revoke, &caller).await?;
        let Stored::LeaseRevoke(response) = stored else { unreachable!("so does a revocation") };
        let header = Some(self.kv.header_at(response.revision, term));
        Ok(Response::new(pb::LeaseRevokeResponse { header }))
    }

    /// The router answers it, see [`keep_alive`](super::keep_alive).
    async fn lease_keep_alive(
        &self,
        _request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<NoAnswers>, Status> {
        Err(Status::unimplemented("internal error: keep-alive routed to the wrong handler"))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let caller = caller_of(&request);
        permit(&self.kv.store.view(), &caller, Need::User)?;
        let pb::LeaseTimeToLiveRequest { id, keys } = request.into_inner();
        let left = self.time_left(LeaseId(id)).await?;
        let keys = match left {
            Some(_) if keys => self.keys(LeaseId(id), &caller).await?,
            Some(_) | None => Vec::new(),
        };
        let (ttl, granted_ttl) = left.map_or((-1, 0), |left| (left.seconds(), left.granted));
        let header = Some(self.kv.header(self.kv.store.view().revision()));
        Ok(Response::new(pb::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys }))
    }

    /// Of this member alone, as etcd's is: it answers without a leader, too.
    async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        let caller = caller_of(&request);
        let view = self.kv.store.view();
        permit(&view, &caller, Need::User)?;
        let header = Some(self.kv.header(view.revision()));
        let mut ids = blocking(move || {
            let mut ids: Vec<LeaseId> = Vec::new();
            let mut from = Some(i64::MIN);
            while let Some(first) = from {
                let slice = view
                    .leases(LeaseId(first), READ_SLICE)
                    .map_err(|error| errors::not_read(&error.into()))?;
                from = slice.last().and_then(|last| last.id.0.checked_add(1));
                for lease in slice {
                    permit(&view, &caller, Need::ReadLease(lease.id))?;
                    ids.push(lease.id);
                }
            }
            Ok(ids)
        })
        .await?;
        self.room.lessor.sort_by_deadline(&mut ids);
        let leases = ids.into_iter().map(|id| pb::LeaseStatus { id: id.0 }).collect();
        Ok(Response::new(pb::LeaseLeasesResponse { header, leases }))
    }
}
