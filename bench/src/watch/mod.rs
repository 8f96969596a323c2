//! What watching costs: watchers and writers against one server after the other.
//!
//! ```text
//!  writers (a thread) ─ puts, each with the time it was sent ─▶ server ─ events ─▶ watchers (a thread)
//!         └─ how many events must come of it ─▶ the turn ◀─ how many came, when, how late ─┘
//! ```
//! A turn starts its server afresh, opens the watchers, lets the writers write, waits until every
//! event that is due has come, and takes what the server spent until it rests again. Lag is from the
//! sending of a put to the arrival of its event, so it has the put's own latency in it; an event
//! comes before or after the put's answer as the server likes.

mod scan;
mod scenario;
mod stamp;
mod turn;
mod watchers;
pub(crate) mod writers;

use std::path::PathBuf;

use anyhow::ensure;

use crate::figures;
use crate::paired::Programs;

use scenario::Scenario;

pub const HELP: &str = "\
Scenarios:
  one-key   --watchers watch one key, with --watchers-per-stream per stream and --conns connections.
            The key is written --rate times per second. If the server cannot deliver that many
            events, lag grows and the measurement continues until the last event arrives.
  spread    --spread-watchers watch --keys keys: 90 % one key, 10 % a prefix of 100 keys. --clients
            put random keys at full speed. Runs with and without watchers, on separate servers.
  stuck     --healthy watchers read all events, while the clients of --stuck streams stop reading.
            Writers are as in spread. Runs with and without stuck streams, on separate servers.
  catch-up  One watcher starts at revision 2 after --history puts.

Lag is the time from sending a put to receiving its event. CPU is the server's user and system time
until it is idle; in one-key it includes the puts. Events that have not arrived 30 seconds after
the last put are reported as missing.

Examples:
  All scenarios, Keelson against etcd, three alternating rounds:
    keelson-bench watch --keelson target/release/keelson --etcd /usr/bin/etcd

  10,000 streams of one watcher each instead of 100 of a hundred:
    keelson-bench watch --keelson target/release/keelson --etcd /usr/bin/etcd \\
        --scenarios one-key --watchers-per-stream 1 --rate 20";

/// What to compare, and how.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    #[command(flatten)]
    pub programs: Programs,
    /// Scenarios to run, in order
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "one-key,spread,stuck,catch-up"
    )]
    scenarios: Vec<Scenario>,
    /// Number of rounds
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Duration of the measured writes, in seconds
    #[arg(long, default_value_t = 4.0)]
    seconds: f64,
    /// Duration of the unmeasured warm-up writes, in seconds
    #[arg(long, default_value_t = 0.5)]
    warmup: f64,
    /// Number of watchers in `one-key`
    #[arg(long, default_value_t = 10_000)]
    watchers: usize,
    /// Watchers that share a stream
    #[arg(long, default_value_t = 100)]
    watchers_per_stream: usize,
    /// Connections that watchers share
    #[arg(long, default_value_t = 100)]
    conns: usize,
    /// Puts per second of `one-key`
    #[arg(long, default_value_t = 100.0)]
    rate: f64,
    /// Clients that write as fast as they can in `spread` and `stuck`
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// Number of keys in `spread` and `stuck`
    #[arg(long, default_value_t = 100_000)]
    keys: u64,
    /// Number of watchers in `spread`
    #[arg(long, default_value_t = 1000)]
    spread_watchers: usize,
    /// Number of unread streams in `stuck`
    #[arg(long, default_value_t = 200)]
    stuck: usize,
    /// Number of healthy watchers in `stuck`
    #[arg(long, default_value_t = 10)]
    healthy: usize,
    /// Number of revisions in `catch-up`
    #[arg(long, default_value_t = 500_000)]
    history: u64,
    /// Value size, in bytes
    #[arg(long, default_value_t = 64)]
    val_size: usize,
    /// Also write the results of every round to this JSON file
    #[arg(long)]
    json: Option<PathBuf>,
}

impl Options {
    fn validate(&self) -> anyhow::Result<()> {
        let counts = [
            ("--rounds", self.rounds),
            ("--watchers", self.watchers),
            ("--watchers-per-stream", self.watchers_per_stream),
            ("--conns", self.conns),
            ("--clients", self.clients),
            ("--healthy", self.healthy),
        ];
        for (name, count) in counts {
            ensure!(count > 0, "{name} must be at least 1");
        }
        ensure!(self.rate.is_finite() && self.rate > 0.0, "--rate must be above 0");
        ensure!(
            self.val_size >= scan::STAMP_BYTES,
            "--val-size must be at least {} to hold a timestamp",
            scan::STAMP_BYTES
        );
        ensure!(
            self.keys >= scenario::PREFIX_KEYS && self.history > 0,
            "--keys must be at least {} and --history at least 1",
            scenario::PREFIX_KEYS
        );
        Ok(())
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
        |scenario, spec, round| scenario.measure(options, spec, folder.path(), round),
    )?;
    figures::show(&all, options.json.as_deref())
}
