//! HashKV of a snapshot file, by etcd's own definition: comparable with what etcd says of the same
//! keys. (A running keelson hashes in another way, which its members share.)

use std::cmp::Ordering;
use std::collections::HashMap;

use bytes::Bytes;
use keelson_bolt::Content;
use keelson_store::types::{Revision, SubRevision};
use serde::Serialize;

use super::crc32c::Crc32c;
use super::file::{FileError, SnapshotFile};
use super::progress::{Progress, Step};
use super::schema::{self, Malformed};

/// Records after which somebody is told.
const TOLD_EVERY: u64 = 10_000;

/// A hash, and of what.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct HashKv {
    /// The hash. Only comparable for equal revisions.
    pub hash: u32,
    /// The revision hashed up to.
    #[serde(rename = "hashRevision")]
    pub hash_revision: i64,
    /// The compacted revision, or -1.
    #[serde(rename = "compactRevision")]
    pub compact_revision: i64,
}

/// A revision cannot be hashed.
#[derive(Debug, thiserror::Error)]
pub enum HashError {
    /// The file.
    #[error(transparent)]
    File(#[from] FileError),
    /// It is not in the file yet.
    #[error("revision {asked} is a future revision: the file ends at revision {last}")]
    Future {
        /// What was asked for.
        asked: i64,
        /// The last there is.
        last: i64,
    },
    /// It is not in the file any more.
    #[error("revision {asked} has been compacted: the file begins at revision {compacted}")]
    Compacted {
        /// What was asked for.
        asked: i64,
        /// The compacted revision.
        compacted: i64,
    },
}

/// Hashes all records up to a revision (0: all of them); of those at or below the compacted revision,
/// what a compaction to the revision asked for would leave, as etcd does. Where there was a
/// compaction, all keys are in memory meanwhile.
///
/// # Errors
/// The file cannot be read, or the revision is not in it.
pub fn hash_kv(
    file: &SnapshotFile,
    asked: i64,
    progress: &mut Progress<'_>,
) -> Result<HashKv, HashError> {
    let (last, compacted) = (file.revision.0, file.compacted.0);
    let upto = match asked {
        ..=0 => last,
        asked if asked > last => return Err(HashError::Future { asked, last }),
        asked if asked < compacted => return Err(HashError::Compacted { asked, compacted }),
        asked => asked,
    };
    let kept = kept(file, upto)?;
    let mut sum = Crc32c::new();
    sum.add(schema::KEY.as_bytes());
    let mut done = 0_u64;
    records(file, &mut |record| {
        done += 1;
        if done.is_multiple_of(TOLD_EVERY) {
            progress(Step::Summing, done, file.checked.entries.max(done));
        }
        let Record { at, is_deletion, name, bytes } = record;
        // Later versions of etcd keep a deletion at the compacted revision, and do not hash it.
        let is_left = match at.main.cmp(&file.compacted) {
            Ordering::Greater => true,
            Ordering::Equal if is_deletion => false,
            Ordering::Equal | Ordering::Less => {
                kept.is_empty() || kept.get(&*record.key()?) == Some(&at)
            }
        };
        if at.main.0 <= upto && is_left {
            sum.add(name);
            sum.add(bytes);
        }
        Ok(())
    })?;
    Ok(HashKv { hash: sum.sum(), hash_revision: upto, compact_revision: compacted })
}

/// What a compaction to a revision would leave of each key: its last record up to there, if that is no
/// deletion. Nothing where none was ever made.
fn kept(file: &SnapshotFile, upto: i64) -> Result<HashMap<Bytes, SubRevision>, FileError> {
    let mut kept = HashMap::new();
    if file.compacted == Revision::NEVER {
        return Ok(kept);
    }
    records(file, &mut |record| {
        if record.at.main.0 > upto {
            return Ok(());
        }
        if record.is_deletion {
            kept.remove(&record.key()?);
        } else {
            kept.insert(record.key()?, record.at);
        }
        Ok(())
    })?;
    Ok(kept)
}

/// A record of bucket `key`.
struct Record<'a> {
    at: SubRevision,
    is_deletion: bool,
    name: &'a [u8],
    bytes: &'a [u8],
}

impl Record<'_> {
    /// The user's key.
    fn key(&self) -> Result<Bytes, Malformed> {
        Ok(schema::decode_key_value(self.bytes)?.key)
    }
}

fn records(
    file: &SnapshotFile,
    look: &mut dyn FnMut(Record<'_>) -> Result<(), Malformed>,
) -> Result<(), FileError> {
    let bucket = file.bucket(schema::KEY)?.expect("without it the file is not taken");
    let mut cursor = bucket.cursor();
    while let Some((name, content)) = cursor.next().map_err(|source| file.damaged(source))? {
        let wrong = |malformed| file.wrong(schema::KEY, name, malformed);
        let Content::Value(bytes) = content else {
            return Err(wrong(Malformed("a key's record")));
        };
        let (at, is_deletion) = schema::decode_revision(name).map_err(wrong)?;
        look(Record { at, is_deletion, name, bytes }).map_err(wrong)?;
    }
    Ok(())
}
