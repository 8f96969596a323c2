//! The JSON gateway beside that of etcd 3.5: the same requests over HTTP, the same answers.

#![allow(clippy::unwrap_used, reason = "a test may panic and tell")]

mod mask;
mod routes;
mod rules;
mod sockets;
mod streams;

use crate::common;
