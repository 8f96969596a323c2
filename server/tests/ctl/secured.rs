//! Certificates, logins and passwords of `keelson ctl`.

use super::clients::{Client, said};
use super::common::{CtlOutput, Kind, START_BOUND, Server, output, patient, poll};
use super::pki::{Authority, Files, Wanted};

#[test]
fn certificates_open_what_they_open_for_etcdctl() {
    let (ca, foreign) = (Authority::new("ca"), Authority::new("foreign"));
    let files = Files::new(&ca.pem(), &ca.issue(&Wanted::default()));
    let others = Files::new(&foreign.pem(), &foreign.issue(&Wanted::default()));
    let mut server = Server::prepare(Kind::subject(), &[]);
    server.schemes.0 = "https";
    server.flags.extend(files.flags(""));
    server.launch();
    let flags = files.ctl_flags();
    let run = |client: Client, flags: &[String], endpoint: &str, line: &str| {
        let mut command = client.command();
        command.arg(format!("--endpoints={endpoint}")).args(patient(&[]));
        command.args(flags).args(line.split(' '));
        output(command, "")
    };
    let (url, bare) = (server.client_url(), server.endpoint());
    let done = |client, line: &str| {
        let output = run(client, &flags, &url, line);
        assert_eq!(output.code, Some(0), "{line}: {output:?}");
        output
    };
    done(Client::Keelson, "put key value");
    for line in ["get key", "get key -w json", "member list", "endpoint status --cluster"] {
        assert_eq!(done(Client::Keelson, line), done(Client::Etcdctl, line), "{line}");
    }
    // With certificates an endpoint without a scheme is secured.
    assert_eq!(run(Client::Keelson, &flags, &bare, "get key").code, Some(0));
    let skip = [&flags[1..], &["--insecure-skip-tls-verify".to_owned()]].concat();
    assert_eq!(run(Client::Keelson, &skip, &url, "get key").code, Some(0));
    let refused = |flags: &[String], endpoint: &str, why: &str| {
        // It tries until its time is over, and a busy machine may need all of that for one handshake.
        let told = ["1s", "10s", "60s"].into_iter().any(|time| {
            let line = format!("get key --dial-timeout={time} --command-timeout={time}");
            let output = run(Client::Keelson, flags, endpoint, &line);
            assert_eq!(output.code, Some(1), "{output:?}");
            assert_eq!(said(&output.stderr), "Error: context deadline exceeded");
            output.stderr.contains(why)
        });
        assert!(told, "{why:?} is not told");
    };
    refused(&others.ctl_flags(), &url, "UnknownIssuer");
    refused(&flags[1..], &url, "UnknownIssuer");
    let plain = url.replace("https", "http");
    refused(&flags, &plain, "");
}

fn as_user(server: &Server, client: Client, flags: &[&str], line: &str, stdin: &str) -> CtlOutput {
    let mut command = client.command();
    command.env("ETCDCTL_ENDPOINTS", server.endpoint()).args(patient(&[]));
    command.args(flags).args(line.split(' '));
    output(command, stdin)
}

#[test]
fn users_log_in_by_flag_variable_and_question() {
    let server = Server::start_with(Kind::subject(), &[]);
    for line in ["user add root:sec:ret", "put key value", "auth enable"] {
        assert_eq!(Client::Keelson.line(&server, line).code, Some(0), "{line}");
    }
    let same = |flags: &[&str], stdin: &str| {
        let ours = as_user(&server, Client::Keelson, flags, "get key", stdin);
        let theirs = as_user(&server, Client::Etcdctl, flags, "get key", stdin);
        assert_eq!(ours.code, theirs.code, "{flags:?} {ours:?}");
        assert_eq!(ours.stdout, theirs.stdout, "{flags:?}");
        assert_eq!(said(&ours.stderr), said(&theirs.stderr), "{flags:?}");
        (ours.code, String::from_utf8(ours.stdout).unwrap(), ours.stderr)
    };
    let read = (Some(0), "key\nvalue\n".to_owned(), String::new());
    assert_eq!(same(&["--user=root:sec:ret"], ""), read);
    assert_eq!(same(&["--user", "root", "--password", "sec:ret"], ""), read);
    assert_eq!(same(&["--user=root"], "sec:ret\n").1, "Password: \nkey\nvalue\n");
    assert_eq!(same(&["--user=root:wrong"], "").0, Some(2));
    let (code, _, stderr) = same(&[], "");
    assert_eq!(code, Some(1));
    assert!(stderr.contains("Hint: authentication is enabled: pass --user"), "{stderr}");
    let mut command = Client::Keelson.command();
    command.env("ETCDCTL_ENDPOINTS", server.endpoint()).env("ETCDCTL_USER", "root:sec:ret");
    command.args(["get", "key"]);
    let output = output(command, "");
    assert_eq!(output.stdout, b"key\nvalue\n");
}

#[test]
fn who_may_not_stand_in_a_queue_is_told_so() {
    for server in [Server::start(Kind::subject()), Server::etcd()] {
        for line in ["user add root:secret", "auth enable"] {
            assert_eq!(Client::Keelson.line(&server, line).code, Some(0), "{line}");
        }
        for line in ["lock name", "elect name value", "elect -l name"] {
            let mut child = Client::Keelson.spawn(&server, line);
            let ended = poll(START_BOUND, || child.try_wait().unwrap());
            child.kill().ok();
            let output = child.wait_with_output().unwrap();
            let text = said(&String::from_utf8(output.stderr).unwrap());
            let told = (ended.and_then(|status| status.code()), text.as_str());
            assert_eq!(told, (Some(1), "Error: etcdserver: user name is empty"), "{line}");
        }
    }
}

#[test]
fn a_login_that_ran_out_is_renewed() {
    let server = Server::start_with(Kind::subject(), &["--auth-token-ttl=2"]);
    for line in ["user add root:secret", "put key value", "auth enable"] {
        assert_eq!(Client::Keelson.line(&server, line).code, Some(0), "{line}");
    }
    // Between two renewals of a lease lies twice the life of a token.
    let granted = as_user(&server, Client::Keelson, &["--user=root:secret"], "lease grant 12", "");
    let granted = String::from_utf8(granted.stdout).unwrap();
    let id = granted.split(' ').nth(1).unwrap();
    let mut child =
        Client::Keelson.spawn(&server, &format!("--user=root:secret lease keep-alive {id}"));
    let out = super::clients::Tail::of(child.stdout.take().unwrap());
    out.wait(&format!("lease {id} keepalived with TTL(12)\n").repeat(3));
    child.kill().unwrap();
    child.wait().unwrap();
}
