//! The leader's side.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use keelson_store::Store;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::file_row::FileRow;
use super::frame::{Answered, Offer, Piece, Sent, Source};
use super::pace::Pace;
use super::stores::{Scratch, Stores};
use crate::integrity::Integrity;
use crate::observe::metrics::Metrics;
use crate::peer::{Answers, PeerError, PeerTransport};
use crate::raft::codec::CodecError;
use crate::raft::terms;
use crate::raft::types::{MemberId, Vote};

/// What is read and sent at once.
const PIECE_BYTES: usize = 1 << 20;

/// Pieces that are ready while another is being sent.
const PIECES_AHEAD: usize = 2;

/// How long the other member may take for its next step, while the log keeps what it will need.
const STEP_MAX: Duration = Duration::from_secs(120);

/// What a slow disk reads in that time. The last step is the longest, as all that has arrived is
/// opened as a store then, and every living key of it is read: it may take as long again for each
/// of these.
const STEP_BYTES: u64 = 1 << 30;

/// How often the log tells how far a long transfer is.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Why a snapshot did not arrive.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    /// The other member, or the way there.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// It ended the transfer without a word.
    #[error("the transfer was interrupted")]
    CutOff,
    /// It neither goes on nor gives up, as on a disk that hangs.
    #[error("the transfer stalled for {0:?}")]
    Stalled(Duration),
    /// It said what makes no sense here.
    #[error("unexpected response: {0}")]
    Odd(String),
    /// The checkpoint could not be made or read.
    #[error("cannot read the checkpoint to send: {0}")]
    Local(io::Error),
}

impl From<CodecError> for SendError {
    fn from(error: CodecError) -> Self {
        Self::Odd(error.to_string())
    }
}

/// Sends snapshots; one for the process.
#[derive(Debug)]
pub(crate) struct Outgoing {
    store: Store,
    stores: Arc<Stores>,
    /// Drawn by chance at the start of the process.
    start: u64,
    integrity: Arc<Integrity>,
    pace: Pace,
    /// [`STEP_MAX`], but for tests.
    patience: Duration,
    next: AtomicU64,
    /// The entries after these are needed when the transfers under way are done.
    holds: Mutex<BTreeMap<u64, u64>>,
    /// The last entry that the log keeps for nobody: who lacks it gets a snapshot.
    given_up: watch::Sender<u64>,
    metrics: Arc<Metrics>,
}

/// A checkpoint to send.
struct Copy {
    source: Source,
    files: Vec<FileRow>,
    dir: Scratch,
}

/// Has the log keep what follows a snapshot that is on its way.
struct Hold<'a>(&'a Outgoing, u64);

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.0.holds.lock().remove(&self.1);
    }
}

impl Outgoing {
    pub(crate) fn new(
        store: Store,
        stores: Arc<Stores>,
        start: u64,
        bytes_per_second: u64,
        integrity: Arc<Integrity>,
        metrics: Arc<Metrics>,
    ) -> Self {
        let (next, holds) = (AtomicU64::new(0), Mutex::default());
        let pace = Pace::new(bytes_per_second);
        let (patience, given_up) = (STEP_MAX, watch::Sender::new(0));
        Self { store, stores, start, integrity, pace, patience, next, holds, given_up, metrics }
    }

    /// The log waits for nobody any more who lacks entries up to `index`.
    pub(crate) fn give_up(&self, index: u64) {
        self.given_up.send_if_modified(|given_up| {
            let is_more = index > *given_up;
            *given_up = index.max(*given_up);
            is_more
        });
    }

    /// Follows what has been given up.
    pub(crate) fn given_up(&self) -> watch::Receiver<u64> {
        self.given_up.subscribe()
    }

    /// The last entry that may be purged from the log while snapshots are on their way.
    pub(crate) fn purge_limit(&self) -> Option<u64> {
        self.holds.lock().values().min().copied()
    }

