//! Tracks the queued and in-flight calls to one node.

use std::collections::{HashMap, HashSet, VecDeque};

use ahash::RandomState;
use bytes::{Bytes, BytesMut};
use groupcache_proto::cache::batch_answer::Answer;
use groupcache_proto::cache::batch_call::Wanted;
use groupcache_proto::cache::get_response::Outcome;
use groupcache_proto::cache::{self as wire, key_result};
use tokio::sync::oneshot;

use crate::error::Failure;

/// The maximum number of in-flight calls that a node accepts per stream. Further calls are queued.
const MAX_IN_FLIGHT: usize = 256;

/// The maximum number of streams with in-flight calls. A node accepts 128 concurrent HTTP/2 streams per connection; the
/// rest are left for Sets, Removes and Fills.
const MAX_STREAMS: usize = 32;

/// The total key size at which a message is full: a quarter of the largest message that a node accepts. A call with
/// larger keys is sent as a unary call.
pub(super) const MESSAGE_BYTES: usize = 64 << 10;

/// How many groups at the tail of the queue are searched for a new call's group. If calls alternate between more groups
/// than this, a message repeats their names.
const GROUPS_SEARCHED: usize = 4;

/// Withdrawn calls are removed from the queue once there are this many.
const SWEEP_THRESHOLD: usize = 256;

/// A node's response to a call.
#[derive(Debug)]
pub(crate) enum CallAnswer {
    /// The result for a single key.
    Get(wire::GetResponse),
    /// One result per key.
    GetMany(Vec<wire::KeyResult>),
    /// The entire call failed on the node.
    Failed(wire::Failure),
}

/// Why a call received no response.
#[derive(Debug)]
pub(crate) enum CallError {
    /// No stream can take the call; fall back to a unary call.
    NoStream,
    /// The call failed in transit.
    Failed(Failure),
}

type CallResult = std::result::Result<CallAnswer, CallError>;

#[derive(Debug)]
struct PendingCall {
    caller: oneshot::Sender<CallResult>,
    /// The stream on which the call was sent, or `None` while it is queued.
    sent_on: Option<u64>,
    /// The number of keys.
    keys: usize,
    /// The chunks received so far, if the response is chunked.
    partial: Option<Box<PartialAnswer>>,
}

#[derive(Debug, Default)]
struct PartialAnswer {
    results: Vec<wire::KeyResult>,
    /// The beginning of the next result's value.
    value: BytesMut,
}

/// Whether a connection's stream accepts new calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Admission {
    /// Not until the node responds on a stream.
    #[default]
    Closed,
    Open,
    /// Never again.
    Retired,
}

/// The pending calls to one node.
#[derive(Debug, Default)]
pub(super) struct Calls {
    admission: Admission,
    /// The number of the stream on which calls are sent.
    pub(super) stream: u64,
    /// True if the writer has been woken and has not looked at the queue since.
    pub(super) is_writer_awake: bool,
    pub(super) last_id: u64,
    queue: VecDeque<wire::GroupCalls>,
    /// The number of calls in the queue, including withdrawn ones.
    queued: usize,
    /// The number of withdrawn calls in the queue.
    queued_withdrawn: usize,
    /// Calls that were withdrawn after being sent on the current stream. The next message reports them to the node.
    withdrawn: Vec<u64>,
    pending: HashMap<u64, PendingCall, RandomState>,
    /// The number of in-flight calls on the current stream.
    in_flight: usize,
}

impl Calls {
    /// Queues a call and returns its ID and response receiver, or `None` if no stream can take it.
    pub(super) fn enqueue(
        &mut self,
        group: &str,
        wanted: Wanted,
        deadline_ms: u64,
    ) -> Option<(u64, oneshot::Receiver<CallResult>)> {
        if self.admission != Admission::Open || key_bytes(&wanted) > MESSAGE_BYTES {
            return None;
        }
        self.last_id += 1;
        let id = self.last_id;
        let (caller, answer) = oneshot::channel();
        let keys = if let Wanted::Keys(keys) = &wanted { keys.keys.len() } else { 1 };
        self.pending.insert(id, PendingCall { caller, sent_on: None, keys, partial: None });
        let call = wire::BatchCall { id, deadline_ms, wanted: Some(wanted) };
        self.queued += 1;
        match self.queue.iter_mut().rev().take(GROUPS_SEARCHED).find(|queued| queued.group == group) {
            Some(queued) => queued.calls.push(call),
            None => self.queue.push_back(wire::GroupCalls { group: group.to_owned(), calls: vec![call] }),
        }
        Some((id, answer))
    }

