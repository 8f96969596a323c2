//! Members as processes, three or five: what one is told all know, what was acknowledged stays whoever dies,
//! and nobody is told what is not true.
//!
//! `KEELSON_CLUSTER_ROUNDS` sets the number of kills of single members and of the whole cluster (a
//! night's run: 50 and more), `KEELSON_KILL_SEED` another course.

#![allow(clippy::unwrap_used, reason = "a test may panic and tell")]

mod common;

#[allow(dead_code, reason = "another test file uses the rest")]
#[path = "durability/checker.rs"]
mod checker;
#[path = "durability/history.rs"]
mod history;
#[allow(dead_code, reason = "another test file uses the rest")]
#[path = "durability/load.rs"]
mod load;

#[path = "cluster/book.rs"]
mod book;
#[path = "cluster/clock.rs"]
mod clock;
#[path = "cluster/ctl.rs"]
mod ctl;
#[path = "cluster/five.rs"]
mod five;
#[path = "cluster/follow.rs"]
mod follow;
#[path = "cluster/force_new.rs"]
mod force_new;
#[path = "cluster/holder.rs"]
mod holder;
#[path = "cluster/identity.rs"]
mod identity;
#[path = "cluster/integrity.rs"]
mod integrity;
#[path = "cluster/kill.rs"]
mod kill;
#[path = "cluster/leadership.rs"]
mod leadership;
#[path = "cluster/lease.rs"]
mod lease;
#[path = "cluster/link.rs"]
mod link;
#[path = "cluster/lost_state.rs"]
mod lost_state;
#[path = "cluster/membership.rs"]
mod membership;
#[path = "cluster/pause.rs"]
mod pause;
#[path = "cluster/quorum.rs"]
mod quorum;
#[path = "cluster/resize.rs"]
mod resize;
#[path = "cluster/scene.rs"]
mod scene;
#[path = "cluster/serving.rs"]
mod serving;
#[path = "cluster/snapshot.rs"]
mod snapshot;
#[path = "cluster/upgrade.rs"]
mod upgrade;
#[path = "cluster/versions.rs"]
mod versions;
#[path = "cluster/watch.rs"]
mod watch;
