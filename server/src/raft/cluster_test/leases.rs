//! Leases among three members, each with a clock of its own that the tests move.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use keelson_store::auth::AuthChange;
use keelson_store::command::{AuthCommand, Command, Expiry, LeaseGrant, LeaseRevoke, Put};
use keelson_store::response::Rejection;
use keelson_store::types::{LeaseId, LogIndex, Term};
use tokio::time::Instant;

use super::net::Net;
use super::rig::{BOUND, GRACE, HEARTBEAT, Node, REQUEST, Three, node, node_telling};
use super::stall::Stall;
use crate::lease::TimeLeft;
use crate::raft::auth_desk::AuthDesk;
use crate::raft::types::MemberId;

const ID: LeaseId = LeaseId(7);

impl Node {
    fn pass(&self, seconds: u64) {
        self.clock.fetch_add(seconds * 1000, Ordering::SeqCst);
    }

    async fn run(&self, command: Command) {
        let proposed = self.proposer.propose(command, 30).await.expect("it is answered");
        proposed.outcome.expect("it is carried out");
    }

    /// Grants a lease and hangs a key on it.
    async fn grant(&self, id: i64, ttl: i64) {
        let id = LeaseId(id);
        self.run(Command::LeaseGrant(LeaseGrant { id, ttl })).await;
        let key = format!("key-{}", id.0).into();
        self.run(Command::Put(Put { key, lease: id, ..Put::default() })).await;
    }

    async fn renew(&self, id: LeaseId) -> Option<i64> {
        let told = self.lessor.ask(&[id], true).await.remove(0).expect("the leader answers");
        told.map(|left| left.granted)
    }

    async fn left(&self, id: LeaseId) -> Option<TimeLeft> {
        self.lessor.ask(&[id], false).await.remove(0).expect("the leader answers")
    }

    fn has_key(&self, id: i64) -> bool {
        self.store.view().get(format!("key-{id}").as_bytes()).unwrap().is_some()
    }
}

