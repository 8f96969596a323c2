//! The sums that files had when they were new, kept beside the store so that damage done while the
//! process is away is found as well.
//!
//! ```text
//! <data-dir>/member/table-sums    keelson-table-sums 1 <number of the store>
//!                                 <name> <size> <crc32>, a line for each file
//!                                 crc32 <of the lines before>
//! ```

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keelson_store::engine::{Engine, TableFile};
use keelson_wal::disk::Disk;

use super::small_file;
use crate::raft::Stores;

const FILE: &str = "table-sums";
const FORMAT: &str = "keelson-table-sums 1";

/// What a file is known to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sum {
    pub(super) size: u64,
    pub(super) crc: u32,
}

/// See the module.
pub(super) struct Baseline {
    disk: Arc<dyn Disk>,
    member: PathBuf,
    store: u64,
    sums: BTreeMap<String, Sum>,
    changed: bool,
}

impl Baseline {
    /// What was kept for the store of that number. A file that cannot be read is as good as none:
    /// all files are new then.
    pub(super) fn read(disk: Arc<dyn Disk>, member: &Path, store: u64) -> Self {
        let sums = match small_file::read(&*disk, &member.join(FILE)) {
            Ok(text) => text.and_then(|text| parse(&text, store)).unwrap_or_default(),
            Err(error) => {
                tracing::warn!(%error, "cannot read the saved SST file checksums: recomputing them");
                BTreeMap::new()
            }
        };
        Self { disk, member: member.to_owned(), store, sums, changed: false }
    }

    pub(super) fn store(&self) -> u64 {
        self.store
    }

    /// Begins anew, with another store.
    pub(super) fn switch(&mut self, store: u64) {
        self.store = store;
        self.sums.clear();
        self.changed = true;
    }

    pub(super) fn get(&self, name: &str) -> Option<Sum> {
        self.sums.get(name).copied()
    }

    pub(super) fn put(&mut self, name: &str, sum: Sum) {
        self.sums.insert(name.to_owned(), sum);
        self.changed = true;
    }

    /// Forgets all but these.
    pub(super) fn retain(&mut self, files: &[TableFile]) {
        let before = self.sums.len();
        self.sums.retain(|name, _| files.iter().any(|file| file.name == *name));
        self.changed |= self.sums.len() != before;
    }

    /// Writes what has changed since the last time.
    pub(super) fn save(&mut self) -> io::Result<()> {
        if !self.changed {
            return Ok(());
        }
        let mut text = format!("{FORMAT} {}\n", self.store);
        for (name, Sum { size, crc }) in &self.sums {
            text.push_str(&format!("{name} {size} {crc:08x}\n"));
        }
        small_file::write(&*self.disk, &self.member, FILE, &text)?;
        self.changed = false;
        Ok(())
    }
}

/// Forgets the sums of tables that the store does not have, durably; to be called before anything is
/// written to it. One that was lost begins anew with the names that the former one had given.
///
/// # Errors
/// The tables cannot be listed, or the disk refuses even to remove the file.
pub(crate) fn forget_lost_tables(
    disk: &Arc<dyn Disk>,
    stores: &Stores,
    engine: &dyn Engine,
) -> io::Result<()> {
    let member = stores.member_dir();
    let files = engine.table_files().map_err(io::Error::other)?;
    let mut baseline = Baseline::read(Arc::clone(disk), member, stores.current());
    baseline.retain(&files);
    baseline.save().or_else(|_| {
        // Without any sums all tables are new, which takes no room.
        small_file::remove(&**disk, &member.join(FILE))?;
        disk.sync_dir(member)
    })
}

fn parse(text: &str, store: u64) -> Option<BTreeMap<String, Sum>> {
    let mut lines = text.lines();
    let of: u64 = lines.next()?.strip_prefix(FORMAT)?.trim().parse().ok()?;
    let row = |line: &str| {
        let mut words = line.split(' ');
        let name = words.next()?.to_owned();
        let size = words.next()?.parse().ok()?;
        let crc = u32::from_str_radix(words.next()?, 16).ok()?;
        Some((name, Sum { size, crc }))
    };
    let rows = lines.map(row).collect::<Option<_>>()?;
    (of == store).then_some(rows)
}

#[cfg(test)]
mod tests {
    use keelson_wal::disk::RealDisk;

    use super::*;

    #[test]
    fn sums_are_kept_for_their_store_alone() {
        let dir = tempfile::tempdir().unwrap();
        let open = |store| Baseline::read(Arc::new(RealDisk), dir.path(), store);
        let mut baseline = open(3);
        let sum = Sum { size: 9, crc: 0xab };
        baseline.put("000001.sst", sum);
        baseline.put("000002.sst", sum);
        baseline.retain(&[TableFile { name: "000002.sst".into(), size: 9 }]);
        baseline.save().unwrap();
        assert_eq!((open(3).get("000001.sst"), open(3).get("000002.sst")), (None, Some(sum)));
        assert_eq!(open(4).get("000002.sst"), None);
        std::fs::write(dir.path().join(FILE), "?").unwrap();
        assert_eq!(open(3).get("000002.sst"), None);
    }
}
