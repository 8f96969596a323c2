//! Three members in one process, and what becomes of messages, disks and leaders.

mod elections;
mod feature_levels;
mod healing;
mod joining;
mod leases;
mod net;
mod rig;
mod room;
mod snapshots;
mod stall;
mod tokens;

use std::path::Path;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::join_all;
use keelson_store::command::{Command, Put};
use keelson_store::response::Response;
use keelson_store::types::Revision;
use keelson_wal::disk::{Fault, FaultyDisk};
use keelson_wal::{EntryId, Wal};
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use openraft::{ChangeMembers, EntryPayload, RaftLogReader};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::barrier::BarrierError;
use super::change::Change;
use super::change_wire;
use super::codec;
use super::handle::MoveError;
use super::log_room::UNAPPLIED_ENTRIES_MAX;
use super::log_store::{LogStore, waited};
use super::proposer::{ProposeError, ProposerLimits};
use super::read_index::{Miss, confirm};
use super::types::{ClusterId, Member, MemberId, ProposalId, Vote};
use super::version::{Agreed, Agreement, UNDECIDED_MAX, Version};
use super::wire::{self, ReadId};
use crate::node::{POOL_THREADS_MAX, for_client, runtime};
use crate::peer::{Call, Envelope, Refusal};
use healing::until;
use net::Net;
use rig::{
    BOUND, CLUSTER, ELECTION, HEARTBEAT, LIMITS, Node, REQUEST, Three, node, put, put_value,
};
use stall::{Stall, StallDisk};

/// What was forwarded is answered by its own entry, whatever becomes of the leader's word.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_that_gets_lost_costs_nothing() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await.id;
    let follower = three.others(leader)[0];
    three.net.answers_to_lose.store(50, Ordering::SeqCst);
    for n in 0..50 {
        put(&follower.proposer, format!("key-{n}")).await;
        assert_eq!(follower.store.view().revision(), Revision(n + 2), "it reads what it wrote");
    }
    assert_eq!(three.net.answers_to_lose.load(Ordering::SeqCst), 0, "all of them were lost");
    three.all_at(51).await;
}

/// Everybody writes while the lead goes round: nothing fails, nothing is applied twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_follow_the_leader() {
    let three = Three::start().await;
    let done = Arc::new(AtomicUsize::new(0));
    let moved = Arc::new(AtomicUsize::new(0));
    let mut writers = Vec::new();
    for (number, node) in three.nodes.iter().enumerate() {
        for writer in 0..4 {
            let (proposer, done, moved) =
                (node.proposer.clone(), Arc::clone(&done), Arc::clone(&moved));
            writers.push(tokio::spawn(async move {
                for n in 0.. {
                    if moved.load(Ordering::SeqCst) >= MOVES {
                        return;
                    }
                    put(&proposer, format!("{number}-{writer}-{n}")).await;
                    done.fetch_add(1, Ordering::SeqCst);
                }
            }));
        }
    }
    while moved.load(Ordering::SeqCst) < MOVES {
        let before = done.load(Ordering::SeqCst);
        until("they write", || done.load(Ordering::SeqCst) >= before + 10).await;
        let leader = three.leader(&three.ids()).await;
        let start = Instant::now();
        while three.leader(&three.ids()).await.id == leader.id {
            assert!(start.elapsed() < BOUND, "it keeps the lead");
            leader.raft.hand_over().await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        moved.fetch_add(1, Ordering::SeqCst);
    }
    for writer in writers {
        tokio::time::timeout(BOUND, writer).await.expect("it ends").unwrap();
    }
    let done = done.load(Ordering::SeqCst);
    three.all_at(1 + i64::try_from(done).unwrap()).await;
}

/// How often the lead goes round.
const MOVES: usize = 8;

