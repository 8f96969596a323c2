//! The folders of a member that hold stores, and which of them is the one.
//!
//! ```text
//! <data-dir>/member/store          the first store
//!                   store-<n>      one that came as a snapshot, n from 1
//!                   store-current  which of them counts; missing: the first
//!                   incoming/      a snapshot that is being received, kept over restarts
//!                   healing/       another member's store, to take the place of a damaged one
//!                   replaced/      the store that the last repair replaced
//!                   outgoing-<n>/  a checkpoint that is being sent
//!                   outgoing-backup/  what a backup puts aside while it is sorted
//! ```
//! The pointer is text, `keelson-store 1 <n> <crc32 of the text before, hexadecimal>`. Whatever is
//! neither pointed at nor being received is a left-over, and removed at the start.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use keelson_store::engine::{self, Engine};
use keelson_wal::disk::Disk;
use parking_lot::Mutex;

const POINTER: &str = "store-current";
const FIRST: &str = "store";
const INCOMING: &str = "incoming";
const HEALING: &str = "healing";
const REPLACED: &str = "replaced";
const OUTGOING: &str = "outgoing-";
const FORMAT: &str = "keelson-store 1";

/// A file that marks a store as replaced by a repair. It was modified when that happened.
const KEEP_MARKER: &str = "keep-after-repair";

/// How long such a store is kept.
const REPLACED_AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// A pointer this long is something else.
const POINTER_BYTES_MAX: usize = 256;

/// Opens the engine in a folder, making it where there is none.
pub type OpenEngine = Box<dyn Fn(&Path) -> Result<Arc<dyn Engine>, engine::Error> + Send + Sync>;

/// Why the current store is not known.
#[derive(Debug, thiserror::Error)]
pub enum StoresError {
    /// The disk.
    #[error("{path}")]
    Io {
        /// What was looked at.
        path: PathBuf,
        /// What went wrong.
        #[source]
        source: io::Error,
    },
    /// The pointer is not one.
    #[error(
        "{0}, which names the current store, is corrupt or missing: restore the data directory \
         from a backup, or remove this member from the cluster and add it again with an empty \
         directory"
    )]
    Damaged(PathBuf),
}

/// A store that is no longer the one, kept for those who still read it.
struct Retired {
    dir: PathBuf,
    engine: Arc<dyn Engine>,
}

/// See the module.
pub struct Stores {
    disk: Arc<dyn Disk>,
    member: PathBuf,
    open: OpenEngine,
    current: Mutex<Current>,
    retired: Mutex<Vec<Retired>>,
    scratches: AtomicU64,
}

#[derive(Clone)]
struct Current {
    number: u64,
    engine: Option<Arc<dyn Engine>>,
}

impl std::fmt::Debug for Stores {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stores").field("member", &self.member).finish_non_exhaustive()
    }
}

impl Stores {
    /// Reads which store counts, and removes left-overs of transfers that did not end. A store whose
    /// folder is lost opens as an empty one, whichever it is: the log tells then what is missing.
    ///
    /// # Errors
    /// The folder cannot be read, or its pointer is none.
    pub fn read(disk: Arc<dyn Disk>, member: &Path, open: OpenEngine) -> Result<Self, StoresError> {
        let number = read_pointer(&*disk, &member.join(POINTER))?.unwrap_or(0);
        let failed = |source| StoresError::Io { path: member.to_owned(), source };
        if !member.join(name(number)).exists() && has_later_store(member, number).map_err(failed)? {
            // The pointer is lost or stale. What looks like a leftover is the only copy of the data.
            return Err(StoresError::Damaged(member.join(POINTER)));
        }
        remove_leftovers(&*disk, member, number).map_err(failed)?;
        Ok(Self {
            disk,
            member: member.to_owned(),
            open,
            current: Mutex::new(Current { number, engine: None }),
            retired: Mutex::default(),
            scratches: AtomicU64::new(0),
        })
    }

    /// Where the store that counts lies, for looking at it; nothing is removed.
    ///
    /// # Errors
    /// The pointer to it cannot be read.
    pub fn dir_that_counts(disk: &dyn Disk, member: &Path) -> Result<PathBuf, StoresError> {
        Ok(member.join(name(read_pointer(disk, &member.join(POINTER))?.unwrap_or(0))))
    }

    /// Opens the store that counts. To be called once.
    ///
    /// # Errors
    /// The engine cannot be opened.
    pub fn open_current(&self) -> Result<Arc<dyn Engine>, engine::Error> {
        let mut current = self.current.lock();
        assert!(current.engine.is_none(), "the store is opened once");
        let engine = (self.open)(&self.dir(current.number))?;
        current.engine = Some(Arc::clone(&engine));
        Ok(engine)
    }