    /// Sends the newest state, which holds at least the entries up to `index`. Answers the vote
    /// that the other member knows: a higher one than `vote` means that it was not taken.
    pub(crate) async fn send(
        &self,
        transport: &dyn PeerTransport,
        to: MemberId,
        vote: Vote,
        index: u64,
    ) -> Result<Vote, SendError> {
        let began = Instant::now();
        let sent = self.transfer(transport, to, vote, index).await.and_then(|known| {
            let checked = terms::check(&known, vote.leader_id().term);
            checked.map(|()| known).map_err(|leap| SendError::Odd(leap.to_string()))
        });
        let snapshots = &self.metrics.network.snapshots;
        let id = to.to_string();
        match &sent {
            Ok(_) => {
                snapshots.sent.with_label_values(&[&id]).inc();
                let seconds = began.elapsed().as_secs_f64();
                snapshots.send_seconds.with_label_values(&[&id]).observe(seconds);
            }
            Err(_) => snapshots.send_failures.with_label_values(&[&id]).inc(),
        }
        sent
    }

    async fn transfer(
        &self,
        transport: &dyn PeerTransport,
        to: MemberId,
        vote: Vote,
        index: u64,
    ) -> Result<Vote, SendError> {
        if self.integrity.is_quarantined() {
            let why = io::Error::other("this member's store is corrupt");
            return Err(SendError::Local(why));
        }
        let _hold = self.hold(index);
        let inflights = &self.metrics.network.snapshots.sending;
        let _inflight = Inflight::begin(inflights.with_label_values(&[&to.to_string()]));
        let (requests, mut feed) = mpsc::channel(PIECES_AHEAD);
        let feed = stream::poll_fn(move |cx| feed.poll_recv(cx));
        let patience = self.patience;
        let answers = within(patience, transport.snapshot(to, Box::pin(feed))).await??;
        let mut conversation = Conversation { requests, answers, patience };
        // Only whoever answers is worth a checkpoint.
        match conversation.ask(&Sent::Hello(vote)).await? {
            Answered::Ready => {}
            Answered::Done(vote) => return Ok(vote),
            other @ Answered::Have(_) => return Err(SendError::Odd(format!("{other:?}"))),
        }
        let copy = self.copy().await.map_err(SendError::Local)?;
        let offer = Offer { source: copy.source, files: copy.files.clone() };
        let held = match conversation.ask(&Sent::Offer(offer)).await? {
            Answered::Have(held) if held.len() == copy.files.len() => held,
            other @ (Answered::Have(_) | Answered::Ready | Answered::Done(_)) => {
                return Err(SendError::Odd(format!("{other:?}")));
            }
        };
        self.send_files(&mut conversation, to, &copy, &held).await?;
        match conversation.last_answer(copy.files.iter().map(|file| file.size).sum()).await? {
            Answered::Done(vote) => Ok(vote),
            other @ (Answered::Ready | Answered::Have(_)) => {
                Err(SendError::Odd(format!("{other:?}")))
            }
        }
    }

    fn hold(&self, index: u64) -> Hold<'_> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        self.holds.lock().insert(number, index);
        Hold(self, number)
    }

    async fn copy(&self) -> io::Result<Copy> {
        let source = Source { start: self.start, store: self.stores.current() };
        let (dir, store) = (self.stores.scratch(), self.store.clone());
        let copied = tokio::task::spawn_blocking(move || {
            store.checkpoint(dir.path()).map_err(io::Error::other)?;
            let files = FileRow::all_in(dir.path())?;
            Ok(Copy { source, files, dir })
        });
        copied.await.map_err(io::Error::other)?
    }

    async fn send_files(
        &self,
        conversation: &mut Conversation,
        to: MemberId,
        copy: &Copy,
        held: &[u64],
    ) -> Result<(), SendError> {
        let total: u64 = copy.files.iter().map(|file| file.size).sum();
        let mut left = Left::new(to, total, held.iter().sum());
        for (number, (file, held)) in copy.files.iter().zip(held).enumerate() {
            let number = u32::try_from(number).expect("counted in the offer with 32 bits");
            if *held > file.size {
                return Err(SendError::Odd(format!("{held} bytes of {file:?}")));
            }
            if *held == file.size {
                continue;
            }
            let open = File::open(copy.dir.path().join(&file.name)).map_err(SendError::Local)?;
            let (open, mut offset) = (Arc::new(open), *held);
            while offset < file.size {
                let bytes = read(&open, offset, file.size).await.map_err(SendError::Local)?;
                self.pace.take(bytes.len()).await;
                let next = offset + bytes.len() as u64;
                left.sent(bytes.len());
                conversation.send(&Sent::Piece(Piece { file: number, offset, bytes })).await?;
                offset = next;
            }
        }
        Ok(())
    }
}

