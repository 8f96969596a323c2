//! `utl hashkv`: the hash of a snapshot's keys.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;

use super::Format;
use super::output::{self, Column};
use crate::backup::{HashKv, SnapshotFile, hash_check_of, hash_kv};
use crate::cli::reporter::Reporter;

const EXAMPLES: &str = "\
Examples:
  Compare an etcd backup with the etcd members:
    keelson utl hashkv backup.db
    keelson ctl endpoint hashkv --cluster --rev 1234

Keelson members use a different hash for `endpoint hashkv`: compare it only between members.";

#[derive(Clone, Debug, PartialEq, Eq, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct HashkvArgs {
    /// Snapshot file; its pages are verified, and its checksum if it has one
    file: PathBuf,
    /// Hash up to this revision; 0 means the snapshot's revision
    #[arg(long, default_value_t = 0)]
    rev: i64,
}

pub(super) fn run(args: &HashkvArgs, format: Format, reporter: &mut Reporter) -> Result<String> {
    let mut progress = |step: crate::backup::Step, done, total| {
        reporter.tell(step.text(), done, total);
    };
    let hash = hash_check_of(&args.file)?;
    let file = SnapshotFile::open(&args.file, hash, &mut progress)?;
    let found = hash_kv(&file, args.rev, &mut progress)?;
    let HashKv { hash, hash_revision, compact_revision } = found;
    let columns = [
        Column::new("hash", "Hash", hash),
        Column::new("hash revision", "HashRevision", hash_revision),
        Column::new("compact revision", "CompactRevision", compact_revision),
    ];
    Ok(output::record(format, &columns, &serde_json::to_string(&found)?))
}
