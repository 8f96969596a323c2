//! Sorts more than fits in memory: full memories go to disk as sorted runs, and are merged as they
//! are read. Runs are files without a name, so that nothing is left of them whatever happens.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use crate::schema::log::{KEY_LEN, Key};

use super::HistoryError;

/// Runs that are merged into one when there are so many, on each tier: bounds files and buffers to
/// twice as many for a hundred gigabytes.
const MERGED_RUNS: usize = 64;

/// What is read of a run at a time.
const READ_BYTES: usize = 64 << 10;

/// Bytes that may be written of a run before it is asked again whether there is room.
const ROOM_BYTES: u64 = 1 << 20;

/// In front of each record: its length, then its key.
const HEAD_BYTES: usize = 4 + KEY_LEN;

/// Is handed records.
type Sink<'a, E> = dyn FnMut(&Key, &[u8]) -> Result<(), E> + 'a;

/// Where a history is sorted that does not fit in memory.
#[derive(Clone, Copy)]
pub struct Scratch<'a> {
    /// A folder that exists. Files in it have no name, and go when they are not needed any more.
    pub dir: &'a Path,
    /// Whether there is room for a megabyte more. Asked before each one, and not if all fits in memory.
    pub has_room: &'a dyn Fn() -> bool,
}

impl<'a> From<&'a Path> for Scratch<'a> {
    /// It may take what there is.
    fn from(dir: &'a Path) -> Self {
        Self { dir, has_room: &|| true }
    }
}

impl fmt::Debug for Scratch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scratch").field("dir", &self.dir).finish_non_exhaustive()
    }
}

/// Takes records in any order. No two have the same key.
#[derive(Debug)]
pub(super) struct Sorter<'a> {
    scratch: Scratch<'a>,
    memory_max: usize,
    memory: Memory,
    /// Runs by how often they have been merged.
    tiers: Vec<Vec<Run>>,
}

/// All records, in order.
#[derive(Debug)]
pub(super) struct Sorted {
    scratch: PathBuf,
    memory: Memory,
    runs: Vec<Run>,
}

#[derive(Debug, Default)]
struct Memory {
    bytes: Vec<u8>,
    records: Vec<(Key, usize, usize)>,
}

#[derive(Debug)]
struct Run {
    file: File,
    len: u64,
}

impl<'a> Sorter<'a> {
    pub(super) fn new(scratch: Scratch<'a>, memory_max: usize) -> Self {
        Self { scratch, memory_max, memory: Memory::default(), tiers: Vec::new() }
    }

    pub(super) fn push(
        &mut self,
        key: Key,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), HistoryError> {
        let start = self.memory.bytes.len();
        encode(&mut self.memory.bytes);
        self.memory.records.push((key, start, self.memory.bytes.len()));
        let taken =
            self.memory.bytes.len() + self.memory.records.len() * size_of::<(Key, usize, usize)>();
        if taken < self.memory_max {
            return Ok(());
        }
        self.spill().map_err(failed(self.scratch.dir))
    }

    pub(super) fn finish(mut self) -> Result<Sorted, HistoryError> {
        self.memory.sort();
        let runs = self.tiers.into_iter().flatten().collect();
        Ok(Sorted { scratch: self.scratch.dir.to_owned(), memory: self.memory, runs })
    }

    fn spill(&mut self) -> io::Result<()> {
        self.memory.sort();
        let mut out = RunWriter::new(self.scratch)?;
        for (key, start, end) in &self.memory.records {
            out.push(key, &self.memory.bytes[*start..*end])?;
        }
        self.memory.bytes.clear();
        self.memory.records.clear();
        self.keep(0, out.finish()?)
    }

    fn keep(&mut self, tier: usize, run: Run) -> io::Result<()> {
        if self.tiers.len() == tier {
            self.tiers.push(Vec::new());
        }
        self.tiers[tier].push(run);
        if self.tiers[tier].len() < MERGED_RUNS {
            return Ok(());
        }
        let runs = std::mem::take(&mut self.tiers[tier]);
        let mut out = RunWriter::new(self.scratch)?;
        merge(&runs, &Memory::default(), &mut |key, bytes| out.push(key, bytes))?;
        let merged = out.finish()?;
        drop(runs);
        self.keep(tier + 1, merged)
    }
}

