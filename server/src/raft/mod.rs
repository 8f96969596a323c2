//! Raft: the only room that knows openraft.
//!
//! Everything that changes the store passes through here once: client commands are gathered into
//! log entries ([`Proposer`]) and go to Raft here or through the leader ([`submit`]), entries are
//! made durable by the log ([`log_store`]), committed ones are applied to the store
//! ([`state_machine`]), and each waiting client gets its outcome from the member it asked
//! ([`flights`]). Reads ask only for the point they must not lie before ([`ReadBarrier`],
//! [`read_index`]).
//!
//! ```text
//!  Proposer ─entry─▶ submit ─▶ openraft ─append─▶ log_store ─▶ wal     (one fdatasync per group)
//!      ▲               │          │ committed
//!      │           the leader     ▼
//!      └── outcomes ─ flights ◀─ state_machine ─▶ store::Applier
//!  ReadBarrier ─▶ read_index ─▶ openraft, here or at the leader
//!
//!  network (out), inbound (in): other members, in the bytes of wire; snapshot: whole stores
//!  change, reconfigure: who the members are     election, leadership, transfer: who leads
//!  roll_call: who can take part in a change     version: what they agree on beside it
//!  quarantine, rebuild: a member whose store is not to be relied on, and how it gets another
//!  far_behind: a member that would answer too late
//!  force_new: one goes on without the others   planted: a first position that was never an entry
//!  replay: a log without Raft
//! ```
//!
//! A single node is a cluster of one and takes the same path.

mod auth_desk;
mod barrier;
mod change;
mod change_wire;
#[cfg(test)]
mod cluster_test;
mod codec;
#[cfg(feature = "planted-defects")]
pub(crate) mod defects;
mod election;
mod far_behind;
mod feature_level;
mod flights;
mod force_new;
mod handle;
mod housekeeping;
mod inbound;
mod leader_log;
mod leadership;
mod lease_desk;
mod log_room;
mod log_store;
mod network;
mod origin;
mod planted;
mod proposer;
mod quarantine;
mod read_index;
mod rebuild;
mod reconfigure;
mod replay;
mod responder;
mod roll_call;
mod roster;
mod snapshot;
mod start;
mod state_machine;
mod submit;
mod terms;
mod transfer;
mod types;
mod version;
mod watched;
mod wire;
mod write_here;

pub use auth_desk::AuthDesk;
pub use barrier::{BarrierError, ReadBarrier};
pub use change::{Change, ChangeError, Row};
pub use codec::CodecError;
pub(crate) use far_behind::FarBehind;
pub use feature_level::FEATURE_LEVEL;
pub(crate) use feature_level::check_level;
pub use force_new::ForceError;
pub use handle::{MoveError, RaftHandle, RaftStatus};
pub use housekeeping::{LogKeep, Room};
pub(crate) use leadership::Leadership;
pub use lease_desk::LeaseDesk;
pub use planted::{FIRST_POSITION, first_membership, plant};
pub(crate) use planted::{first_membership_with_jump, start_recovery_term};
pub(crate) use proposer::Late;
pub use proposer::{Phases, Proposal, ProposeError, Proposer, ProposerLimits, QueueLoad};
pub use reconfigure::ChangeRules;
pub use replay::{ReplayError, replay};
pub(crate) use roster::other_owner;
pub use roster::{members_of, owner_of};
pub(crate) use snapshot::{FileRow, Scratch};
pub use snapshot::{OpenEngine, Stores, StoresError};
pub(crate) use start::log_suffices;
pub use start::{RaftOptions, StartError};
pub use types::{ClusterId, Member, MemberId};
pub use version::{Agreed, Version};
pub use write_here::WriteHere;
