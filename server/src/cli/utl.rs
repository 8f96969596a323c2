//! `keelson utl`: work on files, without a server. The flags are those of etcd's tool.

mod hashkv;
mod verify;

use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use keelson_ctl::Reply;
use keelson_ctl::output::{self, Column, Format};
use keelson_wal::disk::RealDisk;

use super::reporter::Reporter;
use super::{ETCD_VERSION, KEELSON_VERSION};
use crate::backup::{
    self, HashCheck, RestoreOptions, Restored, SnapshotFile, Status, Step, restore_with, status,
};
use crate::config::{self, Config, Sources};
use crate::raft::Stores;
use crate::verify::Finding;

const EXAMPLES: &str = "\
Examples:
  Back up a running member, and check the backup:
    keelson ctl --endpoints localhost:2379 snapshot save backup.db
    keelson utl snapshot status backup.db -w table

  Restore a single node, and start it:
    keelson utl snapshot restore backup.db --data-dir /var/lib/keelson/data
    keelson --data-dir /var/lib/keelson/data

  Restore a cluster: the same file on each machine, with each machine's own name and URL:
    keelson utl snapshot restore backup.db --name a --data-dir /var/lib/keelson/data \\
      --initial-cluster a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380 \\
      --initial-advertise-peer-urls http://10.0.0.1:2380

  Migrate the data of a cleanly stopped etcd:
    keelson utl snapshot restore /var/lib/etcd/member/snap/db --skip-hash-check \\
      --bump-revision 0 --data-dir /var/lib/keelson/data

The user that runs the server must own the restored directories.";

/// Offline tools for snapshots and data directories.
#[derive(Clone, Debug, PartialEq, Eq, Parser)]
#[command(name = "keelson utl", bin_name = "keelson utl", after_help = EXAMPLES)]
pub struct Utl {
    /// Output format
    #[arg(short, long, global = true, value_name = "FORMAT", value_enum, default_value_t)]
    write_out: Format,
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
enum Command {
    /// Inspect and restore Keelson and etcd snapshots.
    #[command(subcommand, after_help = EXAMPLES)]
    Snapshot(Snapshot),
    /// Hash the keys of a snapshot with etcd's algorithm.
    Hashkv(hashkv::HashkvArgs),
    /// Verify the data directory of a stopped member.
    Verify(verify::VerifyArgs),
    /// Do nothing: Keelson reclaims disk space automatically.
    Defrag(DefragArgs),
    /// Print the version.
    Version,
}

#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
enum Snapshot {
    /// Verify a snapshot and print its hash, revision and size.
    Status(StatusArgs),
    /// Create a member's data directory from a snapshot.
    Restore(RestoreArgs),
}

#[derive(Clone, Debug, PartialEq, Eq, Args)]
struct StatusArgs {
    /// Snapshot file; its pages are verified, and its checksum if it has one
    file: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq, Args)]
struct DefragArgs {
    /// Data directory of a stopped member
    #[arg(long)]
    data_dir: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq, Args)]
#[command(after_help = EXAMPLES)]
struct RestoreArgs {
    /// Snapshot file
    file: PathBuf,
    /// The member's name
    #[arg(long, default_value = "default")]
    name: String,
    /// Data directory to create; must be new or empty [default: <name>.etcd]
    #[arg(long)]
    data_dir: Option<String>,
    /// WAL directory [default: inside the data directory]
    #[arg(long)]
    wal_dir: Option<String>,
    /// Members of the restored cluster, as name=peer-url,... [default: only this member]
    #[arg(long, value_name = "NAME=URL,...")]
    initial_cluster: Option<String>,
    /// Bootstrap token of the restored cluster; use the same one on all members
    #[arg(long)]
    initial_cluster_token: Option<String>,
    /// Peer URLs of this member [default: http://localhost:2380]
    #[arg(long, value_name = "URL,...")]
    initial_advertise_peer_urls: Option<String>,
    /// Accept a file without a checksum, such as member/snap/db of a stopped etcd
    #[arg(long, num_args = 0..=1, require_equals = true, default_value = "false",
          default_missing_value = "true", action = clap::ArgAction::Set)]
    skip_hash_check: bool,
    /// Add exactly this much to the backup's revision; 0 keeps the revision and the history [default:
    /// at first start the revision jumps to a value derived from the time of the restore, so that no
    /// revision or fencing token is issued twice]
    #[arg(long, value_parser = clap::value_parser!(i64).range(0..))]
    bump_revision: Option<i64>,
    /// Compact up to the raised revision, so that watchers must resynchronize; implied whenever the
    /// revision is raised
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true",
          action = clap::ArgAction::Set)]
    mark_compacted: Option<bool>,
    /// Accepted for etcdutl compatibility; has no effect
    #[arg(long, hide = true)]
    initial_memory_map_size: Option<u64>,
}

/// Reads the arguments behind the name that is typed: `keelson utl`, `etcdutl`.
pub(super) fn parse(name: &'static str, args: &[OsString]) -> Result<Utl, Reply> {
    let command = Utl::command().name(name).bin_name(name);
    let matches = keelson_ctl::read_line(command, args)?;
    Ok(Utl::from_arg_matches(&matches).expect("what was read is whole"))
}

