//! Members whose disks have no room for more log: Raft ends when a log refuses an entry, and they must
//! not. They go on in the two files that the log has, as it gives back what the store has flushed.

use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use keelson_store::command::{Command, Put};
use tokio::time::Instant;

use super::rig::{BOUND, ELECTION, HEARTBEAT, LIMITS, Node, Three, put, put_value};
use super::{keeps_waiting, until};
use crate::peer::Call;
use crate::raft::codec;
use crate::raft::proposer::{ProposeError, Proposer, ProposerLimits};
use crate::raft::transfer;
use crate::raft::types::{Batch, ProposalId};
use crate::raft::version::Agreement;
use crate::raft::wire::Taken;

/// A fifth of a log file.
const VALUE_BYTES: usize = 200 << 10;

/// Some more than two files take.
const VALUES: i64 = 12;

/// Has the disk take no more than it holds, once the log has its second file.
async fn fill(node: &Node) {
    let start = Instant::now();
    let is_spare = |path: &Path| path.extension().is_some_and(|kind| kind == "free");
    while !node.disk.paths().iter().any(|path| is_spare(path)) {
        assert!(start.elapsed() < BOUND, "no file is prepared: {:?}", node.disk.paths());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    node.disk.set_capacity(Some(0));
}

async fn put_more_than_fits(proposer: &Proposer) {
    for number in 0..VALUES {
        let value = Bytes::from(vec![7; VALUE_BYTES]);
        put_value(proposer, format!("key-{number}"), value).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_room_puts_off_what_is_proposed() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    fill(leader).await;
    put_more_than_fits(&leader.proposer).await;
    three.all_at(1 + VALUES).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_without_room_has_entries_sent_again() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    fill(three.others(leader.id)[0]).await;
    put_more_than_fits(&leader.proposer).await;
    three.all_at(1 + VALUES).await;
}

/// Whoever catches up is sent faster than a slow disk writes, and a full one is known late for one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_takes_no_more_than_it_has_prepared() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let slow = three.others(leader.id)[0];
    fill(slow).await;
    slow.stall.set(true);
    put_more_than_fits(&leader.proposer).await;
    let start = Instant::now();
    while slow.wal.state().last < leader.wal.state().last && !slow.wal.is_short() {
        assert!(start.elapsed() < BOUND, "it is sent nothing: {:?}", slow.wal.state());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    slow.stall.set(false);
    three.all_at(1 + VALUES).await;
}

/// Such a disk neither takes entries nor fails, and the log would keep for it what is on its way.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_room_waits_for_no_disk_that_stands_still() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let stuck = three.others(leader.id)[0];
    stuck.stall.set(true);
    fill(leader).await;
    let proposer = leader.proposer.clone();
    let put = tokio::spawn(async move { put_more_than_fits(&proposer).await }).await;
    stuck.stall.set(false);
    put.unwrap();
    three.all_at(1 + VALUES).await;
}

/// The next leader has room, and whoever forwarded it waits for the answer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_forwarded_waits_for_no_room_at_a_leader_that_was() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let from = three.others(leader.id)[0].id;
    let handler = three.net.handlers.lock().get(&leader.id).cloned().unwrap();
    let value = Bytes::from(vec![7; VALUE_BYTES]);
    let put = Command::Put(Put { key: "large".into(), value, ..Put::default() });
    let mut batch = BytesMut::new();
    codec::put_proposal_header(&mut batch, ProposalId { member: from, start: 1, number: 1 }, false);
    batch.extend_from_slice(&keelson_store::command::codec::encode(&[put]));
    let _turn = Arc::clone(&leader.raft.log.turns).lock_owned().await;
    let mut forwarded = handler.call(from, Call::Propose, batch.freeze());
    assert!(forwarded.as_mut().now_or_never().is_none(), "it waits for its turn");
    let start = Instant::now();
    while leader.raft.status().leader == Some(leader.id) {
        assert!(start.elapsed() < BOUND, "it keeps the lead");
        leader.raft.hand_over().await;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let answer = tokio::time::timeout(BOUND, forwarded).await.expect("it is answered").unwrap();
    assert_eq!(Taken::decode(answer), Ok(Taken::NotAppended));
}

/// Its client has been told, and may have written something else since.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_finds_no_room_in_time_is_not_begun_later() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let proposer = leader.raft.proposer(ProposerLimits { timeout: HEARTBEAT, ..LIMITS });
    let value = Bytes::from(vec![7; VALUE_BYTES]);
    let put = Put { key: "late".into(), value: value.clone(), ..Put::default() };
    let turn = Arc::clone(&leader.raft.log.turns).lock_owned().await;
    let answer = proposer.propose(Command::Put(put), VALUE_BYTES).await;
    assert_eq!(answer.unwrap_err(), ProposeError::Timeout);
    drop(turn);
    // This one needs a turn as well, behind whoever still waits for one.
    put_value(&leader.proposer, "next".to_owned(), value).await;
    three.all_at(2).await;
}