/// Waits for what comes with time that nobody need count.
async fn until(what: &str, mut done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !done() {
        assert!(start.elapsed() < BOUND, "{what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The leader, once it keeps the time of leases: to those that it only learns of it gives some on top.
async fn keeper(three: &Three) -> &Node {
    let leader = three.leader(&three.ids()).await;
    until("it keeps their time", || leader.lessor.load().is_some()).await;
    leader
}

async fn another_leader(three: &Three, than: MemberId) -> &Node {
    let others: Vec<_> = three.others(than).iter().map(|node| node.id).collect();
    let start = Instant::now();
    loop {
        let leader = three.leader(&others).await;
        if leader.id != than {
            return leader;
        }
        assert!(start.elapsed() < BOUND, "it keeps the lead");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_member_keeps_a_lease_alive_and_time_alone_ends_it() {
    let three = Three::start().await;
    let leader = keeper(&three).await;
    for (number, node) in three.nodes.iter().enumerate() {
        node.grant(i64::try_from(number).unwrap() + 1, 60).await;
    }
    for round in 0..5 {
        leader.pass(50);
        for node in &three.nodes {
            for id in [1, 2, 3].map(LeaseId) {
                assert_eq!(node.renew(id).await, Some(60), "round {round}");
                let left = TimeLeft { millis: 60_000, granted: 60 };
                assert_eq!(node.left(id).await, Some(left));
            }
            assert_eq!(node.renew(LeaseId(99)).await, None);
            assert_eq!(node.left(LeaseId(99)).await, None);
        }
        // Others' clocks are of no matter.
        three.others(leader.id).iter().for_each(|node| node.pass(100_000));
    }
    assert_eq!(leader.lessor.ask_here(&[LeaseId(2)], true), [None], "it has others to ask");
    leader.pass(59);
    assert_eq!(three.nodes[0].renew(LeaseId(2)).await, Some(60));
    leader.pass(1);
    until("two keys go", || three.nodes.iter().all(|node| !node.has_key(1) && !node.has_key(3)))
        .await;
    for node in &three.nodes {
        assert!(node.has_key(2), "it was renewed");
        assert_eq!(node.renew(LeaseId(1)).await, None);
    }
    assert_eq!(leader.store.view().revision().0, 6, "each at a revision of its own");
}

/// And only of what lives: the rest may be under way to it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_alone_tells_at_once() {
    let id = MemberId(1);
    let alone = node(&Arc::new(Net::default()), id, &[id], 0).await;
    alone.grant(ID.0, 60).await;
    assert_eq!(alone.renew(ID).await, Some(60));
    alone.pass(20);
    let left = |seconds: i64| Some(TimeLeft { millis: 1000 * seconds, granted: 60 });
    assert_eq!(alone.lessor.ask_here(&[ID, LeaseId(99)], false), [left(40), None]);
    assert_eq!(alone.lessor.ask_here(&[LeaseId(99), ID], true), [None, left(60)]);
    assert_eq!(alone.lessor.ask_here(&[ID], false), [left(60)], "it was renewed");
    alone.pass(60);
    assert_eq!(alone.lessor.ask_here(&[ID], true), [None], "it has run out");
    until("it goes", || !alone.has_key(ID.0)).await;
    assert_eq!(alone.renew(ID).await, None);
}

/// The next leader begins anew: no lease ends before its TTL, and none lives twice that and an
/// election.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_outlives_its_leader() {
    let three = Three::start().await;
    let old = keeper(&three).await;
    old.grant(ID.0, 9).await;
    old.pass(8);
    assert_eq!(old.left(ID).await.unwrap().seconds(), 1);
    three.net.cut.lock().insert(old.id);
    let new = another_leader(&three, old.id).await;
    let left = new.left(ID).await.expect("it lives");
    assert_eq!((left.seconds(), left.granted), (9, 9));
    new.pass(9);
    assert_eq!(new.left(ID).await.expect("and has the election on top").seconds(), 0);
    new.clock.fetch_add(u64::try_from(GRACE.as_millis()).unwrap(), Ordering::SeqCst);
    until("it goes", || !new.has_key(ID.0)).await;
    three.net.cut.lock().clear();
    until("everywhere", || three.nodes.iter().all(|node| !node.has_key(ID.0))).await;
}

/// L1: it was cut off, and does not know what the others have renewed meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_was_cut_off_revokes_nothing() {
    let three = Three::start().await;
    let old = keeper(&three).await;
    let term = old.raft.status().term;
    old.grant(ID.0, 60).await;
    let granted = old.store.view().lease(ID).unwrap().unwrap().granted;
    three.net.cut.lock().insert(old.id);
    // Before it can notice. It promises nothing that it cannot keep; and what it proposes of its
    // own is in its log, in its old term.
    let waiting = old.lessor.clone();
    let asked = tokio::spawn(async move { waiting.ask(&[ID], true).await.remove(0) });
    tokio::time::sleep(HEARTBEAT).await;
    old.pass(3600);
    let new = another_leader(&three, old.id).await;
    assert_eq!(new.renew(ID).await, Some(60));
    assert!(!asked.is_finished(), "it does not know that it leads");
    three.net.cut.lock().clear();
    let answer = tokio::time::timeout(BOUND, asked).await.expect("it asks the new one").unwrap();
    assert_eq!(answer.unwrap().map(|left| left.granted), Some(60));
    // And should it come to the new leader by any other way, it counts for nothing.
    for (term, granted, refused) in [
        (term, granted, Rejection::StaleTerm),
        (new.raft.status().term, LogIndex(granted.0 + 1), Rejection::LeaseNotFound),
    ] {
        let expiry = Some(Expiry { term: Term(term), granted });
        let revoke = Command::LeaseRevoke(LeaseRevoke { id: ID, expiry });
        let proposed = old.proposer.propose(revoke, 30).await.unwrap();
        assert_eq!(proposed.outcome, Err(refused));
    }
    assert_eq!(new.renew(ID).await, Some(60));
    assert!(new.has_key(ID.0));
    three.all_at(2).await;
}

/// It has lost its quorum and found it again, and what it had proposed is still on its way: nothing is
/// promised that this would undo.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_leads_on_knows_what_it_has_proposed() {
    let three = Three::start().await;
    let leader = keeper(&three).await;
    let term = leader.raft.status().term;
    leader.grant(ID.0, 60).await;
    leader.grant(8, 100).await;
    // Heartbeats arrive, entries do not.
    let others: Vec<_> = three.others(leader.id).iter().map(|node| node.id).collect();
    three.net.withheld.lock().extend(&others);
    let before = leader.raft.status().last_index;
    leader.pass(60);
    until("it proposes an end and a note", || leader.raft.status().last_index > before).await;
    three.net.cut.lock().extend(&others);
    until("it notices", || leader.raft.status().leader.is_none()).await;
    three.net.cut.lock().remove(&others[0]);
    assert_eq!(three.leader(&[leader.id, others[0]]).await.id, leader.id);
    let lessor = leader.lessor.clone();
    let asked = tokio::spawn(async move { lessor.ask(&[ID, LeaseId(8)], true).await });
    let barrier = leader.raft.barrier(REQUEST);
    for _ in 0..10 {
        barrier.pass().await.unwrap();
        tokio::time::sleep(HEARTBEAT).await;
    }
    assert!(!asked.is_finished(), "it cannot tell yet");
    three.net.withheld.lock().clear();
    let told = tokio::time::timeout(BOUND, asked).await.expect("it goes on").unwrap();
    let told: Vec<_> =
        told.into_iter().map(|told| told.unwrap().map(|left| left.granted)).collect();
    assert_eq!(told, [None, Some(100)]);
    assert_eq!(leader.raft.status().term, term, "nobody else has led");
    assert!(!leader.has_key(ID.0) && leader.has_key(8));
    let noted = leader.store.view().lease(LeaseId(8)).unwrap().unwrap().remaining;
    assert_eq!(noted, 0, "the note was taken back");
}

/// L2: a renewal that meets the end of its lease is told of the end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renewal_that_comes_too_late_waits_for_the_end() {
    let three = Three::start().await;
    let leader = keeper(&three).await;
    leader.grant(ID.0, 60).await;
    // Nothing is committed for now.
    for follower in three.others(leader.id) {
        follower.stall.set(true);
    }
    leader.pass(60);
    let follower = three.others(leader.id)[0];
    let lessors = [leader.lessor.clone(), follower.lessor.clone()];
    let asked =
        lessors.map(|lessor| tokio::spawn(async move { lessor.ask(&[ID], true).await.remove(0) }));
    assert_eq!(leader.left(ID).await, None, "nothing is left of it");
    assert!(leader.has_key(ID.0), "but it has not been revoked");
    assert!(asked.iter().all(|asked| !asked.is_finished()), "and nobody is told of it");
    for follower in three.others(leader.id) {
        follower.stall.set(false);
    }
    for asked in asked {
        let told = tokio::time::timeout(BOUND, asked).await.expect("they are told").unwrap();
        assert_eq!(told, Ok(None));
    }
    assert!(!leader.has_key(ID.0));
}

