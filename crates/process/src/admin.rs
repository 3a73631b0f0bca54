//! The admin port: plain HTTP for liveness, readiness, metrics and a few settings.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, FromRequest, State};
use axum::http::{HeaderMap, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use hyper_util::rt::TokioIo;
use hyper_util::server::graceful::GracefulShutdown;
use hyper_util::service::TowerToHyperService;
use prometheus_client::registry::Registry;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::control_thread;
use crate::exposition;
use crate::host_names::{HostNames, host_of};
use crate::readiness::Readiness;
use crate::telemetry::LogFilter;

/// Maximum concurrent connections: enough for probes, a few scrapers and a person. Beyond that, a new connection evicts
/// the oldest, so that probes always get through; a node whose probe fails is restarted.
const MAX_CONNECTIONS: usize = 64;

/// The timeout of a connection, including its only request and the whole answer.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// The kernel closes a connection whose client acknowledges no data for this long.
#[cfg(target_os = "linux")]
const USER_TIMEOUT: Duration = Duration::from_secs(30);

/// Backoff after a failed accept, so that running out of file descriptors does not cause a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The time for running requests to finish after the port was closed.
const CLOSING_GRACE: Duration = Duration::from_secs(1);

/// Maximum request body size. Only the request that sets the log filter has a body.
const MAX_BODY_BYTES: usize = 4096;

/// Maximum size of a request head. With hyper's default, slow clients could take 26 MB.
const MAX_BUFFER_BYTES: usize = 32 << 10;

/// The address of the client.
#[derive(Clone, Copy, Debug)]
struct Caller(SocketAddr);

impl Caller {
    /// Other loopback addresses do not count, because Istio forwards remote clients from 127.0.0.6.
    fn is_local(self) -> bool {
        let address = self.0.ip().to_canonical();
        address == Ipv4Addr::LOCALHOST || address == Ipv6Addr::LOCALHOST
    }
}

/// The admin port before it starts.
#[derive(Clone, Debug)]
pub struct Admin {
    registry: Arc<Registry>,
    readiness: Readiness,
    log: Option<LogFilter>,
    routes: Router,
}

impl Admin {
    /// An admin port with these metrics and this readiness.
    #[must_use]
    pub fn new(registry: Arc<Registry>, readiness: Readiness) -> Self {
        Admin { registry, readiness, log: None, routes: Router::new() }
    }

    /// Allows `PUT /debug/log` to change the log filter, from localhost only.
    #[must_use]
    pub fn with_log_filter(mut self, filter: LogFilter) -> Self {
        self.log = Some(filter);
        self
    }

    /// Adds the binary's own routes, usually under `/debug/`.
    #[must_use]
    pub fn with_routes(mut self, routes: Router) -> Self {
        self.routes = self.routes.merge(routes);
        self
    }

    /// The routes, to serve them on another port.
    pub fn into_router(self) -> Router {
        let routes = self.routes.clone();
        Router::new()
            .route("/healthz", get(async || "ok\n"))
            .route("/livez", get(async || "ok\n"))
            .route("/readyz", get(ready))
            .route("/metrics", get(metrics))
            .route("/debug/log", get(log).put(set_log))
            .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
            .with_state(self)
            .merge(routes)
    }

    /// Serves until `stop`, and then lets running requests finish. Accept errors do not end it, and invalid requests
    /// end only their connection.
    pub async fn serve(self, listener: TcpListener, stop: CancellationToken) {
        let router = self.into_router();
        let mut open = VecDeque::new();
        let graceful = GracefulShutdown::new();
        loop {
            // Cancellation-safe: connections that were not accepted stay in the kernel's backlog.
            let accepted = tokio::select! {
                () = stop.cancelled() => break,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((stream, caller)) => {
                    evict_oldest(&mut open);
                    let router = router.clone().layer(Extension(Caller(caller)));
                    let connection = serve_connection(stream, router, &graceful);
                    open.push_back(control_thread::spawn_here(connection).abort_handle());
                }
                Err(error) => {
                    tracing::warn!(%error, "the admin port could not accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
        drop(listener);
        // Connections that are still open then end with the process.
        let _ = tokio::time::timeout(CLOSING_GRACE, graceful.shutdown()).await;
    }
}

/// Removes finished connections, and closes the oldest one if there are too many.
fn evict_oldest(open: &mut VecDeque<AbortHandle>) {
    open.retain(|connection| !connection.is_finished());
    if open.len() >= MAX_CONNECTIONS
        && let Some(oldest) = open.pop_front()
    {
        tracing::debug!("closed the oldest connection to the admin port, because there were too many");
        oldest.abort();
    }
}

fn serve_connection(
    stream: TcpStream,
    router: Router,
    graceful: &GracefulShutdown,
) -> impl Future<Output = ()> + Send + use<> {
    #[cfg(target_os = "linux")]
    if let Err(error) = socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(USER_TIMEOUT)) {
        tracing::debug!(%error, "could not set a timeout on a connection's socket");
    }
    let service = tower_service(router);
    // One request per connection, so that the timeout applies to each request.
    let connection = hyper::server::conn::http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(MAX_BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    let connection = graceful.watch(connection);
    async move {
        match timeout(CONNECTION_TIMEOUT, connection).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%error, "a connection to the admin port ended early"),
            Err(_) => tracing::debug!("a connection to the admin port took too long and was closed"),
        }
    }
}

fn tower_service(
    router: Router,
) -> impl hyper::service::Service<
    Request<hyper::body::Incoming>,
    Response = Response,
    Error = Infallible,
    Future: Send + 'static,
> + Send
+ 'static {
    TowerToHyperService::new(router.into_service::<hyper::body::Incoming>())
}

async fn ready(State(admin): State<Admin>) -> Response {
    let missing = admin.readiness.missing();
    let remarks = admin.readiness.remarks();
    let remarks: String = remarks.iter().map(|(name, remark)| format!("{name}: {remark}\n")).collect();
    if missing.is_empty() {
        return format!("ready\n{remarks}").into_response();
    }
    let reasons: String = missing.iter().map(|m| format!("{}: {}\n", m.name, m.reason)).collect();
    (StatusCode::SERVICE_UNAVAILABLE, format!("not ready\n{reasons}{remarks}")).into_response()
}

async fn metrics(State(admin): State<Admin>, headers: HeaderMap) -> Response {
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let (content_type, text) = if accept.contains("application/openmetrics-text") {
        (exposition::OPENMETRICS, exposition::openmetrics(&admin.registry))
    } else {
        (exposition::PROMETHEUS, exposition::prometheus(&admin.registry))
    };
    match text {
        Ok(text) => ([(header::CONTENT_TYPE, content_type)], text).into_response(),
        Err(_) => {
            (StatusCode::INTERNAL_SERVER_ERROR, "a metric could not be written as text\n").into_response()
        }
    }
}

async fn log(State(admin): State<Admin>) -> Response {
    match &admin.log {
        Some(log) => format!("{}\n", log.current()).into_response(),
        None => no_log_filter(),
    }
}

async fn set_log(
    State(admin): State<Admin>,
    caller: Option<Extension<Caller>>,
    request: Request<Body>,
) -> Response {
    let Some(log) = &admin.log else { return no_log_filter() };
    // Probes and scrapers come from other hosts. They must not change the filter, because a more detailed log contains
    // keys. Nor must a web page.
    let is_local = caller.is_some_and(|Extension(caller)| caller.is_local());
    if !is_local || !HostNames::default().accepts(host_of(&request)) {
        let text =
            "the log filter can only be changed from localhost; in Kubernetes use kubectl port-forward\n";
        return (StatusCode::FORBIDDEN, text).into_response();
    }
    // The body is read last, so that a client without permission is rejected without waiting for it.
    let body = match Bytes::from_request(request, &()).await {
        Ok(body) => body,
        Err(rejection) => return rejection.into_response(),
    };
    let filter = String::from_utf8_lossy(&body);
    match log.set(&filter) {
        Ok(()) => {
            tracing::info!(filter = filter.trim(), "the log filter was changed through the admin port");
            format!("{}\n", log.current()).into_response()
        }
        Err(error) => (StatusCode::BAD_REQUEST, format!("{error:#}\n")).into_response(),
    }
}

fn no_log_filter() -> Response {
    Response::builder()
        .status(StatusCode::NOT_FOUND)
        .body(Body::from("the log filter of this process cannot be changed\n"))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests;
