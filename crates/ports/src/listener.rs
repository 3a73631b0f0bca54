//! Accepts the connections of one port, and bounds the cost of hostile clients.
//!
//! A client that sends nothing, sends garbage or exceeds the connection limit loses only its own connection.

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::accepting::{Accepted, Acceptor, Opening};
use crate::call_tasks::CallTasks;
use crate::connection::Connection;
use crate::http1_connection;
use crate::http2_connection::Http2Connection;
use crate::metrics::ConnectionMetrics;
use crate::outgoing::{Outgoing, UnsentResponses};
use crate::poll_on_wake::poll_on_wake;
use crate::preface::{self, Protocol};
use crate::serving::{ConnectionService, Endpoints, LastUse, MAX_HEAD_BYTES, Served};
use crate::write_coalescing::CoalescingStream;

/// How long a new connection may take to open and to send the bytes that identify its protocol.
pub const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(5);

/// When a port closes, an HTTP/1.1 connection is closed after this much idle time. A client that sends requests more
/// often learns of the close from `Connection: close` in a response.
const IDLE_BEFORE_CLOSE: Duration = Duration::from_secs(10);

/// How long a new connection may still take to send its first bytes once the port closes; they may be in transit.
const CLOSING_FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(1);

/// Backoff after a failed accept, so that running out of file descriptors does not cause a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Time between HTTP/2 pings.
const PING_INTERVAL: Duration = Duration::from_secs(20);

/// How long the response to a ping may take.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum bytes buffered per HTTP/2 stream beyond its flow-control window.
const MAX_SEND_BUFFER_BYTES: usize = 256 << 10;

/// Maximum calls per HTTP/2 connection that were canceled before this process could start them. After a pause, such as
/// CPU throttling, that is every call whose deadline has passed meanwhile. More end the connection, because each holds
/// memory without counting as a concurrent call (the "rapid reset" attack).
const MAX_UNSTARTED_RESETS: u32 = 512;

/// How long running calls may take once their connection is being closed: the longest deadline.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(30);

/// The limits of one port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The port's name in metrics and logs, such as `data` or `cluster`.
    pub port: &'static str,
    /// Maximum concurrent connections.
    pub max_connections: usize,
    /// Maximum concurrent calls per HTTP/2 connection.
    pub max_streams: u32,
    /// Maximum connection age, with 10% jitter, so that clients also spread to new nodes. `None` means unlimited.
    pub max_age: Option<Duration>,
    /// When the port closes, its connections are closed at random moments within this time.
    pub spread: Duration,
}

/// Signals that end a port.
#[derive(Clone, Debug, Default)]
pub struct PortShutdown {
    /// Stops accepting connections, and closes open ones once their calls have finished.
    pub close: CancellationToken,
    /// Aborts all connections.
    pub abort: CancellationToken,
}

/// Serves a port until it is closed, and returns when its last connection has ended.
pub async fn serve(
    acceptor: Box<dyn Acceptor>,
    endpoints: Endpoints,
    limits: Limits,
    end: PortShutdown,
    outgoing: Outgoing,
    metrics: ConnectionMetrics,
) {
    let ending = end.clone();
    let counts = metrics.clone();
    let served = move |opening: Opening| {
        let endpoints = endpoints.clone();
        let end = ending.clone();
        let metrics = counts.clone();
        let outgoing = outgoing.clone();
        async move { serve_connection(opening, endpoints, limits, end, &outgoing, &metrics).await }
    };
    accept_all(acceptor, limits, end, metrics, served).await;
}

