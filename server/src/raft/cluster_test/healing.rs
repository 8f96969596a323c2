//! Members whose stores are not to be relied on.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use keelson_store::HashKv;
use keelson_store::alarm::AlarmKind;
use keelson_store::command::{Command, Put};
use keelson_store::engine::{Blocks, Bounds, Direction, Engine, MemoryEngine, Table, WriteBatch};
use keelson_store::types::Revision;
use keelson_wal::disk::RealDisk;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::rig::{BOUND, ELECTION, Node, Three, put};
use super::snapshots::all_look_at_their_logs;
use crate::integrity::{CompareOptions, Comparer, Fetch, Finding, Healer, Kind, fetch};
use crate::raft::{BarrierError, transfer};
use crate::upkeep::{Space, SpaceOptions};

fn find(node: &Node) {
    let what = "the test says so".to_owned();
    node.raft.integrity().quarantine(Finding { kind: Kind::Digest, what });
}

fn healer(node: &Node) -> Healer {
    Healer {
        raft: node.raft.clone(),
        store: node.store.clone(),
        stores: Arc::clone(&node.stores),
        integrity: Arc::clone(node.raft.integrity()),
        proposer: node.proposer.clone(),
        bytes_per_second: 1 << 30,
        to_spare: Arc::new(|| u64::MAX),
    }
}

pub(super) fn comparer(node: &Node) -> Comparer {
    Comparer {
        raft: node.raft.clone(),
        store: node.store.clone(),
        stores: Arc::clone(&node.stores),
        disk: Arc::new(RealDisk),
        desk: Arc::clone(&node.desk),
        integrity: Arc::clone(node.raft.integrity()),
        proposer: node.proposer.clone(),
        options: CompareOptions {
            hash_interval: Duration::ZERO,
            compact_interval: Duration::from_secs(60),
            initial_wait: BOUND,
        },
    }
}

fn data(node: &Node) -> HashKv {
    node.store.view().hash_data(Revision(0)).unwrap()
}

pub(super) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < BOUND, "{what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Waits until a member has come as far in the log as another.
async fn until_passed(node: &Node, leader: &Node) {
    let goal = leader.raft.status().applied_index;
    until("the log comes", || node.raft.status().applied_index >= goal).await;
}

async fn puts(node: &Node, prefix: &str, count: usize) {
    for n in 0..count {
        put(&node.proposer, format!("{prefix}-{n}")).await;
    }
}

/// Has a quarantined member heal by itself.
async fn heal(victim: &Node) {
    tokio::spawn(healer(victim).run());
    until("it heals", || !victim.raft.integrity().is_quarantined()).await;
}

/// Has a member take the copy that lies ready for it.
async fn take_copy(victim: &Node) -> io::Result<()> {
    let copy = victim.stores.candidate_of(&victim.stores.healing()).unwrap();
    victim.raft.take_over(copy).await
}

/// What is committed meanwhile is passed over, and nobody is told that it was applied.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quarantined_member_answers_nobody_and_comes_back_with_everything() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let victim = three.others(leader.id)[0];
    puts(victim, "before", 10).await;
    three.all_at(11).await;
    find(victim);
    puts(leader, "meanwhile", 20).await;
    until_passed(victim, leader).await;
    assert_eq!(victim.store.view().revision(), Revision(11), "its store is not touched");
    let read = victim.raft.barrier(BOUND).pass().await;
    assert_eq!(read, Err(BarrierError::Quarantined), "a read of what it has passed over");
    // The others heal nobody from a store that is in doubt, and this one heals from them.
    heal(victim).await;
    three.all_at(31).await;
    assert_eq!(data(victim), data(leader));
    victim.raft.barrier(BOUND).pass().await.unwrap();
    puts(victim, "after", 5).await;
    three.all_at(36).await;
    assert_eq!(data(victim), data(leader));
    assert!(
        victim.home.path().join("store-1").exists() && !victim.raft.integrity().marker().exists()
    );
}

