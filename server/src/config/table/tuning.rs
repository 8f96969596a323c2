//! Timing, limits, storage, and what the member tells about itself.

use super::super::flag::{Kind, Section, Support};
use super::listen::LISTEN_METRICS;
use super::partly::log_outputs;
use super::{BOOL, DURATION, INT, LIST, MILLIS, TEXT, row, uint, used};

const NO_BBOLT: Support = Support::Inert("Keelson does not use bbolt");
/// Where etcd looks from time to time.
const LOOKS_ALWAYS: Support = Support::Inert("the leader checks member versions continuously");

const TRACING_MISSING: Support = Support::Missing("distributed tracing is not supported yet");
/// What says how to trace, and not that it be done.
const TRACING_DETAIL: Support = Support::Inert("tracing is not supported");
const OWN_PACE: Support = Support::Inert("compaction deletes whole SST files in the background");

pub(super) const RAFT: Section = Section {
    title: "Raft timing",
    flags: &[
        used("heartbeat-interval", MILLIS, "100", "interval between leader heartbeats, in ms"),
        used(
            "election-timeout",
            MILLIS,
            "1000",
            "time without a leader before an election, in ms; from 5 heartbeat intervals to 50000",
        ),
        row(
            "initial-election-tick-advance",
            BOOL,
            "true",
            "shorten the first election timeout after startup",
            Support::Inert("the first election uses the normal timeout"),
        ),
        used(
            "pre-vote",
            BOOL,
            "true",
            "run a pre-vote before each election, so that an isolated member cannot disrupt the \
             leader",
        ),
        row(
            "snapshot-count",
            uint(0, u64::MAX),
            "10000",
            "number of applied Raft entries between snapshots",
            Support::Inert("the store flushes by size, and snapshots are created on demand"),
        ),
        used(
            "snapshot-catchup-entries",
            uint(0, u64::MAX),
            "5000",
            "number of applied Raft entries to keep for slow followers",
        ),
    ],
};

pub(super) const LIMITS: Section = Section {
    title: "Limits",
    flags: &[
        used(
            "max-txn-ops",
            uint(1, 1_000_000),
            "128",
            "maximum number of operations in a transaction",
        ),
        used(
            "max-request-bytes",
            uint(1, 64 << 20),
            "1572864",
            "maximum size of an encoded request, in bytes; up to 64 MiB",
        ),
        used(
            "quota-backend-bytes",
            INT,
            "0",
            "storage quota that raises the NOSPACE alarm, in bytes; 0 means 2 GiB, negative \
             disables it",
        ),
        used(
            "warning-apply-duration",
            DURATION,
            "100ms",
            "log a warning when applying a request takes longer than this",
        ),
        used(
            "warning-unary-request-duration",
            DURATION,
            "300ms",
            "log a warning when a unary request takes longer than this",
        ),
    ],
};

pub(super) const STORAGE: Section = Section {
    title: "Storage",
    flags: &[
        row("backend-batch-interval", DURATION, "0s", "time between bbolt commits", NO_BBOLT),
        row(
            "backend-batch-limit",
            uint(0, u64::MAX),
            "0",
            "maximum number of writes per bbolt commit",
            NO_BBOLT,
        ),
        row(
            "backend-bbolt-freelist-type",
            Kind::OneOf(&["array", "map"]),
            "map",
            "bbolt freelist type: array or map",
            NO_BBOLT,
        ),
        row(
            "bootstrap-defrag-threshold-megabytes",
            uint(0, u64::MAX),
            "0",
            "reclaimable space that triggers defragmentation at startup, in MiB",
            NO_BBOLT,
        ),
        row("memory-mlock", BOOL, "false", "lock the bbolt file in memory", NO_BBOLT),
        row(
            "unsafe-no-fsync",
            BOOL,
            "false",
            "skip fsync",
            Support::Inert("writes are always synced before they are acknowledged"),
        ),
        row(
            "max-wals",
            uint(0, u64::MAX),
            "5",
            "number of WAL files to keep",
            Support::Inert(
                "WAL segments are removed when the store and followers no longer need them",
            ),
        ),
        row(
            "max-snapshots",
            uint(0, u64::MAX),
            "5",
            "number of snapshot files to keep",
            Support::Inert("snapshots are removed after use"),
        ),
    ],
};

pub(super) const COMPACTION: Section = Section {
    title: "Compaction",
    flags: &[
        used(
            "auto-compaction-mode",
            Kind::OneOf(&["periodic", "revision"]),
            "periodic",
            "how to read --auto-compaction-retention: periodic (time) or revision (count)",
        ),
        used(
            "auto-compaction-retention",
            TEXT,
            "0",
            "history to keep: hours or a duration in periodic mode, else revisions; 0 keeps all",
        ),
        row(
            "compaction-batch-limit",
            uint(0, u64::MAX),
            "1000",
            "number of revisions per compaction batch",
            OWN_PACE,
        ),
        row(
            "compaction-sleep-interval",
            DURATION,
            "10ms",
            "pause between compaction batches",
            OWN_PACE,
        ),
    ],
};

