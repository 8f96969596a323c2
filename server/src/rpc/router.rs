//! From a request's path to its handler.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body::Body;
use http_body_util::Full;
use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb::auth_server::AuthServer;
use keelson_api::etcdserverpb::cluster_server::ClusterServer;
use keelson_api::etcdserverpb::lease_server::LeaseServer;
use keelson_api::etcdserverpb::maintenance_server::MaintenanceServer;
use keelson_api::health::health_server::HealthServer;
use keelson_api::keelson::v1::lock_server::LockServer as FencedLockServer;
use keelson_api::v3electionpb::election_server::ElectionServer;
use keelson_api::v3lockpb::lock_server::LockServer;
use keelson_store::auth::Caller;
use parking_lot::Mutex;
use tonic::Status;
use tonic::codegen::{Service, StdError};

use super::auth::AuthService;
use super::body::{self, ResponseBody};
use super::books::{Books, Ended, Question};
use super::call::{
    KvCall, KvMethod, for_anybody, learners_answer, quarantined_answer, requires_leader,
    service_and_method,
};
use super::cluster::ClusterService;
use super::counted::{self, Counted, Method, OpenCall, Requests, Unanswered};
use super::door::{Asker, Shown};
use super::election::ElectionService;
use super::fenced_lock::FencedLockService;
use super::frame::{Messages, read_frame, read_message};
use super::health::HealthService;
use super::intake::Intake;
use super::keep_alive::KeepAliveBody;
use super::kv::KvService;
use super::lease::{LeaseRoom, LeaseService};
use super::lock::LockService;
use super::maintenance::MaintenanceService;
use super::queue::Queues;
use super::trace::{self, TRACE, Trace};
use super::watch;
use crate::auth::Passwords;
use crate::observe::metrics::{Calls, Metrics, RPCS, Rpc, RpcType};
use crate::observe::slow::SlowLog;
use crate::transport::Origin;
use crate::watch::Hub;

/// Room for a message beyond `--max-request-bytes`: etcd's allowance for what wraps a request.
const MESSAGE_OVERHEAD_BYTES: usize = 512 << 10;

/// Everything that answers gRPC on one runtime.
#[derive(Debug)]
pub struct Services {
    /// KV, and what the other services are made of.
    pub kv: KvService,
    /// Watchers.
    pub(crate) hub: Arc<Hub>,
    /// What the Lease service is made of beside.
    pub leases: LeaseRoom,
    /// The quota that Status reports.
    pub quota_bytes: i64,
    /// Checks passwords.
    pub(crate) passwords: Arc<Passwords>,
    /// Folder for what backups put aside.
    pub backup_scratch: Arc<Path>,
    /// Counts calls.
    pub metrics: Arc<Metrics>,
    /// Is told of those that take long.
    pub slow: Arc<SlowLog>,
}

/// What brings a request's messages: a connection, or the gateway.
pub trait RequestBody:
    Body<Data = Bytes, Error: Into<StdError> + Send> + Unpin + Send + 'static
{
}

impl<B> RequestBody for B where
    B: Body<Data = Bytes, Error: Into<StdError> + Send> + Unpin + Send + 'static
{
}

/// Routes gRPC requests of one runtime; cheap to clone.
#[derive(Clone)]
pub struct Router {
    kv: KvService,
    auth: AuthServer<AuthService>,
    maintenance: MaintenanceServer<MaintenanceService>,
    cluster: ClusterServer<ClusterService>,
    lease: LeaseServer<LeaseService>,
    leases: LeaseService,
    lock: LockServer<LockService>,
    fenced_lock: FencedLockServer<FencedLockService>,
    election: ElectionServer<ElectionService>,
    health: HealthServer<HealthService>,
    hub: Arc<Hub>,
    intake: Arc<Intake>,
    metrics: Arc<Metrics>,
    books: Books,
    /// By the versions of clients: counters of their calls and streams.
    clients: Arc<Mutex<BTreeMap<String, [Arc<AtomicU64>; 2]>>>,
    /// Where each KV method stands in the metrics, and what it is counted with here, so that a call
    /// looks nothing up.
    kv_rpcs: [(usize, Arc<Calls>); KvMethod::ALL.len()],
}

