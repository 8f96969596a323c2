//! What is said of settings that are wrong, clash, are not supported, or have no effect.

use super::{load_all, mistakes};
use crate::config::Config;

#[test]
fn what_is_not_supported_is_refused_by_name() {
    for (arg, why) in [
        (
            "--discovery-endpoints=http://x:1",
            "discovery of other members is not supported yet: list them in --initial-cluster",
        ),
        (
            "--discovery-srv=example.org",
            "discovery of other members is not supported yet: list them in --initial-cluster",
        ),
        ("--enable-log-rotation", "log rotation is not supported yet"),
        ("--proxy=on", "etcd's proxies are not supported"),
        ("--enable-distributed-tracing", "distributed tracing is not supported yet"),
        (
            "--listen-client-http-urls=http://127.0.0.1:9",
            "a separate HTTP listener is not supported yet: --listen-client-urls serves both HTTP \
             and gRPC",
        ),
        (
            "--auth-token=jwt,priv-key=a,sign-method=ES512",
            "sign-method ES512 is not supported: use ES256, ES384 or EdDSA",
        ),
        (
            "--log-outputs=systemd/journal",
            "systemd/journal is not supported yet: use stderr, which journald captures",
        ),
    ] {
        let flag = arg.split('=').next().unwrap();
        assert_eq!(mistakes(&[arg]), [format!("{flag}: {why}")], "{arg}");
    }
    for zero in ["0", "0s", "0h", "00"] {
        assert_eq!(mistakes(&[&format!("--auto-compaction-retention={zero}")]), [""; 0], "{zero}");
    }
}

#[test]
fn each_mistake_in_a_kind_of_tokens_is_told_with_what_to_do() {
    let methods =
        "RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, HS256, HS384, HS512, EdDSA";
    let kinds = "must be simple, or jwt with options, such as \
                 jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m; got ";
    for (value, why) in [
        ("other", format!("{kinds}\"other\"")),
        ("", format!("{kinds}\"\"")),
        ("JWT", format!("{kinds}\"JWT\"")),
        ("simple,ttl=5m", "simple takes no options: remove \"ttl=5m\"".to_owned()),
        ("jwt", format!("needs sign-method, one of {methods}")),
        (
            "jwt,priv-key=a,sign-method=rs256",
            format!("sign-method must be one of {methods}; got \"rs256\""),
        ),
        (
            "jwt,priv-key=a,sign-method=none",
            "sign-method none would accept forged tokens: use a signing key".to_owned(),
        ),
        (
            "jwt,sign-method=RS256",
            "needs priv-key to sign RS256 tokens, or pub-key to only verify them".to_owned(),
        ),
        (
            "jwt,sign-method=HS512,pub-key=a",
            "needs priv-key, a file that contains the HS512 secret".to_owned(),
        ),
        (
            "jwt,sign-method=none,ttl=0s",
            "sign-method none would accept forged tokens: use a signing key; ttl must be at least \
             1s; got \"0s\""
                .to_owned(),
        ),
        (
            "jwt,sign-method=ES256,priv-key=a,ttl=5",
            "ttl: a duration needs a unit: ns, us, ms, s, m or h; got \"5\"".to_owned(),
        ),
        (
            "jwt,sign-method=ES256,priv-key=a,priv-key=b,key=c,ttl,pub-key=",
            "priv-key is given twice: remove one; unknown option \"key\": valid options are \
             pub-key, priv-key, sign-method and ttl; options have the form name=value; got \
             \"ttl\"; options have the form name=value; got \"pub-key=\""
                .to_owned(),
        ),
        ("jwt,priv-key=a\0,sign-method=RS256", "a path must not contain a zero byte".to_owned()),
    ] {
        let arg = format!("--auth-token={value}");
        assert_eq!(mistakes(&[&arg]), [format!("--auth-token: {why}")], "{value}");
    }
    let variable = [("ETCD_AUTH_TOKEN", "jwt")];
    let wrong = load_all(&[], &variable).unwrap_err().to_string();
    assert!(wrong.starts_with("ETCD_AUTH_TOKEN: needs sign-method"), "{wrong}");
}

#[test]
fn what_has_no_effect_is_noted() {
    for (arg, note) in [
        (
            "--backend-bbolt-freelist-type=array",
            "--backend-bbolt-freelist-type has no effect: Keelson does not use bbolt",
        ),
        (
            "--backend-batch-interval=5ms",
            "--backend-batch-interval has no effect: Keelson does not use bbolt",
        ),
        (
            "--max-wals=9",
            "--max-wals has no effect: WAL segments are removed when the store and followers no \
             longer need them",
        ),
        (
            "--unsafe-no-fsync",
            "--unsafe-no-fsync has no effect: writes are always synced before they are \
             acknowledged",
        ),
        (
            "--snapshot-count=100000",
            "--snapshot-count has no effect: the store flushes by size, and snapshots are created \
             on demand",
        ),
        (
            "--initial-election-tick-advance=false",
            "--initial-election-tick-advance has no effect: the first election uses the normal \
             timeout",
        ),
        ("--enable-pprof", "--enable-pprof has no effect: there is no Go runtime to profile"),
        ("--enable-v2", "--enable-v2 has no effect: there is no v2 API"),
        (
            "--grpc-keepalive-min-time=1s",
            "--grpc-keepalive-min-time has no effect: pings are not rate limited",
        ),
        (
            "--raft-read-timeout=9s",
            "--raft-read-timeout has no effect: an unresponsive peer is reconnected after two \
             election timeouts",
        ),
        (
            "--feature-gates=InitialCorruptCheck=true",
            "feature gate InitialCorruptCheck=true has no effect: data is always compared with \
             peers at startup",
        ),
    ] {
        let loaded = load_all(&[arg], &[]).unwrap();
        assert_eq!(loaded.notes, [note]);
        assert_eq!(loaded.config, Config::default());
    }
    let old = load_all(
        &["--experimental-initial-corrupt-check=true", "--experimental-memory-mlock"],
        &[],
    );
    assert_eq!(
        old.unwrap().notes,
        [
            "--experimental-initial-corrupt-check is a deprecated alias of --feature-gates",
            "--experimental-memory-mlock is a deprecated alias of --memory-mlock",
            "--memory-mlock has no effect: Keelson does not use bbolt",
            "feature gate InitialCorruptCheck=true has no effect: data is always compared with \
             peers at startup",
        ]
    );
}

