//! The three sources together; each other subject has a file below.

mod chance;
mod flags;
mod refused;
mod tls;

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::*;

fn no_file(_: &Path) -> io::Result<String> {
    Err(io::ErrorKind::NotFound.into())
}

fn load_all(args: &[&str], vars: &[(&str, &str)]) -> Result<Loaded, Rejected> {
    let vars = vars.iter().map(|(k, v)| (k.into(), v.into()));
    load(Sources::new(args.iter().map(OsString::from), vars), &no_file)
}

fn load_file(text: &str, args: &[&str]) -> Result<Loaded, Rejected> {
    let args = ["--config-file", "x.yaml"].iter().chain(args).map(OsString::from);
    load(Sources::new(args, []), &|_| Ok(text.to_owned()))
}

#[track_caller]
fn config(args: &[&str]) -> Config {
    load_all(args, &[]).unwrap_or_else(|e| panic!("{args:?}: {e}")).config
}

fn mistakes(args: &[&str]) -> Vec<String> {
    let first = load_all(args, &[]).and_then(|loaded| loaded.config.validate_first_start());
    let found = first.map_err(|rejected| rejected.mistakes).err().unwrap_or_default();
    found.iter().map(Mistake::to_string).collect()
}

#[test]
fn urls_of_one_member() {
    let config = config(&[
        "--name=infra0",
        "--initial-advertise-peer-urls=http://10.0.1.10:2380",
        "--listen-peer-urls=http://10.0.1.10:2380",
        "--listen-client-urls=http://10.0.1.10:2379,http://127.0.0.1:2379",
        "--advertise-client-urls=http://infra0.example:2379",
        "--initial-cluster=infra0=http://10.0.1.10:2380",
    ]);
    let bound: Vec<_> = config.client.listen_urls.iter().filter_map(Url::bind_address).collect();
    assert_eq!(bound, ["10.0.1.10:2379".parse().unwrap(), "127.0.0.1:2379".parse().unwrap()]);
    assert_eq!(config.client.advertise_urls[0].to_string(), "http://infra0.example:2379");
    assert_eq!(config.member.data_dir, PathBuf::from("infra0.etcd"));
}

#[test]
fn an_address_given_twice_is_one() {
    let twice = "--listen-client-urls=http://127.0.0.1:1,http://127.0.0.1:1,http://127.0.0.1:2";
    let config = config(&[twice, "--advertise-client-urls=http://127.0.0.1:1"]);
    let urls: Vec<_> = config.client.listen_urls.iter().map(Url::to_string).collect();
    assert_eq!(urls, ["http://127.0.0.1:1", "http://127.0.0.1:2"]);
}

#[test]
fn the_environment_is_read_and_clashes_with_flags() {
    let vars = [
        ("ETCD_NAME", "e"),
        ("ETCD_WAL_DIR", ""),
        ("ETCD_NO_SUCH", "1"),
        ("ETCD_VERSION", "v3.5.1"),
        ("ETCDCTL_API", "3"),
        ("KEELSON_CLIENT_THREADS", "2"),
    ];
    let loaded = load_all(&[], &vars).unwrap();
    assert_eq!(loaded.config.member.name, "e");
    assert_eq!(loaded.config.client.threads, 2);
    assert_eq!(
        loaded.notes,
        [
            "unrecognized environment variable ETCD_NO_SUCH",
            "unrecognized environment variable ETCD_VERSION"
        ]
    );
    let clash = load_all(&["--name=f"], &vars).unwrap_err();
    assert_eq!(clash.to_string(), "ETCD_NAME: is also given as --name: remove one of them");
    assert_eq!(clash.exit_code(), 1);
    let bad = load_all(&[], &[("ETCD_MAX_TXN_OPS", "many")]).unwrap_err();
    assert_eq!(
        bad.to_string(),
        "ETCD_MAX_TXN_OPS: must be a whole number from 1 to 1000000; got \"many\""
    );
    assert_eq!(bad.exit_code(), 1);
}