impl std::fmt::Debug for Router {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Router").field("kv", &self.kv).finish_non_exhaustive()
    }
}

impl Router {
    /// Builds the router of one runtime.
    #[must_use]
    pub fn new(services: Services) -> Self {
        let Services { kv, leases, hub, quota_bytes, passwords, backup_scratch, metrics, slow } =
            services;
        let tokens = Arc::clone(&kv.door.tokens);
        let auth = AuthService { kv: kv.clone(), tokens, passwords };
        let maintenance = MaintenanceService {
            kv: kv.clone(),
            store: kv.store.clone(),
            raft: kv.raft.clone(),
            barrier: kv.barrier.clone(),
            identity: kv.identity.clone(),
            quota_bytes,
            backup_scratch,
            metrics: Arc::clone(&metrics),
        };
        let cluster = ClusterService {
            raft: kv.raft.clone(),
            barrier: kv.barrier.clone(),
            identity: kv.identity.clone(),
            metrics: Arc::clone(&metrics),
        };
        let lease = LeaseService { kv: kv.clone(), room: leases };
        let queues = Queues::new(kv.clone(), lease.clone(), Arc::clone(&hub));
        let message_bytes_max = kv.limits.request_bytes_max + MESSAGE_OVERHEAD_BYTES;
        let fenced_lock = FencedLockServer::new(FencedLockService(queues.clone()))
            .max_decoding_message_size(message_bytes_max);
        Self {
            intake: Arc::new(Intake::new(message_bytes_max)),
            auth: AuthServer::new(auth),
            maintenance: MaintenanceServer::new(maintenance),
            cluster: ClusterServer::new(cluster),
            lease: LeaseServer::new(lease.clone()),
            leases: lease,
            lock: LockServer::new(LockService(queues.clone())),
            fenced_lock,
            election: ElectionServer::new(ElectionService(queues)),
            health: HealthServer::new(HealthService {
                integrity: Arc::clone(kv.raft.integrity()),
                far_behind: Arc::clone(kv.raft.far_behind()),
            }),
            hub,
            kv_rpcs: KvMethod::ALL.map(|method| {
                let at = position(&metrics, method);
                (at, metrics.rpc.part(at))
            }),
            clients: Arc::default(),
            books: Books { metrics: Arc::clone(&metrics), timings: metrics.requests.part(), slow },
            metrics,
            kv,
        }
    }

    /// The call of KV that a gRPC request makes, if it makes one.
    #[must_use]
    pub fn kv_call<B>(&self, request: &Request<B>, origin: &Origin) -> Option<KvCall> {
        let mut call = KvCall::of(request)?;
        if self.kv.door.asks() {
            call.shown = Some(Box::new(Shown::of(request.headers(), origin)));
        }
        Some(call)
    }

    /// Whether what waits for the log can still be answered.
    pub(crate) fn takes_part(&self) -> bool {
        self.kv.raft.takes_part()
    }

    /// What everything is counted with.
    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// Counters of the requests of a client's version, as its headers say it: calls, then streams.
    pub(crate) fn client_requests(&self, headers: &HeaderMap) -> [Arc<AtomicU64>; 2] {
        let version = headers.get("client-api-version").and_then(|version| version.to_str().ok());
        let server = &self.metrics.server;
        let label = server.bounded(version.unwrap_or("unknown"));
        let mut clients = self.clients.lock();
        let made = || ["unary", "stream"].map(|kind| server.client_requests_part(kind, label));
        clients.entry(label.to_owned()).or_insert_with(made).clone()
    }