    /// The number of the store that counts; another one never had it.
    pub(crate) fn current(&self) -> u64 {
        self.current.lock().number
    }

    /// The store that counts, with its number; nothing before it is opened.
    pub(crate) fn opened(&self) -> Option<(u64, Arc<dyn Engine>)> {
        let current = self.current.lock();
        Some((current.number, Arc::clone(current.engine.as_ref()?)))
    }

    /// The folder of a store.
    pub(crate) fn dir(&self, number: u64) -> PathBuf {
        self.member.join(name(number))
    }

    /// Where a snapshot is received.
    pub(crate) fn incoming(&self) -> PathBuf {
        self.member.join(INCOMING)
    }

    /// Where another member's store is fetched to, to take the place of a damaged one.
    pub(crate) fn healing(&self) -> PathBuf {
        self.member.join(HEALING)
    }

    /// The folder of all this.
    pub(crate) fn member_dir(&self) -> &Path {
        &self.member
    }

    /// The folder of the store that counts.
    pub(crate) fn current_dir(&self) -> PathBuf {
        self.dir(self.current())
    }

    /// A folder, not made yet, for a checkpoint that is to be sent; it goes with the value.
    pub(crate) fn scratch(&self) -> Scratch {
        let number = self.scratches.fetch_add(1, Ordering::Relaxed);
        Scratch(self.member.join(format!("{OUTGOING}{number}")))
    }

    /// Where the store of a member that begins lies.
    #[must_use]
    pub fn first_dir(member: &Path) -> PathBuf {
        member.join(FIRST)
    }

    /// A folder, not made yet, for what a backup puts aside; the start of the member removes it.
    #[must_use]
    pub fn backup_scratch(member: &Path) -> PathBuf {
        member.join(format!("{OUTGOING}backup"))
    }

    /// Opens what was received as a store that may become the one.
    pub(crate) fn candidate(self: &Arc<Self>) -> io::Result<Candidate> {
        self.candidate_of(&self.incoming())
    }

    /// The same of what lies in a folder of the member's.
    pub(crate) fn candidate_of(self: &Arc<Self>, from: &Path) -> io::Result<Candidate> {
        let mut number = self.current() + 1;
        while self.dir(number).exists() {
            number += 1;
        }
        let dir = self.dir(number);
        self.disk.rename(from, &dir)?;
        let synced = self.disk.sync_dir(&self.member);
        let opened = synced.and_then(|()| (self.open)(&dir).map_err(io::Error::other));
        // It is as large as a store, and of no use to anybody.
        let engine = opened.inspect_err(|_| remove(&dir))?;
        Ok(Candidate { stores: Arc::clone(self), number, engine: Some(engine) })
    }

    /// Makes a candidate the one, durably. The one before stays for as long as it is read.
    fn switch(&self, number: u64, engine: &Arc<dyn Engine>) -> io::Result<()> {
        let mut current = self.current.lock();
        if number <= current.number {
            // Numbers only grow, so that each means one store.
            return Err(io::Error::other("a newer store is already installed"));
        }
        write_pointer(&*self.disk, &self.member, number)?;
        let next = Current { number, engine: Some(Arc::clone(engine)) };
        let before = std::mem::replace(&mut *current, next);
        if let Some(engine) = before.engine {
            self.retired.lock().push(Retired { dir: self.dir(before.number), engine });
        }
        Ok(())
    }

    /// Removes retired stores that nobody reads any more. May take a while.
    pub(crate) fn tidy(&self) {
        let free = |retired: &Retired| {
            Arc::strong_count(&retired.engine) == 1 && !retired.engine.is_read()
        };
        let gone: Vec<_> = {
            let mut retired = self.retired.lock();
            let (gone, held) = std::mem::take(&mut *retired).into_iter().partition(free);
            *retired = held;
            gone
        };
        for Retired { dir, engine } in gone {
            // Closed first, so that nothing is written into a folder that is gone.
            drop(engine);
            discard(&*self.disk, &dir);
        }
    }

    /// Deletes the store that a repair replaced, if it is old or the disk space is needed.
    pub(crate) fn expire_replaced(&self, disk_is_short: bool) {
        let dir = self.member.join(REPLACED);
        let marked = fs::metadata(dir.join(KEEP_MARKER)).or_else(|_| fs::metadata(&dir));
        let Ok(since) = marked.and_then(|file| file.modified()) else { return };
        if disk_is_short || since.elapsed().is_ok_and(|age| age > REPLACED_AGE_MAX) {
            tracing::warn!(dir = %dir.display(), disk_is_short, "deleting the replaced store");
            remove(&dir);
        }
    }

