//! Many leases that run out in the same second.

use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use bytes::{Bytes, BytesMut};
use hdrhistogram::Histogram;
use keelson_api::etcdserverpb::watch_request::RequestUnion;
use keelson_api::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use keelson_api::mvccpb::event::EventType;
use prost::Message;

use super::Options;
use super::grants::{grant, put_keys};
use super::keep_alive::{self, Stream};
use super::messages::Messages;
use crate::figures::Figures;
use crate::grpc::{self, Connection, Duplex, Method};
use crate::report::Report;
use crate::server::{Server, Spec};
use crate::watch::writers::Writers;
use crate::workload::{KeySpace, prefix_end};
use crate::{clock, frame};

/// What the leased keys begin with.
const PREFIX: &str = "/leased/";
/// Streams that the burst of renewals is spread over.
const BURST_STREAMS: u32 = 20;
/// Puts beside are of so many keys.
const OTHER_KEYS: u64 = 10_000;
/// Connections that they are put on are for so many clients.
const WRITERS: usize = 10;
/// How long before the first lease is due the puts beside begin to count.
const LEAD: Duration = Duration::from_millis(200);
/// Leases that are not gone so long after they were due are given up.
const PATIENCE: Duration = Duration::from_secs(300);

fn key(id: u32) -> Bytes {
    Bytes::from(format!("{PREFIX}{id:010}"))
}

pub(super) fn measure(options: &Options, spec: &Spec, folder: &Path) -> anyhow::Result<Figures> {
    let server = Server::start(spec, folder)?;
    let address = server.address();
    let ids = 1..options.expiring + 1;
    grant(address, ids.clone(), options.ttl, options.clients)?;
    put_keys(address, ids.clone(), key, options.clients)?;

    let ttl = Duration::from_secs(options.ttl.into());
    let renewed = grpc::block_on(renew(address, options.expiring))??;
    let due: Vec<Instant> = renewed.iter().map(|at| *at + ttl).collect();
    let first_due = *due.iter().min().context("no lease")?;
    let plain_time = clock::seconds(options.seconds);
    server.settle()?;
    ensure!(
        clock::now() + plain_time + LEAD < first_due,
        "leases expired during setup: raise --ttl"
    );
    let before = server.usage()?;
    let plain =
        write(address, options.put_rate, plain_time, &Arc::default()).join().map_err(gone)??;
    server.settle()?;
    let at_rest = server.usage()?;
    let cpu_per_put = seconds(at_rest.cpu.saturating_sub(before.cpu)) / plain.completed as f64;

    let (late, last_gone, with) = see_them_go(address, options, &due, first_due)?;
    server.settle()?;
    let cpu = server.usage()?.cpu.saturating_sub(at_rest.cpu);
    let leases = f64::from(options.expiring);
    let cpu_per_lease = (seconds(cpu) - cpu_per_put * with.completed as f64) / leases;
    let last_due = *due.iter().max().context("no lease")?;

    let mut figures = Figures::default();
    figures.put("all gone, s after the last was due", seconds(last_gone - last_due));
    figures.put("keys gone/s", leases / seconds(last_gone - first_due));
    figures.put("late p50 ms", late.value_at_quantile(0.5) as f64 / 1e3);
    figures.put("late p99 ms", late.value_at_quantile(0.99) as f64 / 1e3);
    figures.put("put p50 us without", plain.p50_us);
    figures.put("put p50 us meanwhile", with.p50_us);
    figures.put("put p99 us without", plain.p99_us);
    figures.put("put p99 us meanwhile", with.p99_us);
    figures.put("put p99 meanwhile/without", with.p99_us / plain.p99_us);
    figures.put("server CPU us/lease", cpu_per_lease * 1e6);
    figures.put("due within ms", seconds(last_due - first_due) * 1e3);
    Ok(figures)
}

fn seconds(time: Duration) -> f64 {
    time.as_secs_f64()
}

fn gone<T>(_: T) -> anyhow::Error {
    anyhow!("the writer thread exited")
}

/// Renews all leases at about the same time; gives when each one's renewal was sent.
async fn renew(address: SocketAddr, leases: u32) -> anyhow::Result<Vec<Instant>> {
    let share = leases.div_ceil(BURST_STREAMS);
    let mut streams = Vec::new();
    for first in (1..=leases).step_by(usize::try_from(share)?) {
        let last = leases.min(first + share - 1);
        let mut connection = Connection::open(address).await.context("connect")?;
        streams.push(tokio::task::spawn_local(async move {
            let mut requests = BytesMut::new();
            (first..=last).for_each(|id| requests.extend_from_slice(&keep_alive::request(id)));
            let sent = clock::now();
            let mut stream = Stream::open(&mut connection, requests.freeze()).await?;
            for id in first..=last {
                let (answered, ttl) = stream.next().await?;
                ensure!(
                    answered == i64::from(id) && ttl > 0,
                    "lease {id} is gone: --ttl is too short"
                );
            }
            Ok(vec![sent; usize::try_from(last - first + 1)?])
        }));
    }
    let mut sent = Vec::new();
    for stream in streams {
        sent.extend(stream.await.context("keep-alive stream")??);
    }
    Ok(sent)
}

