//! Connects to other nodes. The callers do not know whether that is over TCP, TLS or a simulated network.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use hyper_util::client::legacy::connect::HttpConnector;
use tower::ServiceExt;

use crate::io::BoxedIo;

/// How long an attempt to connect may take.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The kernel closes a connection whose peer acknowledges nothing for this long, which is two ping intervals.
/// Only Linux has this option; elsewhere the pings detect a dead peer.
#[cfg(target_os = "linux")]
const USER_TIMEOUT: Duration = Duration::from_secs(4);

type Dial = dyn Fn(&str) -> BoxFuture<'static, io::Result<BoxedIo>> + Send + Sync;

/// Connects to a host and port. Cheap to clone.
#[derive(Clone)]
pub struct Dialer(Arc<Dial>);

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dialer").finish_non_exhaustive()
    }
}

impl Dialer {
    /// Connects with `dial`, which gets one second for each attempt.
    pub fn new(
        dial: impl Fn(&str) -> BoxFuture<'static, io::Result<BoxedIo>> + Send + Sync + 'static,
    ) -> Self {
        Dialer(Arc::new(dial))
    }

    /// Connects over TCP. Host names are resolved again for every connection.
    #[must_use]
    pub fn tcp() -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        #[cfg(target_os = "linux")]
        tcp.set_tcp_user_timeout(Some(USER_TIMEOUT));
        Dialer::new(move |address| {
            let tcp = tcp.clone();
            let uri = uri(address);
            Box::pin(async move {
                let stream = tcp.oneshot(uri).await.map_err(|error| {
                    // Callers tell a refused connection from other failures.
                    let cause =
                        std::error::Error::source(&error).and_then(|it| it.downcast_ref::<io::Error>());
                    io::Error::new(cause.map_or(io::ErrorKind::Other, io::Error::kind), error)
                })?;
                Ok(Box::new(stream.into_inner()) as BoxedIo)
            })
        })
    }

    /// A new connection to host and port.
    pub fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<BoxedIo>> {
        (self.0)(address)
    }
}

/// The URL of an address. Addresses were checked when their snapshot was adopted; one that is invalid nevertheless
/// cannot be reached.
pub fn uri(address: &str) -> http::Uri {
    format!("http://{address}").parse().unwrap_or_default()
}
