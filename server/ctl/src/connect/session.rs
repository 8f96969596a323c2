//! A session: one channel at a time, a login, and requests that are tried again where that is safe.

use std::error::Error as _;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use keelson_api::errors::Error as EtcdError;
use keelson_api::etcdserverpb::AuthenticateRequest;
use keelson_api::etcdserverpb::auth_client::AuthClient;
use keelson_api::etcdserverpb::cluster_client::ClusterClient;
use keelson_api::etcdserverpb::kv_client::KvClient;
use keelson_api::etcdserverpb::lease_client::LeaseClient;
use keelson_api::etcdserverpb::maintenance_client::MaintenanceClient;
use keelson_api::etcdserverpb::watch_client::WatchClient;
use keelson_api::v3electionpb::election_client::ElectionClient;
use keelson_api::v3lockpb::lock_client::LockClient;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status};

use super::connector::{Connector, Socket};
use super::target::Target;
use super::tls::TlsSettings;
use crate::failure::{Failure, code, dial_failure};
use crate::show::tell;

/// Pause before a request is tried again.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

/// Servers end connections whose pings come more often than they allow, which is 5 s by default;
/// etcd's client never asks more often than this either.
const KEEPALIVE_MIN: Duration = Duration::from_secs(10);

/// Whether a request may be sent a second time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Safety {
    /// It changes nothing.
    Read,
    /// It is tried again only if it was certainly not sent.
    Write,
}

/// Who asks.
#[derive(Clone, Default)]
pub(crate) struct Credentials {
    pub(crate) user: String,
    pub(crate) password: String,
    /// A token that was made elsewhere.
    pub(crate) token: String,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// How sessions are made; each goes to its own endpoints.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) tls: TlsSettings,
    pub(crate) credentials: Credentials,
    pub(crate) dial_timeout: Duration,
    pub(crate) command_timeout: Duration,
    pub(crate) keepalive_time: Duration,
    pub(crate) keepalive_timeout: Duration,
    /// Bytes; `usize::MAX` for no bound.
    pub(crate) request_bytes_max: usize,
    pub(crate) response_bytes_max: usize,
}

/// The token of the login, which every request carries.
type Token = Arc<Mutex<Option<MetadataValue<tonic::metadata::Ascii>>>>;

/// Puts the token into requests.
#[derive(Clone, Debug)]
pub(crate) struct Bearer(Token);

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let token = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(token) = token {
            request.metadata_mut().insert("token", token);
        }
        Ok(request)
    }
}

/// The way of every request.
pub(crate) type Pipe = InterceptedService<Channel, Bearer>;

/// Stubs of all services, over the channel of the moment.
#[derive(Clone, Debug)]
pub(crate) struct Stubs {
    pipe: Pipe,
    request_bytes_max: usize,
    response_bytes_max: usize,
}

macro_rules! stubs {
    ($($name:ident: $client:ident;)*) => {
        impl Stubs {
            $(pub(crate) fn $name(&self) -> $client<Pipe> {
                $client::new(self.pipe.clone())
                    .max_encoding_message_size(self.request_bytes_max)
                    .max_decoding_message_size(self.response_bytes_max)
            })*
        }
    };
}