/// Puts of other keys, on a thread of their own.
fn write(
    address: SocketAddr,
    rate: f64,
    time: Duration,
    stop: &Arc<AtomicBool>,
) -> JoinHandle<anyhow::Result<Report>> {
    let stop = Arc::clone(stop);
    std::thread::spawn(move || {
        let prefix = "/other/".to_owned();
        let writers = Writers {
            space: KeySpace { keys: OTHER_KEYS, key_size: 32, val_size: 64, prefix },
            interested: Rc::new([]),
            clients: WRITERS,
            rate: Some(rate),
            time,
            stop,
            seed: 1,
        };
        Ok(writers.run(address)?.report)
    })
}

/// Waits until all are gone: by how many microseconds each was late, when the last went, and what
/// the puts beside came to.
fn see_them_go(
    address: SocketAddr,
    options: &Options,
    due: &[Instant],
    first_due: Instant,
) -> anyhow::Result<(Histogram<u64>, Instant, Report)> {
    let stop = Arc::default();
    let mut watch = Watch { seen: vec![None; due.len()], missing: due.len() };
    let writers = grpc::block_on(async {
        let mut stream = watch.open(address).await?;
        tokio::time::sleep_until((first_due - LEAD).into()).await;
        let patience = PATIENCE + clock::seconds(f64::from(options.ttl));
        let writers = write(address, options.put_rate, patience, &stop);
        let all = tokio::time::timeout(patience, watch.all(&mut stream)).await;
        // Those who write are to end, whatever became of the others.
        stop.store(true, Ordering::Relaxed);
        all.map_err(|_| anyhow!("{} keys are left", watch.missing))??;
        anyhow::Ok(writers)
    })??;
    let with = writers.join().map_err(gone)??;
    let mut late = Histogram::<u64>::new(3)?;
    let mut last = first_due;
    for (id, (seen, due)) in watch.seen.iter().zip(due).enumerate() {
        let seen = seen.context("a key is left")?;
        let by = seen.checked_duration_since(*due).with_context(|| {
            format!("lease {} expired {:?} early", id + 1, due.duration_since(seen))
        })?;
        late.record(u64::try_from(by.as_micros())?)?;
        last = last.max(seen);
    }
    Ok((late, last, with))
}

/// When the key of each lease went.
struct Watch {
    seen: Vec<Option<Instant>>,
    missing: usize,
}

impl Watch {
    async fn open(&self, address: SocketAddr) -> anyhow::Result<Duplex> {
        let mut connection = Connection::open(address).await?;
        let create = WatchCreateRequest {
            key: Bytes::from_static(PREFIX.as_bytes()),
            range_end: prefix_end(PREFIX.as_bytes()),
            ..Default::default()
        };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        Ok(connection.duplex(Method::Watch, frame::encode(&request)).await?)
    }

    async fn all(&mut self, stream: &mut Duplex) -> anyhow::Result<()> {
        let mut messages = Messages::default();
        while self.missing > 0 {
            let chunk = stream.next().await?.context("the server has ended a stream")?;
            let now = clock::now();
            messages.feed(&chunk);
            while let Some(message) = messages.next()? {
                self.take(&WatchResponse::decode(message)?, now)?;
            }
        }
        Ok(())
    }

    fn take(&mut self, response: &WatchResponse, now: Instant) -> anyhow::Result<()> {
        ensure!(!response.canceled, "the server has canceled the watcher");
        for event in &response.events {
            ensure!(event.r#type() == EventType::Delete, "a leased key was put");
            let key = event.kv.as_ref().context("an event without a key")?.key.clone();
            let id = std::str::from_utf8(&key)?.strip_prefix(PREFIX).context("unexpected key")?;
            let slot = self.seen.get_mut(id.parse::<usize>()?.wrapping_sub(1));
            let slot =
                slot.with_context(|| format!("key {id} was not written by this benchmark"))?;
            ensure!(slot.replace(now).is_none(), "key {id} was deleted twice");
            self.missing -= 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use keelson_api::mvccpb::{Event, KeyValue};

    use super::*;

    fn went(id: u32, kind: EventType) -> WatchResponse {
        let kv = KeyValue { key: key(id), ..Default::default() };
        let event = Event { r#type: kind.into(), kv: Some(kv), prev_kv: None };
        WatchResponse { events: vec![event], ..Default::default() }
    }

    #[test]
    fn each_key_goes_once() {
        let mut watch = Watch { seen: vec![None; 2], missing: 2 };
        let now = clock::now();
        watch.take(&WatchResponse { created: true, ..Default::default() }, now).unwrap();
        watch.take(&went(2, EventType::Delete), now).unwrap();
        assert_eq!((watch.missing, &watch.seen[..]), (1, &[None, Some(now)][..]));
        for odd in
            [went(2, EventType::Delete), went(3, EventType::Delete), went(0, EventType::Delete)]
        {
            watch.take(&odd, now).unwrap_err();
        }
        watch.take(&went(1, EventType::Put), now).unwrap_err();
        watch.take(&WatchResponse { canceled: true, ..Default::default() }, now).unwrap_err();
        assert_eq!(watch.missing, 1);
    }
}
