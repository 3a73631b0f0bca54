//! The certificate of the data port. Clients need no certificate.

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::ServerConfig;
use rustls::crypto::ring as provider;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, server};

use crate::credentials::{CHAIN_FILE, CertifiedChain, CredentialsError, KEY_FILE, read_files, valid};
use crate::fingerprint::fingerprint;
use crate::reloader::{Reloader, Renewable};
use crate::validity::ChainValidity;

/// The ALPN names of the protocols: HTTP/2, or else HTTP/1.1.
const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// Maximum encrypted bytes buffered per connection: two records. Further data for a slow client waits before
/// encryption, where it counts against the memory budget.
const UNSENT_BYTES: usize = 32 << 10;

/// A certificate and its key, for a port that every client may call.
pub struct ServerCertificate {
    /// The certificate's validity period.
    pub valid: Range<SystemTime>,
    /// The fingerprint of the certificate and its intermediate certificates.
    pub chain: String,
    validity: ChainValidity,
    config: Arc<ServerConfig>,
}

impl ServerCertificate {
    /// A certificate from the contents of `tls.crt` and `tls.key`.
    ///
    /// # Errors
    /// If they are not a certificate and a key, do not belong together, or the certificate has expired.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Self, CredentialsError> {
        let chain = CertifiedChain::from_pem(chain, key)?;
        chain.validity.check_expiry()?;
        if chain.is_version_1 {
            return Err(CredentialsError::Version1);
        }
        let valid = valid(&chain.key.cert[0])?;
        let fingerprint = fingerprint(&chain.key.cert);
        // TLS 1.2 is accepted for older clients, with modern cipher suites only.
        let mut config = ServerConfig::builder_with_provider(Arc::new(provider::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(chain.resolver());
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).into();
        Ok(ServerCertificate {
            valid,
            chain: fingerprint,
            validity: chain.validity,
            config: Arc::new(config),
        })
    }
}

impl Renewable for ServerCertificate {
    fn read(folder: &Path) -> Result<Self, CredentialsError> {
        let [chain, key] = read_files(folder, [CHAIN_FILE, KEY_FILE])?;
        Self::from_pem(&chain, &key)
    }

    fn fingerprint(&self) -> String {
        self.chain.clone()
    }

    fn valid(&self) -> Range<SystemTime> {
        self.valid.clone()
    }

    fn chain_validity(&self) -> Option<&ChainValidity> {
        Some(&self.validity)
    }
}

impl fmt::Debug for ServerCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The TLS configuration is omitted, because it contains the key.
        f.debug_struct("ServerCertificate").field("chain", &self.chain).finish_non_exhaustive()
    }
}

/// Accepts a connection from any client.
///
/// The caller must apply a timeout, because this waits indefinitely for the client.
///
/// # Errors
/// If the client does not use TLS, or has no version, cipher suite or protocol in common.
pub async fn accept<S>(
    reloader: &Reloader<ServerCertificate>,
    stream: S,
) -> std::io::Result<server::TlsStream<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let config = Arc::clone(&reloader.current().config);
    let limit_buffer =
        |connection: &mut rustls::ServerConnection| connection.set_buffer_limit(Some(UNSENT_BYTES));
    TlsAcceptor::from(config).accept_with(stream, limit_buffer).await
}