    /// True if something can be sent now.
    pub(super) fn can_send(&self) -> bool {
        !self.withdrawn.is_empty() || (self.queued > 0 && self.in_flight < MAX_IN_FLIGHT)
    }

    /// True if calls are queued but the stream has no free slot.
    pub(super) fn is_full(&self) -> bool {
        self.queued > 0 && self.in_flight >= MAX_IN_FLIGHT
    }

    /// True if the stream is full, a call up to this id is in the queue, and another stream may be opened for it.
    pub(super) fn is_blocked(&self, id: u64) -> bool {
        let first = self.queue.front().and_then(|group| group.calls.first());
        let streams = || self.pending.values().filter_map(|call| call.sent_on).collect::<HashSet<_>>().len();
        self.is_full() && first.is_some_and(|call| call.id <= id) && streams() < MAX_STREAMS
    }

    /// The next message, with as many calls as fit into it.
    pub(super) fn next_message(&mut self) -> wire::BatchRequest {
        let withdrawn = std::mem::take(&mut self.withdrawn);
        let mut groups = Vec::new();
        let mut bytes = 0;
        while self.in_flight < MAX_IN_FLIGHT
            && bytes < MESSAGE_BYTES
            && let Some(mut group) = self.queue.pop_front()
        {
            let mut to_send = 0;
            group.calls.retain(|call| {
                if self.in_flight >= MAX_IN_FLIGHT || bytes >= MESSAGE_BYTES {
                    return true;
                }
                self.queued -= 1;
                let Some(pending) = self.pending.get_mut(&call.id) else {
                    self.queued_withdrawn -= 1;
                    return false;
                };
                to_send += 1;
                pending.sent_on = Some(self.stream);
                self.in_flight += 1;
                bytes += call.wanted.as_ref().map_or(0, key_bytes);
                true
            });
            let rest = group.calls.split_off(to_send);
            if !rest.is_empty() {
                self.queue.push_front(wire::GroupCalls { group: group.group.clone(), calls: rest });
            }
            if !group.calls.is_empty() {
                groups.push(group);
            }
        }
        wire::BatchRequest { groups, withdrawn }
    }

    /// Removes a call whose caller has stopped waiting.
    pub(super) fn withdraw(&mut self, id: u64) {
        let Some(pending) = self.pending.remove(&id) else { return };
        match pending.sent_on {
            Some(stream) if stream == self.stream => {
                self.in_flight -= 1;
                self.withdrawn.push(id);
            }
            // The writer of an earlier stream has exited, so the node cannot be notified.
            Some(_) => {}
            None => {
                self.queued_withdrawn += 1;
                if self.queued_withdrawn >= SWEEP_THRESHOLD && self.queued_withdrawn * 2 > self.queued {
                    self.sweep();
                }
            }
        }
    }

    /// Removes withdrawn calls from the queue.
    fn sweep(&mut self) {
        for group in &mut self.queue {
            group.calls.retain(|call| self.pending.contains_key(&call.id));
        }
        self.queue.retain(|group| !group.calls.is_empty());
        self.queued -= self.queued_withdrawn;
        self.queued_withdrawn = 0;
    }

    /// Matches responses to calls, and returns the callers whose responses are complete.
    pub(super) fn complete(
        &mut self,
        answers: Vec<wire::BatchAnswer>,
    ) -> Vec<(oneshot::Sender<CallResult>, CallAnswer)> {
        let mut completed = Vec::with_capacity(answers.len());
        for wire::BatchAnswer { id, answer } in answers {
            // The call may have been withdrawn while its response was in transit.
            let Some(mut pending) = self.pending.remove(&id) else { continue };
            match pending.add(answer) {
                Some(answer) => {
                    if pending.sent_on == Some(self.stream) {
                        self.in_flight -= 1;
                    }
                    completed.push((pending.caller, answer));
                }
                None => drop(self.pending.insert(id, pending)),
            }
        }
        completed
    }

