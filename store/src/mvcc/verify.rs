//! Whether the tables of a store agree with each other.
//!
//! Everything is stored twice in some sense: `current` is what `log` comes to, `deleted` has a row for
//! each deletion in it, and attachments are the leases that living keys name. With C the compacted
//! revision:
//!
//! * every record of the log above C can be read, and follows from the one that it superseded: the
//!   same key, the next version, the same generation;
//! * every living version written above C is, byte for byte, what the log has at its revision;
//! * there are as many of them as the log leaves: a sum over the places of all versions above C, less
//!   those superseded, is the sum over `current`. So none is missing and none is left over;
//! * deletions above C and rows of `deleted` above C are the same;
//! * a living key hangs on the lease that it names, the lease exists, and nothing else hangs on it; keys
//!   that came in a backup of etcd's may name one that was gone, and hang on nothing;
//! * there are as many living keys, in each part of the key space, as the counted index says, and what
//!   lives takes as many bytes as the state says. Both outlive a start without a look at the keys.
//!
//! What was alive at C and still is has no second copy: it is read and decoded.

use xxhash_rust::xxh3::Xxh3;

use crate::apply::jump;
use crate::engine::{Blocks, Bounds, Cursor, Direction};
use crate::error::{Error, corrupt};
use crate::schema::log::{Prev, Record};
use crate::schema::meta::State;
use crate::schema::{Table, counts, current, deleted, lease, log, meta};
use crate::types::{KeyMeta, LeaseId, Revision, SubRevision};

use super::reader::Reader;
use super::view::View;

use recount::Recount;

mod recount;

/// Rows after which somebody is told.
const TOLD_EVERY: u64 = 10_000;

/// What was looked at.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// The store's revision.
    pub revision: i64,
    /// The compacted revision, or -1.
    pub compacted: i64,
    /// Living keys.
    pub keys: u64,
    /// Changes above the compacted revision.
    pub changes: u64,
    /// Leases.
    pub leases: u64,
    /// Living keys that hang on one.
    pub attached: u64,
}

/// Why a store is not good.
#[derive(Clone, Debug, thiserror::Error)]
pub enum VerifyError {
    /// It cannot be read, or a record is not what its table holds.
    #[error(transparent)]
    Store(#[from] Error),
    /// Two tables say different things.
    #[error("{key} at revision {revision}: {what}")]
    Differs {
        /// The user's key, printable.
        key: String,
        /// The revision at which it differs.
        revision: i64,
        /// What is wrong.
        what: &'static str,
    },
    /// What is true of all of a table does not hold.
    #[error("{0}")]
    Sum(String),
}

impl From<crate::engine::Error> for VerifyError {
    fn from(error: crate::engine::Error) -> Self {
        Self::Store(error.into())
    }
}

/// Told now and then how many rows have been looked at.
pub type RowsRead<'a> = dyn FnMut(u64) + 'a;

impl View {
    /// Checks all tables against each other. Takes the time to read all of them, and a lookup for each
    /// living key and each change; little memory; and holds up no writer.
    ///
    /// # Errors
    /// The first thing that is wrong.
    pub fn verify(&self, progress: &mut RowsRead<'_>) -> Result<Verified, VerifyError> {
        let reader = self.reader();
        let mut walk = Walk { reader, progress, rows: 0 };
        let log = walk.log()?;
        let living = walk.living(Recount::new(self.counts()))?;
        if log.left != living.places {
            return Err(VerifyError::Sum(format!(
                "table current does not hold the {} changes that the log leaves above revision {}",
                log.changes, reader.compacted.0
            )));
        }
        if living.bytes != self.live_bytes() {
            return Err(VerifyError::Sum(format!(
                "live keys and values take {} bytes, but the counter says {}",
                living.bytes,
                self.live_bytes()
            )));
        }
        let deletions = walk.deletions()?;
        if deletions != log.deletions {
            return Err(VerifyError::Sum(format!(
                "table deleted has {deletions} deletions above revision {}, the log has {}",
                reader.compacted.0, log.deletions
            )));
        }
        let attached = walk.attachments()?;
        if attached != living.attached {
            return Err(VerifyError::Sum(format!(
                "{attached} keys are attached to leases, but {} live keys have a lease",
                living.attached
            )));
        }
        let leases = walk.leases()?;
        Ok(Verified {
            revision: reader.revision.0,
            compacted: reader.compacted.0,
            keys: living.keys,
            changes: log.changes,
            leases,
            attached,
        })
    }
}

struct Walk<'a, 'p> {
    reader: Reader<'a>,
    progress: &'p mut RowsRead<'p>,
    rows: u64,
}

#[derive(Default)]
struct InLog {
    changes: u64,
    deletions: u64,
    /// The sum of the places of all versions that nothing in it superseded.
    left: u64,
}

#[derive(Default)]
struct Living {
    keys: u64,
    /// Those of the keys and their values.
    bytes: u64,
    attached: u64,
    /// The sum of the places above the compacted revision.
    places: u64,
}

impl Walk<'_, '_> {
    fn count(&mut self) {
        self.rows += 1;
        if self.rows.is_multiple_of(TOLD_EVERY) {
            (self.progress)(self.rows);
        }
    }

