//! The follower's side.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use keelson_store::Held;
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::{Snapshot, SnapshotMeta};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::frame::{Answered, Offer, Sent};
use super::partial::Partial;
use super::send::Inflight;
use super::stores::Stores;
use crate::observe::metrics::Metrics;
use crate::peer::{Answers, Refusal, Refused, Requests};
use crate::raft::codec::{self, AppliedMembership, CodecError};
use crate::raft::far_behind::FarBehind;
use crate::raft::handle::Raft;
use crate::raft::state_machine::SnapshotDir;
use crate::raft::terms;
use crate::raft::types::{MemberId, TypeConfig, Vote};

/// Answers under way: there are three in all.
const ANSWERS_MAX: usize = 4;

/// How long it is remembered that a snapshot found no room: the next one may be smaller.
const LACK_MAX: Duration = Duration::from_secs(60);

/// How often the pace of a snapshot is looked at. Sooner, a hitch would be taken for it, and what has come
/// by then keeps nobody waiting for long.
const PACE_INTERVAL: Duration = Duration::from_secs(2);

/// What is on its way into this member, and for whom.
#[derive(Debug, Default)]
struct Slot {
    /// The transfer that may write; those before it have been given up by their leaders.
    owner: u64,
    /// What was received last, for the same source to go on with.
    partial: Option<Partial>,
    /// What the last one that found no room would have taken, and when that was.
    lack: Option<(u64, Instant)>,
}

/// Receives snapshots; one for the process.
pub(crate) struct Incoming {
    stores: Arc<Stores>,
    /// Bytes that may lie beside the store for a while.
    to_spare: Arc<dyn Fn() -> u64 + Send + Sync>,
    slot: Arc<Mutex<Slot>>,
    /// The newest transfer; it ends those before.
    newest: watch::Sender<u64>,
    /// Is told of what takes longer than a client's request waits, which is this long.
    far_behind: Arc<FarBehind>,
    request_timeout: Duration,
    metrics: Arc<Metrics>,
}

fn malformed(text: impl std::fmt::Display) -> Refused {
    Refused::new(Refusal::Malformed, text.to_string())
}

fn unable(text: impl std::fmt::Display) -> Refused {
    Refused::new(Refusal::Unavailable, text.to_string())
}

fn cut_off() -> Refused {
    unable("the transfer was interrupted")
}

/// A snapshot takes no room that log and store need next: the alarm that comes of that would stop all
/// writing, of a cluster that can do without this member.
fn check_room(bytes: u64, to_spare: u64) -> io::Result<()> {
    if bytes <= to_spare {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "the snapshot needs {bytes} more bytes of disk space, but {to_spare} are available: free \
         some space"
    )))
}

/// Whether what is left takes longer than a request waits, at the pace of what has come.
fn takes_too_long(left: u64, come: u64, took: Duration, request_timeout: Duration) -> bool {
    u128::from(left) * took.as_nanos() > u128::from(come) * request_timeout.as_nanos()
}

impl Incoming {
    pub(crate) fn new(
        stores: Arc<Stores>,
        to_spare: Arc<dyn Fn() -> u64 + Send + Sync>,
        (far_behind, request_timeout): (Arc<FarBehind>, Duration),
        metrics: Arc<Metrics>,
    ) -> Self {
        let (slot, newest) = (Arc::default(), watch::Sender::new(0));
        Self { stores, to_spare, slot, newest, far_behind, request_timeout, metrics }
    }

    /// Receives a snapshot and has Raft install it.
    pub(crate) fn receive(
        self: Arc<Self>,
        raft: Raft,
        from: MemberId,
        mut requests: Requests,
    ) -> Answers<Refused> {
        let (answers, mut answered) = mpsc::channel(ANSWERS_MAX);
        tokio::spawn(async move {
            let transfer = Transfer { incoming: &self, raft, from, answers: &answers };
            if let Err(refused) = transfer.counted(&mut requests).await {
                tracing::warn!(%from, why = refused.text, "snapshot transfer failed");
                // The leader may have gone; then nobody wants to know.
                let _told: bool = answers.send(Err(refused)).await.is_ok();
            }
        });
        Box::pin(stream::poll_fn(move |cx| answered.poll_recv(cx)))
    }
}

struct Transfer<'a> {
    incoming: &'a Incoming,
    raft: Raft,
    from: MemberId,
    answers: &'a mpsc::Sender<Result<Bytes, Refused>>,
}

