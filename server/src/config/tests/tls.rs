//! TLS for clients and members.

use super::{config, mistakes};
use crate::config::{OFFERED_CIPHER_SUITES, TlsVersion};

#[test]
fn tls_of_both_sides() {
    let own = ["--cert-file=/c", "--key-file=/k", "--listen-client-urls=https://127.0.0.1:1"];
    let more = [
        "--advertise-client-urls=https://a:1",
        "--trusted-ca-file=/ca",
        "--client-crl-file=/crl",
        "--client-cert-allowed-hostname=a,b",
        "--cipher-suites=TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305,TLS_AES_128_GCM_SHA256",
        "--tls-max-version=TLS1.2",
        "--listen-peer-urls=https://127.0.0.1:2",
        "--peer-auto-tls",
        "--self-signed-cert-validity=3",
        "--client-cert-file=/unused",
    ];
    let config = config(&[&own[..], &more].concat());
    let client = &config.client.tls;
    assert_eq!(client.cert_file, Some("/c".into()));
    assert_eq!(client.key_file, Some("/k".into()));
    assert_eq!(client.trusted_ca_file, Some("/ca".into()));
    assert_eq!(client.crl_file, Some("/crl".into()));
    assert_eq!(client.allowed_hostname, ["a", "b"]);
    assert_eq!(client.client_cert_file, None, "it has no use");
    assert!(config.peer.tls.auto && !client.auto && !config.peer.tls.skip_client_san_verification);
    assert_eq!(config.tls.cipher_suites, ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"]);
    assert_eq!(
        (config.tls.min_version, config.tls.max_version),
        (TlsVersion::Tls12, TlsVersion::Tls12)
    );
    assert_eq!(config.tls.self_signed_years, 3);
}

#[test]
fn tls_that_cannot_work_is_refused() {
    let suites = OFFERED_CIPHER_SUITES.join(", ");
    for (args, expected) in [
        (&["--cert-file=/c"][..], "--cert-file: needs --key-file too".to_owned()),
        (&["--peer-key-file=/k"], "--peer-key-file: needs --peer-cert-file too".to_owned()),
        (
            &["--peer-client-cert-file=/k"],
            "--peer-client-cert-file: needs --peer-client-key-file too".to_owned(),
        ),
        (
            &["--client-cert-auth"],
            "--client-cert-auth: needs --trusted-ca-file to verify certificates".to_owned(),
        ),
        (
            &["--client-crl-file=/c"],
            "--client-crl-file: needs --trusted-ca-file to verify certificates".to_owned(),
        ),
        (
            &["--peer-cert-allowed-cn=a", "--peer-auto-tls"],
            "--peer-cert-allowed-cn: needs --peer-trusted-ca-file to verify certificates"
                .to_owned(),
        ),
        (
            &[
                "--peer-cert-allowed-cn=a",
                "--peer-cert-allowed-hostname=b",
                "--peer-trusted-ca-file=c",
            ],
            "--peer-cert-allowed-cn: conflicts with --peer-cert-allowed-hostname: set only one"
                .to_owned(),
        ),
        (
            &["--listen-peer-urls=https://127.0.0.1:9"],
            "--listen-peer-urls: https://127.0.0.1:9 needs --peer-cert-file and --peer-key-file, \
             or --peer-auto-tls"
                .to_owned(),
        ),
        (
            &["--listen-metrics-urls=https://127.0.0.1:9"],
            "--listen-metrics-urls: https://127.0.0.1:9 needs --cert-file and --key-file, or \
             --auto-tls"
                .to_owned(),
        ),
        (
            &["--initial-cluster=default=http://localhost:2380,b=https://127.0.0.1:9"],
            "--initial-cluster: https://127.0.0.1:9 needs --peer-trusted-ca-file to verify peers, \
             or --peer-auto-tls"
                .to_owned(),
        ),
        (
            &["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
            "--tls-max-version: must not be older than --tls-min-version".to_owned(),
        ),
        (
            &["--tls-min-version=TLS1.3", &format!("--cipher-suites={}", OFFERED_CIPHER_SUITES[0])],
            "--cipher-suites: does not apply to TLS 1.3, which --tls-min-version requires: remove \
             it"
            .to_owned(),
        ),
        (
            &["--cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA"],
            format!(
                "--cipher-suites: TLS_RSA_WITH_AES_128_CBC_SHA is not supported, because it has \
                 no forward secrecy or uses CBC mode: remove it; supported suites are {suites}"
            ),
        ),
        (
            &["--cipher-suites=TLS_ECDHE_RSA_WITH_RC4_128_SHA"],
            format!(
                "--cipher-suites: TLS_ECDHE_RSA_WITH_RC4_128_SHA is insecure and not supported: \
                 remove it; supported suites are {suites}"
            ),
        ),
        (
            &["--cipher-suites=AES"],
            format!("--cipher-suites: unknown cipher suite \"AES\"; supported suites are {suites}"),
        ),
        (&["--key-file=a\0b"], "--key-file: a path must not contain a zero byte".to_owned()),
    ] {
        assert!(mistakes(args).contains(&expected), "{args:?}: {:?}", mistakes(args));
    }
}
