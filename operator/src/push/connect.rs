//! The connection to a node's cluster port.

use std::time::Duration;

use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_tls::handshake;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};

use crate::push::Target;

/// How long a connection may take to open.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval and timeout of keepalive pings on an idle connection. Pings are infrequent because they are most of an
/// idle node's cost. No decision depends on them: new snapshots are sent immediately and have their own timeout.
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(3));

/// Opens the connection when it is first used, and again after it was lost. `None` if the address is invalid.
pub(super) fn connect(target: &Target) -> Option<ClusterServiceClient<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{}", target.address)).ok()?;
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE.0)
        .keep_alive_timeout(KEEP_ALIVE.1)
        .keep_alive_while_idle(true)
        .tcp_nodelay(true);
    let Some(reloader) = target.reloader.clone() else {
        return Some(ClusterServiceClient::new(endpoint.connect_lazy()));
    };
    let address = target.address.clone();
    let dial = move |_: http::Uri| {
        let reloader = reloader.clone();
        let address = address.clone();
        async move {
            let tcp = TcpStream::connect(address).await?;
            tcp.set_nodelay(true)?;
            handshake::connect(&reloader, tcp).await.map(TokioIo::new).map_err(std::io::Error::other)
        }
    };
    Some(ClusterServiceClient::new(endpoint.connect_with_connector_lazy(tower::service_fn(dial))))
}
