//! A Bloom filter of the live keys. Without it, the put of a new key searches the memtables and every
//! level of SST files, which costs more as the store grows.
//!
//! The filter is not persisted. Created keys are added as they are applied. Existing keys are added by a
//! scan that advances with each created key, so startup and overwrites do not pay for it. The filter only
//! answers for keys that the scan has passed. Deleted keys stay in it until it is rebuilt.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64;

use crate::engine::{self, Blocks, Bounds, Direction, Snapshot, Table};

/// Rows that the scan may read per created key. They cost about as much as the key's lookup.
const ROWS_PER_KEY: usize = 8;

/// A large value counts as one more row for each multiple of this size.
const ROW_BYTES: usize = 512;

/// Rows per scan step: enough to amortize the seek, and few enough to take only milliseconds.
const STEP_ROWS: Range<usize> = 64..16_384;

/// Keys to create before a failed scan step is retried.
const RETRY_AFTER_KEYS: usize = 4096;

#[derive(Debug)]
pub(super) struct KeyFilter {
    word_count: usize,
    /// Empty while the filter is off. Each key sets four bits of one word.
    words: Vec<u64>,
    /// The key at which the scan continues; `None` once it is complete.
    scan_from: Option<Vec<u8>>,
    /// Keys added since the last reset.
    added: u64,
    /// Rows that the next scan step may read.
    credit: usize,
    /// Keys to create before the scan earns credit again.
    backoff: usize,
}

impl KeyFilter {
    pub(super) fn new(bytes: usize) -> Self {
        Self {
            word_count: bytes / size_of::<u64>(),
            words: Vec::new(),
            scan_from: Some(Vec::new()),
            added: 0,
            credit: 0,
            backoff: 0,
        }
    }

    /// True only if `key` was not live at the last [`update`](Self::update).
    pub(super) fn excludes(&self, key: &[u8]) -> bool {
        if self.scan_from.as_deref().is_some_and(|from| key >= from) {
            return false;
        }
        let (word, bits) = self.position(key);
        self.words[word] & bits != bits
    }

