//! Opens a gRPC channel to a single node.

use std::net::{IpAddr, SocketAddr};

use futures::TryFutureExt;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tonic::Request;
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tower::Service;

use crate::config::Builder;
use crate::error::ConnectError;
use crate::resolve::Resolve;
use crate::target::Target;
use crate::tls::Tls;

impl Builder {
    /// Adapts the TLS settings to `targets`. Enables TLS if any target requires it, and derives the server name from
    /// the targets' host unless one is already set.
    ///
    /// # Errors
    /// Returns [`ConnectError::Tls`] if the TLS settings are invalid.
    pub fn for_targets(mut self, targets: &[Target]) -> Result<Self, ConnectError> {
        let tls = match self.tls.take() {
            None if targets.iter().any(|target| target.tls) => Some(Tls::system()?),
            tls => tls,
        };
        let hosts = targets.iter().map(|target| target.host.as_str());
        self.tls = tls.map(|tls| tls.with_default_name(hosts)).transpose()?;
        if let [only] = targets {
            self.host = Some(only.host.clone());
        }
        Ok(self)
    }

    /// The settings for the connections to one of the addresses of `resolver`.
    pub(crate) fn for_address(&self, resolver: &dyn Resolve, address: SocketAddr) -> Self {
        Builder { host: resolver.host_of(address).or_else(|| self.host.clone()), ..self.clone() }
    }

    /// Wraps `message` in a request that carries the configured token, if any.
    #[must_use]
    pub fn authorized<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            token.put_on(&mut request);
        }
        request
    }
}

/// Connects to the node at `address`, using the timeouts and TLS settings of `config`.
///
/// # Errors
/// Fails if the node is unreachable or its certificate is not trusted.
pub async fn dial(config: &Builder, address: SocketAddr) -> Result<Channel, Error> {
    let endpoint = endpoint(config, address)?;
    if let Some(host) = config.simulated.clone() {
        let connector = tower::service_fn(move |_: Uri| host.connect(address).map_ok(TokioIo::new));
        return endpoint.connect_with_connector(connector).await;
    }
    match &config.tls {
        None => endpoint.connect().await,
        Some(tls) => endpoint.connect_with_connector(connector(tls.clone(), address)).await,
    }
}

/// Creates a channel that connects on first use.
///
/// # Errors
/// Fails if the address is not a valid URI.
pub(crate) fn dial_later(config: &Builder, address: SocketAddr) -> Result<Channel, Error> {
    let endpoint = endpoint(config, address)?;
    Ok(match &config.tls {
        None => endpoint.connect_lazy(),
        Some(tls) => endpoint.connect_with_connector_lazy(connector(tls.clone(), address)),
    })
}

fn endpoint(config: &Builder, address: SocketAddr) -> Result<Endpoint, Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(config.connect_timeout)
        .http2_keep_alive_interval(config.keepalive_every)
        .keep_alive_timeout(config.keepalive_timeout)
        .keep_alive_while_idle(true)
        .tcp_nodelay(true);
    Ok(endpoint.origin(origin(config, address)))
}

/// The scheme and the authority of calls. A proxy in front of the nodes routes by them.
fn origin(config: &Builder, address: SocketAddr) -> Uri {
    let (scheme, default_port, host) = match &config.tls {
        Some(tls) => ("https", 443, tls.name()),
        None => ("http", 80, config.host.clone()),
    };
    let authority = match host.filter(|host| host.parse::<IpAddr>().is_err()) {
        Some(host) if address.port() == default_port => host,
        Some(host) => format!("{host}:{}", address.port()),
        None => address.to_string(),
    };
    let uri = |authority: String| Uri::try_from(format!("{scheme}://{authority}"));
    uri(authority).or_else(|_| uri(address.to_string())).unwrap_or_default()
}

fn connector(
    tls: Tls,
    address: SocketAddr,
) -> impl Service<Uri, Response = TokioIo<TlsStream<TcpStream>>, Error = std::io::Error, Future: Send>
+ Send
+ 'static {
    tower::service_fn(move |_: Uri| {
        let tls = tls.clone();
        async move { tls.connect(address).await.map(TokioIo::new) }
    })
}
