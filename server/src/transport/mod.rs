//! Connections: accept, secure, tell the protocol, serve.
//!
//! One acceptor deals connections out, each to the runtime that has the fewest; a connection stays
//! where it was put, and so do its requests. HTTP/2 is told from HTTP/1.1 by its first bytes, whatever
//! the handshake of TLS has settled on; anything else is closed.

mod accept;
mod cork;
mod head_timer;
mod http;
mod listen;
mod names;
mod origin;
mod serve;
mod sniff;
mod socket;
mod spin;
mod stream;
mod untaken;

pub use accept::{Acceptor, Connections, Load};
pub use listen::{Address, Listen, Speaks};
pub use origin::{Origin, Peer};
pub use serve::{ServeOptions, Server, run_plain};
pub use untaken::Untaken;

// The peer listener is made of the same parts.
pub(crate) use http::{Http, HttpOptions};
pub(crate) use http::{Uncorked, uncorked};
pub(crate) use names::{addresses_of, host_at};
pub(crate) use serve::serve;
pub(crate) use socket::Socket;
pub(crate) use stream::Stream;
pub(crate) use untaken::Room;
