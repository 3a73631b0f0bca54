//! The connection settings and credentials of a PostgreSQL server, which the caller provides.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::error::Error;

/// The SSLRequest message: its length and the request code.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// The response of a server that supports TLS.
const TLS_ACCEPTED: u8 = b'S';

/// A server, from the client's point of view.
pub trait Server: fmt::Debug + Send + Sync + 'static {
    /// Connects to the server.
    fn dial(&self) -> BoxFuture<'_, Result<TcpStream, String>>;

    /// Returns the current credentials. This is called for every new connection, so that a rotated password takes
    /// effect without a restart.
    ///
    /// # Errors
    /// Returns the reason if they are unavailable.
    fn login(&self) -> Result<Login, String>;

    /// The TLS configuration and expected server name, or `None` for plaintext.
    fn tls(&self) -> Option<(Arc<ClientConfig>, ServerName<'static>)>;

    /// The name of the database at the server.
    fn database(&self) -> &str;
}

/// Database credentials.
pub struct Login {
    /// The name of the role.
    pub user: String,
    /// Its password; empty if the server asks for none.
    pub password: Vec<u8>,
}

// Not derived: it must not show the password.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

/// A connection with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Connects to a server, with TLS if configured.
///
/// The driver could perform the handshake, but only through four traits that would need implementing for rustls.
pub(crate) async fn dial(server: &dyn Server) -> Result<Box<dyn Stream>, Error> {
    let mut stream = server.dial().await.map_err(Error::Unavailable)?;
    let Some((config, name)) = server.tls() else { return Ok(Box::new(stream)) };
    let unavailable =
        |error: std::io::Error| Error::Unavailable(format!("the TLS handshake failed: {error}"));
    stream.write_all(&TLS_REQUEST).await.map_err(unavailable)?;
    // Read exactly one byte, so that injected plaintext after it breaks the handshake.
    if stream.read_u8().await.map_err(unavailable)? != TLS_ACCEPTED {
        return Err(Error::Unavailable("it does not speak TLS, but its settings have tls".to_owned()));
    }
    Ok(Box::new(TlsConnector::from(config).connect(name, stream).await.map_err(unavailable)?))
}
