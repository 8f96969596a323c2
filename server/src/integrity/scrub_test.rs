//! The scrubber on a small store: whatever byte changes is found, and nothing else is.

use std::fs;
use std::path::Path;

use keelson_store::engine::{Engine, RocksEngine, RocksOptions, Table, WriteBatch};
use keelson_wal::disk::RealDisk;
use keelson_wal::{Entry, EntryId, Wal, WriterMode};

use super::*;
use crate::integrity::forget_lost_tables;

const SMALL: RocksOptions = RocksOptions { memtable_bytes: 4 << 20, block_cache_bytes: 4 << 20 };

struct Ground {
    dir: tempfile::TempDir,
    engine: Arc<dyn Engine>,
    stores: Arc<Stores>,
    integrity: Arc<Integrity>,
}

/// A store of one small table.
fn ground() -> Ground {
    begin(tempfile::tempdir().unwrap(), b"a value")
}

/// The same in a member's folder that may have had one before.
fn begin(dir: tempfile::TempDir, value: &[u8]) -> Ground {
    let open = |dir: &Path| Ok(Arc::new(RocksEngine::open(dir, &SMALL)?) as _);
    let stores = Stores::read(Arc::new(RealDisk), dir.path(), Box::new(open)).unwrap();
    let engine = stores.open_current().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    forget_lost_tables(&disk, &stores, &*engine).unwrap();
    fill(&*engine, value);
    let integrity = Integrity::new(Arc::new(RealDisk), dir.path());
    Ground { dir, engine, stores: Arc::new(stores), integrity }
}

fn fill(engine: &dyn Engine, value: &[u8]) {
    let mut batch = WriteBatch::default();
    for key in 0..20 {
        batch.put(Table::Deleted, format!("key {key}").as_bytes(), value);
    }
    engine.write(&batch).unwrap();
    engine.flush().unwrap();
}

impl Ground {
    fn scrub(&self) -> Scrub {
        let integrity = Integrity::new(Arc::new(RealDisk), self.dir.path());
        let log = (Arc::new(RealDisk) as Arc<dyn Disk>, self.log_dir());
        Scrub::new(Arc::clone(&self.stores), log, integrity, Arc::default())
    }

    fn log_dir(&self) -> PathBuf {
        self.dir.path().join("wal")
    }

    fn tables(&self) -> Vec<PathBuf> {
        let files = self.engine.table_files().unwrap();
        files.iter().map(|file| self.stores.current_dir().join(&file.name)).collect()
    }
}

/// Changes one bit of a file, which was `whole`.
fn flip(file: &Path, whole: &[u8], at: usize) {
    let mut other = whole.to_owned();
    other[at] ^= 1 << (at % 8);
    fs::write(file, &other).unwrap();
}

/// Looks until a pass has ended, or something was found; what was found.
fn pass(scrub: &mut Scrub) -> Option<String> {
    for _ in 0..100 {
        let ended = scrub.look();
        if let Some(finding) = scrub.integrity.finding() {
            assert_eq!(finding.kind, Kind::Scrub);
            return Some(finding.what.clone());
        }
        if ended {
            return None;
        }
    }
    panic!("no pass ends");
}

#[test]
fn every_byte_that_changes_is_found() {
    let ground = ground();
    let mut scrub = ground.scrub();
    assert_eq!(pass(&mut scrub), None);
    assert_eq!(pass(&mut scrub), None);
    assert!(scrub.integrity.counts.scrubbed_bytes.load(Ordering::Relaxed) > 0);
    scrub.save();
    let tables = ground.tables();
    assert!(!tables.is_empty());
    let mut flips = 0;
    for table in &tables {
        let whole = fs::read(table).unwrap();
        for at in 0..whole.len() {
            flip(table, &whole, at);
            scrub.rest.clear();
            let found = pass(&mut scrub).unwrap_or_else(|| panic!("byte {at} of {table:?}"));
            assert!(found.contains(table.to_str().unwrap()), "{found}");
            flips += 1;
            scrub.integrity.healed();
        }
        fs::write(table, &whole).unwrap();
    }
    assert!(flips > 500, "{flips}");
    assert_eq!(pass(&mut scrub), None, "as it was");
}

