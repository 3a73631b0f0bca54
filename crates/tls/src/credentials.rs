//! A certificate, its key and the trusted CAs: read from files or memory, and checked before use.

use std::fmt;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring as provider};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig, version};
use thiserror::Error;
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate, X509Version};

use crate::explain::obscure_cause;
use crate::fingerprint::fingerprint;
use crate::identity::{Identity, IdentityError};
use crate::pkcs8::to_pkcs8;
use crate::validity::{ChainValidity, ValidityError};
use crate::{mounted, pem, signature};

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
    /// The key needs a passphrase.
    #[error("{KEY_FILE} is encrypted with a passphrase: remove it, for example with openssl pkey")]
    EncryptedKey,
    /// The key is of an unsupported kind. A key without its public part also fails like this with a wrong certificate.
    #[error(
        "{KEY_FILE} cannot be used: it must be the certificate's own key, and RSA of 2048 to 4096 bits, ECDSA over P-256 or P-384 (not P-521), or Ed25519"
    )]
    UnsupportedKey,
    /// A server's certificate has no extensions, and so no names.
    #[error("the certificate in {CHAIN_FILE} is X.509 version 1: issue it with a subjectAltName")]
    Version1,
    /// The certificate has no identity.
    #[error("the certificate in {CHAIN_FILE} has no valid identity: {0}")]
    Identity(#[from] IdentityError),
    /// Certificate, key and CAs do not belong together, or the certificate is not valid now.
    #[error("{CHAIN_FILE}, {KEY_FILE} and {ROOTS_FILE} cannot be used together: {}", cause(.0))]
    Rustls(#[from] rustls::Error),
    /// Certificate and key do not belong together.
    #[error("{CHAIN_FILE} and {KEY_FILE} cannot be used together: the key belongs to another certificate")]
    Mismatch,
    /// The certificate is not valid now.
    #[error(transparent)]
    Validity(#[from] ValidityError),
    /// No CA can be used.
    #[error("{ROOTS_FILE} holds no usable CA certificate: {0}")]
    Roots(#[from] rustls::server::VerifierBuilderError),
}

fn cause(error: &rustls::Error) -> String {
    obscure_cause(error).map_or_else(|| error.to_string(), str::to_owned)
}

/// A certificate chain with its key, as a server or a client presents it.
pub struct CertifiedChain {
    /// The dates of the chain. Reading does not check them.
    pub validity: ChainValidity,
    /// The key's certificate comes first.
    pub(crate) key: Arc<CertifiedKey>,
    pub(crate) is_version_1: bool,
}

impl CertifiedChain {
    /// Reads the contents of `tls.crt` and `tls.key`. The chain may start with its CA.
    ///
    /// # Errors
    /// If they are not certificates and a usable key for one of them.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Self, CredentialsError> {
        if pem::is_encrypted(key) && pem::read_key(key).is_err() {
            return Err(CredentialsError::EncryptedKey);
        }
        let mut chain = certificates(chain, CHAIN_FILE)?;
        let key = pem::read_key(key).map_err(|_| CredentialsError::NoKey)?;
        let parsed = chain.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let key = signing_key(&key, &parsed).ok_or(CredentialsError::UnsupportedKey)?;
        // rustls would compare them too, but cannot parse the version 1 certificates that `openssl x509` makes.
        let public = key.public_key().ok_or(CredentialsError::UnsupportedKey)?;
        let leaf = parsed.iter().position(|certificate| certificate.public_key().raw == public.as_ref());
        let leaf = leaf.ok_or(CredentialsError::Mismatch)?;
        let validity = ChainValidity::of(&parsed[leaf], &parsed);
        let is_version_1 = parsed[leaf].version() == X509Version::V1;
        chain[..=leaf].reverse();
        Ok(CertifiedChain { validity, key: Arc::new(CertifiedKey::new(chain, key)), is_version_1 })
    }

    /// Presents the chain in handshakes.
    #[must_use]
    pub fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(Arc::clone(&self.key).into())
    }
}

/// Loads a key. One that lacks its public part gets it from its certificate.
fn signing_key(key: &PrivateKeyDer<'_>, chain: &[X509Certificate<'_>]) -> Option<Arc<dyn SigningKey>> {
    if let Ok(key) = provider::sign::any_supported_type(key) {
        return Some(key);
    }
    for certificate in chain {
        if let Ok(completed) = to_pkcs8(key, certificate.public_key().raw)
            && let Ok(key) = provider::sign::any_supported_type(&PrivateKeyDer::Pkcs8(completed.into()))
        {
            return Some(key);
        }
    }
    None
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
        let certified = CertifiedChain::from_pem(chain, key)?;
        let chain = &certified.key.cert;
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
            server: Arc::new(server(&provider, verifier, &certified)?),
            client: Arc::new(client(&provider, store, &certified)?),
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
    pem::read_certificates(pem)
        .ok()
        .filter(|found| !found.is_empty())
        .ok_or(CredentialsError::NoCertificate(name))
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
    let certificate = parse(certificate)?;
    let validity = certificate.validity();
    Ok(system_time(validity.not_before)..system_time(validity.not_after))
}

fn system_time(time: ASN1Time) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(time.timestamp().try_into().unwrap_or_default())
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, IdentityError> {
    let parsed = X509Certificate::from_der(certificate);
    parsed.map(|(_, certificate)| certificate).map_err(|error| IdentityError::Unreadable(error.to_string()))
}

fn server(
    provider: &Arc<CryptoProvider>,
    verifier: Arc<dyn ClientCertVerifier>,
    chain: &CertifiedChain,
) -> Result<ServerConfig, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&version::TLS13])?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(chain.resolver());
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    // Sessions are not resumed: a resumed one would not be checked against the current CAs.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn client(
    provider: &Arc<CryptoProvider>,
    roots: Arc<RootCertStore>,
    chain: &CertifiedChain,
) -> Result<ClientConfig, rustls::Error> {
    let mut config = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&version::TLS13])?
        .with_root_certificates(roots)
        .with_client_cert_resolver(chain.resolver());
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(config)
}
