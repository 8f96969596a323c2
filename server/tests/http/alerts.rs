//! The alerts that are shipped name metrics that there are.

use std::collections::BTreeSet;
use std::process::Command;

use serde_yaml_ng::Value;

use super::families::all;

const ALERTS: &str = include_str!("../../../docs/operations/alerts.yml");
const GUIDE: &str = include_str!("../../../docs/operations/monitoring.md");

/// The names of metrics in an expression: whatever begins as ours do.
fn named(expression: &str) -> BTreeSet<String> {
    let words = expression.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    let metric = |word: &&str| {
        ["etcd_", "keelson_", "grpc_server_", "process_", "os_fd_"]
            .iter()
            .any(|prefix| word.starts_with(prefix))
    };
    words.filter(metric).map(str::to_owned).collect()
}

fn rules() -> Vec<Value> {
    let file: Value = serde_yaml_ng::from_str(ALERTS).unwrap();
    let groups = file["groups"].as_sequence().unwrap();
    groups.iter().flat_map(|group| group["rules"].as_sequence().unwrap().clone()).collect()
}

#[test]
fn alerts_name_metrics_that_there_are() {
    let families = all();
    let exists = |name: &str| {
        families.iter().any(|family| match name.strip_prefix(family.name) {
            Some("") => family.kind != "histogram",
            Some("_bucket" | "_sum" | "_count") => family.kind == "histogram",
            _ => false,
        })
    };
    let rules = rules();
    assert!(rules.len() >= 15, "{} alerts", rules.len());
    for rule in &rules {
        let alert = rule["alert"].as_str().unwrap();
        let names = named(rule["expr"].as_str().unwrap());
        assert!(!names.is_empty(), "{alert} looks at nothing");
        for name in names {
            assert!(exists(&name), "{alert} looks at {name}, which there is not");
        }
    }
    assert!(!exists("keelson_no_such_thing") && !exists("etcd_disk_wal_fsync_duration_seconds"));
}

#[test]
fn alerts_are_whole_and_explained() {
    for rule in rules() {
        let alert = rule["alert"].as_str().unwrap();
        assert!(rule["labels"]["severity"].as_str().is_some(), "{alert} has no severity");
        for text in ["summary", "description"] {
            assert!(rule["annotations"][text].as_str().is_some(), "{alert} has no {text}");
        }
        assert!(GUIDE.contains(&format!("`{alert}`")), "{alert} is not in the guide");
    }
}

#[test]
fn all_of_our_own_metrics_are_explained() {
    for family in all().iter().filter(|family| family.name.starts_with("keelson_")) {
        assert!(
            GUIDE.contains(&format!("`{}`", family.name)),
            "{} is not in the guide",
            family.name
        );
    }
}

#[test]
fn alerts_pass_their_promtool_tests() {
    let run = |command: &mut Command| {
        let output = command.output().unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{command:?} failed:\n{stdout}{stderr}");
        stdout
    };
    let server = env!("CARGO_MANIFEST_DIR");
    let promtool = run(&mut Command::new(format!("{server}/../.ci/fetch-promtool")));
    let tests = format!("{server}/tests/http/alerts_test.yml");
    run(Command::new(promtool.trim_end()).args(["test", "rules", &tests]));
}