#[test]
fn what_changes_while_the_process_is_away_is_found() {
    let ground = ground();
    let mut scrub = ground.scrub();
    assert_eq!(pass(&mut scrub), None);
    scrub.save();
    let table = ground.tables().remove(0);
    let mut bytes = fs::read(&table).unwrap();
    bytes.truncate(bytes.len() - 1);
    fs::write(&table, bytes).unwrap();
    assert!(pass(&mut ground.scrub()).is_some_and(|what| what.contains("checksum mismatch")));
    assert!(ground.integrity.finding().is_none(), "another process's");
}

/// It is replayed into an empty one, whose tables get the names of those that were lost.
#[test]
fn a_store_that_was_lost_leaves_no_sums() {
    let ground = ground();
    let mut scrub = ground.scrub();
    assert_eq!(pass(&mut scrub), None);
    scrub.save();
    drop(scrub);
    let (tables, lost) = (ground.tables(), ground.stores.current_dir());
    let Ground { dir, engine, stores, .. } = ground;
    drop((engine, stores));
    fs::remove_dir_all(lost).unwrap();
    let again = begin(dir, b"another one");
    assert_eq!(again.tables(), tables);
    assert_eq!(pass(&mut again.scrub()), None);
}

/// Files come and go while passes are under way.
#[test]
fn files_that_the_store_drops_are_no_finding() {
    let ground = ground();
    let mut scrub = ground.scrub();
    assert_eq!(pass(&mut scrub), None);
    let look = scrub.survey().unwrap();
    scrub.rest = VecDeque::from(["000999.sst".to_owned()]);
    scrub.baseline.put("000999.sst", Sum { size: 1, crc: 2 });
    assert!(scrub.read_on(&look));
    assert_eq!(scrub.integrity.finding(), None);
}

/// The list of tables that counts.
fn list_in(look: &Look) -> PathBuf {
    look.dir.join(fs::read_to_string(look.dir.join("CURRENT")).unwrap().trim_end())
}

/// What says which tables there are: nobody else reads it while the store runs.
#[test]
fn every_byte_of_the_list_that_changes_is_found() {
    let ground = ground();
    let mut scrub = ground.scrub();
    let look = scrub.survey().unwrap();
    let current = look.dir.join("CURRENT");
    let list = list_in(&look);
    assert!(scrub.check_manifest(&look));
    let mut flips = 0;
    for file in [&current, &list] {
        let whole = fs::read(file).unwrap();
        for at in 0..whole.len() {
            flip(file, &whole, at);
            assert!(!scrub.check_manifest(&look), "byte {at} of {file:?}");
            assert_eq!(scrub.integrity.finding().map(|finding| finding.kind), Some(Kind::Scrub));
            scrub.integrity.healed();
            flips += 1;
        }
        fs::write(file, &whole).unwrap();
        assert!(scrub.check_manifest(&look), "as it was");
    }
    assert!(flips > 100, "{flips}");
    let whole = fs::read(&list).unwrap();
    fs::write(&list, &whole[..whole.len() - 1]).unwrap();
    assert!(!scrub.check_manifest(&look), "cut short");
}

/// That is what a full disk leaves, until there is room for another list.
#[test]
fn a_record_of_the_list_that_broke_off_is_no_finding() {
    let ground = ground();
    let mut scrub = ground.scrub();
    let look = scrub.survey().unwrap();
    let list = list_in(&look);
    let whole = fs::read(&list).unwrap();
    for part in [3, 7, 20] {
        fs::write(&list, [&whole[..], &whole[..part]].concat()).unwrap();
        assert!((0..50).all(|_| scrub.check_manifest(&look)), "{part} bytes of a record");
    }
    fs::write(&list, &whole).unwrap();
    assert_eq!(scrub.integrity.finding(), None);
}

