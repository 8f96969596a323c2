//! Answers what other members ask about this one's data, and hands out copies of it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keelson_store::digest::Point;
use keelson_store::types::{LogIndex, Revision};
use keelson_store::{HashKv, ReadError, Store};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::condition::{Finding, Integrity, Kind};
use super::wire::{Answer, PIECE_BYTES_MAX, Question};
use crate::node::while_waited_for;
use crate::peer::{Refusal, Refused};
use crate::raft::{FileRow, MemberId, Scratch, Stores};

/// A copy that nobody has asked for so long is given up.
const COPY_IDLE_MAX: Duration = Duration::from_secs(60);

/// A copy on its way to another member.
struct Copy {
    number: u64,
    dir: Scratch,
    files: Vec<FileRow>,
    used: Instant,
}

/// One for the process.
pub(crate) struct Desk {
    store: Store,
    stores: Arc<Stores>,
    integrity: Arc<Integrity>,
    /// One for each member that asks: who asks again has given up the one before.
    copies: Mutex<BTreeMap<MemberId, Copy>>,
    /// Hashes are long work: one at a time, and the last one is kept for the next who asks, with the
    /// number of the store that it is of.
    last_hash: tokio::sync::Mutex<Option<(u64, HashKv)>>,
    next: std::sync::atomic::AtomicU64,
}

impl std::fmt::Debug for Desk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Desk").finish_non_exhaustive()
    }
}

impl Desk {
    pub(crate) fn new(store: Store, stores: Arc<Stores>, integrity: Arc<Integrity>) -> Arc<Self> {
        Arc::new(Self {
            store,
            stores,
            integrity,
            copies: Mutex::default(),
            last_hash: tokio::sync::Mutex::default(),
            next: std::sync::atomic::AtomicU64::new(1),
        })
    }

    /// Answers another member.
    ///
    /// # Errors
    /// What it asks makes no sense.
    pub(crate) async fn answer(
        self: Arc<Self>,
        from: MemberId,
        body: Bytes,
    ) -> Result<Bytes, Refused> {
        let question = Question::decode(body)
            .map_err(|error| Refused::new(Refusal::Malformed, error.to_string()))?;
        self.forget_idle();
        if self.integrity.is_quarantined() {
            return Ok(Answer::Cannot("quarantined".to_owned()).encode());
        }
        let answered = match question {
            Question::Digests(points) => Ok(Answer::Digests(self.digests(&points))),
            Question::Hash(revision) => self.hash(revision).await.map(Answer::Hash),
            Question::Verdict(right) => self.verdict(from, right).await.map(|()| Answer::Heard),
            Question::Offer => self.offer(from).await,
            Question::Piece { number, file, offset, len } => {
                self.piece(from, number, (file, offset, len)).await
            }
            Question::Done(number) => {
                self.forget(from, number);
                Ok(Answer::Heard)
            }
        };
        Ok(answered.unwrap_or_else(|why| Answer::Cannot(why.to_string())).encode())
    }

    fn digests(&self, asked: &[(LogIndex, LogIndex)]) -> Vec<Point> {
        let at = |(index, since): &(LogIndex, LogIndex)| {
            let chain = self.store.digest_at(*index).filter(|chain| chain.since == *since)?;
            Some(Point { index: *index, chain })
        };
        asked.iter().filter_map(at).collect()
    }

    /// The hash of history up to a revision, as this member has it.
    pub(crate) async fn hash(&self, revision: Revision) -> io::Result<HashKv> {
        let mut last = self.last_hash.lock().await;
        let (store, view) = (self.stores.current(), self.store.view());
        if let Some((of, last)) = *last
            && of == store
            && last.revision == revision
            && last.compacted == view.compacted()
        {
            return Ok(last);
        }
        let (_waiting, wanted) = while_waited_for();
        let hashing = move || view.hash_data_while(revision, &wanted);
        let hashed = tokio::task::spawn_blocking(hashing).await;
        let hash = hashed.map_err(io::Error::other)?.inspect_err(|error| {
            if let ReadError::Store(error) = error
                && error.is_damage()
            {
                let what = format!("corruption found while hashing the store: {error}");
                self.integrity.quarantine(Finding { kind: Kind::Store, what });
            }
        });
        let hash = hash.map_err(io::Error::other)?;
        *last = Some((store, hash));
        Ok(hash)
    }

    /// Most members have another hash than this one had, another member says: looked at once more.
    async fn verdict(&self, from: MemberId, right: HashKv) -> io::Result<()> {
        *self.last_hash.lock().await = None;
        let own = self.hash(right.revision).await?;
        if own.compacted == right.compacted && own.hash != right.hash {
            self.integrity.quarantine(Finding {
                kind: Kind::Hash,
                what: format!(
                    "the hash up to revision {} (compacted at {}) is {:08x} here and {:08x} on \
                     the majority, reported by member {from}",
                    own.revision.0, own.compacted.0, own.hash, right.hash
                ),
            });
        }
        Ok(())
    }

