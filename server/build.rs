//! Sets `KEELSON_GIT_SHA` for `--version`, unless the environment already does.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=KEELSON_GIT_SHA");
    if env::var_os("KEELSON_GIT_SHA").is_some() {
        return;
    }
    // Tracking HEAD in debug builds would recompile the server and its tests after every commit.
    if env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
        println!("cargo::rustc-env=KEELSON_GIT_SHA=debug-build");
        return;
    }
    let Some(commit) = rev_parse(&["--short", "HEAD"]) else { return };
    println!("cargo::rustc-env=KEELSON_GIT_SHA={commit}");
    for name in ["HEAD", "refs/heads", "reftable"] {
        if let Some(path) = rev_parse(&["--git-path", name]).filter(|path| Path::new(path).exists())
        {
            println!("cargo::rerun-if-changed={path}");
        }
    }
}

/// `--git-dir` keeps git from finding an unrelated repository around an unpacked source archive.
fn rev_parse(args: &[&str]) -> Option<String> {
    let output =
        Command::new("git").args(["--git-dir=../.git", "rev-parse"]).args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
