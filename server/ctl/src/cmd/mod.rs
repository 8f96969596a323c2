//! The commands, a file for each group.

mod alarm;
mod auth;
mod check;
mod cluster;
mod completion;
mod downgrade;
mod elect;
mod endpoint;
mod exec;
mod held;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod member;
mod mirror;
mod role;
mod snapshot;
mod txn;
mod user;
mod watch;
mod watch_stream;

use std::ffi::OsString;

use clap::Subcommand;

use crate::Program;
use crate::failure::Failure;
use crate::options::Global;
use crate::show::{Answer, Printer, say};

/// What a command works with.
pub(crate) struct Context {
    pub(crate) global: Global,
    pub(crate) printer: Printer,
    pub(crate) program: Program,
}

impl Context {
    pub(crate) fn show(&self, answer: &Answer<'_>) -> Result<(), Failure> {
        self.printer.show(answer)
    }
}

/// What is left to do when a command has run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Done {
    Exit,
    /// Run the tool for files with these arguments.
    Utl(Vec<OsString>),
}

/// All commands.
#[derive(Subcommand)]
pub(crate) enum Command {
    Get(kv::Get),
    Put(kv::Put),
    Del(kv::Del),
    Txn(txn::Txn),
    Compaction(kv::Compaction),
    Watch(watch::Watch),
    /// Manage leases
    #[command(subcommand)]
    Lease(lease::Lease),
    Lock(lock::Lock),
    Elect(elect::Elect),
    /// Manage cluster membership
    #[command(subcommand)]
    Member(member::Member),
    /// Check the health, status and hash of endpoints
    #[command(subcommand)]
    Endpoint(endpoint::Endpoint),
    MoveLeader(maintenance::MoveLeader),
    /// List and clear alarms
    #[command(subcommand)]
    Alarm(alarm::Alarm),
    Defrag(maintenance::Defrag),
    /// Save, inspect and restore backups
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
    MakeMirror(mirror::MakeMirror),
    /// Enable, disable and inspect authentication
    #[command(subcommand)]
    Auth(auth::Auth),
    /// Manage users
    #[command(subcommand)]
    User(user::User),
    /// Manage roles and their permissions
    #[command(subcommand)]
    Role(role::Role),
    /// Test a cluster's performance and memory use
    #[command(subcommand)]
    Check(check::Check),
    /// Downgrade the cluster version
    #[command(subcommand)]
    Downgrade(downgrade::Downgrade),
    Completion(completion::Completion),
    /// Show the global flags
    Options,
    /// Show the version
    Version,
}

impl Command {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<Done, Failure> {
        match self {
            Self::Snapshot(command) => return command.run(ctx).await,
            Self::Get(command) => command.run(ctx).await,
            Self::Put(command) => command.run(ctx).await,
            Self::Del(command) => command.run(ctx).await,
            Self::Txn(command) => command.run(ctx).await,
            Self::Compaction(command) => command.run(ctx).await,
            Self::Watch(command) => command.run(ctx).await,
            Self::Lease(command) => command.run(ctx).await,
            Self::Lock(command) => command.run(ctx).await,
            Self::Elect(command) => command.run(ctx).await,
            Self::Member(command) => command.run(ctx).await,
            Self::Endpoint(command) => command.run(ctx).await,
            Self::MoveLeader(command) => command.run(ctx).await,
            Self::Alarm(command) => command.run(ctx).await,
            Self::Defrag(command) => command.run(ctx).await,
            Self::MakeMirror(command) => command.run(ctx).await,
            Self::Auth(command) => command.run(ctx).await,
            Self::User(command) => command.run(ctx).await,
            Self::Role(command) => command.run(ctx).await,
            Self::Check(command) => command.run(ctx).await,
            Self::Downgrade(command) => command.run(ctx).await,
            Self::Completion(command) => command.run(ctx),
            Self::Options => completion::options(ctx),
            Self::Version => version(&ctx.program),
        }?;
        Ok(Done::Exit)
    }
}

/// The lines that scripts cut, and our own version below them.
fn version(program: &Program) -> Result<(), Failure> {
    let etcd = program.etcd_version;
    let api = etcd.rsplit_once('.').map_or(etcd, |(api, _)| api);
    say(format!("etcdctl version: {etcd}\nAPI version: {api}"))?;
    say(format!("Keelson version: {}", env!("CARGO_PKG_VERSION")))
}

/// Refuses arguments that a command has no use for.
pub(crate) fn no_arguments(args: &[OsString], text: &str) -> Result<(), Failure> {
    if args.is_empty() { Ok(()) } else { Err(Failure::bad_args(text)) }
}

/// An argument as text; names are never anything else.
pub(crate) fn text(arg: &OsString) -> Result<String, Failure> {
    let refused = || Failure::bad_args(format!("{arg:?} is not UTF-8"));
    arg.to_str().map(str::to_owned).ok_or_else(refused)
}

/// An argument as the bytes that it has.
pub(crate) fn bytes(arg: &OsString) -> bytes::Bytes {
    use std::os::unix::ffi::OsStrExt as _;
    bytes::Bytes::copy_from_slice(arg.as_bytes())
}

/// Exactly one argument.
pub(crate) fn one<'a>(args: &'a [OsString], wrong: &str) -> Result<&'a OsString, Failure> {
    match args {
        [one] => Ok(one),
        _ => Err(Failure::bad_args(wrong)),
    }
}
