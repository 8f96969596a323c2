//! The tokens of clients that have logged in, of the kind that is configured.

use std::sync::Arc;

use bytes::Bytes;
use keelson_store::auth::AuthChange;

use super::jwt::JwtTokens;
use super::key::KeyError;
use super::simple::SimpleTokens;
use super::{Chance, Clock, WallClock};
use crate::config::{AuthToken, Security};
use crate::raft::AuthDesk;

/// Whom a token stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Holder {
    /// The user's name.
    pub(crate) user: Arc<str>,
    /// The auth revision that the token was made at; none if it counts as made at the current one,
    /// as simple tokens do, which are forgotten when what they stand for changes.
    pub(crate) revision: Option<u64>,
}

/// Why a token is not taken. Clients hear the same of all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TokenError {
    /// It is nobody's, or is no more.
    #[error("the token is unknown or expired")]
    Unknown,
    /// It has not the form of one.
    #[error("the token is malformed")]
    Malformed,
    /// It names another method than the configured one.
    #[error("the token uses a different signing method")]
    OtherMethod,
    /// Its signature is not of the key.
    #[error("the token's signature is invalid")]
    WrongSignature,
    /// It lacks a claim, or one is of another kind.
    #[error("the token lacks a username, revision or exp claim")]
    OtherClaims,
    /// Its time is over.
    #[error("the token has expired")]
    Expired,
    /// Its time has not come.
    #[error("the token is not valid yet")]
    NotYet,
}

/// Where time and chance come from.
#[derive(Clone)]
pub(crate) struct Sources {
    pub(crate) clock: Clock,
    pub(crate) wall_clock: WallClock,
    pub(crate) chance: Chance,
}

/// All tokens; one for the process.
#[derive(Debug)]
pub(crate) enum Tokens {
    /// Remembered by members.
    Simple(SimpleTokens),
    /// Signed, and remembered by nobody.
    Jwt(Box<JwtTokens>),
}

impl AuthDesk for Tokens {
    fn applied(&self, changes: &[AuthChange]) {
        let text = |name: &Bytes| String::from_utf8_lossy(name).into_owned();
        for change in changes {
            match change {
                AuthChange::Token { user, letters, index } => {
                    self.assign(&SimpleTokens::token(&text(letters), index.0), &text(user));
                }
                AuthChange::Forget(user) => self.forget_user(&text(user)),
                AuthChange::ForgetAll => self.forget_all(),
            }
        }
    }

    fn replaced(&self) {
        self.forget_all();
    }
}

impl Tokens {
    /// Reads the keys if the tokens are signed ones.
    pub(crate) fn load(security: &Security, sources: Sources) -> Result<Self, KeyError> {
        let Sources { clock, wall_clock, chance } = sources;
        Ok(match &security.auth_token {
            AuthToken::Simple => {
                Self::Simple(SimpleTokens::new(security.auth_token_ttl, clock, chance))
            }
            AuthToken::Jwt(settings) => Self::Jwt(Box::new(JwtTokens::load(settings, wall_clock)?)),
        })
    }

    /// Whose a token is. Of a simple one that is a use.
    pub(crate) fn who(&self, token: &str) -> Result<Holder, TokenError> {
        match self {
            Self::Simple(tokens) => {
                let user = tokens.who(token).ok_or(TokenError::Unknown)?;
                Ok(Holder { user, revision: None })
            }
            Self::Jwt(tokens) => {
                let (user, revision) = tokens.verify(token)?;
                Ok(Holder { user, revision: Some(revision) })
            }
        }
    }

    /// Up to where a member must have applied the log to know whose a token is; none if that does
    /// not matter. See [`SimpleTokens::index_of`].
    pub(crate) fn index_of(&self, token: &str) -> Option<u64> {
        match self {
            Self::Simple(_) => SimpleTokens::index_of(token),
            Self::Jwt(_) => None,
        }
    }

    /// A token was assigned through the log. A member with signed ones has no use for it.
    pub(crate) fn assign(&self, token: &str, user: &str) {
        match self {
            Self::Simple(tokens) => tokens.assign(token, user),
            Self::Jwt(_) => {}
        }
    }

    /// A user's tokens end. Signed ones end by the auth revision.
    pub(crate) fn forget_user(&self, user: &str) {
        match self {
            Self::Simple(tokens) => tokens.forget_user(user),
            Self::Jwt(_) => {}
        }
    }

    /// All tokens end, as auth is off.
    pub(crate) fn forget_all(&self) {
        match self {
            Self::Simple(tokens) => tokens.forget_all(),
            Self::Jwt(_) => {}
        }
    }
}
