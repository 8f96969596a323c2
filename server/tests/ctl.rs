//! `keelson ctl` against etcdctl: the same commands on the same kind of server must print the same,
//! in every form, and exit with the same code.
//!
//! The scripts of `compat/` run with each client on a server of its own. What is random is masked
//! as there. `ctl/*.txt` has commands that those lack, and is run in every form.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test may panic and tell")]

mod beyond;
mod clients;
mod holding;
mod secured;
mod watching;

use crate::{common, normal, pki, script};
use clients::{Client, said, shown};
use common::{Kind, Server};
use normal::{Names, granted_lease};
use script::{Command, parse};

/// The forms of output.
const FORMS: [&str; 5] = ["simple", "json", "fields", "table", "protobuf"];

/// Runs a script with each client on a server of its own and shows all differences. With forms,
/// the whole script is run once in each.
fn compare(script: &str, kind: Kind, forms: &[Option<&str>]) {
    compare_with(Client::Etcdctl, script, kind, forms);
}

fn compare_with(reference: Client, script: &str, kind: Kind, forms: &[Option<&str>]) {
    let commands = parse(script);
    assert!(!commands.is_empty(), "an empty script shows nothing");
    let run_all = |client: Client| {
        let server = match kind {
            Kind::Keelson => Server::start(kind),
            Kind::Etcd => Server::etcd(),
            Kind::Etcd35 => Server::etcd35(),
        };
        let mut lease = None;
        let mut outputs = Vec::new();
        for form in forms {
            for command in &commands {
                outputs.push(run(&server, client, command, *form, &mut lease));
            }
        }
        outputs
    };
    let (ours, theirs) = std::thread::scope(|scope| {
        let theirs = scope.spawn(|| run_all(reference));
        (run_all(Client::Keelson), theirs.join().unwrap())
    });
    let mut differences = Vec::new();
    let named = forms.iter().flat_map(|form| commands.iter().map(move |c| (form, &c.text)));
    for ((form, text), (ours, theirs)) in named.zip(ours.iter().zip(&theirs)) {
        if ours != theirs {
            let form = form.unwrap_or_default();
            differences
                .push(format!("{text} {form}\n--- etcdctl\n{theirs}\n--- keelson ctl\n{ours}"));
        }
    }
    assert!(
        differences.is_empty(),
        "{} of {} commands differ:\n\n{}",
        differences.len(),
        ours.len(),
        differences.join("\n\n")
    );
}

fn run(
    server: &Server,
    client: Client,
    command: &Command,
    form: Option<&str>,
    lease: &mut Option<String>,
) -> String {
    let known = lease.clone().unwrap_or_default();
    let mut args: Vec<_> = command.args.iter().map(|arg| arg.replace("$LEASE", &known)).collect();
    if let Some(form) = form {
        let end = args.iter().position(|arg| arg == "--").unwrap_or(args.len());
        args.splice(end..end, ["-w".to_owned(), form.to_owned()]);
    }
    let output = client.run(server, &args, &command.stdin);
    if let Some(granted) = granted_lease(&String::from_utf8_lossy(&output.stdout)) {
        *lease = Some(granted);
    }
    let command = Command { text: command.text.clone(), args, stdin: String::new() };
    let names = Names::new(server, lease.as_deref());
    let stdout = shown(server, &names, &command, &output.stdout);
    format!(
        "exit {:?}\n{stdout}\n[stderr] {}",
        output.code,
        names.normal_error(&said(&output.stderr))
    )
}

macro_rules! scripts {
    ($($name:ident;)*) => {
        $(#[test]
        fn $name() {
            compare(include_str!(concat!("compat/", stringify!($name), ".txt")), Kind::subject(), &[None]);
        })*
    };
}

scripts! {
    put;
    get;
    get_formats;
    del;
    txn;
    compaction;
    lease;
    endpoint;
    errors;
    auth;
}

/// etcdctl 3.5 prints a stray "(prefix )" for these permissions.
#[test]
fn root_role() {
    compare_with(Client::Etcdctl37, include_str!("compat/root_role.txt"), Kind::Etcd, &[None]);
}

#[test]
fn every_command_in_every_form() {
    let forms = FORMS.map(Some);
    compare(include_str!("ctl/forms.txt"), Kind::Etcd35, &forms);
}

#[test]
fn every_command_in_every_form_here() {
    let forms = FORMS.map(Some);
    compare(include_str!("ctl/forms.txt"), Kind::subject(), &forms);
}

#[test]
fn mistakes_are_told_alike() {
    compare(include_str!("ctl/mistakes.txt"), Kind::Etcd, &[None]);
}

/// Both clients ask one server: then nothing is masked.
#[test]
fn what_is_read_is_equal_to_the_byte() {
    let server = Server::etcd35();
    for command in parse(include_str!("ctl/state.txt")) {
        let output = Client::Etcdctl.run(&server, &command.args, &command.stdin);
        assert_eq!(output.code, Some(0), "{}: {output:?}", command.text);
    }
    for command in parse(include_str!("ctl/reads.txt")) {
        for form in FORMS {
            let args = [command.args.clone(), vec!["-w".to_owned(), form.to_owned()]].concat();
            let theirs = Client::Etcdctl.run(&server, &args, "");
            let ours = Client::Keelson.run(&server, &args, "");
            let text = format!("{} in {form}", command.text);
            assert_eq!(
                String::from_utf8_lossy(&ours.stdout),
                String::from_utf8_lossy(&theirs.stdout),
                "{text}"
            );
            assert_eq!(ours.stdout, theirs.stdout, "{text}");
            assert_eq!(
                (ours.code, said(&ours.stderr)),
                (theirs.code, said(&theirs.stderr)),
                "{text}"
            );
        }
    }
}