/// After a start without any sums all files are new, however many there are.
#[test]
fn a_look_reads_no_more_than_its_share() {
    let ground = ground();
    let value = vec![7; 1 << 20];
    for round in 0..2 {
        let mut batch = WriteBatch::default();
        for (table, part) in
            Table::ALL.into_iter().flat_map(|table| (0..4).map(move |n| (table, n)))
        {
            batch.put(table, format!("{round} {part}").as_bytes(), &value);
        }
        ground.engine.write(&batch).unwrap();
        ground.engine.flush().unwrap();
    }
    let mut scrub = ground.scrub();
    let files = scrub.survey().unwrap().files;
    let summed = |scrub: &Scrub| -> u64 {
        let known = files.iter().filter(|file| scrub.baseline.get(&file.name).is_some());
        known.map(|file| file.size).sum()
    };
    let total: u64 = files.iter().map(|file| file.size).sum();
    assert!(total > RATE_MAX, "{total} bytes say little");
    scrub.look();
    assert!((1..RATE_MAX).contains(&summed(&scrub)), "{} bytes at once", summed(&scrub));
    assert!((0..100).any(|_| scrub.look()), "no pass ends");
    assert_eq!(summed(&scrub), total);
    // Nothing holds up who stops.
    let mut reader = Reader::new(Arc::new(AtomicBool::new(true)));
    let cut_off = reader.sum(&ground.tables()[0], Way::Direct).unwrap_err();
    assert_eq!(cut_off.kind(), io::ErrorKind::Interrupted);
}

/// Files of two stores may have the same names.
#[test]
fn a_store_that_has_been_replaced_is_no_finding() {
    let ground = ground();
    let mut scrub = ground.scrub();
    let look = scrub.survey().unwrap();
    scrub.take_new(&look);
    let table = ground.tables().remove(0);
    let healing = ground.stores.healing();
    fill(&RocksEngine::open(&healing, &SMALL).unwrap(), b"others");
    let engine = ground.stores.candidate_of(&healing).unwrap().adopt().unwrap();
    assert_eq!(engine.table_files().unwrap()[0].name, look.files[0].name);
    assert!(scrub.read_on(&look), "the former one is as it was");
    flip(&table, &fs::read(&table).unwrap(), 10);
    assert!(!scrub.read_on(&look), "and then it is not, which concerns nobody");
    assert_eq!(scrub.integrity.finding(), None);
    assert_eq!(pass(&mut scrub), None);
}

/// What was cut off its end does not keep it.
#[test]
fn a_damaged_segment_of_the_log_counts_until_its_file_is_gone() {
    let ground = ground();
    let (disk, mut scrub) = (Arc::new(RealDisk), ground.scrub());
    let options = keelson_wal::Options {
        segment_bytes: 8 << 10,
        writer: WriterMode::Inline,
        ..keelson_wal::Options::default()
    };
    let (wal, _) = Wal::open(disk, &ground.log_dir(), options).unwrap();
    let append = |term, index, len| {
        let entry = Entry { id: EntryId::new(term, index), payload: vec![9; len].into() };
        wal.append(vec![entry], Box::new(|done| done.unwrap())).unwrap();
    };
    let purge = |term, index| {
        wal.purge(EntryId::new(term, index), Box::new(|done| done.unwrap())).unwrap();
    };
    (1..4).for_each(|index| append(1, index, 10));
    wal.truncate_after(Some(EntryId::new(1, 1)), Box::new(|done| done.unwrap())).unwrap();
    // One fits behind that, the other begins the next segment.
    (2..4).for_each(|index| append(2, index, 1_200));
    let Checked { path, .. } = check_sealed(&RealDisk, &ground.log_dir(), None).unwrap().unwrap();
    let bytes = fs::read(&path).unwrap();
    flip(&path, &bytes, 6_600);
    scrub.read_segment();
    assert!(scrub.integrity.log_damage().is_some());
    purge(1, 1);
    scrub.look();
    assert!(scrub.integrity.log_damage().is_some(), "entry 2 is in it");
    purge(2, 2);
    scrub.look();
    assert_eq!((scrub.integrity.log_damage(), path.exists()), (None, false));
}