/// Runs `connection` for each accepted connection, within the limit on their number, until the port is closed and all
/// have ended.
pub async fn accept_all<F>(
    mut acceptor: Box<dyn Acceptor>,
    limits: Limits,
    end: PortShutdown,
    metrics: ConnectionMetrics,
    connection: impl Fn(Opening) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(limits.max_connections));
    let connections = TaskTracker::new();
    let start = |opening: Opening| {
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
            metrics.refused.with([limits.port]).inc();
            return;
        };
        metrics.opened.with([limits.port]).inc();
        // Boxed, because the task would otherwise store it twice: before and after it moves into the `select!`.
        let served = Box::pin(connection(opening));
        let abort = end.abort.clone();
        connections.spawn(async move {
            tokio::select! {
                biased;
                () = served => {}
                // The calls of the connection are lost, which is what an abort means.
                () = poll_on_wake(abort.cancelled()) => {}
            }
            drop(permit);
        });
    };
    loop {
        // Cancellation-safe: connections that were not accepted stay in the kernel's backlog.
        let accepted = tokio::select! {
            biased;
            () = end.close.cancelled() => break,
            accepted = acceptor.accept() => accepted,
        };
        match accepted {
            Ok(opening) => start(opening),
            Err(error) => {
                tracing::warn!(port = limits.port, %error, "a connection could not be accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    // Serve the connections already in the backlog, which the kernel would reset when the port closes.
    while let Some(Ok(opening)) = acceptor.accept().now_or_never() {
        start(opening);
    }
    drop(acceptor);
    connections.close();
    connections.wait().await;
}

async fn serve_connection(
    opening: Opening,
    endpoints: Endpoints,
    limits: Limits,
    end: PortShutdown,
    outgoing: &Outgoing,
    metrics: &ConnectionMetrics,
) {
    let open = async {
        let Accepted { io, caller } = opening.await?;
        Ok::<_, io::Error>((preface::detect(io).await?, caller))
    };
    let opened = tokio::select! {
        opened = timeout(FIRST_BYTES_TIMEOUT, open) => opened,
        // The client has not sent a request.
        () = async { end.close.cancelled().await; sleep(CLOSING_FIRST_BYTES_TIMEOUT).await } => return,
    };
    let Ok(Ok(((protocol, stream), caller))) = opened else {
        metrics.refused.with([limits.port]).inc();
        return;
    };
    let unsent = UnsentResponses::new(outgoing);
    let ending = CancellationToken::new();
    let connection = Connection { unsent: unsent.clone(), ending: ending.clone(), caller };
    let last_use = LastUse::now();
    let tasks = CallTasks::new(unsent.clone());
    let stalled = unsent.stalled();
    if protocol == Protocol::Frames
        && let Some(framed) = endpoints.framed
    {
        let served = framed.serve(stream.into_inner(), connection);
        // There is nothing to shut down: `ending` alone tells the running calls.
        let driven = run_until(served, |_| (), limits, wait_for_close(limits, &end), &ending);
        run_unless_stalled(pin!(driven), stalled, limits).await;
        return;
    }
    let served = Served { endpoints, connection, last_use: last_use.clone(), tasks: tasks.clone() };
    let service = ConnectionService::new(served);
    match protocol {
        // Without `framed` a caller that does not use HTTP gets an HTTP error.
        Protocol::Http1 | Protocol::Frames => {
            let shut_down = CancellationToken::new();
            let http = http1_connection::serve(stream, service, &shut_down);
            let until = async {
                wait_for_close(limits, &end).await;
                // From now on each response contains `Connection: close`. Otherwise the connection could end just as
                // the client sends its next request.
                ending.cancel();
                end.close.cancelled().await;
                last_use.wait_until_idle(IDLE_BEFORE_CLOSE).await;
            };
            let driven = run_until(http, |_| shut_down.cancel(), limits, until, &ending);
            run_unless_stalled(pin!(driven), stalled, limits).await;
        }
        Protocol::Http2 => {
            let stream = CoalescingStream::new(stream, unsent.clone());
            let mut http = http2::Builder::new(tasks.clone());
            limit_http2(&mut http, limits);
            let http = http.serve_connection(TokioIo::new(stream.clone()), service);
            let http = Http2Connection::new(http, stream, tasks);
            let until = wait_for_close(limits, &end);
            let driven = run_until(http, Http2Connection::shut_down, limits, until, &ending);
            run_unless_stalled(pin!(driven), stalled, limits).await;
        }
    }
}

fn limit_http2(http: &mut http2::Builder<CallTasks>, limits: Limits) {
    http.timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .max_concurrent_streams(limits.max_streams)
        .max_pending_accept_reset_streams(MAX_UNSTARTED_RESETS.max(limits.max_streams) as usize)
        .max_header_list_size(MAX_HEAD_BYTES)
        .max_send_buf_size(MAX_SEND_BUFFER_BYTES);
}

/// Runs a connection until it ends, or aborts it if its client stops reading. The connection is borrowed, because the
/// future of an `async fn` stores its arguments twice.
pub async fn run_unless_stalled(
    connection: Pin<&mut impl Future<Output = ()>>,
    stalled: impl Future<Output = ()>,
    limits: Limits,
) {
    tokio::select! {
        biased;
        () = connection => {}
        // Its calls and their responses are dropped.
        () = poll_on_wake(stalled) => {
            tracing::debug!(port = limits.port, "closed a connection because its client is not reading");
        }
    }
}

/// Runs a connection until it ends, or shuts it down when `until` is ready.
async fn run_until<C, E: std::fmt::Display>(
    connection: C,
    shut_down: impl FnOnce(Pin<&mut C>),
    limits: Limits,
    until: impl Future<Output = ()>,
    ending: &CancellationToken,
) where
    C: Future<Output = Result<(), E>>,
{
    let mut connection = pin!(connection);
    let result = tokio::select! {
        biased;
        result = connection.as_mut() => Some(result),
        () = poll_on_wake(until) => None,
    };
    let result = match result {
        Some(result) => result,
        None => {
            shut_down(connection.as_mut());
            // Also notifies streaming calls, which would otherwise never end.
            ending.cancel();
            let Ok(result) = timeout(SHUTDOWN_GRACE, connection).await else { return };
            result
        }
    };
    if let Err(error) = result {
        tracing::debug!(port = limits.port, %error, "a connection ended early");
    }
}

/// Waits until the connection should be closed.
async fn wait_for_close(limits: Limits, end: &PortShutdown) {
    let aged = async {
        match limits.max_age {
            // 10% jitter, so that connections opened together do not close together.
            Some(age) => {
                let age = age.mul_f64(rand::random_range(0.9..1.1));
                sleep_until(Instant::now() + age).await;
            }
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        () = aged => {}
        () = end.close.cancelled() => {
            let wait = limits.spread.mul_f64(rand::random_range(0.0..1.0));
            tokio::time::sleep(wait).await;
        }
    }
}
