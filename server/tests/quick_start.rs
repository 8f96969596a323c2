//! Runs the commands of the README's quick start.

use std::os::unix::fs::symlink;
use std::process::Command;

use crate::common::{Kind, Server, output};

const README: &str = include_str!("../../README.md");

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    text.split_once(start).expect(start).1.split_once(end).expect(end).0
}

#[test]
fn the_readme_commands_work() {
    let run = between(README, ".ci/setup cargo run ", "\n");
    let mut server = Server::prepare(Kind::Keelson, &[]);
    let home = server.folder().to_owned();
    let flags = run.split_once(" -- ").unwrap().1.split(' ');
    server.flags.extend(flags.map(|flag| flag.replace("/tmp", home.to_str().unwrap())));
    server.launch();

    // The test binary stands in for the one that the README's run command builds.
    let built = home.join(".cache/keelson/target").join(between(run, "--profile ", " "));
    std::fs::create_dir_all(&built).unwrap();
    symlink(&server.program, built.join(between(run, "--bin ", " "))).unwrap();
    let script = between(between(README, "## Quick start", "\n## "), "```sh\n", "```");
    let mut shell = Command::new("bash");
    shell.args(["-euc", script]).env_clear().env("HOME", &home).env("PATH", "/usr/bin:/bin");
    shell.env("ETCDCTL_ENDPOINTS", server.endpoint());
    let result = output(shell, "");

    assert_eq!((result.code, result.stderr.as_str()), (Some(0), ""));
    let stdout = String::from_utf8(result.stdout).unwrap();
    let (keys, status) = stdout.split_once('+').expect("a table");
    assert_eq!(keys, "OK\ngreeting\nhello\ngreeting\n\nSUCCESS\n\nOK\ngoodbye\n");
    assert!(status.contains(&server.endpoint()) && status.contains("true"), "{status}");
}
