//! Signed tokens, for etcd's own client over TLS and for those who forge them.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use keelson_api::authpb::permission::Type;
use keelson_api::client::Client;
use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb as pb;

use super::callers::{
    Asker, CHEAP, ROOT_PASSWORD, authenticate, enabled, error_of, login, password_of, user_with,
};
use super::common::{CtlOutput, Kind, START_BOUND, Server, etcdctl_on, now};
use super::pki::{Authority, Files, Wanted};

const KEYS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/auth/tests/keys");

/// The flag for a method, with the keys of that kind.
pub(super) fn jwt(method: &str, more: &str) -> String {
    let kind = if method.starts_with("ES") { "ec256" } else { "rsa" };
    format!(
        "--auth-token=jwt,sign-method={method},priv-key={KEYS}/{kind}.pem,pub-key={KEYS}/{kind}.pub.pem{more}"
    )
}

pub(super) fn secured(server: &Server, flags: &[String], line: &str) -> CtlOutput {
    let words = line.split(' ').map(str::to_owned);
    let args: Vec<_> = flags.iter().cloned().chain(words).collect();
    etcdctl_on(&server.client_url(), &args)
}

#[test]
fn etcdctl_logs_in_over_tls() {
    for method in ["RS256", "ES256"] {
        let ca = Authority::new("ca");
        let files = Files::new(&ca.pem(), &ca.issue(&Wanted::default()));
        let mut server = Server::prepare(Kind::subject(), &[CHEAP, &jwt(method, "")]);
        server.schemes.0 = "https";
        // Certificates are not asked for: who a client is, its token says alone.
        server.flags.extend_from_slice(&files.flags("")[..2]);
        server.launch();
        let trusted = &files.ctl_flags()[..1];
        let root = format!("--user=root:{ROOT_PASSWORD}");
        let done = |line: &str| {
            let output = secured(&server, trusted, line);
            assert_eq!(output.code, Some(0), "{method}: {line}: {output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        done(&format!("user add root:{ROOT_PASSWORD}"));
        done("user grant-role root root");
        done("auth enable");
        done(&format!("{root} user add ann:annspw"));
        done(&format!("{root} role add reader"));
        done(&format!("{root} role grant-permission reader read k"));
        done(&format!("{root} user grant-role ann reader"));
        done(&format!("{root} put k v"));
        assert_eq!(done("--user=ann:annspw get k"), "k\nv\n");
        for (line, expected) in [
            ("--user=ann:annspw put k v", Etcd::PermissionDenied),
            ("--user=ann:annspw get x", Etcd::PermissionDenied),
            ("--user=ann:other get k", Etcd::AuthFailed),
            ("get k", Etcd::UserEmpty),
        ] {
            let refused = secured(&server, trusted, line);
            assert_ne!(refused.code, Some(0), "{line}");
            assert!(refused.stderr.contains(expected.text()), "{line}: {refused:?}");
        }
    }
}

async fn with_ann(server: &Server) -> Client {
    let client = server.client().await;
    let root = enabled(&client).await;
    user_with(&root, "ann", Type::Read, "k", "").await;
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forged_tokens_are_nobodys() {
    let server = Server::start_with(Kind::subject(), &[CHEAP, &jwt("ES256", "")]);
    let client = with_ann(&server).await;
    let good = authenticate(&client, "ann", &password_of("ann")).await.unwrap();
    assert_eq!(error_of(Asker::with(&client, &good).get("k").await), None);

    // A server of somebody else's, who has users of the same names and another key.
    let folder = tempfile::tempdir().unwrap();
    let other_key = folder.path().join("key.pem");
    std::fs::write(&other_key, rcgen::KeyPair::generate().unwrap().serialize_pem()).unwrap();
    let foreign = format!("--auth-token=jwt,sign-method=ES256,priv-key={}", other_key.display());
    let foreign = Server::start_with(Kind::subject(), &[CHEAP, &foreign]);
    let other_method = Server::start_with(Kind::subject(), &[CHEAP, &jwt("RS256", "")]);
    let simple = Server::start_with(Kind::subject(), &[CHEAP]);
    let mut forged = Vec::new();
    for server in [&foreign, &other_method, &simple] {
        let client = with_ann(server).await;
        forged.push(authenticate(&client, "ann", &password_of("ann")).await.unwrap());
    }
    let encoded = |text: &str| URL_SAFE_NO_PAD.encode(text);
    let claims = r#"{"exp":99999999999,"revision":99,"username":"root"}"#;
    let parts: Vec<_> = good.split('.').collect();
    for header in [r#"{"alg":"none","typ":"JWT"}"#, r#"{"alg":"ES256","typ":"JWT"}"#] {
        forged.push(format!("{}.{}.", encoded(header), encoded(claims)));
        forged.push(format!("{}.{}.{}", encoded(header), encoded(claims), parts[2]));
    }
    forged.push(format!("{}.{}", parts[0], parts[1]));
    forged.push(format!("{good}A"));
    forged.push(format!("{good}.{}", parts[2]));
    forged.push(good[..good.len() - 2].to_owned());
    forged.push(format!("{}.{}.{}", parts[0], parts[1], "A".repeat(86)));
    forged
        .extend(["", ".", "..", "...", "a.b.c", "Bearer", "{}.{}.{}", "\u{7f}"].map(str::to_owned));
    forged.retain(|token| token.parse::<tonic::metadata::AsciiMetadataValue>().is_ok());
    assert!(forged.len() > 12);
    for token in forged {
        let asker = Asker::with(&client, &token);
        assert_eq!(error_of(asker.get("k").await), Some(Etcd::InvalidAuthToken), "{token:?}");
        assert_eq!(error_of(asker.put("k", "v").await), Some(Etcd::InvalidAuthToken), "{token:?}");
        assert_eq!(error_of(asker.disable().await), Some(Etcd::InvalidAuthToken), "{token:?}");
    }
    assert_eq!(error_of(Asker::with(&client, &good).get("k").await), None);
}

/// Whoever sets up users and roles logs in once. For what others may do as well, root's token gets as
/// old as anybody's.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roots_signed_token_goes_on_changing_users() {
    for kind in [Kind::Keelson, Kind::Etcd] {
        let server = Server::start_with(kind, &[CHEAP, &jwt("ES256", "")]);
        let client = server.client().await;
        let root = enabled(&client).await;
        assert!(root.get("k").await.is_ok());
        for name in ["one", "two"] {
            root.add_role(name).await.unwrap();
            root.add_user(name, "secret").await.unwrap();
            root.grant_role(name, name).await.unwrap();
        }
        let list = pb::AuthUserListRequest {};
        let users = client.auth().user_list(root.ask(list)).await.unwrap().into_inner().users;
        assert_eq!(users, ["one", "root", "two"], "{kind:?}");
        let old = Etcd::AuthOldRevision.text();
        assert_eq!(root.get("k").await.unwrap_err().message(), old);
        assert_eq!(root.put("k", "v").await.unwrap_err().message(), old);
        let root = Asker::login(&client, "root", ROOT_PASSWORD).await;
        assert!(root.put("k", "v").await.is_ok());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signed_tokens_expire() {
    let server = Server::start_with(Kind::subject(), &[CHEAP, &jwt("ES256", ",ttl=2s")]);
    let client = server.client().await;
    // Before anybody is asked, as root's token might not last for all of it.
    user_with(&Asker::nobody(&client), "ann", Type::Read, "k", "").await;
    enabled(&client).await;
    let start = now();
    let ann = login(&client, "ann").await;
    loop {
        match error_of(ann.get("k").await) {
            None => assert!(start.elapsed() < START_BOUND, "it never expires"),
            Some(error) => {
                assert_eq!(error, Etcd::InvalidAuthToken);
                break;
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // Whoever logs in anew is let in, unless the machine stands still for as long as a token lives.
    while let Some(error) = error_of(login(&client, "ann").await.get("k").await) {
        assert_eq!(error, Etcd::InvalidAuthToken);
        assert!(start.elapsed() < 2 * START_BOUND, "no new token is taken");
    }
}