    /// Whether [`tidy`](Self::tidy) may have something to do.
    pub(crate) fn is_untidy(&self) -> bool {
        !self.retired.lock().is_empty()
    }
}

/// Deletes a former store, or moves it aside if a repair replaced it: the majority may have been wrong.
fn discard(disk: &dyn Disk, dir: &Path) {
    if !dir.join(KEEP_MARKER).exists() {
        return remove(dir);
    }
    let kept = dir.with_file_name(REPLACED);
    remove(&kept);
    match disk.rename(dir, &kept) {
        Ok(()) => tracing::warn!(dir = %kept.display(), "the replaced store is kept for 7 days"),
        Err(error) => {
            tracing::warn!(%error, dir = %dir.display(), "cannot move the replaced store")
        }
    }
}

/// Removes a folder that nothing depends on.
fn remove(dir: &Path) {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, dir = %dir.display(), "cannot remove an obsolete directory");
        }
        Ok(()) | Err(_) => {}
    }
}

/// A folder for the time being.
#[derive(Debug)]
pub(crate) struct Scratch(PathBuf);

impl Scratch {
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let dir = std::mem::take(&mut self.0);
        off_thread(move || remove(&dir));
    }
}

/// A received store, open, that goes again unless it is adopted.
pub(crate) struct Candidate {
    stores: Arc<Stores>,
    number: u64,
    engine: Option<Arc<dyn Engine>>,
}

impl std::fmt::Debug for Candidate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Candidate").field("number", &self.number).finish_non_exhaustive()
    }
}

impl Candidate {
    pub(crate) fn engine(&self) -> &Arc<dyn Engine> {
        self.engine.as_ref().expect("open until it is adopted")
    }

    /// Makes it the member's store, durably.
    pub(crate) fn adopt(mut self) -> io::Result<Arc<dyn Engine>> {
        self.stores.switch(self.number, self.engine())?;
        Ok(self.engine.take().expect("adopted once"))
    }

    /// Like [`adopt`](Self::adopt), and the current store is kept aside.
    pub(crate) fn adopt_as_repair(self) -> io::Result<Arc<dyn Engine>> {
        let (stores, dir) = (Arc::clone(&self.stores), self.stores.current_dir());
        let marked = fs::write(dir.join(KEEP_MARKER), "").and_then(|()| stores.disk.sync_dir(&dir));
        if let Err(error) = marked {
            tracing::warn!(%error, dir = %dir.display(), "the replaced store cannot be kept");
        }
        let is_open = stores.opened().is_some();
        let engine = self.adopt()?;
        if !is_open {
            discard(&*stores.disk, &dir);
        }
        Ok(engine)
    }
}

impl Drop for Candidate {
    fn drop(&mut self) {
        // None is left if it was adopted.
        let Some(engine) = self.engine.take() else { return };
        let dir = self.stores.dir(self.number);
        off_thread(move || {
            drop(engine);
            remove(&dir);
        });
    }
}

/// Raft drops what it does not want on its own thread, which must not wait for the disk.
fn off_thread(work: impl FnOnce() + Send + 'static) {
    match tokio::runtime::Handle::try_current() {
        Ok(runtime) => drop(runtime.spawn_blocking(work)),
        Err(_) => work(),
    }
}

fn name(number: u64) -> String {
    if number == 0 { FIRST.to_owned() } else { format!("{FIRST}-{number}") }
}

fn has_later_store(member: &Path, than: u64) -> io::Result<bool> {
    let number =
        |entry: fs::DirEntry| entry.file_name().to_str()?.strip_prefix("store-")?.parse().ok();
    Ok(fs::read_dir(member)?.flatten().filter_map(number).any(|number: u64| number > than))
}

fn remove_leftovers(disk: &dyn Disk, member: &Path, current: u64) -> io::Result<()> {
    for entry in fs::read_dir(member)? {
        let entry = entry?;
        let text = entry.file_name().to_string_lossy().into_owned();
        let number = text.strip_prefix("store-").and_then(|number| number.parse::<u64>().ok());
        let number = if text == FIRST { Some(0) } else { number };
        let is_old = number.is_some_and(|number| number != current && name(number) == text);
        if is_old || text.starts_with(OUTGOING) || text == HEALING {
            tracing::info!(dir = text, "removing a store that is no longer needed");
            discard(disk, &entry.path());
        }
    }
    Ok(())
}

