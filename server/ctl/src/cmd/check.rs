//! `check`: perf and datascale, which put a load on a cluster and judge how it bears it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, Subcommand};
use keelson_api::etcdserverpb::{
    CompactionRequest, DefragmentRequest, DeleteRangeRequest, PutRequest, RangeRequest,
};
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::Instant;

use super::{Context, kv};
use crate::connect::{Place, Safety, Session};
use crate::failure::{Failure, code};
use crate::keys::prefix_interval;
use crate::show::{say, tell};

/// A load: its name, writes in a second, clients, and keys of datascale.
struct Load {
    names: &'static [&'static str],
    rate: u32,
    clients: u32,
    keys: u64,
}

const LOADS: [Load; 4] = [
    Load { names: &["s", "small"], rate: 150, clients: 50, keys: 10_000 },
    Load { names: &["m", "medium"], rate: 1_000, clients: 200, keys: 100_000 },
    Load { names: &["l", "large"], rate: 8_000, clients: 500, keys: 1_000_000 },
    Load { names: &["xl", "xLarge"], rate: 15_000, clients: 1_000, keys: 3_000_000 },
];

/// How long perf lasts.
const SECONDS: u64 = 60;

/// The part of the rate that has to be reached.
const RATE_MIN: f64 = 0.9;

/// Slowest request that passes, and the deviation of all, in seconds.
const SLOWEST_MAX: f64 = 0.5;
const DEVIATION_MAX: f64 = 0.1;

/// The largest answer of a metrics page that is read.
const METRICS_BYTES_MAX: u64 = 16 << 20;

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Check {
    Perf(Perf),
    Datascale(Datascale),
}

/// Check that a cluster sustains a write load for 60 s
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  check perf --load m               1,000 writes a second from 200 clients

Loads: s, m, l, xl: 150, 1,000, 8,000, 15,000 writes a second. The keys are deleted afterwards.")]
pub(crate) struct Perf {
    /// Load size: s, m, l or xl
    #[arg(long, default_value = "s")]
    load: String,
    /// Prefix for the test keys; it must not contain any keys
    #[arg(long, default_value = "/etcdctl-check-perf/")]
    prefix: String,
    /// Compact the history afterwards
    #[arg(long)]
    auto_compact: bool,
    /// Defragment the endpoints afterwards
    #[arg(long)]
    auto_defrag: bool,
}

/// Measure a server's memory use for a number of keys
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  --endpoints 10.0.0.1:2379 check datascale --load m

Loads: s, m, l, xl: 10,000, 100,000, 1,000,000, 3,000,000 keys of 1 KiB.")]
pub(crate) struct Datascale {
    /// Load size: s, m, l or xl
    #[arg(long, default_value = "s")]
    load: String,
    /// Prefix for the test keys; it must not contain any keys
    #[arg(long, default_value = "/etcdctl-check-datascale/")]
    prefix: String,
    /// Compact the history afterwards
    #[arg(long)]
    auto_compact: bool,
    /// Defragment the endpoints afterwards
    #[arg(long)]
    auto_defrag: bool,
}

impl Check {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        match self {
            Self::Perf(command) => command.run(ctx).await,
            Self::Datascale(command) => command.run(ctx).await,
        }
    }
}

fn load_of(name: &str) -> Result<&'static Load, Failure> {
    let found = LOADS.iter().find(|load| load.names.iter().any(|n| n.eq_ignore_ascii_case(name)));
    found.ok_or_else(|| {
        Failure::new(code::UNSUPPORTED, format!("unknown load option {name}"))
            .hint("valid loads are s, m, l and xl")
    })
}

/// What the clients saw.
#[derive(Default)]
struct Seen {
    seconds: Vec<f64>,
    errors: Vec<String>,
}

/// What each client writes.
#[derive(Clone)]
struct Writes {
    prefix: Bytes,
    key_bytes: usize,
    value_bytes: usize,
    /// Pause between the beginnings of two requests; none for as fast as it goes.
    pace: Option<Duration>,
    count: u64,
}

async fn put_load(session: Arc<Session>, clients: u32, writes: Writes) -> Result<Seen, Failure> {
    let mut tasks = Vec::new();
    for client in 0..clients {
        // Spread over the pace, so that the load is even.
        let wait = writes.pace.map_or(Duration::ZERO, |pace| pace / clients * client);
        tasks.push(tokio::spawn(one_client(Arc::clone(&session), writes.clone(), wait)));
    }
    let mut all = Seen::default();
    for task in tasks {
        let seen = task.await.map_err(|error| Failure::new(code::ERROR, error.to_string()))?;
        all.seconds.extend(seen.seconds);
        all.errors.extend(seen.errors);
    }
    Ok(all)
}

