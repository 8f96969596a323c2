//! `Maintenance.Snapshot`: a backup of one view, sent as it is written.
//!
//! It is read and written on a thread of the blocking pool, and waits there for the client: a few
//! blobs are ready before they are taken. What it holds up meanwhile is that thread and, by its view,
//! the removal of old revisions, and nothing else. What it sorts on disk takes as much room there as
//! all that lives: it does not begin without, and gives up before log and store miss any.

use std::cell::Cell;
use std::io::{self, Write};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{Stream, stream};
use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb::SnapshotResponse;
use keelson_store::View;
use keelson_store::history::{SORTED_IN_MEMORY_MAX, Scratch};
use keelson_store::types::Revision;
use ring::digest;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::Instant;
use tonic::Status;

use crate::backup::{Backup, BackupError, ClusterFacts, STORAGE_VERSION};
use crate::observe::metrics::Metrics;
use crate::raft::members_of;
use crate::upkeep::Space;

/// Bytes of the database in one message: few enough to wait for none for long, and enough that a
/// message's own cost does not matter.
const BLOB_BYTES: usize = 128 << 10;

/// Blobs ready before the client takes them.
const READY_MAX: usize = 4;

/// Backups at a time: each holds a thread, some sixteen megabytes while it sorts, and reads the whole
/// store twice.
const BACKUPS_MAX: usize = 2;

/// A client that takes nothing for this long loses its backup: its view holds back the removal of old
/// revisions.
const STALL_MAX: Duration = Duration::from_secs(300);

/// Time between two looks at the disk while a client takes nothing.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

static BACKUPS: Semaphore = Semaphore::const_new(BACKUPS_MAX);

/// The messages of a backup.
pub(super) type Blobs = Pin<Box<dyn Stream<Item = Result<SnapshotResponse, Status>> + Send>>;

/// Begins a backup.
///
/// # Errors
/// There are too many under way, or there is no room.
pub(super) fn start(
    view: Arc<View>,
    scratch: Arc<Path>,
    space: Arc<Space>,
    metrics: Arc<Metrics>,
) -> Result<Blobs, Status> {
    check_room(&view, &space)?;
    let permit = BACKUPS.try_acquire().map_err(|_| Etcd::RequestTooManyRequests.status())?;
    let (sender, mut ready) = mpsc::channel(READY_MAX);
    let runtime = Handle::current();
    drop(tokio::task::spawn_blocking(move || {
        let began = Instant::now();
        let outbox = Outbox { sender, runtime, space, has_put_aside: Cell::new(false) };
        if back_up(view, &scratch, &outbox, permit) {
            let seconds = began.elapsed().as_secs_f64();
            metrics.disk.backend_snapshot_seconds.observe(seconds);
        }
    }));
    Ok(Box::pin(stream::poll_fn(move |context| ready.poll_recv(context))))
}

/// Whether what may have to be sorted on disk fits there. Where nothing was compacted nothing has to.
fn check_room(view: &View, space: &Space) -> Result<(), Status> {
    let (needed, room) = (view.live_bytes(), space.to_spare());
    if view.compacted() <= Revision::EMPTY || needed <= room.max(SORTED_IN_MEMORY_MAX as u64) {
        return Ok(());
    }
    Err(Status::resource_exhausted(format!(
        "keelson: the snapshot needs up to {needed} bytes of temporary disk space, but {room} are \
         available: free some space, or use another member"
    )))
}

fn back_up(
    view: Arc<View>,
    scratch: &Path,
    outbox: &Outbox,
    permit: SemaphorePermit<'static>,
) -> bool {
    let revision = view.revision().0;
    tracing::info!(revision, "sending a snapshot to a client");
    let sent = send(view, scratch, outbox);
    let is_sent = sent.is_ok();
    match sent {
        Ok(bytes) => tracing::info!(revision, bytes, "sent a snapshot to a client"),
        Err(error) => {
            // Whatever there was has gone with the backup.
            outbox.has_put_aside.set(false);
            let error = error_chain(&error);
            tracing::warn!(revision, %error, "failed to send a snapshot to a client");
            let text = format!("keelson: cannot create the snapshot: {error}");
            // The client may be what has failed.
            drop(outbox.send(Err(Status::internal(text))));
        }
    }
    drop(permit);
    is_sent
}