    /// Whether a request is a stream.
    pub(crate) fn streams<B>(&self, call: Option<&KvCall>, request: &Request<B>) -> bool {
        match call {
            Some(call) => matches!(call.method, KvMethod::RangeStream),
            None => {
                let rpc = self.metrics.rpc.by_path(request.uri().path());
                rpc.is_some_and(|rpc| rpc.def.kind != RpcType::Unary)
            }
        }
    }

    /// Answers any request that this process has made itself, as it would over gRPC.
    pub(crate) async fn call_inside<B: RequestBody>(
        &self,
        request: Request<B>,
        origin: &Origin,
    ) -> Response<ResponseBody> {
        match self.kv_call(&request, origin) {
            Some(call) => self.call_kv(call, request.into_body(), origin).await,
            None => self.call(request, origin).await,
        }
    }

    /// What bounds the messages that are read.
    pub(crate) fn intake(&self) -> &Arc<Intake> {
        &self.intake
    }

    /// Answers one gRPC request that is no call of KV.
    pub async fn call<B: RequestBody>(
        &self,
        request: Request<B>,
        origin: &Origin,
    ) -> Response<ResponseBody> {
        let rpc = self.metrics.rpc.by_path(request.uri().path());
        if rpc.is_none_or(|rpc| rpc.def.kind == RpcType::BidiStream) {
            return self.serve(request, origin).await;
        }
        let (head, body) = request.into_parts();
        // Whole, also where it will be refused: see there why.
        match read_frame(body, &self.intake).await {
            Ok(frame) => {
                let body = tonic::body::Body::new(Full::new(frame));
                self.serve(Request::from_parts(head, body), origin).await
            }
            Err(status) => self.refused(head.uri.path(), &status),
        }
    }

    /// Services find a request's origin and who asks among its extensions.
    async fn serve<B: RequestBody>(
        &self,
        mut request: Request<B>,
        origin: &Origin,
    ) -> Response<ResponseBody> {
        let path = request.uri().path().to_owned();
        let Some((service, method)) = service_and_method(&path) else {
            let text = format!("malformed method name: {path:?}");
            return body::error(&Status::unimplemented(text));
        };
        let for_learners = learners_answer(service, method);
        if !quarantined_answer(service, method)
            && let Some(status) = self.quarantined()
        {
            return self.refused(&path, &status);
        }
        if let Err(status) = self.admit(requires_leader(request.headers()), for_learners) {
            return body::error(&status);
        }
        let shown = Shown::of(request.headers(), origin);
        if !for_anybody(service, method) {
            match self.kv.door.caller(&shown).await {
                Ok(caller) => drop(request.extensions_mut().insert(caller)),
                Err(status) => return self.refused(&path, &status),
            }
        }
        request.extensions_mut().insert(shown);
        request.extensions_mut().insert(origin.clone());
        let Some(called) = Method::new(&self.metrics, &path) else {
            let known = RPCS.iter().any(|rpc| rpc.service == service);
            return unknown(service, known.then_some(method));
        };
        let (call, request) = (called.clone().start(), request.map(|b| Requests::new(b, called)));
        match service {
            "etcdserverpb.Auth" => self.counted(self.auth.clone(), request, call).await,
            "etcdserverpb.Maintenance" => {
                self.counted(self.maintenance.clone(), request, call).await
            }
            "etcdserverpb.Cluster" => self.counted(self.cluster.clone(), request, call).await,
            "etcdserverpb.Watch" => self.watch(request, call),
            "etcdserverpb.Lease" if method == "LeaseKeepAlive" => self.keep_alive(request, call),
            "etcdserverpb.Lease" => self.counted(self.lease.clone(), request, call).await,
            "v3lockpb.Lock" => self.counted(self.lock.clone(), request, call).await,
            "keelson.v1.Lock" => self.counted(self.fenced_lock.clone(), request, call).await,
            "v3electionpb.Election" => self.counted(self.election.clone(), request, call).await,
            "grpc.health.v1.Health" => self.counted(self.health.clone(), request, call).await,
            // Calls of KV do not come here.
            _ => unknown(service, None),
        }
    }

