//! The connection pool for an HTTP loader. It reuses idle connections, and races addresses when it opens new ones.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use groupcache_process::causes::{causes, find_cause};
use http::header::HOST;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::time::{Instant, sleep, timeout};

use crate::loaders::balancer::{Balancer, Connectivity, Route};
use crate::loaders::credentials::{Identity, is_same};
use crate::loaders::dialer::{CONNECT_TIMEOUT, Dialer};
use crate::loaders::resolver::Resolver;
use crate::loaders::short_reads::ShortReads;

/// How long an idle connection is kept. Common servers close theirs after 2 s or more, so a load seldom uses a
/// connection that is being closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// Delay before the next address is tried in parallel, as in RFC 8305.
const HEAD_START: Duration = Duration::from_millis(250);

/// How long an unresponsive address is deprioritized at first. The time doubles with each failure.
const MIN_AVOIDANCE: Duration = Duration::from_secs(2);

/// The limit for doubling that time.
const MAX_AVOIDANCE: Duration = Duration::from_secs(60);

/// How long a connection may take to become ready after its response was read. Normally it is ready at once.
const READY_TIMEOUT: Duration = Duration::from_millis(5);

/// Size limit for the head of a response. A page that lists many products has tens of kilobytes of tags.
const MAX_HEAD_BYTES: usize = 256 << 10;

/// Why a request has no response.
#[derive(Debug, Error)]
pub(crate) enum SendError {
    /// There is no connection, so the request was not sent.
    #[error("{0}")]
    Unreachable(String),
    #[error("{}", causes(.0))]
    Closed(hyper::Error),
    #[error("{}", causes(.0))]
    Malformed(hyper::Error),
    #[error("its response has more than 100 headers, or more than {MAX_HEAD_BYTES} bytes of them")]
    HeadTooLarge,
}

impl From<hyper::Error> for SendError {
    fn from(error: hyper::Error) -> Self {
        if error.is_parse_too_large() {
            SendError::HeadTooLarge
        } else if error.is_parse() {
            SendError::Malformed(error)
        } else {
            SendError::Closed(error)
        }
    }
}

/// The connections to one loader.
#[derive(Debug)]
pub struct Pool {
    resolver: Resolver,
    /// The header Host of every request.
    host: HeaderValue,
    dialer: Dialer,
    state: Mutex<PoolState>,
}

#[derive(Debug, Default)]
struct PoolState {
    /// The most recently used connection is last.
    idle: Vec<(Connection, Instant)>,
    /// True while a task runs that closes idle connections.
    has_sweeper: bool,
    avoided: HashMap<SocketAddr, Avoidance>,
}

#[derive(Clone, Copy, Debug)]
struct Avoidance {
    until: Instant,
    length: Duration,
}

/// A connection for one request at a time.
#[derive(Debug)]
pub struct Connection {
    requests: SendRequest<Full<Bytes>>,
    address: SocketAddr,
    /// The client certificate presented on this connection.
    identity: Option<Arc<Identity>>,
}

/// An attempt to get a response from an address. If it is dropped before it has ended, the address is avoided for a
/// while.
struct Attempt<'a> {
    pool: &'a Pool,
    address: SocketAddr,
    has_ended: bool,
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.pool.avoid(self.address);
        }
    }
}

impl Pool {
    /// Creates a pool for the addresses of `resolver`. `host` is the header of all requests.
    pub fn new(resolver: Resolver, host: HeaderValue, dialer: Dialer) -> Arc<Self> {
        Arc::new(Pool { resolver, host, dialer, state: Mutex::default() })
    }

    /// Chooses the address for a request, and starts the probes that are due.
    fn choose(
        self: &Arc<Self>,
        addresses: &[SocketAddr],
        route: &Route<'_>,
    ) -> Result<SocketAddr, SendError> {
        let mut state = self.state.lock();
        state.avoided.retain(|address, avoidance| {
            let is_current = addresses.contains(address);
            if is_current && addresses.len() > 1 && avoidance.until <= Instant::now() {
                *avoidance = avoidance.doubled();
                tokio::spawn(Arc::clone(self).probe(*address));
            }
            is_current
        });
        let last_used = state.idle.last().map(|(connection, _)| connection.address);
        let chosen = route.choose(addresses, |index| match addresses[index] {
            address if state.avoided.contains_key(&address) => Connectivity::Unresponsive,
            address if last_used == Some(address) => Connectivity::Idle,
            _ => Connectivity::Ready,
        });
        let chosen = chosen.ok_or_else(|| SendError::Unreachable("the probed address is gone".to_owned()))?;
        Ok(addresses[chosen])
    }

