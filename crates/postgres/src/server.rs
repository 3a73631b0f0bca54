//! The connection settings and credentials of a PostgreSQL server, which the caller provides.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use futures::future::BoxFuture;
use groupcache_settings::database_url::SslMode;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::error::Error;
use crate::password_guard::PasswordGuard;
use crate::socket::{ConnectionLimit, Permit, Socket};

/// The SSLRequest message: its length and the request code.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// The responses of servers with and without TLS.
const TLS_ACCEPTED: u8 = b'S';
const TLS_REFUSED: u8 = b'N';

/// How long a connection outside a pool waits for the server to close an earlier one.
const LIMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// A server, from the client's point of view. The methods are called for every new connection, so that a changed Secret
/// takes effect without a restart.
pub trait Server: fmt::Debug + Send + Sync + 'static {
    /// Connects to the server. Also returns the address that it has dialed.
    fn dial(&self) -> BoxFuture<'_, Result<(TcpStream, SocketAddr), String>>;

    /// Returns the current credentials.
    ///
    /// # Errors
    /// Returns the reason if they are unavailable.
    fn login(&self) -> Result<Login, String>;

    /// How to encrypt connections, or `None` if the user has turned TLS off.
    ///
    /// # Errors
    /// Returns the reason if the settings are unavailable.
    fn tls(&self) -> Result<Option<Tls>, String>;

    /// The limit that all connections to this server count against.
    fn limit(&self) -> &ConnectionLimit;
}

/// Database credentials.
#[derive(Clone)]
pub struct Login {
    /// The name of the role.
    pub user: String,
    /// Its password; empty if the server asks for none.
    pub password: Vec<u8>,
    /// The name of the database at the server.
    pub database: String,
}

// Not derived: it must not show the password.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

/// How connections are encrypted.
#[derive(Clone, Debug)]
pub struct Tls {
    /// Verifies the server's certificate as `mode` says.
    pub config: Arc<ClientConfig>,
    /// The expected name of the server.
    pub name: ServerName<'static>,
    /// Whether TLS is required, and whether the server is verified.
    pub mode: SslMode,
}

/// A connection with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection that is ready for the login.
pub(crate) struct Dialed {
    pub(crate) stream: Box<dyn Stream>,
    pub(crate) address: SocketAddr,
    pub(crate) tls: Option<Tls>,
}

/// Connects to a server and negotiates TLS. The stream fails if the server asks for a cleartext password and may not
/// have it.
pub(crate) async fn dial(server: &dyn Server, permit: Permit) -> Result<Dialed, Error> {
    let tls = server.tls().map_err(Error::Unavailable)?;
    let (stream, address) = server.dial().await.map_err(Error::Unavailable)?;
    let mut stream = encrypt(Socket::new(stream, permit), tls.clone()).await?;
    let is_unverified = tls.as_ref().is_some_and(|tls| tls.mode < SslMode::VerifyCa);
    if is_unverified && !address.ip().to_canonical().is_loopback() {
        stream = Box::new(PasswordGuard::new(stream));
    }
    Ok(Dialed { stream, address, tls })
}

/// Waits briefly until the server's limit allows another connection.
pub(crate) async fn permit(server: &dyn Server) -> Result<Permit, Error> {
    let reason = "the server has not closed this node's earlier connections yet";
    timeout(LIMIT_TIMEOUT, server.limit().permit()).await.map_err(|_| Error::Unavailable(reason.to_owned()))
}

/// Negotiates TLS on a new connection.
///
/// The driver could perform the handshake, but only through four traits that would need implementing for rustls.
pub(crate) async fn encrypt(
    mut stream: impl Stream + 'static,
    tls: Option<Tls>,
) -> Result<Box<dyn Stream>, Error> {
    let Some(Tls { config, name, mode }) = tls else { return Ok(Box::new(stream)) };
    let is_optional = mode == SslMode::Prefer;
    // psql would try again in plaintext, without telling anyone. The remedy comes first, because reports are truncated.
    let remedy = if is_optional { " (to turn TLS off, set sslmode=disable in `url`)" } else { "" };
    let failed = |error: io::Error| Error::Unavailable(format!("the TLS handshake failed{remedy}: {error}"));
    stream.write_all(&TLS_REQUEST).await.map_err(failed)?;
    // Read exactly one byte, so that injected plaintext after it breaks the handshake.
    match stream.read_u8().await.map_err(failed)? {
        TLS_ACCEPTED => Ok(Box::new(TlsConnector::from(config).connect(name, stream).await.map_err(failed)?)),
        TLS_REFUSED if is_optional => Ok(Box::new(stream)),
        TLS_REFUSED => {
            Err(Error::Unavailable("it does not speak TLS, but its settings require it".to_owned()))
        }
        _ => Err(failed(io::Error::other("the server neither accepts nor declines TLS"))),
    }
}
