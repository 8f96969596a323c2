//! The Maintenance service: what operators ask a member.

use std::path::Path;
use std::sync::Arc;

use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb as pb;
use keelson_store::Store;
use keelson_store::alarm::Alarm;
use keelson_store::auth::{Caller, Need};
use keelson_store::command::{AlarmCommand, Command};
use keelson_store::response::Response as Stored;
use keelson_store::types::Revision;
use pb::maintenance_server::Maintenance;
use tonic::{Request, Response, Status};

use super::door::{caller_of, permit};
use super::kv::{KvService, blocking};
use super::{alarms, backup, errors};
use crate::cli::ETCD_VERSION;
use crate::node::{Identity, while_waited_for};
use crate::observe::metrics::Metrics;
use crate::raft::{BarrierError, Change, MemberId, RaftHandle, ReadBarrier, Version};

/// The Maintenance service of one runtime.
#[derive(Clone)]
pub(super) struct MaintenanceService {
    pub(super) kv: KvService,
    pub(super) store: Store,
    pub(super) raft: RaftHandle,
    pub(super) barrier: ReadBarrier,
    pub(super) identity: Arc<Identity>,
    pub(super) quota_bytes: i64,
    pub(super) backup_scratch: Arc<Path>,
    pub(super) metrics: Arc<Metrics>,
}

impl MaintenanceService {
    fn header(&self) -> pb::ResponseHeader {
        self.identity.header(self.store.view().revision(), self.raft.term())
    }

    fn permit<T>(&self, request: &Request<T>, need: Need<'_>) -> Result<(), Status> {
        permit(&self.store.view(), &caller_of(request), need)
    }