    /// Takes an idle connection to this address, if there is one with the current certificate.
    fn take_idle(&self, address: SocketAddr) -> Result<Option<Connection>, SendError> {
        let identity = self.dialer.identity().map_err(SendError::Unreachable)?;
        let mut state = self.state.lock();
        while let Some(index) = state.idle.iter().rposition(|(connection, _)| connection.address == address) {
            let (connection, since) = state.idle.remove(index);
            if since.elapsed() < IDLE_TIMEOUT
                && is_same(connection.identity.as_ref(), identity.as_ref())
                && !connection.requests.is_closed()
            {
                return Ok(Some(connection));
            }
        }
        Ok(None)
    }

    /// Opens a connection to the `chosen` address. If another one connects first, the route changes to it.
    async fn open(
        &self,
        chosen: SocketAddr,
        addresses: &[SocketAddr],
        route: &Route<'_>,
    ) -> Result<Connection, SendError> {
        let mut others = if route.is_probe() { Vec::new() } else { addresses.to_vec() };
        others.retain(|address| *address != chosen);
        others.sort_by_cached_key(|address| {
            let is_avoided = self.state.lock().avoided.contains_key(address);
            (route.is_ejected(*address), is_avoided)
        });
        let connection = self.race(chosen, others).await.map_err(|reason| {
            // Every address has failed, not only the chosen one.
            route.release();
            SendError::Unreachable(reason)
        })?;
        if connection.address != chosen {
            route.choose(addresses, |index| {
                if addresses[index] == connection.address { Connectivity::Ready } else { Connectivity::Down }
            });
        }
        Ok(connection)
    }

    /// Connects to `first`, and to one of the `others` whenever an attempt fails or is slow.
    async fn race(&self, first: SocketAddr, others: Vec<SocketAddr>) -> Result<Connection, String> {
        let mut others = others.into_iter();
        let mut attempts = FuturesUnordered::new();
        attempts.push(self.connect(first));
        loop {
            let next = tokio::select! {
                biased;
                Some(result) = attempts.next() => match result {
                    Ok(connection) => return Ok(connection),
                    Err(reason) => {
                        let next = others.next();
                        if next.is_none() && attempts.is_empty() {
                            return Err(reason);
                        }
                        next
                    }
                },
                () = sleep(HEAD_START), if others.len() > 0 => others.next(),
            };
            attempts.extend(next.map(|address| self.connect(address)));
        }
    }

    /// Sends a request on an idle or a new connection. Returns the response, whose body is still to be read, and the
    /// connection. The request may be sent twice.
    ///
    /// # Errors
    /// The reason why there is no response.
    pub async fn send(
        self: &Arc<Self>,
        request: impl Fn() -> Request<Full<Bytes>>,
    ) -> Result<(Response<Incoming>, Connection), String> {
        self.send_by(&Balancer::default().route(), request).await.map_err(|error| error.to_string())
    }

    /// Like [`Pool::send`], to the address that `route` chooses.
    pub(crate) async fn send_by(
        self: &Arc<Self>,
        route: &Route<'_>,
        request: impl Fn() -> Request<Full<Bytes>>,
    ) -> Result<(Response<Incoming>, Connection), SendError> {
        let addresses = self.resolver.addresses().await;
        let addresses = addresses.map_err(|error| SendError::Unreachable(error.to_string()))?;
        let mut address = self.choose(&addresses, route)?;
        if let Some(mut connection) = self.take_idle(address)? {
            match self.send_on(&mut connection, request()).await {
                Err(error) if error.is_parse() => return Err(error.into()),
                Ok(response) if response.status() != StatusCode::REQUEST_TIMEOUT => {
                    return Ok((response, connection));
                }
                // The server may have closed the idle connection just before the request, with status 408 or without
                // one. As usual for a GET (RFC 9110, 9.2.2), send it again on a new connection. Further retries are up
                // to the caller.
                _ => address = self.choose(&addresses, route)?,
            }
        }
        // Boxed, so that a load on an idle connection does not reserve space for a handshake.
        let mut connection = Box::pin(self.open(address, &addresses, route)).await?;
        let response = self.send_on(&mut connection, request()).await;
        Ok((response?, connection))
    }

