//! What leases cost: their memory, their keep-alives, and the end of many at once.

mod expiry;
mod grants;
mod keep_alive;
mod memory;
mod messages;

use std::path::{Path, PathBuf};

use anyhow::ensure;

use crate::figures::{self, Figures};
use crate::paired::Programs;
use crate::server::Spec;

pub const HELP: &str = "\
Scenarios:
  memory      --clients clients grant --leases long-lived leases. Memory per lease is the growth in
              RSS after the first tenth, which excludes one-time allocations.
  keep-alive  --clients clients, each with one lease and stream, 10 per connection, renew at full
              speed for --seconds. Then 1 % as many clients renew 100 leases each in bursts, as
              etcd's Go client does. Then one client renews one lease.
  expiry      --expiring leases with one key each are renewed in one burst and expire --ttl seconds
              later, while a watcher records the deletions. Other keys are written at --put-rate
              during the expiry, and for --seconds before it as a baseline.

A lease is due one TTL after its last renewal was sent. An earlier deletion fails the run; a later
one counts as lateness. CPU is the server's user and system time until it is idle. In expiry, the
baseline cost of the puts is subtracted.

Examples:
  All scenarios, Keelson against etcd, three alternating rounds:
    keelson-bench lease --keelson target/release/keelson --etcd /usr/bin/etcd

  100,000 leases that expire in the same second; etcd takes two minutes for that:
    keelson-bench lease --keelson target/release/keelson --etcd /usr/bin/etcd \\
        --scenarios expiry --expiring 100000 --ttl 60 --rounds 1";

/// What is run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Scenario {
    /// Memory per lease
    Memory,
    /// Keep-alive throughput
    KeepAlive,
    /// Many leases that expire in the same second
    Expiry,
}

/// What to compare, and how.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    #[command(flatten)]
    pub programs: Programs,
    /// Scenarios to run, in order
    #[arg(long, value_enum, value_delimiter = ',', default_value = "memory,keep-alive,expiry")]
    scenarios: Vec<Scenario>,
    /// Number of rounds
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Duration of `keep-alive` and of the baseline writes of `expiry`, in seconds
    #[arg(long, default_value_t = 4.0)]
    seconds: f64,
    /// Number of concurrent clients
    #[arg(long, default_value_t = 1000)]
    clients: usize,
    /// Number of leases in `memory`
    #[arg(long, default_value_t = 100_000)]
    leases: u32,
    /// Number of leases in `expiry`
    #[arg(long, default_value_t = 20_000)]
    expiring: u32,
    /// Lease TTL in `expiry`, in seconds; must cover the grants, their puts and --seconds
    #[arg(long, default_value_t = 20)]
    ttl: u32,
    /// Puts per second during `expiry`
    #[arg(long, default_value_t = 500.0)]
    put_rate: f64,
    /// Also write the results of every round to this JSON file
    #[arg(long)]
    json: Option<PathBuf>,
}

impl Options {
    fn validate(&self) -> anyhow::Result<()> {
        ensure!(self.rounds > 0, "--rounds must be at least 1");
        ensure!(self.clients > 0, "--clients must be at least 1");
        ensure!(self.leases >= 10, "--leases must be at least 10");
        ensure!(self.expiring > 0, "--expiring must be at least 1");
        ensure!(self.ttl >= 2, "--ttl must be at least 2, etcd's minimum");
        ensure!(self.seconds.is_finite() && self.seconds > 0.0, "--seconds must be above 0");
        ensure!(self.put_rate.is_finite() && self.put_rate > 0.0, "--put-rate must be above 0");
        Ok(())
    }
}

impl Scenario {
    fn title(self, options: &Options) -> String {
        match self {
            Self::Memory => format!("memory, {} leases", options.leases),
            Self::KeepAlive => format!("keep-alive, {} clients", options.clients),
            Self::Expiry => format!("expiry, {} leases at once", options.expiring),
        }
    }

    fn measure(self, options: &Options, spec: &Spec, folder: &Path) -> anyhow::Result<Figures> {
        match self {
            Self::Memory => memory::measure(options, spec, folder),
            Self::KeepAlive => keep_alive::measure(options, spec, folder),
            Self::Expiry => expiry::measure(options, spec, folder),
        }
    }
}

/// Runs all rounds and prints the tables.
pub fn run(options: &Options) -> anyhow::Result<()> {
    options.validate()?;
    let folder = options.programs.folder()?;
    let all = figures::run_rounds(
        &options.scenarios,
        &options.programs.specs()?,
        options.rounds,
        |scenario| scenario.title(options),
        |scenario, spec, _| scenario.measure(options, spec, folder.path()),
    )?;
    figures::show(&all, options.json.as_deref())
}