/// Whoever began with etcd's sample file has the first of them.
#[test]
fn details_of_what_is_not_asked_for_stop_no_start() {
    for arg in [
        "--discovery-fallback=proxy",
        "--discovery-dial-timeout=9s",
        "--distributed-tracing-sampling-rate=5",
    ] {
        let loaded = load_all(&[arg], &[]).unwrap();
        assert_eq!((loaded.notes.len(), loaded.config), (1, Config::default()), "{arg}");
    }
}

#[test]
fn all_mistakes_are_found_at_once() {
    let found = mistakes(&[
        "--name=a=b",
        "--listen-client-urls=http://example.org:2379",
        "--election-timeout=60000",
        "--heartbeat-interval=20000",
        "--max-txn-ops=0",
        "--pre-vote=maybe",
        "--listen-peer-urls=nonsense",
        "--log-level=loud",
        "--watch-progress-notify-interval=0s",
        "--keelson-wal-segment-bytes=1048576",
        "--enable-log-rotation",
        "--unheard-of",
    ]);
    assert_eq!(
        found,
        [
            "--unheard-of: unknown flag",
            "--enable-log-rotation: log rotation is not supported yet",
            "--listen-peer-urls: \"nonsense\" is not a URL of the form http://host:port",
            "--log-level: must be one of \"debug\", \"info\", \"warn\", \"error\", \"dpanic\", \"panic\", \"fatal\"; got \"loud\"",
            "--max-txn-ops: must be a whole number from 1 to 1000000; got \"0\"",
            "--pre-vote: must be true or false; got \"maybe\"",
            "--name: must not contain '=', ',' or a zero byte",
            "--listen-client-urls: http://example.org:2379: the host must be an IP address or localhost",
            "--election-timeout: must be at least 5 times --heartbeat-interval; got 60000ms and 20000ms",
            "--election-timeout: must be at most 50000ms; got 60000ms",
            "--keelson-wal-segment-bytes: must be at least 2 times --max-request-bytes, 3145728; got 1048576",
            "--watch-progress-notify-interval: must be more than zero",
            "--listen-client-urls: needs --advertise-client-urls too, the URLs at which clients \
             reach this member",
        ]
    );
}

#[test]
fn rules_between_settings() {
    for (args, wanted) in [
        (
            &["--initial-cluster=other=http://localhost:2380"][..],
            "--initial-cluster: does not name this member, \"default\"",
        ),
        (
            &["--initial-cluster=default=http://h:1"],
            "--initial-cluster: gives http://h:1 for \"default\", but --initial-advertise-peer-urls gives http://localhost:2380",
        ),
        (
            &["--initial-cluster=default"],
            "--initial-cluster: \"default\" is not of the form name=url",
        ),
        (
            &["--initial-cluster=default=http://localhost:2380,b=http://localhost:2380"],
            "--initial-cluster: http://localhost:2380 is given to two members",
        ),
        (&["--name="], "--name: must not be empty"),
        (
            &["--election-timeout=499"],
            "--election-timeout: must be at least 5 times --heartbeat-interval; got 499ms and 100ms",
        ),
        (&["--heartbeat-interval=0"], "--heartbeat-interval: must be more than zero"),
        (&["--advertise-client-urls="], "--advertise-client-urls: must name at least one URL"),
        (
            &["--listen-metrics-urls=http://127.0.0.1:2379"],
            "--listen-metrics-urls: 127.0.0.1:2379 is used by two listeners",
        ),
        (
            &["--listen-metrics-urls=http://0.0.0.0:9,http://[::]:9"],
            "--listen-metrics-urls: [::]:9 is used by two listeners",
        ),
        (
            &["--listen-metrics-urls=unix://s", "--listen-peer-urls=unix://s"],
            "--listen-metrics-urls: s is used by two listeners",
        ),
        (
            &["--listen-metrics-urls=unix://s,unixs://s"],
            "--listen-metrics-urls: s is used by two listeners",
        ),
        (&["--log-outputs=,"], "--log-outputs: must name at least one output"),
        (
            &["--keelson-wal-segment-bytes=5000000"],
            "--keelson-wal-segment-bytes: must be a multiple of 4096; got 5000000",
        ),
        (
            &["--max-learners=2", "--experimental-max-learners=3"],
            "--experimental-max-learners: is a deprecated alias of --max-learners, which is also \
             set: remove one",
        ),
        (
            &["--auto-compaction-retention=x"],
            "--auto-compaction-retention: must be hours, a duration or revisions; got \"x\"",
        ),
        (&["--data-dir=a\0b"], "--data-dir: a path must not contain a zero byte"),
    ] {
        assert_eq!(mistakes(args).first().map(String::as_str), Some(wanted), "{args:?}");
    }
    for args in [&["--election-timeout=500"][..], &["--election-timeout=50000"]] {
        assert_eq!(mistakes(args), [""; 0], "{args:?}");
    }
}
