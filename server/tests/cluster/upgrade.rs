//! A rolling upgrade from an earlier release and back, under load. `server/tests/upgrade` runs it.

use std::path::PathBuf;

use super::checker::Checker;
use super::common::{Cluster, Kind, START_BOUND, STEADY, Server, poll, status};
use super::history::History;
use super::integrity::metric;
use super::load::Load;

/// Waits until every member has compared digests with its peers again, and the leader hashes.
async fn check_no_corruption_is_reported(cluster: &Cluster) {
    let leader = &cluster.servers[cluster.leader().await];
    let counters =
        cluster.servers.iter().map(|server| (server, "digest")).chain([(leader, "hash")]);
    let read = |server: &Server, of: &str| {
        metric(server, &format!("keelson_integrity_comparisons_total{{of=\"{of}\"}}"))
    };
    let before: Vec<_> = counters.map(|(server, of)| (server, of, read(server, of))).collect();
    for (server, of, before) in before {
        poll(START_BOUND, || (read(server, of) > before).then_some(())).expect(of);
    }
    for server in &cluster.servers {
        assert_eq!(status(server).await.errors, [""; 0]);
        let log = server.log();
        for report in ["quarantined", "members differ", "members have different data"] {
            assert!(!log.contains(report), "{log}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a build of an earlier release: run server/tests/upgrade"]
async fn three_members_are_upgraded_rolled_back_and_upgraded_again() {
    let old = PathBuf::from(std::env::var_os("KEELSON_OLD_BINARY").expect("KEELSON_OLD_BINARY"));
    let new = Kind::Keelson.program();
    let mut cluster = Cluster::prepare(3, &[STEADY, "--corrupt-check-time=1s"]);
    cluster.servers.iter_mut().for_each(|server| server.program.clone_from(&old));
    cluster.launch();
    let mut checker = Checker::new();
    let steps =
        [&new, &old, &new].into_iter().flat_map(|to| (0..3).map(move |member| (to, member)));
    for (step, (program, member)) in (0..).zip(steps) {
        let load = Load::start_on(&cluster.servers, step, step).await;
        load.does(500).await;
        // The first release may time out a forwarded write when its leader stops.
        load.about_to_die();
        let server = &mut cluster.servers[member];
        // The last pass starts the new release on an unflushed WAL tail.
        if step < 6 {
            assert!(server.terminate(START_BOUND).unwrap().success());
        }
        server.kill();
        server.program.clone_from(program);
        server.launch();
        load.does(500).await;
        load.stop();
        let ops = load.join().await;
        let client = cluster.servers[member].client().await;
        checker.check(&ops, History::read(&client, checker.revision(), checker.state()).await);
        cluster.check_same_data().await;
        check_no_corruption_is_reported(&cluster).await;
        let upgraded: Vec<_> =
            cluster.servers.iter().filter(|server| server.program == new).collect();
        for server in &upgraded {
            let level = metric(server, "keelson_feature_level{kind=\"available\"}");
            assert_eq!(level > 1.0, upgraded.len() == 3, "step {step}");
        }
        println!("step {step}: {} operations checked", ops.len());
    }
    checker.check_again(&cluster.servers[0].client().await).await;

    // Once a feature of a higher level has been used, the old release refuses the data.
    cluster.kill();
    let server = &mut cluster.servers[0];
    server.flags.push("--force-new-cluster".to_owned());
    server.launch();
    server.flags.pop();
    server.terminate(START_BOUND).unwrap();
    server.program = old;
    let refused = server.try_launch().expect_err("it does not know revision jumps");
    assert!(refused.log.contains("not older than the cluster"), "{}", refused.log);
    server.program = new;
    server.launch();
}