/// What is left is noted, so that a change of leaders does not give all of it once more; a renewal
/// takes the note back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_checkpoint_bounds_what_a_new_leader_gives() {
    let three = Three::start().await;
    let old = keeper(&three).await;
    old.grant(ID.0, 100).await;
    old.grant(8, 100).await;
    let noted = |node: &Node, id| node.store.view().lease(id).unwrap().unwrap().remaining;
    old.pass(60);
    until("a note", || three.nodes.iter().all(|node| noted(node, ID) == 40)).await;
    assert_eq!(three.others(old.id)[0].renew(LeaseId(8)).await, Some(100));
    assert_eq!(noted(old, LeaseId(8)), 0, "taken back before it was answered");
    three.net.cut.lock().insert(old.id);
    let new = another_leader(&three, old.id).await;
    let left = async |id| new.left(id).await.map(|left| (left.seconds(), left.granted));
    assert_eq!(left(ID).await, Some((40, 100)));
    assert_eq!(left(LeaseId(8)).await, Some((100, 100)));
    assert_eq!(new.renew(ID).await, Some(100), "the note of the old leader is taken back");
    assert_eq!(noted(new, ID), 0);
}

/// Very many leases in the same second.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn very_many_leases_end_together() {
    const LEASES: i64 = 20_000;
    let three = Three::start().await;
    let leader = keeper(&three).await;
    for first in (1..=LEASES).step_by(500) {
        let grants = (first..first + 500).map(|id| leader.grant(id, 60));
        futures_util::future::join_all(grants).await;
    }
    assert_eq!(leader.renew(LeaseId(LEASES)).await, Some(60));
    leader.pass(59);
    let ids: Vec<_> = (1..=LEASES).step_by(2).map(LeaseId).collect();
    let told = leader.lessor.ask(&ids, true).await;
    assert!(told.iter().all(|told| matches!(told, Ok(Some(left)) if left.seconds() == 60)));
    leader.pass(1);
    let gone = |node: &Node| {
        let view = node.store.view();
        view.leases(LeaseId(i64::MIN), usize::MAX).unwrap().len() == ids.len()
    };
    until("half of them go", || three.nodes.iter().all(gone)).await;
    for id in [1, 2, LEASES - 1, LEASES] {
        assert_eq!(leader.has_key(id), id % 2 == 1, "{id}");
    }
    three.all_at(1 + LEASES + LEASES / 2).await;
}

/// Blocks a member's apply at the next deletion of a user.
#[derive(Default)]
struct ApplyHook(Stall);

impl AuthDesk for ApplyHook {
    fn applied(&self, _changes: &[AuthChange]) {
        tokio::task::block_in_place(|| self.0.wait());
    }

    fn replaced(&self) {}
}

/// A cluster in which a test can block apply while Raft keeps running.
struct SlowApply {
    cluster: Three,
    hooks: Vec<(MemberId, Arc<ApplyHook>)>,
}

