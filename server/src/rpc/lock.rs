//! The Lock service.

use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb as pb;
use keelson_api::v3lockpb::lock_server::Lock;
use keelson_api::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use keelson_store::command::{Command, DeleteRange, KeyRange};
use keelson_store::response::Response as Stored;
use tonic::{Request, Response, Status};

use super::door::caller_of;
use super::queue::{OWN_LEASE_TTL, Queues, Turn};

/// The Lock service of one runtime.
#[derive(Clone)]
pub(super) struct LockService(pub(super) Queues);

#[tonic::async_trait]
impl Lock for LockService {
    /// Waits for its turn. Whoever goes away while waiting is not granted it.
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let queues = self.0.of(&request);
        let LockRequest { name, lease } = request.into_inner();
        let mut joined = queues.join(&name, lease, OWN_LEASE_TTL, None).await?;
        match queues.reach_head(&name, &mut joined, None).await? {
            Turn::Come(header) => {
                let key = joined.keep().key;
                Ok(Response::new(LockResponse { header: Some(header), key }))
            }
            Turn::Lost | Turn::Overdue => Err(Etcd::SessionExpired.status()),
        }
    }

    async fn unlock(
        &self,
        request: Request<UnlockRequest>,
    ) -> Result<Response<UnlockResponse>, Status> {
        let caller = caller_of(&request);
        let key = request.into_inner().key;
        let range = KeyRange { key, end: bytes::Bytes::new() };
        let delete = Command::DeleteRange(DeleteRange { range, prev_kv: false });
        let (stored, term) = self.0.kv.propose(delete, &caller).await?;
        let Stored::DeleteRange(response) = stored else {
            unreachable!("a delete answers as a delete")
        };
        let header: Option<pb::ResponseHeader> = Some(self.0.kv.header_at(response.revision, term));
        Ok(Response::new(UnlockResponse { header }))
    }
}
