//! One member as a process, seen by its clients: a module for each subject. Clusters are in a program
//! of their own, `cluster.rs`. One program, because each that is linked takes half a minute.

#![allow(clippy::unwrap_used, reason = "a test may panic and tell")]

mod common;

// What several subjects use.
#[path = "compat/normal.rs"]
mod normal;
#[path = "tls/pki.rs"]
mod pki;
#[path = "compat/script.rs"]
mod script;

mod auth;
mod backup;
mod bad_input;
mod compat;
mod ctl;
mod differential;
mod durability;
mod etcd_client;
mod fencing;
mod gateway;
mod http;
mod large_ranges;
mod lock;
mod python_client;
mod quick_start;
mod restart;
mod tidy;
mod tls;
mod upkeep;
mod watch;
