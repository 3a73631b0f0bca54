//! A certificate, its key and the trusted CAs: read from files or memory, and checked before use.

use std::fmt;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring as provider};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig, version};
use thiserror::Error;
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate};

use crate::fingerprint::fingerprint;
use crate::identity::{Identity, IdentityError};
use crate::{mounted, signature};

/// The file of the certificate, as in Secrets of the type `kubernetes.io/tls`. Intermediate certificates follow it.
pub const CHAIN_FILE: &str = "tls.crt";
/// The key's file.
pub const KEY_FILE: &str = "tls.key";
/// The file of the trusted CAs.
pub const ROOTS_FILE: &str = "ca.crt";

/// The ALPN name of HTTP/2, the only protocol of the cluster port.
const PROTOCOL: &[u8] = b"h2";

/// The certificate and the trusted CAs of one side of the cluster port.
pub struct Credentials {
    /// The identity in its certificate.
    pub identity: Identity,
    /// The certificate's validity period.
    pub valid: Range<SystemTime>,
    /// The fingerprint of its certificate.
    pub leaf: String,
    /// The fingerprint of the trusted CAs, independent of their order.
    pub trust: String,
    authorities: Vec<CertificateDer<'static>>,
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) client: Arc<ClientConfig>,
}

/// Why credentials cannot be used.
#[derive(Debug, Error)]
pub enum CredentialsError {
    /// A file is missing or cannot be read.
    #[error("{path} cannot be read: {source}", path = path.display())]
    File {
        /// The path.
        path: PathBuf,
        /// The error.
        source: std::io::Error,
    },
    /// There is no certificate in PEM.
    #[error("{0} holds no PEM certificate")]
    NoCertificate(&'static str),
    /// There is no key in PEM.
    #[error("{KEY_FILE} holds no PEM private key")]
    NoKey,
    /// The certificate has no identity.
    #[error("the certificate in {CHAIN_FILE} has no valid identity: {0}")]
    Identity(#[from] IdentityError),
    /// Certificate, key and CAs do not belong together, or the certificate is not valid now.
    #[error("{CHAIN_FILE}, {KEY_FILE} and {ROOTS_FILE} cannot be used together: {0}")]
    Rustls(#[from] rustls::Error),
    /// Certificate and key do not belong together, or are of an unsupported kind.
    #[error("{CHAIN_FILE} and {KEY_FILE} cannot be used together: {0}")]
    Mismatch(rustls::Error),
    /// The certificate has expired.
    #[error("the certificate in {CHAIN_FILE} has expired")]
    Expired,
    /// No CA can be used.
    #[error("{ROOTS_FILE} holds no usable CA certificate: {0}")]
    Roots(#[from] rustls::server::VerifierBuilderError),
}

impl Credentials {
    /// Reads the three files from a directory. In a Kubernetes volume they all come from the same version.
    ///
    /// # Errors
    /// If a file is missing, the files do not belong together, or the certificate has expired.
    pub fn read(folder: &Path) -> Result<Self, CredentialsError> {
        let [chain, key, roots] = read_files(folder, [CHAIN_FILE, KEY_FILE, ROOTS_FILE])?;
        Self::from_pem(&chain, &key, &roots)
    }

    /// Credentials from the contents of the files.
    ///
    /// # Errors
    /// As [`Credentials::read`].
    pub fn from_pem(chain: &[u8], key: &[u8], roots: &[u8]) -> Result<Self, CredentialsError> {
        let chain = certificates(chain, CHAIN_FILE)?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| CredentialsError::NoKey)?;
        let trusted = certificates(roots, ROOTS_FILE)?;
        let identity = Identity::of(&chain[0])?;
        let valid = valid(&chain[0])?;

        let mut store = RootCertStore::empty();
        for root in &trusted {
            store.add(root.clone())?;
        }
        let store = Arc::new(store);
        let provider = Arc::new(provider::default_provider());
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&store), Arc::clone(&provider)).build()?;
        // Checked here, because every peer would reject the certificate otherwise.
        verifier.verify_client_cert(&chain[0], &chain[1..], UnixTime::now())?;

        Ok(Credentials {
            identity,
            valid,
            leaf: fingerprint([&chain[0]]),
            trust: fingerprint(&trusted),
            authorities: trusted,
            server: Arc::new(server(&provider, verifier, chain.clone(), key.clone_key())?),
            client: Arc::new(client(&provider, store, chain, key)?),
        })
    }

    /// Checks that the trusted CA with this fingerprint has signed the message.
    ///
    /// # Errors
    /// Why the signature is not valid.
    pub fn verify(
        &self,
        signer: &str,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), signature::SignatureError> {
        signature::verify(&self.authorities, signer, message, signature)
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The TLS configurations are omitted, because they contain the key.
        f.debug_struct("Credentials")
            .field("identity", &self.identity)
            .field("leaf", &self.leaf)
            .field("trust", &self.trust)
            .finish_non_exhaustive()
    }
}

/// Reads files of a directory. In a Kubernetes volume all of them are of the same version.
pub(crate) fn read_files<const N: usize>(
    folder: &Path,
    names: [&str; N],
) -> Result<[Vec<u8>; N], CredentialsError> {
    let folder = mounted::current(folder);
    let mut files = names.map(|_| Vec::new());
    for (file, name) in files.iter_mut().zip(names) {
        let path = folder.join(name);
        *file = fs::read(&path).map_err(|source| CredentialsError::File { path, source })?;
    }
    Ok(files)
}

/// The certificates of a PEM text, at least one.
///
/// # Errors
/// If there is none; `name` is the source in the message.
pub fn certificates(
    pem: &[u8],
    name: &'static str,
) -> Result<Vec<CertificateDer<'static>>, CredentialsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    found.ok().filter(|found| !found.is_empty()).ok_or(CredentialsError::NoCertificate(name))
}

/// The expiry of a certificate.
///
/// # Errors
/// If it is not a certificate.
pub fn not_after(certificate: &CertificateDer<'_>) -> Result<SystemTime, IdentityError> {
    valid(certificate).map(|valid| valid.end)
}

/// The certificate's validity period.
pub(crate) fn valid(certificate: &CertificateDer<'_>) -> Result<Range<SystemTime>, IdentityError> {
    let (_, certificate) = X509Certificate::from_der(certificate)
        .map_err(|error| IdentityError::Unreadable(error.to_string()))?;
    let at = |time: ASN1Time| {
        SystemTime::UNIX_EPOCH + Duration::from_secs(time.timestamp().try_into().unwrap_or_default())
    };
    Ok(at(certificate.validity().not_before)..at(certificate.validity().not_after))
}

fn server(
    provider: &Arc<CryptoProvider>,
    verifier: Arc<dyn ClientCertVerifier>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ServerConfig, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&version::TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)?;
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    // Sessions are not resumed: a resumed one would not be checked against the current CAs.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn client(
    provider: &Arc<CryptoProvider>,
    roots: Arc<RootCertStore>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, rustls::Error> {
    let mut config = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&version::TLS13])?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)?;
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(config)
}
