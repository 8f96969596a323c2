//! `utl verify`: whether a data directory is good.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;

use super::Format;
use super::output::{self, Column};
use crate::cli::reporter::Reporter;
use crate::verify::{Verdict, verify};

const EXAMPLES: &str = "\
Examples:
  Verify a stopped member without changing its data:
    keelson utl verify --data-dir /var/lib/keelson/data

  With a separate WAL directory and JSON output:
    keelson utl verify --data-dir /var/lib/keelson/data --wal-dir /var/lib/keelson-wal -w json

The data disk needs space for a copy of the WAL; SST files are hard-linked. On corruption, the
command names the file, entry or key and exits with 1. Replace a corrupt member
(docs/operations/members.md), or restore a single-node cluster from a backup.";

#[derive(Clone, Debug, PartialEq, Eq, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct VerifyArgs {
    /// Data directory of a stopped member
    #[arg(long)]
    data_dir: PathBuf,
    /// WAL directory [default: inside the data directory]
    #[arg(long)]
    wal_dir: Option<PathBuf>,
}

pub(super) fn run(args: &VerifyArgs, format: Format, reporter: &mut Reporter) -> Result<String> {
    let mut progress = |step: &'static str, done, total| reporter.tell(step, done, total);
    let verdict = verify(&args.data_dir, args.wal_dir.as_deref(), &mut progress)?;
    match format {
        Format::Simple => Ok(told(&verdict)),
        Format::Json | Format::Table | Format::Fields => {
            let json = serde_json::to_string(&verdict)?;
            Ok(output::record(format, &columns(&verdict), &json))
        }
    }
}

fn told(verdict: &Verdict) -> String {
    let entries = match verdict.log {
        Some([first, last]) => format!("entries {first} to {last}"),
        None => "no entries".to_owned(),
    };
    let torn = match &verdict.torn_tail {
        Some(torn) => format!(
            "\n        torn tail ({torn}): that write was never acknowledged, and the next start discards it"
        ),
        None => String::new(),
    };
    let replay = match (verdict.from_the_beginning, verdict.replayed) {
        (true, _) => "the whole WAL, replayed into an empty store, gives the same state".to_owned(),
        (false, _) if verdict.lacking > 0 => format!(
            "nothing to replay; the WAL lacks {} entries that the store has, which peers will \
             resend",
            verdict.lacking
        ),
        (false, 0) => "nothing to replay; the start of the WAL is purged".to_owned(),
        (false, count) => {
            format!("{count} unflushed entries replayed; the start of the WAL is purged")
        }
    };
    format!(
        "log     {entries} in {} segments: intact{torn}\nstate   revision {}, compacted {}, {} \
         keys, {} changes, {} leases with {} keys: consistent\nreplay  {replay}\n",
        verdict.segments,
        verdict.revision,
        verdict.compacted,
        verdict.keys,
        verdict.changes,
        verdict.leases,
        verdict.attached,
    )
}

fn columns(verdict: &Verdict) -> [Column; 7] {
    let last = verdict.log.map_or(0, |[_, last]| last);
    [
        Column::new("last entry", "LastEntry", last),
        Column::new("applied", "Applied", verdict.applied.unwrap_or(0)),
        Column::new("replayed", "Replayed", verdict.replayed),
        Column::new("revision", "Revision", verdict.revision),
        Column::new("compacted", "Compacted", verdict.compacted),
        Column::new("keys", "Keys", verdict.keys),
        Column::new("leases", "Leases", verdict.leases),
    ]
}