/// It notices that nobody answers, and does not disturb the others when it is back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_steps_back() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    three.net.cut.lock().insert(leader.id);
    let others: Vec<_> = three.others(leader.id).iter().map(|node| node.id).collect();
    let start = Instant::now();
    let next = loop {
        let next = three.leader(&others).await;
        if next.id != leader.id {
            break next;
        }
        assert!(start.elapsed() < BOUND, "it keeps the lead");
        tokio::time::sleep(HEARTBEAT).await;
    };
    // By now no quorum can answer it: this one waits, and is refused at the door until it is back.
    let proposer = leader.proposer.clone();
    let waiting = tokio::spawn(async move { put(&proposer, "cut off".to_owned()).await });
    put(&next.proposer, "meanwhile".to_owned()).await;
    while leader.raft.status().leader.is_some() {
        assert!(start.elapsed() < BOUND, "it does not notice");
        tokio::time::sleep(HEARTBEAT).await;
    }
    // Raft itself still thinks that it leads: only a quorum could tell it.
    assert_eq!(confirm(&leader.raft.raft).await, Err(Miss::Again), "no read may lie so far back");
    assert!(!waiting.is_finished());
    let term = next.raft.status().term;
    three.net.cut.lock().clear();
    let back = three.leader(&three.ids()).await;
    assert_eq!((back.id, back.raft.status().term), (next.id, term));
    tokio::time::timeout(BOUND, waiting).await.expect("it goes on").unwrap();
    three.all_at(3).await;
}

/// It knows the leader and the index, but not yet what stands there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_reads_when_it_has_what_was_committed() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let follower = three.others(leader.id)[0];
    three.net.withheld.lock().insert(follower.id);
    put(&leader.proposer, "a".to_owned()).await;
    let barrier = follower.raft.barrier(REQUEST);
    let reading = tokio::spawn(async move { barrier.pass().await });
    let others = leader.raft.barrier(REQUEST);
    for _ in 0..10 {
        others.pass().await.unwrap();
        tokio::time::sleep(HEARTBEAT).await;
    }
    assert_eq!(follower.store.view().revision(), Revision(1), "nothing has come");
    assert!(!reading.is_finished(), "it would read what was");
    three.net.withheld.lock().clear();
    tokio::time::timeout(BOUND, reading).await.expect("it goes on").unwrap().unwrap();
    assert_eq!(follower.store.view().revision(), Revision(2));
}

/// Reads that are overdue one after the other break off no round that others wait for.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_was_cut_off_reads_again_however_many_have_waited() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await.id;
    let follower = three.others(leader)[0];
    let barrier = follower.raft.barrier(Duration::from_millis(300));
    let arriving = barrier.clone();
    let arrivals = tokio::spawn(async move {
        let mut readers = JoinSet::new();
        let mut next = tokio::time::interval(Duration::from_millis(1));
        loop {
            next.tick().await;
            let barrier = arriving.clone();
            readers.spawn(async move { barrier.pass().await });
            while readers.try_join_next().is_some() {}
        }
    });
    three.net.cut.lock().insert(follower.id);
    let start = Instant::now();
    while barrier.pass().await != Err(BarrierError::Timeout) {
        assert!(start.elapsed() < BOUND, "it is cut off");
    }
    three.net.cut.lock().clear();
    while let Err(error) = barrier.pass().await {
        assert!(start.elapsed() < BOUND, "it is back, and no read passes: {error}");
    }
    arrivals.abort();
}

/// Members far apart, or one that is short of processor time: followers hear their leader all the same,
/// so there would be no other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_heartbeat_may_be_answered_after_the_next_is_due() {
    let three = Three::start().await;
    *three.net.heartbeats_take.lock() = 2 * HEARTBEAT;
    let leader = three.leader(&three.ids()).await;
    leader.raft.barrier(REQUEST).pass().await.expect("a quorum says that it leads");
    put(&leader.proposer, "far".to_owned()).await;
}

/// It cannot know of another one, and says so.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_forgets_a_leader_that_is_silent() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await.id;
    let others = three.others(leader);
    let (left, lost) = (others[0], others[1]);
    three.net.cut.lock().extend([leader, lost.id]);
    let start = Instant::now();
    while left.raft.status().leader.is_some() {
        assert!(start.elapsed() < BOUND, "it names {:?}", left.raft.status().leader);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    three.net.cut.lock().clear();
    put(&left.proposer, "back".to_owned()).await;
    three.all_at(2).await;
}

