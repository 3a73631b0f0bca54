//! The HTTP service of one connection: serves cache hits directly, and passes all other requests to the router.

use std::fmt;
use std::future::{Ready, poll_fn, ready};
use std::io;
use std::mem;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::{BoxError, Router};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{AbortHandle, BoxFuture, Either};
use groupcache_memory::refusals::Reason;
use groupcache_memory::working_memory::{MULTIPLEXED_CALL_BYTES, Purpose};
use http::header::CONNECTION;
use http::{Extensions, HeaderMap, HeaderValue, Method, Request, Response, Version};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::Either as EitherBody;
use hyper::body::Incoming;
use hyper::service::Service;
use parking_lot::Mutex;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::Status;

use crate::client_queue::QueuedWaker;
use crate::connection::Connection;
use crate::deadlines::{self, Refusal, Refuse, Timing};
use crate::guard::{Guard, checked_host};
use crate::http1_messages::{PlainRequest, Responses};
use crate::http2::call_tasks::{CallTasks, Placement};
use crate::http2::connection::MESSAGE_TIMEOUT;
use crate::http2::refused_streams::RefusedStreams;
use crate::http2::unread_input::UnreadInput;
use crate::io::BoxedIo;
use crate::outgoing::calls::{ROUTED_CALL_BYTES, RunningCall, hold_data};
use crate::peeked_body::PeekedBody;
use crate::serving::departure::Departure;
use crate::serving::finish_on_drop::FinishOnDrop;
use crate::serving::removal_body::RemovalBody;

pub mod departure;
pub mod finish_on_drop;
mod removal_body;

/// Maximum size of a request head.
pub(super) const MAX_HEAD_BYTES: u32 = 16 << 10;

/// A call on an HTTP/1.1 connection that hyper serves, with the buffers that hyper takes for it.
const HTTP1_CALL_BYTES: usize = 40 << 10;

/// While memory is short, a connection that cannot free its buffers is closed after this much idle time.
const IDLE_IN_SHORTAGE: Duration = Duration::from_secs(10);

/// Such a connection checks at most this often whether it is idle, however many others are refused.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A miss that bypasses hyper and the router.
pub type PlainMiss = BoxFuture<'static, MissOutcome>;

/// How a [`PlainMiss`] ends.
#[derive(Debug)]
pub enum MissOutcome {
    /// With a small response.
    Response(Response<Bytes>),
    /// With the extensions from which the router answers its request.
    Router(Extensions),
}

/// What the fast path has done with a plain request.
#[derive(Debug)]
#[must_use]
pub enum PlainOutcome {
    /// It has appended the response.
    Answered,
    /// It leaves the request to this handler.
    Deferred(Handler),
}

/// What answers a plain request that is not a small hit.
pub enum Handler {
    /// A future, which has not started yet.
    Miss(PlainMiss),
    /// hyper and the router, which get these extensions.
    Router(Extensions),
}

impl Default for Handler {
    fn default() -> Self {
        Handler::Router(Extensions::new())
    }
}

impl fmt::Debug for Handler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handler").finish_non_exhaustive()
    }
}

/// The fast path: serves requests whose responses are ready, bypassing the router.
pub trait Hits: Send + Sync + 'static {
    /// Returns the response, or `None` if the router must handle the request. `Pending` means that more of the body
    /// must arrive; the caller retries when the connection has read more. It may peek only at the bodies of reads.
    fn answer(&self, request: &mut Request<PeekedBody>) -> Poll<Option<Response<SmallBody>>>;

    /// The same for a GET that has not gone through hyper. Appends its response, if the body is small.
    fn answer_plain(&self, request: &PlainRequest<'_>, responses: &mut Responses) -> PlainOutcome;

    /// Continues a request for which [`Self::answer`] had no response, from the extensions that it has added. `None`
    /// if the router must handle it.
    fn resume(&self, _extensions: &mut Extensions) -> Option<BoxFuture<'static, Response<Body>>> {
        None
    }

    /// Whether [`Self::resume`] continues a request with these extensions, which takes less memory than the router.
    fn resumes(&self, _extensions: &Extensions) -> bool {
        false
    }

    /// Whether calls of this path are streams of Gets. The task of their connection then answers them.
    fn is_stream(&self, _path: &str) -> bool {
        false
    }

    /// Whether gRPC calls of this path are removals. Like a DELETE, they continue if their client leaves.
    fn is_removal(&self, _path: &str) -> bool {
        false
    }

    /// Whether this is a Set. It also continues if its client leaves, and its handler must then heed the [`Departure`].
    fn is_set(&self, _method: &Method, _path: &str) -> bool {
        false
    }
}

