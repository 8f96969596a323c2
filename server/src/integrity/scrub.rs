//! Reads the store's files again and again, at a pace, and compares them with what they were when
//! they were new.
//!
//! A table of RocksDB's never changes once it is written, so its sum stands for it. The sum is taken
//! from the page cache, where the file lies as it was written; later readings go past the cache,
//! to the disk, and leave nothing in it. What differs is read once more before it is believed. What
//! says which tables there are has sums of its own ([`manifest`](super::manifest)).

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use keelson_store::engine::TableFile;
use keelson_wal::SegmentSeq;
use keelson_wal::disk::Disk;
use keelson_wal::verify::{Checked, check_sealed, is_there};
use rustix::io::Errno;

use super::baseline::{Baseline, Sum};
use super::condition::{Finding, Integrity, Kind, LogDamage};
use super::manifest::Manifest;
use super::reader::{Reader, Way};
use crate::raft::Stores;

/// How often it is looked for damage that the store met, and for new files.
const LOOKS_PER_SECOND: u64 = 2;
const LOOK_INTERVAL: Duration = Duration::from_millis(1000 / LOOKS_PER_SECOND);

/// How long a pass over a small store takes.
const PASS_SECONDS: u64 = 15;

/// Bytes that are read in a second: at least,
const RATE_MIN: u64 = 1 << 20;

/// and at most, a fraction of what the slowest disks in use read.
const RATE_MAX: u64 = 24 << 20;

/// Sums of new files are written down every so many looks at the most: each writing is a sync.
const LOOKS_PER_SAVE: u32 = 6;

/// A segment of the log is read every so many looks: 64 MiB in five seconds at the most.
const LOOKS_PER_SEGMENT: u32 = 10;

/// The thread that reads.
#[derive(Debug)]
pub(crate) struct Scrubber {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Scrubber {
    /// Starts the thread. `now` tells the seconds since 1970.
    ///
    /// # Errors
    /// The operating system refuses a thread.
    pub(crate) fn start(
        stores: Arc<Stores>,
        disk: Arc<dyn Disk>,
        integrity: Arc<Integrity>,
        log_dir: PathBuf,
        now: impl Fn() -> u64 + Send + 'static,
    ) -> io::Result<Self> {
        let stop = Arc::<AtomicBool>::default();
        let stopped = Arc::clone(&stop);
        let thread = thread::Builder::new().name("scrubber".into()).spawn(move || {
            let mut scrub = Scrub::new(stores, (disk, log_dir), integrity, Arc::clone(&stopped));
            loop {
                // Woken early by the stop alone.
                thread::park_timeout(LOOK_INTERVAL);
                if stopped.load(Ordering::Acquire) {
                    break;
                }
                if scrub.look() {
                    let counts = &scrub.integrity.counts;
                    counts.passes.fetch_add(1, Ordering::Relaxed);
                    counts.last_pass_unix.store(now(), Ordering::Relaxed);
                }
            }
            scrub.save();
        })?;
        Ok(Self { stop, thread })
    }

    /// Returns once the piece in hand has been read, or the segment of the log.
    pub(crate) fn stop(self) {
        self.stop.store(true, Ordering::Release);
        self.thread.thread().unpark();
        if self.thread.join().is_err() {
            tracing::error!("the scrubber panicked");
        }
    }
}

/// Bytes that may be read; below zero what was read too much.
#[derive(Debug, Default)]
struct Credit(i64);

impl Credit {
    /// Adds what a look may read at so many bytes a second. What was not used is not saved up.
    fn earn(&mut self, rate: u64) {
        let gained = (rate / LOOKS_PER_SECOND).cast_signed();
        self.0 = (self.0 + gained).min(gained);
    }

    fn spend(&mut self, bytes: u64) {
        self.0 -= bytes.max(1).cast_signed();
    }

