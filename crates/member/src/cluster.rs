//! The gRPC service of the cluster port, for other nodes and the operator. Applications cannot reach it, so callers are
//! trusted.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, stream};
use groupcache_cluster::answer::Origin;
use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{self, Ask, Call, FetchOutcome, PeerAnswer, PeerError, Process, Reply};
use groupcache_cluster::trace::{Headers, Span};
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_proto::cluster::cluster_service_server::ClusterService;
use groupcache_proto::cluster::{self as wire, fetch_response};
use groupcache_proto::convert;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::cluster::control::Control;
use crate::cluster::parked::ParkedAnswers;
use crate::cluster::pending_answer::{PendingAnswer, Progress};
use crate::cluster::permits::{parked_with_permit, with_permit};
use crate::wire::{Head, RequestMessage, error_status, span_name};
use groupcache_ports::connection::Connection;
use groupcache_ports::deadlines::{self, Timing};
use groupcache_ports::outgoing::{AttachedPermits, SendPermit, UnsentResponses, response_with};

pub mod control;
pub mod endpoints;
mod exchange;
mod framed;
mod handoff;
mod many;
mod members;
mod parked;
mod pending_answer;
mod permits;
mod relay;
mod roles;

pub use crate::wire::MAX_KEYS;

/// How long this node may spend fetching the caller's newer snapshot before it responds using its own.
const CATCH_UP: Duration = Duration::from_millis(500);

/// Serves the cluster port.
#[derive(Clone)]
pub struct ClusterServer {
    groups: Arc<Groups>,
    control: Arc<dyn Control>,
    parked: ParkedAnswers,
}

impl std::fmt::Debug for ClusterServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterServer").finish_non_exhaustive()
    }
}

/// Whether a call is answered for the first time, or again because its value could not be sent then.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    First,
    /// It was counted, so a cached value is no further hit.
    Repeated,
}

/// A stream of responses.
type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl ClusterServer {
    /// Serves from these groups.
    #[must_use]
    pub fn new(groups: Arc<Groups>, control: Arc<dyn Control>) -> Self {
        ClusterServer { groups, control, parked: ParkedAnswers::default() }
    }

    /// Rejects calls meant for another node or process, and records the caller's version.
    fn check_caller(&self, caller: Option<&wire::Caller>) -> Result<(), Status> {
        let Some(caller) = caller else { return Ok(()) };
        let name = self.control.name();
        let boot = self.control.boot();
        if !caller.expected_node.is_empty() && caller.expected_node != name {
            let expected = &caller.expected_node;
            return Err(Status::failed_precondition(format!("this is the node {name}, not {expected}")));
        }
        if caller.expected_boot != 0 && caller.expected_boot != boot {
            self.control.wrong_process(&caller.node);
            return Err(Status::failed_precondition(format!(
                "this call is for an earlier process of {name}, which has been restarted since"
            )));
        }
        self.control.agrees(&caller.node, caller.content).map_err(Status::failed_precondition)?;
        self.control.note_version(&caller.node, convert::version(caller.version.as_ref()));
        Ok(())
    }

    /// The current time on the groups' clock, which entry timestamps use.
    fn now(&self) -> Instant {
        self.groups.leases().clock().now()
    }

    fn wire_version(&self) -> Option<wire::Version> {
        Some(convert::version_to_wire(self.groups.version()))
    }

    /// Decodes a message into its caller and call.
    fn receive<M: RequestMessage>(&self, message: M) -> Result<(wire::Caller, Call), Status> {
        // Check the caller first, because a call meant for another process may look invalid here.
        self.check_caller(message.caller())?;
        let (Head { caller, group, deadline_ms }, request) = message.into_request(self.now())?;
        let caller = caller.unwrap_or_default();
        let call = Call {
            group: GroupName::received(group, caller.known_as),
            version: convert::version(caller.version.as_ref()),
            deadline: deadlines::deadline(deadline_ms.map(Duration::from_millis)),
            request: request.into_request(),
        };
        Ok((caller, call))
    }

    /// Handles a call. If the response depends on a newer snapshot that the caller has, fetches that first.
    async fn answer(
        &self,
        caller: &wire::Caller,
        call: Call,
        budget: impl ValueBudget,
        attempt: Attempt,
    ) -> Result<Reply, PeerError> {
        if attempt == Attempt::Repeated
            && let Some(reply) = self.fetch_again(&call)
        {
            return Ok(reply);
        }
        if self.groups.should_catch_up(&call) {
            // A fetch needs the rest of its time for a load.
            let now = Instant::now();
            let until = now + CATCH_UP.min(call.deadline.saturating_duration_since(now) / 2);
            self.control.catch_up(&caller.node, call.version, until).await;
        }
        if call.request.is_of_member() {
            let recognised = self.control.recognise(caller, "").await;
            recognised.map_err(|why| PeerError::Refused(why.into()))?;
        }
        let headers = Headers { parent: &*caller.traceparent, state: &*caller.tracestate };
        let span = Span::serve(&headers, None, || span_name(&call.request));
        let asker = Process { node: &caller.node, boot: caller.boot };
        let reply = span.around(self.groups.answer(asker, call, budget)).await;
        span.note_result(&reply);
        reply
    }

    /// Answers a fetch from the cache without counting it.
    fn fetch_again(&self, call: &Call) -> Option<Reply> {
        let peer::Request::Fetch(fetch) = &call.request else { return None };
        if fetch.options.mark {
            self.groups.mark(&call.group, fetch.key.as_bytes());
        }
        let found = self.groups.cached_again(&call.group, fetch.key.as_bytes(), Origin::Peer)?;
        Some(Reply { version: self.groups.version(), answer: PeerAnswer::Fetch(FetchOutcome::Found(found)) })
    }

    /// Handles a call, and acquires a permit to send the response.
    async fn answer_with_permit(
        &self,
        caller: &wire::Caller,
        call: &Call,
        unsent: &UnsentResponses,
        attempt: Attempt,
    ) -> Result<(Reply, Option<SendPermit>), PeerError> {
        let reply = self.answer(caller, call.clone(), usize::MAX, attempt).await?;
        let again = || self.answer(caller, call.clone(), usize::MAX, Attempt::Repeated);
        with_permit(unsent, call, reply, || self.fetch_again(call), again).await
    }

    /// Encodes a reply as a response message.
    fn message_of<M: RequestMessage>(&self, reply: Reply) -> Result<M::Answer, Status> {
        let answer =
            M::Request::answer(reply.answer).ok_or_else(|| Status::internal("unexpected response type"))?;
        Ok(M::new_answer(Reply { version: reply.version, answer }, self.now()))
    }

    /// Adds this process's boot id to the acknowledgement of a purge.
    fn with_boot(&self, ack: wire::PurgeResponse) -> wire::PurgeResponse {
        wire::PurgeResponse { boot: self.control.boot(), ..ack }
    }

    /// Handles a message whose response needs a permit.
    async fn respond_with_values<M: RequestMessage>(
        &self,
        request: Request<M>,
    ) -> Result<Response<M::Answer>, Status> {
        let deadline = Timing::of(request.extensions()).deadline();
        let unsent = Connection::of(request.extensions()).unsent;
        let (caller, mut call) = self.receive(request.into_inner())?;
        call.deadline = deadline;
        let answered = self.answer_with_permit(&caller, &call, &unsent, Attempt::First).await;
        let (reply, permit) = answered.map_err(|error| error_status(&error))?;
        Ok(response_with(self.message_of::<M>(reply)?, permit))
    }

    /// Handles a message whose response needs no permit.
    async fn respond<M: RequestMessage>(&self, request: Request<M>) -> Result<M::Answer, Status> {
        let (caller, call) = self.receive(request.into_inner())?;
        let reply = self.answer(&caller, call, usize::MAX, Attempt::First).await;
        self.message_of::<M>(reply.map_err(|error| error_status(&error))?)
    }
}