    /// Sends a request on this connection, and returns the response, whose body is still to be read.
    ///
    /// # Errors
    /// If the connection ended without a response.
    pub(crate) async fn send_on(
        &self,
        connection: &mut Connection,
        mut request: Request<Full<Bytes>>,
    ) -> hyper::Result<Response<Incoming>> {
        request.headers_mut().insert(HOST, self.host.clone());
        let mut attempt = Attempt { pool: self, address: connection.address, has_ended: false };
        let response = connection.requests.send_request(request).await;
        // Avoid a host that does not acknowledge packets, and drop the idle connections to it.
        attempt.has_ended = !response.as_ref().is_err_and(is_tcp_timeout);
        if response.is_ok() {
            self.state.lock().avoided.retain(|address, _| *address != connection.address);
        }
        response
    }

    /// Keeps a connection for the next request, if its response was read completely.
    pub async fn keep(self: &Arc<Self>, mut connection: Connection) {
        if !connection.requests.is_ready()
            && !matches!(timeout(READY_TIMEOUT, connection.requests.ready()).await, Ok(Ok(())))
        {
            return;
        }
        let mut state = self.state.lock();
        state.idle.push((connection, Instant::now()));
        if !std::mem::replace(&mut state.has_sweeper, true) {
            tokio::spawn(close_idle(Arc::downgrade(self)));
        }
    }

    async fn connect(&self, address: SocketAddr) -> Result<Connection, String> {
        let identity = self.dialer.identity()?;
        // An address is also avoided if another one connects first.
        let mut attempt = Attempt { pool: self, address, has_ended: false };
        let connected = async {
            let stream = TokioIo::new(ShortReads(TokioIo::new(self.dialer.dial(address).await?)));
            let handshake = http1::Builder::new().max_buf_size(MAX_HEAD_BYTES).handshake(stream);
            handshake.await.map_err(|error| causes(&error))
        };
        let (requests, connection) = connected.await.map_err(|reason| {
            self.resolver.suspect_change();
            format!("{address}: {reason}")
        })?;
        attempt.has_ended = true;
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%address, error = causes(&error), "a connection to a loader broke");
            }
        });
        Ok(Connection { requests, address, identity })
    }

    /// Probes an avoided address, so that no load has to be risked on it.
    async fn probe(self: Arc<Self>, address: SocketAddr) {
        let Ok(mut connection) = self.connect(address).await else { return };
        let mut request = Request::new(Full::default());
        // Every server responds to this request, if only with an error (RFC 9110, 9.3.7).
        *request.method_mut() = Method::OPTIONS;
        *request.uri_mut() = Uri::from_static("*");
        // Any response ends the avoidance.
        drop(timeout(CONNECT_TIMEOUT, self.send_on(&mut connection, request)).await);
    }

    fn avoid(&self, address: SocketAddr) {
        let mut state = self.state.lock();
        state.idle.retain(|(connection, _)| connection.address != address);
        let first = Avoidance { until: Instant::now() + MIN_AVOIDANCE, length: MIN_AVOIDANCE };
        state.avoided.entry(address).or_insert(first);
    }
}

/// Whether the kernel closed the connection because the peer stopped acknowledging packets.
fn is_tcp_timeout(error: &hyper::Error) -> bool {
    find_cause::<io::Error>(error).is_some_and(|error| error.kind() == io::ErrorKind::TimedOut)
}

impl Avoidance {
    fn doubled(self) -> Self {
        let length = (self.length * 2).min(MAX_AVOIDANCE);
        Avoidance { until: Instant::now() + length, length }
    }
}

/// Closes idle connections after their timeout. Ends when there are none.
async fn close_idle(pool: Weak<Pool>) {
    loop {
        sleep(IDLE_TIMEOUT).await;
        let Some(pool) = pool.upgrade() else { return };
        let mut state = pool.state.lock();
        state.idle.retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
        if state.idle.is_empty() {
            state.has_sweeper = false;
            return;
        }
    }
}

#[cfg(test)]
mod tests;