    /// How a member whose data cannot be relied on answers: in a way that has clients ask another.
    fn quarantined(&self) -> Option<Status> {
        self.kv.raft.integrity().refusal().map(Status::unavailable)
    }

    /// Refuses what this member cannot answer as it stands: without a leader where the client asks
    /// for one, and as a learner what is not `for_learners`.
    fn admit(&self, requires_leader: bool, for_learners: bool) -> Result<(), Status> {
        if requires_leader && !self.kv.raft.has_leader() {
            return Err(Etcd::NoLeader.status());
        }
        if !for_learners && self.kv.raft.is_learner() {
            return Err(Etcd::NotSupportedForLearner.status());
        }
        Ok(())
    }

    /// Answers a call of KV. Its future is part of every request's task, and moved with it: large
    /// ones among the futures in it are boxed.
    pub async fn call_kv<B: RequestBody>(
        &self,
        call: KvCall,
        body: B,
        origin: &Origin,
    ) -> Response<ResponseBody> {
        let (at, calls) = &self.kv_rpcs[call.method as usize];
        let rpc = &self.metrics.rpc.all()[*at];
        calls.start();
        let unanswered = Unanswered::new(rpc);
        let mut answer = pin!(TRACE.scope(Trace::default(), async {
            // Whole, also where it will be refused: see there why.
            let message = read_message(body, &self.intake).await?;
            calls.receive();
            if let Some(status) = self.quarantined() {
                return Err(status);
            }
            self.admit(call.requires_leader, matches!(call.method, KvMethod::Range))?;
            trace::received(&message);
            let caller = match &call.shown {
                Some(shown) => self.kv.door.caller(shown).await?,
                None => Caller::Anonymous,
            };
            trace::asked_by(&caller);
            let asker = Asker { caller: &caller, shown: call.shown.as_deref() };
            self.answer(call.method, message, asker, origin).await
        }));
        let answered = match call.timeout {
            None => answer.as_mut().await,
            Some(timeout) => match Box::pin(tokio::time::timeout(timeout, answer.as_mut())).await {
                Ok(answered) => answered,
                Err(_) => Err(Status::deadline_exceeded("context deadline exceeded")),
            },
        };
        unanswered.answered();
        if let Some(trace) = answer.as_mut().take_value() {
            // A stream has only begun.
            if !matches!(call.method, KvMethod::RangeStream) {
                self.books.kv(call.method.kind(), rpc, &trace, origin, &answered);
            }
        }
        match answered {
            Ok(response) if matches!(call.method, KvMethod::RangeStream) => {
                let open = Method::at(&self.metrics, *at).started();
                response.map(|body| Counted::stream(body, open))
            }
            Ok(response) => {
                calls.answer();
                if let ResponseBody::Stream(..) = response.body() {
                    return response.map(|body| Counted::timed(body, self.books.timings.clone()));
                }
                response
            }
            Err(status) => {
                rpc.handled(status.code().into()).inc();
                body::error(&status)
            }
        }
    }

    /// Counts a call that goes no further.
    fn refused(&self, path: &str, status: &Status) -> Response<ResponseBody> {
        if let Some(method) = Method::new(&self.metrics, path) {
            method.start().ends_in(status.code());
        }
        body::error(status)
    }

    fn watch<B: RequestBody>(&self, request: Request<B>, call: OpenCall) -> Response<ResponseBody> {
        let requires_leader = requires_leader(request.headers());
        let door = Arc::clone(&self.kv.door);
        watch::watch(&self.hub, door, request, requires_leader, Arc::clone(&self.intake))
            .map(|body| Counted::stream(body, call))
    }