impl Sorted {
    /// Hands out all records in the order of their keys, until `sink` fails.
    pub(super) fn for_each<E: From<HistoryError>>(&self, sink: &mut Sink<'_, E>) -> Result<(), E> {
        let mut stopped = None;
        let merged = merge(&self.runs, &self.memory, &mut |key, bytes| {
            sink(key, bytes).map_err(|error| {
                stopped = Some(error);
                io::Error::other("the sink failed")
            })
        });
        match (stopped, merged) {
            (Some(error), _) => Err(error),
            (None, merged) => Ok(merged.map_err(failed(&self.scratch))?),
        }
    }
}

impl Memory {
    fn sort(&mut self) {
        self.records.sort_unstable_by_key(|(key, ..)| *key);
    }
}

/// Hands out what runs and memory hold, in the order of keys.
fn merge(runs: &[Run], memory: &Memory, sink: &mut Sink<'_, io::Error>) -> io::Result<()> {
    let mut readers = runs.iter().map(RunReader::new).collect::<io::Result<Vec<_>>>()?;
    let mut next = BinaryHeap::new();
    for (index, reader) in readers.iter().enumerate() {
        next.extend(reader.key.map(|key| Reverse((key, index))));
    }
    let mut records = memory.records.iter().peekable();
    loop {
        let on_disk = next.peek().map(|Reverse((key, index))| (*key, *index));
        match (on_disk, records.peek()) {
            (None, None) => return Ok(()),
            (Some((key, index)), in_memory) if in_memory.is_none_or(|(other, ..)| key < *other) => {
                sink(&key, readers[index].record())?;
                next.pop();
                readers[index].advance()?;
                next.extend(readers[index].key.map(|key| Reverse((key, index))));
            }
            (_, Some((key, start, end))) => {
                sink(key, &memory.bytes[*start..*end])?;
                records.next();
            }
            (Some(_), None) => unreachable!("a run's record comes before none"),
        }
    }
}

struct RunWriter<'a> {
    scratch: Scratch<'a>,
    out: BufWriter<File>,
    len: u64,
    /// Length up to which there is room.
    room: u64,
}

impl<'a> RunWriter<'a> {
    fn new(scratch: Scratch<'a>) -> io::Result<Self> {
        // Names are needed for a moment only; one for each file of this process.
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = scratch.dir.join(format!("run-{}-{number}", std::process::id()));
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path)?;
        fs::remove_file(&path)?;
        Ok(Self { scratch, out: BufWriter::with_capacity(READ_BYTES, file), len: 0, room: 0 })
    }

    fn push(&mut self, key: &Key, bytes: &[u8]) -> io::Result<()> {
        let len = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        if self.len >= self.room {
            if !(self.scratch.has_room)() {
                let text = "not enough disk space for temporary files";
                return Err(io::Error::new(io::ErrorKind::StorageFull, text));
            }
            self.room = self.len + ROOM_BYTES;
        }
        self.out.write_all(&len.to_le_bytes())?;
        self.out.write_all(key)?;
        self.out.write_all(bytes)?;
        self.len += (HEAD_BYTES + bytes.len()) as u64;
        Ok(())
    }

    fn finish(self) -> io::Result<Run> {
        let file = self.out.into_inner().map_err(io::IntoInnerError::into_error)?;
        Ok(Run { file, len: self.len })
    }
}

/// Stands on a record of a run.
struct RunReader<'a> {
    run: &'a Run,
    /// Where in the file the buffer ends.
    offset: u64,
    buffer: Vec<u8>,
    /// The record in the buffer.
    start: usize,
    end: usize,
    key: Option<Key>,
}

impl<'a> RunReader<'a> {
    fn new(run: &'a Run) -> io::Result<Self> {
        let mut reader = Self { run, offset: 0, buffer: Vec::new(), start: 0, end: 0, key: None };
        reader.advance()?;
        Ok(reader)
    }

