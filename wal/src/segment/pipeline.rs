//! Gets the next segment ready before it is needed, and takes purged ones back.
//!
//! Preparing is slow (64 MB of zeros) and is where a full disk is met, so it happens beside the
//! writer and ahead of it: one spare waits from the start, a second one once the active segment
//! is half full. When the disk is full there are thus at least half a segment and a whole one
//! left, which is room for raising an alarm, compacting and purging.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::file::{SegmentFile, Spare};
use super::folder::Folder;
use super::name::FileName;
use crate::error::Error;

/// The most spares that are kept; retired segments beyond that are unlinked. More than are ever
/// prepared, because purges come in bursts: the segments that one frees are used up before the
/// next one, and no zeros need to be written for them.
pub(crate) const SPARES_MAX: usize = 4;
/// Those that wait once more than one may be needed soon.
pub(crate) const SPARES_AHEAD: usize = 2;
/// Zeros are written in steps of this size, each synced, so that preparing never puts so much
/// before the device that a group's sync has to wait long.
const ZERO_STEP: usize = 1 << 20;

/// Zeros are written in pieces of a page. Linux caches what one call writes as one large folio,
/// and a small frame written into such a folio dirties, and is accounted as, all of it.
const ZERO_PAGE: usize = 4096;

/// What one step of the pipeline did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// There was nothing to do.
    Idle,
    /// Something was done; there may be more.
    Did,
    /// There is no space, or no file descriptor, to prepare a spare with.
    Short,
    /// A retired segment could not go for the same reasons. None behind it may go before it.
    Held,
}

/// A segment on its way to become a spare, or to go.
#[derive(Debug)]
enum Retired {
    /// It has its name still.
    Named(Arc<SegmentFile>),
    /// It has a spare's name, or none, which is not durable yet.
    Moved(Option<Spare>),
}

/// The spares, and the work on them.
#[derive(Debug)]
pub(crate) struct Pipeline {
    folder: Folder,
    segment_bytes: u64,
    state: Mutex<State>,
    /// Wakes the preparer.
    work: Condvar,
    /// Wakes a writer that waits for a spare.
    ready: Condvar,
    /// Copies of the state for readers that must not wait for the lock.
    short: AtomicBool,
    out_of_files: AtomicBool,
    spare_count: AtomicU64,
}

#[derive(Debug)]
struct State {
    spares: VecDeque<Spare>,
    wanted: usize,
    retired: VecDeque<Retired>,
    next_id: u64,
    /// The log is being closed: a writer must not wait for space that may never come.
    closing: bool,
    stop: bool,
    failed: bool,
}

impl State {
    /// For the next spare.
    fn take_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id - 1
    }
}

impl Pipeline {
    /// `next_id` must be above the id of every spare in the folder.
    pub(crate) fn new(
        folder: Folder,
        segment_bytes: u64,
        spares: Vec<Spare>,
        next_id: u64,
    ) -> Self {
        let pipeline = Self {
            folder,
            segment_bytes,
            state: Mutex::new(State {
                spares: spares.into(),
                wanted: 1,
                retired: VecDeque::new(),
                next_id,
                closing: false,
                stop: false,
                failed: false,
            }),
            work: Condvar::new(),
            ready: Condvar::new(),
            short: AtomicBool::new(false),
            out_of_files: AtomicBool::new(false),
            spare_count: AtomicU64::new(0),
        };
        pipeline.publish_count(&pipeline.state.lock());
        pipeline
    }

    /// True from a failed attempt to prepare a spare, or to take a segment back, until one succeeds.
    pub(crate) fn is_short(&self) -> bool {
        self.short.load(Ordering::Acquire)
    }

    /// Whether file descriptors are what it is short of, and not space.
    pub(crate) fn is_out_of_files(&self) -> bool {
        self.out_of_files.load(Ordering::Acquire)
    }

    /// The number of spares that are ready.
    pub(crate) fn spares(&self) -> u64 {
        self.spare_count.load(Ordering::Acquire)
    }

    fn publish_count(&self, state: &State) {
        self.spare_count.store(state.spares.len() as u64, Ordering::Release);
    }