/// It would not take the lead, and nobody could write until the others have elected somebody.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lead_is_handed_to_no_quarantined_member() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let [sound, victim] = three.others(leader.id)[..] else { panic!("two follow") };
    find(victim);
    let (raft, transport) = (&leader.raft.raft, leader.raft.transport());
    let start = Instant::now();
    // At first it may be that only the other one has answered a heartbeat.
    let successor = loop {
        let found = transfer::successor(raft, &*transport, leader.id, ELECTION).await;
        if let Some(found) = found {
            break found;
        }
        assert!(start.elapsed() < BOUND, "nobody can take over");
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    assert_eq!(successor, sound.id);
    three.net.cut.lock().insert(sound.id);
    let successor = transfer::successor(raft, &*transport, leader.id, ELECTION).await;
    assert_eq!(successor, None, "one is quarantined, the other does not answer");
}

/// A copy may be older than what this member has passed, or newer than its log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_is_brought_to_where_the_member_is() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let victim = three.others(leader.id)[0];
    puts(leader, "before", 10).await;
    three.all_at(11).await;

    find(victim);
    leader.store.checkpoint(&victim.stores.healing()).unwrap();
    puts(leader, "meanwhile", 30).await;
    // A change of members among the entries that are applied once more.
    leader.raft.publish("leader", &["http://c:1".to_owned()]).await.unwrap();
    puts(leader, "later", 5).await;
    until_passed(victim, leader).await;
    take_copy(victim).await.unwrap();
    assert!(!victim.raft.integrity().is_quarantined());
    three.all_at(46).await;
    assert_eq!(data(victim), data(leader));
    let known = |node: &Node| node.store.membership().unwrap();
    until("it knows the members", || known(victim) == known(leader)).await;

    find(victim);
    three.net.withheld.lock().insert(victim.id);
    puts(leader, "ahead", 10).await;
    until("all is applied", || leader.store.view().revision() == Revision(56)).await;
    let ahead = leader.store.applied().unwrap().index.0;
    leader.store.checkpoint(&victim.stores.healing()).unwrap();
    let candidate = victim.stores.candidate_of(&victim.stores.healing()).unwrap();
    let raft = victim.raft.clone();
    let taking = tokio::spawn(async move { raft.take_over(candidate).await });
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!taking.is_finished() && victim.raft.integrity().is_quarantined());
    assert!(victim.raft.status().applied_index < ahead, "nothing came meanwhile");
    three.net.withheld.lock().clear();
    tokio::time::timeout(BOUND, taking).await.expect("the log comes").unwrap().unwrap();
    three.all_at(56).await;
    assert_eq!(data(victim), data(leader));
}

/// Whatever the damaged store had flushed: the copy may be older, and needs what came since.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_stays_while_a_copy_is_brought_up_to_date() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let [victim, other] = three.others(leader.id)[..] else { panic!("two follow") };
    puts(leader, "before", 5).await;
    three.all_at(6).await;
    leader.store.checkpoint(&victim.stores.healing()).unwrap();
    // More than the log keeps; it stays for now, as it is all in one file.
    puts(leader, "then", 200).await;
    three.all_at(206).await;
    victim.raft.flush().await;
    let flushed = || victim.raft.raft.metrics().borrow_watched().snapshot.map_or(0, |at| at.index);
    until("Raft knows what is flushed", || flushed() >= 200).await;
    find(victim);
    all_look_at_their_logs(leader, other).await;
    until_passed(victim, leader).await;
    take_copy(victim).await.unwrap();
    three.all_at(leader.store.view().revision().0).await;
    assert_eq!(data(victim), data(leader));
}

