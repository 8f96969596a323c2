//! What is written passes for bbolt's own: etcd's tool looks at every page of it.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use std::path::PathBuf;
use std::process::Command;

use keelson_bolt::{Plan, Writer};

/// The key count of the etcdutl in the directory that `variable` names, after its check of all pages.
fn entries_counted(variable: &str, file: &std::path::Path) -> u64 {
    let folder =
        std::env::var_os(variable).expect("etcd not found; run the tests through .ci/setup");
    let output = Command::new(PathBuf::from(folder).join("etcdutl"))
        .args(["snapshot", "status", "-w", "json"])
        .arg(file)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let wrong = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{text}{wrong}");
    let count = text.split("\"totalKey\":").nth(1).expect("it counts");
    count.split(',').next().unwrap().parse().unwrap()
}

#[test]
fn files_of_all_shapes_pass_the_check() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("db");
    // Entries, bytes of a key beyond its number, bytes of every seventh value and of the others.
    let shapes = [
        (0, 0, 0, 0),
        (1, 0, 0, 0),
        (240, 10, 3, 3),
        (5000, 10, 100, 700),
        (100_000, 10, 20, 0),
        (300, 3000, 5, 9000),
        (40, 30_000, 100_000, 0),
        (8, 0, 4096, 2_000_000),
    ];
    for (count, key_len, value_len, seventh_len) in shapes {
        let key = |n: u64| [n.to_be_bytes().to_vec(), vec![b'k'; key_len]].concat();
        let value = |n: u64| vec![b'v'; if n.is_multiple_of(7) { seventh_len } else { value_len }];
        let mut plan = Plan::default();
        for name in ["alarm", "data", "meta"] {
            plan.bucket(name.as_bytes()).unwrap();
            for n in 0..if name == "data" { count } else { 0 } {
                plan.entry(key(n).len(), value(n).len()).unwrap();
            }
        }
        let out = std::io::BufWriter::new(std::fs::File::create(&file).unwrap());
        let mut writer = Writer::new(out, plan.finish()).unwrap();
        for name in ["alarm", "data", "meta"] {
            writer.bucket(name.as_bytes()).unwrap();
            for n in 0..if name == "data" { count } else { 0 } {
                writer.entry(&key(n), &value(n)).unwrap();
            }
        }
        writer.finish().unwrap();
        // etcdutl 3.5 counts the entries of all buckets, 3.7 only those of the "key" bucket.
        assert_eq!(entries_counted("KEELSON_ETCD35_DIR", &file), count, "{count} entries");
        assert_eq!(entries_counted("KEELSON_ETCD_DIR", &file), 0, "{count} entries");
    }
}