    /// How many spares should wait, at least one.
    pub(crate) fn want(&self, spares: usize) {
        assert!((1..=SPARES_MAX).contains(&spares), "a writer waits for one, and no more are kept");
        let mut state = self.state.lock();
        if state.wanted != spares {
            state.wanted = spares;
            self.work.notify_one();
        }
    }

    /// Takes segments whose entries are durably purged, oldest first.
    pub(crate) fn retire(&self, segments: Vec<Arc<SegmentFile>>) {
        if !segments.is_empty() {
            self.state.lock().retired.extend(segments.into_iter().map(Retired::Named));
            self.work.notify_one();
        }
    }

    /// A spare if one is ready.
    pub(crate) fn try_take(&self) -> Option<Spare> {
        self.pop(&mut self.state.lock())
    }

    /// A spare, as soon as there is one. None when there will be none: the preparer failed, or
    /// lacks what it needs and the log is being closed.
    pub(crate) fn take(&self) -> Option<Spare> {
        let mut state = self.state.lock();
        loop {
            if let Some(spare) = self.pop(&mut state) {
                return Some(spare);
            }
            if state.failed || (state.closing && self.is_short()) {
                return None;
            }
            // One is always wanted. The preparer is at it, or pauses for others to make room: who
            // woke it then would have it fill up the disk again and again.
            self.ready.wait(&mut state);
        }
    }

    fn pop(&self, state: &mut State) -> Option<Spare> {
        let spare = state.spares.pop_front()?;
        self.publish_count(state);
        self.work.notify_one();
        Some(spare)
    }

    /// No writer waits for space from here on.
    pub(crate) fn close(&self) {
        self.state.lock().closing = true;
        self.ready.notify_all();
    }

    /// The preparer ends after the step it is in.
    pub(crate) fn stop(&self) {
        self.state.lock().stop = true;
        self.work.notify_all();
        self.ready.notify_all();
    }

    /// The loop of the preparer thread. An error other than a shortage ends it.
    pub(crate) fn run(&self, retry_pause: Duration) -> Result<(), Error> {
        let mut step = Step::Did;
        while self.wait_for_work(step, retry_pause) {
            step = match self.step() {
                Err(_) if self.state.lock().stop => return Ok(()),
                done => done?,
            };
        }
        Ok(())
    }

    fn wait_for_work(&self, last: Step, retry_pause: Duration) -> bool {
        let mut state = self.state.lock();
        let pauses = match last {
            Step::Idle | Step::Did => false,
            // A segment that was retired meanwhile is room without any being needed.
            Step::Short => state.retired.is_empty(),
            Step::Held => true,
        };
        if pauses && !state.stop {
            self.work.wait_for(&mut state, retry_pause);
        }
        while !state.stop && state.retired.is_empty() && state.spares.len() >= state.wanted {
            self.work.wait(&mut state);
        }
        !state.stop
    }

    /// Does the next thing that is due.
    pub(crate) fn step(&self) -> Result<Step, Error> {
        let (retired, is_wanted) = {
            let mut state = self.state.lock();
            (state.retired.pop_front(), state.spares.len() < state.wanted)
        };
        match retired {
            Some(retired) => self.take_back(retired),
            None if is_wanted => self.prepare_one(),
            None => Ok(Step::Idle),
        }
    }

    /// Prepares a spare whether or not one is wanted.
    pub(crate) fn prepare_one(&self) -> Result<Step, Error> {
        match self.prepare_now() {
            Ok(spare) => Ok(self.add(Some(spare))),
            Err(error) => self.put_off(error, Step::Short),
        }
    }

    /// A spare made on the spot, for the first segment of a log.
    pub(crate) fn prepare_now(&self) -> Result<Spare, Error> {
        let id = self.state.lock().take_id();
        self.prepare(id)
    }

    /// A spare more, or as much room on the disk.
    fn add(&self, spare: Option<Spare>) -> Step {
        let mut relieved = spare.is_some();
        self.with_ready(|state| {
            state.spares.extend(spare);
            relieved |= state.spares.len() >= state.wanted;
        });
        if relieved {
            self.short.store(false, Ordering::Release);
        }
        Step::Did
    }