#[tonic::async_trait]
impl ClusterService for ClusterServer {
    type FetchStream = Answers<wire::FetchResponse>;
    type FetchManyStream = Answers<wire::FetchManyResponse>;

    async fn fetch(
        &self,
        request: Request<wire::FetchRequest>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        let connection = Connection::of(request.extensions());
        let ticket = request.get_ref().ticket;
        let (caller, call) = self.receive(request.into_inner())?;
        let server = self.clone();
        let permits = AttachedPermits::default();
        let answer = async move {
            let answered = match server.parked.collect(ticket) {
                Some(parked) => parked_with_permit(&connection.unsent, &call, parked).await,
                // Nodes make this call only after a fetch on their stream has found a large value.
                None => {
                    server.answer_with_permit(&caller, &call, &connection.unsent, Attempt::Repeated).await
                }
            };
            match answered {
                Ok((reply, permit)) => (server.message_of::<wire::FetchRequest>(reply), permit),
                Err(error) => (Err(error_status(&error)), None),
            }
        };
        let fetching = Some(PendingAnswer::begin(Box::pin(answer)));
        let server = self.clone();
        let stream_permits = permits.clone();
        let responses = stream::unfold(fetching, move |fetching| {
            let server = server.clone();
            let stream_permits = stream_permits.clone();
            async move {
                Some(match fetching?.next().await {
                    Progress::Answer((response, permit)) => {
                        stream_permits.add(permit);
                        (response, None)
                    }
                    Progress::Keepalive(fetching) => {
                        let outcome = Some(fetch_response::Outcome::Pending(wire::Pending {}));
                        let keepalive = wire::FetchResponse {
                            version: server.wire_version(),
                            outcome,
                            ..Default::default()
                        };
                        (Ok(keepalive), Some(fetching))
                    }
                })
            }
        });
        Ok(streaming_response(Box::pin(responses), permits))
    }

