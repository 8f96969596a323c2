//! Keys that sign tokens and check them, each for one method.
//!
//! They are read once, at the start, as with etcd: a member with new keys is a member that was
//! started again. All members need the same ones, or a token of one is refused by the next.

use ring::rand::SystemRandom;
use ring::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, RsaEncoding, RsaKeyPair,
    UnparsedPublicKey, VerificationAlgorithm,
};
use ring::{error, hmac};

use super::key_file::{KeyFile, PrivateKey, PublicKey};
use crate::config::{JwtSettings, SignMethod};

pub(crate) use super::key_file::KeyError;

/// A curve: its object identifier, also in DER, and how long a point on it is.
struct Curve {
    name: &'static str,
    id: &'static str,
    der: &'static [u8],
    point_bytes: usize,
}

const P256: Curve = Curve {
    name: "P-256",
    id: "1.2.840.10045.3.1.7",
    der: &[0x06, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7],
    point_bytes: 65,
};

const P384: Curve = Curve {
    name: "P-384",
    id: "1.3.132.0.34",
    der: &[0x06, 5, 0x2b, 0x81, 4, 0, 34],
    point_bytes: 97,
};

/// In DER, the object identifier of keys on curves.
const EC_PUBLIC_KEY: &[u8] = &[0x06, 7, 0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];

/// Keys of RSA that the library signs with, in bits.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// Secrets below this many bytes can be found by trying.
const SECRET_BYTES_WANTED: usize = 32;

/// What the library calls a method.
enum Algorithm {
    Rsa(&'static dyn RsaEncoding, &'static dyn VerificationAlgorithm),
    Ec(&'static EcdsaSigningAlgorithm, &'static dyn VerificationAlgorithm, Curve),
    Ed25519,
    Hmac(hmac::Algorithm),
}

impl Algorithm {
    fn of(method: SignMethod) -> Self {
        use SignMethod as M;
        use signature as s;
        match method {
            M::Rs256 => Self::Rsa(&s::RSA_PKCS1_SHA256, &s::RSA_PKCS1_2048_8192_SHA256),
            M::Rs384 => Self::Rsa(&s::RSA_PKCS1_SHA384, &s::RSA_PKCS1_2048_8192_SHA384),
            M::Rs512 => Self::Rsa(&s::RSA_PKCS1_SHA512, &s::RSA_PKCS1_2048_8192_SHA512),
            M::Ps256 => Self::Rsa(&s::RSA_PSS_SHA256, &s::RSA_PSS_2048_8192_SHA256),
            M::Ps384 => Self::Rsa(&s::RSA_PSS_SHA384, &s::RSA_PSS_2048_8192_SHA384),
            M::Ps512 => Self::Rsa(&s::RSA_PSS_SHA512, &s::RSA_PSS_2048_8192_SHA512),
            M::Es256 => {
                Self::Ec(&s::ECDSA_P256_SHA256_FIXED_SIGNING, &s::ECDSA_P256_SHA256_FIXED, P256)
            }
            M::Es384 => {
                Self::Ec(&s::ECDSA_P384_SHA384_FIXED_SIGNING, &s::ECDSA_P384_SHA384_FIXED, P384)
            }
            M::EdDsa => Self::Ed25519,
            M::Hs256 => Self::Hmac(hmac::HMAC_SHA256),
            M::Hs384 => Self::Hmac(hmac::HMAC_SHA384),
            M::Hs512 => Self::Hmac(hmac::HMAC_SHA512),
        }
    }

    fn needs(&self) -> String {
        match self {
            Self::Rsa(..) => "an RSA key of 2048 to 4096 bits".to_owned(),
            Self::Ec(_, _, curve) => format!("an ECDSA key on {}", curve.name),
            Self::Ed25519 => "an Ed25519 key".to_owned(),
            Self::Hmac(_) => "a secret".to_owned(),
        }
    }
}

