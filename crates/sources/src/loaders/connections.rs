//! Connections to a gRPC loader: one per address, opened in the background.
//!
//! An address counts as connected only after it has sent data, because the kernel still accepts connections for a
//! frozen process.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_process::causes::causes;
use http_body::Frame;
use http_body_util::Full;
use http_body_util::combinators::MapFrame;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::loaders::activity::{Activity, MonitoredStream};
use crate::loaders::balancer::{Connectivity, Route};
use crate::loaders::credentials::{Identity, is_same};
use crate::loaders::dialer::{CONNECT_TIMEOUT, Dialer};
use crate::loaders::resolver::Resolver;
use crate::loaders::stopwatch::timeout_without_delays;

/// gRPC servers close connections of clients that ping more often than every five minutes.
const PING_INTERVAL: Duration = Duration::from_secs(310);

/// Delay before connecting again to an address that failed, while others are connected.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The largest window of a connection that HTTP/2 allows.
const MAX_WINDOW_BYTES: u32 = (1 << 31) - 1;

/// Size limit for the headers of a response. It is generous, because some loaders put long error messages there.
const MAX_HEADER_BYTES: u32 = 128 << 10;

/// A message that does not state its size. hyper would add a Content-Length, which gRPC clients do not send, and which
/// breaks the calls of a loader that passes its metadata on.
pub(crate) type RequestBody = MapFrame<Full<Bytes>, fn(Frame<Bytes>) -> Frame<Bytes>>;

/// The connections to one loader.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    resolver: Resolver,
    dialer: Dialer,
    /// Maximum number of concurrent calls.
    calls: usize,
    /// Flow-control window of one call.
    window_bytes: u32,
    /// In the order of the resolver.
    endpoints: Mutex<Vec<Endpoint>>,
    /// Notified whenever an attempt to connect has ended.
    attempt_ended: watch::Sender<()>,
}

/// One address, with the state of the connection to it.
#[derive(Debug)]
struct Endpoint {
    address: SocketAddr,
    state: EndpointState,
}

#[derive(Debug)]
enum EndpointState {
    /// Never connected, or disconnected.
    Disconnected,
    Connecting,
    Open(Connection),
    Failed(Instant, Arc<str>),
}

/// A connection that calls may share.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    pub(crate) calls: SendRequest<RequestBody>,
    activity: Arc<Activity>,
    opened: Instant,
    /// The client certificate presented on this connection.
    identity: Option<Arc<Identity>>,
}

/// The connection for the next load.
enum Selection {
    Use(Connection),
    /// There is none yet.
    Wait,
    /// There is none, and every address has been tried since the load arrived.
    Failed(Arc<str>),
}

impl Connection {
    /// See [`Activity::reads`].
    pub(crate) fn reads(&self) -> u64 {
        self.activity.reads()
    }

    /// See [`Activity::has_goaway`].
    pub(crate) fn has_goaway(&self) -> bool {
        self.activity.has_goaway()
    }

    /// True if the loader had already started HTTP/2 on this connection before `time`.
    pub(crate) fn was_open_before(&self, time: Instant) -> bool {
        self.opened < time
    }
}

impl Connections {
    /// Connects to the addresses of `resolver` when needed. `calls` is the maximum number of concurrent calls.
    pub(crate) fn new(resolver: Resolver, dialer: Dialer, calls: usize, window_bytes: u32) -> Self {
        let endpoints = Mutex::default();
        let (attempt_ended, _) = watch::channel(());
        Connections {
            shared: Arc::new(Shared { resolver, dialer, calls, window_bytes, endpoints, attempt_ended }),
        }
    }

    /// Returns the connection to the address that `route` chooses, or waits for one.
    ///
    /// # Errors
    /// The reason why there is none.
    pub(crate) async fn pick(&self, route: &Route<'_>) -> Result<Connection, Arc<str>> {
        let start = Instant::now();
        let mut attempt_ended = self.shared.attempt_ended.subscribe();
        loop {
            let addresses = self.shared.resolver.addresses().await.map_err(|error| error.to_string())?;
            let identity = self.shared.dialer.identity()?;
            match self.shared.select(&addresses, identity.as_ref(), start, route) {
                Selection::Use(connection) => return Ok(connection),
                Selection::Failed(reason) => return Err(reason),
                Selection::Wait => {
                    let _ = attempt_ended.changed().await;
                }
            }
        }
    }

    /// Stops using this connection for new calls. In-flight calls continue.
    pub(crate) fn retire(&self, connection: &Connection) {
        let mut endpoints = self.shared.endpoints.lock();
        for endpoint in &mut *endpoints {
            if matches!(&endpoint.state, EndpointState::Open(open) if Arc::ptr_eq(&open.activity, &connection.activity))
            {
                endpoint.state = EndpointState::Disconnected;
            }
        }
    }
}

