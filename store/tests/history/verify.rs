//! A store's tables agree with each other, and a row that is taken away or changed is found.

use std::sync::Arc;

use keelson_store::command::{Command, LeaseGrant, Put};
use keelson_store::engine::{Blocks, Bounds, Direction, Engine, MemoryEngine, Table, WriteBatch};
use keelson_store::types::LeaseId;
use keelson_store::{Options, compare};

use super::common::{Member, bytes, entry_after, put};

/// Key and value.
type Row = (Vec<u8>, Vec<u8>);

/// Versions, generations, a lease with keys, deletions; nothing is compacted.
fn some_history() -> (Member, Arc<MemoryEngine>) {
    let (mut member, engine) = Member::in_memory();
    member.command(Command::LeaseGrant(LeaseGrant { id: LeaseId(7), ttl: 60 })).unwrap();
    for round in 0..4 {
        for key in ["a", "b", "c"] {
            member.put(key, &format!("{key}{round}")).unwrap();
        }
        let lease = LeaseId(7);
        let (key, value) = (bytes("leased"), bytes(&round.to_string()));
        member.command(Command::Put(Put { key, value, lease, ..Put::default() })).unwrap();
        member.delete(if round % 2 == 0 { "b" } else { "c" }, "").unwrap();
    }
    (member, engine)
}

fn rows(engine: &MemoryEngine, table: Table) -> Vec<Row> {
    let snapshot = engine.snapshot();
    let all = Bounds { lower: &[], upper: None };
    let mut cursor = snapshot.cursor(table, all, Direction::Forward, Blocks::Pass).unwrap();
    let mut rows = Vec::new();
    while let Some((key, value)) = cursor.row() {
        rows.push((key.to_vec(), value.to_vec()));
        cursor.advance().unwrap();
    }
    rows
}

/// What is said of the history with something else at a key.
fn verified_with(table: Table, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
    let (member, engine) = some_history();
    drop(member);
    let mut batch = WriteBatch::default();
    match value {
        Some(value) => batch.put(table, key, value),
        None => batch.delete(table, key),
    }
    engine.write(&batch).unwrap();
    let (store, _) = keelson_store::Store::open(engine, Default::default())
        .map_err(|error| error.to_string())?;
    store.view().verify(&mut |_| ()).map(drop).map_err(|error| error.to_string())
}

#[test]
fn a_row_that_is_missing_or_changed_is_found() {
    let (member, engine) = some_history();
    let good = member.store.view().verify(&mut |_| ()).unwrap();
    assert_eq!((good.keys, good.leases, good.attached), (3, 1, 1), "{good:?}");
    assert_eq!((good.revision, good.changes), (21, 20));
    let mut tried = 0;
    for table in [Table::Current, Table::Log, Table::Deleted, Table::Meta] {
        for (key, _) in rows(&engine, table) {
            // The lease and what hangs on it; the rest of the table is about the store as a whole.
            if table == Table::Meta && !matches!(key[0], 5 | 6) {
                continue;
            }
            verified_with(table, &key, None).expect_err("a row is missing");
            tried += 1;
        }
    }
    assert_eq!(tried, 3 + 20 + 4 + 2);
    for (key, mut value) in rows(&engine, Table::Current) {
        *value.last_mut().unwrap() ^= 1;
        verified_with(Table::Current, &key, Some(&value)).expect_err("a value is changed");
    }
}

#[test]
fn a_row_too_many_is_found() {
    let (_, engine) = some_history();
    for table in [Table::Current, Table::Log, Table::Deleted] {
        let (mut key, value) = rows(&engine, table).pop().unwrap();
        *key.last_mut().unwrap() ^= 1;
        verified_with(table, &key, Some(&value)).expect_err("a row is left over");
    }
    verified_with(
        Table::Meta,
        &[&[6][..], &rows(&engine, Table::Meta).pop().unwrap().0[1..], b"x"].concat(),
        Some(&[]),
    )
    .expect_err("a key hangs on a lease that it does not name");
}

#[test]
fn two_stores_are_compared_row_by_row() {
    let (member, _) = some_history();
    let (mut other, _) = some_history();
    compare(&member.store.view(), &other.store.view()).unwrap();
    other.put("d", "more").unwrap();
    compare(&member.store.view(), &other.store.view()).unwrap_err();
    let entry = entry_after(member.applier.applied(), &[put("d", "else")]);
    let mut member = member;
    member.applier.apply(&[entry]).unwrap();
    let said = compare(&member.store.view(), &other.store.view()).unwrap_err().to_string();
    assert_eq!(said, "table current differs at key d");
}

/// Without the bytes of what lives, and the state without the digest, too.
#[test]
fn what_an_older_version_has_left_is_compared_and_goes_on() {
    // The digest takes nine bytes.
    for (format, left_out) in [(2, 0), (1, 9)] {
        let (mut other, _) = some_history();
        let (_, engine) = some_history();
        let state = engine.snapshot().get(Table::Meta, &[0x02]).unwrap().unwrap();
        let mut older = state[..state.len() - left_out].to_vec();
        older[0] = format;
        let mut batch = WriteBatch::default();
        batch.put(Table::Meta, &[0x02], &older);
        batch.delete(Table::Meta, &[0x00]);
        engine.write(&batch).unwrap();
        let mut member = Member::open(engine);
        compare(&member.store.view(), &other.store.view()).unwrap();
        for store in [&mut member, &mut other] {
            store.put("d", "more").unwrap();
        }
        member.store.view().verify(&mut |_| ()).unwrap();
        compare(&member.store.view(), &other.store.view()).unwrap();
    }
}

/// A start that need not read the keys takes over how many bytes they are.
#[test]
fn bytes_that_were_counted_wrong_are_found() {
    let (_, engine) = some_history();
    let options = Options { start_bytes_max: 0, ..Options::default() };
    Member::with(Arc::clone(&engine) as Arc<dyn Engine>, options).store.settle().unwrap();
    let mut live = engine.snapshot().get(Table::Meta, &[0x00]).unwrap().unwrap().to_vec();
    *live.last_mut().unwrap() += 1;
    let mut batch = WriteBatch::default();
    batch.put(Table::Meta, &[0x00], &live);
    engine.write(&batch).unwrap();
    let member = Member::open(engine);
    let said = member.store.view().verify(&mut |_| ()).unwrap_err().to_string();
    assert_eq!(said, "live keys and values take 13 bytes, but the counter says 14");
}