async fn one_client(session: Arc<Session>, writes: Writes, wait: Duration) -> Seen {
    let mut seen = Seen::default();
    let chance = SystemRandom::new();
    let value = Bytes::from(vec![b'v'; writes.value_bytes]);
    let begun = Instant::now() + wait;
    for index in 0..writes.count {
        if let Some(pace) = writes.pace {
            let due = begun + pace * u32::try_from(index).unwrap_or(u32::MAX);
            tokio::time::sleep_until(due).await;
            if begun.elapsed() > Duration::from_secs(SECONDS) {
                break;
            }
        }
        let mut key = writes.prefix.to_vec();
        let digits = writes.key_bytes.saturating_sub(key.len());
        let mut letters = vec![0; digits];
        if chance.fill(&mut letters).is_err() {
            seen.errors.push("cannot get random bytes from the operating system".to_owned());
            break;
        }
        key.extend(letters.iter().map(|byte| b'a' + byte % 26));
        let request = PutRequest { key: key.into(), value: value.clone(), ..PutRequest::default() };
        let started = Instant::now();
        let put = session.ask(Safety::Write, |stubs| {
            let request = request.clone();
            async move { stubs.kv().put(request).await }
        });
        match put.await {
            Ok(_) => seen.seconds.push(started.elapsed().as_secs_f64()),
            Err(failure) => seen.errors.push(failure.text),
        }
    }
    seen
}

/// Refuses a prefix where something is.
async fn is_empty(session: &Session, prefix: &Bytes) -> Result<(), Failure> {
    let (key, range_end) = prefix_interval(prefix.clone());
    let request = RangeRequest { key, range_end, limit: 1, ..RangeRequest::default() };
    if kv::read(session, &request).await?.count == 0 {
        return Ok(());
    }
    let prefix = String::from_utf8_lossy(prefix).into_owned();
    let text =
        format!("prefix {prefix:?} has keys. Delete with `etcdctl del --prefix {prefix}` first");
    Err(Failure::new(code::INVALID_INPUT, text))
}

/// Deletes what was written, and gives the room back if that is wanted.
async fn clean(
    ctx: &Context,
    session: &Session,
    prefix: &Bytes,
    compact: bool,
    defrag: bool,
) -> Result<(), Failure> {
    let (key, range_end) = prefix_interval(prefix.clone());
    let request = DeleteRangeRequest { key, range_end, prev_kv: false };
    let time = session.settings().command_timeout.max(Duration::from_secs(60));
    let deleted = session
        .ask_within(Safety::Write, time, |stubs| {
            let request = request.clone();
            async move { stubs.kv().delete_range(request).await }
        })
        .await?;
    if compact {
        let revision = deleted.header.as_ref().map_or(0, |header| header.revision);
        let request = CompactionRequest { revision, physical: true };
        session
            .ask_within(
                Safety::Write,
                time,
                |stubs| async move { stubs.kv().compact(request).await },
            )
            .await?;
        say(format!("Compacted with revision {revision}"))?;
    }
    if defrag {
        for endpoint in ctx.global.endpoints() {
            let only = ctx.global.connect_to(std::slice::from_ref(&endpoint)).await?;
            only.ask_within(Safety::Write, time, |stubs| async move {
                stubs.maintenance().defragment(DefragmentRequest {}).await
            })
            .await?;
            say(format!("Defragmented {endpoint:?}"))?;
        }
    }
    Ok(())
}

#[expect(clippy::cast_precision_loss, reason = "counts and sizes, shown with a few digits")]
fn float(count: usize) -> f64 {
    count as f64
}

impl Perf {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let load = load_of(&self.load)?;
        let session = Arc::new(ctx.global.connect().await?);
        let prefix = Bytes::copy_from_slice(self.prefix.as_bytes());
        is_empty(&session, &prefix).await?;
        tell(format!("Writing for {SECONDS} s: {} writes/s, {} clients", load.rate, load.clients));
        let pace = Duration::from_secs(1) * load.clients / load.rate;
        let count = SECONDS * u64::from(load.rate.div_ceil(load.clients)) + 1;
        let writes = Writes {
            prefix: prefix.clone(),
            key_bytes: 256,
            value_bytes: 1024,
            pace: Some(pace),
            count,
        };
        let seen = put_load(Arc::clone(&session), load.clients, writes).await?;
        clean(ctx, &session, &prefix, self.auto_compact, self.auto_defrag).await?;
        judge(load, &seen)
    }
}

