//! What is written down about the keys for the next start: it spares a walk over all of them, and is
//! never wrong, whenever the process died.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock};

use keelson_store::command::{Command, DeleteRange};
use keelson_store::engine::{Engine, MemoryEngine, Table, Write, WriteBatch};
use keelson_store::{LogEntry, Options, Store};

use super::ahead::Telling;
use super::common::{Chance, Member, entry_after, everything, key_range, put};
use super::{digest, entries};

/// Written down at every step of upkeep.
const ALWAYS: Options = Options {
    start_bytes_max: 0,
    meta_cache_bytes: 0,
    batch_bytes_kept: 0,
    batch_bytes_max: 1 << 20,
    event_log_bytes: 1 << 20,
    recount: false,
};

fn open(engine: &Arc<MemoryEngine>, options: Options) -> Member {
    Member::with(Arc::clone(engine) as Arc<dyn Engine>, options)
}

/// The living keys, without a look at any.
fn counted(member: &Member) -> u64 {
    member.store.view().rows_at_most(&everything().range)
}

fn verify(member: &Member) {
    member.store.view().verify(&mut |_| {}).unwrap();
}

#[test]
fn a_start_counts_on_from_what_is_written_down() {
    let engine = Arc::new(MemoryEngine::new());
    let mut member = open(&engine, ALWAYS);
    for n in 0..2000 {
        member.put(&format!("{n:04}"), "value").unwrap();
    }
    member.store.physical_compaction_step().unwrap();
    member.put("0007", "another value").unwrap();
    member.put("more", "value").unwrap();
    member.delete("1000", "1010").unwrap();
    // Compacting everything cuts the log as soon as it may be; the start needs what it has.
    member.compact(member.revision() - 1).unwrap();
    member.store.physical_compaction_step().unwrap();
    member.put("1005", "value").unwrap();
    member.store.flush().unwrap();
    verify(&member);

    // Whoever reads every key fails here.
    let mut broken = WriteBatch::default();
    broken.put(Table::Current, b"0001", b"");
    engine.write(&broken).unwrap();
    engine.flush().unwrap();
    let crashed = Arc::new(engine.crash());
    assert_eq!(counted(&open(&crashed, ALWAYS)), 2000 + 1 - 10 + 1);
    let recount = Options { recount: true, ..ALWAYS };
    let opened = Store::open(crashed as Arc<dyn Engine>, recount);
    assert!(opened.is_err_and(|error| error.is_damage()), "it has read every key");
}

/// Steps of upkeep, flushes and crashes anywhere between the entries.
#[test]
fn counts_are_right_whenever_the_process_dies() {
    for seed in 0..40 {
        let entries = entries(seed, 80);
        let (mut whole, _) = Member::in_memory();
        whole.applier.apply(&entries).unwrap();
        let mut chance = Chance(seed);
        let mut engine = Arc::new(MemoryEngine::new());
        let mut member = open(&engine, ALWAYS);
        while member.applier.applied() < entries.last().map(|last| last.position) {
            let next = member.applier.applied().map_or(0, |at| at.index.0);
            let next = usize::try_from(next).unwrap();
            let to = entries.len().min(next + 1 + usize::try_from(chance.below(5)).unwrap());
            let batch: &[LogEntry] = &entries[next..to];
            member.applier.apply(batch).unwrap();
            match chance.below(10) {
                0..4 => drop(member.store.physical_compaction_step().unwrap()),
                4..6 => member.store.flush().unwrap(),
                6 => member.store.settle().unwrap(),
                7 => {
                    engine = Arc::new(engine.crash());
                    member = open(&engine, ALWAYS);
                    verify(&member);
                }
                _ => {}
            }
        }
        assert_eq!(digest(&member), digest(&whole), "seed {seed}");
        let hash = |member: &Member| member.store.view().hash().unwrap();
        assert_eq!(hash(&member), hash(&whole), "what is written down is no data");
        verify(&member);
    }
}