#[test]
fn a_file_replaces_all_other_sources() {
    let loaded = load_file(
        "name: f\nwarning-apply-duration: 2000000000\nmade-up: 1\n",
        &["--max-txn-ops=7"],
    );
    let loaded = loaded.unwrap();
    assert_eq!(loaded.config.member.name, "f");
    assert_eq!(loaded.config.limits.max_txn_ops, 128);
    assert_eq!(loaded.config.limits.warning_apply_duration, Duration::from_secs(2));
    assert_eq!(
        loaded.notes,
        [
            "--config-file is given, so these are ignored: --max-txn-ops",
            "unrecognized key \"made-up\" in the configuration file",
        ]
    );
    let bad = load_file("name: ''\nclient-transport-security: {cert-file: /c}\n", &[]).unwrap_err();
    assert_eq!(bad.exit_code(), 1);
    assert_eq!(
        bad.mistakes.iter().map(Mistake::to_string).collect::<Vec<_>>(),
        ["--name: must not be empty", "--cert-file: needs --key-file too"]
    );
    let by_env = Sources::new([], [("ETCD_CONFIG_FILE".into(), "x.yaml".into())]);
    let loaded = load(by_env, &|_| Ok("name: g".into())).unwrap();
    assert_eq!(loaded.config.member.name, "g");
    let by_both = ["ETCD_CONFIG_FILE", "ETCD_NAME"].map(|name| (name.into(), "y.yaml".into()));
    let by_both = Sources::new(["--config-file=x.yaml", "--name=a"].map(OsString::from), by_both);
    let loaded = load(by_both, &|path| Ok(format!("name: {}", path.display())));
    assert_eq!(loaded.unwrap().config.member.name, "x.yaml", "what does not count cannot clash");
}

/// As a flag it is refused, by etcd too.
#[test]
fn a_file_may_leave_out_what_clients_are_told() {
    let loaded = load_file("listen-client-urls: http://0.0.0.0:2379\n", &[]).unwrap();
    assert_eq!(loaded.config.client.advertise_urls, Config::default().client.advertise_urls);
    let [note] = &loaded.notes[..] else { panic!("{:?}", loaded.notes) };
    assert!(note.contains("needs --advertise-client-urls"), "{note}");
}

#[test]
fn the_sample_of_the_package_is_a_configuration_that_holds() {
    let loaded = load_file(include_str!("../../packaging/keelson.yaml"), &[]).unwrap();
    assert_eq!(loaded.notes, Vec::<String>::new(), "nothing in it is without effect");
    let config = loaded.config;
    assert_eq!(config.member.initial_cluster.len(), 3);
    assert!(config.client.tls.client_cert_auth && config.peer.tls.client_cert_auth);
    assert_eq!(config.limits.quota_backend_bytes, Some(8 << 30));
}

/// With a file, `--force-new-cluster` itself would be ignored.
#[test]
fn the_runbook_for_a_lost_majority_adds_a_line_that_counts() {
    let runbook = include_str!("../../../docs/operations/members.md");
    let (_, rest) = runbook.split_once("keelson.yaml; echo '").unwrap();
    let (line, _) = rest.split_once('\'').unwrap();
    let file = format!("{}{line}\n", include_str!("../../packaging/keelson.yaml"));
    let loaded = load_file(&file, &[]).unwrap();
    assert_eq!((loaded.config.member.force_new_cluster, loaded.notes), (true, vec![]));
}

#[test]
fn lines_that_runbooks_add_to_the_sample_count() {
    let pages = [
        include_str!("../../../docs/operations/members.md"),
        include_str!("../../../docs/operations/certificates.md"),
    ];
    let added = |line: &'static str| {
        line.strip_prefix("echo '")?.split_once("' >>/etc/keelson/keelson.yaml")
    };
    let lines: Vec<_> = pages.into_iter().flat_map(str::lines).filter_map(added).collect();
    assert_eq!(lines.len(), 2, "{lines:?}");
    for (line, _) in lines {
        let file = format!("{}{line}\n", include_str!("../../packaging/keelson.yaml"));
        assert_eq!(load_file(&file, &[]).unwrap().notes, Vec::<String>::new(), "{line}");
    }
}