    fn record(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    fn advance(&mut self) -> io::Result<()> {
        self.start = self.end;
        self.key = None;
        if self.offset == self.run.len && self.start == self.buffer.len() {
            return Ok(());
        }
        self.need(HEAD_BYTES)?;
        let head = &self.buffer[self.start..self.start + HEAD_BYTES];
        let (len, key) = head.split_first_chunk::<4>().expect("longer than that");
        let len = u32::from_le_bytes(*len);
        self.key = Some(key.try_into().expect("what is left of it is a key"));
        self.start += HEAD_BYTES;
        let len = usize::try_from(len).map_err(io::Error::other)?;
        self.need(len)?;
        self.end = self.start + len;
        Ok(())
    }

    /// Has `len` bytes behind the start in the buffer.
    fn need(&mut self, len: usize) -> io::Result<()> {
        if self.buffer.len() - self.start >= len {
            return Ok(());
        }
        self.buffer.drain(..self.start);
        self.start = 0;
        let had = self.buffer.len();
        let left = usize::try_from(self.run.len - self.offset).unwrap_or(usize::MAX);
        if left < len - had {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let more = left.min(READ_BYTES.max(len - had));
        self.buffer.resize(had + more, 0);
        self.run.file.read_exact_at(&mut self.buffer[had..], self.offset)?;
        self.offset += more as u64;
        Ok(())
    }
}

fn failed(scratch: &Path) -> impl FnOnce(io::Error) -> HistoryError {
    let dir = scratch.display().to_string();
    move |source| HistoryError::Scratch { dir, source }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::testing::rng::Rng;

    /// Sorts so many records with so much memory; how many files that took at the most.
    fn sort(count: u64, memory_max: usize, len_max: usize) -> usize {
        let dir = tempfile::tempdir().unwrap();
        let mut sorter = Sorter::new(dir.path().into(), memory_max);
        let (mut rng, mut expected) = (Rng::new(count), Vec::new());
        let mut files = 0;
        for number in 0..count {
            let mut key = Key::default();
            key[..8].copy_from_slice(&number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes());
            let len = rng.below(len_max);
            let record = vec![u8::try_from(number % 256).unwrap(); len];
            sorter.push(key, |out| out.extend_from_slice(&record)).unwrap();
            expected.push((key, record));
            files = files.max(sorter.tiers.iter().map(Vec::len).sum());
        }
        expected.sort();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "files have no names");
        let sorted = sorter.finish().unwrap();
        for _ in 0..2 {
            let mut found = Vec::new();
            sorted
                .for_each::<HistoryError>(&mut |key, record| {
                    found.push((*key, record.to_vec()));
                    Ok(())
                })
                .unwrap();
            assert!(found == expected, "{count} records, {memory_max} bytes of memory");
        }
        files
    }

    #[test]
    fn sorts_what_fits_and_what_does_not() {
        assert_eq!(sort(0, 1000, 10), 0);
        assert_eq!(sort(1000, 10 << 20, 300), 0);
        assert!(sort(1000, 10_000, 300) > 5);
        assert!(sort(300, 1, 200_000) > 50, "each a run, some longer than a buffer");
        let files = sort(20_000, 1, 4);
        assert!((64..3 * MERGED_RUNS + 3).contains(&files), "{files}: runs are merged");
    }
    #[test]
    fn asks_for_room_before_each_megabyte_that_does_not_fit_in_memory() {
        let dir = tempfile::tempdir().unwrap();
        let asked = Cell::new(0);
        let has_room = || {
            asked.set(asked.get() + 1);
            asked.get() <= 3
        };
        let scratch = Scratch { dir: dir.path(), has_room: &has_room };
        let mut sorter = Sorter::new(scratch, 4 << 20);
        let mut push = |number: u8| {
            let mut key = Key::default();
            key[0] = number;
            sorter.push(key, |out| out.resize(out.len() + (1 << 20), number))
        };
        (0..3).for_each(|number| push(number).unwrap());
        assert_eq!(asked.get(), 0, "it fits in memory");
        let refused = push(3).unwrap_err();
        assert_eq!(asked.get(), 4);
        let is_full = |source: &io::Error| source.kind() == io::ErrorKind::StorageFull;
        assert!(matches!(&refused, HistoryError::Scratch { source, .. } if is_full(source)));
    }
}
