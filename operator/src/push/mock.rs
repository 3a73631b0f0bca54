//! A mock of a node's cluster port, with the calls that the operator makes.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use groupcache_proto::{cluster, convert};
use groupcache_ring::Version;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;
use tower::service_fn;

/// The timeout of a wait. It is reached only if a wakeup is lost.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The state of a node that is receiving a handoff.
pub(super) const BUSY: u64 = 2;

/// A node that adopts newer snapshots.
#[derive(Debug, Default)]
pub(crate) struct Node {
    pub(super) name: String,
    pub(super) boot: u64,
    pub(super) applied: Mutex<Version>,
    pub(super) rejects: AtomicBool,
    pub(super) requests: AtomicU64,
    /// Its membership. Without one it never answers the operator's request for it, like a frozen node.
    pub(super) in_force: Option<cluster::SignedSnapshot>,
    /// The state in its answers. While the caller knows this state, the node delays its answers.
    pub(super) state: watch::Sender<u64>,
}

impl Node {
    /// A node with this membership.
    pub(crate) fn with(name: &str, in_force: cluster::SignedSnapshot) -> Self {
        Node { name: name.into(), in_force: Some(in_force), ..Node::default() }
    }

    /// Waits until this number of callers wait for a delayed answer.
    pub(super) async fn wait_for_callers(&self, callers: usize) {
        let reached = async {
            while self.state.receiver_count() != callers {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, reached).await.expect("the callers wait");
    }

    /// Answers a call. Unlike the generated server, this needs no method for the calls that the operator never makes.
    async fn answer(self: Arc<Self>, call: http::Request<Body>) -> Result<http::Response<Body>, Infallible> {
        Ok(match call.uri().path().rsplit('/').next() {
            Some("Apply") => {
                let apply = service_fn(move |request| Arc::clone(&self).apply(request));
                Grpc::new(ProstCodec::default()).unary(apply, call).await
            }
            Some("FetchSnapshot") => {
                let fetch = service_fn(move |request| Arc::clone(&self).fetch_snapshot(request));
                Grpc::new(ProstCodec::default()).unary(fetch, call).await
            }
            _ => Status::unimplemented("the operator does not make this call").into_http(),
        })
    }

    async fn apply(
        self: Arc<Self>,
        request: Request<cluster::ApplyRequest>,
    ) -> Result<Response<cluster::ApplyResponse>, Status> {
        let request = request.into_inner();
        if request.expected_node != self.name {
            return Err(Status::failed_precondition("this is another node"));
        }
        self.requests.fetch_add(1, Ordering::SeqCst);
        let wait = Duration::from_millis(request.wait_ms.into());
        let mut state = self.state.subscribe();
        let change = state.wait_for(|state| *state != request.known_state);
        let _ = tokio::time::timeout(wait, change).await;
        let snapshot = convert::open(&request.snapshot.unwrap_or_default())
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        let version = convert::version(snapshot.version.as_ref());
        let mut applied = self.applied.lock();
        let outcome = match version.cmp(&applied) {
            _ if self.rejects.load(Ordering::SeqCst) => cluster::ApplyOutcome::Refused,
            std::cmp::Ordering::Less => cluster::ApplyOutcome::Older,
            std::cmp::Ordering::Equal => cluster::ApplyOutcome::Unchanged,
            std::cmp::Ordering::Greater => cluster::ApplyOutcome::Adopted,
        };
        if outcome == cluster::ApplyOutcome::Adopted {
            *applied = version;
        }
        let faults =
            if outcome == cluster::ApplyOutcome::Refused { vec!["too much".to_owned()] } else { vec![] };
        Ok(Response::new(cluster::ApplyResponse {
            version: Some(convert::version_to_wire(*applied)),
            ring_hash: 7,
            boot: self.boot,
            outcome: outcome.into(),
            faults,
            state: *self.state.borrow(),
            taking_over: *self.state.borrow() == BUSY,
            ..cluster::ApplyResponse::default()
        }))
    }

    async fn fetch_snapshot(
        self: Arc<Self>,
        _: Request<cluster::FetchSnapshotRequest>,
    ) -> Result<Response<cluster::FetchSnapshotResponse>, Status> {
        match &self.in_force {
            Some(snapshot) => {
                Ok(Response::new(cluster::FetchSnapshotResponse { snapshot: Some(snapshot.clone()) }))
            }
            None => std::future::pending().await,
        }
    }
}

/// A server with its own runtime. When it is dropped, its connections end, as with a killed node.
pub(crate) struct Server(Option<tokio::runtime::Runtime>);

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Serves a node until the server is dropped.
pub(crate) fn serve(node: Arc<Node>, at: SocketAddr) -> (SocketAddr, Server) {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("threads");
    let listener = std::net::TcpListener::bind(at).expect("a port");
    listener.set_nonblocking(true).expect("a socket");
    let address = listener.local_addr().expect("its address");
    runtime.spawn(async move {
        let listener = TcpListener::from_std(listener).expect("a socket");
        let service = service_fn(move |call| Arc::clone(&node).answer(call));
        let server = tonic::transport::Server::builder();
        server.serve_with_incoming(service, TcpListenerStream::new(listener)).await.expect("it serves");
    });
    (address, Server(Some(runtime)))
}
