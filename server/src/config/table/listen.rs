//! Where the member listens, and what it tells others.

use super::super::flag::{Section, Support};
use super::{BOOL, DURATION, LIST, URLS, row, uint, used};

const SILENT_MEMBERS: Support =
    Support::Inert("an unresponsive peer is reconnected after two election timeouts");

pub(super) const CLIENTS: Section = Section {
    title: "Client connections",
    flags: &[
        used(
            "listen-client-urls",
            URLS,
            "http://localhost:2379",
            "URLs to listen on for clients: http(s)://IP-or-localhost:port or unix(s)://file; \
             http and https can share an address",
        ),
        used(
            "advertise-client-urls",
            URLS,
            "http://localhost:2379",
            "client URLs to publish in the member list; required with --listen-client-urls",
        ),
        row(
            "listen-client-http-urls",
            URLS,
            "",
            "URLs that serve HTTP separately from gRPC",
            Support::Missing(
                "a separate HTTP listener is not supported yet: --listen-client-urls serves both \
                 HTTP and gRPC",
            ),
        ),
        used(
            "max-concurrent-streams",
            uint(1, u32::MAX as u64),
            "4294967295",
            "maximum number of concurrent streams per client connection",
        ),
        row(
            "grpc-keepalive-min-time",
            DURATION,
            "5s",
            "minimum interval between a client's pings",
            Support::Inert("pings are not rate limited"),
        ),
        used(
            "grpc-keepalive-interval",
            DURATION,
            "2h",
            "idle time before the server pings a client; 0 disables pings",
        ),
        used(
            "grpc-keepalive-timeout",
            DURATION,
            "20s",
            "time to wait for a ping response before closing the connection; 0 disables pings",
        ),
        used(
            "socket-reuse-port",
            BOOL,
            "false",
            "set SO_REUSEPORT, so that several processes can listen on one port",
        ),
        used(
            "socket-reuse-address",
            BOOL,
            "false",
            "set SO_REUSEADDR, to listen on a port in TIME_WAIT",
        ),
        used("enable-grpc-gateway", BOOL, "true", "serve the JSON gateway under /v3/"),
        used("cors", LIST, "*", "origins allowed to call the HTTP API (CORS); * allows all"),
        used(
            "host-whitelist",
            LIST,
            "*",
            "Host header values allowed in HTTP requests without TLS; * allows all",
        ),
    ],
};

pub(super) const PEERS: Section = Section {
    title: "Peer connections",
    flags: &[
        used("listen-peer-urls", URLS, "http://localhost:2380", "URLs to listen on for peers"),
        used(
            "initial-advertise-peer-urls",
            URLS,
            "http://localhost:2380",
            "peer URLs to publish when this member bootstraps or joins a cluster",
        ),
        row(
            "raft-read-timeout",
            DURATION,
            "5s",
            "read timeout of peer connections",
            SILENT_MEMBERS,
        ),
        row(
            "raft-write-timeout",
            DURATION,
            "5s",
            "write timeout of peer connections",
            SILENT_MEMBERS,
        ),
    ],
};

/// Shown under metrics, but a listener like the others.
pub(super) const LISTEN_METRICS: super::Flag = used(
    "listen-metrics-urls",
    URLS,
    "",
    "additional URLs that serve /metrics, /health, /livez and /readyz",
);
