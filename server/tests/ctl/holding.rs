//! `lock` and `elect`: who holds, what a command under a lock sees, and that a signal gives it back.

use std::net::TcpListener;
use std::process::Child;

use rustix::process::{Pid, Signal, kill_process};

use super::clients::{Client, Tail, said};
use super::common::{Kind, START_BOUND, Server, poll};

fn interrupt(mut child: Child) -> Option<i32> {
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    child.wait().unwrap().code()
}

/// Waits until so many stand in the queue.
fn wait_queue(server: &Server, count: usize) {
    let found =
        poll(START_BOUND, || (keys(server).matches("name/").count() == count).then_some(()));
    assert!(found.is_some(), "{}", keys(server));
}

fn keys(server: &Server) -> String {
    let output =
        Client::Etcdctl.run(server, &["get", "", "--prefix", "--keys-only"].map(str::to_owned), "");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_lock_is_held_by_one_and_given_back_by_a_signal() {
    let server = Server::start(Kind::subject());
    for (first, second) in [(Client::Keelson, Client::Etcdctl), (Client::Etcdctl, Client::Keelson)]
    {
        let holder = first.spawn(&server, "lock name");
        let mut holder = holder;
        let held = Tail::of(holder.stdout.take().unwrap());
        held.wait("\n\n");
        let mut waiter = second.spawn(&server, "lock name");
        let waiting = Tail::of(waiter.stdout.take().unwrap());
        // Both stand in one queue before the holder goes.
        wait_queue(&server, 2);
        assert_eq!(waiting.text(), "");
        assert!(held.text().starts_with("name/") && keys(&server).contains(held.text().trim()));
        assert_eq!(interrupt(holder), Some(0), "{first:?}");
        waiting.wait("\n\n");
        assert_eq!(interrupt(waiter), Some(0), "{second:?}");
        assert_eq!(keys(&server), "", "what was held is gone");
    }
}

#[test]
fn a_command_under_a_lock_knows_its_key_and_says_how_it_ends() {
    let server = Server::start(Kind::subject());
    let script = "echo $ETCD_LOCK_REV ${ETCD_LOCK_KEY%/*}; exit 3";
    for (revision, client) in [(2, Client::Keelson), (4, Client::Etcdctl)] {
        let args = ["lock", "name", "--", "sh", "-c", script].map(str::to_owned);
        let output = client.run(&server, &args, "");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            format!("{revision} name\n"),
            "{client:?}"
        );
        assert_eq!((output.code, said(&output.stderr).as_str()), (Some(3), "Error: exit status 3"));
        assert_eq!(keys(&server), "");
    }
    for (script, code, told) in
        [("kill -KILL $$", 255, "Error: signal: killed"), ("! read line", 0, "")]
    {
        for client in [Client::Keelson, Client::Etcdctl] {
            let args = ["lock", "name", "--", "sh", "-c", script].map(str::to_owned);
            let output = client.run(&server, &args, "for somebody else\n");
            let ended = (output.code, said(&output.stderr));
            assert_eq!(ended, (Some(code), told.to_owned()), "{client:?} {script}");
        }
    }
    let ours = Client::Keelson.line(&server, "lock name /nonexistent/command");
    let theirs = Client::Etcdctl.line(&server, "lock name /nonexistent/command");
    assert_eq!((ours.code, said(&ours.stderr)), (theirs.code, said(&theirs.stderr)));
}

#[test]
fn one_is_elected_and_all_are_told() {
    let server = Server::start(Kind::subject());
    let mut observer = Client::Keelson.spawn(&server, "elect -l name");
    let told = Tail::of(observer.stdout.take().unwrap());
    for (client, value) in [(Client::Keelson, "one"), (Client::Etcdctl, "two")] {
        let mut leader = client.spawn(&server, &format!("elect name {value}"));
        let leads = Tail::of(leader.stdout.take().unwrap());
        leads.wait(&format!("\n{value}\n"));
        told.wait(&leads.text());
        interrupt(leader);
        assert_eq!(keys(&server), "", "{client:?} has resigned");
    }
    assert_eq!(interrupt(observer), Some(0));
}

#[test]
fn who_is_told_to_stop_waiting_has_failed() {
    let server = Server::start(Kind::subject());
    occupy(&server);
    for line in ["lock name", "lock name true", "elect name value"] {
        for client in [Client::Keelson, Client::Etcdctl] {
            let waiter = client.spawn(&server, line);
            wait_queue(&server, 2);
            kill_process(Pid::from_child(&waiter), Signal::TERM).unwrap();
            let output = waiter.wait_with_output().unwrap();
            let text = said(&String::from_utf8(output.stderr).unwrap());
            let told = (output.status.code(), text.as_str());
            assert_eq!(told, (Some(1), "Error: context canceled"), "{client:?} {line}");
            wait_queue(&server, 1);
        }
    }
}

/// Takes the first place in the queue, as any key below the name does.
fn occupy(server: &Server) {
    assert_eq!(Client::Etcdctl.line(server, "put name/first value").code, Some(0));
}

/// Runs a shell script under the lock, as far as its first line of output.
fn run_locked(server: &Server, ttl: u32, script: &str) -> (Child, Tail) {
    let file = server.folder().join("script");
    std::fs::write(&file, script).unwrap();
    let line = format!("lock name --ttl {ttl} -- sh {}", file.display());
    let mut holder = Client::Keelson.spawn(server, &line);
    let out = Tail::of(holder.stdout.take().unwrap());
    out.wait("begun\n");
    (holder, out)
}