/// What clients have asked for leaves threads to the node.
#[test]
fn long_batches_and_flushes_find_a_thread_however_many_read() {
    let runtime = runtime("test").unwrap();
    let (holds, held): (Vec<_>, Vec<_>) =
        (0..2 * POOL_THREADS_MAX).map(|_| mpsc::channel()).unzip();
    runtime.block_on(async {
        let own = MemberId(1);
        let node = node(&Arc::default(), own, &[own], 7).await;
        tokio::time::timeout(BOUND, node.raft.recovered()).await.expect("it leads").unwrap();
        let reads =
            held.into_iter().map(|held: mpsc::Receiver<()>| for_client(move || held.recv()));
        let mut reads = pin!(join_all(reads));
        assert!(reads.as_mut().now_or_never().is_none(), "they wait to be let go");
        let written = async {
            put_value(&node.proposer, "long".to_owned(), vec![b'v'; 200 << 10].into()).await;
            node.raft.flush().await;
        };
        tokio::time::timeout(BOUND, written).await.expect("there is a thread");
        drop(holds);
        reads.await;
    });
}

/// Who does not belong here is told why.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_and_misled_members_are_refused() {
    let three = Three::start().await;
    let (from, to) = (MemberId(2), MemberId(1));
    let handler = three.net.handlers.lock().get(&to).cloned().unwrap();
    let ours = Envelope { cluster: CLUSTER, from, to };
    let why = |envelope| handler.admit(&envelope).map_err(|refused| refused.why);
    assert_eq!(why(ours), Ok(()));
    let foreign = Envelope { cluster: ClusterId(9), ..ours };
    assert_eq!(why(foreign), Err(Refusal::ForeignCluster));
    assert_eq!(why(Envelope { to: MemberId(3), ..ours }), Err(Refusal::WrongTarget));
    let mut asked = Vec::new();
    let calls = [
        Call::Propose,
        Call::ReadIndex,
        Call::Vote,
        Call::PreVote,
        Call::Reconfigure,
        Call::Lease,
        Call::Integrity,
    ];
    for call in calls {
        asked.push((call, handler.call(MemberId(9), call, nonsense(call)).await));
    }
    for (call, answer) in asked {
        assert_eq!(answer.unwrap_err().why, Refusal::Unknown, "{call:?} of a stranger");
    }
    let calls = [Call::Heartbeat, Call::Vote, Call::Propose, Call::Reconfigure, Call::ReadIndex];
    for call in calls.into_iter().chain([Call::Lease, Call::Integrity]) {
        let answer = handler.call(from, call, Bytes::from_static(b"\xff")).await;
        assert_eq!(answer.unwrap_err().why, Refusal::Malformed, "{call:?}");
    }
    let foreign_proposal = handler.call(from, Call::Propose, nonsense(Call::Propose)).await;
    assert_eq!(foreign_proposal.unwrap_err().why, Refusal::Malformed, "of another proposer");
}

/// Raft would keep it, and there could be no election any more.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_term_that_leaves_no_next_one_is_refused() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await.id;
    let follower = three.others(leader)[0];
    let handler = three.net.handlers.lock().get(&follower.id).cloned().unwrap();
    let vote = Vote::new_committed(u64::MAX, leader);
    let candidate = wire::encode_vote_request(&VoteRequest::new(vote, None));
    let (prev_log_id, leader_commit, entries) = (None, None, Vec::new());
    let append = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit };
    let heartbeat = wire::say_forsaken(&wire::encode_append(append), false);
    let calls =
        [(Call::Vote, candidate.clone()), (Call::PreVote, candidate), (Call::Heartbeat, heartbeat)];
    for (call, body) in calls {
        let answer = handler.call(leader, call, body).await;
        assert_eq!(answer.unwrap_err().why, Refusal::Malformed, "{call:?}");
    }
    put(&follower.proposer, "on".to_owned()).await;
    assert!(follower.raft.status().term < u64::MAX);
}

/// Whoever is alone by its log is told nothing by members that it does not know, be it that they
/// lead others: it has not heard of their removal only because it has not applied it yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_is_alone_takes_nothing_from_strangers() {
    let net = Arc::<Net>::default();
    let (own, other) = (MemberId(1), MemberId(2));
    let node = node(&net, own, &[own], 7).await;
    tokio::time::timeout(BOUND, node.raft.recovered()).await.expect("it leads").unwrap();
    let handler = net.handlers.lock().get(&own).cloned().unwrap();
    let envelope = Envelope { cluster: CLUSTER, from: other, to: own };
    let why = || handler.admit(&envelope).map_err(|refused| refused.why);
    assert_eq!(why(), Err(Refusal::Unknown));
    node.raft.publish("n", &[]).await.unwrap();
    let peer_urls = vec!["http://h:1".to_owned()];
    node.raft.change(Change::Add { id: other, learner: true, peer_urls }).await.unwrap();
    assert_eq!(why(), Ok(()));
    node.raft.change(Change::Remove(other)).await.unwrap();
    assert_eq!(why(), Err(Refusal::Removed));
}