/// Reads the next piece, of a file that has `size` bytes.
async fn read(file: &Arc<File>, offset: u64, size: u64) -> io::Result<Bytes> {
    let file = Arc::clone(file);
    let len = usize::try_from(size - offset).map_or(PIECE_BYTES, |left| left.min(PIECE_BYTES));
    let reading = tokio::task::spawn_blocking(move || {
        let mut bytes = vec![0; len];
        file.read_exact_at(&mut bytes, offset)?;
        Ok(Bytes::from(bytes))
    });
    reading.await.map_err(io::Error::other)?
}

/// A transfer, as long as it is under way.
pub(super) struct Inflight(prometheus::IntGauge);

impl Inflight {
    pub(super) fn begin(gauge: prometheus::IntGauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for Inflight {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Waits for the other member's next step.
async fn within<T>(patience: Duration, step: impl Future<Output = T>) -> Result<T, SendError> {
    tokio::time::timeout(patience, step).await.map_err(|_| SendError::Stalled(patience))
}

/// Both directions of a transfer.
struct Conversation {
    requests: mpsc::Sender<Bytes>,
    answers: Answers<PeerError>,
    /// For each step of the other side.
    patience: Duration,
}

impl Conversation {
    /// When the other side has ended the stream, its last answer says why.
    async fn send(&mut self, sent: &Sent) -> Result<(), SendError> {
        if within(self.patience, self.requests.send(sent.encode())).await?.is_ok() {
            return Ok(());
        }
        let answer = self.answer().await?;
        Err(SendError::Odd(format!("{answer:?} before the end")))
    }

    async fn answer(&mut self) -> Result<Answered, SendError> {
        let answer = within(self.patience, self.answers.next()).await?.ok_or(SendError::CutOff)?;
        Ok(Answered::decode(answer?)?)
    }

    /// What comes of a snapshot of so many bytes.
    async fn last_answer(&mut self, bytes: u64) -> Result<Answered, SendError> {
        let steps = u32::try_from(1 + bytes / STEP_BYTES).unwrap_or(u32::MAX);
        self.patience = self.patience.saturating_mul(steps);
        self.answer().await
    }

    async fn ask(&mut self, sent: &Sent) -> Result<Answered, SendError> {
        self.send(sent).await?;
        self.answer().await
    }
}

/// Tells in the log how far a transfer is.
struct Left {
    to: MemberId,
    total: u64,
    done: u64,
    told: Instant,
}

impl Left {
    fn new(to: MemberId, total: u64, done: u64) -> Self {
        tracing::info!(%to, bytes = total, already_there = done, "sending a snapshot");
        Self { to, total, done, told: Instant::now() }
    }

    fn sent(&mut self, bytes: usize) {
        self.done += bytes as u64;
        if self.told.elapsed() >= REPORT_INTERVAL {
            self.told = Instant::now();
            let Self { to, total, done, .. } = self;
            tracing::info!(%to, bytes = *total, done = *done, "snapshot transfer in progress");
        }
    }
}

#[cfg(test)]
#[path = "send_test.rs"]
mod tests;
