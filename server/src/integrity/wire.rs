//! Bytes of what members ask each other about their data, and of what they note of each other.
//!
//! ```text
//! digests    1 count(2) { index(8) since(8) }      ▸ 1 count(2) { index(8) since(8) digest(8) }
//! hash       2 revision(8)                         ▸ 2 revision(8) compacted(8) hash(4)
//! verdict    3 revision(8) compacted(8) hash(4)    ▸ 3
//! offer      4                                     ▸ 4 number(8) files(4) { len(2) name size(8) }
//! piece      5 number(8) file(4) offset(8) len(4)  ▸ 5 crc32(4) bytes
//! done       6 number(8)                           ▸ 6
//! cannot                                           ▸ 0 text
//! ```
//! Each question begins with a version, 1. Numbers are little-endian. What is known of others is a
//! text file, `member/members`: a line for each, its id and its peer URLs.

use std::io;
use std::path::Path;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use keelson_store::HashKv;
use keelson_store::digest::{Chain, Point};
use keelson_store::types::{LogIndex, Revision};
use keelson_wal::disk::Disk;

use super::small_file;
use crate::raft::{FileRow, MemberId, Row};

const VERSION: u8 = 1;

const MEMBERS: &str = "members";
const MEMBERS_FORMAT: &str = "keelson-members 1";

/// A part of a file is this long at the most.
pub(super) const PIECE_BYTES_MAX: u32 = 1 << 20;

/// What a member asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// The chain at these entries, where it begins with the same one.
    Digests(Vec<(LogIndex, LogIndex)>),
    /// The hash of history up to a revision.
    Hash(Revision),
    /// Most members have this hash, and not the one that was answered.
    Verdict(HashKv),
    /// A copy of the store to fetch.
    Offer,
    /// A part of a file of it.
    Piece { number: u64, file: u32, offset: u64, len: u32 },
    /// The copy is not needed any more.
    Done(u64),
}

/// What it is answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Cannot(String),
    Digests(Vec<Point>),
    Hash(HashKv),
    Heard,
    Offer { number: u64, files: Vec<FileRow> },
    Piece(Bytes),
}

/// Bytes that make no sense.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed {0}")]
pub(super) struct Malformed(&'static str);

type Decoded<T> = Result<T, Malformed>;

fn u8(bytes: &mut Bytes, what: &'static str) -> Decoded<u8> {
    bytes.try_get_u8().map_err(|_| Malformed(what))
}

fn u16(bytes: &mut Bytes, what: &'static str) -> Decoded<u16> {
    bytes.try_get_u16_le().map_err(|_| Malformed(what))
}

fn u32(bytes: &mut Bytes, what: &'static str) -> Decoded<u32> {
    bytes.try_get_u32_le().map_err(|_| Malformed(what))
}

fn u64(bytes: &mut Bytes, what: &'static str) -> Decoded<u64> {
    bytes.try_get_u64_le().map_err(|_| Malformed(what))
}

fn revision(bytes: &mut Bytes, what: &'static str) -> Decoded<Revision> {
    bytes.try_get_i64_le().map(Revision).map_err(|_| Malformed(what))
}

fn put_hash(out: &mut BytesMut, hash: &HashKv) {
    out.put_i64_le(hash.revision.0);
    out.put_i64_le(hash.compacted.0);
    out.put_u32_le(hash.hash);
}

fn hash(bytes: &mut Bytes, what: &'static str) -> Decoded<HashKv> {
    let (revision, compacted) = (revision(bytes, what)?, revision(bytes, what)?);
    Ok(HashKv { revision, compacted, hash: u32(bytes, what)? })
}

fn end(bytes: &Bytes, what: &'static str) -> Decoded<()> {
    if bytes.has_remaining() { Err(Malformed(what)) } else { Ok(()) }
}

fn count(len: usize) -> u16 {
    u16::try_from(len).expect("samples are small")
}

impl Question {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(VERSION);
        match self {
            Self::Digests(points) => {
                out.put_u8(1);
                out.put_u16_le(count(points.len()));
                for (index, since) in points {
                    out.put_u64_le(index.0);
                    out.put_u64_le(since.0);
                }
            }
            Self::Hash(revision) => {
                out.put_u8(2);
                out.put_i64_le(revision.0);
            }
            Self::Verdict(hash) => {
                out.put_u8(3);
                put_hash(&mut out, hash);
            }
            Self::Offer => out.put_u8(4),
            Self::Piece { number, file, offset, len } => {
                out.put_u8(5);
                out.put_u64_le(*number);
                out.put_u32_le(*file);
                out.put_u64_le(*offset);
                out.put_u32_le(*len);
            }
            Self::Done(number) => {
                out.put_u8(6);
                out.put_u64_le(*number);
            }
        }
        out.freeze()
    }

    pub(super) fn decode(mut bytes: Bytes) -> Decoded<Self> {
        let what = "integrity request";
        let bytes = &mut bytes;
        if u8(bytes, what)? != VERSION {
            return Err(Malformed(what));
        }
        let question = match u8(bytes, what)? {
            1 => {
                let mut points = Vec::new();
                for _ in 0..u16(bytes, what)? {
                    points.push((LogIndex(u64(bytes, what)?), LogIndex(u64(bytes, what)?)));
                }
                Self::Digests(points)
            }
            2 => Self::Hash(revision(bytes, what)?),
            3 => Self::Verdict(hash(bytes, what)?),
            4 => Self::Offer,
            5 => Self::Piece {
                number: u64(bytes, what)?,
                file: u32(bytes, what)?,
                offset: u64(bytes, what)?,
                len: u32(bytes, what)?,
            },
            6 => Self::Done(u64(bytes, what)?),
            _ => return Err(Malformed(what)),
        };
        end(bytes, what)?;
        Ok(question)
    }
}