enum Signer {
    Rsa(&'static dyn RsaEncoding, RsaKeyPair),
    Ec(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// What the settings come to.
enum Kind {
    /// Who checks could sign as well.
    Secret(hmac::Key),
    Public {
        signer: Option<Signer>,
        verifier: UnparsedPublicKey<Vec<u8>>,
    },
}

/// The keys of one method.
pub(super) struct Keys {
    kind: Kind,
    /// The library draws the chance of signatures from nothing else.
    random: SystemRandom,
}

impl Keys {
    /// Reads the files.
    pub(super) fn load(settings: &JwtSettings) -> Result<Self, KeyError> {
        let file =
            |option, path: &Option<_>| path.as_deref().map(|path| KeyFile::new(option, path));
        let private = file("priv-key", &settings.priv_key);
        let public = file("pub-key", &settings.pub_key);
        let method = settings.sign_method;
        let kind = match Algorithm::of(method) {
            Algorithm::Hmac(algorithm) => {
                let private = private.expect("settings without the secret's file are refused");
                secret(algorithm, &private, public.as_ref())?
            }
            algorithm @ (Algorithm::Rsa(..) | Algorithm::Ec(..) | Algorithm::Ed25519) => {
                Reading { method, algorithm }.pair(private.as_ref(), public.as_ref())?
            }
        };
        Ok(Self { kind, random: SystemRandom::new() })
    }

    /// Whether these keys sign, too.
    pub(super) fn sign(&self) -> bool {
        !matches!(self.kind, Kind::Public { signer: None, .. })
    }

    /// The signature; none if these keys do not sign.
    pub(super) fn signature(&self, message: &[u8]) -> Option<Vec<u8>> {
        let signer = match &self.kind {
            Kind::Secret(key) => return Some(hmac::sign(key, message).as_ref().to_vec()),
            Kind::Public { signer, .. } => signer.as_ref()?,
        };
        let signed: Result<Vec<u8>, error::Unspecified> = match signer {
            Signer::Rsa(encoding, key) => {
                let mut signature = vec![0; key.public().modulus_len()];
                key.sign(*encoding, &self.random, message, &mut signature).map(|()| signature)
            }
            Signer::Ec(key) => {
                key.sign(&self.random, message).map(|signature| signature.as_ref().to_vec())
            }
            Signer::Ed25519(key) => Ok(key.sign(message).as_ref().to_vec()),
        };
        Some(signed.expect("a key that was read signs anything"))
    }

    pub(super) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match &self.kind {
            Kind::Secret(key) => hmac::verify(key, message, signature).is_ok(),
            Kind::Public { verifier, .. } => verifier.verify(message, signature).is_ok(),
        }
    }
}

/// As with etcd, a secret is all that is in the file, a line's end included.
fn secret(
    algorithm: hmac::Algorithm,
    private: &KeyFile,
    public: Option<&KeyFile>,
) -> Result<Kind, KeyError> {
    let bytes = private.read()?;
    if bytes.is_empty() {
        return Err(private.wrong("is empty: it must contain the HMAC secret"));
    }
    if bytes.len() < SECRET_BYTES_WANTED {
        let wanted = SECRET_BYTES_WANTED;
        tracing::warn!(file = %private, wanted, "the JWT secret is short enough to brute-force: use a longer one");
    }
    if let Some(public) = public {
        tracing::warn!(file = %public, "pub-key is ignored: HMAC uses only priv-key");
    }
    Ok(Kind::Secret(hmac::Key::new(algorithm, &bytes)))
}

/// Reads the keys of a method.
struct Reading {
    method: SignMethod,
    algorithm: Algorithm,
}

impl Reading {
    fn pair(&self, private: Option<&KeyFile>, public: Option<&KeyFile>) -> Result<Kind, KeyError> {
        let signer = private.map(|file| self.signer(file)).transpose()?;
        let given = public.map(|file| self.verifier(file)).transpose()?;
        let own = signer.as_ref().map(public_half);
        if let (Some(file), Some(given), Some(own)) = (public, &given, &own)
            && given != own
        {
            return Err(file.wrong("does not match priv-key: correct or omit it"));
        }
        let key = own.or(given).expect("settings without any key are refused");
        let verification: &'static dyn VerificationAlgorithm = match self.algorithm {
            Algorithm::Rsa(_, algorithm) | Algorithm::Ec(_, algorithm, _) => algorithm,
            Algorithm::Ed25519 => &signature::ED25519,
            Algorithm::Hmac(_) => unreachable!("a secret is no pair of keys"),
        };
        Ok(Kind::Public { signer, verifier: UnparsedPublicKey::new(verification, key) })
    }

    fn misfit(&self, file: &KeyFile, why: impl std::fmt::Display) -> KeyError {
        let (method, needs) = (self.method.name(), self.algorithm.needs());
        file.wrong(format!("cannot be used: {why}; {method} needs {needs}"))
    }

    fn signer(&self, file: &KeyFile) -> Result<Signer, KeyError> {
        use PrivateKey::{Pkcs1, Pkcs8, Sec1};
        let key = file.private_key(&file.read()?)?;
        let random = SystemRandom::new();
        let read = match (&self.algorithm, &key) {
            (Algorithm::Rsa(encoding, _), Pkcs8(der)) => {
                RsaKeyPair::from_pkcs8(der).map(|key| Signer::Rsa(*encoding, key))
            }
            (Algorithm::Rsa(encoding, _), Pkcs1(der)) => {
                RsaKeyPair::from_der(der).map(|key| Signer::Rsa(*encoding, key))
            }
            (Algorithm::Ec(algorithm, ..), Pkcs8(der)) => {
                EcdsaKeyPair::from_pkcs8(algorithm, der, &random).map(Signer::Ec)
            }
            (Algorithm::Ec(algorithm, _, curve), Sec1(der)) => {
                let Some(der) = wrapped(der, curve) else {
                    return Err(self.misfit(file, "it is too long"));
                };
                EcdsaKeyPair::from_pkcs8(algorithm, &der, &random).map(Signer::Ec)
            }
            (Algorithm::Ed25519, Pkcs8(der)) => {
                Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).map(Signer::Ed25519)
            }
            _ => return Err(self.misfit(file, "it has the wrong key type")),
        };
        read.map_err(|error| self.misfit(file, error))
    }

