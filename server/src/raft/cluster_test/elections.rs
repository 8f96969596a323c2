//! A connected majority makes progress while a fault lasts, with the default election timeout.

use std::sync::Arc;
use std::time::Duration;

use keelson_store::command::{Command, Put};
use tokio::time::timeout;

use super::healing::{comparer, until};
use super::net::Net;
use super::rig::{BOUND, ELECTION, HEARTBEAT, Node, Three, node};
use crate::raft::{Change, MemberId, MoveError};

const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The server's request timeout with the default flags.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// A cluster whose first node is the leader.
async fn start(size: u64) -> Three {
    let net = Arc::new(Net { election_timeout: Some(ELECTION_TIMEOUT), ..Net::default() });
    let ids: Vec<_> = (1..=size).map(MemberId).collect();
    let mut nodes = Vec::new();
    for id in &ids {
        nodes.push(node(&net, *id, &ids, 7).await);
    }
    let mut cluster = Three { net, nodes };
    all_serve(&cluster.nodes).await;
    let leader = cluster.leader(&ids).await.id;
    cluster.nodes.sort_by_key(|node| node.id != leader);
    cluster
}

/// Waits until each node has completed a write and a linearizable read within the request timeout.
async fn all_serve(nodes: &[Node]) {
    let serves = async |node: &Node| {
        let put = Command::Put(Put { key: "key".into(), ..Put::default() });
        matches!(timeout(REQUEST_TIMEOUT, node.proposer.propose(put, 100)).await, Ok(Ok(_)))
            // The second read, at least, overlaps no replication of that write.
            && node.raft.barrier(REQUEST_TIMEOUT).pass().await.is_ok()
            && node.raft.barrier(REQUEST_TIMEOUT).pass().await.is_ok()
    };
    // One node at a time: the acknowledgement of another write would confirm a read without a heartbeat.
    let all = async {
        for node in nodes {
            while !serves(node).await {
                tokio::time::sleep(HEARTBEAT).await;
            }
        }
    };
    timeout(BOUND, all).await.expect("the majority makes progress");
}

/// Blocks the calls for which `blocked(caller, callee)` holds, by position in `nodes`.
fn block(cluster: &Three, blocked: impl Fn(usize, usize) -> bool) {
    let ids = cluster.ids();
    let pairs = (0..ids.len()).flat_map(|from| (0..ids.len()).map(move |to| (from, to)));
    let pairs = pairs.filter(|(from, to)| blocked(*from, *to));
    *cluster.net.blocked.lock() = pairs.map(|(from, to)| (ids[from], ids[to])).collect();
}

#[tokio::test]
async fn a_leader_with_slow_links_does_not_stop_the_cluster() {
    let cluster = start(3).await;
    for millis in [400, 700, 1500] {
        cluster.net.round_trips.lock().insert(cluster.nodes[0].id, Duration::from_millis(millis));
        all_serve(&cluster.nodes[1..]).await;
    }
}

/// Progress alone could also come from one election after another.
#[tokio::test]
async fn a_round_trip_below_the_election_timeout_costs_no_election() {
    let cluster = Three::start().await;
    let leader = &cluster.leader(&cluster.ids()).await.raft;
    let term = leader.status().term;
    cluster.net.round_trips.lock().insert(leader.member_id(), ELECTION * 4 / 10);
    for _ in 0..4 {
        assert_eq!(leader.confirm_lead().await, Some(term));
    }
}

#[tokio::test]
async fn a_leader_is_elected_over_slow_links() {
    let cluster = start(3).await;
    let slow = cluster.ids().into_iter().map(|id| (id, Duration::from_millis(400)));
    cluster.net.round_trips.lock().extend(slow);
    cluster.net.cut.lock().insert(cluster.nodes[0].id);
    all_serve(&cluster.nodes[1..]).await;
}

#[tokio::test]
async fn a_leader_is_elected_on_slow_disks() {
    for (size, millis) in [(3, 350), (5, 350), (3, 1200)] {
        let cluster = start(size).await;
        for node in &cluster.nodes {
            *node.stall.delay.lock() = Duration::from_millis(millis);
        }
        cluster.net.cut.lock().insert(cluster.nodes[0].id);
        all_serve(&cluster.nodes[1..]).await;
    }
}

/// The leader still reaches the only member that can form a majority.
#[tokio::test]
async fn a_leader_without_a_quorum_does_not_keep_its_follower_from_campaigning() {
    let cluster = start(5).await;
    block(&cluster, |from, to| from != 1 && to != 1);
    all_serve(&cluster.nodes).await;
}