impl Answer {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            Self::Cannot(text) => {
                out.put_u8(0);
                out.put_slice(text.as_bytes());
            }
            Self::Digests(points) => {
                out.put_u8(1);
                out.put_u16_le(count(points.len()));
                for Point { index, chain } in points {
                    out.put_u64_le(index.0);
                    out.put_u64_le(chain.since.0);
                    out.put_u64_le(chain.digest);
                }
            }
            Self::Hash(hash) => {
                out.put_u8(2);
                put_hash(&mut out, hash);
            }
            Self::Heard => out.put_u8(3),
            Self::Offer { number, files } => {
                out.put_u8(4);
                out.put_u64_le(*number);
                out.put_u32_le(u32::try_from(files.len()).expect("a folder has fewer files"));
                for FileRow { name, size } in files {
                    out.put_u16_le(count(name.len()));
                    out.put_slice(name.as_bytes());
                    out.put_u64_le(*size);
                }
            }
            Self::Piece(bytes) => {
                out.reserve(5 + bytes.len());
                out.put_u8(5);
                out.put_u32_le(crc32fast::hash(bytes));
                out.put_slice(bytes);
            }
        }
        out.freeze()
    }

    pub(super) fn decode(mut bytes: Bytes) -> Decoded<Self> {
        let what = "integrity response";
        let bytes = &mut bytes;
        let answer = match u8(bytes, what)? {
            0 => Self::Cannot(String::from_utf8_lossy(&std::mem::take(bytes)).into_owned()),
            1 => {
                let mut points = Vec::new();
                for _ in 0..u16(bytes, what)? {
                    let index = LogIndex(u64(bytes, what)?);
                    let since = LogIndex(u64(bytes, what)?);
                    let chain = Chain { since, digest: u64(bytes, what)? };
                    points.push(Point { index, chain });
                }
                Self::Digests(points)
            }
            2 => Self::Hash(hash(bytes, what)?),
            3 => Self::Heard,
            4 => {
                let number = u64(bytes, what)?;
                let mut files = Vec::new();
                for _ in 0..u32(bytes, what)? {
                    files.push(file_row(bytes, what)?);
                }
                Self::Offer { number, files }
            }
            5 => {
                let crc = u32(bytes, what)?;
                let piece = std::mem::take(bytes);
                if crc32fast::hash(&piece) != crc {
                    return Err(Malformed("store chunk"));
                }
                Self::Piece(piece)
            }
            _ => return Err(Malformed(what)),
        };
        end(bytes, what)?;
        Ok(answer)
    }
}