/// What reads well and comes from nobody.
fn nonsense(call: Call) -> Bytes {
    let vote = VoteRequest::new(Vote::new(99, MemberId(9)), None);
    match call {
        Call::Propose => {
            let mut batch = BytesMut::new();
            let id = ProposalId { member: MemberId(9), start: 1, number: 1 };
            codec::put_proposal_header(&mut batch, id, false);
            batch.extend_from_slice(&keelson_store::command::codec::encode(&[]));
            batch.freeze()
        }
        Call::ReadIndex => wire::encode_read(ReadId { start: 1, number: 1 }),
        Call::Vote | Call::PreVote => wire::encode_vote_request(&vote),
        Call::Reconfigure => change_wire::encode_change(&Change::Remove(MemberId(1)), false),
        Call::Lease => Bytes::from_static(&[1]),
        Call::Integrity => Bytes::from_static(&[1, 4]),
        Call::Heartbeat | Call::TransferLeader => Bytes::new(),
    }
}

/// The cluster has the version of its oldest server, and rises with it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_agree_on_the_lowest_of_their_versions() {
    let start = Instant::now();
    let three = Three::start_with([7, 6, 7]).await;
    let publish = async |node: &Node, minor| {
        let version = Version::new(3, minor, 1);
        let (name, client_urls) = (format!("{}", node.id), vec![]);
        node.raft
            .change(Change::Publish { id: node.id, name, client_urls, version })
            .await
            .unwrap();
    };
    let agreed = async |version, downgrade| {
        let wanted = Agreed { version: Some(version), downgrade };
        let start = Instant::now();
        for node in &three.nodes {
            while node.raft.agreed() != wanted {
                let told = node.raft.agreed();
                assert!(start.elapsed() < BOUND, "{told:?}, not {wanted:?}");
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    };
    let [six, seven] = [6, 7].map(|minor| Version::new(3, minor, 0));
    for node in &three.nodes[..2] {
        node.raft.publish("n", &[]).await.unwrap();
    }
    let early = three.nodes[0].raft.agreed().version;
    // It is waited for, though not for ever.
    let lowest = (start.elapsed() >= UNDECIDED_MAX).then_some(Version::new(3, 0, 0));
    assert!(early.is_none() || early == lowest, "{early:?}: one has not said what it is");
    three.nodes[2].raft.publish("n", &[]).await.unwrap();
    agreed(six, None).await;
    publish(&three.nodes[1], 7).await;
    agreed(seven, None).await;
    // Down again only as it was told to, once all are; then it is over.
    for node in &three.nodes {
        publish(node, 6).await;
    }
    put(&three.nodes[0].proposer, "later".to_owned()).await;
    agreed(seven, None).await;
    three.nodes[1].raft.change(Change::Downgrade(Some(six))).await.unwrap();
    agreed(six, None).await;
}

/// Who must know what has become of a command hears of it when it is applied too late.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_applied_after_its_deadline_is_told_still() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let stall = |stalled| {
        three.others(leader.id).into_iter().for_each(|follower| follower.stall.set(stalled));
    };
    let impatient = ProposerLimits { timeout: ELECTION, ..LIMITS };
    let proposer = leader.raft.proposer(impatient);
    let put = Command::Put(Put { key: "a".into(), ..Put::default() });
    let (late, told) = oneshot::channel();
    stall(true);
    let answer = proposer.propose_and_hear(put.clone(), 100, late).await;
    assert_eq!(answer.unwrap_err(), ProposeError::Timeout);
    assert_eq!(proposer.queue().load().commands, 0, "nobody waits for it");
    stall(false);
    let outcome = tokio::time::timeout(BOUND, told).await.expect("it is applied").unwrap();
    let Ok(Response::Put(response)) = outcome else { panic!("{outcome:?}") };
    assert_eq!(response.revision, Revision(2));
    // Who is answered in time is told once.
    let (late, told) = oneshot::channel();
    leader.proposer.propose_and_hear(put, 100, late).await.unwrap().outcome.unwrap();
    assert!(told.await.is_err());
}

