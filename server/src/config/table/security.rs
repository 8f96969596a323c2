//! Authentication and TLS.

use super::super::flag::{Kind, Section, Support};
use super::partly::{auth_token, cipher_suites, path};
use super::{BOOL, LIST, TEXT, row, uint, used};

pub(super) const AUTH: Section = Section {
    title: "Authentication",
    flags: &[
        row(
            "auth-token",
            TEXT,
            "simple",
            "auth token type: simple, or jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=5m",
            Support::Partly(auth_token),
        ),
        used(
            "auth-token-ttl",
            uint(1, 31_536_000),
            "300",
            "idle time after which a simple token expires, in seconds",
        ),
        used(
            "bcrypt-cost",
            uint(4, 31),
            "10",
            "bcrypt cost for passwords, 4 to 31; each step doubles the hashing time",
        ),
    ],
};

const GATEWAY: Support = Support::Inert("the JSON gateway runs in-process");

const FILE: Support = Support::Partly(path);

pub(super) const TLS: Section = Section {
    title: "TLS (files are reloaded when they change)",
    flags: &[
        row(
            "cert-file",
            TEXT,
            "",
            "server certificate (PEM) for client connections; required for https",
            FILE,
        ),
        row("key-file", TEXT, "", "private key (PEM) for --cert-file", FILE),
        row(
            "trusted-ca-file",
            TEXT,
            "",
            "CA bundle (PEM) for verifying clients; if set, client certificates are required",
            FILE,
        ),
        row(
            "client-crl-file",
            TEXT,
            "",
            "certificate revocation list (CRL, PEM or DER) for clients",
            FILE,
        ),
        used(
            "client-cert-auth",
            BOOL,
            "false",
            "require client certificates signed by --trusted-ca-file",
        ),
        used(
            "client-cert-allowed-hostname",
            LIST,
            "",
            "accept only client certificates that are valid for one of these host names",
        ),
        row("client-cert-file", TEXT, "", "client certificate of the JSON gateway", GATEWAY),
        row("client-key-file", TEXT, "", "private key for --client-cert-file", GATEWAY),
        used(
            "auto-tls",
            BOOL,
            "false",
            "generate a self-signed certificate for client connections in the data directory",
        ),
        row("peer-cert-file", TEXT, "", "certificate (PEM) for peer connections", FILE),
        row("peer-key-file", TEXT, "", "private key (PEM) for --peer-cert-file", FILE),
        row(
            "peer-trusted-ca-file",
            TEXT,
            "",
            "CA bundle (PEM) for verifying peers; if set, peer certificates are required",
            FILE,
        ),
        row(
            "peer-crl-file",
            TEXT,
            "",
            "certificate revocation list (CRL, PEM or DER) for peers",
            FILE,
        ),
        used(
            "peer-client-cert-auth",
            BOOL,
            "false",
            "require peer certificates signed by --peer-trusted-ca-file",
        ),
        row(
            "peer-client-cert-file",
            TEXT,
            "",
            "certificate (PEM) for outgoing peer connections; if empty, --peer-cert-file",
            FILE,
        ),
        row(
            "peer-client-key-file",
            TEXT,
            "",
            "private key (PEM) for --peer-client-cert-file",
            FILE,
        ),
        used(
            "peer-auto-tls",
            BOOL,
            "false",
            "generate a self-signed certificate for peer connections; peers are not verified",
        ),
        used(
            "peer-cert-allowed-cn",
            LIST,
            "",
            "accept only peer certificates with one of these common names",
        ),
        used(
            "peer-cert-allowed-hostname",
            LIST,
            "",
            "accept only peer certificates that are valid for one of these host names",
        ),
        used(
            "peer-skip-client-san-verification",
            BOOL,
            "false",
            "do not check a peer's source address against its certificate's SANs",
        ),
        used(
            "self-signed-cert-validity",
            uint(1, 1_000),
            "1",
            "validity of self-signed certificates, in years",
        ),
        row(
            "cipher-suites",
            LIST,
            "",
            "TLS 1.2 cipher suites, by their Go names; if empty, all supported suites",
            Support::Partly(cipher_suites),
        ),
        used(
            "tls-min-version",
            Kind::OneOf(&["TLS1.2", "TLS1.3"]),
            "TLS1.2",
            "minimum TLS version: TLS1.2 or TLS1.3",
        ),
        used(
            "tls-max-version",
            Kind::OneOf(&["", "TLS1.2", "TLS1.3"]),
            "",
            "maximum TLS version: TLS1.2 or TLS1.3; if empty, TLS1.3",
        ),
    ],
};
