//! What is on a member's disk is what was written there, and members that have applied the same
//! hold the same: looked after all the time, and put right without an operator.
//!
//! ```text
//!  scrub    files on disk against their sums ┐
//!  store    a read or write that met damage  ├─▶ condition ─▶ quarantine ─▶ heal
//!  compare  digests and hashes of members    ┘    (marker)    no client,    a copy of another's
//!                                                             no lead       store, own log after it
//! ```
//! Findings come from three sides: [`scrub`] reads what is on disk again and again, the store meets
//! damage while it works, and [`compare`] asks the other members. Whoever is wrong, which [`judge`]
//! says by majority, quarantines itself: [`condition`]. It goes on to vote and to append, as its log
//! is sound, but answers no client and does not lead. [`heal`] fetches another member's store
//! ([`mod@fetch`] here, [`desk`] there) and Raft puts it in the place of the damaged one once the own
//! log has brought it to where this member was.

mod baseline;
mod compare;
mod condition;
mod desk;
mod fetch;
mod heal;
mod judge;
mod manifest;
mod mixed_restore;
mod reader;
mod scrub;
pub(crate) mod small_file;
mod wire;

pub(crate) use baseline::forget_lost_tables;
pub(crate) use compare::{CompareOptions, Comparer};
pub use condition::{Finding, Integrity, Kind};
pub(crate) use desk::Desk;
pub(crate) use fetch::{Fetch, fetch, is_sound};
pub(crate) use heal::Healer;
pub(crate) use scrub::Scrubber;
pub(crate) use wire::known_members;
