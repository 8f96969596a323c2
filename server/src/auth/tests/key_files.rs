//! What is said of files that cannot be used.

use super::*;

fn wrong(method: SignMethod, private: Option<&str>, public: Option<&str>) -> String {
    let error = load(method, private, public).unwrap_err().to_string();
    error.replace(&format!("{}/", key_file("").display().to_string().trim_end_matches('/')), "")
}

#[test]
fn a_key_that_does_not_fit_is_named_with_what_is_needed() {
    use SignMethod as M;
    let none = "contains no PEM private key (\"BEGIN ... PRIVATE KEY\")";
    for (method, private, public, expected) in [
        (
            M::Rs256,
            Some("gone"),
            None,
            "priv-key gone: cannot be read: No such file or directory (os error 2)",
        ),
        (
            M::Rs256,
            None,
            Some("gone"),
            "pub-key gone: cannot be read: No such file or directory (os error 2)",
        ),
        (
            M::Hs256,
            Some("gone"),
            None,
            "priv-key gone: cannot be read: No such file or directory (os error 2)",
        ),
        (M::Rs256, Some("secret"), None, &format!("priv-key secret: {none}")),
        (M::Rs256, Some("rsa.pub.pem"), None, &format!("priv-key rsa.pub.pem: {none}")),
        (
            M::Rs256,
            None,
            Some("rsa.pem"),
            "pub-key rsa.pem: contains no PEM public key (\"BEGIN PUBLIC KEY\")",
        ),
        (
            M::Rs256,
            Some("ec256.pem"),
            None,
            "priv-key ec256.pem: cannot be used: WrongAlgorithm; RS256 needs an RSA key of 2048 to 4096 bits",
        ),
        (
            M::Ps512,
            Some("ec256-sec1.pem"),
            None,
            "priv-key ec256-sec1.pem: cannot be used: it has the wrong key type; PS512 needs an \
             RSA key of 2048 to 4096 bits",
        ),
        (
            M::Rs256,
            Some("rsa1024.pem"),
            None,
            "priv-key rsa1024.pem: cannot be used: TooSmall; RS256 needs an RSA key of 2048 to 4096 bits",
        ),
        (
            M::Rs256,
            None,
            Some("rsa1024.pub.pem"),
            "pub-key rsa1024.pub.pem: cannot be used: it has 1024 bits; RS256 needs an RSA key of 2048 to 4096 bits",
        ),
        (
            M::Rs256,
            None,
            Some("ed.pub.pem"),
            "pub-key ed.pub.pem: cannot be used: it has the wrong key type; RS256 needs an RSA \
             key of 2048 to 4096 bits",
        ),
        (
            M::Es256,
            Some("rsa.pem"),
            None,
            "priv-key rsa.pem: cannot be used: WrongAlgorithm; ES256 needs an ECDSA key on P-256",
        ),
        (
            M::Es256,
            Some("ec384-sec1.pem"),
            None,
            "priv-key ec384-sec1.pem: cannot be used: WrongAlgorithm; ES256 needs an ECDSA key on P-256",
        ),
        (
            M::Es384,
            Some("ec256.pem"),
            None,
            "priv-key ec256.pem: cannot be used: WrongAlgorithm; ES384 needs an ECDSA key on P-384",
        ),
        (
            M::Es384,
            None,
            Some("ec256.pub.pem"),
            "pub-key ec256.pub.pem: cannot be used: it uses the wrong curve, or a compressed \
             point; ES384 needs an ECDSA key on P-384",
        ),
        (
            M::Es256,
            Some("encrypted.pem"),
            None,
            "priv-key encrypted.pem: encrypted keys are not supported: decrypt it and restrict \
             the file's permissions",
        ),
        (
            M::EdDsa,
            Some("ec256.pem"),
            None,
            "priv-key ec256.pem: cannot be used: WrongAlgorithm; EdDSA needs an Ed25519 key",
        ),
        (
            M::EdDsa,
            Some("rsa-pkcs1.pem"),
            None,
            "priv-key rsa-pkcs1.pem: cannot be used: it has the wrong key type; EdDSA needs an \
             Ed25519 key",
        ),
        (
            M::Rs256,
            Some("rsa.pem"),
            Some("other-rsa.pub.pem"),
            "pub-key other-rsa.pub.pem: does not match priv-key: correct or omit it",
        ),
    ] {
        assert_eq!(
            wrong(method, private, public),
            format!("--auth-token: {expected}"),
            "{method:?}"
        );
    }
}

#[test]
fn an_empty_secret_is_none() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("empty");
    std::fs::write(&path, "").unwrap();
    let given = JwtSettings { priv_key: Some(path), ..settings(SignMethod::Hs256, None, None) };
    let error = JwtTokens::load(&given, Arc::new(|| UNIX_EPOCH)).unwrap_err().to_string();
    assert!(error.ends_with("is empty: it must contain the HMAC secret"), "{error}");
}

#[test]
fn rubbish_and_pieces_of_files_never_panic() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("key");
    let load = |method, private: bool| {
        let (priv_key, pub_key) = (private.then(|| path.clone()), (!private).then(|| path.clone()));
        let given = JwtSettings { priv_key, pub_key, ..settings(method, None, None) };
        JwtTokens::load(&given, Arc::new(|| UNIX_EPOCH)).map(drop)
    };
    use SignMethod as M;
    for (method, name, private) in [
        (M::Rs256, "rsa.pem", true),
        (M::Rs256, "rsa.pub.pem", false),
        (M::Rs256, "rsa.crt.pem", false),
        (M::Rs256, "rsa-pkcs1.pub.pem", false),
        (M::Es256, "ec256-sec1.pem", true),
        (M::Es256, "ec256.pem", true),
        (M::EdDsa, "ed.pem", true),
        (M::EdDsa, "ed.pub.pem", false),
    ] {
        let good = std::fs::read(key_file(name)).unwrap();
        // The last line is as good as its beginning.
        let last = good.windows(9).rposition(|part| part == b"-----END ").unwrap();
        for end in (0..last).step_by(13) {
            std::fs::write(&path, &good[..end]).unwrap();
            assert!(load(method, private).is_err(), "{end} bytes of {name}");
        }
        for at in (0..good.len()).step_by(17) {
            let mut bad = good.clone();
            bad[at] ^= 0x15;
            std::fs::write(&path, bad).unwrap();
            // A byte between two blocks means nothing; that it comes back is enough.
            load(method, private).ok();
        }
        std::fs::write(&path, good).unwrap();
        load(method, private).unwrap();
    }
}
