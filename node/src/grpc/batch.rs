//! Serves `Batch` streams, whose messages each carry many Gets. Hits are answered immediately and together, other calls
//! as they complete.
//!
//! A hit needs no task, timer or lock of its own, and each group is looked up once per message. For backpressure, no
//! further calls are read while the client is not reading responses.

use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::vec;

use bytes::Bytes;
use futures::future::{AbortHandle, BoxFuture, abortable};
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, Stream, StreamExt};
use groupcache_group::group::{Group, Origin};
use groupcache_member::cluster::MAX_KEYS;
use groupcache_ports::connection::Connection;
use groupcache_ports::connection_budget::{Charge, Purpose};
use groupcache_ports::deadlines;
use groupcache_ports::outgoing::{AttachedPermits, SMALL_BYTES, SendPermit};
use groupcache_proto::cache::batch_answer::Answer;
use groupcache_proto::cache::batch_call::Wanted;
use groupcache_proto::cache::{self as wire, key_result};
use groupcache_proto::packed::Packer;
use tokio::time::Instant;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::{Status, Streaming};

use crate::calls::CallError;
use crate::calls::incoming::{BudgetExhausted, Reservation};
use crate::calls::responses::{failure, get_response, key_result as result_of, response_metadata, status};
use crate::grpc::batch::answer_parts::{AnswerParts, PART_BYTES};
use crate::grpc::stream::StreamContext;

mod answer_parts;
mod owners;

/// Maximum number of calls per stream that are in progress or waiting to be sent, as for `Stream`. Reading resumes when
/// one of them has been answered.
const MAX_CONCURRENT_CALLS: usize = 256;

/// A message is sent once the values of its small answers have this size.
const MESSAGE_BYTES: usize = 64 << 10;

/// A finished call and the size of its keys. `answer` is `None` if the client cancelled it.
struct FinishedCall {
    id: u64,
    key_bytes: usize,
    answer: Option<AnswerParts>,
}

/// The remaining calls for one group of a message.
struct CurrentGroup {
    name: Arc<str>,
    group: Result<Arc<Group>, CallError>,
    calls: vec::IntoIter<wire::BatchCall>,
}

/// The response stream. It ends when the client has closed its side and all calls are answered, or on an error.
pub(crate) struct Batch {
    context: StreamContext,
    connection: Connection,
    permits: AttachedPermits,
    /// `None` once the client sends no more.
    requests: Option<Streaming<wire::BatchRequest>>,
    /// Why a message was rejected. It ends the stream once the earlier calls are answered.
    request_error: Option<Status>,
    /// The groups of the last message that are not handled yet.
    groups: vec::IntoIter<wire::GroupCalls>,
    current_group: Option<CurrentGroup>,
    in_progress: FuturesUnordered<BoxFuture<'static, FinishedCall>>,
    abort_handles: HashMap<u64, AbortHandle>,
    /// Memory for the keys of all calls in progress.
    reservation: Reservation,
    key_bytes: usize,
    /// The memory of the calls that are in progress or waiting to be sent.
    charge: Charge,
    /// The memory of the decoded message, until all of its calls are handled.
    request_charge: Charge,
    /// Answers that are sent one after the other, large ones in parts.
    to_send: VecDeque<AnswerParts>,
    owners: BoxStream<'static, wire::Owners>,
    /// `None` once the client was told that the connection is being closed.
    ending: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
}

/// The next message to the client.
#[derive(Default)]
struct Message {
    response: wire::BatchResponse,
    bytes: usize,
}

impl Message {
    fn add(&mut self, id: u64, bytes: usize, answer: Answer) {
        self.bytes += bytes;
        self.response.answers.push(wire::BatchAnswer { id, answer: Some(answer) });
    }

    fn is_full(&self) -> bool {
        self.bytes >= MESSAGE_BYTES
    }

    fn is_empty(&self) -> bool {
        self.response.answers.is_empty() && self.response.owners.is_none() && !self.response.closing
    }
}