/// Serves framed connections, which carry length-prefixed messages without HTTP.
pub trait FramedCalls: Send + Sync + 'static {
    /// Handles the calls of one connection until it ends. The caller's hello has been read already.
    fn serve(&self, io: BoxedIo, connection: Connection) -> BoxFuture<'static, io::Result<()>>;
}

/// The endpoints of one port.
#[derive(Clone)]
pub struct Endpoints {
    /// The routes of all endpoints.
    pub router: Router,
    /// Builds the response to a request that is rejected before a handler responds.
    pub refuse: Refuse,
    /// Handles Gets of cached keys. Only at the data port.
    pub hits: Option<Arc<dyn Hits>>,
    /// Handles other nodes that connect without HTTP. Only at the cluster port.
    pub framed: Option<Arc<dyn FramedCalls>>,
    /// Refuses requests before any endpoint sees them. Only at the data port.
    pub guard: Option<Arc<dyn Guard>>,
}

impl Endpoints {
    fn respond(
        &self,
        client: Option<SocketAddr>,
        mut request: Request<Body>,
    ) -> impl Future<Output = Response<Body>> + use<> {
        if let Some(guard) = &self.guard
            && let Some(refusal) = guard.refuse(client, &mut request)
        {
            return Either::Left(refusal);
        }
        if let Some(hits) = &self.hits
            && let Some(resumed) = hits.resume(request.extensions_mut())
        {
            return Either::Left(resumed);
        }
        Either::Right(tower::ServiceExt::oneshot(self.router.clone(), request).map(|Ok(response)| response))
    }
}

impl fmt::Debug for Endpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoints").finish_non_exhaustive()
    }
}

/// The body of a response that is sent immediately.
#[derive(Debug)]
pub struct SmallBody {
    /// The data, at most one frame.
    pub data: Option<Bytes>,
    /// The trailers, with the status of a gRPC call.
    pub trailers: Option<HeaderMap>,
}

impl http_body::Body for SmallBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let data = self.data.take().filter(|data| !data.is_empty()).map(Frame::data);
        Poll::Ready(data.or_else(|| self.trailers.take().map(Frame::trailers)).map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.data.as_ref().is_none_or(Bytes::is_empty) && self.trailers.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        match &self.trailers {
            // hyper would turn an exact size into a `Content-Length` header, which gRPC responses do not have.
            Some(_) => SizeHint::new(),
            None => SizeHint::with_exact(self.data.as_ref().map_or(0, |data| data.len() as u64)),
        }
    }
}

/// The time of the last request or response of a connection.
#[derive(Clone)]
pub(super) struct LastUse(Arc<Mutex<Instant>>);

impl LastUse {
    pub(super) fn now() -> Self {
        LastUse(Arc::new(Mutex::new(Instant::now())))
    }

    /// Records that the connection is used now, and returns that time.
    pub(super) fn touch(&self) -> Instant {
        let now = Instant::now();
        *self.0.lock() = now;
        now
    }

    /// Waits until the connection has been idle for this long.
    pub(super) async fn wait_until_idle(&self, time: Duration) {
        loop {
            let until = *self.0.lock() + time;
            if until <= Instant::now() {
                return;
            }
            sleep_until(until).await;
        }
    }
}

/// Handles the requests of one connection. Cheap to clone.
#[derive(Clone)]
pub(super) struct ConnectionService(Arc<Served>);