fn pointer_text(number: u64) -> String {
    let text = format!("{FORMAT} {number}");
    let crc = crc32fast::hash(text.as_bytes());
    format!("{text} {crc:08x}\n")
}

fn read_pointer(disk: &dyn Disk, path: &Path) -> Result<Option<u64>, StoresError> {
    let failed = |source| StoresError::Io { path: path.to_owned(), source };
    let file = match disk.open_read(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    let mut bytes = vec![0; POINTER_BYTES_MAX];
    let len = file.read_at(&mut bytes, 0).map_err(failed)?;
    bytes.truncate(len);
    let text = String::from_utf8_lossy(&bytes);
    let version = text.strip_prefix("keelson-store ").and_then(|rest| rest.split(' ').next());
    if let Some(version @ 2..) = version.and_then(|version| version.parse::<u32>().ok()) {
        let text = format!("format version {version} is unknown: run a newer Keelson release");
        return Err(failed(io::Error::new(io::ErrorKind::Unsupported, text)));
    }
    let number = text.strip_prefix(FORMAT).and_then(|rest| rest.split_whitespace().next());
    let number = number.and_then(|number| number.parse().ok());
    match number {
        Some(number) if pointer_text(number) == text => Ok(Some(number)),
        Some(_) | None => Err(StoresError::Damaged(path.to_owned())),
    }
}

fn write_pointer(disk: &dyn Disk, member: &Path, number: u64) -> io::Result<()> {
    let temporary = member.join(format!("{POINTER}.tmp"));
    match disk.remove(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        // A left-over of an interrupted switch means nothing.
        Ok(()) | Err(_) => {}
    }
    let file = disk.create(&temporary)?;
    file.write_at(pointer_text(number).as_bytes(), 0)?;
    file.sync()?;
    disk.rename(&temporary, &member.join(POINTER))?;
    disk.sync_dir(member)
}

#[cfg(test)]
mod tests {
    use keelson_wal::disk::RealDisk;

    use super::*;

    fn stores_in(dir: &Path) -> Result<Arc<Stores>, StoresError> {
        let open = |_: &Path| Ok(Arc::new(engine::MemoryEngine::new()) as Arc<dyn Engine>);
        Stores::read(Arc::new(RealDisk), dir, Box::new(open)).map(Arc::new)
    }

    #[test]
    fn a_lost_or_newer_pointer_deletes_no_store() {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("store-3")).unwrap();
        assert!(matches!(stores_in(home.path()), Err(StoresError::Damaged(_))));
        fs::write(home.path().join(POINTER), "keelson-store 2 whatever\n").unwrap();
        let Err(StoresError::Io { source, .. }) = stores_in(home.path()) else { panic!() };
        assert_eq!(source.kind(), io::ErrorKind::Unsupported);
        assert!(home.path().join("store-3").exists());
    }

    #[test]
    fn a_repair_keeps_the_replaced_store_until_it_is_old_or_the_disk_is_short() {
        for crashes in [false, true] {
            let home = tempfile::tempdir().unwrap();
            let stores = stores_in(home.path()).unwrap();
            stores.open_current().unwrap();
            fs::create_dir_all(stores.current_dir().join("data")).unwrap();
            fs::create_dir(stores.incoming()).unwrap();
            stores.candidate().unwrap().adopt_as_repair().unwrap();
            if crashes {
                stores_in(home.path()).unwrap();
            } else {
                stores.tidy();
            }
            let kept = home.path().join(REPLACED);
            stores.expire_replaced(false);
            assert!(kept.join("data").exists());
            if !crashes {
                let marker = fs::File::open(kept.join(KEEP_MARKER)).unwrap();
                marker.set_modified(std::time::UNIX_EPOCH).unwrap();
            }
            stores.expire_replaced(crashes);
            assert!(!kept.exists());
        }
    }

    /// Each is as large as a store, and the next one is on its way.
    #[test]
    fn what_was_received_and_does_not_open_leaves_nothing() {
        let home = tempfile::tempdir().unwrap();
        let refuse = |_: &Path| {
            let cause = "the test says so".to_owned();
            Err(engine::Error { doing: "opening", cause, damage: true })
        };
        let stores = Stores::read(Arc::new(RealDisk), home.path(), Box::new(refuse)).unwrap();
        let stores = Arc::new(stores);
        for _ in 0..3 {
            fs::create_dir(stores.incoming()).unwrap();
            fs::write(stores.incoming().join("000012.sst"), "much").unwrap();
            assert!(stores.candidate().is_err());
        }
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 0);
    }
}
