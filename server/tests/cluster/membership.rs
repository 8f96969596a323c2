//! Members come, are promoted, move and go.

use std::time::Duration;

use keelson_api::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest, RangeRequest,
};
use rustix::process::Signal;
use tonic::{Code, Status};

use super::common::requests::{get, put};
use super::common::{
    Cluster, Kind, Reply, Request, START_BOUND, STEADY, Server, insist, now, send, status,
};

/// A removed member stays for about a second.
pub(super) const END_BOUND: Duration = START_BOUND;

/// An election timeout and a heartbeat, and some more.
const NOTICED: Duration = Duration::from_millis(3500);

/// What is said of a learner that has yet to catch up.
const NOT_READY: &str =
    "etcdserver: can only promote a learner member which is in sync with leader";

/// What is said of a change that took too long, and may be made all the same.
const LATE: &str = "request timed out";

/// The members as of now; without a leader that waits.
pub(super) async fn list(server: &Server) -> Vec<Member> {
    let (start, mut client) = (now(), server.client().await.cluster());
    loop {
        match client.member_list(MemberListRequest { linearizable: true }).await {
            Ok(list) => return list.into_inner().members,
            Err(refused) => {
                let is_late = refused.message().contains(LATE);
                assert!(is_late && start.elapsed() < START_BOUND, "{refused}");
            }
        }
    }
}

pub(super) async fn add(asked: &Server, new: &Server, is_learner: bool) -> Result<Member, Status> {
    let request = MemberAddRequest { peer_ur_ls: vec![new.peer_url()], is_learner };
    let added = asked.client().await.cluster().member_add(request).await?;
    Ok(added.into_inner().member.expect("the new member"))
}

pub(super) async fn remove(asked: &Server, id: u64) -> Result<(), Status> {
    let request = MemberRemoveRequest { id };
    asked.client().await.cluster().member_remove(request).await.map(drop)
}

async fn promote(asked: &Server, id: u64) -> Result<(), Status> {
    let request = MemberPromoteRequest { id };
    asked.client().await.cluster().member_promote(request).await.map(drop)
}

/// Whether a change that may be made was refused for the moment: a member whose disk is slow misses the
/// roll call, or all of it takes longer than a request waits.
fn is_for_now(refused: &Status) -> bool {
    let why = refused.message();
    why == "etcdserver: unhealthy cluster" || why == NOT_READY || why.contains(LATE)
}

/// Asks for a change until it is made. `made` finds it among the members, as it may have been made after
/// its answer was due.
async fn until_made<T>(
    asked: &Server,
    ask: impl AsyncFn() -> Result<T, Status>,
    made: impl Fn(Vec<Member>) -> Option<T>,
) -> T {
    let (start, mut is_late) = (now(), false);
    loop {
        let refused = match ask().await {
            Ok(answer) => return answer,
            Err(refused) => refused,
        };
        is_late |= refused.message().contains(LATE);
        if is_late && let Some(made) = made(list(asked).await) {
            return made;
        }
        assert!(is_for_now(&refused) && start.elapsed() < START_BOUND, "{refused}");
    }
}

/// Adds a member that may be added, as soon as it can be.
pub(super) async fn added(asked: &Server, new: &Server, is_learner: bool) -> Member {
    let is_new = |member: &Member| member.peer_ur_ls == [new.peer_url()];
    let find = |members: Vec<Member>| members.into_iter().find(is_new);
    until_made(asked, || add(asked, new, is_learner), find).await
}

/// Removes a member that may be removed, as soon as it can be.
pub(super) async fn removed(asked: &Server, id: u64) {
    let is_gone = |members: Vec<Member>| members.iter().all(|member| member.id != id).then_some(());
    until_made(asked, || remove(asked, id), is_gone).await;
}

/// Has a learner vote as soon as it has caught up.
async fn promoted(asked: &Server, id: u64) {
    let votes = |member: &Member| member.id == id && !member.is_learner;
    let is_voter = |members: Vec<Member>| members.iter().any(votes).then_some(());
    until_made(asked, || promote(asked, id), is_voter).await;
}

pub(super) fn text<T: std::fmt::Debug>(result: Result<T, Status>) -> (Code, String) {
    let status = result.unwrap_err();
    (status.code(), status.message().to_owned())
}