/// A connection, and what its requests need.
pub(super) struct Served {
    pub(super) endpoints: Endpoints,
    pub(super) connection: Connection,
    /// What the guard of the endpoints says about the client.
    pub(super) is_client_admitted: bool,
    pub(super) last_use: LastUse,
    pub(super) tasks: CallTasks,
    pub(super) input: Arc<UnreadInput>,
    pub(super) refused: Mutex<RefusedStreams>,
    pub(super) queued: Option<Arc<QueuedWaker>>,
}

impl Served {
    /// Whether the fast path may answer a request for this host.
    #[inline]
    pub(super) fn admits<'a>(&self, host: impl FnOnce() -> Option<&'a [u8]>) -> bool {
        match &self.endpoints.guard {
            Some(guard) => self.is_client_admitted && guard.admits_host(host()),
            None => true,
        }
    }
}

/// An error rejects the request.
type ServiceResult = Result<Response<EitherBody<SmallBody, Body>>, h2::Error>;

impl Service<Request<Incoming>> for ConnectionService {
    type Response = Response<EitherBody<SmallBody, Body>>;
    type Error = h2::Error;
    type Future = Either<Ready<ServiceResult>, BoxFuture<'static, ServiceResult>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let arrived = self.0.last_use.touch();
        let is_http1 = request.version() < Version::HTTP_2;
        let Some(hits) = &self.0.endpoints.hits else {
            return Either::Right(Box::pin(self.clone().route(request.map(Body::new), arrived, None)));
        };
        let mut request = request.map(PeekedBody::new);
        let is_admitted = self.0.admits(|| checked_host(&request));
        let answer = if is_admitted { hits.answer(&mut request) } else { Poll::Ready(None) };
        match answer {
            Poll::Ready(Some(hit)) => {
                self.0.tasks.place_next(Placement::Inline);
                let last = is_http1 && self.0.connection.ending.is_cancelled();
                Either::Left(ready(self.hit(hit).map(|hit| with_connection_close(hit, last))))
            }
            Poll::Pending if !is_http1 => {
                self.0.tasks.place_next(Placement::Inline);
                Either::Right(Box::pin(self.clone().answer_when_complete(hits.clone(), request, arrived)))
            }
            _ => match self.begin_call(&request) {
                Some(call) => {
                    if !is_http1 && hits.is_stream(request.uri().path()) {
                        let (stream, registration) = AbortHandle::new_pair();
                        self.0.tasks.place_next(Placement::Streaming(registration));
                        let unsent = self.0.connection.unsent.for_stream(stream);
                        request.extensions_mut().insert(Connection { unsent, ..self.0.connection.clone() });
                    }
                    Either::Right(self.start_call(self.track_input(request), arrived, Some(call)))
                }
                None if is_http1 => Either::Right(Box::pin(self.clone().wait_and_route(request, arrived))),
                None => {
                    self.0.tasks.place_next(Placement::Inline);
                    Either::Left(ready(self.refuse(is_whole_grpc_read(&request))))
                }
            },
        }
    }
}

impl ConnectionService {
    pub(super) fn new(served: Served) -> Self {
        ConnectionService(Arc::new(served))
    }

    pub(super) fn served(&self) -> &Served {
        &self.0
    }

