//! Insert rate as the store grows: rounds of new keys, interleaved with the existing keys.
//!
//! Rounds follow each other without a pause, so a compaction backlog slows the next round. On a
//! shared machine, the server's CPU time per key varies less than the rate.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;

use anyhow::{Context, ensure};
use bytes::Bytes;
use clap::value_parser;
use keelson_api::etcdserverpb::request_op::Request as Op;
use keelson_api::etcdserverpb::{PutRequest, RequestOp, TxnRequest};

use crate::grpc::{self, Connection, Method};
use crate::output::result;
use crate::paired::Programs;
use crate::random::Random;
use crate::server::Server;
use crate::{clock, frame, proc};

const KEYS_PER_TXN: u32 = 100;
const TXNS_IN_FLIGHT: usize = 16;
const QUOTA_BYTES: u64 = 64 << 30;

/// Options of the `growth` subcommand.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    #[command(flatten)]
    programs: Programs,
    /// Number of rounds
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// New keys per round
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1..))]
    keys: u32,
    /// Size of a value, in bytes
    #[arg(long, default_value_t = 256)]
    val_size: usize,
    /// Share of each value that is random and does not compress, in percent
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u8).range(..=100))]
    random_percent: u8,
    /// Order of the keys within a round
    #[arg(long, value_enum, default_value = "random")]
    order: Order,
    /// Fail if Keelson's last round is slower than this share of its first round's rate, in percent
    #[arg(long, default_value_t = 0.0)]
    min_percent: f64,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Order {
    /// Each key lands at a random position
    Random,
    /// Each round passes through the key space from start to end
    Ascending,
}

impl Order {
    fn key(self, round: u32, number: u32) -> Bytes {
        let unique = u64::from(number) << 32 | u64::from(round);
        let position = match self {
            // SplitMix64 is a bijection, so the keys stay unique.
            Self::Random => Random::new(unique).bits(),
            Self::Ascending => unique,
        };
        format!("/growth/{position:024}").into()
    }
}

/// Measures one server after the other, and prints a line per round.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let folder = options.programs.folder()?;
    for mut spec in options.programs.specs()? {
        spec.extra.push(format!("--quota-backend-bytes={QUOTA_BYTES}"));
        let server = Server::start(&spec, folder.path())?;
        let percent =
            measure(&server, options).with_context(|| format!("measure {}", spec.name))?;
        ensure!(
            spec.name != "keelson" || percent >= options.min_percent,
            "the last round ran at {percent:.1} % of the first; --min-percent is {}",
            options.min_percent
        );
    }
    Ok(())
}

/// Returns the last round's rate as a percentage of the first round's.
fn measure(server: &Server, options: &Options) -> anyhow::Result<f64> {
    result(format_args!("{}\nround   keys/s  CPU µs/key  written B/key  RSS MiB", server.name()));
    let keys = f64::from(options.keys);
    let (mut first_rate, mut percent) = (None, 100.0);
    for round in 1..=options.rounds {
        let (before, begin) = (server.usage()?, clock::now());
        grpc::block_on(insert(server.address(), options, round))??;
        let (rate, after) = (keys / begin.elapsed().as_secs_f64(), server.usage()?);
        let cpu = after.cpu.saturating_sub(before.cpu).as_secs_f64() * 1e6 / keys;
        let written = after.written.saturating_sub(before.written) / u64::from(options.keys);
        let rss = proc::rss(server.pid())? >> 20;
        result(format_args!("{round:5} {rate:8.0} {cpu:11.1} {written:14} {rss:8}"));
        percent = 100.0 * rate / *first_rate.get_or_insert(rate);
    }
    result(format_args!("the last round ran at {percent:.0} % of the first"));
    Ok(percent)
}

async fn insert(address: SocketAddr, options: &Options, round: u32) -> anyhow::Result<()> {
    let connection = Connection::open(address).await?;
    let next = Rc::new(Cell::new(0));
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..TXNS_IN_FLIGHT {
        let (mut connection, next, options) =
            (connection.clone(), Rc::clone(&next), options.clone());
        tasks.spawn_local(async move {
            while next.get() < options.keys {
                let first: u32 = next.get();
                next.set(options.keys.min(first.saturating_add(KEYS_PER_TXN)));
                let success = (first..next.get()).map(|number| put(&options, round, number));
                let txn = TxnRequest { success: success.collect(), ..Default::default() };
                connection.call(Method::Txn, frame::encode(&txn)).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done?.with_context(|| format!("insert the keys of round {round}"))?;
    }
    Ok(())
}

fn put(options: &Options, round: u32, number: u32) -> RequestOp {
    let mut value = vec![0; options.val_size];
    let random_bytes = options.val_size * usize::from(options.random_percent) / 100;
    Random::new(u64::from(round) << 32 | u64::from(number)).fill(&mut value[..random_bytes]);
    let key = options.order.key(round, number);
    let put = PutRequest { key, value: value.into(), ..Default::default() };
    RequestOp { request: Some(Op::RequestPut(put)) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn rounds_interleave_and_repeat_no_key() {
        for order in [Order::Random, Order::Ascending] {
            let keys = |round| (0..1000).map(move |number| (order.key(round, number), round));
            let sorted: BTreeMap<_, _> = keys(1).chain(keys(2)).collect();
            let rounds: Vec<_> = sorted.into_values().collect();
            assert_eq!(rounds.len(), 2000, "{order:?}");
            assert!(rounds.windows(2).filter(|pair| pair[0] != pair[1]).count() > 900, "{order:?}");
        }
    }
}