/// An engine flushes when it likes, and is killed then: with new pages, but before they count.
#[test]
fn counts_that_are_half_written_do_not_count() {
    let crashed = Arc::new(Mutex::new(Vec::new()));
    let crashes = Arc::clone(&crashed);
    let engine = Telling::new(move |engine, batch| {
        let is_page =
            |write: Write<'_>| write.table == Table::Meta && write.key.first() == Some(&0x0c);
        if batch.iter().any(is_page) {
            engine.flush().unwrap();
            crashes.lock().unwrap().push(engine.crash());
        }
    });
    let mut member = Member::with(engine, ALWAYS);
    for round in 0..3 {
        for n in 0..10 {
            member.put(&format!("{round}-{n}"), "value").unwrap();
        }
        member.store.physical_compaction_step().unwrap();
    }
    let crashed = std::mem::take(&mut *crashed.lock().unwrap());
    assert!(crashed.len() >= 3, "{} times", crashed.len());
    for engine in crashed {
        let member = open(&Arc::new(engine), ALWAYS);
        // Each put is a revision, and a key.
        assert_eq!(counted(&member), u64::try_from(member.revision() - 1).unwrap());
        verify(&member);
    }
}

/// Where upkeep would have nothing else to write down.
#[test]
fn the_log_stays_as_far_as_the_next_start_needs_it() {
    let engine = Arc::new(MemoryEngine::new());
    let mut member = open(&engine, ALWAYS);
    for n in 0..10 {
        member.put(&n.to_string(), "value").unwrap();
    }
    member.store.settle().unwrap();
    let mut member = open(&engine, Options { start_bytes_max: 1 << 20, ..ALWAYS });
    for n in 10..20 {
        member.put(&n.to_string(), "value").unwrap();
    }
    member.compact(member.revision()).unwrap();
    // Whoever reads every key fails here.
    let mut broken = WriteBatch::default();
    broken.put(Table::Current, b"0", b"");
    engine.write(&broken).unwrap();
    engine.flush().unwrap();
    member.store.physical_compaction_step().unwrap();
    assert_eq!(engine.rows(Table::Log), 1, "the others have gone");
    assert_eq!(counted(&open(&Arc::new(engine.crash()), ALWAYS)), 20);
}

/// Pages that are not what was written are as good as none.
#[test]
fn what_cannot_be_read_is_counted_anew() {
    let engine = Arc::new(MemoryEngine::new());
    let mut member = open(&engine, ALWAYS);
    for n in 0..1000 {
        member.put(&n.to_string(), "value").unwrap();
    }
    member.store.settle().unwrap();
    let page = [0x0c, 0, 0, 0, 0, 0];
    assert!(engine.snapshot().get(Table::Meta, &page).unwrap().is_some());
    for bytes in [&b""[..], b"\x01", b"\x00\x01a\x05", b"\x00\x00\xff"] {
        let mut broken = WriteBatch::default();
        broken.put(Table::Meta, &page, bytes);
        engine.write(&broken).unwrap();
        let member = open(&engine, ALWAYS);
        assert_eq!(counted(&member), 1000, "{bytes:?}");
        verify(&member);
    }
}

/// What is compacted has to go before there is room for counts.
#[test]
fn a_full_disk_gets_room_first() {
    let engine = Telling::new(|_, _| {});
    let mut member = Member::with(Arc::clone(&engine) as Arc<dyn Engine>, ALWAYS);
    for round in ["one", "two"] {
        for n in 0..100 {
            member.put(&n.to_string(), round).unwrap();
        }
        if round == "one" {
            member.store.physical_compaction_step().unwrap();
        }
    }
    member.compact(member.revision()).unwrap();
    member.store.flush().unwrap();
    engine.is_full.store(true, Ordering::Relaxed);
    member.store.physical_compaction_step().unwrap();
    assert_eq!(engine.engine.rows(Table::Log), 1);
    let member = open(&Arc::new(engine.engine.crash()), ALWAYS);
    assert_eq!(counted(&member), 100);
    verify(&member);
}

/// Whoever has counted anew leaves nothing of counts that were wrong, however soon it is killed.
#[test]
fn counts_that_were_wrong_do_not_come_back() {
    let engine = Arc::new(MemoryEngine::new());
    let mut member = open(&engine, ALWAYS);
    for n in 0..10 {
        member.put(&n.to_string(), "value").unwrap();
    }
    member.store.settle().unwrap();
    // All keys are in one bucket, and the record of their bytes ends with them: one too many of both.
    let mut live = engine.snapshot().get(Table::Meta, &[0x00]).unwrap().unwrap().to_vec();
    *live.last_mut().unwrap() += 1;
    let mut wrong = WriteBatch::default();
    wrong.put(Table::Meta, &[0x00], &live);
    wrong.put(Table::Meta, &[0x0c, 0, 0, 0, 0, 0], &[0, 0, 11]);
    engine.write(&wrong).unwrap();
    engine.flush().unwrap();
    let told = |member: &Member| (counted(member), member.store.view().live_bytes());
    assert_eq!(told(&open(&engine, ALWAYS)), (11, 61));
    let recounted = open(&engine, Options { recount: true, ..ALWAYS });
    recounted.store.flush().unwrap();
    let member = open(&Arc::new(engine.crash()), ALWAYS);
    assert_eq!(told(&member), (10, 60));
    verify(&member);
}