stubs! {
    kv: KvClient;
    watch: WatchClient;
    lease: LeaseClient;
    cluster: ClusterClient;
    maintenance: MaintenanceClient;
    auth: AuthClient;
    lock: LockClient;
    election: ElectionClient;
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Session {
    settings: Settings,
    connector: Connector,
    channel: Mutex<Channel>,
    token: Token,
}

impl Session {
    /// Prepares a session and logs in, if there is somebody to log in.
    pub(crate) async fn open(settings: Settings, targets: Vec<Target>) -> Result<Self, Failure> {
        if targets.is_empty() {
            return Err(Failure::new(code::BAD_CONNECTION, "etcdclient: no available endpoints")
                .hint("pass at least one endpoint in --endpoints"));
        }
        let connector = Connector::new(targets, settings.tls.clone(), settings.dial_timeout);
        let channel = Mutex::new(channel(&connector, &settings)?);
        let session = Self { settings, connector, channel, token: Token::default() };
        let Credentials { user, password, token } = &session.settings.credentials;
        if !token.is_empty() {
            session.set_token(token)?;
        } else if !user.is_empty() && !password.is_empty() {
            let overdue = Instant::now() + session.settings.dial_timeout;
            let login = session.login(overdue).await;
            login.map_err(|failure| failure.with_code(code::BAD_CONNECTION))?;
        }
        Ok(session)
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.settings
    }

    pub(crate) fn targets(&self) -> &[Target] {
        self.connector.targets()
    }

    /// A connection to one endpoint that speaks something else than gRPC.
    pub(crate) async fn raw_socket(&self, target: &Target) -> std::io::Result<Box<dyn Socket>> {
        self.connector.open_raw(target).await
    }

    /// Stubs for streams, which are no single requests.
    pub(crate) fn stubs(&self) -> Stubs {
        let channel = self.channel.lock().unwrap_or_else(PoisonError::into_inner).clone();
        Stubs {
            pipe: InterceptedService::new(channel, Bearer(Arc::clone(&self.token))),
            request_bytes_max: self.settings.request_bytes_max,
            response_bytes_max: self.settings.response_bytes_max,
        }
    }

    /// Leaves the connection for one to the next endpoint.
    pub(crate) fn move_on(&self) -> Result<(), Failure> {
        self.connector.move_on();
        let fresh = channel(&self.connector, &self.settings)?;
        *self.channel.lock().unwrap_or_else(PoisonError::into_inner) = fresh;
        Ok(())
    }

    /// Asks within the command's time.
    pub(crate) async fn ask<T, F, R>(&self, safety: Safety, request: F) -> Result<T, Failure>
    where
        F: Fn(Stubs) -> R,
        R: Future<Output = Result<Response<T>, Status>>,
    {
        self.ask_within(safety, self.settings.command_timeout, request).await
    }

    /// Asks; what can be tried again safely is, until the time is over.
    pub(crate) async fn ask_within<T, F, R>(
        &self,
        safety: Safety,
        time: Duration,
        request: F,
    ) -> Result<T, Failure>
    where
        F: Fn(Stubs) -> R,
        R: Future<Output = Result<Response<T>, Status>>,
    {
        let started = Instant::now();
        let overdue = started.checked_add(time).unwrap_or(started + Duration::from_secs(1 << 30));
        let unreachable = overdue.min(started + self.settings.dial_timeout);
        let (mut cause, mut renewed) = (None, false);
        loop {
            let status = match timeout_at(overdue, request(self.stubs())).await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) => status,
                Err(_) => return Err(Failure::overdue(cause)),
            };
            if self.is_stale_login(&status) && !std::mem::replace(&mut renewed, true) {
                self.login(overdue).await?;
                continue;
            }
            let until = match self.retry(safety, &status) {
                Retry::No => return Err(status.into()),
                Retry::Dial => unreachable,
                Retry::Other => {
                    self.move_on()?;
                    overdue
                }
            };
            if Instant::now() + PAUSE >= until {
                return Err(status.into());
            }
            cause = Some(Failure::from(status)).map(|f| f.hint.unwrap_or(f.text));
            sleep(PAUSE).await;
        }
    }

    fn retry(&self, safety: Safety, status: &Status) -> Retry {
        if dial_failure(status).is_some() {
            return Retry::Dial;
        }
        match (status.code(), safety) {
            (Code::Unavailable, Safety::Read) => Retry::Other,
            _ => Retry::No,
        }
    }

    /// The server wants another login: the token ran out, who may do what has changed, or nobody was asked
    /// who it is when this session began.
    pub(crate) fn is_stale_login(&self, status: &Status) -> bool {
        let may = !self.settings.credentials.user.is_empty()
            && !self.settings.credentials.password.is_empty();
        let asked = [EtcdError::InvalidAuthToken, EtcdError::AuthOldRevision, EtcdError::UserEmpty];
        may && asked.iter().any(|error| error.text() == status.message())
    }

    /// Asks for what may take long to come. When a member goes away meanwhile, the next one is asked;
    /// whoever waits says how long.
    pub(crate) async fn wait_for<T, F, R>(&self, request: F) -> Result<T, Failure>
    where
        F: Fn(Stubs) -> R,
        R: Future<Output = Result<Response<T>, Status>>,
    {
        loop {
            match request(self.stubs()).await {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) => self.recover(status).await?,
            }
        }
    }

    /// Makes ready for another attempt: with a new login, or at the next member.
    ///
    /// # Errors
    /// The refusal, where another attempt would meet with it again.
    pub(crate) async fn recover(&self, status: Status) -> Result<(), Failure> {
        if self.is_stale_login(&status) {
            return self.renew_login().await;
        }
        // What has a source was not said by a server: the connection broke.
        let is_lost = status.source().is_some()
            || matches!(code_of(&status), Code::Unavailable | Code::Unknown | Code::Internal);
        if !is_lost {
            return Err(status.into());
        }
        if let Some(failed) = dial_failure(&status) {
            tell(format!("Waiting for the cluster: {failed}"));
            sleep(PAUSE * 10).await;
        }
        sleep(PAUSE).await;
        self.move_on()
    }

    /// Logs in anew, for streams.
    pub(crate) async fn renew_login(&self) -> Result<(), Failure> {
        self.login(Instant::now() + self.settings.command_timeout).await
    }

    async fn login(&self, overdue: Instant) -> Result<(), Failure> {
        *self.token.lock().unwrap_or_else(PoisonError::into_inner) = None;
        let Credentials { user, password, .. } = &self.settings.credentials;
        let request = AuthenticateRequest { name: user.clone(), password: password.clone() };
        let mut cause = None;
        loop {
            let mut auth = self.stubs().auth();
            let status = match timeout_at(overdue, auth.authenticate(request.clone())).await {
                Ok(Ok(response)) => return self.set_token(&response.into_inner().token),
                Ok(Err(status)) => status,
                Err(_) => return Err(Failure::overdue(cause)),
            };
            if EtcdError::from_status(&status) == Some(EtcdError::AuthNotEnabled) {
                return Ok(());
            }
            if status.code() != Code::Unavailable || Instant::now() + PAUSE >= overdue {
                return Err(status.into());
            }
            cause = Failure::from(status).hint;
            sleep(PAUSE).await;
        }
    }

    fn set_token(&self, token: &str) -> Result<(), Failure> {
        let value = token.parse().map_err(|_| {
            Failure::new(
                code::BAD_CONNECTION,
                "the auth token contains characters that are invalid in a header",
            )
        })?;
        *self.token.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
        Ok(())
    }
}