impl Batch {
    pub(crate) fn new(
        context: StreamContext,
        connection: Connection,
        permits: AttachedPermits,
        requests: Streaming<wire::BatchRequest>,
    ) -> Self {
        Batch {
            permits,
            requests: Some(requests),
            request_error: None,
            groups: Vec::new().into_iter(),
            current_group: None,
            in_progress: FuturesUnordered::new(),
            abort_handles: HashMap::new(),
            reservation: context.calls.incoming().reservation(),
            key_bytes: 0,
            charge: connection.unsent.budget().charge(Purpose::Call),
            request_charge: connection.unsent.budget().charge(Purpose::Call),
            to_send: VecDeque::new(),
            owners: owners::follow(context.calls.groups()),
            ending: Some(Box::pin(connection.ending.clone().cancelled_owned())),
            context,
            connection,
        }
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

    /// Handles received calls until the message is full or the call limit is reached. True if a call was started.
    fn handle_calls(&mut self, message: &mut Message, cx: &mut Context<'_>) -> bool {
        let before = self.in_progress.len();
        let now = self.context.calls.now();
        while !message.is_full() && self.admits_call() {
            let Some(current) = &mut self.current_group else {
                if self.next_group(cx) { continue } else { break }
            };
            let Some(call) = current.calls.next() else {
                self.current_group = None;
                continue;
            };
            self.answer(call, now, message);
        }
        self.in_progress.len() > before
    }

    fn admits_call(&mut self) -> bool {
        let calls = self.in_progress.len() + self.to_send.len();
        self.charge.admits_after(calls) && calls < MAX_CONCURRENT_CALLS
    }

    /// Continues with the next group of the message, or with the next message. False if none has arrived.
    fn next_group(&mut self, cx: &mut Context<'_>) -> bool {
        if let Some(wire::GroupCalls { group, calls }) = self.groups.next() {
            let readable = self.context.calls.of(self.context.caller).readable(&group);
            self.current_group =
                Some(CurrentGroup { name: group.into(), group: readable, calls: calls.into_iter() });
            return true;
        }
        self.request_charge.resize(0);
        let Some(requests) = &mut self.requests else { return false };
        match requests.poll_next_unpin(cx) {
            Poll::Ready(Some(Ok(request))) => {
                let bytes = decoded_bytes(&request);
                // The charge for the stream itself covers a small message.
                if bytes >= SMALL_BYTES && !self.request_charge.try_resize(bytes) {
                    self.request_error = Some(status(&BudgetExhausted.into()));
                    self.requests = None;
                    return false;
                }
                for id in request.withdrawn {
                    if let Some(handle) = self.abort_handles.remove(&id) {
                        handle.abort();
                    }
                    self.to_send.retain(|answer| answer.id != id);
                }
                self.groups = request.groups.into_iter();
                true
            }
            Poll::Ready(end) => {
                self.request_error = end.and_then(Result::err);
                self.requests = None;
                false
            }
            Poll::Pending => false,
        }
    }

    /// Answers a call from the cache, or starts it.
    fn answer(&mut self, call: wire::BatchCall, now: Instant, message: &mut Message) {
        let Some(CurrentGroup { name, group, .. }) = &self.current_group else { return };
        let id = call.id;
        let timeout = Duration::from_millis(call.deadline_ms);
        let group = match group {
            Ok(group) => group,
            Err(error) => return message.add(id, 0, Answer::Failure(failure(error))),
        };
        match call.wanted {
            Some(Wanted::Key(key)) => {
                if let Some(answer) = group.serve_cached(&key, Origin::Client) {
                    let bytes = answer.bytes();
                    let response = get_response(&answer, now);
                    if bytes < SMALL_BYTES {
                        return message.add(id, bytes, Answer::Get(response));
                    }
                    if let Some(permit) = self.connection.unsent.try_reserve(name, bytes) {
                        return self.to_send.push_back(AnswerParts::get(id, response_of(response), permit));
                    }
                }
                self.start(id, timeout, Arc::clone(name), vec![Bytes::copy_from_slice(&key)], true);
            }
            Some(Wanted::Keys(wire::Keys { keys, .. })) if keys.is_empty() => {
                message.add(id, 0, Answer::GetMany(wire::GetManyResponse::default()));
            }
            Some(Wanted::Keys(wire::Keys { keys, packed })) => {
                let name = Arc::clone(name);
                let cached = CachedAnswers::of(group, &keys, packed, now);
                let mut rest = &keys[..];
                if cached.len() > 0
                    && let Some(permit) = self.connection.unsent.try_reserve(&name, cached.bytes)
                {
                    rest = &keys[cached.len()..];
                    self.to_send.push_back(cached.into_parts(id, permit));
                }
                if !rest.is_empty() {
                    let rest = rest.iter().map(|key| Bytes::copy_from_slice(key)).collect();
                    self.start(id, timeout, name, rest, false);
                }
            }
            None => {
                let reason = "the call is empty, or of a kind this release does not support";
                message.add(id, 0, Answer::Failure(failure(&CallError::Invalid(reason.to_owned()))));
            }
        }
    }

    /// Starts a call. Its keys are copied, because slices would keep the whole message in memory.
    fn start(&mut self, id: u64, timeout: Duration, group: Arc<str>, mut keys: Vec<Bytes>, single: bool) {
        let deadline = deadlines::deadline((!timeout.is_zero()).then_some(timeout));
        let context = self.context.clone();
        let unsent = self.connection.unsent.clone();
        let key_bytes: usize = keys.iter().map(Bytes::len).sum();
        self.key_bytes += key_bytes;
        let refused = self.reservation.grow_to(self.key_bytes as u64).err();
        let answer = async move {
            let calls = context.calls.of(context.caller);
            let failed = |error| {
                let result = result_of(Err(error), context.calls.now());
                // A GetMany failure follows the cached results and applies to all remaining keys.
                if single { AnswerParts::get(id, result, None) } else { AnswerParts::rest_failed(id, result) }
            };
            if let Some(exhausted) = refused {
                return failed(exhausted.into());
            }
            if single {
                let result = calls.get(&group, keys.pop().unwrap_or_default(), deadline, &unsent).await;
                return match result {
                    Ok((answer, permit)) => {
                        AnswerParts::get(id, result_of(Ok(answer), context.calls.now()), permit)
                    }
                    Err(error) => failed(error),
                };
            }
            match calls.get_many(&group, keys, deadline, &unsent).await {
                Ok((results, permit)) => {
                    let now = context.calls.now();
                    let results = results.into_iter().map(|result| result_of(result, now)).collect();
                    AnswerParts::get_many(id, None, results, permit)
                }
                Err(error) => failed(error),
            }
        };
        let (answer, handle) = abortable(answer);
        self.abort_handles.insert(id, handle);
        self.in_progress.push(Box::pin(answer.map(move |answer| FinishedCall {
            id,
            key_bytes,
            answer: answer.ok(),
        })));
    }

    /// Takes the answers of calls that have ended. True if there were any.
    fn take_finished(&mut self, message: &mut Message, cx: &mut Context<'_>) -> bool {
        let before = self.in_progress.len();
        while !message.is_full()
            && let Poll::Ready(Some(FinishedCall { id, key_bytes, answer })) =
                self.in_progress.poll_next_unpin(cx)
        {
            self.key_bytes -= key_bytes;
            if self.key_bytes == 0 {
                self.reservation.release();
            }
            let Some(mut answer) = answer else { continue };
            self.abort_handles.remove(&id);
            if answer.may_overtake {
                message.bytes += answer.bytes;
                message.response.answers.extend(answer.next());
            } else {
                self.to_send.push_back(answer);
            }
        }
        self.in_progress.len() < before
    }

    /// Adds the next parts of the answers that are sent one after the other.
    fn add_parts(&mut self, message: &mut Message) {
        let mut bytes = 0;
        while bytes < PART_BYTES
            && let Some(first) = self.to_send.front_mut()
        {
            let before = first.bytes;
            self.permits.add(first.permit.take());
            message.response.answers.extend(first.next());
            bytes += before - first.bytes;
            if first.is_over() {
                self.to_send.pop_front();
            }
        }
    }
}

/// The cached answers for the first keys of a GetMany. Small ones are packed if the client supports that.
#[derive(Default)]
struct CachedAnswers {
    packed: Packer,
    results: Vec<wire::KeyResult>,
    /// The size of all values.
    bytes: usize,
}

impl CachedAnswers {
    fn of(group: &Group, keys: &[Bytes], packs: bool, now: Instant) -> Self {
        let mut cached = CachedAnswers::default();
        if keys.len() > MAX_KEYS {
            // The call is rejected later, with the right error.
            return cached;
        }
        if packs {
            cached.packed = Packer::with_capacity(keys.len());
        } else {
            cached.results.reserve_exact(keys.len());
        }
        group.serve_cached_first(keys, Origin::Client, |answer| {
            let bytes = answer.bytes();
            cached.bytes += bytes;
            let is_plain = bytes < SMALL_BYTES && answer.metadata.http_status().is_none();
            if packs && is_plain && cached.results.is_empty() {
                cached.packed.add(answer.entry.value(), &response_metadata(&answer, now));
            } else {
                cached.results.push(response_of(get_response(&answer, now)));
            }
            cached.bytes < MESSAGE_BYTES
        });
        cached
    }

