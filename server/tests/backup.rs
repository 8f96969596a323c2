//! Backups and restores, between keelson and etcd in all directions: what is restored answers like
//! what was backed up, at every revision that is left.

#![allow(
    clippy::unwrap_used,
    unreachable_pub,
    reason = "a test may panic and tell, and its parts are modules of it"
)]

mod damage;
mod migration;
mod recovery;
mod released;
mod restored;
mod tools;
mod verified;
