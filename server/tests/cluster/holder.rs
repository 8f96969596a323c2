//! Whoever holds a lock and is not heard of loses it: not before its lease has run out, and not long
//! after.

use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use keelson_api::client::Client;
use keelson_api::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest};
use keelson_api::v3lockpb::LockRequest;
use rustix::process::{Pid, Signal, kill_process};
use tokio::task::JoinHandle;

use super::common::requests::{get, put};
use super::common::{
    Cluster, Reply, Request, START_BOUND, STEADY, etcd_program, insist, now, within,
};
use super::link::Link;

/// Seconds of a holder's lease. etcdctl renews three times as often.
const TTL: u64 = 6;

/// A process that holds a lock until it is told otherwise; ends with this value.
struct Holder {
    child: Child,
    /// Its place in the queue.
    key: String,
    /// Held open: etcdctl writes a second line, and would end of a pipe that nobody reads.
    _out: BufReader<ChildStdout>,
}

impl Holder {
    /// etcdctl, once it has the lock.
    fn start(port: u16, name: &str) -> Self {
        let mut child = Command::new(etcd_program("etcdctl"))
            .args(["--dial-timeout=60s", &format!("--endpoints=127.0.0.1:{port}")])
            .args(["lock", &format!("--ttl={TTL}"), name])
            .env_clear()
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut key = String::new();
        let mut out = BufReader::new(child.stdout.take().unwrap());
        out.read_line(&mut key).unwrap();
        assert!(key.starts_with(name), "etcdctl has no lock: {key:?}");
        Self { child, key: key.trim().to_owned(), _out: out }
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// What is left of the lease that a holder's place hangs on, to the second.
async fn left(client: &Client, holder: &Holder) -> Duration {
    let found = insist(client, &Request::Range(get(holder.key.clone()))).await;
    let Ok(Reply::Range(found)) = found else { panic!("{found:?}") };
    let asked = LeaseTimeToLiveRequest { id: found.kvs[0].lease, keys: false };
    let told = insist(client, &Request::TimeToLive(asked)).await;
    let Ok(Reply::TimeToLive(told)) = told else { panic!("{told:?}") };
    Duration::from_secs(told.ttl.try_into().expect("its lease lives"))
}

/// Waits for the lock; tells when it came.
fn heir(client: &Client, lease: i64, name: &'static str) -> JoinHandle<std::time::Instant> {
    let (mut locks, mut leases) = (client.lock(), client.lease());
    tokio::spawn(async move {
        leases.lease_grant(LeaseGrantRequest { id: lease, ttl: 600 }).await.unwrap();
        locks.lock(LockRequest { name: name.into(), lease }).await.unwrap();
        now()
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_holder_that_stands_still_or_is_cut_off_loses_its_lock_in_time() {
    let cluster = Cluster::start_with(3, &[STEADY]);
    let leader = cluster.leader().await;
    let follower = &cluster.servers[(leader + 1) % 3];
    let link = Link::to(follower.client_port).await;
    let (port, direct) = (link.port, follower.client_port);
    let holders = tokio::task::spawn_blocking(move || {
        [
            Holder::start(direct, "stopped"),
            Holder::start(port, "cut"),
            Holder::start(direct, "heard-of"),
        ]
    });
    let holders = within(START_BOUND, "holders", holders).await.unwrap();
    let client = cluster.servers[(leader + 2) % 3].client().await;
    let heirs =
        [heir(&client, 1, "stopped"), heir(&client, 2, "cut"), heir(&client, 3, "heard-of")];
    // Time for a few renewals, so that it is not the grant that counts.
    tokio::time::sleep(Duration::from_secs(TTL / 2)).await;
    let since = now();
    let left = [left(&client, &holders[0]).await, left(&client, &holders[1]).await];
    holders[0].signal(Signal::STOP);
    link.cut();
    let [stopped, cut, heard_of] = heirs;
    for (heir, left) in [stopped, cut].into_iter().zip(left) {
        let got = within(Duration::from_secs(TTL) + START_BOUND, "the lock", heir).await.unwrap();
        // It may have been renewed once more, which gives it longer.
        let after = got - since;
        assert!(after >= left, "it went to the heir after {after:?}, {left:?} were left");
    }
    assert!(!heard_of.is_finished(), "whoever renews its lease keeps its lock");
    // Back again, neither of them has what it had: a write that depends on its key is refused.
    holders[0].signal(Signal::CONT);
    link.heal();
    for (holder, has) in holders.iter().zip([false, false, true]) {
        let found = insist(&client, &Request::Range(get(holder.key.clone()))).await;
        let Ok(Reply::Range(found)) = found else { panic!("{found:?}") };
        assert_eq!(!found.kvs.is_empty(), has, "{}", holder.key);
    }
    drop(holders);
    within(Duration::from_secs(TTL) + START_BOUND, "the lock", heard_of).await.unwrap();
    insist(&client, &Request::Put(put("after", "v"))).await.unwrap();
}