fn send(view: Arc<View>, scratch: &Path, outbox: &Outbox) -> Result<u64, BackupError> {
    let failed = |error: io::Error| BackupError::Write(error.into());
    std::fs::create_dir_all(scratch).map_err(failed)?;
    let (members, removed) = members_of(&view).map_err(failed)?;
    let cluster = ClusterFacts { members, removed };
    let scratch = Scratch { dir: scratch, has_room: &|| outbox.may_put_aside() };
    // A client that has gone away while nothing is sent, as when this member stops, holds up nobody.
    let is_wanted = || !outbox.sender.is_closed() && !outbox.is_in_the_way();
    let backup = Backup::of(view, cluster, scratch, &is_wanted)
        .map_err(|error| if outbox.is_in_the_way() { failed(in_the_way()) } else { error })?;
    let bytes = backup.bytes();
    let blobs = BlobWriter {
        outbox,
        gathered: BytesMut::new(),
        hash: digest::Context::new(&digest::SHA256),
        remaining: bytes,
    };
    backup.write(blobs)?.end().map_err(failed)?;
    Ok(bytes)
}

fn error_chain(error: &dyn std::error::Error) -> String {
    std::iter::successors(Some(error), |error| error.source())
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}

fn in_the_way() -> io::Error {
    io::Error::other("not enough disk space for temporary files")
}

/// The way to the client, and what it may take meanwhile.
struct Outbox {
    sender: mpsc::Sender<Result<SnapshotResponse, Status>>,
    runtime: Handle,
    space: Arc<Space>,
    /// Something was sorted on disk, and lies there until the end.
    has_put_aside: Cell<bool>,
}

impl Outbox {
    fn may_put_aside(&self) -> bool {
        self.has_put_aside.set(true);
        self.space.to_spare() > 0
    }

    /// Whether log and store need the room that this backup has taken.
    fn is_in_the_way(&self) -> bool {
        self.has_put_aside.get() && self.space.spares_nothing()
    }

    fn send(&self, message: Result<SnapshotResponse, Status>) -> io::Result<()> {
        let sending = async {
            tokio::select! {
                biased;
                () = self.until_in_the_way() => Err(in_the_way()),
                sent = tokio::time::timeout(STALL_MAX, self.sender.send(message)) => Ok(sent),
            }
        };
        match self.runtime.block_on(sending)? {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(io::Error::other("the client disconnected")),
            Err(_) => Err(io::Error::other("the client read no data for 5 minutes")),
        }
    }

    async fn until_in_the_way(&self) {
        while !self.is_in_the_way() {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }
}

/// Cuts what is written into messages, and sums it up.
struct BlobWriter<'a> {
    outbox: &'a Outbox,
    gathered: BytesMut,
    hash: digest::Context,
    /// Bytes of the database that are not sent yet.
    remaining: u64,
}

impl BlobWriter<'_> {
    fn send_gathered(&mut self) -> io::Result<()> {
        let blob = self.gathered.split().freeze();
        self.hash.update(&blob);
        let left = self.remaining.checked_sub(blob.len() as u64);
        self.remaining =
            left.ok_or_else(|| io::Error::other("the snapshot exceeds its announced size"))?;
        self.send(blob)
    }

    fn send(&self, blob: Bytes) -> io::Result<()> {
        let (remaining_bytes, version) = (self.remaining, STORAGE_VERSION.to_owned());
        self.outbox.send(Ok(SnapshotResponse { header: None, remaining_bytes, blob, version }))
    }

    /// The last message is the hash of all before.
    fn end(mut self) -> io::Result<()> {
        if !self.gathered.is_empty() {
            self.send_gathered()?;
        }
        let hash = self.hash.clone().finish();
        self.send(Bytes::copy_from_slice(hash.as_ref()))
    }
}

impl Write for BlobWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.gathered.reserve(BLOB_BYTES.saturating_sub(self.gathered.len()));
        let taken = bytes.len().min(BLOB_BYTES - self.gathered.len());
        self.gathered.extend_from_slice(&bytes[..taken]);
        if self.gathered.len() == BLOB_BYTES {
            self.send_gathered()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
