//! Serves the connections of one port, and bounds the cost of hostile clients.
//!
//! A client that sends nothing, sends garbage or exceeds the connection limit loses only its own connection.

use std::error::Error;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::accepting::{Accepted, Acceptor, Opening};
use crate::client_queue::{CURRENT_CONNECTION, QueuedWaker};
use crate::connection::Connection;
use crate::frame_size::LARGE_FRAME_BYTES;
use crate::http1;
use crate::http2::call_tasks::CallTasks;
use crate::http2::connection::Http2Connection;
use crate::http2::refused_streams::RefusedStreams;
use crate::http2::unread_input::UnreadInput;
use crate::http2::write_coalescing::CoalescingStream;
use crate::listener::admission::Admission;
pub use crate::listener::admission::PortShutdown;
use crate::metrics::ConnectionMetrics;
use crate::outgoing::{Outgoing, UnsentResponses};
use crate::poll_on_wake::poll_on_wake;
use crate::preface::{self, PeekedStream, Protocol};
use crate::refusal;
use crate::serving::{ConnectionService, Endpoints, FramedCalls, LastUse, MAX_HEAD_BYTES, Served};
use crate::waiting_calls::WaitingCalls;
use groupcache_memory::refusals::Reason;
use groupcache_memory::working_memory::{Charge, Purpose};

pub mod admission;
pub mod client_listener;
pub mod port;
mod queued_socket;

/// How long a new connection may take to open and to send the bytes that identify its protocol.
pub const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(5);

/// When a port closes, an HTTP/1.1 connection is closed after this much idle time. A client that sends requests more
/// often learns of the close from `Connection: close` in a response.
const IDLE_BEFORE_CLOSE: Duration = Duration::from_secs(10);

/// How long a new connection may still take to send its first bytes once the port closes; they may be in transit.
const CLOSING_FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(1);

/// The buffers and tables of an HTTP/2 connection or a peer stream. The HTTP/2 library never frees them.
const MULTIPLEXED_BYTES: usize = 32 << 10;

/// The flow-control window of a connection from another node, whose requests never wait for memory.
const PEER_WINDOW_BYTES: u32 = 1 << 20;

/// The largest window of HTTP/2.
const MAX_WINDOW_BYTES: u32 = u32::MAX / 2;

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

/// Serves a port until it is closed, and returns when its last connection has ended.
pub async fn serve(
    acceptor: Box<dyn Acceptor>,
    endpoints: Endpoints,
    limits: Limits,
    end: PortShutdown,
    outgoing: Outgoing,
    metrics: ConnectionMetrics,
) {
    let is_for_peers = endpoints.framed.is_some();
    let outgoing = if is_for_peers { outgoing.for_peers() } else { outgoing };
    let admission = Admission {
        port: limits.port,
        max_connections: limits.max_connections,
        budget: outgoing.working_memory().clone(),
        purpose: if is_for_peers { Purpose::Peer } else { Purpose::Client },
        refuse: refusal::refuse_http,
        metrics: metrics.clone(),
    };
    let port = Arc::new(OpenPort { endpoints, limits, end: end.clone(), outgoing, metrics });
    let served = move |opening, charge| serve_connection(opening, charge, Arc::clone(&port));
    admission.accept_all(acceptor, end, served).await;
}

/// What the connections of a port share.
struct OpenPort {
    endpoints: Endpoints,
    limits: Limits,
    end: PortShutdown,
    outgoing: Outgoing,
    metrics: ConnectionMetrics,
}

async fn serve_connection(opening: Opening, mut charge: Charge, port: Arc<OpenPort>) {
    let OpenPort { endpoints, limits, end, outgoing, metrics } = &*port;
    let open = async {
        let Accepted { io, caller, address, queued } = opening.await?;
        Ok::<_, io::Error>((preface::detect(io).await?, caller, address, queued))
    };
    let opened = tokio::select! {
        opened = timeout(FIRST_BYTES_TIMEOUT, open) => opened,
        // The client has not sent a request.
        () = async { end.close.cancelled().await; sleep(CLOSING_FIRST_BYTES_TIMEOUT).await } => return,
    };
    let ((protocol, mut stream), caller, address, queued) = match opened {
        Ok(Ok(opened)) => opened,
        // It was counted as abandoned.
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionAborted => return,
        _ => return metrics.count_refused(limits.port),
    };
    if protocol != Protocol::Http1 && !charge.grow_with_loan(MULTIPLEXED_BYTES).await {
        metrics.count_refused(limits.port);
        charge.budget().refusals().count(Reason::Connections);
        refusal::send(&mut stream, &refusal::message(protocol)).await.ok();
        return;
    }
    let unsent = UnsentResponses::new(outgoing);
    let waiting = WaitingCalls::new(limits.max_streams);
    let connection =
        Connection { unsent: unsent.clone(), ending: CancellationToken::new(), caller, address, waiting };
    // Boxed, so that a connection has the state of its own protocol only.
    let mut served = match (protocol, &endpoints.framed) {
        (Protocol::Frames, Some(framed)) => serve_frames(stream, connection, &**framed, &port).boxed(),
        // Without `framed` a caller that does not use HTTP gets an HTTP error.
        (Protocol::Http1 | Protocol::Frames, _) => {
            let served = serve_http1(stream, http_service(connection, queued.clone(), &port), &port);
            CURRENT_CONNECTION.scope(queued, served).boxed()
        }
        (Protocol::Http2, _) => serve_http2(stream, http_service(connection, queued, &port), &port).boxed(),
    };
    run_unless_stalled(Pin::new(&mut served), unsent.stalled(address), limits, metrics).await;
}

