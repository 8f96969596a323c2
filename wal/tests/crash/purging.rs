//! A log whose old segments are corrupt opens if their entries can be purged.

use std::path::Path;
use std::sync::Arc;

use keelson_wal::disk::{Disk, Fault, FaultyDisk, Keep};
use keelson_wal::{Entry, EntryId, Error, Options, Wal, WriterMode};

const DIR: &str = "/wal";

fn open(disk: &FaultyDisk, purge: Option<EntryId>) -> Result<Wal, Error> {
    let options =
        Options { segment_bytes: 8 << 10, writer: WriterMode::Inline, ..Options::default() };
    let (disk, dir) = (Arc::new(disk.clone()), Path::new(DIR));
    let opened = match purge {
        Some(upto) => Wal::open_purging(disk, dir, options, upto),
        None => Wal::open(disk, dir, options),
    };
    opened.map(|(wal, _)| wal)
}

/// A vote and entries 0 to 39 in many segments, the second of which is corrupt.
fn corrupt_log() -> FaultyDisk {
    let disk = FaultyDisk::new(1);
    let wal = open(&disk, None).unwrap();
    wal.save_vote("vote".into(), Box::new(Result::unwrap)).unwrap();
    for index in 0..40 {
        let entry = Entry { id: EntryId::new(1, index), payload: vec![7; 700].into() };
        let before = wal.durable_lsn();
        wal.append(vec![entry], Box::new(Result::unwrap)).unwrap();
        assert!(wal.durable_lsn() > before);
    }
    wal.close().unwrap();
    assert_eq!(open(&disk, None).unwrap().durable_lsn(), wal.durable_lsn());
    let mut names = disk.list(Path::new(DIR)).unwrap();
    names.sort_unstable();
    let segment = disk.open(&Path::new(DIR).join(&names[1])).unwrap();
    segment.write_at(b"corrupt", 4500).unwrap();
    segment.sync().unwrap();
    assert!(matches!(open(&disk, None), Err(Error::Corrupt { .. })));
    disk
}

#[test]
fn the_vote_and_later_entries_survive_a_power_cut_at_any_step() {
    let (corrupt, upto) = (corrupt_log(), Some(EntryId::new(1, 20)));
    for step in 1.. {
        let disk = corrupt.fork(step);
        disk.plan(None, step, Fault::PowerOff);
        let done = open(&disk, upto).is_ok();
        disk.crash(Keep::Random);
        if !done {
            open(&disk, upto).unwrap();
        }
        let wal = open(&disk, None).unwrap();
        assert_eq!((wal.state().purged, wal.vote()), (upto, Some("vote".into())), "step {step}");
        assert_eq!(wal.entries(21..40, usize::MAX).unwrap().len(), 19);
        if done {
            return;
        }
    }
}

#[test]
fn nothing_is_deleted_if_the_purge_does_not_fit_or_does_not_help() {
    let disk = corrupt_log();
    let files = disk.list(Path::new(DIR)).unwrap();
    for (term, index) in [(1, 2), (2, 20), (1, 40)] {
        assert!(open(&disk, Some(EntryId::new(term, index))).is_err(), "{term}:{index}");
        assert_eq!(disk.list(Path::new(DIR)).unwrap(), files);
    }
}