    /// What lacks space or file descriptors is tried again. Any other error is final.
    fn put_off(&self, error: Error, step: Step) -> Result<Step, Error> {
        if !error.is_shortage() {
            self.with_ready(|state| state.failed = true);
            return Err(error);
        }
        self.out_of_files.store(error.is_out_of_files(), Ordering::Release);
        self.short.store(true, Ordering::Release);
        self.with_ready(|_| {});
        Ok(step)
    }

    fn with_ready(&self, change: impl FnOnce(&mut State)) {
        let mut state: MutexGuard<'_, State> = self.state.lock();
        change(&mut state);
        self.publish_count(&state);
        self.ready.notify_all();
    }

    /// Makes a spare of a retired segment, or room, and makes that durable before the next one is
    /// touched: the segments of a folder always form one unbroken run, also after a crash. So one
    /// that cannot go yet (some file systems need space to rename or remove) goes before all others
    /// when it is tried again.
    /// The new name must be durable before the file is written again, or a crash could leave a
    /// new header under the old name.
    fn take_back(&self, retired: Retired) -> Result<Step, Error> {
        let spare = match retired {
            Retired::Moved(spare) => spare,
            Retired::Named(mut segment) => match self.unname(&mut segment) {
                Ok(spare) => spare,
                Err(error) => return self.hold(Retired::Named(segment), error),
            },
        };
        match self.folder.sync() {
            Ok(()) => Ok(self.add(spare)),
            Err(e) => {
                let error = Error::io("failed to sync", &self.folder.path, e);
                self.hold(Retired::Moved(spare), error)
            }
        }
    }

    fn hold(&self, retired: Retired, error: Error) -> Result<Step, Error> {
        self.state.lock().retired.push_front(retired);
        self.put_off(error, Step::Held)
    }

    /// Renames a retired segment to a spare, or unlinks it.
    fn unname(&self, segment: &mut Arc<SegmentFile>) -> Result<Option<Spare>, Error> {
        let (id, has_room) = {
            let mut state = self.state.lock();
            (state.take_id(), state.spares.len() < SPARES_MAX)
        };
        let is_kept = has_room
            && segment.header.file_len == self.segment_bytes
            && SegmentFile::is_unread(segment);
        let failed = |e| Error::io("failed to recycle", &segment.path, e);
        if !is_kept {
            self.folder.disk.remove(&segment.path).map_err(failed)?;
            return Ok(None);
        }
        let path = FileName::Spare(id).in_dir(&self.folder.path);
        self.folder.disk.rename(&segment.path, &path).map_err(failed)?;
        let (file, len) = (Arc::clone(&segment.file), segment.header.file_len);
        Ok(Some(Spare { path, file, len, recycled: true }))
    }

    /// Writes a file full of zeros and gives it the name of a spare once it is durable.
    fn prepare(&self, id: u64) -> Result<Spare, Error> {
        let unfinished = FileName::Unfinished(id).in_dir(&self.folder.path);
        let path = FileName::Spare(id).in_dir(&self.folder.path);
        let named = self.fill(&unfinished).and_then(|file| {
            self.folder.disk.rename(&unfinished, &path)?;
            self.folder.sync()?;
            Ok(file)
        });
        match named {
            Ok(file) => Ok(Spare { path, file, len: self.segment_bytes, recycled: false }),
            Err(error) => {
                // Gives the space back to whoever needs it more. It has one of the names at most; if
                // even that fails, the file is found when the log is opened next.
                drop(self.folder.disk.remove(&unfinished));
                drop(self.folder.disk.remove(&path));
                Err(Error::io("failed to prepare", &path, error))
            }
        }
    }

    fn fill(&self, path: &std::path::Path) -> std::io::Result<Arc<dyn crate::disk::DiskFile>> {
        let file = self.folder.disk.create(path)?;
        let zeros = vec![0; ZERO_STEP];
        let mut offset = 0;
        while offset < self.segment_bytes {
            let left = usize::try_from(self.segment_bytes - offset).unwrap_or(ZERO_STEP);
            let step = zeros.get(..left).unwrap_or(&zeros);
            for (page, at) in step.chunks(ZERO_PAGE).zip((offset..).step_by(ZERO_PAGE)) {
                file.write_at(page, at)?;
            }
            file.sync()?;
            offset += step.len() as u64;
            if self.state.lock().stop {
                return Err(std::io::ErrorKind::Interrupted.into());
            }
        }
        Ok(file)
    }
}