    /// Starts accepting calls once the node has responded, unless the connection has been retired.
    pub(super) fn open(&mut self) {
        if self.admission == Admission::Closed {
            self.admission = Admission::Open;
        }
    }

    /// Accepts no calls until [`Calls::open`].
    pub(super) fn close(&mut self) {
        if self.admission == Admission::Open {
            self.admission = Admission::Closed;
        }
    }

    /// Accepts no more calls. Those in the queue are still sent.
    pub(super) fn retire(&mut self) {
        self.admission = Admission::Retired;
    }

    /// True if nothing will be sent any more.
    pub(super) fn is_finished(&self) -> bool {
        self.admission == Admission::Retired && self.queued == 0
    }

    /// Sends later calls on a new stream, and returns its number.
    pub(super) fn begin_stream(&mut self) -> u64 {
        self.stream += 1;
        self.in_flight = 0;
        self.withdrawn.clear();
        self.stream
    }

    /// Removes the calls sent on a stream that has ended, and returns their callers. Unsent calls are removed if
    /// `stream` is `None` or is the last stream.
    pub(super) fn remove_lost(&mut self, stream: Option<u64>) -> Vec<oneshot::Sender<CallResult>> {
        let is_last = self.admission == Admission::Retired && stream == Some(self.stream);
        if stream.is_none() || is_last {
            self.queue.clear();
            self.queued = 0;
            self.queued_withdrawn = 0;
        }
        let is_lost = |call: &PendingCall| call.sent_on == stream || (is_last && call.sent_on.is_none());
        let lost = self.pending.extract_if(|_, call| is_lost(call));
        lost.map(|(_, call)| call.caller).collect()
    }
}

impl PendingCall {
    /// Adds a chunk, and returns the complete response if it was the last one.
    fn add(&mut self, answer: Option<Answer>) -> Option<CallAnswer> {
        match answer {
            Some(Answer::Get(mut response)) => {
                if let Some(mut partial) = self.partial.take() {
                    partial.complete_value(&mut response);
                }
                Some(CallAnswer::Get(response))
            }
            Some(Answer::Packed(packed)) => {
                let result =
                    |response| wire::KeyResult { result: Some(key_result::Result::Response(response)) };
                let results = packed.unpack().map(result).collect();
                self.add(Some(Answer::GetMany(wire::GetManyResponse { results })))
            }
            Some(Answer::GetMany(wire::GetManyResponse { results })) => {
                if self.partial.is_none() && results.len() >= self.keys {
                    return Some(CallAnswer::GetMany(results));
                }
                let partial = self.partial.get_or_insert_default();
                for mut result in results {
                    if let Some(key_result::Result::Response(response)) = &mut result.result {
                        partial.complete_value(response);
                    }
                    partial.results.push(result);
                }
                let is_complete = partial.results.len() >= self.keys;
                is_complete.then(|| CallAnswer::GetMany(std::mem::take(&mut partial.results)))
            }
            Some(Answer::Part(part)) => {
                self.partial.get_or_insert_default().value.extend_from_slice(&part);
                None
            }
            Some(Answer::Failure(failure)) => {
                let mut results = self.partial.take().map(|partial| partial.results).unwrap_or_default();
                if results.is_empty() {
                    return Some(CallAnswer::Failed(failure));
                }
                // The failure applies to the keys that have no result yet.
                let result = Some(key_result::Result::Failure(failure));
                results.resize(self.keys, wire::KeyResult { result });
                Some(CallAnswer::GetMany(results))
            }
            None => Some(CallAnswer::Get(wire::GetResponse::default())),
        }
    }
}

impl PartialAnswer {
    /// Prepends the earlier chunks of a value to its final chunk.
    fn complete_value(&mut self, response: &mut wire::GetResponse) {
        if self.value.is_empty() {
            return;
        }
        if let Some(Outcome::Value(value)) = &mut response.outcome {
            self.value.extend_from_slice(value);
            *value = self.value.split().freeze();
        }
    }
}

fn key_bytes(wanted: &Wanted) -> usize {
    match wanted {
        Wanted::Key(key) => key.len(),
        Wanted::Keys(keys) => keys.keys.iter().map(Bytes::len).sum(),
    }
}

#[cfg(test)]
mod tests;