    fn verifier(&self, file: &KeyFile) -> Result<Vec<u8>, KeyError> {
        match (&self.algorithm, file.public_key(&file.read()?)?) {
            (Algorithm::Rsa(..), PublicKey::Rsa { der, modulus_bits }) => {
                if RSA_BITS.contains(&modulus_bits) {
                    return Ok(der);
                }
                Err(self.misfit(file, format!("it has {modulus_bits} bits")))
            }
            (Algorithm::Ec(_, _, curve), PublicKey::Ec { curve: given, point }) => {
                let is_point = point.len() == curve.point_bytes && point.first() == Some(&4);
                if given == curve.id && is_point {
                    return Ok(point);
                }
                Err(self.misfit(file, "it uses the wrong curve, or a compressed point"))
            }
            (Algorithm::Ed25519, PublicKey::Ed25519(key)) if key.len() == 32 => Ok(key),
            _ => Err(self.misfit(file, "it has the wrong key type")),
        }
    }
}

fn public_half(signer: &Signer) -> Vec<u8> {
    match signer {
        Signer::Rsa(_, key) => key.public().as_ref().to_vec(),
        Signer::Ec(key) => key.public_key().as_ref().to_vec(),
        Signer::Ed25519(key) => key.public_key().as_ref().to_vec(),
    }
}

/// A key on a curve in the wrapping that the library reads.
fn wrapped(sec1: &[u8], curve: &Curve) -> Option<zeroize::Zeroizing<Vec<u8>>> {
    let kind = tagged(0x30, &[EC_PUBLIC_KEY, curve.der])?;
    let key = zeroize::Zeroizing::new(tagged(0x04, &[sec1])?);
    tagged(0x30, &[&[0x02, 1, 0], &kind, &key]).map(zeroize::Zeroizing::new)
}

/// A value in DER, of at most 64 kilobytes.
fn tagged(tag: u8, parts: &[&[u8]]) -> Option<Vec<u8>> {
    let contents = parts.concat();
    let [high, low] = u16::try_from(contents.len()).ok()?.to_be_bytes();
    let head = match (high, low) {
        (0, 0..=0x7f) => vec![tag, low],
        (0, _) => vec![tag, 0x81, low],
        _ => vec![tag, 0x82, high, low],
    };
    Some([head, contents].concat())
}
