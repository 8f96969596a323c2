//! The log: what callers see of it.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::disk::{DirLock, Disk, LockError};
use crate::error::Error;
use crate::format::MARK_LEN_MAX;
use crate::memory::{Memory, Source};
use crate::observer::NoObserver;
use crate::opened::Opened;
use crate::options::{Options, WriterMode};
use crate::recovery::Recovery;
use crate::room::Claim;
use crate::runner::{PoisonOnPanic, Runner};
use crate::segment::{Folder, SegmentFile};
use crate::shared::{Body, Closing, Done, Shared};
use crate::types::{Entry, EntryId, LogIndex, LogState, Lsn, Positions, SegmentSeq};
use crate::writer::Writer;

/// A log in a folder. Clones are handles to the same log.
///
/// Every operation is one record in one ordered stream, so a vote, an append and a truncation
/// become durable in the order of their calls. A call that returns an error has changed nothing
/// and drops its callback uncalled; a call that returns `Ok` calls back exactly once, on whichever
/// thread writes, in the order of the calls. Callbacks must be quick: the next group waits.
///
/// Dropping the last handle stops the threads after they have written what was accepted, but
/// writes no clean-shutdown frame; [`Wal::close`] does.
#[derive(Debug, Clone)]
pub struct Wal {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    shared: Arc<Shared>,
    runner: Mutex<Runner>,
    /// Held by whoever writes: the writer thread, or a caller that found it at rest.
    writer: Arc<Mutex<Option<Writer>>>,
    lock: Mutex<Option<Box<dyn DirLock>>>,
}

/// Whether the log takes operations, and if not, why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    /// All is well.
    Ok,
    /// The disk is full. What is left still takes operations until it is used up; the caller
    /// should stop adding and start freeing. Ends by itself when space comes back.
    NoSpace {
        /// Bytes left in the active segment and the spares.
        left: u64,
    },
    /// The process can open no more files. What is left takes operations as on a full disk, and it
    /// ends as well by itself.
    NoFiles {
        /// Bytes left in the active segment and the spares.
        left: u64,
    },
    /// A write or sync failed; only a restart can tell what is on the disk.
    Poisoned {
        /// The first failure.
        reason: Arc<str>,
    },
    /// The log was closed.
    Closed,
}