impl Shared {
    /// Selects a connection for a load that arrived at `start`, and starts connecting where needed. Connections with an
    /// outdated client certificate are retired.
    fn select(
        self: &Arc<Self>,
        addresses: &[SocketAddr],
        identity: Option<&Arc<Identity>>,
        start: Instant,
        route: &Route<'_>,
    ) -> Selection {
        let mut endpoints = self.endpoints.lock();
        if !endpoints.iter().map(|endpoint| &endpoint.address).eq(addresses) {
            let mut former = std::mem::take(&mut *endpoints);
            endpoints.extend(addresses.iter().map(|&address| {
                match former.iter().position(|endpoint| endpoint.address == address) {
                    Some(index) => former.swap_remove(index),
                    None => Endpoint { address, state: EndpointState::Disconnected },
                }
            }));
        }
        for endpoint in &mut *endpoints {
            let is_usable =
                |open: &Connection| !open.calls.is_closed() && is_same(open.identity.as_ref(), identity);
            if matches!(&endpoint.state, EndpointState::Open(open) if !is_usable(open)) {
                endpoint.state = EndpointState::Disconnected;
            }
        }
        let open =
            endpoints.iter().filter(|endpoint| matches!(endpoint.state, EndpointState::Open(_))).count();
        for endpoint in &mut *endpoints {
            let is_due = match endpoint.state {
                EndpointState::Disconnected => true,
                // Without any connection, each load tries the failed addresses again.
                EndpointState::Failed(at, _) => {
                    if open > 0 {
                        at.elapsed() >= RETRY_DELAY
                    } else {
                        at < start
                    }
                }
                EndpointState::Connecting | EndpointState::Open(_) => false,
            };
            if is_due {
                endpoint.state = EndpointState::Connecting;
                tokio::spawn(Arc::clone(self).connect(endpoint.address));
            }
        }
        let chosen = route.choose(addresses, |index| match endpoints[index].state {
            EndpointState::Open(_) => Connectivity::Ready,
            EndpointState::Disconnected | EndpointState::Connecting => Connectivity::Connecting,
            EndpointState::Failed(..) => Connectivity::Down,
        });
        match chosen.map(|index| &endpoints[index].state) {
            Some(EndpointState::Open(connection)) => Selection::Use(connection.clone()),
            Some(_) => {
                route.release();
                Selection::Wait
            }
            None => {
                let reason = endpoints.iter().rev().find_map(|endpoint| match &endpoint.state {
                    EndpointState::Failed(_, reason) => Some(Arc::clone(reason)),
                    _ => None,
                });
                Selection::Failed(reason.unwrap_or_else(|| "the probed address is gone".into()))
            }
        }
    }

    async fn connect(self: Arc<Self>, address: SocketAddr) {
        let state = self.open(address).await.map_or_else(
            |reason| {
                self.resolver.suspect_change();
                EndpointState::Failed(Instant::now(), reason.into())
            },
            EndpointState::Open,
        );
        if let Some(endpoint) = self.endpoints.lock().iter_mut().find(|endpoint| endpoint.address == address)
        {
            endpoint.state = state;
        }
        self.attempt_ended.send_replace(());
    }

    /// Opens a connection and waits until something arrives on it.
    async fn open(&self, address: SocketAddr) -> Result<Connection, String> {
        let activity = Arc::<Activity>::default();
        let identity = self.dialer.identity()?;
        let stream = TokioIo::new(self.dialer.dial(address).await?);
        let stream = TokioIo::new(MonitoredStream::new(stream, Arc::clone(&activity)));
        let mut http2 = Builder::new(TokioExecutor::new());
        let opening = http2
            .timer(TokioTimer::new())
            .keep_alive_interval(PING_INTERVAL)
            .initial_stream_window_size(self.window_bytes)
            .initial_connection_window_size(self.connection_window())
            .max_header_list_size(MAX_HEADER_BYTES)
            .handshake(stream);
        let (calls, connection) = opening.await.map_err(|error| causes(&error))?;
        let mut connection = Box::pin(connection);
        tokio::select! {
            biased;
            result = &mut connection => {
                return Err(result.map_or_else(|error| causes(&error), |()| "it closes connections immediately".into()));
            }
            read = timeout_without_delays(CONNECT_TIMEOUT, activity.wait_for_first_read()) => {
                let limit = CONNECT_TIMEOUT.as_millis();
                read.ok_or_else(|| format!("it accepts connections, but sends nothing within {limit} ms"))?;
            }
        }
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%address, error = causes(&error), "a connection to a loader broke");
            }
        });
        Ok(Connection { calls, activity, opened: Instant::now(), identity })
    }

    /// Sizes the connection's flow-control window to fit the windows of all calls, so that responses waiting for memory
    /// do not block others.
    fn connection_window(&self) -> u32 {
        let calls = u32::try_from(self.calls).unwrap_or(u32::MAX).saturating_add(1);
        self.window_bytes.saturating_mul(calls).min(MAX_WINDOW_BYTES)
    }
}

#[cfg(test)]
mod tests;