    fn log(&mut self) -> Result<InLog, VerifyError> {
        let reader = self.reader;
        let lower = log::first_key_of(Revision(reader.compacted.0 + 1));
        let bounds = Bounds { lower: &lower, upper: None };
        let mut cursor = cursor(&reader, Table::Log, bounds)?;
        let (mut found, mut last) = (InLog::default(), reader.compacted.max(Revision::EMPTY));
        while let Some((key, bytes)) = cursor.row() {
            let record = log::decode_key(key).and_then(|at| log::decode(at, bytes));
            let record = record.map_err(corrupt(Table::Log, key))?;
            let at = record.meta.at.main;
            if at > reader.revision {
                return Err(differs(record.key, at, "it is newer than the store's revision"));
            }
            if at.0 - last.0 > 1 && !jump::may_end_at(Revision(at.0 - 1)) {
                return Err(differs(record.key, at, "the revision before it is not in the log"));
            }
            last = at;
            found.changes += 1;
            if record.deletion {
                found.deletions += 1;
            } else {
                found.left = found.left.wrapping_add(place(record.key, record.meta.at));
            }
            if let Some(superseded) = self.superseded(&record)? {
                found.left = found.left.wrapping_sub(place(record.key, superseded));
            }
            self.count();
            cursor.advance()?;
        }
        if last != reader.revision && !jump::may_end_at(reader.revision) {
            return Err(VerifyError::Sum(format!(
                "the log ends at revision {}, the store is at {}",
                last.0, reader.revision.0
            )));
        }
        Ok(found)
    }

    /// Checks that a record follows from the one before it; its place, if that is above the compacted
    /// revision.
    fn superseded(&self, record: &Record<'_>) -> Result<Option<SubRevision>, VerifyError> {
        let at = record.meta.at;
        let wrong = |what| differs(record.key, at.main, what);
        match record.prev {
            Prev::None if record.deletion => Err(wrong("it deletes a key that does not exist")),
            Prev::None if record.meta.version != 1 || record.meta.create != at.main => {
                Err(wrong("a first version that is not version 1"))
            }
            Prev::None => Ok(None),
            Prev::Embedded(old) => {
                let old = current::decode(old).map_err(corrupt(Table::Log, &log::key(at)))?;
                follows(record, &old.meta).map_err(wrong)?;
                if old.meta.at.main > self.reader.compacted {
                    return Err(wrong("it embeds a previous version that also has its own record"));
                }
                Ok(None)
            }
            Prev::Pointer(prev) if prev.main <= self.reader.compacted => Ok(None),
            Prev::Pointer(prev) => {
                let mut checked = Err("its previous version is not in the log");
                self.read(prev, |old| {
                    checked = match old.key == record.key && !old.deletion {
                        true => follows(record, &old.meta),
                        false => {
                            Err("its previous version is a deletion or belongs to another key")
                        }
                    };
                })?;
                checked.map_err(wrong)?;
                Ok(Some(prev))
            }
        }
    }