pub(super) const WATCH: Section = Section {
    title: "Watch",
    flags: &[used(
        "watch-progress-notify-interval",
        DURATION,
        "10m",
        "interval between progress notifications on an idle watch",
    )],
};

pub(super) const LOGGING: Section = Section {
    title: "Logging",
    flags: &[
        used("logger", Kind::OneOf(&["zap"]), "zap", "logger whose format to use; only zap"),
        used(
            "log-level",
            Kind::OneOf(&["debug", "info", "warn", "error", "dpanic", "panic", "fatal"]),
            "info",
            "minimum log level: debug, info, warn or error",
        ),
        used(
            "log-format",
            Kind::OneOf(&["json", "console"]),
            "json",
            "log format: json or console",
        ),
        row(
            "log-outputs",
            LIST,
            "default",
            "log destinations: stderr, stdout, default (stderr) or file paths",
            Support::Partly(log_outputs),
        ),
        row(
            "enable-log-rotation",
            BOOL,
            "false",
            "rotate log files",
            Support::Missing("log rotation is not supported yet"),
        ),
        row(
            "log-rotation-config-json",
            TEXT,
            "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \"localtime\": false, \
             \"compress\": false}",
            "log rotation settings, as JSON",
            Support::Inert("log files are not rotated"),
        ),
    ],
};

pub(super) const METRICS: Section = Section {
    title: "Metrics and tracing",
    flags: &[
        used(
            "metrics",
            Kind::OneOf(&["basic", "extensive"]),
            "basic",
            "metrics detail: basic, or extensive to add a latency histogram per RPC",
        ),
        LISTEN_METRICS,
        row(
            "enable-pprof",
            BOOL,
            "false",
            "serve /debug/pprof/",
            Support::Inert("there is no Go runtime to profile"),
        ),
        row(
            "enable-distributed-tracing",
            BOOL,
            "false",
            "export OpenTelemetry traces",
            TRACING_MISSING,
        ),
        row(
            "distributed-tracing-address",
            TEXT,
            "localhost:4317",
            "address of the trace collector",
            TRACING_DETAIL,
        ),
        row(
            "distributed-tracing-service-name",
            TEXT,
            "etcd",
            "service name in traces",
            TRACING_DETAIL,
        ),
        row("distributed-tracing-instance-id", TEXT, "", "instance id in traces", TRACING_DETAIL),
        row(
            "distributed-tracing-sampling-rate",
            uint(0, 1_000_000),
            "0",
            "traces per million requests",
            TRACING_DETAIL,
        ),
    ],
};

pub(super) const CHECKS: Section = Section {
    title: "Corruption checks and feature gates",
    flags: &[
        used(
            "corrupt-check-time",
            DURATION,
            "0s",
            "interval between hash comparisons with peers; 0 chooses one from the cost of a check",
        ),
        used(
            "compact-hash-check-time",
            DURATION,
            "1m",
            "minimum interval between hash comparisons triggered by compaction",
        ),
        row(
            "downgrade-check-time",
            DURATION,
            "5s",
            "interval between downgrade status checks",
            LOOKS_ALWAYS,
        ),
        used("feature-gates", TEXT, "", "features to turn on or off: Name=true,..."),
    ],
};

pub(super) const KEELSON: Section = Section {
    title: "Keelson-specific flags (environment: KEELSON_..., without ETCD_)",
    flags: &[
        used(
            "keelson-memory-budget-bytes",
            uint(64 << 20, 1 << 42),
            "134217728",
            "memory for write buffers, block cache and metadata cache, in bytes; 64 MiB to 4 TiB",
        ),
        used(
            "keelson-client-threads",
            uint(0, 1_024),
            "0",
            "number of threads that serve clients; 0 means one per core",
        ),
        used(
            "keelson-wal-segment-bytes",
            uint(1 << 20, keelson_wal::SEGMENT_BYTES_MAX),
            "67108864",
            "WAL segment size in bytes; 1 MiB to 1 GiB, a multiple of 4 KiB, at least twice \
             --max-request-bytes",
        ),
        used(
            "keelson-catchup-bytes",
            uint(0, 1 << 42),
            "268435456",
            "WAL to keep for slow followers beyond --snapshot-catchup-entries, in bytes; up to 4 \
             TiB",
        ),
        used(
            "keelson-snapshot-bytes-per-second",
            uint(1 << 16, 1 << 40),
            "104857600",
            "rate limit for snapshots sent to peers, in bytes per second; 64 KiB to 1 TiB",
        ),
    ],
};
