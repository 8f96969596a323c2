//! The command line.

mod check;
mod defects;
mod failover;
mod run;
mod schedule;
mod subject;

use clap::{Parser, Subcommand, ValueEnum};

use crate::cluster::leftovers;
use crate::nemesis::Mix;
use crate::output::result;

const EXAMPLES: &str = "\
Examples:
  Three Keelson members, one 60 s round, all faults:
    keelson-jepsen run --subject keelson --binary target/debug/keelson --nodes 3 --mix all

  etcd (from $KEELSON_ETCD_DIR) for an hour, to validate the harness:
    keelson-jepsen run --subject etcd --nodes 3 --mix kill,partition --time-limit 1h

  Repeat a round with the same faults and requests:
    keelson-jepsen run --subject keelson --nodes 3 --mix all --seed 421 --rounds 1 --keep

  Print that round's fault schedule:
    keelson-jepsen schedule --mix all --nodes 3 --seed 421

  Check a saved history:
    keelson-jepsen check target/jepsen/round-0001/history.jsonl

  Compare the failover time of Keelson and etcd at 2,000 writes per second:
    keelson-jepsen failover --subject keelson,etcd --rate 2000 --rounds 10

  Check that the harness detects each planted defect within ten minutes:
    jepsen/defects.sh

Partitions need root for network namespaces. Without root, members run on loopback and partition
mixes are rejected. Exit codes: 0 clean, 1 anomaly found (for `defects`: defect missed), 2 error.";

/// Test a cluster's consistency while its members are killed, paused and partitioned.
///
/// The harness starts real processes, sends reads and writes to every member, and injects faults
/// from a seeded schedule. It then heals the cluster, reads all data, and checks the recorded
/// history.
#[derive(Debug, Parser)]
#[command(name = "keelson-jepsen", version, after_help = EXAMPLES)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a cluster, apply load and faults, and check the history
    Run(run::Options),
    /// Check saved histories
    Check(check::Options),
    /// Measure the write outage after the loss of a leader
    Failover(failover::Options),
    /// Check that the harness detects planted defects
    Defects(defects::Options),
    /// Print the fault schedule of a seed
    Schedule(schedule::Options),
    /// List the mixes of faults
    Mixes,
    /// Remove processes, namespaces and directories left by terminated runs
    Clean,
}

/// Form of the results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    Text,
    Json,
}

impl Cli {
    /// Does what is asked; false if an anomaly was found.
    pub fn run(self) -> anyhow::Result<bool> {
        match self.command {
            Command::Run(options) => options.run(),
            Command::Check(options) => options.run(),
            Command::Failover(options) => options.run(),
            Command::Defects(options) => options.run(),
            Command::Schedule(options) => options.run(),
            Command::Mixes => {
                for mix in Mix::value_variants() {
                    let value = mix.to_possible_value();
                    let help = value.and_then(|v| v.get_help().map(ToString::to_string));
                    result(format_args!("{:<18} {}", mix.name(), help.unwrap_or_default()));
                }
                Ok(true)
            }
            Command::Clean => {
                let cleaned = leftovers::clean()?;
                result(format_args!("cleaned up after {} terminated runs", cleaned.len()));
                cleaned.iter().for_each(result);
                Ok(true)
            }
        }
    }
}

/// A length of time: `90s`, `5m`, `1h`, or seconds without a unit.
fn duration(text: &str) -> Result<std::time::Duration, String> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let number: u64 =
        digits.parse().map_err(|_| format!("{text:?} is not a duration such as 90s, 5m or 1h"))?;
    let millis = match &text[digits.len()..] {
        "ms" => 1,
        "" | "s" => 1000,
        "m" => 60_000,
        "h" => 3_600_000,
        unit => return Err(format!("unknown unit {unit:?}: use ms, s, m or h")),
    };
    let millis = number.checked_mul(millis).ok_or_else(|| format!("{text} is too long"))?;
    Ok(std::time::Duration::from_millis(millis))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn durations_have_units() {
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("90"), Ok(Duration::from_secs(90)));
        assert_eq!(duration("5m"), Ok(Duration::from_secs(300)));
        assert_eq!(duration("1h"), Ok(Duration::from_secs(3600)));
        for bad in ["", "h", "1d", "-1s", "99999999999999999999h", "18446744073709551615h"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }
}
