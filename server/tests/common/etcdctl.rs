//! Runs etcd's own command line client.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use super::server::{Server, etcd_program};

/// By default a client gives up a login after 2 s and anything else after 5 s, which a busy machine may
/// take.
static PATIENCE: [&str; 2] = ["--dial-timeout=60s", "--command-timeout=60s"];

/// Flags with which a client waits for as long as a test does. Of a flag that is given twice the last
/// one counts, so they stand before the others.
pub fn patient(args: &[String]) -> &'static [&'static str] {
    // A backup takes what it takes, unless it is told how long that may be.
    let is_backup = args.iter().any(|arg| arg == "snapshot");
    if is_backup { &PATIENCE[..1] } else { &PATIENCE }
}

/// What a command did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CtlOutput {
    pub code: Option<i32>,
    pub stdout: Vec<u8>,
    pub stderr: String,
}

/// Runs etcdctl against a server.
pub fn etcdctl(server: &Server, args: &[String], stdin: &str) -> CtlOutput {
    let mut command = Command::new(etcd_program("etcdctl"));
    command.args(patient(args)).args(args).env_clear();
    command.env("ETCDCTL_ENDPOINTS", server.endpoint());
    output(command, stdin)
}

/// Runs etcdctl against several endpoints; named by a flag, because some commands that ask all
/// members refuse the variable.
pub fn etcdctl_on(endpoints: &str, args: &[String]) -> CtlOutput {
    let mut command = Command::new(etcd_program("etcdctl"));
    command.arg(format!("--endpoints={endpoints}")).args(patient(args)).args(args).env_clear();
    output(command, "")
}

/// The same, started in a folder.
pub fn etcdctl_in(folder: &Path, endpoints: &str, args: &[String]) -> CtlOutput {
    let mut command = Command::new(etcd_program("etcdctl"));
    command.arg(format!("--endpoints={endpoints}")).args(patient(args)).args(args);
    command.env_clear().current_dir(folder);
    output(command, "")
}

/// What a command does with an input.
pub fn output(mut command: Command, stdin: &str) -> CtlOutput {
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = piped.spawn().unwrap();
    // A command that reads no input may be gone already.
    child.stdin.take().unwrap().write_all(stdin.as_bytes()).ok();
    let output = child.wait_with_output().unwrap();
    CtlOutput {
        code: output.status.code(),
        stdout: output.stdout,
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}
