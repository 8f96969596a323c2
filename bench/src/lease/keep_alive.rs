//! Clients that keep leases alive, each on a stream of its own.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use keelson_api::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use prost::Message;

use super::Options;
use super::grants::{CLIENTS_PER_CONN, grant};
use super::messages::Messages;
use crate::figures::Figures;
use crate::grpc::{self, Connection, Duplex, Method};
use crate::report::{Report, Tally};
use crate::server::{Server, Spec};
use crate::{clock, frame, proc};

/// Seconds that the leases live.
const TTL: u32 = 60;
/// Leases of a client that has many: all are renewed at once, as etcd's own clients do.
const BUNCH: u32 = 100;
/// Keep-alives before those that are measured.
const WARMUP: Duration = Duration::from_millis(500);

pub(super) fn measure(options: &Options, spec: &Spec, folder: &Path) -> anyhow::Result<Figures> {
    let server = Server::start(spec, folder)?;
    let clients = u32::try_from(options.clients)?;
    // As many leases again as it takes for whole bunches.
    grant(server.address(), 1..clients.next_multiple_of(BUNCH) + 1, TTL, options.clients)?;
    let time = clock::seconds(options.seconds);
    let many = Turn::of(&server, clients, 1, time)?;
    let bunches = Turn::of(&server, clients.div_ceil(BUNCH), BUNCH, time / 2)?;
    let lone = Turn::of(&server, 1, 1, time / 2)?;

    let mut figures = Figures::default();
    figures.put("keep-alives/s", many.report.throughput);
    figures.put("server CPU us/keep-alive", many.cpu_us);
    figures.put("p50 us", many.report.p50_us);
    figures.put("p99 us", many.report.p99_us);
    figures.put("peak RSS MiB", many.peak_mib);
    figures.put("generator CPU us/keep-alive", many.own_cpu_us);
    figures.put("a hundred a stream: keep-alives/s", bunches.report.throughput);
    figures.put("a hundred a stream: server CPU us/keep-alive", bunches.cpu_us);
    figures.put("a hundred a stream: p99 us", bunches.report.p99_us);
    figures.put("lone client: keep-alives/s", lone.report.throughput);
    figures.put("lone client: server CPU us/keep-alive", lone.cpu_us);
    figures.put("lone client: p50 us", lone.report.p50_us);
    figures.put("lone client: p99 us", lone.report.p99_us);
    Ok(figures)
}

/// What some clients came to.
struct Turn {
    report: Report,
    /// The server's, for each keep-alive.
    cpu_us: f64,
    own_cpu_us: f64,
    peak_mib: f64,
}

impl Turn {
    fn of(server: &Server, clients: u32, leases: u32, time: Duration) -> anyhow::Result<Self> {
        grpc::block_on(keep_alive(server.address(), clients, leases, WARMUP))??;
        server.settle()?;
        proc::reset_rss_peak(server.pid());
        let (before, own_before) = (server.usage()?, proc::own_cpu()?);
        let report = grpc::block_on(keep_alive(server.address(), clients, leases, time))??;
        let own_cpu = proc::own_cpu()?.saturating_sub(own_before);
        server.settle()?;
        let cpu = server.usage()?.cpu.saturating_sub(before.cpu);
        let each = |cpu: Duration| cpu.as_secs_f64() * 1e6 / report.completed as f64;
        let peak_mib = proc::rss_peak(server.pid())? as f64 / (1024.0 * 1024.0);
        Ok(Self { cpu_us: each(cpu), own_cpu_us: each(own_cpu), peak_mib, report })
    }
}

/// So many clients with so many leases each.
async fn keep_alive(
    address: SocketAddr,
    clients: u32,
    leases: u32,
    time: Duration,
) -> anyhow::Result<Report> {
    let mut connections = Vec::new();
    for _ in 0..usize::try_from(clients)?.div_ceil(CLIENTS_PER_CONN) {
        connections.push(Connection::open(address).await.context("connect")?);
    }
    let tally = Rc::new(RefCell::new(Tally::default()));
    let begin = clock::now();
    let end = begin + time;
    let client = |(number, connection): (u32, &Connection)| {
        let first = 1 + number * leases;
        let (ids, connection, tally) =
            (first..first + leases, connection.clone(), Rc::clone(&tally));
        tokio::task::spawn_local(client(connection, ids, end, tally))
    };
    let clients: Vec<_> = (0..clients).zip(connections.iter().cycle()).map(client).collect();
    for client in clients {
        client.await.context("a client")?.context("keep leases alive")?;
    }
    let report = tally.borrow().report(begin.elapsed(), Duration::ZERO);
    Ok(report)
}

async fn client(
    mut connection: Connection,
    ids: Range<u32>,
    end: Instant,
    tally: Rc<RefCell<Tally>>,
) -> anyhow::Result<()> {
    let requests = Bytes::from(ids.clone().flat_map(request).collect::<Vec<u8>>());
    let mut sent = clock::now();
    let mut stream = Stream::open(&mut connection, requests.clone()).await?;
    loop {
        let mut now = sent;
        for id in ids.clone() {
            let (answered, ttl) = stream.next().await?;
            ensure!(
                answered == i64::from(id) && ttl > 0,
                "renewing lease {id} returned TTL {ttl} for lease {answered}"
            );
            now = clock::now();
            let mut tally = tally.borrow_mut();
            tally.latency(now - sent);
            tally.completed += 1;
        }
        if now >= end {
            return Ok(());
        }
        sent = now;
        stream.duplex.send(requests.clone())?;
    }
}

/// Asks for a lease to live on.
pub(super) fn request(id: u32) -> Bytes {
    frame::encode(&LeaseKeepAliveRequest { id: i64::from(id) })
}

/// A stream of keep-alives.
pub(super) struct Stream {
    duplex: Duplex,
    messages: Messages,
}

impl Stream {
    pub(super) async fn open(connection: &mut Connection, requests: Bytes) -> anyhow::Result<Self> {
        let duplex = connection.duplex(Method::LeaseKeepAlive, requests).await?;
        Ok(Self { duplex, messages: Messages::default() })
    }

    /// The next answer: a lease and its TTL.
    pub(super) async fn next(&mut self) -> anyhow::Result<(i64, i64)> {
        loop {
            if let Some(message) = self.messages.next()? {
                let told = LeaseKeepAliveResponse::decode(message).context("decode a response")?;
                return Ok((told.id, told.ttl));
            }
            let chunk = self.duplex.next().await?.context("the server has ended a stream")?;
            self.messages.feed(&chunk);
        }
    }
}