    fn keep_alive<B: RequestBody>(
        &self,
        request: Request<B>,
        call: OpenCall,
    ) -> Response<ResponseBody> {
        let requires_leader = requires_leader(request.headers());
        let shown = request.extensions().get::<Shown>().cloned().unwrap_or_default();
        let requests = Messages::new(request.into_body(), Arc::clone(&self.intake));
        let body = KeepAliveBody::new(self.leases.clone(), requests, shown, requires_leader);
        body::keep_alive(body).map(|body| Counted::stream(body, call))
    }

    /// Calls a generated service; an error is read off its headers.
    async fn counted<S, B>(
        &self,
        service: S,
        request: Request<Requests<B>>,
        mut call: OpenCall,
    ) -> Response<ResponseBody>
    where
        S: Service<
                Request<Requests<B>>,
                Response = Response<tonic::body::Body>,
                Error = Infallible,
            >,
    {
        let def = call.method().rpc().def;
        let (kept, extensions) = (request.body().kept(), request.extensions());
        let caller = extensions.get::<Caller>().cloned().unwrap_or_default();
        let origin = extensions.get::<Origin>().cloned();
        let mut answer = Box::pin(TRACE.scope(Trace::begin(), generated(service, request)));
        let mut response = answer.as_mut().await;
        let mut code = counted::code(response.headers());
        if def.kind != RpcType::Unary {
            if let Some(code) = code {
                call.ends_in(code);
                return response;
            }
            return response.map(|body| Counted::stream(body, call));
        }
        if let (None, Some(origin)) = (code, &origin) {
            response = body::with_room(response, &origin.untaken_of_writes).await;
            code = counted::code(response.headers());
        }
        let code = code.unwrap_or(tonic::Code::Ok);
        call.ends_in(code);
        if code == tonic::Code::Ok {
            call.method().rpc().msg_sent.inc();
        }
        if let (Some(trace), Some(origin)) = (answer.as_mut().take_value(), &origin) {
            let message = kept.get().cloned().unwrap_or_default();
            let question = Question { kind: def.method, message, caller, origin };
            self.books.other(&def, &trace, &question, &Ended { code, response: None });
        }
        response
    }

    async fn answer(
        &self,
        method: KvMethod,
        message: Bytes,
        asker: Asker<'_>,
        origin: &Origin,
    ) -> Result<Response<ResponseBody>, Status> {
        let (read, written) = (&origin.untaken, &origin.untaken_of_writes);
        match method {
            KvMethod::Range => self.kv.range(message, asker, read).await,
            KvMethod::RangeStream => Box::pin(self.kv.range_stream(message, asker, read)).await,
            KvMethod::Put => self.kv.put(message, asker.caller, written).await,
            KvMethod::DeleteRange => self.kv.delete_range(message, asker.caller, written).await,
            KvMethod::Txn => self.kv.txn(message, asker, origin).await,
            KvMethod::Compact => Box::pin(self.kv.compact(message, asker.caller)).await,
        }
    }
}

fn position(metrics: &Metrics, method: KvMethod) -> usize {
    let is_it = |rpc: &Rpc| rpc.def.service == "etcdserverpb.KV" && rpc.def.method == method.name();
    metrics.rpc.all().iter().position(is_it).expect("the metrics know every method of KV")
}

async fn generated<S, B>(mut service: S, request: Request<B>) -> Response<ResponseBody>
where
    S: Service<Request<B>, Response = Response<tonic::body::Body>, Error = Infallible>,
{
    match service.call(request).await {
        Ok(response) => response.map(ResponseBody::Tonic),
        Err(never) => match never {},
    }
}

/// What grpc-go says of a service or method it does not have.
fn unknown(service: &str, method: Option<&str>) -> Response<ResponseBody> {
    let text = match method {
        None => format!("unknown service {service}"),
        Some(method) => format!("unknown method {method} for service {service}"),
    };
    body::error(&Status::unimplemented(text))
}