    fn len(&self) -> usize {
        self.packed.len() + self.results.len()
    }

    fn into_parts(self, id: u64, permit: Option<SendPermit>) -> AnswerParts {
        let packed = (!self.packed.is_empty()).then(|| self.packed.pack());
        AnswerParts::get_many(id, packed, self.results, permit)
    }
}

/// The memory of a message.
fn decoded_bytes(request: &wire::BatchRequest) -> usize {
    let key_bytes = |call: &wire::BatchCall| match &call.wanted {
        Some(Wanted::Key(key)) => key.len(),
        Some(Wanted::Keys(many)) => many.keys.iter().map(|key| size_of::<Bytes>() + key.len()).sum(),
        None => 0,
    };
    let calls = request.groups.iter().flat_map(|group| &group.calls);
    size_of_val(&request.groups[..]) + calls.map(|call| size_of_val(call) + key_bytes(call)).sum::<usize>()
}

fn response_of(response: wire::GetResponse) -> wire::KeyResult {
    wire::KeyResult { result: Some(key_result::Result::Response(response)) }
}

impl Stream for Batch {
    type Item = Result<wire::BatchResponse, Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        let mut message = Message::default();
        this.add_notices(&mut message, cx);
        // The rest of a message may have waited for a slow client, whose token can be revoked meanwhile.
        if let Some(current) = &mut this.current_group {
            current.group = this.context.calls.of(this.context.caller).readable(&current.name);
        }
        loop {
            // New calls must be polled, and calls that have ended make space for others.
            let started = this.handle_calls(&mut message, cx);
            let finished = this.take_finished(&mut message, cx);
            if message.is_full() || !(started || finished) {
                break;
            }
        }
        this.add_parts(&mut message);
        if !message.is_empty() {
            return Poll::Ready(Some(Ok(message.response)));
        }
        let over = this.requests.is_none() && this.in_progress.is_empty();
        if over { Poll::Ready(this.request_error.take().map(Err)) } else { Poll::Pending }
    }
}
