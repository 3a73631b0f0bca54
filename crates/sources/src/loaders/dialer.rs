//! Opens TCP and TLS connections to a loader.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use groupcache_process::causes::causes;
use groupcache_tls::expected::ServerRequirements;
use groupcache_tls::explain::obscure_cause;
use http::Uri;
use hyper_rustls::{ConfigBuilderExt, FixedServerNameResolver, HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tower::Service;

use crate::loaders::credentials::{ClientCertificate, Identity};
use crate::loaders::stopwatch::timeout_without_delays;

/// The ALPN name of HTTP/2.
const HTTP2: &[u8] = b"h2";

/// The connect timeout, including the TLS handshake.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Minimum and maximum of TCP_USER_TIMEOUT, after which the system closes a connection without acknowledgements. The
/// minimum leaves time to send a lost packet again.
#[cfg(target_os = "linux")]
const USER_TIMEOUT_RANGE: (Duration, Duration) = (Duration::from_millis(400), Duration::from_secs(10));

/// A new connection.
pub(crate) type Stream = MaybeHttpsStream<TokioIo<TcpStream>>;

/// Opens connections to one loader.
#[derive(Clone, Debug)]
pub struct Dialer {
    tcp: HttpConnector,
    /// `None`: without TLS.
    tls: Option<Tls>,
    is_http2: bool,
}

/// How to encrypt connections.
#[derive(Clone, Debug)]
struct Tls {
    expected: ServerRequirements,
    /// The connector without a client certificate. Clones share the TLS session cache.
    connector: HttpsConnector<HttpConnector>,
    certificate: Option<ClientCertificate>,
}

impl Dialer {
    /// Creates a dialer for HTTP/1.1.
    pub fn http(expected: Option<&ServerRequirements>, load_timeout: Duration) -> Self {
        Dialer::new(expected, load_timeout, false)
    }

    /// A dialer for gRPC: with TLS, the loader must negotiate HTTP/2.
    pub(crate) fn grpc(expected: Option<&ServerRequirements>, load_timeout: Duration) -> Self {
        Dialer::new(expected, load_timeout, true)
    }

    /// Whether the connections use TLS.
    pub(crate) fn uses_tls(&self) -> bool {
        self.tls.is_some()
    }

    #[cfg_attr(not(target_os = "linux"), allow(unused_variables, reason = "only Linux has TCP_USER_TIMEOUT"))]
    fn new(expected: Option<&ServerRequirements>, load_timeout: Duration, is_http2: bool) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        // Use half of the load timeout, to leave time for another address if the host is down.
        #[cfg(target_os = "linux")]
        tcp.set_tcp_user_timeout(Some((load_timeout / 2).clamp(USER_TIMEOUT_RANGE.0, USER_TIMEOUT_RANGE.1)));
        let tls = expected.map(|expected| Tls {
            expected: expected.clone(),
            connector: tls_connector(tcp.clone(), expected, is_http2, None),
            certificate: None,
        });
        Dialer { tcp, tls, is_http2 }
    }

    /// Sets the client certificate for TLS connections.
    pub(crate) fn with_certificate(mut self, certificate: Option<ClientCertificate>) -> Self {
        if let Some(tls) = &mut self.tls {
            tls.certificate = certificate;
        }
        self
    }

    /// Returns the client certificate for new connections, if any. Connections that presented a different one are
    /// retired.
    ///
    /// # Errors
    /// Fails if its Secret is missing or invalid.
    pub(crate) fn identity(&self) -> Result<Option<Arc<Identity>>, String> {
        let certificate = self.tls.as_ref().and_then(|tls| tls.certificate.as_ref());
        certificate.map(ClientCertificate::current).transpose()
    }

    /// Connects to one address.
    ///
    /// # Errors
    /// The reason why there is no connection.
    pub(crate) async fn dial(&self, address: SocketAddr) -> Result<Stream, String> {
        let result = timeout_without_delays(CONNECT_TIMEOUT, self.clone().connect(address)).await;
        let result = result.unwrap_or_else(|| {
            Err(format!("no connection within {} ms", CONNECT_TIMEOUT.as_millis()).into())
        });
        result.map_err(|error| obscure_cause(&*error).map_or_else(|| causes(&*error), str::to_owned))
    }

    /// Connects to one address without TLS, for protocols that start in plaintext.
    ///
    /// # Errors
    /// Returns the reason if the connection fails.
    pub(crate) async fn dial_tcp(&self, address: SocketAddr) -> Result<TcpStream, String> {
        let plain = Dialer { tls: None, ..self.clone() };
        match plain.dial(address).await? {
            MaybeHttpsStream::Http(stream) => Ok(stream.into_inner()),
            MaybeHttpsStream::Https(_) => Err("the connection is encrypted already".to_owned()),
        }
    }

    async fn connect(mut self, address: SocketAddr) -> Result<Stream, Box<dyn Error + Send + Sync>> {
        let identity = self.identity()?;
        if let Some(identity) = &identity {
            // Most servers would close the connection without a reason.
            identity
                .validity
                .check_expiry()
                .map_err(|error| format!("this node's client certificate: {error}"))?;
        }
        let Some(tls) = self.tls else {
            let url: Uri = format!("http://{address}").parse()?;
            return Ok(MaybeHttpsStream::Http(self.tcp.call(url).await?));
        };
        let mut connector = match identity {
            // Use a new connector, because a resumed session would still authenticate with the old certificate.
            Some(identity) => tls_connector(self.tcp, &tls.expected, self.is_http2, Some(&identity)),
            None => tls.connector,
        };
        let stream = connector.call(format!("https://{address}").parse()?).await?;
        let negotiated = match &stream {
            MaybeHttpsStream::Https(stream) => stream.inner().get_ref().1.alpn_protocol(),
            MaybeHttpsStream::Http(_) => None,
        };
        if self.is_http2 && negotiated != Some(HTTP2) {
            return Err(io::Error::other("it speaks TLS, but negotiates no HTTP/2 (ALPN h2)").into());
        }
        Ok(stream)
    }
}

fn tls_connector(
    tcp: HttpConnector,
    expected: &ServerRequirements,
    is_http2: bool,
    identity: Option<&Identity>,
) -> HttpsConnector<HttpConnector> {
    let mut config = client_config(expected, identity);
    if is_http2 {
        config.alpn_protocols = vec![HTTP2.to_vec()];
    }
    // `true`: never fall back to an unencrypted connection.
    HttpsConnector::new(tcp, config, true, Arc::new(FixedServerNameResolver::new(expected.name().clone())))
}

/// Builds a TLS configuration that verifies the server and presents no client certificate.
#[must_use]
pub fn anonymous_config(expected: &ServerRequirements) -> ClientConfig {
    client_config(expected, None)
}

/// Builds a TLS configuration that verifies the server and presents `identity`, if any.
pub(crate) fn client_config(expected: &ServerRequirements, identity: Option<&Identity>) -> ClientConfig {
    let config = ClientConfig::builder();
    let config = match expected.roots() {
        Some(roots) => config.with_root_certificates(roots),
        None => config.with_webpki_roots(),
    };
    match identity {
        Some(identity) => config.with_client_cert_resolver(Arc::clone(&identity.key)),
        None => config.with_no_client_auth(),
    }
}
