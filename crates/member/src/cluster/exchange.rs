//! Serves a peer's multiplexed calls on one stream, and responds to each as soon as it is ready.
//!
//! Calls that need not wait are handled inline, so a purge never queues behind loads. If the peer stops reading
//! responses, no further calls are read (backpressure).

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::future::{AbortHandle, BoxFuture, abortable};
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use groupcache_cluster::answer::Answer;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::concurrent::Concurrent;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{self, FetchOutcome, PeerAnswer, PeerError};
use groupcache_proto::cluster::exchange_request::Call;
use groupcache_proto::cluster::exchange_response::Answer as Reply;
use groupcache_proto::cluster::{self as wire, fetch_response};
use tonic::Status;

use crate::cluster::parked::{ParkedAnswer, ParkedAnswers, Ticket};
use crate::cluster::pending_answer::{PendingAnswer, Progress};
use crate::cluster::permits::{parked_with_permit, with_permit};
use crate::cluster::{Attempt, ClusterServer};
use crate::response_memory::value_bytes;
use crate::wire::fetches::large_notice;
use crate::wire::{
    MAX_MEDIUM_BYTES, MAX_SMALL_BYTES, RequestMessage, StreamMessage, error_status, requested_group,
};
use groupcache_memory::working_memory::{Charge, MULTIPLEXED_CALL_BYTES, Purpose};
use groupcache_ports::connection::Connection;
use groupcache_ports::outgoing::{AttachedPermits, SMALL_BYTES, SendPermit, UnsentResponses};
use groupcache_ports::poll_on_wake::poll_on_wake;

/// Maximum concurrent calls per stream, slightly above a node's own limit per peer. At the limit, reading pauses until
/// a call completes.
const MAX_CONCURRENT_CALLS: usize = 1024;

/// The next event of a call in progress: a response, a fetch that continues, both or neither.
#[derive(Default)]
struct CallEvent {
    answer: Option<(Reply, Option<SendPermit>)>,
    pending: Option<PendingAnswer<FinalReply>>,
    ticket: Option<Ticket>,
}

/// The last reply to a call.
struct FinalReply {
    reply: Reply,
    permit: Option<SendPermit>,
    ticket: Option<Ticket>,
}

impl FinalReply {
    /// Encodes the result of a call, which comes with the permit to send it.
    fn of<M: StreamMessage>(
        server: &ClusterServer,
        answered: Result<(peer::Reply, Option<SendPermit>), PeerError>,
    ) -> Self {
        let (reply, permit) = match answered {
            Ok(answered) => answered,
            Err(error) => return FinalReply::failed(error_status(&error)),
        };
        let reply = match server.message_of::<M>(reply).map(M::wrap_answer) {
            Ok(Reply::Purge(ack)) => Reply::Purge(server.with_boot(ack)),
            reply => reply.unwrap_or_else(failure),
        };
        FinalReply { reply, permit, ticket: None }
    }

    fn failed(status: Status) -> Self {
        FinalReply { reply: failure(status), permit: None, ticket: None }
    }
}

impl From<FinalReply> for CallEvent {
    fn from(FinalReply { reply, permit, ticket }: FinalReply) -> Self {
        CallEvent { answer: Some((reply, permit)), ticket, pending: None }
    }
}

/// A stream of responses. It ends when the caller has stopped sending and all calls are complete, or when it breaks.
pub(crate) struct Exchange {
    /// Each stream has its own reference count, so that the calls of different streams do not contend for one.
    server: Arc<ClusterServer>,
    connection: Connection,
    permits: AttachedPermits,
    /// `None` once the caller sends no more.
    requests: Option<BoxStream<'static, Option<wire::ExchangeRequest>>>,
    in_progress: Concurrent<BoxFuture<'static, (u64, CallEvent)>>,
    /// The memory of those calls. They are not refused, because their callers would load the keys themselves.
    charge: Charge,
    /// Handles for aborting calls that the caller cancels, by call id.
    abort_handles: BTreeMap<u64, AbortHandle>,
    /// `None` once the caller was told that the connection is being closed.
    ending: Option<BoxFuture<'static, ()>>,
}

