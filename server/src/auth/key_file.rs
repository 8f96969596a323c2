//! The files that `--auth-token` names, and the keys in them.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use x509_parser::certificate::X509Certificate;
use x509_parser::pem::Pem;
use x509_parser::prelude::FromDer;
use x509_parser::public_key::RSAPublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;
use zeroize::Zeroizing;

/// Most that is read of a file. The largest keys have four kilobytes, certificates some more.
const FILE_BYTES_MAX: u64 = 256 << 10;

/// What is wrong with a key, and with which.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("--auth-token: {file}: {what}")]
pub struct KeyError {
    file: String,
    what: String,
}

/// An option of `--auth-token` that names a file.
#[derive(Clone, Debug)]
pub(super) struct KeyFile {
    option: &'static str,
    path: PathBuf,
}

impl fmt::Display for KeyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.option, self.path.display())
    }
}

/// A private key in the wrappings that there are.
pub(super) enum PrivateKey {
    /// Of any kind.
    Pkcs8(Zeroizing<Vec<u8>>),
    /// RSA alone.
    Pkcs1(Zeroizing<Vec<u8>>),
    /// Elliptic curves alone.
    Sec1(Zeroizing<Vec<u8>>),
}

/// A public key, unwrapped.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PublicKey {
    /// Modulus and exponent in DER.
    Rsa { der: Vec<u8>, modulus_bits: usize },
    /// The curve's object identifier, and an uncompressed point on it.
    Ec { curve: String, point: Vec<u8> },
    /// 32 bytes.
    Ed25519(Vec<u8>),
}

impl KeyFile {
    pub(super) fn new(option: &'static str, path: &Path) -> Self {
        Self { option, path: path.to_owned() }
    }

    pub(super) fn wrong(&self, what: impl Into<String>) -> KeyError {
        KeyError { file: self.to_string(), what: what.into() }
    }

    pub(super) fn read(&self) -> Result<Zeroizing<Vec<u8>>, KeyError> {
        let mut bytes = Zeroizing::new(Vec::new());
        let read = File::open(&self.path)
            .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        match read {
            Err(error) => Err(self.wrong(format!("cannot be read: {error}"))),
            Ok(_) if bytes.len() as u64 > FILE_BYTES_MAX => {
                Err(self.wrong(format!("is larger than {FILE_BYTES_MAX} bytes")))
            }
            Ok(_) => Ok(bytes),
        }
    }

    /// The first private key in PEM.
    pub(super) fn private_key(&self, bytes: &[u8]) -> Result<PrivateKey, KeyError> {
        for block in self.blocks(bytes)? {
            let contents = Zeroizing::new(block.contents);
            return Ok(match block.label.as_str() {
                "PRIVATE KEY" => PrivateKey::Pkcs8(contents),
                "RSA PRIVATE KEY" => PrivateKey::Pkcs1(contents),
                "EC PRIVATE KEY" => PrivateKey::Sec1(contents),
                "ENCRYPTED PRIVATE KEY" => {
                    return Err(self.wrong(
                        "encrypted keys are not supported: decrypt it and restrict the file's \
                         permissions",
                    ));
                }
                _ => continue,
            });
        }
        Err(self.wrong("contains no PEM private key (\"BEGIN ... PRIVATE KEY\")"))
    }

    /// The first public key in PEM, or that of the first certificate.
    pub(super) fn public_key(&self, bytes: &[u8]) -> Result<PublicKey, KeyError> {
        let damaged = |_| self.wrong("is malformed: the key cannot be parsed");
        for block in self.blocks(bytes)? {
            let der = &block.contents;
            return match block.label.as_str() {
                "RSA PUBLIC KEY" => self.rsa(der),
                "PUBLIC KEY" => {
                    self.unwrapped(&SubjectPublicKeyInfo::from_der(der).map_err(damaged)?.1)
                }
                "CERTIFICATE" => {
                    self.unwrapped(X509Certificate::from_der(der).map_err(damaged)?.1.public_key())
                }
                _ => continue,
            };
        }
        Err(self.wrong("contains no PEM public key (\"BEGIN PUBLIC KEY\")"))
    }

    fn blocks(&self, bytes: &[u8]) -> Result<Vec<Pem>, KeyError> {
        let damaged = |error| self.wrong(format!("is malformed: {error}"));
        Pem::iter_from_buffer(bytes).collect::<Result<_, _>>().map_err(damaged)
    }

    fn unwrapped(&self, info: &SubjectPublicKeyInfo<'_>) -> Result<PublicKey, KeyError> {
        let key = info.subject_public_key.data.as_ref();
        match info.algorithm.algorithm.to_id_string().as_str() {
            "1.2.840.113549.1.1.1" => self.rsa(key),
            "1.2.840.10045.2.1" => {
                let parameters = info.algorithm.parameters.as_ref();
                let curve = parameters.and_then(|any| any.as_oid().ok());
                let curve = curve.map(|oid| oid.to_id_string()).unwrap_or_default();
                Ok(PublicKey::Ec { curve, point: key.to_vec() })
            }
            "1.3.101.112" => Ok(PublicKey::Ed25519(key.to_vec())),
            other => Err(self.wrong(format!(
                "unsupported key type {other}: JWT keys must be RSA, ECDSA or Ed25519"
            ))),
        }
    }

    fn rsa(&self, der: &[u8]) -> Result<PublicKey, KeyError> {
        let (_, key) = RSAPublicKey::from_der(der)
            .map_err(|_| self.wrong("is malformed: the key cannot be parsed"))?;
        let bytes = key.modulus.iter().skip_while(|byte| **byte == 0).count();
        Ok(PublicKey::Rsa { der: der.to_vec(), modulus_bits: 8 * bytes })
    }
}
