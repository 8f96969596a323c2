//! Opens a connection to the first endpoint that takes one.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "other errors are shown as the system says them"
)]

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;
use tonic::codegen::Service;

use super::target::{Place, Scheme, Target};
use super::tls::TlsSettings;

/// No endpoint took a connection.
#[derive(Debug, thiserror::Error)]
#[error("{}", .causes.join("; "))]
pub(crate) struct DialFailed {
    /// Each endpoint with its reason.
    causes: Vec<String>,
}

/// Bytes both ways.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// Clones share where the last connection went.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    targets: Arc<[Target]>,
    tls: TlsSettings,
    dial_timeout: Duration,
    first: Arc<AtomicUsize>,
}

impl Connector {
    pub(super) fn new(targets: Vec<Target>, tls: TlsSettings, dial_timeout: Duration) -> Self {
        Self { targets: targets.into(), tls, dial_timeout, first: Arc::default() }
    }

    /// The next connection tries the endpoint after the last one first.
    pub(super) fn move_on(&self) {
        self.first.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn targets(&self) -> &[Target] {
        &self.targets
    }

    async fn open(self) -> Result<TokioIo<Box<dyn Socket>>, DialFailed> {
        let from = self.first.load(Ordering::Relaxed);
        let mut causes = Vec::new();
        for step in 0..self.targets.len() {
            let place = from.wrapping_add(step) % self.targets.len();
            let target = &self.targets[place];
            let opened = tokio::time::timeout(self.dial_timeout, self.open_one(target)).await;
            match opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(socket) => {
                    self.first.store(place, Ordering::Relaxed);
                    return Ok(TokioIo::new(socket));
                }
                Err(error) => causes.push(self.explain(target, &error)),
            }
        }
        Err(DialFailed { causes })
    }

    fn is_secured(&self, target: &Target) -> bool {
        match target.scheme {
            Scheme::Open => self.tls.by_default,
            Scheme::Plain => false,
            Scheme::Secured => true,
        }
    }

    /// A connection for HTTP/1.1.
    pub(super) async fn open_raw(&self, target: &Target) -> io::Result<Box<dyn Socket>> {
        self.without_alpn().open_one(target).await
    }

    /// Servers tell the protocols on a port apart by what the handshake asks for.
    fn without_alpn(&self) -> Self {
        Self { tls: self.tls.without_alpn(), ..self.clone() }
    }

    async fn open_one(&self, target: &Target) -> io::Result<Box<dyn Socket>> {
        match &target.place {
            Place::Tcp(host, port) => {
                let socket = TcpStream::connect((host.as_str(), *port)).await?;
                socket.set_nodelay(true)?;
                self.secure(target, socket).await
            }
            Place::Unix(path) => self.secure(target, UnixStream::connect(path).await?).await,
        }
    }

    async fn secure<S: Socket + 'static>(
        &self,
        target: &Target,
        socket: S,
    ) -> io::Result<Box<dyn Socket>> {
        if !self.is_secured(target) {
            return Ok(Box::new(socket));
        }
        let name = ServerName::try_from(target.host().to_owned()).map_err(io::Error::other)?;
        let secured = TlsConnector::from(self.tls.config()).connect(name, socket).await?;
        Ok(Box::new(secured))
    }

    /// The reason, and what is usually behind it.
    fn explain(&self, target: &Target, error: &io::Error) -> String {
        let given = &target.given;
        let is_tls = error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>());
        let why = match error.kind() {
            io::ErrorKind::ConnectionRefused => {
                "connection refused: check that the member is running and that this is its client \
                 URL"
                .to_owned()
            }
            io::ErrorKind::TimedOut => {
                format!(
                    "no response within {:?}: check the address and any firewall",
                    self.dial_timeout
                )
            }
            io::ErrorKind::UnexpectedEof if self.is_secured(target) => {
                "connection closed during the TLS handshake: check that the endpoint serves https"
                    .to_owned()
            }
            _ if is_tls => format!("TLS: {error}; see --cacert, --cert and --key"),
            _ => crate::os_text(error),
        };
        format!("{given}: {why}")
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Socket>>;
    type Error = DialFailed;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        Box::pin(self.clone().open())
    }
}
