//! Guarded sections: take the lock, read a counter, write it one higher, give the lock back. Some
//! holders stand still between reading and writing until their lease is gone and the next holder has
//! been through, and then write what they meant to write.
//!
//! Each write leaves a mark beside the counter, in the same txn, so that counter and marks are one
//! number exactly as long as no update is lost, whatever became of answers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use keelson_api::client::Client;
use keelson_api::etcdserverpb::{LeaseGrantRequest, RangeRequest, RequestOp};
use keelson_api::keelson::v1::LockResponse;
use rustix::process::Signal;
use tonic::Status;

use super::common::requests::{get, op, put, range, txn};
use super::common::{Cluster, Kind, STEADY, Server, now, setting, within};
use super::hands::{
    BOUND, grant, lock, of_lease, of_ttl, queued, revoke, try_guard, unlock, until_gone, value,
    verify, waiting, write,
};

/// Counters, each with a lock.
const COUNTERS: usize = 8;

/// One of every counter's workers stands still now and then; the others do not, so that what it
/// overwrites can be counted.
const WORKERS: usize = 2 * COUNTERS;

/// Of the sections of a worker that stands still, one in so many is overtaken because its lease is
/// revoked, and one in so many because it runs out.
const REVOKED_EVERY: u64 = 5;
const EXPIRED_EVERY: u64 = 100;

/// Seconds of a lease that is to run out.
const SHORT_TTL: i64 = 1;

/// Seconds of a lease that is not.
const LONG_TTL: i64 = 3600;

/// Sections that are never all begun.
const ENDLESS: u64 = u64::MAX / 2;

/// Pause after a call that came to nothing, as when a member has been killed.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// What workers have seen.
#[derive(Debug, Default)]
struct Tally {
    acknowledged: AtomicU64,
    /// Writes after the lock was lost.
    late: AtomicU64,
    /// Writes that the guard has refused.
    refused: AtomicU64,
    /// Writes of which nobody knows.
    unknown: AtomicU64,
}

impl Tally {
    fn get(&self) -> [u64; 4] {
        [&self.acknowledged, &self.late, &self.refused, &self.unknown]
            .map(|count| count.load(Ordering::SeqCst))
    }
}

fn count(counter: &AtomicU64) -> u64 {
    counter.fetch_add(1, Ordering::SeqCst)
}

#[derive(Clone)]
struct Worker {
    client: Client,
    number: usize,
    guarded: bool,
    /// Whether leases are only left to run out, as where an answer may be lost.
    by_time_only: bool,
    lease: i64,
    tally: Arc<Tally>,
}

impl Worker {
    fn name(&self) -> String {
        format!("counter-{}", self.number % COUNTERS)
    }

