//! The certificate and the token of a cluster whose data port is secured.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use groupcache_client::config::Builder;
use groupcache_client::tls::Tls;
use groupcache_client::token::Token;
use rustls::crypto::ring;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const SERVER_NAME: &str = "localhost";
pub(crate) const TOKEN_NAME: &str = "application";

/// What clients need to call such a cluster.
pub(crate) struct Security {
    pub(crate) token: String,
    certificate: String,
    connector: TlsConnector,
}

impl Security {
    /// Creates the directories `tls` and `tokens` for the nodes.
    pub(crate) fn create(folder: &Path) -> Result<Self> {
        let issued = rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()])?;
        let token = format!("{:032x}", rand::random::<u128>());
        fs::create_dir(folder.join("tls"))?;
        fs::write(folder.join("tls/tls.crt"), issued.cert.pem())?;
        fs::write(folder.join("tls/tls.key"), issued.signing_key.serialize_pem())?;
        fs::create_dir(folder.join("tokens"))?;
        fs::write(folder.join("tokens").join(TOKEN_NAME), &token)?;

        let mut roots = RootCertStore::empty();
        roots.add(issued.cert.der().clone())?;
        let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Self { token, certificate: issued.cert.pem(), connector: Arc::new(config).into() })
    }

    pub(crate) async fn handshake(&self, stream: TcpStream) -> Result<TlsStream<TcpStream>> {
        Ok(self.connector.connect(SERVER_NAME.try_into()?, stream).await?)
    }

    pub(crate) fn configure(&self, client: Builder) -> Result<Builder> {
        let tls = Tls::authorities(self.certificate.as_bytes())?.server_name(SERVER_NAME)?;
        Ok(client.tls(tls).token(Token::new(&self.token)?))
    }
}