impl Transfer<'_> {
    async fn counted(&self, requests: &mut Requests) -> Result<(), Refused> {
        let (began, from) = (Instant::now(), self.from.to_string());
        let snapshots = &self.incoming.metrics.network.snapshots;
        let inflight = Inflight::begin(snapshots.receiving.with_label_values(&[&from]));
        let ended = self.run(requests).await;
        drop(inflight);
        match &ended {
            Ok(()) => {
                snapshots.received.with_label_values(&[&from]).inc();
                let seconds = began.elapsed().as_secs_f64();
                snapshots.receive_seconds.with_label_values(&[&from]).observe(seconds);
            }
            Err(_) => snapshots.receive_failures.with_label_values(&[&from]).inc(),
        }
        ended
    }

    async fn run(&self, requests: &mut Requests) -> Result<(), Refused> {
        let vote = match next(requests).await? {
            Sent::Hello(vote) => vote,
            Sent::Offer(_) | Sent::Piece(_) => return Err(malformed("expected a handshake frame")),
        };
        let known = self.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(unable)?;
        if known > vote {
            return self.answer(&Answered::Done(known)).await;
        }
        terms::check(&vote, known.leader_id().term).map_err(malformed)?;
        if let Err(refused) = self.check_lack().await {
            // Nobody knows when there will be room.
            self.incoming.far_behind.begin(&refused.text);
            return Err(refused);
        }
        let mut newest = self.incoming.newest.subscribe();
        self.incoming.newest.send_modify(|number| *number += 1);
        let number = *newest.borrow_and_update();
        let from = self.from;
        tokio::select! {
            received = self.receive(requests, number, vote) => received,
            _ = newest.changed() => {
                tracing::info!(%from, "cancelling a snapshot transfer in favor of a newer one");
                Ok(())
            }
        }
    }

    async fn receive(
        &self,
        requests: &mut Requests,
        number: u64,
        vote: Vote,
    ) -> Result<(), Refused> {
        self.answer(&Answered::Ready).await?;
        let offer = match next(requests).await? {
            Sent::Offer(offer) => offer,
            Sent::Hello(_) | Sent::Piece(_) => return Err(malformed("expected an offer frame")),
        };
        let began = Instant::now();
        let left = AtomicU64::new(self.begin(number, offer).await?);
        tokio::select! {
            taken = self.take_pieces(requests, number, &left) => taken?,
            never = self.watch_pace(&left) => match never {},
        }
        let snapshot = self.open(number, &vote).await?;
        let seconds = began.elapsed().as_secs_f64();
        self.incoming.metrics.network.snapshots.db_save_seconds.observe(seconds);
        let installed = self.raft.install_full_snapshot(vote, snapshot).await.map_err(unable)?;
        self.answer(&Answered::Done(installed.vote)).await
    }

    /// Takes pieces until nothing is left.
    async fn take_pieces(
        &self,
        requests: &mut Requests,
        number: u64,
        left: &AtomicU64,
    ) -> Result<(), Refused> {
        while left.load(Ordering::Relaxed) > 0 {
            let piece = match next(requests).await? {
                Sent::Piece(piece) => piece,
                Sent::Hello(_) | Sent::Offer(_) => return Err(malformed("expected a data frame")),
            };
            let to_spare = Arc::clone(&self.incoming.to_spare);
            let written = self.write(number, move |partial| {
                partial.write(&piece)?;
                if !partial.is_whole() && to_spare() == 0 {
                    // Others have filled the disk meanwhile.
                    partial.give_up()?;
                    check_room(partial.left(), 0)?;
                }
                Ok(partial.left())
            });
            left.store(written.await?, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Says so, once, if what is left takes too long for those who would wait for this member.
    async fn watch_pace(&self, left: &AtomicU64) -> Infallible {
        let (began, all) = (Instant::now(), left.load(Ordering::Relaxed));
        loop {
            tokio::time::sleep(PACE_INTERVAL).await;
            let left = left.load(Ordering::Relaxed);
            let request_timeout = self.incoming.request_timeout;
            if takes_too_long(left, all - left, began.elapsed(), request_timeout) {
                let why = format!("receiving a snapshot: {left} bytes remain");
                self.incoming.far_behind.begin(&why);
                return std::future::pending().await;
            }
        }
    }

    /// A leader makes a copy of its store for each offer: none is asked for that would find no more
    /// room than the last one.
    async fn check_lack(&self) -> Result<(), Refused> {
        let slot = Arc::clone(&self.incoming.slot);
        let to_spare = Arc::clone(&self.incoming.to_spare);
        blocking(move || {
            let lack = slot.lock().lack.filter(|(_, since)| since.elapsed() < LACK_MAX);
            lack.map_or(Ok(()), |(bytes, _)| check_room(bytes, to_spare()))
        })
        .await
    }

    /// Takes the offer, and says what of it is there; tells how many bytes are still to come.
    async fn begin(&self, number: u64, offer: Offer) -> Result<u64, Refused> {
        let dir = self.incoming.stores.incoming();
        let slot = Arc::clone(&self.incoming.slot);
        let to_spare = Arc::clone(&self.incoming.to_spare);
        let (held, (here, bytes), left) = blocking(move || {
            let mut slot = slot.lock();
            if slot.owner > number {
                return Err(io::Error::other("a newer transfer has begun"));
            }
            slot.owner = number;
            let mut partial = Partial::begin(&dir, offer, slot.partial.take())?;
            slot.lack = None;
            if let Err(error) = check_room(partial.left(), to_spare()) {
                partial.give_up()?;
                slot.lack = Some((partial.left(), Instant::now()));
                return Err(error);
            }
            let begun = (partial.held(), partial.bytes(), partial.left());
            slot.partial = Some(partial);
            Ok(begun)
        })
        .await?;
        tracing::info!(from = %self.from, bytes, already_here = here, "receiving a snapshot");
        self.answer(&Answered::Have(held)).await?;
        Ok(left)
    }

    /// Works on what was received, unless a newer transfer has taken it over: work that was begun
    /// goes on when its transfer is given up.
    async fn write<T: Send + 'static>(
        &self,
        number: u64,
        work: impl FnOnce(&mut Partial) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Refused> {
        let slot = Arc::clone(&self.incoming.slot);
        blocking(move || {
            let mut slot = slot.lock();
            match &mut *slot {
                Slot { owner, partial: Some(partial), .. } if *owner == number => work(partial),
                Slot { .. } => Err(io::Error::other("a newer transfer has begun")),
            }
        })
        .await
    }

    /// What was received says itself how far it goes and who the members were.
    async fn open(
        &self,
        number: u64,
        vote: &Vote,
    ) -> Result<SnapshotOf<TypeConfig, SnapshotDir>, Refused> {
        let stores = Arc::clone(&self.incoming.stores);
        let metrics = Arc::clone(&self.incoming.metrics);
        let opened = self.write(number, move |partial| {
            let began = Instant::now();
            partial.seal()?;
            let seconds = began.elapsed().as_secs_f64();
            metrics.network.snapshots.db_fsync_seconds.observe(seconds);
            let candidate = stores.candidate()?;
            let held = Held::read(&**candidate.engine()).map_err(io::Error::other)?;
            Ok((candidate, held))
        });
        let (candidate, held) = opened.await?;
        let meta = meta(&held).map_err(malformed)?;
        // Raft takes this for granted.
        let ahead = meta.last_log_id.is_none_or(|last| last.leader_id.term > vote.leader_id().term);
        if ahead {
            return Err(unable(format!("a snapshot up to {meta} of a leader with {vote}")));
        }
        tracing::info!(from = %self.from, %meta, "received a snapshot");
        Ok(Snapshot { meta, snapshot: SnapshotDir::received(candidate) })
    }

    async fn answer(&self, answer: &Answered) -> Result<(), Refused> {
        self.answers.send(Ok(answer.encode())).await.map_err(|_| cut_off())
    }
}

async fn next(requests: &mut Requests) -> Result<Sent, Refused> {
    let frame = requests.next().await.ok_or_else(cut_off)?;
    Sent::decode(frame).map_err(malformed)
}

fn meta(held: &Held) -> Result<SnapshotMetaOf<TypeConfig>, CodecError> {
    let applied = match &held.membership {
        Some(bytes) => codec::decode_applied_membership(bytes)?,
        None => AppliedMembership::default(),
    };
    let last_log_id = held.applied.map(|at| codec::log_id(at.term.0, at.index.0));
    Ok(SnapshotMeta { last_log_id, last_membership: applied.stored })
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Refused> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done.map_err(unable),
        Err(error) => Err(unable(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_takes_longer_than_a_request_waits_is_told_by_its_pace() {
        let two = Duration::from_secs(2);
        for (left, come, too_long) in [
            (300, 100, false),
            (349, 100, false),
            (351, 100, true),
            (100_000, 100, true),
            (1, 0, true),
            (0, 100, false),
        ] {
            let found = takes_too_long(left, come, two, Duration::from_secs(7));
            assert_eq!(found, too_long, "{left} after {come}");
        }
        // Bytes of the largest store, at the slowest pace, for a year.
        let year = Duration::from_secs(365 * 24 * 3600);
        assert!(takes_too_long(u64::MAX, 1, year, two));
    }
}
