//! Backups, in etcd's own form: a bbolt file with etcd's buckets, and the SHA-256 of it behind it.
//!
//! ```text
//! View ─▶ store::History ─▶ schema ─▶ bolt::Plan, bolt::Writer ─▶ Maintenance.Snapshot    (export)
//! file ─▶ hash, bolt::Database::check ─▶ schema ─▶ store::Importer ─▶ a data directory     (restore)
//! ```
//! The form is that of etcd 3.5, which all later versions read too. What a file says of members and
//! alarms is dropped by a restore: the members are those that are given then.

mod auth;
mod crc32c;
mod export;
mod file;
mod hashkv;
mod progress;
mod restore;
mod schema;
mod status;

pub(crate) use crc32c::Crc32c;
pub use export::{Backup, BackupError, ClusterFacts};
pub use file::{FileError, HashCheck, SnapshotFile, hash_check_of};
pub use hashkv::{HashError, HashKv, hash_kv};
pub use progress::{Progress, Step};
pub(crate) use restore::restore_with;
pub use restore::{RESTORING, RestoreError, RestoreOptions, Restored, restore};
pub use schema::STORAGE_VERSION;
pub use status::{Status, status};