    async fn offer(&self, from: MemberId) -> io::Result<Answer> {
        self.copies.lock().remove(&from);
        let (dir, store) = (self.stores.scratch(), self.store.clone());
        let made = tokio::task::spawn_blocking(move || {
            store.checkpoint(dir.path()).map_err(io::Error::other)?;
            let files = FileRow::all_in(dir.path())?;
            Ok::<_, io::Error>((dir, files))
        });
        let (dir, files) = made.await.map_err(io::Error::other)??;
        let number = self.next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        tracing::info!(to = %from, files = files.len(), "sending a copy of the store to repair a peer");
        let copy = Copy { number, dir, files: files.clone(), used: Instant::now() };
        self.copies.lock().insert(from, copy);
        Ok(Answer::Offer { number, files })
    }

    async fn piece(
        &self,
        from: MemberId,
        number: u64,
        (file, offset, len): (u32, u64, u32),
    ) -> io::Result<Answer> {
        let gone = || io::Error::other("the requested store copy no longer exists");
        let (path, size) = {
            let mut copies = self.copies.lock();
            let copy = copies.get_mut(&from).filter(|copy| copy.number == number);
            let copy = copy.ok_or_else(gone)?;
            copy.used = Instant::now();
            let file = usize::try_from(file).ok().and_then(|file| copy.files.get(file));
            let file = file.ok_or_else(gone)?;
            (copy.dir.path().join(&file.name), file.size)
        };
        let len = u64::from(len.min(PIECE_BYTES_MAX)).min(size.saturating_sub(offset));
        let read = tokio::task::spawn_blocking(move || {
            let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
            File::open(path)?.read_exact_at(&mut bytes, offset)?;
            Ok::<_, io::Error>(Bytes::from(bytes))
        });
        read.await.map_err(io::Error::other)?.map(Answer::Piece)
    }

    fn forget(&self, from: MemberId, number: u64) {
        self.copies.lock().retain(|id, copy| *id != from || copy.number != number);
    }

    /// Looked at whenever somebody asks something, which members do all the time.
    fn forget_idle(&self) {
        self.copies.lock().retain(|_, copy| copy.used.elapsed() < COPY_IDLE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use keelson_store::command::{Command, Put, codec};
    use keelson_store::engine::{Engine, MemoryEngine};
    use keelson_store::types::{LogPosition, Term};
    use keelson_store::{Applier, LogEntry, Options, Payload};
    use keelson_wal::disk::RealDisk;

    use super::*;

    fn open(dir: &Path) -> Result<Arc<dyn Engine>, keelson_store::engine::Error> {
        let engine =
            if dir.exists() { MemoryEngine::open_checkpoint(dir)? } else { MemoryEngine::new() };
        Ok(Arc::new(engine))
    }

    fn put(applier: &mut Applier, value: &'static str) {
        let put = Put { key: "k".into(), value: value.into(), ..Put::default() };
        let payload = Payload::Commands(codec::encode(&[Command::Put(put)]));
        let position = LogPosition { term: Term(1), index: LogIndex(1) };
        applier.apply(&[LogEntry { position, payload, wanted: false }]).unwrap();
    }

    /// Both are at the same revision, and one of them is wrong.
    #[tokio::test]
    async fn a_hash_is_that_of_the_store_that_counts() {
        let home = tempfile::tempdir().unwrap();
        let stores = Stores::read(Arc::new(RealDisk), home.path(), Box::new(open)).unwrap();
        let stores = Arc::new(stores);
        let (store, mut applier) =
            Store::open(stores.open_current().unwrap(), Options::default()).unwrap();
        put(&mut applier, "wrong");
        let integrity = Integrity::new(Arc::new(RealDisk), home.path());
        let desk = Desk::new(store.clone(), Arc::clone(&stores), integrity);
        let before = desk.hash(Revision(2)).await.unwrap();
        assert_eq!(desk.hash(Revision(2)).await.unwrap(), before);

        let (other, mut others) =
            Store::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
        put(&mut others, "right");
        other.checkpoint(&stores.healing()).unwrap();
        let candidate = stores.candidate_of(&stores.healing()).unwrap();
        applier.replace(candidate.adopt().unwrap()).unwrap();
        let healed = desk.hash(Revision(2)).await.unwrap();
        assert_eq!(healed, other.view().hash_data(Revision(2)).unwrap());
        assert_ne!(healed, before);
    }
}
