//! Who this member is and how its cluster is put together.

use super::super::flag::{Kind, Section, Support};
use super::partly::path;
use super::{BOOL, DURATION, TEXT, row, uint, used};

const DISCOVERY_MISSING: Support = Support::Missing(
    "discovery of other members is not supported yet: list them in --initial-cluster",
);

/// What says how to discover, and not that it be done: etcd's sample file has some of these.
const DISCOVERY_DETAIL: Support = Support::Inert("discovery is not supported");

pub(super) const MEMBER: Section = Section {
    title: "Member",
    flags: &[
        used("help", BOOL, "false", "print this help and exit"),
        used("version", BOOL, "false", "print the version and exit"),
        used(
            "config-file",
            TEXT,
            "",
            "YAML configuration file; if set, all other flags and environment variables are \
             ignored",
        ),
        used("name", TEXT, "default", "name of this member, as used in --initial-cluster"),
        row(
            "data-dir",
            TEXT,
            "",
            "data directory; if empty, <name>.etcd in the working directory",
            Support::Partly(path),
        ),
        row(
            "wal-dir",
            TEXT,
            "",
            "write-ahead log (WAL) directory, for a dedicated disk; if empty, inside --data-dir",
            Support::Partly(path),
        ),
    ],
};

pub(super) const CLUSTERING: Section = Section {
    title: "Clustering",
    flags: &[
        used(
            "initial-cluster",
            TEXT,
            "",
            "members at bootstrap, as name=peer-url,...; if empty, a single-node cluster",
        ),
        used(
            "initial-cluster-state",
            Kind::OneOf(&["new", "existing"]),
            "new",
            "new to bootstrap a cluster, existing to join one",
        ),
        used(
            "initial-cluster-token",
            TEXT,
            "etcd-cluster",
            "bootstrap token from which the cluster id is derived; use a unique one per cluster",
        ),
        used(
            "strict-reconfig-check",
            BOOL,
            "true",
            "reject membership changes that would lose quorum",
        ),
        used("max-learners", uint(1, 1_000), "1", "maximum number of learners in the cluster"),
        used(
            "force-new-cluster",
            BOOL,
            "false",
            "form a single-node cluster from this member's data after a permanent loss of quorum",
        ),
    ],
};

pub(super) const DISCOVERY: Section = Section {
    title: "Discovery (not supported yet)",
    flags: &[
        row(
            "discovery-endpoints",
            TEXT,
            "",
            "endpoints of the v3 discovery service",
            DISCOVERY_MISSING,
        ),
        row(
            "discovery-token",
            TEXT,
            "",
            "cluster token in the discovery service",
            DISCOVERY_MISSING,
        ),
        row(
            "discovery-dial-timeout",
            DURATION,
            "2s",
            "timeout for connecting to the discovery service",
            DISCOVERY_DETAIL,
        ),
        row(
            "discovery-request-timeout",
            DURATION,
            "5s",
            "timeout for discovery requests",
            DISCOVERY_DETAIL,
        ),
        row(
            "discovery-keepalive-time",
            DURATION,
            "2s",
            "interval between pings to the discovery service",
            DISCOVERY_DETAIL,
        ),
        row(
            "discovery-keepalive-timeout",
            DURATION,
            "6s",
            "timeout for pings to the discovery service",
            DISCOVERY_DETAIL,
        ),
        row(
            "discovery-insecure-transport",
            BOOL,
            "true",
            "connect to the discovery service without TLS",
            DISCOVERY_DETAIL,
        ),
        row(
            "discovery-insecure-skip-tls-verify",
            BOOL,
            "false",
            "skip verification of the discovery service's certificate",
            DISCOVERY_DETAIL,
        ),
        row(
            "discovery-cert",
            TEXT,
            "",
            "client certificate for the discovery service",
            DISCOVERY_DETAIL,
        ),
        row("discovery-key", TEXT, "", "private key for --discovery-cert", DISCOVERY_DETAIL),
        row(
            "discovery-cacert",
            TEXT,
            "",
            "CA bundle for verifying the discovery service",
            DISCOVERY_DETAIL,
        ),
        row(
            "discovery-user",
            TEXT,
            "",
            "user[:password] for the discovery service",
            DISCOVERY_DETAIL,
        ),
        row("discovery-password", TEXT, "", "password for --discovery-user", DISCOVERY_DETAIL),
        row(
            "discovery-srv",
            TEXT,
            "",
            "DNS domain whose SRV records list the members",
            DISCOVERY_MISSING,
        ),
        row("discovery-srv-name", TEXT, "", "suffix of the SRV service name", DISCOVERY_DETAIL),
        row("discovery", TEXT, "", "URL of the v2 discovery service", DISCOVERY_MISSING),
        row("discovery-proxy", TEXT, "", "HTTP proxy for v2 discovery", DISCOVERY_DETAIL),
        row(
            "discovery-fallback",
            Kind::OneOf(&["exit", "proxy"]),
            "exit",
            "action when v2 discovery fails: exit or proxy",
            DISCOVERY_DETAIL,
        ),
    ],
};
