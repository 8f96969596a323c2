//! Disks that can stand still.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use keelson_wal::disk::{DirLock, Disk, DiskDir, DiskFile, FaultyDisk, LockError};
use parking_lot::{Condvar, Mutex};
use tokio::time::Instant;

use super::rig::BOUND;

/// Has reads and syncs wait while it is stalled, or whoever else asks it.
#[derive(Debug, Default)]
pub(super) struct Stall {
    stalled: Mutex<bool>,
    ended: Condvar,
    /// Time that each operation takes.
    pub(super) delay: Mutex<Duration>,
    since: Mutex<Option<Instant>>,
}

impl Stall {
    pub(super) fn set(&self, stalled: bool) {
        *self.stalled.lock() = stalled;
        self.ended.notify_all();
    }

    /// Not for ever: the runtime of a test that has failed waits for all of its threads.
    pub(super) fn wait(&self) {
        *self.since.lock() = Some(Instant::now());
        let delay = *self.delay.lock();
        std::thread::sleep(delay);
        let mut stalled = self.stalled.lock();
        self.ended.wait_while_for(&mut stalled, |stalled| *stalled, BOUND);
        *stalled = false;
        *self.since.lock() = None;
    }

    /// How long somebody has waited by now.
    pub(super) fn pending(&self) -> Duration {
        self.since.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// A disk that can stand still.
#[derive(Debug)]
pub(super) struct StallDisk(pub(super) FaultyDisk, pub(super) Arc<Stall>);

#[derive(Debug)]
struct StallFile(Arc<dyn DiskFile>, Arc<Stall>);

impl StallDisk {
    fn file(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(StallFile(file, Arc::clone(&self.1)))
    }
}

impl Disk for StallDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.0.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(self.0.open(path)?))
    }

    fn open_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.0.open_read(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(self.0.create(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }

    fn open_dir(&self, dir: &Path) -> io::Result<Arc<dyn DiskDir>> {
        self.0.open_dir(dir)
    }

    fn lock(&self, dir: &Path) -> Result<Box<dyn DirLock>, LockError> {
        self.0.lock(dir)
    }
}

impl DiskFile for StallFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.1.wait();
        self.0.read_at(buf, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.1.wait();
        self.0.sync()
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
}