/// The code of what a server says. etcd's locks and elections say Unknown, whatever it is: there the
/// text tells, unless it is that the server itself is ending.
fn code_of(status: &Status) -> Code {
    let same = |error: &&EtcdError| error.text() == status.message();
    let known = EtcdError::ALL.iter().find(same).map(|error| error.code());
    let known = known.filter(|code| !matches!(code, Code::Cancelled | Code::DeadlineExceeded));
    known.unwrap_or(status.code())
}

/// What to do about a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Retry {
    No,
    /// Nothing was sent; the connector tries all endpoints again.
    Dial,
    /// At another member.
    Other,
}

/// A channel that connects when it is first used, and again when it has to.
fn channel(connector: &Connector, settings: &Settings) -> Result<Channel, Failure> {
    let authority = connector.targets()[0].authority();
    let endpoint = Endpoint::from_shared(format!("http://{authority}")).map_err(|error| {
        Failure::bad_args(format!("endpoint {:?}: {error}", connector.targets()[0].given))
    })?;
    let mut endpoint =
        endpoint.initial_connection_window_size(8 << 20).initial_stream_window_size(4 << 20);
    if !settings.keepalive_timeout.is_zero() {
        endpoint = endpoint
            .http2_keep_alive_interval(settings.keepalive_time.max(KEEPALIVE_MIN))
            .keep_alive_timeout(settings.keepalive_timeout);
    }
    Ok(endpoint.connect_with_connector_lazy(connector.clone()))
}
