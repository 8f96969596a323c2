//! Signed tokens (RFC 7519, compact form), with etcd's three claims.
//!
//! ```text
//! {"alg":"RS256","typ":"JWT"} . {"exp":1795255500,"revision":7,"username":"alice"} . signature
//! ```
//! Nothing of a token is believed before its signature fits, and the signature is looked at under
//! the configured method alone: that the header names the same one is a condition, never a choice.
//!
//! What others sign is taken as etcd takes it: `exp` and `nbf` count where they are given, other
//! claims are passed over. One without `exp` is good until the auth revision rises, and root's beyond
//! that for what root alone may do, see `Standing` in the store.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::WallClock;
use super::key::{KeyError, Keys};
use super::token::TokenError;
use super::verified::Verified;
use crate::config::JwtSettings;

/// Longer ones are not looked at: the largest signature has a kilobyte, names have some bytes.
const TOKEN_BYTES_MAX: usize = 8 << 10;

/// What a token says.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Claims {
    pub(super) user: Arc<str>,
    pub(super) revision: u64,
    /// Good before that, in seconds since 1970.
    pub(super) exp: Option<f64>,
    /// Good from then on.
    pub(super) nbf: Option<f64>,
}

/// This member only checks tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("token signing attempted with verify-only key")]
pub(crate) struct SignError;

/// Signs tokens and checks them; one for the process.
pub(crate) struct JwtTokens {
    method: &'static str,
    /// Of every token that is signed here, encoded.
    header: String,
    keys: Keys,
    ttl: Duration,
    clock: WallClock,
    verified: Verified,
}

impl fmt::Debug for JwtTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JwtTokens")
            .field("method", &self.method)
            .field("ttl", &self.ttl)
            .finish_non_exhaustive()
    }
}

impl JwtTokens {
    /// Reads the keys.
    pub(crate) fn load(settings: &JwtSettings, clock: WallClock) -> Result<Self, KeyError> {
        let method = settings.sign_method.name();
        let header = URL_SAFE_NO_PAD.encode(json!({ "alg": method, "typ": "JWT" }).to_string());
        let keys = Keys::load(settings)?;
        tracing::info!(method, signs = keys.sign(), "using JWT auth tokens");
        let verified = Verified::default();
        Ok(Self { method, header, keys, ttl: settings.ttl, clock, verified })
    }

    /// A token for a user whose password was good at that auth revision.
    pub(crate) fn sign(&self, user: &str, revision: u64) -> Result<String, SignError> {
        let ends = since_1970((self.clock)()) + self.ttl;
        let claims = json!({ "exp": ends.as_secs(), "revision": revision, "username": user });
        let payload = URL_SAFE_NO_PAD.encode(claims.to_string());
        let message = format!("{}.{payload}", self.header);
        let signature = self.keys.signature(message.as_bytes()).ok_or(SignError)?;
        Ok(format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }

    /// Whose a token is, and the auth revision that it was made at.
    pub(crate) fn verify(&self, token: &str) -> Result<(Arc<str>, u64), TokenError> {
        let claims = match self.verified.get(token) {
            Some(claims) => claims,
            None => {
                let claims = Arc::new(self.check(token)?);
                self.verified.add(token, Arc::clone(&claims));
                claims
            }
        };
        let now = since_1970((self.clock)()).as_secs_f64();
        if claims.exp.is_some_and(|exp| now >= exp) {
            return Err(TokenError::Expired);
        }
        if claims.nbf.is_some_and(|nbf| now < nbf) {
            return Err(TokenError::NotYet);
        }
        Ok((Arc::clone(&claims.user), claims.revision))
    }

    /// What a token says, if it is signed as it should be. Times are not looked at.
    fn check(&self, token: &str) -> Result<Claims, TokenError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::Malformed);
        }
        let (message, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (header, payload) = message.split_once('.').ok_or(TokenError::Malformed)?;
        let header = object(header)?;
        if header.get("alg").and_then(Value::as_str) != Some(self.method) {
            return Err(TokenError::OtherMethod);
        }
        // Whoever names extensions that must be understood means something else than we read.
        if header.get("crit").is_some() {
            return Err(TokenError::Malformed);
        }
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| TokenError::Malformed)?;
        if !self.keys.verify(message.as_bytes(), &signature) {
            return Err(TokenError::WrongSignature);
        }
        Claims::read(&object(payload)?).ok_or(TokenError::OtherClaims)
    }
}

impl Claims {
    fn read(claims: &Value) -> Option<Self> {
        let time = |name| match claims.get(name) {
            None | Some(Value::Null) => Some(None),
            // Whole seconds, as Go's library takes them.
            Some(value) => value.as_f64().map(|seconds| Some(seconds.trunc())),
        };
        Some(Self {
            user: claims.get("username")?.as_str()?.into(),
            revision: revision(claims.get("revision")?)?,
            exp: time("exp")?,
            nbf: time("nbf")?,
        })
    }
}

/// Whoever signs may write a number with a point.
fn revision(value: &Value) -> Option<u64> {
    if let Some(whole) = value.as_u64() {
        return Some(whole);
    }
    let number = value.as_f64().filter(|number| (0.0..9.0e15).contains(number))?;
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "looked at before")]
    Some(number as u64)
}

fn object(part: &str) -> Result<Value, TokenError> {
    let bytes = URL_SAFE_NO_PAD.decode(part).map_err(|_| TokenError::Malformed)?;
    let value: Value = serde_json::from_slice(&bytes).map_err(|_| TokenError::Malformed)?;
    Some(value).filter(Value::is_object).ok_or(TokenError::Malformed)
}

/// A clock that stands before 1970 is at its beginning.
fn since_1970(now: SystemTime) -> Duration {
    now.duration_since(UNIX_EPOCH).unwrap_or_default()
}