#[test]
fn a_command_has_its_lock_until_it_has_ended() {
    let server = Server::start(Kind::subject());
    let may_end = server.folder().join("may-end");
    let until = format!("until [ -e {} ]; do sleep 0.01; done", may_end.display());
    let script = format!("trap 'echo told' TERM; echo begun; {until}; exit 3");
    let (mut holder, out) = run_locked(&server, 60, &script);
    kill_process(Pid::from_child(&holder), Signal::TERM).unwrap();
    out.wait("told\n");
    assert!(keys(&server).contains("name/"), "the command goes on, and so does the lock");
    std::fs::write(&may_end, "").unwrap();
    assert_eq!(holder.wait().unwrap().code(), Some(3));
    assert_eq!(keys(&server), "");
}

#[test]
fn a_command_does_not_outlive_its_lock() {
    let server = Server::start(Kind::subject());
    let script = "trap 'echo told; exit 0' TERM; echo begun; while :; do sleep 0.01; done";
    // That the lease has ended is heard when it is to be renewed, after a third of this.
    let (holder, out) = run_locked(&server, 15, script);
    let leases = Client::Etcdctl.line(&server, "lease list");
    let leases = String::from_utf8(leases.stdout).unwrap();
    let revoke = format!("lease revoke {}", leases.lines().last().unwrap());
    assert_eq!(Client::Etcdctl.line(&server, &revoke).code, Some(0));
    out.wait("told\n");
    let output = holder.wait_with_output().unwrap();
    let text = said(&String::from_utf8(output.stderr).unwrap());
    let lost = "Error: the lock is lost: its lease expired or was revoked";
    assert_eq!((output.status.code(), text.as_str()), (Some(1), lost));
}

/// Has a server stay away until somebody has asked for it in vain.
fn outage(server: &mut Server) {
    server.kill();
    let nobody = TcpListener::bind(server.endpoint()).unwrap();
    nobody.set_nonblocking(true).unwrap();
    poll(START_BOUND, || nobody.accept().ok()).expect("somebody asks");
    drop(nobody);
    server.launch();
}

/// A third of this passes before a lease is renewed; the rest is for the server's start, however busy
/// the machine is.
const TTL: u32 = 24;

#[test]
fn a_lock_outlives_an_outage() {
    let mut server = Server::start(Kind::subject());
    let line = format!("lock name --ttl {TTL} --dial-timeout=100ms");
    let mut holder = Client::Keelson.spawn(&server, &line);
    Tail::of(holder.stdout.take().unwrap()).wait("\n\n");
    outage(&mut server);
    assert!(keys(&server).contains("name/"));
    assert_eq!(interrupt(holder), Some(0));
    assert_eq!(keys(&server), "");
}

#[test]
fn a_lease_is_kept_alive_beyond_an_outage() {
    let mut server = Server::start(Kind::subject());
    let granted = Client::Keelson.line(&server, &format!("lease grant {TTL}")).stdout;
    let id = String::from_utf8(granted).unwrap().split(' ').nth(1).unwrap().to_owned();
    let line = format!("lease keep-alive {id} --dial-timeout=100ms");
    let mut child = Client::Keelson.spawn(&server, &line);
    let out = Tail::of(child.stdout.take().unwrap());
    let renewed = format!("lease {id} keepalived with TTL({TTL})\n");
    out.wait(&renewed);
    outage(&mut server);
    out.wait(&renewed.repeat(2));
    child.kill().unwrap();
    child.wait().unwrap();
}

#[test]
fn a_lease_is_kept_alive_when_auth_is_enabled() {
    let server = Server::start_with(Kind::subject(), &["--bcrypt-cost=4"]);
    assert_eq!(Client::Etcdctl.line(&server, "user add root:secret").code, Some(0));
    let granted = Client::Keelson.line(&server, &format!("lease grant {TTL}")).stdout;
    let id = String::from_utf8(granted).unwrap().split(' ').nth(1).unwrap().to_owned();
    let line = format!("lease keep-alive {id} --user root:secret");
    let mut child = Client::Keelson.spawn(&server, &line);
    let out = Tail::of(child.stdout.take().unwrap());
    let renewed = format!("lease {id} keepalived with TTL({TTL})\n");
    out.wait(&renewed);
    assert_eq!(Client::Keelson.line(&server, "auth enable").code, Some(0));
    out.wait(&renewed.repeat(2));
    child.kill().unwrap();
    child.wait().unwrap();
}

#[test]
fn who_waits_for_a_lock_waits_for_the_server_too() {
    let mut server = Server::start(Kind::subject());
    occupy(&server);
    let mut waiter = Client::Keelson.spawn(&server, "lock name --ttl 60 --dial-timeout=100ms");
    wait_queue(&server, 2);
    outage(&mut server);
    assert_eq!(Client::Etcdctl.line(&server, "del name/first").code, Some(0));
    Tail::of(waiter.stdout.take().unwrap()).wait("\n\n");
    assert_eq!(interrupt(waiter), Some(0));
}

#[test]
fn an_election_is_watched_whatever_becomes_of_the_server() {
    let mut server = Server::start(Kind::subject());
    let lead = |server: &Server, value: &str| {
        let put = Client::Etcdctl.line(server, &format!("put name/first {value}"));
        assert_eq!(put.code, Some(0));
    };
    lead(&server, "one");
    let mut observer = Client::Keelson.spawn(&server, "elect -l name --dial-timeout=100ms");
    let told = Tail::of(observer.stdout.take().unwrap());
    told.wait("one\n");
    server.kill();
    server.launch();
    lead(&server, "two");
    told.wait("two\n");
    assert_eq!(told.text(), "name/first\none\nname/first\ntwo\n", "each once");
    assert_eq!(interrupt(observer), Some(0));
}