    /// Routes a request that is known not to be a small hit.
    pub(super) fn call_router(
        &self,
        request: Request<Incoming>,
        call: Option<RunningCall>,
    ) -> BoxFuture<'static, ServiceResult> {
        self.start_call(request.map(Body::new), self.0.last_use.touch(), call)
    }

    /// Starts the call of a request that is not a small hit, if there is memory for it.
    fn begin_call(&self, request: &Request<PeekedBody>) -> Option<RunningCall> {
        let is_resumed =
            self.0.endpoints.hits.as_ref().is_some_and(|hits| hits.resumes(request.extensions()));
        let bytes = match request.version() {
            version if version < Version::HTTP_2 => HTTP1_CALL_BYTES,
            _ if is_resumed => MULTIPLEXED_CALL_BYTES,
            _ => ROUTED_CALL_BYTES,
        };
        RunningCall::begin(&self.0.connection.unsent, self.purpose_of(request), bytes)
    }

    fn purpose_of<B>(&self, request: &Request<B>) -> Purpose {
        if request.method() == Method::DELETE || self.is_grpc_removal(request) {
            Purpose::Invalidation
        } else {
            Purpose::Call
        }
    }

    fn is_grpc_removal<B>(&self, request: &Request<B>) -> bool {
        self.0.endpoints.hits.as_ref().is_some_and(|hits| hits.is_removal(request.uri().path()))
    }

    /// Routes an HTTP/1.1 request once there is memory for its call.
    async fn wait_and_route(self, mut request: Request<PeekedBody>, arrived: Instant) -> ServiceResult {
        // A value that was found has no memory to wait in. The router looks it up again.
        request.extensions_mut().clear();
        let deadline = Timing::now(deadlines::stated_timeout(request.headers())).deadline();
        let unsent = &self.0.connection.unsent;
        match RunningCall::begin_by(unsent, self.purpose_of(&request), HTTP1_CALL_BYTES, deadline).await {
            Some(call) => self.start_call(request.map(Body::new), arrived, Some(call)).await,
            None => Ok(self.exhausted(request.headers())),
        }
    }

    /// Routes a request. A removal runs even if its client leaves, because an old value would otherwise stay. So does
    /// the invalidation by a Set.
    fn start_call(
        &self,
        mut request: Request<Body>,
        arrived: Instant,
        call: Option<RunningCall>,
    ) -> BoxFuture<'static, ServiceResult> {
        let is_grpc_removal = self.is_grpc_removal(&request);
        if is_grpc_removal {
            request = request.map(|body| Body::new(RemovalBody(body)));
        }
        let is_removal = is_grpc_removal || request.method() == Method::DELETE;
        let is_late = request.version() == Version::HTTP_2
            && self.0.queued.as_ref().is_some_and(|queued| queued.is_late());
        let departure = self.watch_if_set(&mut request);
        let mut response = self.clone().route(request, arrived, call).boxed();
        if is_late {
            // hyper looks for the reset of a stream only while its call is pending.
            response = yield_now().then(|()| response).boxed();
        }
        match departure {
            Some(departure) => departure.watch_call(response),
            None if is_removal => Box::pin(FinishOnDrop::new(response)),
            None => response,
        }
    }

    fn watch_if_set(&self, request: &mut Request<Body>) -> Option<Departure> {
        if !self.0.endpoints.hits.as_ref()?.is_set(request.method(), request.uri().path()) {
            return None;
        }
        let departure = Departure::default();
        request.extensions_mut().insert(departure.clone());
        if deadlines::is_grpc(request.headers()) {
            *request.body_mut() = departure.watch_message(mem::take(request.body_mut()));
        }
        Some(departure)
    }

    /// Waits until this is an idle connection of a client whose memory others need.
    pub(super) async fn idle_in_shortage(&self) {
        let Served { endpoints, connection, last_use, .. } = &*self.0;
        if endpoints.framed.is_some() {
            return std::future::pending().await;
        }
        loop {
            connection.unsent.budget().shortage().await;
            if connection.unsent.calls() == 0 && last_use.0.lock().elapsed() >= IDLE_IN_SHORTAGE {
                return;
            }
            sleep(IDLE_CHECK_INTERVAL).await;
        }
    }

    /// The response to an HTTP/1.1 request for which there is no memory.
    fn exhausted(&self, request: &HeaderMap) -> Response<EitherBody<SmallBody, Body>> {
        let response = (self.0.endpoints.refuse)(deadlines::is_grpc(request), Refusal::BudgetExhausted);
        with_connection_close(response.map(EitherBody::Right), true)
    }

    /// Waits inline for the message of a Get. If that takes too long or the Get is not a hit, the router handles it in
    /// a separate task.
    async fn answer_when_complete(
        self,
        hits: Arc<dyn Hits>,
        mut request: Request<PeekedBody>,
        arrived: Instant,
    ) -> ServiceResult {
        let answered = poll_fn(|_| match hits.answer(&mut request) {
            Poll::Pending if arrived.elapsed() < MESSAGE_TIMEOUT => self.0.tasks.wait_here(),
            Poll::Pending => Poll::Ready(None),
            answered => answered,
        });
        if let Some(hit) = answered.await {
            return self.hit(hit);
        }
        let Some(call) = self.begin_call(&request) else {
            return self.refuse(is_whole_grpc_read(&request));
        };
        let request = self.track_input(request);
        self.0.tasks.leave().await;
        Box::pin(self.route(request, arrived, Some(call))).await
    }

    /// Rejects a call for which there is no memory. HTTP/2 clients know that a `REFUSED_STREAM` call never started, and
    /// retry it.
    ///
    /// If there is no memory for the record of that refusal either, a gRPC read gets a status, which leaves none. For
    /// other calls that would not help: one that is incomplete is reset anyway, the body of an HTTP error may have to
    /// wait for the client, and only a reset proves to every client that it may repeat a write.
    fn refuse(&self, is_whole_grpc_read: bool) -> ServiceResult {
        self.0.connection.unsent.budget().refusals().count(Reason::Memory);
        let mut refused = self.0.refused.lock();
        if !is_whole_grpc_read {
            refused.add();
        } else if !refused.try_add() {
            // Clients report a reset with the same code, so they retry it in the same way.
            let status = Status::unavailable(Refusal::BudgetExhausted.to_string());
            return Ok(status.into_http().map(EitherBody::Right));
        }
        Err(h2::Reason::REFUSED_STREAM.into())
    }

    /// Charges for the input that HTTP/2 reads ahead for this request.
    fn track_input(&self, request: Request<PeekedBody>) -> Request<Body> {
        let request = request.map(Body::new);
        if request.version() < Version::HTTP_2 || request.body().is_end_stream() {
            return request;
        }
        request.map(|body| self.0.input.track(body))
    }

    /// The response to a hit. It counts against the budget if the client has not read earlier responses.
    fn hit(&self, mut hit: Response<SmallBody>) -> ServiceResult {
        let unsent = &self.0.connection.unsent;
        if unsent.is_behind() {
            let Some(call) = RunningCall::begin(unsent, Purpose::Call, MULTIPLEXED_CALL_BYTES) else {
                return self.refuse(deadlines::is_grpc(hit.headers()));
            };
            hit.body_mut().data = hit.body_mut().data.take().map(|data| hold_data(unsent, data, call));
        }
        Ok(hit.map(EitherBody::Left))
    }

    async fn route(
        self,
        mut request: Request<Body>,
        arrived: Instant,
        call: Option<RunningCall>,
    ) -> ServiceResult {
        let Served { endpoints, connection, last_use, queued, .. } = &*self.0;
        let is_http1 = request.version() < Version::HTTP_2;
        // One turn of an HTTP/2 connection can read over a hundred calls, so each waits for a turn of its own.
        let queued = if is_http1 { None } else { queued.as_deref() };
        // A stream brings its own.
        let unsent = request.extensions_mut().get_or_insert_with(|| connection.clone()).unsent.clone();
        let respond = |request| endpoints.respond(connection.address, request);
        let response =
            deadlines::call_with_deadline(respond, endpoints.refuse, request, arrived, queued).await;
        let response = unsent.track(response, call).map(EitherBody::Right);
        last_use.touch();
        Ok(with_connection_close(response, is_http1 && connection.ending.is_cancelled()))
    }
}

fn is_whole_grpc_read(request: &Request<PeekedBody>) -> bool {
    request.body().is_peeked_whole() && deadlines::is_grpc(request.headers())
}

/// Adds `Connection: close` to the last HTTP/1.1 response of a connection.
pub(super) fn with_connection_close<B>(mut response: Response<B>, last: bool) -> Response<B> {
    if last {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}