/// Whoever waits for something that only the former leader's log had would not be told.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lead_goes_when_all_that_is_in_the_log_is_committed() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    three.all_at(1).await;
    let (raft, log) = (&leader.raft.raft, &leader.raft.log);
    three.net.withheld.lock().extend(three.others(leader.id).iter().map(|node| node.id));
    let before = leader.raft.status().last_index;
    let proposer = leader.proposer.clone();
    let under_way = tokio::spawn(async move { put(&proposer, "under way".to_owned()).await });
    until("it is in this log", || leader.raft.status().last_index > before).await;
    let mut holding = pin!(log.hold_back(raft));
    until("batches are held back", || {
        assert!(holding.as_mut().now_or_never().is_none(), "no other member has it");
        log.gate.try_read().is_err()
    })
    .await;
    assert!(keeps_waiting(leader, holding.as_mut()).await, "no other member has it");
    three.net.withheld.lock().clear();
    let held_back = tokio::time::timeout(BOUND, holding).await.expect("it is committed");
    tokio::time::timeout(BOUND, under_way).await.expect("it is answered").unwrap();

    let batch = codec::encode_agreement(Agreement::Nothing);
    let mut invited = pin!(log.invite(raft, &batch));
    assert!(invited.as_mut().now_or_never().is_none(), "the next ones wait for the next leader");
    drop(held_back);
    assert!(tokio::time::timeout(BOUND, invited).await.expect("it goes on").is_some());
}

/// From the first moment until another one leads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_are_held_back_while_the_lead_is_handed_over() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let (raft, log) = (&leader.raft.raft, &leader.raft.log);
    let (leadership, to) = (&leader.raft.leadership, three.others(leader.id)[0].id);
    let mut moving = pin!(transfer::to(
        (raft, log),
        &*leader.raft.routes.transport,
        leadership,
        leader.id,
        to,
        ELECTION
    ));
    while moving.as_mut().now_or_never().is_none() {
        assert!(log.gate.try_read().is_err(), "the next ones would be in this log alone");
        tokio::task::yield_now().await;
    }
}

/// It has looked for room, and is kept back before it is handed over.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_batch_does_not_keep_the_lead_from_going() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let (raft, log) = (&leader.raft.raft, &leader.raft.log);
    let another = Arc::clone(&log.gate).read_owned().await;
    let mut holding = pin!(log.hold_back(raft));
    assert!(holding.as_mut().now_or_never().is_none(), "another one is being handed over");
    let large = Batch(Bytes::from(vec![0; VALUE_BYTES]));
    let mut invited = pin!(log.invite(raft, &large));
    until("it is its turn", || {
        assert!(invited.as_mut().now_or_never().is_none(), "it is kept back");
        log.turns.try_lock().is_err()
    })
    .await;
    drop(another);
    tokio::time::timeout(BOUND, holding).await.expect("the lead can go");
}

/// A follower may have been started with higher limits than the leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_batch_larger_than_a_segment_is_refused() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let follower = &three.others(leader.id)[0].raft;
    let sent = follower.call(leader.id, Call::Propose, vec![0; 1 << 20].into(), BOUND);
    let error = sent.await.unwrap_err().to_string();
    assert!(error.contains("exceeds the leader's WAL segment size"), "{error}");
}
