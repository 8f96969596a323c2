//! TLS among members and for clients: who is let in, who is kept out and told why, and certificates
//! that change under load.

#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "a test may panic and tell")]

mod channel;

mod clients;
mod ctl;
mod handshakes;
mod members;
mod outsiders;
mod rotation;
mod runbook;
mod sockets;
mod start;
mod users;

use crate::{common, pki};