/// A copy is read through before it takes the place of anything: what only opening it would not show
/// is found then.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_copy_is_refused() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let victim = three.others(leader.id)[0];
    puts(leader, "before", 10).await;
    three.all_at(11).await;
    find(victim);
    let home = tempfile::tempdir().unwrap();
    let sound = home.path().join("sound");
    leader.store.checkpoint(&sound).unwrap();
    let engine = MemoryEngine::open_checkpoint(&sound).unwrap();
    let all = Bounds { lower: &[], upper: None };
    let history = engine.snapshot();
    let cursor = history.cursor(Table::Log, all, Direction::Forward, Blocks::Pass).unwrap();
    let mut batch = WriteBatch::default();
    batch.put(Table::Log, cursor.row().expect("there is history").0, b"?");
    engine.write(&batch).unwrap();
    engine.checkpoint(&victim.stores.healing()).unwrap();
    let refused = take_copy(victim).await;
    assert!(refused.unwrap_err().to_string().contains("corrupt record"));
    assert!(victim.raft.integrity().is_quarantined());
    heal(victim).await;
    assert_eq!(data(victim), data(leader));
}

/// A disk that a copy filled would stop all writing, by its member's alarm.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_finds_no_room_leaves_nothing() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let victim = three.others(leader.id)[0];
    puts(leader, "before", 10).await;
    let (transport, healing) = (victim.raft.transport(), victim.stores.healing());
    // Enough for the copy, until others have taken it.
    let room = AtomicU64::new(u64::MAX);
    let (little, taken) = (|| 10_u64, || room.swap(0, Ordering::SeqCst));
    let rooms: [&(dyn Fn() -> u64 + Send + Sync); 2] = [&little, &taken];
    for to_spare in rooms {
        let copy =
            Fetch { transport: &*transport, from: leader.id, bytes_per_second: 1 << 30, to_spare };
        let refused = fetch(copy, &healing).await.unwrap_err();
        assert!(refused.to_string().contains("are available: free"), "{refused}");
        assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
        assert!(!healing.exists());
    }
}

/// Nothing of its log goes until it has healed, which may be long. The others can do without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quarantined_member_without_room_stops_nobody() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let victim = three.others(leader.id)[0];
    let dir = victim.home.path().to_owned();
    let options = SpaceOptions {
        member: victim.id.0,
        quota: None,
        data_dir: dir.clone(),
        wal_dir: dir,
        reserve: u64::MAX / 4,
        flush: 0,
    };
    let space = Space::new(victim.store.clone(), victim.wal.clone(), options);
    find(victim);
    space.ring(&victim.raft, &victim.proposer).await;
    put(&leader.proposer, "meanwhile".to_owned()).await;
    tokio::spawn(healer(victim).run());
    until("it heals", || !victim.raft.integrity().is_quarantined()).await;
    space.ring(&victim.raft, &victim.proposer).await;
    until("it says so", || leader.store.view().alarms().any(AlarmKind::NoSpace)).await;
}

/// What cannot be read where an entry is applied quarantines the member, and nobody else notices.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_that_apply_meets_is_healed() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let victim = three.others(leader.id)[0];
    put(&leader.proposer, "a".to_owned()).await;
    three.all_at(2).await;
    let mut batch = WriteBatch::default();
    batch.put(Table::Current, b"unreadable", b"?");
    victim.engine.write(&batch).unwrap();
    put(&leader.proposer, "unreadable".to_owned()).await;
    until("it is met", || victim.raft.integrity().is_quarantined()).await;
    assert_eq!(victim.raft.integrity().finding().unwrap().kind, Kind::Store);
    put(&leader.proposer, "b".to_owned()).await;
    heal(victim).await;
    three.all_at(4).await;
    assert_eq!(data(victim), data(leader));
}