fn file_row(bytes: &mut Bytes, what: &'static str) -> Decoded<FileRow> {
    let len = usize::from(u16(bytes, what)?);
    if bytes.len() < len {
        return Err(Malformed(what));
    }
    let name = String::from_utf8(bytes.split_to(len).to_vec()).map_err(|_| Malformed(what))?;
    Ok(FileRow { name, size: u64(bytes, what)? })
}

/// Notes who the members are and where they are reached, for a start that cannot read its store.
pub(crate) fn note_members(disk: &dyn Disk, member: &Path, rows: &[Row]) -> io::Result<()> {
    let mut text = format!("{MEMBERS_FORMAT}\n");
    for row in rows {
        text.push_str(&format!("{} {}\n", row.id, row.member.peer_urls.join(" ")));
    }
    small_file::write(disk, member, MEMBERS, &text)
}

/// A member's id and where others reach it.
pub(crate) type Address = (MemberId, Vec<String>);

/// The members that were noted last; none if nobody was.
///
/// # Errors
/// The note cannot be read.
pub(crate) fn known_members(disk: &dyn Disk, member: &Path) -> io::Result<Option<Vec<Address>>> {
    let Some(text) = small_file::read(disk, &member.join(MEMBERS))? else { return Ok(None) };
    let Some(rows) = text.strip_prefix(MEMBERS_FORMAT) else { return Ok(None) };
    let row = |line: &str| {
        let mut words = line.split(' ');
        let id = u64::from_str_radix(words.next()?, 16).ok()?;
        Some((MemberId(id), words.map(str::to_owned).collect()))
    };
    Ok(rows.trim().lines().map(row).collect())
}

#[cfg(test)]
mod tests {
    use keelson_wal::disk::RealDisk;

    use super::*;
    use crate::raft::Member;

    #[test]
    fn questions_and_answers_come_back_as_they_were_and_no_others_do() {
        let hash = HashKv { hash: 7, revision: Revision(9), compacted: Revision::NEVER };
        let file = FileRow { name: "000012.sst".into(), size: 99 };
        let point =
            Point { index: LogIndex(5), chain: Chain { since: LogIndex(1), digest: u64::MAX } };
        for question in [
            Question::Digests(vec![(LogIndex(5), LogIndex(1)), (LogIndex(4), LogIndex(1))]),
            Question::Hash(Revision(9)),
            Question::Verdict(hash),
            Question::Offer,
            Question::Piece { number: 1, file: 2, offset: 3, len: 4 },
            Question::Done(1),
        ] {
            let whole = question.encode();
            assert_eq!(Question::decode(whole.clone()), Ok(question.clone()));
            for len in 0..whole.len() {
                assert!(Question::decode(whole.slice(..len)).is_err(), "{len} of {question:?}");
            }
            assert!(Question::decode(Bytes::from([&whole[..], &[0]].concat())).is_err());
        }
        for answer in [
            Answer::Digests(vec![point]),
            Answer::Hash(hash),
            Answer::Heard,
            Answer::Offer { number: 3, files: vec![file] },
            Answer::Piece(Bytes::from_static(b"abc")),
        ] {
            let whole = answer.encode();
            assert_eq!(Answer::decode(whole.clone()), Ok(answer.clone()));
            for len in 0..whole.len() {
                assert!(Answer::decode(whole.slice(..len)).is_err(), "{len} of {answer:?}");
            }
            assert!(Answer::decode(Bytes::from([&whole[..], &[0]].concat())).is_err());
        }
        let cannot = Answer::Cannot("why".into());
        assert_eq!(Answer::decode(cannot.encode()), Ok(cannot));
    }

    #[test]
    fn members_are_noted_and_known() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(known_members(&RealDisk, dir.path()).unwrap(), None);
        let urls = ["http://a:1", "http://a:2"].map(str::to_owned).to_vec();
        let member = Member { peer_urls: urls.clone(), ..Member::default() };
        let rows = [Row { id: MemberId(0xab), member, voting: true }];
        note_members(&RealDisk, dir.path(), &rows).unwrap();
        let known = known_members(&RealDisk, dir.path()).unwrap();
        assert_eq!(known, Some(vec![(MemberId(0xab), urls)]));
    }
}
