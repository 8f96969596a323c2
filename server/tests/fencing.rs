//! Locks with tokens: what Guard, Verify and Unlock say of a place that is held, waits, is gone, or
//! was taken by somebody else since; and that no update is lost under holders that stand still past
//! their leases, while without the token some are.
//!
//! `KEELSON_GUARDED_SECTIONS` sets how many guarded sections are run (a night's run: 100000).

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test may panic and tell")]

mod hands;
mod outcomes;
mod sections;

use crate::common;