/// Does what was asked; the answer goes to `out`.
///
/// # Errors
/// It cannot be done; then nothing has been made.
pub fn run(utl: &Utl, out: &mut dyn Write) -> Result<()> {
    let mut reporter = Reporter::new();
    let done = match &utl.command {
        Command::Snapshot(Snapshot::Status(args)) => run_status(args, utl.write_out, &mut reporter),
        Command::Snapshot(Snapshot::Restore(args)) => run_restore(args, &mut reporter),
        Command::Hashkv(args) => hashkv::run(args, utl.write_out, &mut reporter),
        Command::Verify(args) => verify::run(args, utl.write_out, &mut reporter),
        Command::Defrag(args) => run_defrag(args),
        Command::Version => Ok(versions()),
    };
    reporter.end();
    out.write_all(done?.as_bytes()).context("writing the output")
}

/// The lines that scripts cut, and our own version below them.
fn versions() -> String {
    let api = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(api, _)| api);
    format!(
        "etcdutl version: {ETCD_VERSION}\nAPI version: {api}\nKeelson version: {KEELSON_VERSION}\n"
    )
}

fn run_defrag(args: &DefragArgs) -> Result<String> {
    let dir = &args.data_dir;
    if !Stores::dir_that_counts(&RealDisk, &dir.join("member"))?.is_dir() {
        return Err(Finding::NoMember(dir.clone()).into());
    }
    Ok(format!("Nothing to do in {}: Keelson reclaims disk space automatically\n", dir.display()))
}

fn run_status(args: &StatusArgs, format: Format, reporter: &mut Reporter) -> Result<String> {
    let mut progress = |step: Step, done, total| reporter.tell(step.text(), done, total);
    let hash = backup::hash_check_of(&args.file)?;
    let file = SnapshotFile::open(&args.file, hash, &mut progress)?;
    let found = status(&file, &mut progress)?;
    let Status { hash, revision, total_key, total_size } = found;
    let columns = [
        Column::new("hash", "Hash", hash).shown_as(format!("{hash:x}")),
        Column::new("revision", "Revision", revision),
        Column::new("total keys", "Keys", total_key),
        Column::new("total size", "Size", total_size).shown_as(output::human_bytes(total_size)),
    ];
    let json = serde_json::to_string(&found).context("writing JSON")?;
    Ok(output::record(format, &columns, &json))
}

fn run_restore(args: &RestoreArgs, reporter: &mut Reporter) -> Result<String> {
    let (jump, bump_revision) = (args.bump_revision.is_none(), args.bump_revision.unwrap_or(1));
    match (args.mark_compacted, bump_revision) {
        (Some(true), 0) => bail!(
            "--mark-compacted needs --bump-revision greater than 0: otherwise revisions issued \
             after the backup are reused"
        ),
        (Some(false), bump) if bump > 0 => bail!(
            "--mark-compacted=false needs --bump-revision 0: the skipped revisions have no \
             history to watch"
        ),
        _ => {}
    }
    let config = config_of(args)?;
    let hash = if args.skip_hash_check { HashCheck::Skipped } else { HashCheck::Required };
    let options = RestoreOptions {
        file: args.file.clone(),
        hash,
        member: config.member,
        peer_urls: config.peer.advertise_urls,
        bump_revision,
    };
    let restored = restore_with(&options, jump, &mut |step: Step, done, total| {
        reporter.tell(step.text(), done, total)
    })?;
    let mut text = told(&restored, &options);
    text.push_str(if jump {
        "At first start both revisions jump to a value derived from the time of this restore\n"
    } else {
        "With --bump-revision, revisions and fencing tokens issued after this backup can be issued again\n"
    });
    Ok(text)
}

/// The server's own reading of its flags at a first start: what is restored starts with the same.
fn config_of(args: &RestoreArgs) -> Result<Config> {
    let given = [
        ("name", Some(&args.name)),
        ("data-dir", args.data_dir.as_ref()),
        ("wal-dir", args.wal_dir.as_ref()),
        ("initial-cluster", args.initial_cluster.as_ref()),
        ("initial-cluster-token", args.initial_cluster_token.as_ref()),
        ("initial-advertise-peer-urls", args.initial_advertise_peer_urls.as_ref()),
    ];
    let given = given.into_iter().filter_map(|(name, text)| Some(format!("--{name}={}", text?)));
    let sources = Sources::new(given.map(OsString::from), []);
    let no_file = |_: &std::path::Path| Ok(String::new());
    let loaded = config::load(sources, &no_file)?;
    loaded.config.validate_restore()?;
    Ok(loaded.config)
}

fn told(restored: &Restored, options: &RestoreOptions) -> String {
    let Restored { revision, compacted, changes, leases, alarms, founding } = restored;
    let dir = options.member.data_dir.display();
    let identity = founding.identity;
    let mut text = format!(
        "Restored {changes} records and {leases} leases into {dir}: revision {}, compacted {}\n\
         Member {} of cluster {}\n",
        revision.0, compacted.0, identity.member_id, identity.cluster_id
    );
    if *alarms > 0 {
        text.push_str(&format!("Dropped {alarms} alarms: they belonged to the former members\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// There are no flags for certificates here, as a restore talks to nobody.
    #[test]
    fn a_cluster_of_secured_members_is_restored_like_any_other() {
        let cluster = "--initial-cluster=a=https://10.0.0.1:2380,b=https://10.0.0.2:2380";
        let url = "--initial-advertise-peer-urls=https://10.0.0.1:2380";
        let restore = ["snapshot", "restore", "backup.db", "--name=a", cluster, url];
        let utl = parse("keelson utl", &restore.map(OsString::from)).unwrap();
        let Command::Snapshot(Snapshot::Restore(args)) = utl.command else {
            panic!("it is no restore")
        };
        let config = config_of(&args).unwrap();
        assert_eq!(config.member.initial_cluster.len(), 2);
        let other = RestoreArgs { name: "c".to_owned(), ..args };
        assert!(config_of(&other).is_err(), "it is not in the list");
    }
}
