//! `run`: rounds of load, faults and checks.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};

use super::subject::MemberOptions;
use super::{Format, duration};
use crate::clock::{Clock, fresh_seed};
use crate::cluster::{Kind, Network, Subject, leftovers};
use crate::nemesis::Mix;
use crate::output::{progress, result};
use crate::report::RunReport;
use crate::run::{Settings, round};
use crate::workload::{Deadlines, Load, Workload};

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Server to test
    #[arg(long, value_enum, default_value = "keelson")]
    subject: Kind,
    /// Path of the server binary [default: keelson next to this binary, or etcd in
    /// $KEELSON_ETCD_DIR]
    #[arg(long)]
    binary: Option<PathBuf>,
    #[command(flatten)]
    members: MemberOptions,
    /// Faults; `keelson-jepsen mixes` explains them
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "all",
        hide_possible_values = true
    )]
    mix: Vec<Mix>,
    /// Workloads to run
    #[arg(long, value_enum, value_delimiter = ',', default_values = ["register", "set", "append", "watch"])]
    workload: Vec<Workload>,
    /// Number of clients per member
    #[arg(long, default_value_t = 5)]
    clients: usize,
    /// Target request rate of all clients together, per second
    #[arg(long, default_value_t = 1000)]
    rate: u64,
    /// Read timeout; keep it shorter than pauses, so that a resumed member has a recent read
    /// pending
    #[arg(long, value_parser = duration, default_value = "1s")]
    read_timeout: Duration,
    /// Write timeout
    #[arg(long, value_parser = duration, default_value = "3s")]
    write_timeout: Duration,
    /// Duration of each round; each round uses a new cluster
    #[arg(long, value_parser = duration, default_value = "60s")]
    round: Duration,
    /// Rounds [default: 1, or as many as begin within --time-limit]
    #[arg(long)]
    rounds: Option<u64>,
    /// No round begins after this time
    #[arg(long, value_parser = duration)]
    time_limit: Option<Duration>,
    /// Seed for faults and requests; round N uses seed + N - 1 [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Continue after a round with an anomaly
    #[arg(long)]
    keep_going: bool,
    /// Also keep the files of clean rounds
    #[arg(long)]
    keep: bool,
    /// Directory for histories, logs and data; use a real disk, since fsync does nothing on tmpfs
    #[arg(long, default_value = "target/jepsen")]
    out: PathBuf,
    /// Time limit for the linearizability check of each round
    #[arg(long, value_parser = duration, default_value = "60s")]
    check_time: Duration,
    /// Output format
    #[arg(short = 'w', long, value_enum, default_value = "text")]
    write_out: Format,
}

impl Options {
    pub(super) fn run(self) -> anyhow::Result<bool> {
        ensure!(self.clients > 0 && self.rate > 0, "--clients and --rate must not be 0");
        Workload::check(&self.workload)?;
        let subject = self.members.subject(self.subject, self.binary.as_ref())?;
        let (guard, run) = leftovers::begin()?;
        let nodes = self.members.nodes;
        let (network, reason) = Network::make(self.members.network, &run, nodes)?;
        let kinds = Mix::expand(&self.mix, nodes, network.can_partition())?;
        let steps_clocks = kinds.contains(&Mix::Clock);
        let settings = self.settings(Subject { steps_clocks, ..subject }, kinds)?;
        let report = RunReport {
            subject: self.subject.name().to_owned(),
            program: settings.subject.program.clone(),
            nodes,
            network: if network.can_partition() { "namespaces" } else { "loopback" }.to_owned(),
            mix: settings.mix.clone(),
            seed: settings.load.seed,
            seconds: 0.0,
            rounds: Vec::new(),
        };
        let (place, mix, seed) = (&report.network, &report.mix, report.seed);
        progress(format_args!("{nodes} members in {place}, mix {mix}, seed {seed}"));
        if let Some(reason) = reason {
            progress(format_args!("loopback: links cannot be cut ({reason})"));
        }
        // Threads started from here on share this thread's network namespace.
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let report = runtime.block_on(self.rounds(&settings, network, report))?;
        drop(guard);
        match self.write_out {
            Format::Text => result(&report),
            Format::Json => result(serde_json::to_string_pretty(&report)?),
        }
        Ok(report.is_clean())
    }

    /// What all rounds share.
    fn settings(&self, subject: Subject, kinds: Vec<Mix>) -> anyhow::Result<Settings> {
        std::fs::create_dir_all(&self.out)
            .with_context(|| format!("make {}", self.out.display()))?;
        let load = Load {
            clients_per_node: self.clients,
            rate: self.rate,
            workloads: self.workload.clone(),
            deadlines: Deadlines { read: self.read_timeout, write: self.write_timeout },
            seed: self.seed.unwrap_or_else(fresh_seed),
        };
        Ok(Settings {
            subject,
            kinds,
            mix: self.mix.iter().map(|mix| mix.name()).collect::<Vec<_>>().join(","),
            load,
            round: self.round,
            check_time_max: self.check_time,
            folder: self.out.canonicalize().context("resolve the output directory")?,
            keep: self.keep,
        })
    }

    async fn rounds(
        &self,
        settings: &Settings,
        mut network: Network,
        mut report: RunReport,
    ) -> anyhow::Result<RunReport> {
        let clock = Clock::start();
        let rounds = self.rounds.unwrap_or(if self.time_limit.is_some() { u64::MAX } else { 1 });
        for number in 1..=rounds {
            if self.time_limit.is_some_and(|limit| clock.elapsed() >= limit) {
                break;
            }
            let so_far = clock.elapsed().as_secs();
            match self.time_limit {
                Some(limit) => {
                    progress(format_args!("round {number}, {so_far} s of {} s", limit.as_secs()));
                }
                None => progress(format_args!("round {number} of {rounds}")),
            }
            let (round, back) = round(settings, number, network).await?;
            network = back;
            match self.write_out {
                Format::Text => result(&round),
                Format::Json => progress(&round),
            }
            let is_clean = round.is_clean();
            report.rounds.push(round);
            if !is_clean && !self.keep_going {
                break;
            }
        }
        report.seconds = clock.elapsed().as_secs_f64();
        Ok(report)
    }
}
