//! TLS settings: the trusted certificate authorities (CAs) and the expected server name.

use std::fmt;
use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::crypto::ring as provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{CertificateError, ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};
use thiserror::Error;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::tls::pinned::Pinned;

mod pinned;

/// The ALPN name of HTTP/2.
const PROTOCOL: &[u8] = b"h2";

/// TLS settings for connections to the nodes. Cheap to clone.
#[derive(Clone)]
pub struct Tls {
    config: Arc<ClientConfig>,
    name: Option<ServerName<'static>>,
}

/// An error in the TLS settings.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TlsError {
    /// No usable CA certificate was found.
    #[error("no trusted CA certificate: {0}")]
    Authorities(String),
    /// The server name is not a valid DNS name or IP address.
    #[error("{0:?} is not a valid TLS server name")]
    Name(String),
    /// The server name cannot be inferred because the addresses do not have exactly one host. Set it with
    /// [`Tls::server_name`].
    #[error("set the TLS server name: it cannot be inferred from {0}")]
    WhichName(String),
}

impl Tls {
    /// Trusts the system's root certificates.
    ///
    /// # Errors
    /// Returns [`TlsError::Authorities`] if the system trust store is empty.
    pub fn system() -> Result<Self, TlsError> {
        let found = rustls_native_certs::load_native_certs();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(found.certs);
        let reason =
            found.errors.first().map_or("the system trust store is empty".to_owned(), ToString::to_string);
        Self::trusting(roots, reason)
    }

    /// Trusts only the CA certificates in `pem`.
    ///
    /// # Errors
    /// Returns [`TlsError::Authorities`] if `pem` is malformed or contains no certificate.
    pub fn authorities(pem: &[u8]) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        for found in CertificateDer::pem_slice_iter(&without_byte_order_marks(pem)) {
            let certificate = found.map_err(|error| TlsError::Authorities(error.to_string()))?;
            roots.add(certificate).map_err(|error| TlsError::Authorities(error.to_string()))?;
        }
        Self::trusting(roots, "no PEM certificate found".to_owned())
    }

    /// Pins the first certificate in `pem`: nodes must present exactly this certificate.
    ///
    /// Its issuer, names and validity period are not checked, so use this only with a certificate that you have just
    /// read from the same source as the nodes.
    ///
    /// # Errors
    /// Returns [`TlsError::Authorities`] if `pem` contains no certificate.
    pub fn pinned(pem: &[u8]) -> Result<Self, TlsError> {
        let certificate = CertificateDer::from_pem_slice(&without_byte_order_marks(pem))
            .map_err(|error| TlsError::Authorities(error.to_string()))?;
        let verifier =
            Arc::new(Pinned(certificate, provider::default_provider().signature_verification_algorithms));
        // rustls requires a server name even though it is not verified.
        Self::verifying(|builder| builder.dangerous().with_custom_certificate_verifier(verifier))?
            .server_name("localhost")
    }

    /// Sets the name to verify the nodes' certificates against. Default: the host of the address.
    ///
    /// # Errors
    /// Returns [`TlsError::Name`] if `name` is not a valid DNS name or IP address.
    pub fn server_name(mut self, name: &str) -> Result<Self, TlsError> {
        let wrong = |_| TlsError::Name(name.to_owned());
        self.name = Some(ServerName::try_from(name.to_owned()).map_err(wrong)?);
        Ok(self)
    }

    fn trusting(roots: RootCertStore, reason_if_empty: String) -> Result<Self, TlsError> {
        if roots.is_empty() {
            return Err(TlsError::Authorities(reason_if_empty));
        }
        Self::verifying(|builder| builder.with_root_certificates(roots))
    }

    fn verifying(
        verify: impl FnOnce(
            ConfigBuilder<ClientConfig, WantsVerifier>,
        ) -> ConfigBuilder<ClientConfig, WantsClientCert>,
    ) -> Result<Self, TlsError> {
        let builder = ClientConfig::builder_with_provider(Arc::new(provider::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsError::Authorities(error.to_string()))?;
        let mut config = verify(builder).with_no_client_auth();
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        Ok(Tls { config: Arc::new(config), name: None })
    }

    /// Defaults the server name to the host, if there is exactly one.
    pub(crate) fn with_default_name<'a>(
        self,
        hosts: impl IntoIterator<Item = &'a str>,
    ) -> Result<Self, TlsError> {
        if self.name.is_some() {
            return Ok(self);
        }
        let mut hosts: Vec<&str> = hosts.into_iter().collect();
        hosts.dedup();
        match hosts[..] {
            [only] => self.server_name(only),
            _ => Err(TlsError::WhichName(format!("the addresses {hosts:?}"))),
        }
    }

    /// The server name.
    pub(crate) fn name(&self) -> Option<String> {
        self.name.as_ref().map(|name| name.to_str().into_owned())
    }

    /// Performs the handshake. The caller applies the timeout.
    pub(crate) async fn connect(&self, tcp: TcpStream) -> std::io::Result<TlsStream<TcpStream>> {
        let name = self.name.clone().ok_or_else(|| std::io::Error::other("no TLS server name is set"))?;
        TlsConnector::from(Arc::clone(&self.config)).connect(name, tcp).await.map_err(explained)
    }
}

/// Editors on Windows begin a file with a byte order mark, which hides its first certificate from the parser.
fn without_byte_order_marks(pem: &[u8]) -> Vec<u8> {
    String::from_utf8_lossy(pem).replace('\u{feff}', "").into_bytes()
}

/// Names the likely cause of an error that rustls describes only by its bytes.
fn explained(error: std::io::Error) -> std::io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        )) => std::io::Error::other(
            "invalid peer certificate: it or its CA uses an unsupported algorithm, such as P-521, ECDSA with SHA-512, or SHA-1",
        ),
        Some(rustls::Error::InvalidMessage(_)) => {
            std::io::Error::other(format!("{error}; the port may not use TLS"))
        }
        _ => error,
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("name", &self.name).finish_non_exhaustive()
    }
}