/// Waits until the change that makes the new member a voter is done. Before, the loss of another
/// can cost the quorum of those who voted already.
pub(super) async fn wait_voter(cluster: &Cluster, id: u64) {
    let start = now();
    loop {
        let members = list(&cluster.servers[0]).await;
        let joined = members.iter().find(|member| member.id == id).unwrap();
        assert!(!joined.is_learner);
        if cluster.servers.iter().any(|server| votes(&server.log(), id)) {
            return;
        }
        assert!(start.elapsed() < START_BOUND, "it never becomes a voter: {members:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Whether a leader's log says that a member votes.
pub(super) fn votes(log: &str, id: u64) -> bool {
    let own = format!("\"member\":\"{id:x}\"");
    log.lines().any(|line| line.contains("promoted a new member to voter") && line.contains(&own))
}

#[tokio::test]
async fn one_member_grows_to_three() {
    let mut cluster = Cluster::start_with(1, &[STEADY]);
    let client = cluster.servers[0].client().await;
    insist(&client, &Request::Put(put("k", "v"))).await.unwrap();
    for name in ["m1", "m2"] {
        let mut new = cluster.joiner(name);
        let member = added(&cluster.servers[0], &new, false).await;
        assert_eq!((member.name.as_str(), member.is_learner), ("", false));
        // Whoever does not run yet costs no quorum.
        insist(&client, &Request::Put(put("k", "meanwhile"))).await.unwrap();
        new.launch();
        assert_eq!(status(&new).await.header.unwrap().member_id, member.id);
        cluster.servers.push(new);
        wait_voter(&cluster, member.id).await;
    }
    let members = list(&cluster.servers[2]).await;
    let mut names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["default", "m1", "m2"].map(|n| if n == "default" { "m0" } else { n }));
    // Three that vote bear the loss of one, the first included.
    cluster.servers[0].kill();
    let client = cluster.servers[1].client().await;
    insist(&client, &Request::Put(put("k", "after"))).await.unwrap();
    let Ok(Reply::Range(found)) =
        insist(&cluster.servers[2].client().await, &Request::Range(get("k"))).await
    else {
        panic!("it does not read");
    };
    assert_eq!(found.kvs[0].value, "after");
}

#[tokio::test]
async fn learners_are_promoted_when_they_are_ready() {
    let cluster = Cluster::start_with(3, &[STEADY]);
    // Any member may be asked.
    let asked = &cluster.servers[(cluster.leader().await + 1) % 3];
    let mut new = cluster.joiner("learner");
    let learner = added(asked, &new, true).await;
    assert!(learner.is_learner);
    let not_ready = text(promote(asked, learner.id).await);
    assert_eq!(not_ready, (Code::FailedPrecondition, NOT_READY.to_owned()));
    let second = text(add(asked, &cluster.joiner("second"), true).await);
    let wanted = "etcdserver: too many learner members in cluster";
    assert_eq!(second, (Code::FailedPrecondition, wanted.to_owned()));
    let peer_ur_ls = vec![new.peer_url(), "http://127.0.0.1:1".to_owned()];
    let same = MemberAddRequest { peer_ur_ls, is_learner: false };
    let same = text(asked.client().await.cluster().member_add(same).await);
    let wanted = "etcdserver: Peer URLs already exists";
    assert_eq!(same, (Code::FailedPrecondition, wanted.to_owned()));
    let bad = MemberAddRequest { peer_ur_ls: vec!["h:1".to_owned()], is_learner: false };
    let bad = text(asked.client().await.cluster().member_add(bad).await);
    let wanted = "etcdserver: given member URLs are invalid";
    assert_eq!(bad, (Code::InvalidArgument, wanted.to_owned()));

    new.launch();
    assert!(status(&new).await.is_learner);
    let client = new.client().await;
    let not_here = "etcdserver: rpc not supported for learner";
    for request in [Request::Put(put("k", "v")), Request::Range(get("k"))] {
        let refused = send(&client, &request).await.unwrap_err();
        assert_eq!(refused, (Code::FailedPrecondition, not_here.to_owned()));
    }
    let serializable = RangeRequest { serializable: true, ..get("k") };
    send(&client, &Request::Range(serializable)).await.unwrap();
    promoted(asked, learner.id).await;
    assert!(!list(asked).await.iter().any(|member| member.is_learner));
    let again = text(promote(asked, learner.id).await);
    let wanted = "etcdserver: can only promote a learner member";
    assert_eq!(again, (Code::FailedPrecondition, wanted.to_owned()));
    let nobody = text(promote(asked, 7).await);
    assert_eq!(nobody, (Code::NotFound, "etcdserver: member not found".to_owned()));
}

/// A learner that stands still falls behind, and is not promoted before it is back.
#[tokio::test]
async fn a_learner_that_lags_is_not_promoted() {
    let cluster = Cluster::start_with(3, &[STEADY]);
    let asked = &cluster.servers[cluster.leader().await];
    let mut new = cluster.joiner("learner");
    let learner = added(asked, &new, true).await;
    new.launch();
    new.signal(Signal::STOP);
    let client = asked.client().await;
    for n in 0..300 {
        send(&client, &Request::Put(put("k", format!("{n}")))).await.unwrap();
    }
    let not_ready = text(promote(asked, learner.id).await);
    assert_eq!(not_ready, (Code::FailedPrecondition, NOT_READY.to_owned()));
    new.signal(Signal::CONT);
    promoted(asked, learner.id).await;
    assert_eq!(list(asked).await.iter().filter(|member| !member.is_learner).count(), 4);
}

#[tokio::test]
async fn who_is_removed_ends_and_never_returns() {
    let mut cluster = Cluster::start_with(3, &[STEADY]);
    let leader = cluster.leader().await;
    // A follower first, then whoever leads the two that are left.
    for gone in [(leader + 1) % 3, leader] {
        let asked = (leader + 2) % 3;
        let id = status(&cluster.servers[gone]).await.header.unwrap().member_id;
        // Of two, the one that stays is a quorum of itself.
        removed(&cluster.servers[asked], id).await;
        if gone != leader {
            let nobody = text(remove(&cluster.servers[asked], id).await);
            assert_eq!(nobody, (Code::NotFound, "etcdserver: member not found".to_owned()));
        }
        let status = cluster.servers[gone].wait_end(END_BOUND).expect("it ends by itself");
        assert!(status.success(), "{status}");
        assert!(cluster.servers[gone].log().contains("permanently removed"));
        assert!(!list(&cluster.servers[asked]).await.iter().any(|member| member.id == id));
        // Its data does not bring it back.
        cluster.servers[gone].spawn();
        cluster.servers[gone].wait_end(END_BOUND).expect("it ends again");
        assert!(cluster.servers[gone].log().contains("permanently removed"));
        let client = cluster.servers[asked].client().await;
        insist(&client, &Request::Put(put("k", "v"))).await.unwrap();
    }
    let last = status(&cluster.servers[(leader + 2) % 3]).await.header.unwrap().member_id;
    let refused = text(remove(&cluster.servers[(leader + 2) % 3], last).await);
    let wanted = "etcdserver: re-configuration failed due to not enough started members";
    assert_eq!(refused, (Code::Unknown, wanted.to_owned()));
}

#[tokio::test]
async fn strict_checks_protect_the_quorum() {
    let mut cluster = Cluster::start_with(3, &[STEADY]);
    let leader = cluster.leader().await;
    let (down, up) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut ids = Vec::new();
    for server in &cluster.servers {
        ids.push(status(server).await.header.unwrap().member_id);
    }
    cluster.servers[down].kill();
    // Who has not answered for an election timeout is down.
    tokio::time::sleep(NOTICED).await;
    let unhealthy = (Code::Unavailable, "etcdserver: unhealthy cluster".to_owned());
    let stranger = Server::prepare(Kind::subject(), &[]);
    assert_eq!(text(remove(&cluster.servers[leader], ids[up]).await), unhealthy);
    assert_eq!(text(add(&cluster.servers[up], &stranger, false).await), unhealthy);
    // Who is down may go.
    removed(&cluster.servers[up], ids[down]).await;
    let client = cluster.servers[up].client().await;
    insist(&client, &Request::Put(put("k", "v"))).await.unwrap();
}

#[tokio::test]
async fn a_member_moves_to_another_address() {
    let mut cluster = Cluster::start_with(3, &[STEADY]);
    let leader = cluster.leader().await;
    let moved = (leader + 1) % 3;
    let id = status(&cluster.servers[moved]).await.header.unwrap().member_id;
    cluster.servers[moved].kill();
    let other = Server::prepare(Kind::subject(), &[]);
    cluster.servers[moved].peer_port = other.peer_port;
    let peer_ur_ls = vec![cluster.servers[moved].peer_url()];
    let mut client = cluster.servers[leader].client().await.cluster();
    client.member_update(MemberUpdateRequest { id, peer_ur_ls }).await.unwrap();
    // Its `--initial-cluster` still has the old address: that was for the founding.
    cluster.servers[moved].launch();
    let client = cluster.servers[moved].client().await;
    insist(&client, &Request::Put(put("k", "v"))).await.unwrap();
    cluster.check_same_data().await;
}

#[tokio::test]
async fn a_member_list_too_large_for_the_wal_is_rejected() {
    let flags = [
        "--keelson-wal-segment-bytes=1048576",
        "--max-request-bytes=500000",
        "--max-learners=99",
        "--strict-reconfig-check=false",
    ];
    let server = Server::start_with(Kind::Keelson, &flags);
    let client = server.client().await;
    // Socket files in the server's own directory, which do not exist.
    let add = async |member: usize, urls: usize| {
        let peer_ur_ls =
            (0..urls).map(|n| format!("unix://absent-{member:040}-{n:040}:0")).collect();
        client
            .cluster()
            .member_add(MemberAddRequest { peer_ur_ls, is_learner: true })
            .await
            .map(drop)
    };
    assert_eq!(text(add(0, 200).await).1, "etcdserver: given member URLs are invalid");
    for member in 0..16 {
        add(member, 160).await.unwrap();
    }
    assert_eq!(text(add(16, 160).await).1, "etcdserver: unhealthy cluster");
    send(&client, &Request::Put(put("k", "v"))).await.unwrap();
}