    /// Hands the log's record at a place to `look`, if there is one.
    fn read(&self, at: SubRevision, mut look: impl FnMut(&Record<'_>)) -> Result<(), Error> {
        let key = log::key(at);
        let mut decoded = Ok(());
        self.reader.snapshot.get_with(Table::Log, &key, &mut |bytes| {
            decoded = log::decode(at, bytes).map(|record| look(&record));
        })?;
        decoded.map_err(corrupt(Table::Log, &key))
    }

    fn living(&mut self, mut recount: Recount<'_>) -> Result<Living, VerifyError> {
        let reader = self.reader;
        let mut cursor = cursor(&reader, Table::Current, ALL)?;
        let mut found = Living::default();
        while let Some((key, bytes)) = cursor.row() {
            let version = current::decode(bytes).map_err(corrupt(Table::Current, key))?;
            let KeyMeta { at, lease, loose, len, .. } = version.meta;
            found.keys += 1;
            found.bytes += key.len() as u64 + u64::from(len);
            recount.key(key)?;
            if at.main > reader.compacted {
                found.places = found.places.wrapping_add(place(key, at));
                let mut same = false;
                self.read(at, |record| {
                    same =
                        !record.deletion && record.key == key && record.row() == version.row(key);
                })?;
                if !same {
                    return Err(differs(key, at.main, "it differs from its log record"));
                }
            }
            if lease != LeaseId::NONE {
                let has =
                    |row: &[u8]| Ok::<_, Error>(reader.snapshot.get(Table::Meta, row)?.is_some());
                let (hangs, exists) =
                    (has(&lease::attachment(lease, key))?, has(&lease::key(lease))?);
                let wrong = match (hangs, exists) {
                    _ if loose => {
                        hangs.then_some("it is attached to a lease that was granted later")
                    }
                    (true, true) | (false, false) => None,
                    (false, true) => Some("it is not attached to its lease"),
                    (true, false) => Some("its lease does not exist"),
                };
                if let Some(wrong) = wrong {
                    return Err(differs(key, at.main, wrong));
                }
                found.attached += u64::from(hangs);
            }
            self.count();
            cursor.advance()?;
        }
        recount.end()?;
        Ok(found)
    }

    /// Checks the deletions above the compacted revision; how many there are.
    fn deletions(&mut self) -> Result<u64, VerifyError> {
        let reader = self.reader;
        let mut cursor = cursor(&reader, Table::Deleted, ALL)?;
        let (mut found, mut user_key) = (0, Vec::new());
        while let Some((key, bytes)) = cursor.row() {
            let at =
                deleted::decode_key(key, &mut user_key).map_err(corrupt(Table::Deleted, key))?;
            let create = deleted::decode(at, bytes).map_err(corrupt(Table::Deleted, key))?;
            if at.main > reader.compacted {
                found += 1;
                let mut same = false;
                self.read(at, |record| {
                    same =
                        record.deletion && record.key == user_key && record.meta.create == create;
                })?;
                if !same {
                    return Err(differs(&user_key, at.main, "its deletion is not in the log"));
                }
            }
            self.count();
            cursor.advance()?;
        }
        Ok(found)
    }

    fn attachments(&mut self) -> Result<u64, VerifyError> {
        let (lower, upper) = lease::all_attachments();
        self.rows_of_meta(&lower, &upper, |_, _| Ok(()))
    }

    fn leases(&mut self) -> Result<u64, VerifyError> {
        let (lower, upper) = lease::bounds(LeaseId(i64::MIN));
        self.rows_of_meta(&lower, &upper, |key, bytes| {
            lease::decode(lease::decode_key(key)?, bytes).map(drop)
        })
    }

    fn rows_of_meta(
        &mut self,
        lower: &[u8],
        upper: &[u8],
        look: impl Fn(&[u8], &[u8]) -> Result<(), crate::schema::Malformed>,
    ) -> Result<u64, VerifyError> {
        let reader = self.reader;
        let mut cursor = cursor(&reader, Table::Meta, Bounds { lower, upper: Some(upper) })?;
        let mut found = 0;
        while let Some((key, bytes)) = cursor.row() {
            look(key, bytes).map_err(corrupt(Table::Meta, key))?;
            found += 1;
            self.count();
            cursor.advance()?;
        }
        Ok(found)
    }
}

const ALL: Bounds<'_> = Bounds { lower: &[], upper: None };

fn cursor<'a>(
    reader: &Reader<'a>,
    table: Table,
    bounds: Bounds<'_>,
) -> Result<Box<dyn Cursor + 'a>, Error> {
    Ok(reader.snapshot.cursor(table, bounds, Direction::Forward, Blocks::Pass)?)
}

