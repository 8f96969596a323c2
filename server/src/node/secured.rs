//! The certificates of both sides, and where the node listens with them.

use std::io;
use std::sync::Arc;
use std::time::SystemTime;

use super::clients;
use super::open_files::Room;
use super::run::NodeError;
use crate::config::{Config, TransportSecurity, Url};
use crate::tls::{Fixtures, Side, Tls, TlsError, TlsListener};
use crate::transport::{Acceptor, Address, Connections, Listen, Speaks};

/// The certificates of both sides.
#[derive(Clone, Debug)]
pub(super) struct Secured {
    pub(super) clients: Tls,
    pub(super) peers: Tls,
}

impl Secured {
    /// Reads all files, and follows them from here on.
    pub(super) fn load(config: &Config) -> Result<Self, TlsError> {
        let (client, peer) = (&config.client, &config.peer);
        let listened = [&client.listen_urls[..], &config.metrics.listen_urls].concat();
        let clients = load(config, Side::Clients, &client.tls, &listened, &client.advertise_urls)?;
        let peers = load(config, Side::Peers, &peer.tls, &peer.listen_urls, &peer.advertise_urls)?;
        for tls in [&clients, &peers] {
            tokio::spawn(tls.clone().follow());
        }
        Ok(Self { clients, peers })
    }
}

fn load(
    config: &Config,
    side: Side,
    given: &TransportSecurity,
    listened: &[Url],
    advertised: &[Url],
) -> Result<Tls, TlsError> {
    if given.auto && given.cert_file.is_some() {
        tracing::warn!(?side, "auto-tls is ignored because a certificate is configured");
    }
    let secured = listened.iter().any(|url| url.scheme.is_secured());
    if given.cert_file.is_some() && !secured {
        tracing::warn!(?side, "a certificate is configured, but no listen URL uses https or unixs");
    }
    let folder = match side {
        Side::Clients => "client",
        Side::Peers => "peer",
    };
    let mut hosts: Vec<_> =
        listened.iter().chain(advertised).map(|url| url.server_name().to_owned()).collect();
    hosts.sort_unstable();
    hosts.dedup();
    let fixtures = Fixtures { dir: config.member.data_dir.join("fixtures").join(folder), hosts };
    let clock = {
        #[expect(clippy::disallowed_methods, reason = "the node is where clocks are read")]
        Arc::new(SystemTime::now)
    };
    Tls::load(side, given, &config.tls, &fixtures, clock)
}

/// A listener's acceptor, and where its connections come out.
pub(super) type Listening = (Acceptor, Vec<Connections>);

/// All listeners, bound.
pub(super) struct Listeners {
    pub(super) clients: Listening,
    pub(super) metrics: Listening,
    pub(super) peers: Listening,
}

impl Listeners {
    /// Binds all addresses, so that one that is taken ends the start before anything has begun.
    pub(super) fn bind(config: &Config, secured: &Secured, room: Room) -> Result<Self, NodeError> {
        let reuse_port = config.client.reuse_port;
        let bind = |urls: &[Url], tls: &Tls, runtimes: usize, connections_max: usize| {
            Acceptor::bind(&listens(urls, tls)?, runtimes, reuse_port, connections_max)
        };
        let runtimes = clients::runtimes(config);
        let clients = bind(&config.client.listen_urls, &secured.clients, runtimes, room.clients);
        let metrics = bind(&config.metrics.listen_urls, &secured.clients, 1, room.metrics);
        let peers = bind(&config.peer.listen_urls, &secured.peers, 1, room.members);
        Ok(Self {
            clients: clients.map_err(NodeError::Listen)?,
            metrics: metrics.map_err(NodeError::Listen)?,
            peers: peers.map_err(NodeError::ListenPeers)?,
        })
    }
}

/// Each address once, and one queue of handshakes for all of them.
fn listens(urls: &[Url], tls: &Tls) -> io::Result<Vec<Listen>> {
    let listener = Arc::new(TlsListener::new(tls.clone()));
    let mut all: Vec<Listen> = Vec::new();
    for url in urls {
        let address = address(url)?;
        let speaks = match url.scheme.is_secured() {
            true => Speaks::Tls(Arc::clone(&listener)),
            false => Speaks::Plain,
        };
        match all.iter_mut().find(|known| known.address == address) {
            // Only http and https can be here twice.
            Some(known) if url.port != 0 => known.speaks = Speaks::Either(Arc::clone(&listener)),
            Some(_) | None => all.push(Listen { address, speaks }),
        }
    }
    Ok(all)
}

fn address(url: &Url) -> io::Result<Address> {
    let file = url.socket_file().map(Address::Unix);
    file.or_else(|| url.bind_address().map(Address::Tcp)).ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidInput, format!("{url} resolves to no address"))
    })
}