impl Wal {
    /// Opens the log in `dir`, or begins one there.
    ///
    /// Locks the folder, reads all segments, cuts off a torn tail, and refuses what is corrupt,
    /// of another version, or in use. Nothing is changed on disk when it refuses.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: Options,
    ) -> Result<(Self, Recovery), Error> {
        Self::open_from(&disk, dir, options, None)
    }

    /// Opens the log and purges it up to `upto`. Segments that hold only purged entries are deleted
    /// without being read, so this recovers a log whose old segments are corrupt.
    ///
    /// Fails like [`Wal::open`], and if the log does not reach `upto` or has another entry there.
    /// After a crash the call can be repeated.
    pub fn open_purging(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: Options,
        upto: EntryId,
    ) -> Result<(Self, Recovery), Error> {
        Self::open_from(&disk, dir, options, Some(upto))
    }

    /// Whether `dir` holds a log. Creates nothing.
    pub fn exists(disk: &dyn Disk, dir: &Path) -> Result<bool, Error> {
        match crate::recovery::list(disk, dir) {
            Err(Error::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {
                Ok(false)
            }
            listing => Ok(!listing?.segments.is_empty()),
        }
    }

    fn open_from(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        options: Options,
        purge: Option<EntryId>,
    ) -> Result<(Self, Recovery), Error> {
        options.validate()?;
        disk.create_dir_all(dir).map_err(|e| Error::io("failed to create", dir, e))?;
        let lock = disk.lock(dir).map_err(|error| match error {
            LockError::Held(holder) => Error::Locked { dir: dir.to_owned(), holder },
            LockError::Io(e) => Error::io("failed to lock", dir, e),
        })?;
        let folder = Folder::open(disk, dir)?;
        let mut listing = crate::recovery::list(&**disk, dir)?;
        let unread = purge.map(|upto| listing.take_segments_upto(upto.index));
        let opened = Opened::open(&folder, &options, &listing, purge)?;
        for path in unread.into_iter().flatten().map(|name| name.in_dir(dir)) {
            let removed = disk.remove(&path).and_then(|()| folder.sync());
            removed.map_err(|e| Error::io("failed to remove", &path, e))?;
        }
        let Opened { memory, segments, tail, pipeline, recovery } = opened;
        let room = tail.active.header.file_len - tail.offset;
        let observer = options.observer.clone().unwrap_or_else(|| Arc::new(NoObserver));
        let mode = options.writer;
        let segments = segments.into_iter().map(|s| (s.header.seq, s)).collect();
        let shared = Arc::new(Shared::new(options, pipeline, memory, segments, room));
        let purged = tail.checkpoint.purged;
        let retired = shared.state.lock().pop_purged(purged);
        shared.pipeline.retire(retired);
        let writer = Writer::new(Arc::clone(&shared), folder, observer, tail);
        let writer = Arc::new(Mutex::new(Some(writer)));
        let runner = match mode {
            WriterMode::Thread => Runner::start(&shared, &writer)?,
            WriterMode::Inline => Runner::default(),
        };
        shared.run_pipeline_inline();
        let (runner, lock) = (Mutex::new(runner), Mutex::new(Some(lock)));
        let inner = Inner { shared, runner, writer, lock };
        let wal = Self { inner: Arc::new(inner) };
        if let Some(upto) = purge {
            let (done, synced) = std::sync::mpsc::channel();
            wal.purge(upto, Box::new(move |result| drop(done.send(result))))?;
            synced.recv().map_err(|_| Error::Closed)??;
        }
        Ok((wal, recovery))
    }

    /// Whether an entry with a payload of `len` bytes can ever be appended.
    #[must_use]
    pub fn fits_segment(&self, len: usize) -> bool {
        len as u64 <= self.inner.shared.options.payload_len_max()
    }

    /// Where the synced frames end. It never decreases, whatever is truncated or purged, so a log
    /// that opens with a lower value has lost writes.
    #[must_use]
    pub fn durable_lsn(&self) -> Lsn {
        Lsn(self.inner.shared.durable_lsn.load(Ordering::Acquire))
    }

    /// Adds entries at the end of the log. They can be read before this returns.
    ///
    /// The first one must follow the last entry of the log, and each the one before it; an empty
    /// log that was never purged takes any first index.
    pub fn append(&self, entries: Vec<Entry>, done: Done) -> Result<(), Error> {
        self.check_sizes(&entries)?;
        self.submit(
            Body::Entries(entries),
            done,
            |memory, body| memory.check_append(body.entries()),
            |memory, body, number| memory.append(body.entries(), number),
        )
    }

    /// Adds entries like [`Wal::append`], and if the writer is at rest writes and syncs them before
    /// it returns, on the caller's thread: the callback has run by then. A lone appender is spared
    /// two wake-ups of other threads, which on an idle virtual machine take as long as the sync,
    /// and is blocked for the sync. If the writer is busy this is [`Wal::append`].
    pub fn append_here(&self, entries: Vec<Entry>, done: Done) -> Result<(), Error> {
        let inner = &*self.inner;
        let Some(mut writer) = inner.writer.try_lock() else { return self.append(entries, done) };
        self.check_sizes(&entries)?;
        inner.shared.accept(
            Body::Entries(entries),
            done,
            |memory, body| memory.check_append(body.entries()),
            |memory, body, number| memory.append(body.entries(), number),
        )?;
        let guard = PoisonOnPanic(Arc::clone(&inner.shared));
        if let Some(writer) = writer.as_mut() {
            writer.work();
        }
        drop(writer);
        drop(guard);
        inner.leave_the_rest();
        Ok(())
    }

    fn check_sizes(&self, entries: &[Entry]) -> Result<(), Error> {
        let max = self.inner.shared.options.payload_len_max();
        match entries.iter().map(|entry| entry.payload.len() as u64).find(|len| *len > max) {
            None => Ok(()),
            Some(len) => Err(Error::TooLarge { what: "entry", len, max }),
        }
    }

    /// Removes all entries after `last_kept`, or all above the purged ones if there is none.
    /// `last_kept` must be in the log, or be the purged id.
    pub fn truncate_after(&self, last_kept: Option<EntryId>, done: Done) -> Result<(), Error> {
        self.submit(
            Body::TruncateAfter(last_kept),
            done,
            |memory, _| memory.check_truncate(last_kept),
            |memory, _, _| memory.truncate(last_kept),
        )
    }

    /// Removes all entries up to and including `upto`, which may lie beyond the last entry: then
    /// the log is empty and goes on behind `upto`, as after the installation of a snapshot.
    ///
    /// Only a record is written here. Segments are recycled or unlinked in the background, after
    /// the record is durable. Purging what is purged already does nothing, durably.
    pub fn purge(&self, upto: EntryId, done: Done) -> Result<(), Error> {
        self.submit(
            Body::Purge(upto),
            done,
            |memory, _| memory.check_purge(upto),
            |memory, _, _| memory.purge(upto),
        )
    }

    /// Replaces the vote. It is durable when the callback runs.
    pub fn save_vote(&self, vote: Bytes, done: Done) -> Result<(), Error> {
        check_mark("vote", &vote)?;
        self.submit(
            Body::Vote(vote.clone()),
            done,
            |_, _| Ok(()),
            |memory, _, _| memory.vote = Some(vote),
        )
    }

    /// Replaces the committed mark. It is written with the next group that follows, or at close,
    /// and may be lost until then.
    pub fn save_committed(&self, mark: Bytes) -> Result<(), Error> {
        check_mark("committed mark", &mark)?;
        let mut state = self.inner.shared.state.lock();
        state.check_open()?;
        state.memory.committed = Some(mark);
        state.committed_changed = true;
        Ok(())
    }

    /// The last vote that was saved.
    #[must_use]
    pub fn vote(&self) -> Option<Bytes> {
        self.inner.shared.state.lock().memory.vote.clone()
    }

    /// The last committed mark that was saved.
    #[must_use]
    pub fn committed(&self) -> Option<Bytes> {
        self.inner.shared.state.lock().memory.committed.clone()
    }

    /// The live entries with indexes in `range`, from its first one on without a gap: as many as
    /// have `max_bytes` of payload together, but at least one if any exists in the range.
    ///
    /// What is purged does not exist; a range that begins below the first live entry yields what
    /// there is from that one on. Entries come from memory if they are new enough and else from
    /// their segments, where their checksums are verified.
    pub fn entries(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, Error> {
        let found: Vec<_> = {
            let state = self.inner.shared.state.lock();
            state.check_readable()?;
            let sources = state.memory.sources(range.start, range.end, max_bytes);
            let with_file = |source| match &source {
                Source::File { segment, .. } => {
                    let file = state.segments.get(segment).expect("live entries have a segment");
                    (source, Some(Arc::clone(file)))
                }
                Source::Ring(_) => (source, None),
            };
            sources.into_iter().map(with_file).collect()
        };
        let read = |(source, file): (Source, Option<Arc<SegmentFile>>)| match (source, file) {
            (Source::Ring(entry), _) => Ok(entry),
            (Source::File { id, offset, len, .. }, file) => {
                file.expect("set above").read_entry(id, offset, len)
            }
        };
        found.into_iter().map(read).collect()
    }

    /// Whether [`Wal::entries`] finds all from `index` on in memory, and asks no disk.
    #[must_use]
    pub fn is_in_memory(&self, index: LogIndex) -> bool {
        let state = self.inner.shared.state.lock();
        let Memory { ring, index: all, .. } = &state.memory;
        all.end() <= index || ring.front().is_some_and(|front| front <= index)
    }

    /// The id at `index`: of a live entry, or of the last purged one.
    pub fn entry_id(&self, index: LogIndex) -> Result<Option<EntryId>, Error> {
        let state = self.inner.shared.state.lock();
        state.check_readable()?;
        Ok(state.memory.entry_id(index))
    }

    /// The two ends of the log.
    #[must_use]
    pub fn state(&self) -> LogState {
        self.inner.shared.state.lock().memory.state()
    }

    /// The lowest index from which on the log lies in its newest `bytes`, by whole segment files:
    /// what is purged below it leaves at most so much, or the active file.
    #[must_use]
    pub fn first_index_within(&self, bytes: u64) -> LogIndex {
        self.inner.shared.state.lock().first_index_within(bytes)
    }

    /// The index up to which the log must be purged before a segment's file goes; nothing once the
    /// log has let go of it. What was truncated counts no more.
    #[must_use]
    pub fn freed_by(&self, segment: SegmentSeq) -> Option<LogIndex> {
        self.inner.shared.state.lock().freed_by(segment)
    }

    /// How far the operations have come.
    #[must_use]
    pub fn positions(&self) -> Positions {
        self.inner.shared.positions()
    }

    /// Whether the log takes operations, and if not, why.
    #[must_use]
    pub fn health(&self) -> Health {
        let shared = &self.inner.shared;
        let state = shared.state.lock();
        if let Some(reason) = &state.poison {
            return Health::Poisoned { reason: Arc::clone(reason) };
        }
        if state.closing != Closing::No {
            return Health::Closed;
        }
        if !shared.pipeline.is_short() {
            return Health::Ok;
        }
        let left = shared.room(&state).bytes();
        if shared.pipeline.is_out_of_files() {
            Health::NoFiles { left }
        } else {
            Health::NoSpace { left }
        }
    }

    /// Whether no other segment can be prepared at the moment; [`Wal::health`] says why.
    #[must_use]
    pub fn is_short(&self) -> bool {
        self.inner.shared.pipeline.is_short()
    }

    /// Whether [`Wal::append`] takes entries with payloads of these lengths now, as far as room is
    /// concerned. Any are taken unless the log [is short](Wal::is_short).
    #[must_use]
    pub fn takes(&self, payload_lens: impl Iterator<Item = usize>) -> bool {
        self.inner.shared.admits(payload_lens, Claim::Append)
    }

    /// The same for entries that can be put off, which leave room to those that cannot. Where this is
    /// asked before each of them, nobody meets [`Error::NoSpace`].
    #[must_use]
    pub fn invites(&self, payload_lens: impl Iterator<Item = usize>) -> bool {
        self.inner.shared.admits(payload_lens, Claim::Offer)
    }

    /// Whether entries with payloads of these lengths fit into what is prepared, behind all that is on
    /// its way to the disk, with room left to those that cannot be put off. A disk is found full only
    /// while a segment is being prepared, and until then [`Wal::append`] takes anything: where this is
    /// waited for before each append that can wait, none is taken that such a disk has no room for.
    ///
    /// If they do not fit, another segment is prepared, unless the log [is short](Wal::is_short): a
    /// single entry always comes to fit, or the log to be short. One that has stopped is ready for
    /// anything, and says why when it gets it.
    #[must_use]
    pub fn is_ready_for(&self, payload_lens: impl Iterator<Item = usize>) -> bool {
        self.inner.shared.is_ready_for(payload_lens)
    }

    /// The length of a segment file.
    #[must_use]
    pub fn segment_bytes(&self) -> u64 {
        self.inner.shared.options.segment_bytes
    }

    /// Writes what was accepted, marks the log as cleanly closed, ends the threads and unlocks
    /// the folder. Later calls fail with [`Error::Closed`]; a second close does nothing.
    ///
    /// Called from a callback it can't wait for its own thread: it only asks for all this, and it
    /// is done when the last handle is dropped elsewhere.
    pub fn close(&self) -> Result<(), Error> {
        self.inner.shut_down(true);
        match self.health() {
            Health::Poisoned { reason } => Err(Error::Poisoned { reason }),
            Health::Ok | Health::NoSpace { .. } | Health::NoFiles { .. } | Health::Closed => Ok(()),
        }
    }

    fn submit(
        &self,
        body: Body,
        done: Done,
        check: impl FnOnce(&Memory, &Body) -> Result<(), Error>,
        apply: impl FnOnce(&mut Memory, &Body, u64),
    ) -> Result<(), Error> {
        self.inner.shared.accept(body, done, check, apply)?;
        self.inner.leave_the_rest();
        Ok(())
    }
}

fn check_mark(what: &'static str, mark: &Bytes) -> Result<(), Error> {
    let (len, max) = (mark.len() as u64, MARK_LEN_MAX as u64);
    if len > max { Err(Error::TooLarge { what, len, max }) } else { Ok(()) }
}

impl Inner {
    /// Leaves what is queued to whoever writes here by default.
    fn leave_the_rest(&self) {
        match self.shared.options.writer {
            WriterMode::Thread => self.shared.wake_writer(),
            WriterMode::Inline => self.drain(),
        }
    }

    /// Inline, writes all that is queued. A call from within a callback finds the writer busy and
    /// leaves its operation to the call that is being served.
    fn drain(&self) {
        while !self.shared.state.lock().queue.is_empty() {
            let Some(mut writer) = self.writer.try_lock() else { return };
            let Some(writer) = writer.as_mut() else { return };
            writer.drain();
        }
    }

    fn shut_down(&self, clean: bool) {
        {
            let mut state = self.shared.state.lock();
            if state.closing == Closing::No {
                state.closing = Closing::Asked { clean };
            }
        }
        self.shared.work.notify_all();
        self.shared.pipeline.close();
        if self.shared.options.writer == WriterMode::Inline
            && let Some(mut writer) = self.writer.try_lock()
            && let Some(mut writer) = writer.take()
        {
            writer.drain();
        }
        let mut runner = self.runner.lock();
        if runner.is_writer_here() {
            return;
        }
        runner.join(&self.shared);
        self.lock.lock().take();
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.shut_down(false);
    }
}