impl Exchange {
    pub(crate) fn new<E: 'static>(
        server: ClusterServer,
        connection: Connection,
        permits: AttachedPermits,
        requests: impl Stream<Item = Result<wire::ExchangeRequest, E>> + Send + 'static,
    ) -> Self {
        Exchange {
            server: Arc::new(server),
            permits,
            // Nobody is left to report a broken stream's error to.
            requests: Some(requests.map(Result::ok).boxed()),
            in_progress: Concurrent::default(),
            charge: connection.unsent.budget().charge(Purpose::Call),
            abort_handles: BTreeMap::new(),
            ending: Some(Box::pin(poll_on_wake(connection.ending.clone().cancelled_owned()))),
            connection,
        }
    }

    /// Handles a call immediately, or starts it.
    fn start(&mut self, request: wire::ExchangeRequest) -> Option<wire::ExchangeResponse> {
        let id = request.id;
        let reply = match request.call {
            Some(Call::Fetch(fetch)) => return self.fetch(id, fetch),
            Some(Call::FetchCached(fetch)) => self.fetch_cached(fetch),
            Some(Call::Purge(purge)) => return self.answer(id, purge),
            Some(Call::Peek(peek)) => return self.answer(id, peek),
            Some(Call::Store(store)) => return self.answer(id, store),
            Some(Call::Beat(beat)) => return self.answer(id, beat),
            Some(Call::KeyValue(message)) => return self.key_value(id, message),
            Some(Call::Cancel(_)) => {
                if let Some(handle) = self.abort_handles.remove(&id) {
                    handle.abort();
                }
                return None;
            }
            Some(Call::HeartbeatsOnly(_)) => return None,
            Some(Call::Ping(_)) => Ok(Reply::Ping(wire::Ping {})),
            None => Err(Status::unimplemented(
                "the call is missing, or its type is not supported by this release",
            )),
        };
        Some(response(id, reply.unwrap_or_else(failure)))
    }

    fn fetch(&mut self, id: u64, fetch: wire::FetchRequest) -> Option<wire::ExchangeResponse> {
        if let Err(status) = self.server.check_caller(fetch.caller.as_ref()) {
            return Some(response(id, failure(status)));
        }
        // Fast path: most fetches finish here, without a task, a timer or a copy.
        let group = requested_group(fetch.caller.as_ref(), &fetch.group);
        if fetch.mark {
            self.server.groups.mark(group, &fetch.key);
        }
        if let Some(parked) = self.server.parked.collect(fetch.ticket) {
            let answer = self.parked_reply(fetch, parked);
            self.continue_fetch(id, PendingAnswer::begin(Box::pin(answer)));
            return None;
        }
        let max_bytes = if fetch.on_large_stream { MAX_MEDIUM_BYTES } else { MAX_SMALL_BYTES };
        let max_bytes = max_bytes.max(fetch.max_value_bytes as usize);
        let mut attempt = if fetch.on_large_stream { Attempt::Repeated } else { Attempt::First };
        let cached = match attempt {
            Attempt::First => self.server.groups.cached(group, &fetch.key, Origin::Peer),
            Attempt::Repeated => self.server.groups.cached_again(group, &fetch.key, Origin::Peer),
        };
        if let Some(answer) = cached {
            let bytes = answer.entry.value_bytes();
            let version = self.server.groups.version();
            if bytes > max_bytes {
                // The second call will find it in the same way, so it needs no ticket.
                return Some(response(id, Reply::Large(large_notice(bytes, answer.is_hit))));
            }
            let answer = FetchOutcome::Found(answer);
            if let Some(permit) = self.connection.unsent.try_reserve(&fetch.group, bytes) {
                self.permits.add(permit);
                let reply =
                    wire::FetchRequest::new_answer(peer::Reply { version, answer }, self.server.now());
                return Some(response(id, Reply::Fetch(reply)));
            }
            attempt = Attempt::Repeated;
        }
        let answer = self.final_reply(fetch, max_bytes, attempt);
        self.continue_fetch(id, PendingAnswer::begin(Box::pin(answer)));
        None
    }

    /// Answers with the hits among several keys. It must not wait for a permit, because it sends no keepalives.
    fn fetch_cached(&mut self, fetch: wire::FetchCachedRequest) -> Result<Reply, Status> {
        self.server.check_caller(fetch.caller.as_ref())?;
        let now = self.server.now();
        let (head, request) = fetch.into_request(now)?;
        let group = GroupName::received(head.group, head.caller.unwrap_or_default().known_as);
        let mut hits = self.server.groups.answer_fetch_cached(&group, &request);
        let bytes = hits.iter().flatten().map(Answer::bytes).sum();
        match self.connection.unsent.try_reserve(&group, bytes) {
            Some(permit) => self.permits.add(permit),
            None => hits.clear(),
        }
        let reply = peer::Reply { version: self.server.groups.version(), answer: hits };
        Ok(Reply::FetchCached(wire::FetchCachedRequest::new_answer(reply, now)))
    }

    /// Handles a call immediately, or as soon as its response is ready.
    fn answer<M: StreamMessage>(&mut self, id: u64, message: M) -> Option<wire::ExchangeResponse> {
        let mut answer: BoxFuture<'static, (u64, CallEvent)> = Box::pin(
            self.final_reply(message, MAX_SMALL_BYTES, Attempt::First).map(move |reply| (id, reply.into())),
        );
        if let Some((id, event)) = (&mut answer).now_or_never() {
            return self.handle_event(id, event);
        }
        self.in_progress.push(answer);
        None
    }

    /// Like [`Exchange::answer`], but a call that waits ends when its caller cancels it.
    fn key_value(&mut self, id: u64, message: wire::KeyValueRequest) -> Option<wire::ExchangeResponse> {
        // Boxed first, because each wrapper would copy the large future.
        let mut answer = Box::pin(self.final_reply(message, MAX_SMALL_BYTES, Attempt::First));
        if let Some(reply) = (&mut answer).now_or_never() {
            return self.handle_event(id, reply.into());
        }
        self.push_cancellable(id, answer.map(CallEvent::from));
        None
    }

    /// Handles a call. Decodes the message first, so that the future does not hold both forms.
    fn final_reply<M: StreamMessage>(
        &self,
        message: M,
        max_bytes: usize,
        attempt: Attempt,
    ) -> impl Future<Output = FinalReply> + use<M> {
        let server = Arc::clone(&self.server);
        let unsent = self.connection.unsent.clone();
        let received = server.receive(message);
        async move {
            let (caller, call) = match &received {
                Ok(received) => received,
                Err(status) => return FinalReply::failed(status.clone()),
            };
            let again = || server.answer(caller, call.clone(), usize::MAX, Attempt::Repeated);
            let answered = match server.answer(caller, call.clone(), usize::MAX, attempt).await {
                Ok(reply) if value_bytes(&reply) > max_bytes => {
                    return large_reply(&server.parked, &unsent, &call.group, reply);
                }
                // Most replies are small, and need no allocation for the wait below.
                Ok(reply) if value_bytes(&reply) < SMALL_BYTES => Ok((reply, None)),
                Ok(reply) => {
                    Box::pin(with_permit(&unsent, call, reply, || server.fetch_again(call), again)).await
                }
                Err(error) => Err(error),
            };
            FinalReply::of::<M>(&server, answered)
        }
    }

    /// Answers a fetch with the reply that an earlier one has left for it.
    fn parked_reply(
        &self,
        fetch: wire::FetchRequest,
        parked: ParkedAnswer,
    ) -> impl Future<Output = FinalReply> + use<> {
        let server = Arc::clone(&self.server);
        let unsent = self.connection.unsent.clone();
        async move {
            match server.receive(fetch) {
                Ok((_, call)) => FinalReply::of::<wire::FetchRequest>(
                    &server,
                    parked_with_permit(&unsent, &call, parked).await,
                ),
                Err(status) => FinalReply::failed(status),
            }
        }
    }

    /// Starts a fetch, or continues it after a keepalive.
    fn continue_fetch(&mut self, id: u64, fetching: PendingAnswer<FinalReply>) {
        let server = Arc::clone(&self.server);
        self.push_cancellable(id, async move {
            match fetching.next().await {
                Progress::Answer(reply) => reply.into(),
                Progress::Keepalive(fetching) => {
                    let outcome = Some(fetch_response::Outcome::Pending(wire::Pending {}));
                    let keepalive =
                        wire::FetchResponse { version: server.wire_version(), outcome, ..Default::default() };
                    CallEvent {
                        answer: Some((Reply::Fetch(keepalive), None)),
                        pending: Some(fetching),
                        ticket: None,
                    }
                }
            }
        });
    }

    /// Waits for the next event of a call. A call that is cancelled has no response.
    fn push_cancellable(&mut self, id: u64, event: impl Future<Output = CallEvent> + Send + 'static) {
        let (event, handle) = abortable(event);
        self.abort_handles.insert(id, handle);
        self.in_progress.push(Box::pin(event.map(move |event| (id, event.unwrap_or_default()))));
    }

    /// Handles the next step of a call, and returns the response if there is one.
    fn handle_event(&mut self, id: u64, event: CallEvent) -> Option<wire::ExchangeResponse> {
        match event.pending {
            Some(fetching) => self.continue_fetch(id, fetching),
            None => drop(self.abort_handles.remove(&id)),
        }
        if let Some(ticket) = event.ticket {
            self.in_progress.push(Box::pin(ticket.expire().map(move |()| (id, CallEvent::default()))));
        }
        let (reply, permit) = event.answer?;
        self.permits.add(permit);
        Some(response(id, reply))
    }

    fn next_request(&mut self, cx: &mut Context<'_>) -> Poll<Option<wire::ExchangeRequest>> {
        self.charge.resize(self.in_progress.len() * MULTIPLEXED_CALL_BYTES);
        let Some(requests) = &mut self.requests else { return Poll::Ready(None) };
        if self.in_progress.len() >= MAX_CONCURRENT_CALLS {
            // The next response wakes this task.
            return Poll::Pending;
        }
        let request = ready!(requests.poll_next_unpin(cx)).flatten();
        if request.is_none() {
            self.requests = None;
        }
        Poll::Ready(request)
    }
}

