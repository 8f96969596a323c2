//! The files of a store that say which tables it has. RocksDB reads them when it opens the store, and
//! hands them on with every copy, but never looks at them while it runs.
//!
//! ```text
//! CURRENT       the name of the list that counts, and a line feed
//! MANIFEST-<n>  the list, in blocks of 32 KiB. In each, records, and zeros where no head has room:
//!               │ sum (4) │ bytes (2) │ kind (1) │ … │
//! ```
//! Numbers are little-endian; the sum is the CRC-32C of all that follows the length, turned and moved.
//! The store adds to the list while it is read here, so its last record may not be whole yet. Nor will it
//! ever be if the disk had no room for the rest: the store begins another list then as soon as it can, and
//! if it is opened before, it passes over such an end. What was whole once must stay so.
//!
//! The other files of the folder are of no consequence: the store writes them anew when it is opened.

use std::io;
use std::path::Path;

use super::reader::{Reader, Way};
use crate::backup::Crc32c;

const CURRENT: &str = "CURRENT";
const LIST: &str = "MANIFEST-";
const BLOCK_BYTES: usize = 32 << 10;
const HEAD_BYTES: usize = 7;

/// What RocksDB adds to a sum before it is stored.
const MASK: u32 = 0xa282_ead8;

/// A list as it was when it was read last.
#[derive(Debug)]
struct Seen {
    name: String,
    /// Where its last whole record ended.
    whole: u64,
}

/// Reads the lists of one store again and again.
#[derive(Debug, Default)]
pub(super) struct Manifest {
    seen: Option<Seen>,
}

impl Manifest {
    /// Reads the list of the store in a folder; how long it is.
    ///
    /// # Errors
    /// `InvalidData`: it is not what was written. Others as with [`Reader::read`].
    pub(super) fn check(&mut self, reader: &mut Reader, dir: &Path) -> io::Result<u64> {
        let mut current = Vec::new();
        read(reader, dir, CURRENT, &mut |piece| current.extend_from_slice(piece))?;
        let name =
            list_named(&current).ok_or_else(|| damaged(CURRENT, "does not name a MANIFEST"))?;
        let mut list = List::default();
        read(reader, dir, &name, &mut |piece| list.take(piece))?;
        let size = list.size;
        let whole = list.end().map_err(|at| damaged(&name, &format!("corrupt at offset {at}")))?;
        let before = self.seen.as_ref().filter(|seen| seen.name == name);
        if before.is_some_and(|seen| seen.whole > whole) {
            return Err(damaged(&name, &format!("truncated record at offset {whole}")));
        }
        self.seen = Some(Seen { name, whole });
        Ok(size)
    }
}

fn damaged(name: &str, what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{name}: {what}"))
}

/// Both files are there for as long as the store is open.
fn read(
    reader: &mut Reader,
    dir: &Path,
    name: &str,
    take: &mut dyn FnMut(&[u8]),
) -> io::Result<()> {
    reader.read(&dir.join(name), Way::Direct, take).map_err(|error| {
        let is_missing = error.kind() == io::ErrorKind::NotFound;
        if is_missing { damaged(name, "is missing") } else { error }
    })
}

fn list_named(current: &[u8]) -> Option<String> {
    let name = str::from_utf8(current).ok()?.strip_suffix('\n')?;
    let is_list = name.strip_prefix(LIST)?.bytes().all(|byte| byte.is_ascii_digit());
    is_list.then(|| name.to_owned())
}

/// A list as far as it has been read.
#[derive(Default)]
struct List {
    size: u64,
    /// What is there of the block in hand.
    block: Vec<u8>,
    /// Where the first record lies that is not what was written.
    bad: Option<u64>,
}

impl List {
    fn take(&mut self, mut piece: &[u8]) {
        while !piece.is_empty() {
            let room = BLOCK_BYTES - self.block.len();
            let (now, later) = piece.split_at(room.min(piece.len()));
            self.block.extend_from_slice(now);
            self.size += now.len() as u64;
            piece = later;
            if self.block.len() == BLOCK_BYTES {
                self.end_block();
            }
        }
    }

    /// Checks the block in hand; where its last whole record ends.
    fn end_block(&mut self) -> u64 {
        let begin = self.size - self.block.len() as u64;
        let whole = records(&self.block);
        let end = whole.unwrap_or_else(|at| at);
        let is_full = self.block.len() == BLOCK_BYTES;
        let rest = self.block.get(end..).unwrap_or_default();
        if whole.is_err() || (is_full && rest.iter().any(|byte| *byte != 0)) {
            self.bad = self.bad.or(Some(begin + end as u64));
        }
        self.block.clear();
        begin + end as u64
    }

    /// Where the last whole record ends; where the first bad one is, if there is one.
    fn end(mut self) -> Result<u64, u64> {
        let whole = self.end_block();
        self.bad.map_or(Ok(whole), Err)
    }
}

/// Where the whole records at the beginning of a block end, or the first that is not what was written
/// begins.
fn records(block: &[u8]) -> Result<usize, usize> {
    let mut at = 0;
    while let Some((head, rest)) = block.get(at..).and_then(<[u8]>::split_first_chunk) {
        let [a, b, c, d, low, high, kind]: [u8; HEAD_BYTES] = *head;
        let len = usize::from(u16::from_le_bytes([low, high]));
        if at + HEAD_BYTES + len > BLOCK_BYTES {
            return Err(at);
        }
        let Some(bytes) = rest.get(..len) else { return Ok(at) };
        let mut sum = Crc32c::new();
        sum.add(&[kind]);
        sum.add(bytes);
        if sum.sum().rotate_right(15).wrapping_add(MASK) != u32::from_le_bytes([a, b, c, d]) {
            return Err(at);
        }
        at += HEAD_BYTES + len;
    }
    Ok(at)
}