/// A start takes them over without a look at the keys.
#[test]
fn a_verification_finds_counts_that_are_wrong() {
    let engine = Arc::new(MemoryEngine::new());
    let mut member = open(&engine, ALWAYS);
    for n in 0..10 {
        member.put(&n.to_string(), "value").unwrap();
    }
    member.store.settle().unwrap();
    for keys in [9, 11] {
        let mut wrong = WriteBatch::default();
        wrong.put(Table::Meta, &[0x0c, 0, 0, 0, 0, 0], &[0, 0, keys]);
        engine.write(&wrong).unwrap();
        let member = open(&engine, ALWAYS);
        let said = member.store.view().verify(&mut |_| {}).unwrap_err().to_string();
        assert!(said.starts_with(&format!("the key count {keys} near")), "{said}");
    }
}

/// A store that is put in the place of another brings its own counts, and those of the former one do
/// not get into it.
#[test]
fn a_replaced_store_keeps_its_own_counts() {
    let (from, to) = (Arc::new(MemoryEngine::new()), Arc::new(MemoryEngine::new()));
    let mut source = open(&from, ALWAYS);
    for n in 0..300 {
        source.command(put(&n.to_string(), "value")).unwrap();
    }
    source.store.settle().unwrap();
    let mut member = open(&to, ALWAYS);
    member.put("own", "value").unwrap();
    member.store.physical_compaction_step().unwrap();
    let copy = Arc::new(from.crash());
    member.applier.replace(Arc::clone(&copy) as Arc<dyn Engine>).unwrap();
    member.store.physical_compaction_step().unwrap();
    member.put("more", "value").unwrap();
    member.store.settle().unwrap();
    let member = open(&copy, ALWAYS);
    assert_eq!(counted(&member), 301);
    verify(&member);
}

/// What a long deletion sends ahead of its batch a start has to read, too, though upkeep wrote the counts
/// later than that: it saw the state before.
#[test]
fn what_went_ahead_is_not_taken_for_counted() {
    const KEYS: u32 = 20_000;
    let store = Arc::new(OnceLock::<Store>::new());
    let upkeep = Arc::clone(&store);
    let engine = Telling::new(move |_, batch| {
        // Of the deletion's last changes.
        let is_late = |write: Write<'_>| {
            let change = write.key.last_chunk().map_or(0, |sub| u32::from_be_bytes(*sub));
            write.table == Table::Log && change >= KEYS - 100
        };
        if batch.iter().any(is_late) {
            upkeep.get().unwrap().physical_compaction_step().unwrap();
        }
    });
    let options = Options { start_bytes_max: 16 << 10, batch_bytes_max: 4 << 10, ..ALWAYS };
    let mut member = Member::with(Arc::clone(&engine) as Arc<dyn Engine>, options);
    store.set(member.store.clone()).unwrap();
    let puts: Vec<_> = (0..KEYS).map(|n| put(&format!("{n:05}"), "value")).collect();
    member.applier.apply(&[entry_after(None, &puts)]).unwrap();
    member.store.physical_compaction_step().unwrap();
    let range = key_range("\0", "\0");
    member.command(Command::DeleteRange(DeleteRange { range, prev_kv: false })).unwrap();
    member.store.physical_compaction_step().unwrap();

    // Whoever reads the deletion fails here.
    let first = [&member.revision().to_be_bytes()[..], &[0; 4]].concat();
    let mut broken = WriteBatch::default();
    broken.put(Table::Log, &first, b"");
    engine.write(&broken).unwrap();
    engine.flush().unwrap();
    assert_eq!(counted(&open(&Arc::new(engine.engine.crash()), ALWAYS)), 0);
}