impl Stream for Exchange {
    type Item = wire::ExchangeResponse;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.ending.as_mut().is_some_and(|ending| ending.as_mut().poll(cx).is_ready()) {
            this.ending = None;
            return Poll::Ready(Some(response(0, Reply::Closing(wire::Closing {}))));
        }
        loop {
            if let Poll::Ready(Some((id, event))) = this.in_progress.poll_next_unpin(cx) {
                match this.handle_event(id, event) {
                    Some(answer) => return Poll::Ready(Some(answer)),
                    None => continue,
                }
            }
            match this.next_request(cx) {
                Poll::Ready(Some(request)) => {
                    if let Some(answer) = this.start(request) {
                        return Poll::Ready(Some(answer));
                    }
                }
                Poll::Ready(None) if this.in_progress.is_empty() => return Poll::Ready(None),
                Poll::Ready(None) | Poll::Pending => return Poll::Pending,
            }
        }
    }
}

/// Replaces a large response, which would block the stream, with a notice. The caller then makes a separate call,
/// which is served from the main cache, or by ticket if the value is not cached.
fn large_reply(
    parked: &ParkedAnswers,
    unsent: &UnsentResponses,
    group: &str,
    reply: peer::Reply,
) -> FinalReply {
    let bytes = value_bytes(&reply);
    let is_cached = !matches!(&reply.answer, PeerAnswer::Fetch(FetchOutcome::Found(answer)) if !answer.keep);
    let hit = matches!(&reply.answer, PeerAnswer::Fetch(FetchOutcome::Found(answer)) if answer.is_hit);
    let mut notice = large_notice(bytes, hit);
    let mut ticket = None;
    if !is_cached {
        ticket = parked.park(reply, unsent.buffer_reservation(group, bytes));
        notice.ticket = ticket.as_ref().map_or(0, Ticket::number);
    }
    FinalReply { reply: Reply::Large(notice), permit: None, ticket }
}

#[allow(clippy::needless_pass_by_value, reason = "it ends a Result")]
fn failure(status: Status) -> Reply {
    Reply::Failure(wire::CallFailure { code: status.code().into(), message: status.message().to_owned() })
}

pub(super) fn response(id: u64, reply: Reply) -> wire::ExchangeResponse {
    wire::ExchangeResponse { id, answer: Some(reply) }
}