    /// Adds the keys that a batch created. `live` is the number of live keys after the batch.
    pub(super) fn update<'a>(&mut self, created: impl Iterator<Item = &'a [u8]>, live: u64) {
        let words = self.word_count as u64;
        // Lookups are cheap in a small store, and with 2 bits per key the filter excludes little.
        let is_useful = (words / 16..words.saturating_mul(32)).contains(&live);
        let is_mostly_deleted = self.added > words.saturating_mul(4).max(2 * live);
        if is_mostly_deleted {
            *self = Self::new(self.word_count * size_of::<u64>());
        }
        if self.words.is_empty() {
            if !is_useful {
                return;
            }
            self.words = vec![0; self.word_count];
        }
        for key in created {
            self.add(key);
            match self.backoff.checked_sub(1) {
                Some(left) => self.backoff = left,
                None => self.credit = STEP_ROWS.end.min(self.credit + ROWS_PER_KEY),
            }
        }
    }

    /// Continues the scan on the state after the last [`update`](Self::update).
    pub(super) fn scan(&mut self, snapshot: &dyn Snapshot, may_go_on: &mut dyn FnMut() -> bool) {
        if self.credit < STEP_ROWS.start {
            return;
        }
        let Some(mut from) = self.scan_from.take() else { return };
        match self.scan_step(snapshot, &mut from, may_go_on) {
            Ok(true) => return,
            Ok(false) => {}
            // Usually a long run of tombstones. Apply does not need the filter, and the engine reports
            // corruption itself.
            Err(_) => self.backoff = RETRY_AFTER_KEYS,
        }
        (self.scan_from, self.credit) = (Some(from), 0);
    }

    /// Advances `from` past each key that it adds. Returns whether it reached the end.
    fn scan_step(
        &mut self,
        snapshot: &dyn Snapshot,
        from: &mut Vec<u8>,
        may_go_on: &mut dyn FnMut() -> bool,
    ) -> Result<bool, engine::Error> {
        let bounds = Bounds { lower: from, upper: None };
        let mut cursor =
            snapshot.cursor(Table::Current, bounds, Direction::Forward, Blocks::KeepInHaste)?;
        while let Some((key, record)) = cursor.row() {
            self.add(key);
            key.clone_into(from);
            from.push(0);
            self.credit = self.credit.saturating_sub(1 + record.len() / ROW_BYTES);
            if self.credit == 0 || !may_go_on() {
                return Ok(false);
            }
            cursor.advance()?;
        }
        Ok(true)
    }

    fn add(&mut self, key: &[u8]) {
        let (word, bits) = self.position(key);
        self.words[word] |= bits;
        self.added += 1;
    }

    /// The high bits of the hash choose the word, and the low 24 the bits in it.
    fn position(&self, key: &[u8]) -> (usize, u64) {
        let hash = xxh3_64(key);
        let word = (u128::from(hash) * self.word_count as u128) >> 64;
        let bits = (0..4).fold(0, |bits, n| bits | 1 << (hash >> (6 * n) & 63));
        (usize::try_from(word).expect("less than word_count"), bits)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::engine::{Engine, MemoryEngine, STEPS_IN_HASTE_MAX, WriteBatch};

    const BYTES: usize = 2048;

    struct Rig {
        engine: MemoryEngine,
        filter: KeyFilter,
        live: BTreeSet<Vec<u8>>,
    }

    fn key(number: u64) -> Vec<u8> {
        number.to_string().into_bytes()
    }

    impl Rig {
        fn new(bytes: usize) -> Self {
            Self {
                engine: MemoryEngine::new(),
                filter: KeyFilter::new(bytes),
                live: BTreeSet::new(),
            }
        }

        /// Creates or deletes each key, and checks that no live key is excluded.
        fn toggle(&mut self, numbers: impl IntoIterator<Item = u64>, has_time: bool) {
            let (mut batch, mut created) = (WriteBatch::default(), Vec::new());
            for key in numbers.into_iter().map(key) {
                if self.live.remove(&key) {
                    batch.delete(Table::Current, &key);
                } else {
                    batch.put(Table::Current, &key, b"");
                    self.live.insert(key.clone());
                    created.push(key);
                }
            }
            self.engine.write(&batch).unwrap();
            self.filter.update(created.iter().map(Vec::as_slice), self.live.len() as u64);
            self.filter.scan(&*self.engine.snapshot(), &mut || has_time);
            assert_eq!(self.live.iter().find(|key| self.filter.excludes(key)), None);
        }

        fn excluded_of_1000_absent(&self) -> usize {
            (0..1000).filter(|n| self.filter.excludes(format!("{n}x").as_bytes())).count()
        }
    }

    #[test]
    fn no_live_key_is_excluded_through_churn_restarts_and_interrupted_scans() {
        for bytes in [0, 8, 256, BYTES] {
            let mut rig = Rig::new(bytes);
            for step in 0..2000_u64 {
                let random = |n: u64| xxh3_64(&(step << 8 | n).to_le_bytes());
                if step % 700 == 0 {
                    rig.filter = KeyFilter::new(bytes);
                }
                rig.toggle((0..random(100) % 20).map(|n| random(n) % 1200), random(101) % 3 > 0);
            }
        }
    }

    #[test]
    fn inserts_rebuild_the_filter_after_a_restart() {
        let mut rig = Rig::new(BYTES);
        rig.toggle(0..800, true);
        rig.filter = KeyFilter::new(BYTES);
        assert_eq!(rig.excluded_of_1000_absent(), 0);
        (800..860).for_each(|n| rig.toggle([n], true));
        assert!((300..700).contains(&rig.excluded_of_1000_absent()), "the scan is half done");
        (860..930).for_each(|n| rig.toggle([n], true));
        assert!(rig.excluded_of_1000_absent() > 970);
    }

    #[test]
    fn deleted_keys_do_not_saturate_the_filter() {
        let mut rig = Rig::new(128);
        rig.toggle(0..20, true);
        for first in (0..1500).step_by(20) {
            rig.toggle(first..first + 40, true);
            assert!(rig.excluded_of_1000_absent() > 950, "at {first}");
        }
    }

    #[test]
    fn a_scan_that_fails_on_tombstones_resumes_after_their_compaction() {
        let mut rig = Rig::new(16 * BYTES);
        let deleted = 50_000..50_000 + 2 * STEPS_IN_HASTE_MAX;
        rig.toggle((0..1000).chain(deleted.clone()), true);
        rig.toggle(deleted, true);
        rig.filter = KeyFilter::new(16 * BYTES);
        rig.toggle(1000..2000, true);
        assert!((400..500).contains(&rig.excluded_of_1000_absent()), "only keys before \"50000\"");
        rig.engine.flush().unwrap();
        rig.engine = rig.engine.crash();
        rig.toggle(2000..8000, true);
        assert!(rig.excluded_of_1000_absent() > 970);
    }
}
