//! The node: the one place that builds the parts and joins them.
//!
//! ```text
//! main runtime      raft, apply, peers, signals, acceptor,  one thread
//!                   and its share of the connections
//! client runtimes   connections and their requests          a thread each; with main,
//!                                                           --keelson-client-threads of them
//! wal               log writer, segment preparer            two threads
//! compactor         removal of old revisions                one thread
//! scrubber          what is on disk, read again             one thread
//! log               lines on their way out                  one thread for each output
//! ```
//! A service gets handles and never makes another service.

mod after_panic;
mod auth;
mod boot;
mod bootstrap;
mod clients;
mod compactor;
mod end;
mod founding;
mod gauges;
mod identity;
mod integrity;
mod leases;
mod manager;
mod mend;
mod open_files;
mod peers;
mod probe;
mod run;
mod secured;
mod serving;
mod stamp;
mod status;
mod threads;
mod wal_timing;

pub use boot::BootError;
pub use founding::{Founding, FoundingError};
pub use identity::{Identity, IdentityError, added_member_id};
pub use run::{NodeError, run};
#[cfg(test)]
pub(crate) use threads::{POOL_THREADS_MAX, runtime};
pub(crate) use threads::{for_client, while_waited_for};
