//! Where requests come from, as their connection tells it.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use super::untaken::Untaken;

/// The other side of a connection. Made once for each, and lent to its requests; services that are
/// generated find a copy among a request's extensions.
#[derive(Clone, Debug)]
pub struct Origin {
    /// Its address.
    pub peer: Peer,
    /// Whether the connection is secured.
    pub is_secured: bool,
    /// Whom its certificate names, under `--client-cert-auth`: the user that it speaks for where a
    /// request brings no token. None if it has no certificate, or one with an empty common name.
    pub certificate_user: Option<Arc<str>>,
    /// What it has asked for and not taken.
    pub untaken: Arc<Untaken>,
    /// The same of what it writes, and of calls of other services than KV, which wait for nothing that it
    /// reads.
    pub untaken_of_writes: Arc<Untaken>,
}

/// The address of the other side of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// Over TCP.
    Tcp(SocketAddr),
    /// Over a socket file, whose clients have no address.
    Unix,
}

impl Peer {
    /// Its IP address, if it has one.
    #[must_use]
    pub fn ip(self) -> Option<IpAddr> {
        match self {
            Self::Tcp(address) => Some(address.ip()),
            Self::Unix => None,
        }
    }

    /// What is said of all connections from the same place: the IP address, or that it is a socket file.
    pub(crate) fn source(self) -> String {
        self.ip().map_or_else(|| self.to_string(), |ip| ip.to_string())
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix => f.write_str("a Unix socket"),
        }
    }
}