/// Whether a record is the next one of its generation: a version, or the deletion that ends it.
fn follows(record: &Record<'_>, old: &KeyMeta) -> Result<(), &'static str> {
    let next = if record.deletion { old.version } else { old.version + 1 };
    if old.at >= record.meta.at {
        return Err("its previous version has a later revision");
    }
    if old.create != record.meta.create || next != record.meta.version {
        return Err("it is inconsistent with its previous version");
    }
    Ok(())
}

/// A version's place, as a number to sum up.
fn place(key: &[u8], at: SubRevision) -> u64 {
    let mut state = Xxh3::new();
    state.update(&log::key(at));
    state.update(key);
    state.digest()
}

fn differs(key: &[u8], revision: Revision, what: &'static str) -> VerifyError {
    VerifyError::Differs { key: key.escape_ascii().to_string(), revision: revision.0, what }
}

/// The first row in which two stores that have applied the same entries differ: in `current`, in `meta`
/// but for what each keeps of its own, or above the compacted revision in `log` and `deleted`. Then,
/// whether they have come equally far.
///
/// # Errors
/// It is told where they differ, or that one cannot be read.
pub fn compare(one: &View, other: &View) -> Result<(), VerifyError> {
    compare_rows(&one.reader(), &other.reader())?;
    // Not as bytes: what an older version of this code has left says less, and a chain may have begun
    // later than the log.
    let chains = one.state().chain.zip(other.state().chain);
    let differ = chains.is_some_and(|(one, other)| one.since == other.since && one != other);
    let rest = |view: &View| (State { chain: None, ..*view.state() }, view.live_bytes());
    if differ || rest(one) != rest(other) {
        return Err(VerifyError::Sum("table meta differs in the state".to_owned()));
    }
    Ok(())
}

fn compare_rows(one: &Reader<'_>, other: &Reader<'_>) -> Result<(), VerifyError> {
    for table in Table::ALL {
        let (mut left, mut right) = (cursor(one, table, ALL)?, cursor(other, table, ALL)?);
        loop {
            skip_own(one, table, &mut *left)?;
            skip_own(other, table, &mut *right)?;
            match (left.row(), right.row()) {
                (None, None) => break,
                (Some(left), Some(right)) if left == right => {}
                (left, right) => {
                    let key = left.or(right).map_or(&[][..], |(key, _)| key);
                    return Err(VerifyError::Sum(format!(
                        "table {} differs at key {}",
                        table.name(),
                        key.escape_ascii()
                    )));
                }
            }
            left.advance()?;
            right.advance()?;
        }
    }
    Ok(())
}

/// Goes on to the next row that all stores must have alike.
fn skip_own(reader: &Reader<'_>, table: Table, cursor: &mut dyn Cursor) -> Result<(), Error> {
    while let Some((key, _)) = cursor.row() {
        let own = match table {
            Table::Current => false,
            Table::Log => log::decode_key(key).is_ok_and(|at| at.main <= reader.compacted),
            Table::Deleted => {
                deleted::decode_place(key).is_ok_and(|at| at.main <= reader.compacted)
            }
            // Who the members are is the consensus layer's, and how far removal has come each one's. The
            // state has several formats, and not everybody writes the live bytes.
            Table::Meta => {
                [meta::MEMBERSHIP, meta::COMPACTION, meta::STATE, meta::LIVE].contains(&key)
                    || counts::is_kept(key)
            }
        };
        if !own {
            return Ok(());
        }
        cursor.advance()?;
    }
    Ok(())
}