    /// Runs sections until so many have been begun by all.
    async fn run(self, begun: Arc<AtomicU64>, sections: u64) {
        let stands_still = self.number < COUNTERS;
        let mut own = 0;
        while count(&begun) < sections {
            own += 1;
            let expires = stands_still && own % EXPIRED_EVERY == EXPIRED_EVERY / 2;
            let revoked = stands_still && !self.by_time_only && own % REVOKED_EVERY == 0;
            let done = if expires || (stands_still && self.by_time_only && own % 5 == 0) {
                self.overtaken(SHORT_TTL).await
            } else if revoked {
                self.overtaken(LONG_TTL).await
            } else {
                self.section().await
            };
            if done.is_err() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn section(&self) -> Result<(), Status> {
        let held = self.lock().await;
        let written = match self.read().await {
            Ok(seen) => self.write(&held, seen).await.map(|held| {
                assert!(held, "nobody has taken the lock away");
            }),
            Err(status) => Err(status),
        };
        self.give_back(&held).await;
        written
    }

    /// The lease lives on, and what an unanswered call has left in the queue is found by the next.
    async fn lock(&self) -> LockResponse {
        let start = now();
        loop {
            match lock(&self.client, of_lease(&self.name(), self.lease)).await {
                Ok(held) => return held,
                Err(status) => assert!(start.elapsed() < BOUND, "{status}"),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// A section whose holder stands still until it is none any more.
    async fn overtaken(&self, ttl: i64) -> Result<(), Status> {
        let held = lock(&self.client, of_ttl(&self.name(), ttl)).await?;
        let seen = self.read().await?;
        if ttl == LONG_TTL {
            revoke(&self.client, held.lease_id).await;
        } else if !self.by_time_only {
            until_gone(&self.client, &held.key).await;
        }
        // The next holder, for whom it may have to wait until the lease has run out.
        self.section().await?;
        count(&self.tally.late);
        if !self.write(&held, seen).await? {
            count(&self.tally.refused);
        }
        Ok(())
    }

    async fn read(&self) -> Result<u64, Status> {
        let found = self.client.kv().range(get(self.name())).await?.into_inner();
        Ok(found.kvs.first().map_or(0, |kv| String::from_utf8_lossy(&kv.value).parse().unwrap()))
    }

    /// Whether it was written.
    async fn write(&self, held: &LockResponse, seen: u64) -> Result<bool, Status> {
        let written = if self.guarded {
            let ops = Some(txn(vec![], self.ops(held, seen), vec![]));
            try_guard(&self.client, &held.key, held.token, ops).await.map(|answer| answer.held)
        } else {
            self.client.kv().txn(txn(vec![], self.ops(held, seen), vec![])).await.map(|_| true)
        };
        match &written {
            Ok(true) => count(&self.tally.acknowledged),
            Ok(false) => 0,
            Err(_) => count(&self.tally.unknown),
        };
        written
    }

    fn ops(&self, held: &LockResponse, seen: u64) -> Vec<RequestOp> {
        // A token is one section's.
        let mark = format!("mark/{}/{}", self.name(), held.token);
        vec![op(put(self.name(), (seen + 1).to_string())), op(put(mark, ""))]
    }

    /// The lease lives on, so the lock has to be given back by a call that is answered.
    async fn give_back(&self, held: &LockResponse) {
        let start = now();
        let request =
            keelson_api::keelson::v1::UnlockRequest { key: held.key.clone(), token: held.token };
        while let Err(status) = self.client.fenced_lock().unlock(request.clone()).await {
            assert!(start.elapsed() < BOUND, "{status}");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

async fn workers(clients: &[Client], number: usize, guarded: bool) -> (Vec<Worker>, Arc<Tally>) {
    let tally = Arc::new(Tally::default());
    let mut workers = Vec::new();
    for number in 0..number {
        let client = clients[number % clients.len()].clone();
        let lease = lease(&client).await;
        let by_time_only = clients.len() > 1;
        let tally = Arc::clone(&tally);
        workers.push(Worker { client, number, guarded, by_time_only, lease, tally });
    }
    (workers, tally)
}

/// Where leaders come and go by themselves, as on a busy machine, it is asked for more than once.
async fn lease(client: &Client) -> i64 {
    let start = now();
    loop {
        let request = LeaseGrantRequest { id: 0, ttl: LONG_TTL };
        match client.lease().lease_grant(request).await {
            Ok(granted) => return granted.into_inner().id,
            Err(status) => assert!(start.elapsed() < BOUND, "{status}"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// All counters together, and all marks.
async fn totals(client: &Client) -> (u64, u64) {
    let (mut counted, mut marks) = (0, 0);
    for counter in 0..COUNTERS {
        let name = format!("counter-{counter}");
        counted += value(client, name.as_bytes()).await.map_or(0, |text| text.parse().unwrap());
        let all = range(format!("mark/{name}/"), format!("mark/{name}0"));
        let all = RangeRequest { count_only: true, ..all };
        marks += client.kv().range(all).await.unwrap().into_inner().count.unsigned_abs();
    }
    (counted, marks)
}

/// Runs sections on one server: what was counted, the marks, and the tally.
async fn run(sections: u64, guarded: bool) -> (u64, u64, [u64; 4]) {
    let flags = ["--heartbeat-interval=20", "--election-timeout=200"];
    let server = Server::start_with(Kind::Keelson, &flags);
    let client = server.client().await;
    let (workers, tally) = workers(std::slice::from_ref(&client), WORKERS, guarded).await;
    let begun = Arc::new(AtomicU64::new(0));
    let start = now();
    let running = workers.into_iter().map(|worker| worker.run(Arc::clone(&begun), sections));
    let running: Vec<_> = running.map(tokio::spawn).collect();
    for worker in running {
        worker.await.unwrap();
    }
    let (counted, marks) = totals(&client).await;
    println!("{sections} sections in {:?}: {counted} of {marks}, {tally:?}", start.elapsed());
    (counted, marks, tally.get())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guarded_sections_lose_no_update() {
    let sections = setting("KEELSON_GUARDED_SECTIONS", 3000);
    let (counted, marks, [acknowledged, late, refused, unknown]) = run(sections, true).await;
    assert_eq!(counted, marks, "an update is lost");
    assert_eq!((acknowledged, unknown), (marks, 0));
    assert!(late > sections / 100, "{late} holders came late");
    assert_eq!(refused, late, "a holder that came late wrote");
}

/// The same without the token: every holder that comes late overwrites at least one update, so the
/// test above can fail.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_the_token_updates_are_lost() {
    let (counted, marks, [acknowledged, late, refused, unknown]) = run(1000, false).await;
    assert_eq!((acknowledged, refused, unknown), (marks, 0, 0));
    assert!(late > 10, "{late} holders came late");
    assert!(marks - counted >= late, "{counted} of {marks}, though {late} came late");
}

/// Leaders stand still and die meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guarded_sections_outlast_leaders() {
    let mut cluster = Cluster::start(3);
    let clients = cluster.clients().await;
    let (workers, tally) = workers(&clients, WORKERS, true).await;
    let begun = Arc::new(AtomicU64::new(0));
    let running = workers.into_iter().map(|worker| worker.run(Arc::clone(&begun), ENDLESS));
    let running: Vec<_> = running.map(tokio::spawn).collect();
    let progress = async |more: u64| {
        let (start, from) = (now(), tally.get()[0]);
        while tally.get()[0] < from + more {
            assert!(start.elapsed() < BOUND, "{tally:?}");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    };
    progress(50).await;
    let stopped = cluster.leader().await;
    cluster.servers[stopped].signal(Signal::STOP);
    progress(20).await;
    cluster.servers[stopped].signal(Signal::CONT);
    progress(50).await;
    let killed = cluster.leader().await;
    cluster.servers[killed].kill();
    progress(20).await;
    cluster.servers[killed].launch();
    progress(50).await;
    // No more sections are begun.
    begun.store(ENDLESS, Ordering::SeqCst);
    for worker in running {
        worker.await.unwrap();
    }
    cluster.check_same_data().await;
    let (counted, marks) = totals(&cluster.servers[0].client().await).await;
    println!("{counted} of {marks}, {tally:?}");
    let [acknowledged, late, refused, unknown] = tally.get();
    assert_eq!(counted, marks, "an update is lost");
    assert!((acknowledged..=acknowledged + unknown).contains(&marks), "{marks}, {tally:?}");
    assert!(late > 0 && refused > 0, "nobody came late: {tally:?}");
}

/// A member that stood still while the lock went on answers for now, not for when it fell asleep.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_slept_vouches_for_nobody() {
    let cluster = Cluster::start_with(3, &[STEADY]);
    let leader = cluster.leader().await;
    let sleeper = (leader + 1) % 3;
    let client = cluster.servers[leader].client().await;
    let asleep = cluster.servers[sleeper].client().await;
    for round in 0..20 {
        let name = format!("lock-{round}");
        let lease = grant(&client, 0, LONG_TTL).await;
        let old = lock(&client, of_lease(&name, lease)).await.unwrap();
        // It knows that the place is at the head.
        assert!(verify(&asleep, &old.key, old.token).await.held);
        cluster.servers[sleeper].signal(Signal::STOP);
        // The next holder is somebody else, or the same lease under the same key.
        let next = if round % 2 == 0 {
            revoke(&client, lease).await;
            of_ttl(&name, LONG_TTL)
        } else {
            assert!(unlock(&client, &old.key, old.token).await);
            of_lease(&name, lease)
        };
        let new = lock(&client, next).await.unwrap();
        let (asking, key, token) = (asleep.clone(), old.key.clone(), old.token);
        let verifying = tokio::spawn(async move {
            let look = Some(txn(vec![], vec![op(get("x"))], vec![]));
            let guarding = try_guard(&asking, &key, token, look);
            let (guarded, verified) = tokio::join!(guarding, verify(&asking, &key, token));
            (guarded.unwrap().held, verified.held)
        });
        // The questions are in its socket before it wakes, or after: the answer is the same.
        tokio::time::sleep(RETRY_PAUSE).await;
        cluster.servers[sleeper].signal(Signal::CONT);
        assert_eq!(within(BOUND, "the answers", verifying).await.unwrap(), (false, false));
        assert!(verify(&asleep, &new.key, new.token).await.held);
        assert!(new.token > old.token);
    }
}

/// Two calls of one lease have one place, and the later one may give it back: not any more once the
/// other has been told that it holds the lock, however late a member hears that the later one's
/// client has gone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_ends_late_takes_no_lock_away() {
    let cluster = Cluster::start_with(3, &[STEADY]);
    let leader = cluster.leader().await;
    let sleeper = (leader + 1) % 3;
    let client = cluster.servers[leader].client().await;
    let asleep = cluster.servers[sleeper].client().await;
    for id in [10, 11] {
        grant(&client, id, LONG_TTL).await;
    }
    // What was begun there before is done before as many writes are.
    let on_its_way = async || {
        for _ in 0..20 {
            write(&asleep, "other", "x").await;
        }
    };
    let first = lock(&client, of_lease("lock", 10)).await.unwrap();
    let earlier = waiting(&client, of_lease("lock", 11));
    queued(&client, "lock", 2).await;
    let later = waiting(&asleep, of_lease("lock", 11));
    let start = now();
    while client.kv().range(get("lock/b")).await.unwrap().get_ref().kvs[0].version < 2 {
        assert!(start.elapsed() < BOUND, "the later call does not take the place");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    on_its_way().await;
    cluster.servers[sleeper].signal(Signal::STOP);
    assert!(unlock(&client, &first.key, first.token).await);
    let held = within(BOUND, "the earlier call", earlier).await.unwrap().unwrap();
    later.abort();
    // That it is over is in the member's socket before it wakes, or after: the lock stays.
    tokio::time::sleep(RETRY_PAUSE).await;
    cluster.servers[sleeper].signal(Signal::CONT);
    on_its_way().await;
    assert!(verify(&client, &held.key, held.token).await.held);
}