impl SlowApply {
    async fn start(members: u64) -> Self {
        let ids: Vec<_> = (1..=members).map(MemberId).collect();
        let (net, mut nodes, mut hooks) = (Arc::<Net>::default(), Vec::new(), Vec::new());
        for id in &ids {
            let hook = Arc::<ApplyHook>::default();
            hooks.push((*id, Arc::clone(&hook)));
            nodes.push(node_telling(&net, *id, &ids, 7, hook).await);
        }
        Self { cluster: Three { net, nodes }, hooks }
    }

    async fn block(&self, members: &[MemberId]) {
        let leader = keeper(&self.cluster).await;
        let add = AuthCommand::UserAdd { name: "u".into(), password: "".into(), no_password: true };
        leader.run(Command::Auth(add.into())).await;
        let hooks = || self.hooks.iter().filter(|(id, _)| members.contains(id));
        hooks().for_each(|(_, hook)| hook.0.set(true));
        let delete = Command::Auth(AuthCommand::UserDelete { name: "u".into() }.into());
        let proposer = leader.proposer.clone();
        tokio::spawn(async move { proposer.propose(delete, 30).await });
        until("apply blocks", || hooks().all(|(_, hook)| !hook.0.pending().is_zero())).await;
    }

    fn resume(&self) {
        self.hooks.iter().for_each(|(_, hook)| hook.0.set(false));
    }
}

impl Drop for SlowApply {
    fn drop(&mut self) {
        self.resume();
    }
}

/// Renews a lease whose response must not wait for apply.
async fn renew_unblocked(node: &Node, id: LeaseId) -> Option<i64> {
    tokio::time::timeout(REQUEST / 2, node.renew(id)).await.expect("the renewal waits for apply")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_renews_while_apply_is_blocked() {
    for members in [1, 3] {
        let slow = SlowApply::start(members).await;
        let leader = keeper(&slow.cluster).await;
        leader.grant(ID.0, 9).await;
        slow.block(&slow.cluster.ids()).await;
        // A TTL query waits for apply. Renewals must not queue behind it.
        let lessor = Arc::clone(&leader.lessor);
        let query = tokio::spawn(async move { lessor.ask(&[LeaseId(99)], false).await });
        for node in slow.cluster.nodes.iter().cycle().take(6) {
            leader.pass(8);
            assert_eq!(renew_unblocked(node, ID).await, Some(9));
        }
        slow.resume();
        assert_eq!(query.await.unwrap(), [Ok(None)]);
        assert_eq!(leader.left(ID).await.map(TimeLeft::seconds), Some(9));
        leader.pass(9);
        until("the lease expires without renewals", || !leader.has_key(ID.0)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_checkpointed_lease_survives_while_apply_is_blocked() {
    for members in [1, 3] {
        let slow = SlowApply::start(members).await;
        let leader = keeper(&slow.cluster).await;
        leader.grant(ID.0, 100).await;
        leader.pass(60);
        let checkpoint = || leader.store.view().lease(ID).unwrap().unwrap().remaining;
        until("a checkpoint", || checkpoint() == 40).await;
        slow.block(&slow.cluster.ids()).await;
        let last_index = leader.raft.status().last_index;
        let member = slow.cluster.others(leader.id).pop().unwrap_or(leader);
        let (ttl, ()) = tokio::join!(member.renew(ID), async {
            until("the checkpoint's reset", || leader.raft.status().last_index > last_index).await;
            leader.pass(45);
            slow.resume();
        });
        assert_eq!(ttl, Some(100), "{members} members");
        assert_eq!(checkpoint(), 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_grant_is_not_reported_missing_while_apply_is_blocked() {
    let slow = SlowApply::start(3).await;
    let leader = keeper(&slow.cluster).await;
    leader.grant(8, 9).await;
    slow.block(&[leader.id]).await;
    slow.cluster.others(leader.id)[0].grant(ID.0, 9).await;
    let (ttl, ()) = tokio::join!(leader.renew(ID), async {
        assert_eq!(renew_unblocked(leader, LeaseId(8)).await, Some(9));
        slow.resume();
    });
    assert_eq!(ttl, Some(9));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_expires_nothing_while_apply_is_blocked() {
    let slow = SlowApply::start(3).await;
    let old = keeper(&slow.cluster).await;
    old.grant(ID.0, 9).await;
    slow.block(&slow.cluster.ids()).await;
    slow.cluster.net.cut.lock().insert(old.id);
    let new = another_leader(&slow.cluster, old.id).await;
    let (ttl, ()) = tokio::join!(new.renew(ID), async {
        new.pass(3600);
        slow.resume();
    });
    assert_eq!(ttl, Some(9));
}