    async fn peek(
        &self,
        request: Request<wire::PeekRequest>,
    ) -> Result<Response<wire::PeekResponse>, Status> {
        self.respond_with_values(request).await
    }

    async fn announce(
        &self,
        request: Request<wire::AnnounceRequest>,
    ) -> Result<Response<wire::AnnounceResponse>, Status> {
        let wire::AnnounceRequest { caller, address, draining, released, .. } = request.into_inner();
        self.check_caller(caller.as_ref())?;
        if let Some(caller) = &caller {
            let recognised = self.control.recognise(caller, &address).await;
            recognised.map_err(Status::failed_precondition)?;
            let process = Process { node: &caller.node, boot: caller.boot };
            if draining {
                self.control.note_stopping(&caller.node, caller.boot);
            }
            if !released {
                self.groups.leases().note_alive(process);
            } else if self.groups.view().is_some_and(|view| view.member(process.node).is_some()) {
                self.groups.leases().note_released(process);
            }
            tracing::info!(node = caller.node, draining, released, "a member has announced its process");
        }
        Ok(Response::new(wire::AnnounceResponse { version: self.wire_version() }))
    }

    async fn apply(
        &self,
        request: Request<wire::ApplyRequest>,
    ) -> Result<Response<wire::ApplyResponse>, Status> {
        Ok(Response::new(self.control.apply(request.into_inner()).await))
    }

    async fn follow(
        &self,
        request: Request<wire::FollowRequest>,
    ) -> Result<Response<wire::FollowResponse>, Status> {
        let request = request.into_inner();
        self.check_caller(request.caller.as_ref())?;
        let answer = self.control.follow(request).map(Response::new);
        answer.ok_or_else(|| Status::failed_precondition("this node was not started with --join"))
    }

    async fn fetch_snapshot(
        &self,
        request: Request<wire::FetchSnapshotRequest>,
    ) -> Result<Response<wire::FetchSnapshotResponse>, Status> {
        self.check_caller(request.get_ref().caller.as_ref())?;
        Ok(Response::new(wire::FetchSnapshotResponse { snapshot: self.control.snapshot() }))
    }

    async fn describe(
        &self,
        _: Request<wire::DescribeRequest>,
    ) -> Result<Response<wire::DescribeResponse>, Status> {
        let view = self.groups.view();
        let state = view.as_ref().and_then(|view| view.my_state());
        let groups = self.groups.all().iter().map(|group| describe(group)).collect();
        Ok(Response::new(wire::DescribeResponse {
            node: self.control.name().to_owned(),
            pod_uid: self.control.pod_uid().to_owned(),
            boot: self.control.boot(),
            version: self.wire_version(),
            ring_hash: view.map_or(0, |view| view.ring_hash()),
            state: state.map_or(0, |state| convert::state_to_wire(state).into()),
            draining: self.control.is_draining(),
            build_version: env!("CARGO_PKG_VERSION").to_owned(),
            groups,
            serves_copies: self.groups.leases().serves_now(),
        }))
    }

    async fn bar(
        &self,
        request: Request<wire::FenceRequest>,
    ) -> Result<Response<wire::FenceResponse>, Status> {
        let nodes = request.get_ref().nodes.clone();
        let wire::FenceResponse { version, remaining } = self.respond(request).await?;
        let remaining_ms = remaining.first().map_or(0, |lease| lease.remaining_ms);
        let remaining = nodes.into_iter().map(|node| wire::RemainingLease { node, remaining_ms });
        Ok(Response::new(wire::FenceResponse { version, remaining: remaining.collect() }))
    }

    async fn peek_many(
        &self,
        request: Request<wire::PeekManyRequest>,
    ) -> Result<Response<wire::PeekManyResponse>, Status> {
        self.respond_with_values(request).await
    }

    async fn fetch_many(
        &self,
        request: Request<wire::FetchManyRequest>,
    ) -> Result<Response<Self::FetchManyStream>, Status> {
        let unsent = Connection::of(request.extensions()).unsent;
        let max_value_bytes = request.get_ref().max_value_bytes;
        let (caller, call) = self.receive(request.into_inner())?;
        let permits = AttachedPermits::default();
        let batch = many::Batch::new(self.clone(), &call, max_value_bytes, unsent);
        Ok(streaming_response(batch.answers(caller, call, permits.clone()), permits))
    }
}

/// A streaming response that carries the permits of its messages.
fn streaming_response<T>(answers: Answers<T>, permits: AttachedPermits) -> Response<Answers<T>> {
    let mut response = Response::new(answers);
    response.extensions_mut().insert(permits);
    response
}

fn describe(group: &Group) -> wire::GroupDescription {
    let sizes = group.sizes();
    wire::GroupDescription {
        name: group.settings().name.to_string(),
        main_entries: sizes.main_entries,
        main_bytes: sizes.main_bytes,
        hot_entries: sizes.hot_entries,
        hot_bytes: sizes.hot_bytes,
    }
}
