//! Steps of the wall clock, an hour ahead and an hour behind: leases go by another one.
//!
//! Members run with libfaketime, which `.ci/setup` installs. It changes what the C library tells of
//! the wall clock and leaves alone what only goes forward, as a step of a real clock does.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use super::common::{Cluster, START_BOUND, STEADY, Server, now};
use super::lease::{TTL, grant, has_key, renewing, until_gone};

/// How far clocks are stepped.
const HOUR: i64 = 3600;

fn library() -> PathBuf {
    let folders = fs::read_dir("/usr/lib").unwrap().map(|folder| folder.unwrap().path());
    let mut found = folders.map(|folder| folder.join("faketime/libfaketime.so.1"));
    found.find(|path| path.is_file()).expect("no libfaketime; run the tests through .ci/setup")
}

fn clock_file(server: &Server) -> PathBuf {
    server.folder().join("clock")
}

/// The member's clock is so many seconds ahead of the machine's from here on.
fn step(server: &Server, seconds: i64) {
    // A reader sees the old file or the new one.
    let new = server.folder().join("clock.new");
    fs::write(&new, format!("{seconds:+}")).unwrap();
    rename(&new, &clock_file(server));
}

#[expect(clippy::disallowed_methods, reason = "nothing here has to survive a crash")]
fn rename(from: &PathBuf, to: &PathBuf) {
    fs::rename(from, to).unwrap();
}

fn with_clocks() -> Cluster {
    let mut cluster = Cluster::prepare(3, &[STEADY]);
    let library = library();
    for server in &mut cluster.servers {
        step(server, 0);
        server.env = [
            ("LD_PRELOAD", library.display().to_string()),
            ("FAKETIME_TIMESTAMP_FILE", clock_file(server).display().to_string()),
            ("FAKETIME_NO_CACHE", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
        ]
        .map(|(key, value)| (key.to_owned(), value))
        .to_vec();
    }
    cluster.launch();
    cluster
}

/// Seconds of the day in each line of a log: `"ts":"2026-01-31T23:59:59.…`.
fn seconds_in_log(server: &Server) -> Vec<i64> {
    let seconds = |line: &str| {
        let (_, rest) = line.split_once("\"ts\":\"")?;
        let (_, time) = rest.split_once('T')?;
        let mut parts = time.get(..8)?.split(':').map(|part| part.parse::<i64>());
        let mut next = || parts.next()?.ok();
        Some(next()? * 3600 + next()? * 60 + next()?)
    };
    server.log().lines().filter_map(seconds).collect()
}

/// The leader's clock, a follower's, all of them; there and back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_step_of_the_clock_neither_ends_a_lease_nor_keeps_it() {
    let mut cluster = with_clocks();
    let leader = cluster.leader().await;
    let clients = cluster.clients().await;
    let start = now();
    grant(&clients[leader], 1, TTL).await;
    grant(&clients[leader], 2, TTL).await;
    let renewing = renewing(clients[(leader + 1) % 3].clone(), 2);
    let steps: [&[(usize, i64)]; 5] = [
        &[(0, HOUR)],
        &[(0, -HOUR)],
        &[(1, HOUR), (2, -HOUR)],
        &[(0, HOUR), (1, HOUR), (2, HOUR)],
        &[(0, -HOUR), (1, -HOUR), (2, -HOUR)],
    ];
    // The last step comes four fifths of the TTL after the grant.
    let between = Duration::from_secs(TTL.unsigned_abs()) * 4 / 5 / 5;
    for (nth, step_of) in (1..).zip(steps) {
        tokio::time::sleep((between * nth).saturating_sub(start.elapsed())).await;
        for (after, seconds) in step_of {
            step(&cluster.servers[(leader + after) % 3], *seconds);
        }
        for (number, client) in clients.iter().enumerate() {
            let there = has_key(client, 1).await;
            let early = start.elapsed() < Duration::from_secs(TTL.unsigned_abs());
            assert!(there || !early, "lease 1 is gone after step {nth}, by m{number}");
        }
    }
    until_gone(&clients[leader], 1).await;
    let lived = start.elapsed();
    assert!(lived >= Duration::from_secs(TTL.unsigned_abs()), "it ended early, after {lived:?}");
    assert!(!renewing.is_finished(), "a renewal failed");
    assert!(has_key(&clients[leader], 2).await);
    // A new leader with another clock gives what is left, no more and no less.
    for server in &cluster.servers {
        step(server, HOUR);
    }
    cluster.servers[leader].terminate(START_BOUND).expect("it stops");
    assert!(has_key(&clients[(leader + 1) % 3], 2).await);
    assert!(!renewing.is_finished(), "a renewal failed");
    renewing.abort();
    until_gone(&clients[(leader + 1) % 3], 2).await;
    // What it logged shows that it had believed in each step.
    let seconds = seconds_in_log(&cluster.servers[leader]);
    let (first, last) = (seconds.first().unwrap(), seconds.last().unwrap());
    let ahead = (last - first).rem_euclid(24 * HOUR);
    assert!((HOUR - 60..2 * HOUR).contains(&ahead), "the clock did not step: {ahead} s");
}