/// The lines that scripts look for.
fn judge(load: &Load, seen: &Seen) -> Result<(), Failure> {
    let count = float(seen.seconds.len());
    let rate = count / Duration::from_secs(SECONDS).as_secs_f64();
    let mean = seen.seconds.iter().sum::<f64>() / count.max(1.0);
    let variance = seen.seconds.iter().map(|s| (s - mean).powi(2)).sum::<f64>() / count.max(1.0);
    let deviation = variance.sqrt();
    let slowest = seen.seconds.iter().copied().fold(0.0, f64::max);
    let mut all = true;
    let mut line = |passes: bool, good: String, bad: String| {
        all &= passes;
        say(if passes { format!("PASS: {good}") } else { format!("FAIL: {bad}") })
    };
    let has_no_errors = seen.errors.is_empty();
    if !has_no_errors {
        line(false, String::new(), "too many errors".to_owned())?;
        for error in seen.errors.iter().take(10) {
            say(format!("FAIL: ERROR({error}) -> 1"))?;
        }
    }
    let good = format!("Throughput is {rate:.0} writes/s");
    let bad = format!("Throughput too low: {rate:.0} writes/s");
    line(rate > f64::from(load.rate) * RATE_MIN, good, bad)?;
    let good = format!("Slowest request took {slowest:.6}s");
    let bad = format!("Slowest request took too long: {slowest:.6}s");
    line(slowest <= SLOWEST_MAX, good, bad)?;
    let good = format!("Stddev is {deviation:.6}s");
    let bad = format!("Stddev too high: {deviation:.6}s");
    line(deviation <= DEVIATION_MAX, good, bad)?;
    if all {
        return say("PASS");
    }
    say("FAIL")?;
    Err(Failure::silent(code::ERROR))
}

impl Datascale {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let load = load_of(&self.load)?;
        let session = Arc::new(ctx.global.connect().await?);
        let prefix = Bytes::copy_from_slice(self.prefix.as_bytes());
        is_empty(&session, &prefix).await?;
        let before = resident_bytes(&session).await?;
        say(format!(
            "Start data scale check for work load [{} key-value pairs, 1024 bytes per key-value, {} \
             concurrent clients].",
            load.keys, load.clients
        ))?;
        let count = load.keys / u64::from(load.clients);
        let writes =
            Writes { prefix: prefix.clone(), key_bytes: 512, value_bytes: 512, pace: None, count };
        let seen = put_load(Arc::clone(&session), load.clients, writes).await?;
        let after = resident_bytes(&session).await?;
        clean(ctx, &session, &prefix, self.auto_compact, self.auto_defrag).await?;
        if seen.errors.is_empty() {
            let used = usize::try_from(after.saturating_sub(before)).unwrap_or(usize::MAX);
            let used = float(used) / f64::from(1 << 20);
            return say(format!("PASS: Approximate system memory used : {used:.2} MB."));
        }
        say("FAIL: too many errors")?;
        for error in seen.errors.iter().take(10) {
            say(format!("FAIL: ERROR({error})"))?;
        }
        Err(Failure::silent(code::ERROR))
    }
}

/// The server's resident memory, from its metrics.
async fn resident_bytes(session: &Session) -> Result<u64, Failure> {
    let target = &session.targets()[0];
    let failed = |why: &str| {
        let text =
            format!("could not read process_resident_memory_bytes of {}: {why}", target.given);
        Failure::new(code::ERROR, text)
    };
    let Place::Tcp(host, port) = &target.place else {
        return Err(failed("cannot fetch metrics over a Unix socket"));
    };
    let read = async {
        let mut socket = session.raw_socket(target).await?;
        let ask =
            format!("GET /metrics HTTP/1.1\r\nHost: {host}:{port}\r\nConnection: close\r\n\r\n");
        socket.write_all(ask.as_bytes()).await?;
        let mut page = Vec::new();
        socket.take(METRICS_BYTES_MAX).read_to_end(&mut page).await?;
        std::io::Result::Ok(page)
    };
    let page = read.await.map_err(|error| failed(&crate::os_text(&error)))?;
    let page = String::from_utf8_lossy(&page);
    let line = page.lines().find_map(|line| line.strip_prefix("process_resident_memory_bytes "));
    let value: f64 = line
        .and_then(|value| value.trim().parse().ok())
        .ok_or_else(|| failed("the metric is missing"))?;
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    Ok(value as u64)
}
