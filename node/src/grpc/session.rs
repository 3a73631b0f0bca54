//! Serves `Session` and `Batch` streams, whose messages each carry many Gets. Hits are answered immediately and
//! together, other calls as they complete.
//!
//! A hit needs no task, timer or lock of its own, and each group is looked up once per message. For backpressure, no
//! further calls are read while the client is not reading responses.

use std::collections::{HashSet, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::vec;

use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use groupcache_group::group::{Origin, Served};
use groupcache_ports::connection::Connection;
use groupcache_ports::connection_budget::{Charge, Purpose};
use groupcache_ports::deadlines;
use groupcache_ports::outgoing::{AttachedPermits, SMALL_BYTES};
use groupcache_proto::cache as wire;
use groupcache_proto::cache::batch_answer::Answer;
use groupcache_proto::cache::batch_call::Wanted;
use tokio::time::Instant;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::Status;

use crate::calls::incoming::BudgetExhausted;
use crate::calls::responses::{get_response, status};
use crate::calls::{CallError, Calls};
use crate::grpc::framing;
use crate::grpc::lending::StreamLease;
use crate::grpc::session::answer_parts::{AnswerParts, PART_BYTES, failure_bytes};
use crate::grpc::session::backlog::Backlog;
use crate::grpc::session::cached::{CachedAnswers, response_of};
use crate::grpc::session::call::{CallOptions, MissingKeys, SlowCall};
use crate::grpc::session::getters::Getters;
use crate::grpc::session::message::{Message, split_off_loads};
use crate::grpc::session::request::{CurrentCalls, decoded_bytes};
use crate::grpc::stream::StreamContext;

mod answer_parts;
mod backlog;
mod cached;
mod call;
mod getters;
mod message;
mod owners;
mod request;

pub(crate) use backlog::Protocol;

/// The largest message of a client. Values come in parts, and all keys are decoded before the first one is looked up.
pub(crate) const MAX_MESSAGE_BYTES: usize = 256 << 10;

/// Maximum number of answers that wait to be sent. Reading resumes when one of them has been sent.
const MAX_UNSENT_ANSWERS: usize = 256;

/// The capacity for such answers that an idle stream keeps.
const IDLE_CAPACITY: usize = 4;

type Requests = BoxStream<'static, Result<wire::SessionRequest, Status>>;

/// Answers a call of `SessionService.Session`.
pub(crate) async fn serve(State(calls): State<Calls>, request: Request) -> Response {
    let connection = Connection::of(request.extensions());
    let context = StreamContext { calls, caller: request.extensions().get().copied() };
    let permits = AttachedPermits::default();
    let requests = framing::read(request.into_body(), MAX_MESSAGE_BYTES).boxed();
    let mut response =
        framing::respond(Session::new(Protocol::Session, context, connection, permits.clone(), requests));
    response.extensions_mut().insert(permits);
    response
}

/// The response stream. It ends when the client has closed its side and all calls are answered, or on an error.
pub(crate) struct Session {
    context: StreamContext,
    connection: Connection,
    permits: AttachedPermits,
    /// `None` once the client sends no more.
    requests: Option<Requests>,
    /// Why a message was rejected. It ends the stream once the earlier calls are answered.
    request_error: Option<Status>,
    /// The groups of the last message that are not handled yet.
    groups: vec::IntoIter<wire::SessionCalls>,
    current: Option<CurrentCalls>,
    /// The memory of the decoded message, until all of its calls are handled.
    request_charge: Charge,
    getters: Getters,
    backlog: Backlog,
    /// The calls whose callers have left, until their attempts have passed to other callers.
    abandoned: HashSet<u64>,
    /// `None` until the client asks for a lease.
    lease: Option<StreamLease>,
    /// Answers that are sent one after the other, large ones in parts.
    to_send: VecDeque<AnswerParts>,
    to_send_charge: Charge,
    /// The rest of a response whose first loads were sent ahead.
    delayed: Option<wire::SessionResponse>,
    owners: BoxStream<'static, wire::Owners>,
    /// `None` once the client was told that the connection is being closed.
    ending: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
}

impl Session {
    pub(crate) fn new(
        protocol: Protocol,
        context: StreamContext,
        connection: Connection,
        permits: AttachedPermits,
        requests: Requests,
    ) -> Self {
        Session {
            permits,
            requests: Some(requests),
            request_error: None,
            groups: vec::IntoIter::default(),
            current: None,
            request_charge: connection.unsent.budget().charge(Purpose::Call),
            getters: Getters::default(),
            backlog: Backlog::new(protocol, context.clone(), connection.unsent.clone()),
            abandoned: HashSet::new(),
            lease: None,
            to_send: VecDeque::new(),
            to_send_charge: connection.unsent.budget().charge(Purpose::Call),
            delayed: None,
            owners: owners::follow(&context.calls),
            ending: Some(Box::pin(connection.ending.clone().cancelled_owned())),
            context,
            connection,
        }
    }

    /// All that is ready to be sent.
    fn next_response(&mut self, cx: &mut Context<'_>) -> Option<wire::SessionResponse> {
        let mut message = Message::default();
        self.add_notices(&mut message, cx);
        if let Some(current) = &mut self.current {
            current.reauthorize(&self.context);
        }
        // Before the new calls, so that hits that fill every message cannot starve the misses.
        self.take_finished(&mut message, cx);
        loop {
            self.handle_calls(&mut message, cx);
            // This also polls the new calls. Those that have ended make space for others.
            if !self.take_finished(&mut message, cx) {
                break;
            }
        }
        self.add_parts(&mut message);
        if !self.abandoned.is_empty() {
            self.getters.attempts.cancel_calls(&std::mem::take(&mut self.abandoned));
        }
        // These come last, so that no answer overtakes its call's loads and loans.
        self.getters.add_events(&mut message.response, cx);
        message.response.lease = self.lease.as_ref().and_then(|lease| lease.poll_response(cx));
        (!message.is_empty()).then_some(message.response)
    }

    /// Adds notifications for the client: the key owners, and whether the connection is closing.
    fn add_notices(&mut self, message: &mut Message, cx: &mut Context<'_>) {
        while let Poll::Ready(Some(owners)) = self.owners.poll_next_unpin(cx) {
            if self.context.calls.access().verify(self.context.caller.as_ref()).is_ok() {
                message.response.owners = Some(owners);
            }
        }
        if self.ending.as_mut().is_some_and(|ending| ending.as_mut().poll(cx).is_ready()) {
            self.ending = None;
            message.response.closing = true;
        }
    }

    /// Handles received calls until the message is full or a limit is reached.
    fn handle_calls(&mut self, message: &mut Message, cx: &mut Context<'_>) {
        let now = self.context.calls.now();
        while !message.is_full() && self.may_answer() {
            let Some(mut current) = self.current.take() else {
                if self.next_group(cx) { continue } else { break }
            };
            while !message.is_full()
                && self.may_answer()
                && let Some(call) = current.calls.next()
            {
                match &current.options {
                    Ok(options) => self.answer(options, call, now, message),
                    Err(error) => message.add_failure(call.id, error),
                }
            }
            self.current = Some(current).filter(|current| current.calls.len() > 0);
        }
        if self.has_room_to_send() {
            self.backlog.start_queued();
        }
    }

    fn may_answer(&mut self) -> bool {
        self.has_room_to_send() && !self.backlog.blocks_reading()
    }

    fn has_room_to_send(&mut self) -> bool {
        self.to_send_charge.admits_after(self.to_send.len()) && self.to_send.len() < MAX_UNSENT_ANSWERS
    }

    /// Continues with the next group of the message, or with the next message. False if none has arrived.
    fn next_group(&mut self, cx: &mut Context<'_>) -> bool {
        if let Some(calls) = self.groups.next() {
            self.current = Some(CurrentCalls::new(&self.context, self.lease.as_ref(), calls));
            return true;
        }
        self.groups = vec::IntoIter::default();
        self.request_charge.resize(0);
        let Some(requests) = &mut self.requests else { return false };
        match requests.poll_next_unpin(cx) {
            Poll::Ready(Some(Ok(request))) => self.receive(request),
            Poll::Ready(end) => self.stop_reading(end.and_then(Result::err)),
            Poll::Pending => return false,
        }
        true
    }

    /// Handles all of a message except its calls, which follow one by one.
    fn receive(&mut self, request: wire::SessionRequest) {
        let wire::SessionRequest { groups, canceled, results, lease } = request;
        if let Some(request) = lease {
            self.lease.get_or_insert_with(|| StreamLease::new(&self.context)).receive(request);
        }
        for result in results {
            self.getters.receive(&self.context, result);
        }
        if !canceled.is_empty() {
            canceled.iter().for_each(|id| self.backlog.cancel(*id));
            let canceled = HashSet::from_iter(canceled);
            self.to_send.retain(|answer| !canceled.contains(&answer.id));
            self.getters.attempts.cancel_calls(&canceled);
        }
        let bytes = decoded_bytes(&groups);
        // The charge for the stream itself covers a small message.
        if bytes >= SMALL_BYTES && !self.request_charge.try_resize(bytes) {
            return self.stop_reading(Some(status(&BudgetExhausted.into())));
        }
        self.groups = groups.into_iter();
    }

    fn stop_reading(&mut self, error: Option<Status>) {
        self.request_error = error;
        self.requests = None;
        self.getters.close();
    }

    /// Answers a call from the cache, or adds it to the backlog.
    fn answer(
        &mut self,
        options: &Arc<CallOptions>,
        call: wire::BatchCall,
        now: Instant,
        message: &mut Message,
    ) {
        let id = call.id;
        let missing = match call.wanted {
            Some(Wanted::Key(key)) => self.answer_get(options, id, &key, now, message),
            Some(Wanted::Keys(many)) if many.keys.is_empty() => {
                return message.add(id, 0, Answer::GetMany(wire::GetManyResponse::default()));
            }
            Some(Wanted::Keys(many)) => self.answer_get_many(options, id, &many, now),
            None => {
                let reason = "the call is empty, or of a kind this release does not support";
                return message.add_failure(id, &CallError::Invalid(reason.to_owned()));
            }
        };
        let Some(missing) = missing else { return };
        let deadline =
            deadlines::deadline((call.deadline_ms > 0).then(|| Duration::from_millis(call.deadline_ms)));
        let getter = || self.getters.attempts.getter(id, Arc::clone(&options.group.settings().name));
        let getter = options.loader.is_some().then(getter);
        let call = SlowCall { id, deadline, options: Arc::clone(options), getter, missing };
        if let Some(rejection) = self.backlog.add(call) {
            self.send(rejection, message);
        }
    }

    /// Answers a Get if it is a hit, and there is memory to send it.
    fn answer_get(
        &mut self,
        options: &CallOptions,
        id: u64,
        key: &[u8],
        now: Instant,
        message: &mut Message,
    ) -> Option<MissingKeys> {
        let missing = || Some(MissingKeys::Get(Bytes::copy_from_slice(key)));
        let Some(answer) = options.group.serve_cached(key, Origin::Client) else { return missing() };
        let bytes = answer.bytes();
        let response = get_response(&answer, now);
        if bytes < SMALL_BYTES {
            message.add(id, bytes, Answer::Get(response));
        } else {
            let Some(permit) = self.connection.unsent.try_reserve(&options.name, bytes) else {
                return missing();
            };
            self.to_send.push_back(AnswerParts::get(id, response_of(response), permit));
        }
        options.lend(key, &answer, id, 0);
        None
    }

    /// Answers the leading hits of a GetMany, if there is memory to send them.
    fn answer_get_many(
        &mut self,
        options: &CallOptions,
        id: u64,
        many: &wire::Keys,
        now: Instant,
    ) -> Option<MissingKeys> {
        // They are lent only once it is certain that these answers are the ones that are sent.
        let mut to_lend = Vec::new();
        let see = |answer: Served| to_lend.extend(options.lease.is_some().then_some(answer));
        let cached = CachedAnswers::of(&options.group, &many.keys, many.packed, now, see);
        let mut answered = 0;
        if cached.len() > 0
            && let Some(permit) = self.connection.unsent.try_reserve(&options.name, cached.bytes)
        {
            answered = cached.len();
            self.to_send.push_back(cached.into_parts(id, permit));
            for (index, (key, answer)) in many.keys.iter().zip(&to_lend).enumerate() {
                options.lend(key, answer, id, index);
            }
        }
        let keys: Vec<_> = many.keys[answered..].iter().map(|key| Bytes::copy_from_slice(key)).collect();
        (!keys.is_empty()).then_some(MissingKeys::GetMany { answered, keys })
    }

    /// Takes the answers of calls that have ended. True if there were any.
    fn take_finished(&mut self, message: &mut Message, cx: &mut Context<'_>) -> bool {
        let mut any = false;
        while !message.is_full()
            && let Some(call) = self.backlog.take_finished(cx)
        {
            any = true;
            self.abandoned.extend(call.is_abandoned.then_some(call.id));
            if let Some(answer) = call.answer {
                self.send(answer, message);
            }
        }
        any
    }

    fn send(&mut self, mut answer: AnswerParts, message: &mut Message) {
        let bytes = answer.bytes;
        if !answer.may_overtake {
            self.to_send.push_back(answer);
        } else if let Some(whole) = answer.next().and_then(|whole| whole.answer) {
            message.add(answer.id, bytes, whole);
        }
    }

    /// Adds the next parts of the answers that are sent one after the other.
    fn add_parts(&mut self, message: &mut Message) {
        let mut bytes = 0;
        while bytes < PART_BYTES
            && let Some(first) = self.to_send.front_mut()
        {
            let before = first.bytes;
            self.permits.add(first.permit.take());
            let part = first.next();
            bytes += before - first.bytes + part.as_ref().map_or(0, failure_bytes);
            message.response.answers.extend(part);
            if first.is_over() {
                self.to_send.pop_front();
            }
        }
    }
}

impl Stream for Session {
    type Item = Result<wire::SessionResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(mut response) = self.delayed.take().or_else(|| self.next_response(cx)) {
            if let Some(first_loads) = split_off_loads(&mut response) {
                self.delayed = Some(std::mem::replace(&mut response, first_loads));
            }
            return Poll::Ready(Some(Ok(response)));
        }
        if self.requests.is_none() && self.backlog.is_empty() {
            return Poll::Ready(self.request_error.take().map(Err));
        }
        self.to_send.shrink_to(IDLE_CAPACITY);
        Poll::Pending
    }
}
