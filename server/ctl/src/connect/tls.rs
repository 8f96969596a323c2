//! Certificates of a client: read from files, checked as etcd's client checks them.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

use crate::failure::Failure;

/// Where systems keep the authorities that they trust.
const SYSTEM_ROOTS: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The files that flags name; empty where none is given.
#[derive(Clone, Debug, Default)]
pub(crate) struct TlsFiles {
    pub(crate) cert: String,
    pub(crate) key: String,
    pub(crate) cacert: String,
    pub(crate) skip_verify: bool,
    /// `--insecure-transport`: endpoints without a scheme are not secured for lack of files.
    pub(crate) insecure_transport: bool,
}

/// What secures connections.
#[derive(Clone)]
pub(crate) struct TlsSettings {
    config: Arc<ClientConfig>,
    /// Endpoints without a scheme are secured.
    pub(crate) by_default: bool,
}

impl fmt::Debug for TlsSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsSettings").field("by_default", &self.by_default).finish_non_exhaustive()
    }
}

impl TlsSettings {
    pub(crate) fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.config)
    }

    pub(super) fn without_alpn(&self) -> Self {
        let mut config = ClientConfig::clone(&self.config);
        config.alpn_protocols.clear();
        Self { config: Arc::new(config), by_default: self.by_default }
    }

    /// Reads the files.
    pub(crate) fn load(files: &TlsFiles) -> Result<Self, Failure> {
        if files.cert.is_empty() != files.key.is_empty() {
            return Err(Failure::bad_args(format!(
                "KeyFile and CertFile must both be present[key: {}, cert: {}]",
                files.key, files.cert
            ))
            .hint("give --cert and --key together"));
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| Failure::bad_args(error.to_string()))?;
        let builder = if files.skip_verify {
            let anyone = Arc::new(Anyone { provider });
            builder.dangerous().with_custom_certificate_verifier(anyone)
        } else {
            builder.with_root_certificates(roots(&files.cacert)?)
        };
        let mut config = if files.cert.is_empty() {
            builder.with_no_client_auth()
        } else {
            let chain = certificates(&files.cert)?;
            let key = read(&files.key)?;
            let key = PrivateKeyDer::from_pem_slice(&key)
                .map_err(|error| unreadable(&files.key, "private key", &error))?;
            builder
                .with_client_auth_cert(chain, key)
                .map_err(|error| unreadable(&files.cert, "certificate", &error))?
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        let any_file = !files.cert.is_empty() || !files.cacert.is_empty();
        let by_default = any_file || !files.insecure_transport;
        Ok(Self { config: Arc::new(config), by_default })
    }
}

fn read(path: &str) -> Result<Vec<u8>, Failure> {
    std::fs::read(path).map_err(|error| {
        let why = crate::os_text(&error);
        Failure::bad_args(format!("open {path}: {why}"))
    })
}

fn unreadable(path: &str, what: &str, error: &dyn fmt::Display) -> Failure {
    Failure::bad_args(format!("{path}: cannot read a PEM {what}: {error}"))
}

fn certificates(path: &str) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let text = read(path)?;
    let found = CertificateDer::pem_slice_iter(&text).collect::<Result<Vec<_>, _>>();
    let found = found.map_err(|error| unreadable(path, "certificate", &error))?;
    if found.is_empty() {
        return Err(unreadable(path, "certificate", &"none found in the file"));
    }
    Ok(found)
}

/// The authority that is named, or those of the system.
fn roots(cacert: &str) -> Result<RootCertStore, Failure> {
    let mut store = RootCertStore::empty();
    if !cacert.is_empty() {
        for certificate in certificates(cacert)? {
            store.add(certificate).map_err(|error| unreadable(cacert, "authority", &error))?;
        }
        return Ok(store);
    }
    let named = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let mut places = named.into_iter().chain(SYSTEM_ROOTS.iter().map(PathBuf::from));
    if let Some(text) = places.find_map(|path: PathBuf| std::fs::read(Path::new(&path)).ok()) {
        // What one system's list has and this library does not read is no reason to fail.
        store.add_parsable_certificates(CertificateDer::pem_slice_iter(&text).flatten());
    }
    Ok(store)
}

/// Takes every server for the one that is meant; only for trying things out.
#[derive(Debug)]
struct Anyone {
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Anyone {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, cert, dss, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
