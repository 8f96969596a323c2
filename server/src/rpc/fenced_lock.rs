//! Keelson's own Lock service: what a lock needs to be safe (docs/locks.md). A token is the create
//! revision of the holder's place, so that later holders of a name have higher ones.

use std::time::Duration;

use bytes::Bytes;
use keelson_api::errors::Error as Etcd;
use keelson_api::keelson::v1::lock_server::Lock;
use keelson_api::keelson::v1::verify_request::Lock as Named;
use keelson_api::keelson::v1::{
    GuardRequest, GuardResponse, LockRequest, LockResponse, NotHeld, UnlockRequest, UnlockResponse,
    VerifyRequest, VerifyResponse,
};
use keelson_store::types::{LeaseId, Revision};
use tonic::{Request, Response, Status};

use super::claim::{Claim, Standing};
use super::convert;
use super::guard::guarded;
use super::joined::Joined;
use super::queue::{Place, Queues, Turn};
use crate::lease::TTL_MAX;

/// The Lock service of one runtime.
#[derive(Clone)]
pub(super) struct FencedLockService(pub(super) Queues);

#[tonic::async_trait]
impl Lock for FencedLockService {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let queues = self.0.of(&request);
        let LockRequest { name, lease, ttl, wait_limit_millis } = request.into_inner();
        if name.is_empty() {
            return Err(Etcd::EmptyKey.status());
        }
        let own_ttl = self.own_ttl(lease, ttl)?;
        let limit = wait_limit_millis.map(wait_limit).transpose()?;
        let mut joined = queues.join(&name, lease, own_ttl, None).await?;
        match queues.reach_head(&name, &mut joined, limit).await? {
            Turn::Come(header) => {
                let response = self.granted(joined).await?;
                Ok(Response::new(LockResponse { header: Some(header), ..response }))
            }
            Turn::Lost => Err(Etcd::SessionExpired.status()),
            Turn::Overdue => {
                joined.give_back().await;
                Err(Status::deadline_exceeded("keelson: timed out waiting for the lock"))
            }
        }
    }

    async fn guard(
        &self,
        request: Request<GuardRequest>,
    ) -> Result<Response<GuardResponse>, Status> {
        let queues = self.0.of(&request);
        let GuardRequest { key, token, txn } = request.into_inner();
        let claim = claim(key, token)?;
        let txn = txn.unwrap_or_default();
        let txn = self.0.kv.checked_txn(txn)?;
        let (key, token) = match queues.holder(&claim).await? {
            (Standing::Held(own), _) => (own.key, own.create_revision),
            (standing, header) => {
                let not_held = not_held(&standing).into();
                let response = GuardResponse { header, not_held, ..GuardResponse::default() };
                return Ok(Response::new(response));
            }
        };
        let (txn, reading) = guarded(key, token, txn);
        let (response, header) = self.0.kv.run_txn(txn, queues.asker()).await?;
        let txn = reading.read(response).map(|inner| convert::txn_response(inner, header));
        let (held, not_held) = match txn {
            Some(_) => (true, NotHeld::None),
            None => (false, NotHeld::Gone),
        };
        let (header, not_held) = (Some(header), not_held.into());
        Ok(Response::new(GuardResponse { header, held, not_held, txn }))
    }

    async fn verify(
        &self,
        request: Request<VerifyRequest>,
    ) -> Result<Response<VerifyResponse>, Status> {
        let queues = self.0.of(&request);
        let VerifyRequest { lock, token } = request.into_inner();
        let claim = match lock {
            None => return Err(Etcd::EmptyKey.status()),
            Some(Named::Key(key)) => claim(key, token)?,
            Some(Named::Name(name)) if name.is_empty() => return Err(Etcd::EmptyKey.status()),
            Some(Named::Name(name)) => Claim { name, key: None, token: self::token(token)? },
        };
        let view = queues.view(&claim.name).await?;
        let header = Some(self.0.kv.header(view.revision()));
        let standing = self.0.standing(&view, &claim).await?;
        drop(view);
        let mut response = VerifyResponse {
            header,
            held: matches!(standing, Standing::Held(_)),
            not_held: not_held(&standing).into(),
            ..VerifyResponse::default()
        };
        if let Standing::Held(own) | Standing::Waiting(own) = standing
            && own.lease != LeaseId::NONE
        {
            response.lease_id = own.lease.0;
            // One that has run out holds until its end is in the log.
            if let Some(left) = self.0.leases.time_left(own.lease).await? {
                response.granted_ttl = left.granted;
                response.time_left_millis = left.millis;
            }
        }
        Ok(Response::new(response))
    }

    async fn unlock(
        &self,
        request: Request<UnlockRequest>,
    ) -> Result<Response<UnlockResponse>, Status> {
        let queues = self.0.of(&request);
        let UnlockRequest { key, token } = request.into_inner();
        let Claim { token, .. } = claim(key.clone(), token)?;
        let place = Place { key, revision: token, lease: LeaseId::NONE };
        let (header, released) = queues.leave(&place).await?;
        Ok(Response::new(UnlockResponse { header: Some(header), released }))
    }
}

impl FencedLockService {
    /// What a lease is granted for that the server makes.
    fn own_ttl(&self, lease: i64, ttl: i64) -> Result<i64, Status> {
        match (lease, ttl) {
            (0, ..=0) => Err(Status::invalid_argument(
                "keelson: a lock needs a lease, or a ttl for a new lease",
            )),
            (0, _) if ttl > TTL_MAX => Err(Etcd::LeaseTTLTooLarge.status()),
            (0, _) => Ok(ttl.max(self.0.leases.room.ttl_min)),
            (_, 0) => Ok(0),
            _ => Err(Status::invalid_argument("keelson: set either lease or ttl, not both")),
        }
    }

    /// The answer to whoever has come to the head; without it the place is given back.
    async fn granted(&self, joined: Joined) -> Result<LockResponse, Status> {
        // A lease that has run out is granted nothing, though its end may not be in the log yet.
        let Some(left) = self.0.leases.time_left(joined.place.lease).await? else {
            return Err(Etcd::SessionExpired.status());
        };
        let Place { key, revision, lease } = joined.keep();
        Ok(LockResponse {
            header: None,
            key,
            token: revision.0,
            lease_id: lease.0,
            granted_ttl: left.granted,
            time_left_millis: left.millis,
        })
    }
}

fn not_held(standing: &Standing) -> NotHeld {
    match standing {
        Standing::Held(_) => NotHeld::None,
        Standing::Waiting(_) => NotHeld::Waiting,
        Standing::Gone => NotHeld::Gone,
    }
}

/// What a key and a token claim. A key is the lock's name, a slash and the lease.
fn claim(key: Bytes, token: i64) -> Result<Claim, Status> {
    if key.is_empty() {
        return Err(Etcd::EmptyKey.status());
    }
    let token = self::token(token)?;
    match key.iter().rposition(|byte| *byte == b'/') {
        None | Some(0) => Err(Status::invalid_argument("keelson: the key is not a lock key")),
        Some(slash) => Ok(Claim { name: key.slice(..slash), key: Some(key), token }),
    }
}

/// A missing key is as old as revision 0: no token may be.
fn token(token: i64) -> Result<Revision, Status> {
    if token <= 0 {
        return Err(Status::invalid_argument("keelson: the fencing token must be positive"));
    }
    Ok(Revision(token))
}

fn wait_limit(millis: i64) -> Result<Duration, Status> {
    let millis = u64::try_from(millis);
    let millis = millis
        .map_err(|_| Status::invalid_argument("keelson: the wait limit must not be negative"))?;
    Ok(Duration::from_millis(millis))
}
