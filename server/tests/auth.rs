//! Who may do what, seen from outside: every request of every service by everybody, tokens of both
//! kinds in a cluster, certificates, what is never written down, and what only means harm.
//!
//! `KEELSON_AUTH_RPC_CHECKS` sets the number of requests that are drawn by chance (a night's run:
//! some millions), `KEELSON_AUTH_SEED` another course.

#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "a test may panic and tell")]

mod callers;
mod draw;
mod model;
mod table;

mod certificates;
mod chance;
mod every_rpc;
mod harm;
mod keep_alive;
mod members;
mod queues;
mod secrets;
mod signed;
mod streams;

use crate::{common, pki};