/// However long there is no leader, and however many have given up before.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_waits_for_a_leader_is_told_that_it_takes_too_long() {
    let ids = [1, 2, 3].map(MemberId);
    let alone = node(&Arc::default(), ids[0], &ids, 7).await;
    let proposer = alone.raft.proposer(ProposerLimits { timeout: HEARTBEAT, ..LIMITS });
    for _ in 0..3 {
        let put = Command::Put(Put { key: "a".into(), ..Put::default() });
        let answer = tokio::time::timeout(BOUND, proposer.propose(put, 100)).await;
        assert_eq!(answer.expect("it is answered").unwrap_err(), ProposeError::Timeout);
    }
}

/// A stop waits for no answers of a member that will give none.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_is_removed_or_has_failed_takes_no_part() {
    let three = Three::start().await;
    for node in &three.nodes {
        node.raft.publish("n", &[]).await.unwrap();
        assert!(node.raft.takes_part());
    }
    let leader = three.leader(&three.ids()).await;
    let gone = three.others(leader.id)[0];
    leader.raft.change(Change::Remove(gone.id)).await.unwrap();
    tokio::time::timeout(BOUND, gone.raft.expelled()).await.expect("it hears of it");
    assert!(!gone.raft.takes_part() && leader.raft.takes_part());
    leader.disk.plan(None, 1, Fault::PowerOff);
    let (proposer, put) = (leader.proposer.clone(), Put { key: "a".into(), ..Put::default() });
    tokio::spawn(async move { proposer.propose(Command::Put(put), 100).await });
    tokio::time::timeout(BOUND, leader.raft.stopped()).await.expect("its log has failed");
    assert!(!leader.raft.takes_part());
}

/// Raft would wait for it to lead, and take no writes meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lead_goes_to_nobody_who_is_being_removed() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let gone = three.others(leader.id)[0].id;
    let changing = leader.raft.reconfigurer.busy.lock().await;
    let mut moving = pin!(leader.raft.move_leader(gone));
    assert!(moving.as_mut().now_or_never().is_none(), "it waits for the change");
    let removal: ChangeMembers<_, Member> = ChangeMembers::RemoveVoters([gone].into());
    leader.raft.raft.change_membership(removal, false).await.unwrap();
    drop(changing);
    assert_eq!(moving.await, Err(MoveError::BadTransferee));
}

/// The lead goes to a member whose disk answers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_stands_still_gives_the_lead_away() {
    let three = Three::start().await;
    let stuck = three.leader(&three.ids()).await;
    stuck.stall.set(true);
    // The followers commit it without the leader's disk, so that nobody would notice.
    put(&stuck.proposer, "a".to_owned()).await;
    let others: Vec<_> = three.others(stuck.id).iter().map(|node| node.id).collect();
    let start = Instant::now();
    let next = loop {
        let next = three.leader(&others).await;
        if next.id != stuck.id {
            break next;
        }
        assert!(start.elapsed() < BOUND, "it keeps the lead");
        tokio::time::sleep(HEARTBEAT).await;
    };
    put(&next.proposer, "b".to_owned()).await;
    stuck.stall.set(false);
    three.all_at(3).await;
}

/// Followers whose disks stand still hold up writes, but neither the lead nor reads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_do_not_wait_for_disks() {
    let three = Three::start().await;
    let leader = three.leader(&three.ids()).await;
    let term = leader.raft.status().term;
    for follower in three.others(leader.id) {
        follower.stall.set(true);
    }
    let proposer = leader.proposer.clone();
    let waiting = tokio::spawn(async move { put(&proposer, "a".to_owned()).await });
    let barrier = leader.raft.barrier(REQUEST);
    let start = Instant::now();
    let mut reads = 0;
    // Each read fails by itself if it has to wait for a disk.
    while reads <= 10 || start.elapsed() < 2 * ELECTION {
        barrier.pass().await.unwrap();
        reads += 1;
        tokio::time::sleep(HEARTBEAT).await;
    }
    assert!(!waiting.is_finished(), "a quorum of disks stands still");
    let status = leader.raft.status();
    assert_eq!((status.leader, status.term), (Some(leader.id), term));
    for follower in three.others(leader.id) {
        follower.stall.set(false);
    }
    tokio::time::timeout(BOUND, waiting).await.expect("it goes on").unwrap();
    three.all_at(2).await;
}

