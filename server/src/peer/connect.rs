//! Sockets to other members, secured where their URLs say so.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::codegen::Service;

use super::traffic::{Connected, Open};
use crate::config::Url;
use crate::tls::{Complaints, HANDSHAKE_TIMEOUT, Other, Tls, is_alert, why};
use crate::transport::{Socket, Stream, addresses_of};

/// The bytes that an HTTP/2 client sends first.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The protocol that a connection is for, in the words of the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Speak {
    Http1,
    Http2,
}

/// Opens sockets to other members; clones share their certificates.
#[derive(Clone, Debug)]
pub struct Dialer {
    tls: Tls,
    complaints: Arc<Complaints>,
}

impl Dialer {
    /// Shows and checks certificates as `tls` says.
    #[must_use]
    pub fn new(tls: Tls) -> Self {
        Self { tls, complaints: Arc::default() }
    }

    /// Opens a socket to a URL.
    pub(super) async fn open(&self, text: &str, speak: Speak) -> io::Result<PeerSocket> {
        match self.open_one(text, speak).await {
            Ok(socket) => {
                let (url, complaints) = (text.to_owned(), Arc::clone(&self.complaints));
                Ok(PeerSocket {
                    socket,
                    url,
                    complaints,
                    open: None,
                    preface_sent: 0,
                    first_byte: None,
                })
            }
            Err(error) => Err(io::Error::new(error.kind(), format!("{text}: {error}"))),
        }
    }

    async fn open_one(&self, text: &str, speak: Speak) -> io::Result<Socket> {
        let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
        let url = Url::parse(text).map_err(invalid)?;
        let socket = match url.socket_file() {
            Some(path) => Stream::Unix(UnixStream::connect(path).await?),
            None => {
                let addresses = addresses_of(&url.host, url.port).await?;
                let socket = TcpStream::connect(&addresses[..]).await?;
                socket.set_nodelay(true)?;
                Stream::Tcp(socket)
            }
        };
        if !url.scheme.is_secured() {
            return Ok(Socket::Plain(socket));
        }
        let handshake = self.handshake(socket, url.server_name().to_owned(), speak);
        let secured = match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(secured) => secured,
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        };
        secured.map(Socket::secured).map_err(|error| {
            let why = why(&error, Other::Server);
            complain(&self.complaints, text, &why);
            io::Error::new(error.kind(), why)
        })
    }

    async fn handshake(
        &self,
        socket: Stream,
        host: String,
        speak: Speak,
    ) -> io::Result<TlsStream<Stream>> {
        let config = self.tls.client().ok_or_else(|| {
            io::Error::other("--peer-trusted-ca-file is required to verify peer certificates")
        })?;
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let connector = TlsConnector::from(config);
        match speak {
            Speak::Http2 => connector.connect(name, socket).await,
            Speak::Http1 => {
                connector.with_alpn(vec![b"http/1.1".to_vec()]).connect(name, socket).await
            }
        }
    }
}

fn complain(complaints: &Complaints, url: &str, why: &str) {
    if let Some(suppressed) = complaints.say(url, why) {
        tracing::warn!(url, why, suppressed, "TLS connection to a peer failed");
    }
}

/// What comes of the first URL that answers, within `patience`. Each has its share of that: one that is
/// silent takes nothing from those after it.
async fn first_of<T, F>(
    urls: Vec<String>,
    patience: Duration,
    open: impl Fn(String) -> F,
) -> io::Result<T>
where
    F: Future<Output = io::Result<T>>,
{
    let share = patience / u32::try_from(urls.len()).unwrap_or(u32::MAX).max(1);
    let mut last = io::Error::new(io::ErrorKind::NotFound, "no peer URL is known");
    for url in urls {
        match tokio::time::timeout(share, open(url.clone())).await {
            Ok(Ok(opened)) => return Ok(opened),
            Ok(Err(error)) => last = error,
            Err(_) => last = io::Error::new(io::ErrorKind::TimedOut, format!("{url}: timed out")),
        }
    }
    Err(last)
}