    /// Those of a member and a kind; of all, if they are left open.
    async fn alarms(
        &self,
        caller: &Caller,
        asked: &pb::AlarmRequest,
    ) -> Result<Response<pb::AlarmResponse>, Status> {
        self.barrier.pass().await.map_err(errors::not_current)?;
        let view = self.store.view();
        permit(&view, caller, Need::User)?;
        let kind = alarms::kind(asked.alarm);
        let asked_for = |alarm: &Alarm| {
            (asked.member_id == 0 || alarm.member == asked.member_id)
                && kind.is_none_or(|kind| alarm.kind == kind)
        };
        let alarms = view.alarms().iter().filter(asked_for).map(alarms::member).collect();
        let header = Some(self.identity.header(view.revision(), self.raft.term()));
        Ok(Response::new(pb::AlarmResponse { header, alarms }))
    }
}

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    async fn status(
        &self,
        request: Request<pb::StatusRequest>,
    ) -> Result<Response<pb::StatusResponse>, Status> {
        self.permit(&request, Need::User)?;
        let (raft, agreed) = (self.raft.status(), self.raft.agreed());
        let sizes = self.store.sizes().map_err(|error| errors::not_read(&error.into()))?;
        let mut errors = Vec::new();
        if raft.leader.is_none() {
            errors.push(Etcd::NoLeader.text().to_owned());
        }
        if self.raft.far_behind().now() {
            errors.push(format!("keelson: {}", BarrierError::FarBehind));
        }
        errors.extend(self.store.view().alarms().iter().map(alarms::text));
        Ok(Response::new(pb::StatusResponse {
            header: Some(self.identity.header(self.store.view().revision(), raft.term)),
            version: ETCD_VERSION.to_owned(),
            db_size: sizes.allocated.cast_signed(),
            leader: raft.leader.map_or(0, |id| id.0),
            raft_index: raft.committed_index,
            raft_term: raft.term,
            raft_applied_index: raft.applied_index,
            errors,
            db_size_in_use: sizes.in_use.cast_signed(),
            is_learner: raft.is_learner,
            storage_version: agreed.version.map_or(String::new(), |version| version.to_string()),
            db_size_quota: self.quota_bytes,
            downgrade_info: Some(pb::DowngradeInfo {
                enabled: agreed.downgrade.is_some(),
                target_version: agreed.downgrade.map_or(String::new(), |v| v.to_string()),
            }),
        }))
    }

    async fn hash_kv(
        &self,
        request: Request<pb::HashKvRequest>,
    ) -> Result<Response<pb::HashKvResponse>, Status> {
        self.permit(&request, Need::Root)?;
        let revision = Revision(request.get_ref().revision);
        let view = self.store.view();
        let current = view.revision();
        let (_waiting, wanted) = while_waited_for();
        let hash = move || {
            let hash = view.hash_kv_while(revision, &wanted);
            hash.map_err(|error| errors::not_read(&error))
        };
        let hash = blocking(hash).await?;
        Ok(Response::new(pb::HashKvResponse {
            header: Some(self.identity.header(current, self.raft.term())),
            hash: hash.hash,
            compact_revision: hash.compacted.0,
            hash_revision: hash.revision.0,
        }))
    }

    async fn alarm(
        &self,
        request: Request<pb::AlarmRequest>,
    ) -> Result<Response<pb::AlarmResponse>, Status> {
        use pb::alarm_request::AlarmAction;
        let caller = caller_of(&request);
        let asked = request.into_inner();
        let kind = alarms::kind(asked.alarm);
        let (raise, kind) = match (AlarmAction::try_from(asked.action), kind) {
            (Ok(AlarmAction::Get), _) => return self.alarms(&caller, &asked).await,
            (Ok(AlarmAction::Activate), Some(kind)) => (true, kind),
            (Ok(AlarmAction::Deactivate), Some(kind)) => (false, kind),
            (Ok(AlarmAction::Activate | AlarmAction::Deactivate), None) => {
                permit(&self.store.view(), &caller, Need::Root)?;
                let header = Some(self.header());
                return Ok(Response::new(pb::AlarmResponse { header, alarms: Vec::new() }));
            }
            (Err(_), _) => return Err(Status::unknown("etcdserver: unknown method")),
        };
        let alarm = Alarm { member: asked.member_id, kind };
        let command = Command::Alarm(AlarmCommand { raise, alarm });
        let (stored, term) = self.kv.propose(command, &caller).await?;
        let Stored::Alarm(done) = stored else { unreachable!("an alarm answers as an alarm") };
        // etcd lists what has been raised also if it was before, and what has been cleared if it was.
        let told = (raise || done.changed).then(|| alarms::member(alarm));
        let header = Some(self.identity.header(done.revision, term));
        Ok(Response::new(pb::AlarmResponse { header, alarms: told.into_iter().collect() }))
    }

    /// Space is given back in the background all the time; there is nothing to stop the world for.
    async fn defragment(
        &self,
        request: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        self.permit(&request, Need::Root)?;
        Ok(Response::new(pb::DefragmentResponse::default()))
    }

    async fn hash(
        &self,
        request: Request<pb::HashRequest>,
    ) -> Result<Response<pb::HashResponse>, Status> {
        self.permit(&request, Need::Root)?;
        let view = self.store.view();
        let current = view.revision();
        let (_waiting, wanted) = while_waited_for();
        let hash = move || view.hash_while(&wanted).map_err(|error| errors::not_read(&error));
        let hash = blocking(hash).await?;
        let header = Some(self.identity.header(current, self.raft.term()));
        Ok(Response::new(pb::HashResponse { header, hash }))
    }

    type SnapshotStream = backup::Blobs;

    async fn snapshot(
        &self,
        request: Request<pb::SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        self.permit(&request, Need::Root)?;
        let (scratch, metrics) = (self.backup_scratch.clone(), Arc::clone(&self.metrics));
        let space = Arc::clone(&self.kv.space);
        backup::start(self.store.view(), scratch, space, metrics).map(Response::new)
    }

    async fn move_leader(
        &self,
        request: Request<pb::MoveLeaderRequest>,
    ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        self.permit(&request, Need::Root)?;
        let target = MemberId(request.get_ref().target_id);
        self.raft.move_leader(target).await.map_err(errors::not_moved)?;
        Ok(Response::new(pb::MoveLeaderResponse::default()))
    }

    async fn downgrade(
        &self,
        request: Request<pb::DowngradeRequest>,
    ) -> Result<Response<pb::DowngradeResponse>, Status> {
        use pb::downgrade_request::DowngradeAction;
        self.permit(&request, Need::Root)?;
        let request = request.into_inner();
        let target = || {
            let version = Version::parse(&request.version);
            version.ok_or_else(|| Etcd::WrongDowngradeVersionFormat.status())
        };
        let change = match DowngradeAction::try_from(request.action) {
            Ok(DowngradeAction::Validate) => {
                let target = target()?;
                self.barrier.pass().await.map_err(errors::not_current)?;
                self.raft.check_downgrade(target).map_err(errors::not_changed)?;
                None
            }
            Ok(DowngradeAction::Enable) => Some(Change::Downgrade(Some(target()?))),
            Ok(DowngradeAction::Cancel) => Some(Change::Downgrade(None)),
            Err(_) => return Err(Status::unknown("etcdserver: unknown method")),
        };
        if let Some(change) = change {
            self.raft.change(change).await.map_err(errors::not_changed)?;
        }
        let header = self.header();
        let version = self.raft.agreed().version.map_or(String::new(), |version| version.short());
        Ok(Response::new(pb::DowngradeResponse { header: Some(header), version }))
    }
}