    fn is_left(&self) -> bool {
        self.0 > 0
    }
}

/// The store as one look finds it. Another one may take its place at any moment, with files of the same
/// names.
struct Look {
    store: u64,
    dir: PathBuf,
    files: Vec<TableFile>,
}

struct Scrub {
    stores: Arc<Stores>,
    integrity: Arc<Integrity>,
    baseline: Baseline,
    manifest: Manifest,
    reader: Reader,
    /// Files of the pass under way that are still to be read.
    rest: VecDeque<String>,
    /// For files that are read again.
    credit: Credit,
    /// For new ones, which must not keep those from being read.
    credit_for_new: Credit,
    looks: u32,
    disk: Arc<dyn Disk>,
    log_dir: PathBuf,
    /// The segment of the log that was read last.
    segment: Option<SegmentSeq>,
}

/// What came of reading a file.
enum Read {
    Sum(Sum),
    /// It is not there any more, or cannot be opened now.
    Unread,
    Failed(io::Error),
}

impl Read {
    fn bytes(&self) -> u64 {
        match self {
            Self::Sum(sum) => sum.size,
            Self::Unread | Self::Failed(_) => 0,
        }
    }
}

impl Scrub {
    fn new(
        stores: Arc<Stores>,
        (disk, log_dir): (Arc<dyn Disk>, PathBuf),
        integrity: Arc<Integrity>,
        stop: Arc<AtomicBool>,
    ) -> Self {
        let baseline = Baseline::read(Arc::clone(&disk), stores.member_dir(), stores.current());
        Self {
            stores,
            integrity,
            baseline,
            manifest: Manifest::default(),
            reader: Reader::new(stop),
            rest: VecDeque::new(),
            credit: Credit::default(),
            credit_for_new: Credit::default(),
            looks: 0,
            disk,
            log_dir,
            segment: None,
        }
    }

    /// Does what is due. Whether a pass over all files has come to its end.
    fn look(&mut self) -> bool {
        self.looks += 1;
        self.see_log_mended();
        if self.looks.is_multiple_of(LOOKS_PER_SEGMENT) {
            self.read_segment();
        }
        if self.integrity.is_quarantined() {
            return false;
        }
        let Some(look) = self.survey() else { return false };
        self.take_new(&look);
        let ended = self.read_on(&look);
        if self.looks.is_multiple_of(LOOKS_PER_SAVE) {
            self.save();
        }
        ended && !self.integrity.is_quarantined()
    }

    /// What there is to be read, unless the store has met damage by itself.
    fn survey(&mut self) -> Option<Look> {
        let (store, engine) = self.stores.opened()?;
        let listed = engine.table_files();
        if let Some(what) = engine.damage() {
            self.find(store, Kind::Store, what);
            return None;
        }
        let files = listed.inspect_err(|error| {
            tracing::warn!(%error, "cannot list the store's files");
        });
        let look = Look { store, dir: self.stores.dir(store), files: files.ok()? };
        if self.baseline.store() != store {
            self.baseline.switch(store);
            self.manifest = Manifest::default();
            self.rest.clear();
        }
        self.baseline.retain(&look.files);
        Some(look)
    }

    /// Reads the next sealed segment of the log, whose frames have sums of their own.
    fn read_segment(&mut self) {
        match check_sealed(&*self.disk, &self.log_dir, self.segment) {
            Ok(None) => self.segment = None,
            Ok(Some(Checked { segment, bytes, damage, .. })) => {
                self.segment = Some(segment);
                self.integrity.counts.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
                if let Some(error) = damage {
                    self.integrity.log_damaged(LogDamage { segment, what: error.to_string() });
                }
            }
            Err(error) => tracing::warn!(%error, "cannot read the WAL segments"),
        }
    }

    /// A damaged segment is dealt with when the next start does not find it any more.
    fn see_log_mended(&self) {
        let Some(damage) = self.integrity.log_damage() else { return };
        match is_there(&*self.disk, &self.log_dir, damage.segment) {
            Ok(true) => {}
            Ok(false) => self.integrity.log_mended(),
            Err(error) => tracing::warn!(%error, "cannot list the WAL segments"),
        }
    }

    fn save(&mut self) {
        if let Err(error) = self.baseline.save() {
            tracing::warn!(%error, "cannot save the SST file checksums");
        }
    }

    /// What is found of a store that has been replaced meanwhile concerns nobody.
    fn find(&self, store: u64, kind: Kind, what: String) {
        if self.stores.current() == store {
            self.integrity.quarantine(Finding { kind, what });
        }
    }

    /// Takes the sums of new files. After a start without any all files are new, so this has its pace
    /// as well.
    fn take_new(&mut self, look: &Look) {
        self.credit_for_new.earn(RATE_MAX);
        for file in &look.files {
            if !self.credit_for_new.is_left() {
                return;
            }
            if self.baseline.get(&file.name).is_none() {
                let bytes = self.take_sum(look, &file.name);
                self.credit_for_new.spend(bytes);
            }
        }
    }