/// Connects to a member at the first of its peer URLs that answers. The URLs may change while the
/// member lives; the next connection takes them as they are then.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    dialer: Dialer,
    peer_urls: Arc<Mutex<Vec<String>>>,
    /// How long connecting may take.
    patience: Duration,
    connected: Arc<Connected>,
}

impl Connector {
    pub(super) fn new(
        dialer: Dialer,
        peer_urls: Arc<Mutex<Vec<String>>>,
        patience: Duration,
        connected: Connected,
    ) -> Self {
        Self { dialer, peer_urls, patience, connected: Arc::new(connected) }
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<PeerSocket>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _uri: Uri) -> Self::Future {
        let (dialer, urls) = (self.dialer.clone(), self.peer_urls.lock().clone());
        let (patience, connected) = (self.patience, Arc::clone(&self.connected));
        let open = move |url: String| {
            let dialer = dialer.clone();
            async move { dialer.open(&url, Speak::Http2).await }
        };
        Box::pin(async move {
            let mut socket = first_of(urls, patience, open).await?;
            tokio::time::timeout(patience, socket.wait_for_server()).await??;
            socket.open = Some(connected.begin());
            Ok(TokioIo::new(socket))
        })
    }
}

/// A socket to another member, which may still refuse this one: with TLS 1.3 the handshake has
/// ended here before the other side has looked at the certificate.
#[derive(Debug)]
pub(super) struct PeerSocket {
    socket: Socket,
    url: String,
    complaints: Arc<Complaints>,
    /// Counts as a connection for as long as it is there.
    open: Option<Open>,
    /// Bytes of the preface that are on the wire and that hyper has yet to write.
    preface_sent: usize,
    /// The server's first byte, until hyper reads it.
    first_byte: Option<u8>,
}

impl PeerSocket {
    /// Sends the preface and waits for the server's SETTINGS. A listen backlog or a proxy accepts
    /// connections even for a member that is stopping. hyper would send requests at once, and after the
    /// reset they could not be retried, because they might have been processed.
    async fn wait_for_server(&mut self) -> io::Result<()> {
        self.write_all(PREFACE).await?;
        self.flush().await?;
        self.first_byte = Some(self.read_u8().await?);
        self.preface_sent = PREFACE.len();
        Ok(())
    }
}

impl AsyncRead for PeerSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(byte) = self.first_byte.take_if(|_| into.remaining() > 0) {
            into.put_slice(&[byte]);
            return Poll::Ready(Ok(()));
        }
        let read = Pin::new(&mut self.socket).poll_read(cx, into);
        if let Poll::Ready(Err(error)) = &read
            && is_alert(error)
        {
            complain(&self.complaints, &self.url, &why(error, Other::Server));
        }
        read
    }
}

impl AsyncWrite for PeerSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.preface_sent > 0 {
            let skipped = self.preface_sent.min(data.len());
            self.preface_sent -= skipped;
            return Poll::Ready(Ok(skipped));
        }
        Pin::new(&mut self.socket).poll_write(cx, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silent_url_leaves_time_for_the_next() {
        let open = |url: String| async move {
            match url.as_str() {
                "silent" => std::future::pending().await,
                "closed" => Err(io::Error::from(io::ErrorKind::ConnectionRefused)),
                _ => Ok(url),
            }
        };
        let first = async |urls: &[&str]| {
            let urls = urls.iter().map(|url| (*url).to_owned()).collect();
            first_of(urls, Duration::from_millis(20), open).await.map_err(|error| error.kind())
        };
        assert_eq!(first(&["silent", "closed", "open", "other"]).await.as_deref(), Ok("open"));
        assert_eq!(first(&["closed", "silent"]).await, Err(io::ErrorKind::TimedOut));
        assert_eq!(first(&[]).await, Err(io::ErrorKind::NotFound));
    }
}