/// A copy that the log does not reach back to is refused, and nothing has changed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_from_before_the_log_is_refused() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let victim = three.others(leader.id)[0];
    leader.store.checkpoint(&victim.stores.healing()).unwrap();
    let value = Bytes::from(vec![b'v'; 4 << 10]);
    let start = Instant::now();
    let mut n = 0;
    while victim.wal.state().purged.is_none_or(|at| at.index.0 < 60) {
        assert!(start.elapsed() < BOUND, "the log is not purged");
        n += 1;
        super::rig::put_value(&leader.proposer, format!("k-{n}"), value.clone()).await;
        if n % 100 == 0 {
            victim.raft.flush().await;
        }
    }
    find(victim);
    let refused = take_copy(victim).await.unwrap_err();
    assert!(refused.to_string().contains("the WAL starts at"), "{refused}");
    assert!(victim.raft.integrity().is_quarantined());
    heal(victim).await;
    until("it has all", || data(victim) == data(leader)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quarantined_member_does_not_lead() {
    let three = Three::start().await;
    let victim = three.leader(&three.ids()).await;
    puts(victim, "before", 3).await;
    find(victim);
    let others: Vec<_> = three.others(victim.id).iter().map(|node| node.id).collect();
    until("it hands over", || {
        three
            .others(victim.id)
            .iter()
            .all(|node| node.raft.status().leader.is_some_and(|leader| leader != victim.id))
    })
    .await;
    let leader = three.leader(&others).await;
    puts(leader, "meanwhile", 3).await;
    // Whoever comes to lead when it is told to take over, it is not this one.
    let _moved: bool = leader.raft.move_leader(victim.id).await.is_ok();
    let leader = three.leader(&others).await;
    assert_ne!(leader.id, victim.id, "it takes no lead");
    puts(leader, "later", 1).await;
    heal(victim).await;
    three.all_at(8).await;
    let start = Instant::now();
    loop {
        let leader = three.leader(&three.ids()).await;
        if leader.id == victim.id {
            break;
        }
        assert!(start.elapsed() < BOUND, "it may lead again");
        let _moved: bool = leader.raft.move_leader(victim.id).await.is_ok();
    }
}

/// Nobody else could win here, and still it does not stand: the others wait for whoever leads them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quarantined_member_does_not_stand_for_election() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let [victim, other] = three.others(leader.id)[..] else { panic!("two follow") };
    find(victim);
    three.net.withheld.lock().insert(other.id);
    put(&leader.proposer, "which the other has not".to_owned()).await;
    let asked = |node: &Node| three.net.votes_asked.lock().get(&node.id).copied().unwrap_or(0);
    let before = (asked(victim), asked(other));
    three.net.cut.lock().insert(leader.id);
    // Each time it asks both.
    until("somebody stands", || asked(victim) > before.0 || asked(other) >= before.1 + 6).await;
    assert_eq!(asked(victim), before.0, "it stands for election");
    three.net.withheld.lock().clear();
    three.net.cut.lock().clear();
    assert_ne!(three.leader(&three.ids()).await.id, victim.id);
}

/// One member does something else with the same entry than the others: it is found, it is the one
/// that is quarantined, and it heals.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_applies_something_else_than_most_is_found_by_the_digests() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let victim = three.others(leader.id)[0];
    put(&leader.proposer, "a".to_owned()).await;
    three.all_at(2).await;
    let mut record = victim.engine.snapshot().get(Table::Current, b"a").unwrap().unwrap().to_vec();
    *record.last_mut().unwrap() = b'w';
    let mut batch = WriteBatch::default();
    batch.put(Table::Current, b"a", &record);
    victim.engine.write(&batch).unwrap();
    for node in &three.nodes {
        tokio::spawn(comparer(node).run());
        tokio::spawn(healer(node).run());
    }
    let again = Put { key: "a".into(), ignore_value: true, ..Put::default() };
    let proposed = leader.proposer.propose(Command::Put(again), 100).await;
    proposed.unwrap().outcome.unwrap();
    until("it is found and heals", || {
        let counts = &victim.raft.integrity().counts;
        counts.heals.load(Ordering::Relaxed) == 1
    })
    .await;
    assert_eq!(victim.raft.integrity().counts.findings(Kind::Digest), 1);
    for node in three.others(victim.id) {
        assert_eq!(node.raft.integrity().counts.findings(Kind::Digest), 0, "{}", node.id);
    }
    until("it has all", || data(victim) == data(leader)).await;
}