#[tokio::test]
async fn a_leader_that_is_connected_in_one_direction_is_replaced() {
    for (size, outgoing) in [(3, true), (3, false), (5, true), (5, false)] {
        let cluster = start(size).await;
        // As in the server: a follower without clients calls the leader only to compare digests.
        for node in &cluster.nodes {
            tokio::spawn(comparer(node).run());
        }
        block(&cluster, |from, to| if outgoing { from == 0 } else { to == 0 });
        all_serve(&cluster.nodes[1..]).await;
    }
}

#[tokio::test]
async fn a_follower_that_cannot_reach_the_leader_does_not_depose_it() {
    let mut cluster = Three::start().await;
    let leader = cluster.leader(&cluster.ids()).await.id;
    cluster.nodes.sort_by_key(|node| node.id != leader);
    // The follower's log must be able to win: no entry is written after this.
    for node in &cluster.nodes {
        node.raft.publish("n", &[]).await.unwrap();
    }
    until("a version", || cluster.nodes[2].raft.agreed().version.is_some()).await;
    let term = cluster.nodes[0].raft.status().term;
    cluster.net.votes_asked.lock().clear();
    block(&cluster, |from, to| from != 1 && to != 1);
    until("two campaigns", || cluster.net.votes_asked.lock().values().sum::<usize>() >= 4).await;
    block(&cluster, |_, _| false);
    all_serve(&cluster.nodes).await;
    assert!(cluster.nodes.iter().all(|node| node.raft.status().term == term));
}

/// The member with the longer log has the lower term, and needs the other's vote.
#[tokio::test]
async fn a_voter_with_a_higher_term_and_a_shorter_log_does_not_block_elections() {
    let cluster = start(3).await;
    block(&cluster, |from, to| from == 2 || to == 2);
    all_serve(&cluster.nodes[..2]).await;
    let ahead = &cluster.nodes[2].raft;
    let term = ahead.status().term;
    for _ in 0..20 {
        ahead.raft.trigger().elect(false).await.unwrap();
    }
    until("its term rises", || ahead.status().term >= term + 20).await;
    block(&cluster, |from, to| from == 0 || to == 0);
    all_serve(&cluster.nodes[1..]).await;
}

#[tokio::test]
async fn a_transfer_to_an_unreachable_member_fails_and_keeps_the_leader() {
    let cluster = Three::start().await;
    let leader = cluster.leader(&cluster.ids()).await;
    let (dead, term) = (cluster.others(leader.id)[0].id, leader.raft.status().term);
    cluster.net.cut.lock().insert(dead);
    assert_eq!(leader.raft.move_leader(dead).await, Err(MoveError::Timeout));
    all_serve(std::slice::from_ref(leader)).await;
    assert_eq!(leader.raft.status().term, term);
}

/// Only the leader and the wiped member had the last write.
#[tokio::test]
async fn the_vote_of_a_wiped_member_does_not_count() {
    let mut cluster = start(3).await;
    let ids = cluster.ids();
    for node in &cluster.nodes {
        node.raft.publish("n", &[]).await.unwrap();
    }
    all_serve(&cluster.nodes).await;
    block(&cluster, |from, to| from == 2 || to == 2);
    all_serve(&cluster.nodes[..2]).await;
    block(&cluster, |_, _| true);
    cluster.nodes[1].raft.shutdown().await;
    cluster.nodes[1] = node(&cluster.net, ids[1], &ids, 7).await;
    block(&cluster, |from, to| from == 0 || to == 0);
    let stale = &cluster.nodes[2].raft;
    let last = stale.status().last_index;
    cluster.net.votes_asked.lock().clear();
    // Without a pre-vote first, then by the timer.
    stale.raft.trigger().elect(false).await.unwrap();
    until("three campaigns", || {
        assert_eq!(stale.status().last_index, last, "the stale member was elected");
        cluster.net.votes_asked.lock().get(&ids[2]) >= Some(&6)
    })
    .await;
}

/// A learner never campaigns, so no pre-vote tells it.
#[tokio::test]
async fn a_removed_learner_finds_out_by_itself() {
    let cluster = start(1).await;
    let (leader, id) = (&cluster.nodes[0].raft, MemberId(2));
    leader.publish("n", &[]).await.unwrap();
    let learner = node(&cluster.net, id, &[], 7).await;
    let peer_urls = vec!["http://learner:1".to_owned()];
    leader.change(Change::Add { id, learner: true, peer_urls }).await.unwrap();
    timeout(BOUND, learner.raft.recovered()).await.unwrap().unwrap();
    cluster.net.blocked.lock().insert((leader.member_id(), id));
    leader.change(Change::Remove(id)).await.unwrap();
    timeout(BOUND, learner.raft.expelled()).await.expect("it learns of its removal");
}