fn http_service(
    connection: Connection,
    queued: Option<Arc<QueuedWaker>>,
    port: &OpenPort,
) -> ConnectionService {
    let tasks = CallTasks::new(connection.unsent.clone());
    let memory = port.outgoing.working_memory();
    let guard = port.endpoints.guard.as_ref();
    ConnectionService::new(Served {
        endpoints: port.endpoints.clone(),
        is_client_admitted: guard.is_none_or(|guard| guard.admits_client(connection.address)),
        input: UnreadInput::new(memory, memory.request_window()),
        refused: Mutex::new(RefusedStreams::new(memory)),
        connection,
        last_use: LastUse::now(),
        tasks,
        queued,
    })
}

async fn serve_frames(
    stream: PeekedStream,
    connection: Connection,
    framed: &dyn FramedCalls,
    port: &OpenPort,
) {
    let ending = connection.ending.clone();
    let served = pin!(framed.serve(stream.into_inner(), connection));
    // There is nothing to shut down: `ending` alone tells the running calls.
    run_until(served, |_| (), &port.limits, poll_on_wake(wait_for_close(port, None)), &ending).await;
}

async fn serve_http1(stream: PeekedStream, service: ConnectionService, port: &OpenPort) {
    let Served { connection, last_use, queued, .. } = service.served();
    let shut_down = CancellationToken::new();
    let http = pin!(http1::serve(stream, &service, &shut_down));
    let until = poll_on_wake(async {
        wait_for_close(port, queued.as_deref()).await;
        // From now on each response contains `Connection: close`. Otherwise the connection could end just as the
        // client sends its next request.
        connection.ending.cancel();
        port.end.close.cancelled().await;
        last_use.wait_until_idle(IDLE_BEFORE_CLOSE).await;
    });
    run_until(http, |_| shut_down.cancel(), &port.limits, until, &connection.ending).await;
}

async fn serve_http2(stream: PeekedStream, service: ConnectionService, port: &OpenPort) {
    let Served { connection, tasks, input, queued, .. } = service.served();
    if let Some(queued) = queued {
        queued.prefer();
    }
    let http = pin!({
        let stream = CoalescingStream::new(stream, connection.unsent.clone(), Arc::clone(input));
        let mut http = http2::Builder::new(tasks.clone());
        limit_http2(&mut http, port.limits);
        // Only for other nodes: thousands of clients would each keep a buffer for their largest frame.
        if port.endpoints.framed.is_some() {
            http.max_frame_size(LARGE_FRAME_BYTES).initial_connection_window_size(PEER_WINDOW_BYTES);
        } else {
            // Requests that wait for memory fill their windows. They must not fill that of the connection, which the
            // requests that have memory need to finish.
            let window = input.window as u32;
            let all = window.saturating_mul(port.limits.max_streams).min(MAX_WINDOW_BYTES);
            http.initial_stream_window_size(window).initial_connection_window_size(all);
        }
        let http = http.serve_connection(TokioIo::new(stream.clone()), service.clone());
        Http2Connection::new(http, stream, tasks.clone())
    });
    let until = poll_on_wake(async {
        tokio::select! {
            biased;
            () = wait_for_close(port, queued.as_deref()) => {}
            () = service.idle_in_shortage() => {}
        }
    });
    let error = run_until(http, Http2Connection::shut_down, &port.limits, until, &connection.ending).await;
    if error.is_some_and(|error| is_about_resets(&*error)) {
        connection.unsent.budget().refusals().count(Reason::Resets);
    }
}

/// Whether this node has ended a connection because it exceeded [`MAX_UNSTARTED_RESETS`].
fn is_about_resets(error: &(dyn Error + 'static)) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>());
    cause.is_some_and(|cause| cause.is_library() && cause.reason() == Some(h2::Reason::ENHANCE_YOUR_CALM))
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
    limits: &Limits,
    metrics: &ConnectionMetrics,
) {
    tokio::select! {
        biased;
        () = connection => {}
        // Its calls and their responses are dropped.
        () = poll_on_wake(stalled) => metrics.count_slow_reader(limits.port),
    }
}

/// Runs a connection until it ends, or shuts it down when `until` is ready. Logs and returns its error.
async fn run_until<C, E: std::fmt::Display>(
    mut connection: Pin<&mut C>,
    shut_down: impl FnOnce(Pin<&mut C>),
    limits: &Limits,
    until: impl Future<Output = ()>,
    ending: &CancellationToken,
) -> Option<E>
where
    C: Future<Output = Result<(), E>>,
{
    let result = tokio::select! {
        biased;
        result = connection.as_mut() => Some(result),
        () = until => None,
    };
    let result = match result {
        Some(result) => result,
        None => {
            shut_down(connection.as_mut());
            // Also notifies streaming calls, which would otherwise never end.
            ending.cancel();
            timeout(SHUTDOWN_GRACE, connection).await.ok()?
        }
    };
    let error = result.err()?;
    tracing::debug!(port = limits.port, %error, "a connection ended early");
    Some(error)
}

/// Waits until the connection should be closed.
async fn wait_for_close(port: &OpenPort, queued: Option<&QueuedWaker>) {
    let OpenPort { limits, end, .. } = port;
    let aged = async {
        match limits.max_age {
            // 10% jitter, so that connections opened together do not close together.
            Some(age) => {
                let age = age.mul_f64(rand::random_range(0.9..1.1));
                sleep_until(Instant::now() + age).await;
                // The client might not get a new connection.
                while queued.is_some_and(QueuedWaker::is_congested) {
                    sleep(age / 10).await;
                }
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
