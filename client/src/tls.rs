//! The authorities that the client trusts, and the name that the nodes' certificates must have.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::crypto::ring as provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};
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

/// Why the TLS settings are invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TlsError {
    /// There is no usable certificate of an authority.
    #[error("no authority to trust: {0}")]
    Authorities(String),
    /// No certificate can have this name.
    #[error("{0:?} is not a name that a certificate can have")]
    Name(String),
    /// The addresses have several hosts, or none.
    #[error("set the name in the nodes' certificates: it does not follow from {0}")]
    WhichName(String),
}

impl Tls {
    /// Trusts the authorities of the system.
    ///
    /// # Errors
    /// If the system has none.
    pub fn system() -> Result<Self, TlsError> {
        let found = rustls_native_certs::load_native_certs();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(found.certs);
        let reason = found.errors.first().map_or("the system has none".to_owned(), ToString::to_string);
        Self::trusting(roots, reason)
    }

    /// Trusts only the authorities in a PEM text.
    ///
    /// # Errors
    /// If there are none.
    pub fn authorities(pem: &[u8]) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        for found in CertificateDer::pem_slice_iter(pem) {
            let certificate = found.map_err(|error| TlsError::Authorities(error.to_string()))?;
            roots.add(certificate).map_err(|error| TlsError::Authorities(error.to_string()))?;
        }
        Self::trusting(roots, "there is no PEM certificate in it".to_owned())
    }

    /// Trusts only the first certificate in a PEM text, whatever its authority, names and dates are. Use it for a
    /// certificate that was just read from where the nodes read it.
    ///
    /// # Errors
    /// If there is none.
    pub fn pinned(pem: &[u8]) -> Result<Self, TlsError> {
        let certificate =
            CertificateDer::from_pem_slice(pem).map_err(|error| TlsError::Authorities(error.to_string()))?;
        let verifier =
            Arc::new(Pinned(certificate, provider::default_provider().signature_verification_algorithms));
        // A connection needs a name, although none is checked.
        Self::verifying(|builder| builder.dangerous().with_custom_certificate_verifier(verifier))?
            .server_name("localhost")
    }

    /// Sets the name that the nodes' certificates must have. Default: the host of the address.
    ///
    /// # Errors
    /// If no certificate can have this name.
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

    /// Sets the name to that of the only host, unless a name is set.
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

    /// Connects. The caller limits the time.
    pub(crate) async fn connect(&self, address: SocketAddr) -> std::io::Result<TlsStream<TcpStream>> {
        let tcp = TcpStream::connect(address).await?;
        tcp.set_nodelay(true)?;
        let name = self.name.clone().ok_or_else(|| std::io::Error::other("the nodes have no name"))?;
        TlsConnector::from(Arc::clone(&self.config)).connect(name, tcp).await
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("name", &self.name).finish_non_exhaustive()
    }
}
