//! What is secret is in no log line and no error, at any level.

use std::{fmt, io};

use parking_lot::Mutex;
use tracing::Level;

use super::super::*;
use super::{SignMethod, TTL, encoded, settings, usual};
use crate::config::{AuthToken, Config};
use crate::observe::capture::with_default;

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl io::Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn logged(run: impl FnOnce()) -> String {
    let lines = Lines::default();
    let writer = lines.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(Level::TRACE)
        .with_writer(move || writer.clone())
        .with_ansi(false)
        .finish();
    with_default(subscriber, run);
    let bytes = lines.0.lock().clone();
    String::from_utf8(bytes).unwrap()
}

fn load(auth_token: AuthToken) -> Result<Tokens, KeyError> {
    let mut security = Config::default().security;
    security.auth_token = auth_token;
    let sources = Sources {
        clock: Arc::new(|| TTL),
        wall_clock: Arc::new(|| SystemTime::UNIX_EPOCH),
        chance: Arc::new(|into| into.fill(3)),
    };
    Tokens::load(&security, sources)
}

/// Shows, as well as logs, all that may be shown.
fn show(shown: impl fmt::Debug) {
    tracing::trace!(?shown, "for the test");
}

#[test]
fn neither_passwords_nor_tokens_are_told() {
    const SECRET: &str = "correct-horse";
    let folder = tempfile::tempdir().unwrap();
    let secret_file = folder.path().join("hs");
    std::fs::write(&secret_file, SECRET).unwrap();
    let mut hs = settings(SignMethod::Hs256, None, None);
    hs.priv_key = Some(secret_file.clone());
    let signed = usual(SignMethod::Rs256).sign(SECRET, 7).unwrap();
    let text = logged(|| {
        let simple = load(AuthToken::Simple).unwrap();
        simple.assign(&format!("{SECRET}.7"), "alice");
        show(simple.who(&format!("{SECRET}.7")).unwrap());
        show(simple.who(SECRET));
        let jwt = load(AuthToken::Jwt(hs.clone())).unwrap();
        for token in [SECRET, &signed, &format!("{}.{SECRET}.{SECRET}", encoded("{}"))] {
            show(jwt.who(token));
        }
        // A secret where a key belongs.
        hs.sign_method = SignMethod::Rs256;
        let refused = load(AuthToken::Jwt(hs.clone())).unwrap_err();
        show((&simple, &jwt, &refused, refused.to_string()));
        let options = PasswordOptions { cost: 4, at_once: 1, chance: Arc::new(|_| {}) };
        let passwords = Passwords::new(options);
        let password = || Password::from(SECRET.to_owned());
        show((&passwords, password()));
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let hash = runtime.block_on(passwords.hash(password())).unwrap();
        let fits = runtime.block_on(passwords.verify(None, password(), Some(hash.as_bytes())));
        show(fits.unwrap());
        show(runtime.block_on(passwords.hash(Password::from(SECRET.repeat(9)))));
    });
    for line in ["using JWT auth tokens", "the JWT secret is short", "TooLong", "alice"] {
        assert!(text.contains(line), "{line:?} is not in {text}");
    }
    assert!(!text.contains(SECRET), "{text}");
    let encoded = encoded(SECRET);
    for part in signed.split('.').chain([&*encoded]) {
        assert!(!text.contains(part), "{part} is in {text}");
    }
}
