//! `--auth-token`: the kind of tokens, and for signed ones the keys and the method.

use std::path::PathBuf;
use std::time::Duration;

use super::duration;
use super::value::shown;

/// How long a signed token is good unless told otherwise; etcd's.
const TTL_DEFAULT: Duration = Duration::from_secs(300);

/// Tokens say when they end in whole seconds.
const TTL_MIN: Duration = Duration::from_secs(1);

/// What clients that have logged in are known by.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthToken {
    /// Letters drawn by chance, which members remember.
    Simple,
    /// Tokens that are signed and remembered by nobody.
    Jwt(JwtSettings),
}

/// The settings of signed tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtSettings {
    /// `sign-method`: how they are signed, and the only method that is taken.
    pub sign_method: SignMethod,
    /// `pub-key`: checks them. Alone, this member signs none.
    pub pub_key: Option<PathBuf>,
    /// `priv-key`: signs them; for HS*, the secret.
    pub priv_key: Option<PathBuf>,
    /// `ttl`: how long one is good, at least 1 s. Default 5 min.
    pub ttl: Duration,
}

/// How a token is signed, by the names of RFC 7518 and RFC 8037.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say all, and are not ours")]
pub enum SignMethod {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    Hs256,
    Hs384,
    Hs512,
    EdDsa,
}

impl SignMethod {
    /// Every method, in the order in which they are shown.
    pub const ALL: [Self; 12] = [
        Self::Rs256,
        Self::Rs384,
        Self::Rs512,
        Self::Ps256,
        Self::Ps384,
        Self::Ps512,
        Self::Es256,
        Self::Es384,
        Self::Hs256,
        Self::Hs384,
        Self::Hs512,
        Self::EdDsa,
    ];

    /// As it is written in the setting, and in every token.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Rs256 => "RS256",
            Self::Rs384 => "RS384",
            Self::Rs512 => "RS512",
            Self::Ps256 => "PS256",
            Self::Ps384 => "PS384",
            Self::Ps512 => "PS512",
            Self::Es256 => "ES256",
            Self::Es384 => "ES384",
            Self::Hs256 => "HS256",
            Self::Hs384 => "HS384",
            Self::Hs512 => "HS512",
            Self::EdDsa => "EdDSA",
        }
    }

    /// Whether who checks a token could have signed it.
    #[must_use]
    pub fn is_secret(self) -> bool {
        matches!(self, Self::Hs256 | Self::Hs384 | Self::Hs512)
    }

    fn named(name: &str) -> Result<Self, String> {
        if let Some(method) = Self::ALL.into_iter().find(|method| method.name() == name) {
            return Ok(method);
        }
        let names = Self::ALL.map(Self::name).join(", ");
        Err(match name {
            "ES512" => "sign-method ES512 is not supported: use ES256, ES384 or EdDSA".to_owned(),
            "none" => "sign-method none would accept forged tokens: use a signing key".to_owned(),
            "" => format!("needs sign-method, one of {names}"),
            _ => format!("sign-method must be one of {names}; got {}", shown(name)),
        })
    }
}

/// Reads the setting; the error says all that is wrong with it.
pub(super) fn parse(text: &str) -> Result<AuthToken, String> {
    let mut parts = text.split(',');
    let kind = parts.next().unwrap_or_default();
    let options: Vec<&str> = parts.collect();
    match kind {
        "simple" if options.is_empty() => Ok(AuthToken::Simple),
        "simple" => Err(format!("simple takes no options: remove {}", shown(&options.join(",")))),
        "jwt" => Options::read(&options)?.settings().map(AuthToken::Jwt),
        _ => Err(format!(
            "must be simple, or jwt with options, such as \
             jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m; got {}",
            shown(text)
        )),
    }
}

/// The options of `jwt`, each once.
#[derive(Default)]
struct Options<'a> {
    sign_method: Option<&'a str>,
    pub_key: Option<&'a str>,
    priv_key: Option<&'a str>,
    ttl: Option<&'a str>,
}

impl<'a> Options<'a> {
    fn read(options: &[&'a str]) -> Result<Self, String> {
        let mut read = Self::default();
        let mut wrong = Vec::new();
        for option in options {
            let Some((name, value)) = option.split_once('=').filter(|(_, v)| !v.is_empty()) else {
                wrong.push(format!("options have the form name=value; got {}", shown(option)));
                continue;
            };
            let place = match name {
                "sign-method" => &mut read.sign_method,
                "pub-key" => &mut read.pub_key,
                "priv-key" => &mut read.priv_key,
                "ttl" => &mut read.ttl,
                _ => {
                    let known = "pub-key, priv-key, sign-method and ttl";
                    wrong
                        .push(format!("unknown option {}: valid options are {known}", shown(name)));
                    continue;
                }
            };
            if place.replace(value).is_some() {
                wrong.push(format!("{name} is given twice: remove one"));
            }
        }
        if wrong.is_empty() { Ok(read) } else { Err(wrong.join("; ")) }
    }

    fn settings(&self) -> Result<JwtSettings, String> {
        let method = SignMethod::named(self.sign_method.unwrap_or_default());
        let ttl = self.ttl();
        let keys = method.as_ref().map_or(Ok(()), |method| self.keys(*method));
        match (method, keys, ttl) {
            (Ok(sign_method), Ok(()), Ok(ttl)) => Ok(JwtSettings {
                sign_method,
                pub_key: self.pub_key.map(PathBuf::from),
                priv_key: self.priv_key.map(PathBuf::from),
                ttl,
            }),
            (method, keys, ttl) => {
                let wrong = [method.err(), keys.err(), ttl.err()];
                Err(wrong.into_iter().flatten().collect::<Vec<_>>().join("; "))
            }
        }
    }

    fn ttl(&self) -> Result<Duration, String> {
        let Some(text) = self.ttl else { return Ok(TTL_DEFAULT) };
        match duration::parse(text) {
            Ok(ttl) if ttl >= TTL_MIN => Ok(ttl),
            Ok(_) => Err(format!("ttl must be at least 1s; got {}", shown(text))),
            Err(why) => Err(format!("ttl: {why}; got {}", shown(text))),
        }
    }

    fn keys(&self, method: SignMethod) -> Result<(), String> {
        let name = method.name();
        match (self.pub_key, self.priv_key) {
            (_, None) if method.is_secret() => {
                Err(format!("needs priv-key, a file that contains the {name} secret"))
            }
            (None, None) => {
                Err(format!("needs priv-key to sign {name} tokens, or pub-key to only verify them"))
            }
            _ => Ok(()),
        }
    }
}