    /// Takes the sum of a file that has none; how much was read.
    fn take_sum(&mut self, look: &Look, name: &str) -> u64 {
        let read = self.sum(look, name, Way::Cached);
        match &read {
            Read::Sum(sum) => self.baseline.put(name, *sum),
            Read::Unread => {}
            Read::Failed(error) => {
                let what = format!("{} cannot be read: {error}", look.dir.join(name).display());
                self.find(look.store, Kind::Scrub, what);
            }
        }
        read.bytes()
    }

    /// Reads as many files as the pace allows; whether that was the last one.
    fn read_on(&mut self, look: &Look) -> bool {
        let total: u64 = look.files.iter().map(|file| file.size).sum();
        self.credit.earn((total / PASS_SECONDS).clamp(RATE_MIN, RATE_MAX));
        if self.rest.is_empty() {
            if !self.check_manifest(look) {
                return false;
            }
            self.rest = look.files.iter().map(|file| file.name.clone()).collect();
        }
        while self.credit.is_left() {
            let Some(name) = self.rest.pop_front() else { return true };
            let Some(known) = self.baseline.get(&name) else {
                // Gone, or one of very many new ones.
                let bytes = self.take_sum(look, &name);
                self.credit.spend(bytes);
                continue;
            };
            let first = self.sum(look, &name, Way::Direct);
            self.credit.spend(first.bytes());
            if is_other(&first, known).is_some() && !self.check_again(look, &name, known) {
                return false;
            }
        }
        self.rest.is_empty()
    }

    /// Reads what says which tables there are, and once more if it is not as it should be: the store
    /// may just have begun another list. Whether it is.
    fn check_manifest(&mut self, look: &Look) -> bool {
        let Self { manifest, reader, .. } = self;
        let read = manifest.check(reader, &look.dir);
        match read.or_else(|_| manifest.check(reader, &look.dir)) {
            Ok(bytes) => {
                self.integrity.counts.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
                self.credit.spend(bytes);
                true
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData || is_of_the_disk(&error) => {
                self.find(look.store, Kind::Scrub, format!("{}: {error}", look.dir.display()));
                false
            }
            Err(error) => {
                tell_unread(&error, "MANIFEST");
                true
            }
        }
    }

    /// Reads once more what was not as it should be, and tells if it still is not.
    fn check_again(&mut self, look: &Look, name: &str, known: Sum) -> bool {
        let again = self.sum(look, name, Way::Direct);
        let Some(what) = is_other(&again, known) else {
            tracing::warn!(
                file = name,
                "transient read error: the file was intact on a second read; check the disk"
            );
            return true;
        };
        let now = self.stores.opened().and_then(|(_, engine)| engine.table_files().ok());
        if now.is_some_and(|files| files.iter().all(|file| file.name != name)) {
            return true;
        }
        self.find(look.store, Kind::Scrub, format!("{}: {what}", look.dir.join(name).display()));
        false
    }

    fn sum(&mut self, look: &Look, name: &str, way: Way) -> Read {
        match self.reader.sum(&look.dir.join(name), way) {
            Ok(sum) => {
                if way == Way::Direct {
                    self.integrity.counts.scrubbed_bytes.fetch_add(sum.size, Ordering::Relaxed);
                }
                Read::Sum(sum)
            }
            Err(error) if is_of_the_disk(&error) => Read::Failed(error),
            Err(error) => {
                tell_unread(&error, name);
                Read::Unread
            }
        }
    }
}

/// That a compaction has removed a file is as it should be, and so is that the scrubber is to stop.
fn tell_unread(error: &io::Error, file: &str) {
    if !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::Interrupted) {
        tracing::warn!(%error, file, "cannot scrub a file");
    }
}

/// Only this speaks of the disk: that there are too few descriptors, say, does not.
fn is_of_the_disk(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::IO.raw_os_error())
}

/// How a file that is known differs.
fn is_other(read: &Read, known: Sum) -> Option<String> {
    match read {
        Read::Sum(sum) if *sum == known => None,
        Read::Sum(sum) => Some(format!(
            "checksum mismatch: {} bytes with CRC {:08x}, expected {} bytes with CRC {:08x}",
            sum.size, sum.crc, known.size, known.crc
        )),
        Read::Unread => None,
        Read::Failed(error) => Some(format!("cannot be read: {error}")),
    }
}

#[cfg(test)]
#[path = "scrub_test.rs"]
mod tests;