/// On one that does not answer that may take as long.
#[tokio::test]
async fn a_look_at_the_disks_holds_up_nobody() {
    let own = MemberId(1);
    let node = node(&Arc::default(), own, &[own], 7).await;
    tokio::time::timeout(BOUND, node.raft.recovered()).await.expect("it leads").unwrap();
    node.look.set(true);
    until("somebody looks", || node.look.pending() > Duration::ZERO).await;
    put(&node.proposer, "meanwhile".to_owned()).await;
    assert!(node.look.pending() > Duration::ZERO);
    node.look.set(false);
}

/// What a member that was away has missed is in memory no more.
#[tokio::test]
async fn old_entries_are_read_by_another_thread() {
    let stall = Arc::<Stall>::default();
    let disk = Arc::new(StallDisk(FaultyDisk::new(1), Arc::clone(&stall)));
    let options =
        keelson_wal::Options { segment_bytes: 1 << 20, ring_bytes: 0, ..Default::default() };
    let (wal, _) = Wal::open(disk, Path::new("/wal"), options).unwrap();
    let payload = codec::encode_payload(EntryPayload::Blank);
    let entry = |index| keelson_wal::Entry { id: EntryId::new(1, index), payload: payload.clone() };
    let (done, written) = waited();
    wal.append((1..6).map(entry).collect(), done).unwrap();
    written.await.unwrap().unwrap();
    let mut log = LogStore::new(wal, Arc::default());
    stall.set(true);
    let mut reading = pin!(log.limited_get_log_entries(1, 6));
    assert!(reading.as_mut().now_or_never().is_none(), "the disk does not answer");
    stall.set(false);
    assert_eq!(reading.await.unwrap().len(), 5);
}

/// Whether something has to wait for more than what Raft answers at once.
async fn keeps_waiting<F: Future>(node: &Node, mut waiting: Pin<&mut F>) -> bool {
    for _ in 0..3 {
        if waiting.as_mut().now_or_never().is_some() {
            return false;
        }
        // Raft does one thing after the other.
        node.raft.raft.with_raft_state(|_| ()).await.unwrap();
    }
    waiting.now_or_never().is_none()
}

/// The deletion of many keys takes minutes, and what is written meanwhile is committed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raft_goes_on_however_much_waits_to_be_applied() {
    // More than openraft has room for by default.
    const ENTRIES: usize = 1100;
    let own = MemberId(1);
    let node = node(&Arc::default(), own, &[own], 7).await;
    tokio::time::timeout(BOUND, node.raft.recovered()).await.expect("it leads").unwrap();
    let raft = node.raft.raft.clone();
    let ((begin, begun), (end, ended)) = (oneshot::channel(), oneshot::channel::<()>());
    let long = tokio::spawn(async move {
        let busy = async move {
            begin.send(()).unwrap();
            ended.await.unwrap();
        };
        raft.with_state_machine(|_| Box::pin(busy)).await
    });
    begun.await.unwrap();
    for _ in 0..ENTRIES {
        let before = node.raft.status().committed_index;
        let sign = codec::encode_agreement(Agreement::Nothing);
        node.raft.raft.client_write_ff(sign, None).await.unwrap();
        let committed = async {
            while node.raft.status().committed_index == before {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(BOUND, committed).await.expect("it is committed");
    }
    // What clients write from here on would only fill the disk.
    for _ in 0..UNAPPLIED_ENTRIES_MAX {
        let sign = codec::encode_agreement(Agreement::Nothing);
        node.raft.raft.client_write_ff(sign, None).await.unwrap();
    }
    let unapplied = || node.raft.status().last_index - node.raft.status().applied_index;
    until("they are in the log", || unapplied() > UNAPPLIED_ENTRIES_MAX).await;
    let batch = codec::encode_agreement(Agreement::Nothing);
    let mut invited = pin!(node.raft.log.invite(&node.raft.raft, &batch));
    assert!(keeps_waiting(&node, invited.as_mut()).await);
    end.send(()).unwrap();
    long.await.unwrap().unwrap();
    assert!(tokio::time::timeout(BOUND, invited).await.expect("it goes on").is_some());
    put(&node.proposer, "later".to_owned()).await;
}
