//! Tracks the queued and in-flight calls to one node, and assigns them to streams.

use std::collections::{BTreeMap, HashMap, VecDeque};

use ahash::RandomState;
use bytes::Bytes;
use groupcache_proto::cache as wire;
use groupcache_proto::cache::batch_call::Wanted;
use prost::Message;
use tokio::sync::oneshot;
use tonic::{Code, Status};

use crate::batcher::heartbeats::Heartbeats;
use crate::batcher::pending::{CallAnswer, CallError, CallOptions, CallResult, Loans, PendingCall};
use crate::batcher::stream_state::StreamState;
use crate::error::Failure;
use crate::getter::Getter;
use crate::leased::Lease;
use crate::trace::TraceContext;

/// The size of calls at which a message is full: a quarter of the largest message that a node accepts. A call with
/// larger keys is sent as a unary call.
pub(crate) const MESSAGE_BYTES: usize = 64 << 10;

/// An allowance for the field numbers and lengths around a call or a group.
const FRAMING_BYTES: usize = 8;

/// How many groups at the tail of the queue are searched for a new call's group. If calls alternate between more groups
/// than this, a message repeats their names.
const GROUPS_SEARCHED: usize = 4;

/// Withdrawn calls are removed from the queue once there are this many.
const SWEEP_THRESHOLD: usize = 256;

/// After this many calls that did not overlap, the next one is not expected to share its message either.
const SEQUENTIAL_CALLS: u64 = 16;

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
    /// Why the node has rejected a Session, until it accepts one.
    rejection: Option<Status>,
    /// The number of the stream on which calls are sent.
    pub(super) current: u64,
    /// That stream, and earlier ones that are draining.
    pub(super) streams: BTreeMap<u64, StreamState>,
    pub(super) last_id: u64,
    /// The last call that began while another was pending.
    last_concurrent_id: u64,
    queue: VecDeque<wire::SessionCalls>,
    /// The number of calls in the queue, including withdrawn ones.
    queued: usize,
    /// The number of withdrawn calls in the queue.
    queued_withdrawn: usize,
    pending: HashMap<u64, PendingCall, RandomState>,
    /// The group of the last call, for probes.
    probe_group: Option<String>,
    probe_id: Option<u64>,
    /// The hits of a near cache without leases, by group, for the next message.
    pub(super) near_hits: BTreeMap<String, u32>,
}

impl Calls {
    /// Queues a call and returns its ID and response receiver. Fails if no stream can take it.
    pub(super) fn enqueue(
        &mut self,
        options: CallOptions<'_>,
        wanted: Wanted,
        deadline_ms: u64,
    ) -> Result<(u64, oneshot::Receiver<CallResult>), CallError> {
        let CallOptions { group, getter, depth } = options;
        let has_getter = getter.is_some();
        if key_bytes(&wanted) > MESSAGE_BYTES {
            let status = Status::invalid_argument("a key is too long, or there are more than 1,024 keys");
            return Err(if has_getter {
                CallError::Failed(Failure::Status(status))
            } else {
                CallError::NoStream
            });
        }
        if self.is_retired() {
            return Err(CallError::Failed(Failure::StreamLost("the connection is closing".to_owned())));
        }
        if !self.is_open() {
            return Err(self.without_stream(getter));
        }
        self.last_id += 1;
        let id = self.last_id;
        if self.has_pending() {
            self.last_concurrent_id = id;
        }
        let (caller, answer) = oneshot::channel();
        let keys = if let Wanted::Keys(keys) = &wanted { keys.keys.len() } else { 1 };
        self.pending.insert(id, PendingCall::new(caller, keys, getter.cloned()));
        let call = wire::BatchCall { id, deadline_ms, wanted: Some(wanted) };
        self.queued += 1;
        let uncounted = getter.is_some_and(Getter::is_offer);
        let trace = TraceContext::current();
        let traceparent = trace.as_ref().map_or("", |trace| trace.parent.as_str());
        let mut recent = self.queue.iter_mut().rev().take(GROUPS_SEARCHED);
        match recent.find(|queued| {
            queued.group == group
                && queued.has_getter == has_getter
                && queued.uncounted == uncounted
                && queued.depth == depth
                && queued.traceparent == traceparent
        }) {
            Some(queued) => queued.calls.push(call),
            None => self.queue.push_back(wire::SessionCalls {
                traceparent: traceparent.to_owned(),
                tracestate: trace.as_ref().map(|trace| trace.state.clone()).unwrap_or_default(),
                uncounted,
                ..group_calls(group, has_getter, depth, vec![call])
            }),
        }
        self.wake_writer(self.current);
        Ok((id, answer))
    }

    /// Queues a call without keys, which the node answers at once. Returns false if that is not possible.
    pub(super) fn probe(&mut self) -> bool {
        let takes_calls = self.streams.get(&self.current).is_some_and(|stream| !stream.is_draining);
        let Some(group) = self.probe_group.clone().filter(|_| takes_calls) else { return false };
        let options = CallOptions { group: &group, getter: None, depth: 0 };
        self.probe_id = self.enqueue(options, Wanted::Keys(wire::Keys::default()), 0).ok().map(|(id, _)| id);
        self.probe_id.is_some()
    }

    /// True if a call is queued, and recent calls have come one at a time.
    pub(super) fn has_single_caller(&self) -> bool {
        self.queued == 1 && self.last_id - self.last_concurrent_id > SEQUENTIAL_CALLS
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(super) fn is_open(&self) -> bool {
        self.admission == Admission::Open
    }

    pub(super) fn is_retired(&self) -> bool {
        self.admission == Admission::Retired
    }

    /// The error for a call that no stream takes. A unary call cannot run a getter, and would report a miss as "not
    /// found".
    fn without_stream(&self, getter: Option<&Getter>) -> CallError {
        if getter.is_none() {
            return CallError::NoStream;
        }
        CallError::Failed(Failure::Status(match &self.rejection {
            Some(status) if lacks_method(status) => Status::unavailable(
                "getters need groupcache.v1.SessionService: route that service through your proxy",
            ),
            Some(status) => status.clone(),
            None => Status::unavailable("no stream to the node is open"),
        }))
    }

    /// Wakes the writer of a stream if it has something to do.
    pub(super) fn wake_writer(&mut self, number: u64) {
        let Some(stream) = self.streams.get_mut(&number) else { return };
        if self.admission == Admission::Retired && self.queued == 0 && !stream.is_draining {
            stream.drain();
        }
        if (self.queued > 0 && !stream.is_draining) || stream.has_message() || stream.is_finished() {
            stream.wake_writer();
        }
    }

    /// The next message of a stream, with as many calls as fit into it; `None` if there is nothing to send.
    pub(super) fn next_message(&mut self, number: u64) -> Option<wire::SessionRequest> {
        let stream = self.streams.get_mut(&number)?;
        let borrows = self.queued > 0 && stream.has_lease();
        let heartbeats = stream.heartbeats.as_mut().filter(|_| borrows);
        let lease = heartbeats.map(|heartbeats| (heartbeats.lease.clone(), heartbeats.record_calls()));
        let mut groups = Vec::new();
        let mut bytes = size_of_val(stream.withdrawn.as_slice());
        while !stream.is_draining
            && bytes < MESSAGE_BYTES
            && let Some(mut group) = self.queue.pop_front()
        {
            let mut to_send = 0;
            group.calls.retain(|call| {
                if bytes >= MESSAGE_BYTES {
                    return true;
                }
                self.queued -= 1;
                let Some(pending) = self.pending.get_mut(&call.id) else {
                    self.queued_withdrawn -= 1;
                    return false;
                };
                to_send += 1;
                pending.sent_on = Some(number);
                pending.loans = lease.clone().map(|(lease, requested_at)| Loans {
                    lease,
                    requested_at,
                    granted: Vec::new(),
                });
                stream.in_flight += 1;
                bytes += call.encoded_len() + FRAMING_BYTES;
                true
            });
            let rest = group.calls.split_off(to_send);
            if !rest.is_empty() {
                self.queue.push_front(wire::SessionCalls {
                    traceparent: group.traceparent.clone(),
                    tracestate: group.tracestate.clone(),
                    uncounted: group.uncounted,
                    ..group_calls(&group.group, group.has_getter, group.depth, rest)
                });
            }
            if !group.calls.is_empty() {
                bytes += group.group.len() + group.traceparent.len() + group.tracestate.len() + FRAMING_BYTES;
                groups.push(wire::SessionCalls { borrow: lease.is_some(), ..group });
            }
        }
        if let Some(last) = groups.last() {
            self.probe_group.get_or_insert_default().clone_from(&last.group);
        }
        let mut message = stream.take_message(groups);
        if let Some(message) = &mut message {
            while let Some((group, hits)) = self.near_hits.pop_first() {
                let report = wire::NearHits { group, hits, keys: Vec::new() };
                message.lease.get_or_insert_default().near_hits.push(report);
            }
        }
        self.wake_writer(number);
        message
    }

    /// Removes a call whose caller has stopped waiting. Its getters continue, so that their work is not lost.
    pub(super) fn withdraw(&mut self, id: u64) {
        let Some(pending) = self.pending.remove(&id) else { return };
        let Some(number) = pending.sent_on else {
            self.queued_withdrawn += 1;
            if self.queued_withdrawn >= SWEEP_THRESHOLD && self.queued_withdrawn * 2 > self.queued {
                self.sweep();
            }
            return;
        };
        if let Some(stream) = self.streams.get_mut(&number) {
            stream.in_flight -= 1;
            stream.withdrawn.push(id);
        }
        if let Some(getter) = &pending.getter {
            getter.abandon();
        }
        self.wake_writer(number);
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

    /// The getter of a call, unless its caller has left.
    pub(super) fn getter(&self, id: u64) -> Option<Getter> {
        self.pending.get(&id)?.getter.clone()
    }

    /// Keeps a loan until its call is answered.
    pub(super) fn add_loan(&mut self, loan: wire::Loan) {
        if let Some(loans) = self.pending.get_mut(&loan.call_id).and_then(|call| call.loans.as_mut()) {
            loans.granted.push(loan);
        }
    }

    /// Matches responses to calls, and returns the calls whose responses are complete.
    pub(super) fn complete(&mut self, answers: Vec<wire::BatchAnswer>) -> Vec<(PendingCall, CallAnswer)> {
        let mut completed = Vec::with_capacity(answers.len());
        for wire::BatchAnswer { id, answer } in answers {
            // The call may have been withdrawn while its response was in transit.
            let Some(mut pending) = self.pending.remove(&id) else { continue };
            match pending.add(answer) {
                Some(answer) => {
                    // Repeating a probe that is not allowed would count as denied access at the node.
                    if self.probe_id == Some(id) && matches!(answer, CallAnswer::Failed(_)) {
                        self.probe_group = None;
                    }
                    if let Some(stream) = pending.sent_on.and_then(|number| self.streams.get_mut(&number)) {
                        stream.in_flight -= 1;
                    }
                    completed.push((pending, answer));
                }
                None => drop(self.pending.insert(id, pending)),
            }
        }
        completed
    }

    /// Starts accepting calls once the node has responded on the current stream, unless the connection is retired.
    pub(super) fn open(&mut self, number: u64) {
        if number != self.current || !self.streams.contains_key(&number) {
            return;
        }
        self.rejection = None;
        if self.admission == Admission::Closed {
            self.admission = Admission::Open;
        }
    }

    /// Moves the lease to the current stream, on which the node has responded. Until now the previous stream has kept
    /// it, so that it could be released there if no new stream opened.
    pub(super) fn move_lease(&mut self, number: u64, lease: &Lease) {
        // The lease of a retired connection may already belong to the next one.
        if number != self.current || self.is_retired() {
            return;
        }
        let Some(stream) = self.streams.get_mut(&number) else { return };
        let is_resuming =
            stream.heartbeats.insert(Heartbeats::new(lease, stream.writer.clone())).is_resuming();
        for (_, previous) in self.streams.range_mut(..number) {
            if is_resuming && previous.has_lease() {
                previous.heartbeats = None;
                previous.wake_writer();
            } else {
                previous.release_lease();
            }
        }
    }

    /// Returns calls to their callers until [`Calls::open`], because the node has rejected the current stream.
    pub(super) fn reject(&mut self, status: Status) {
        if self.admission == Admission::Open {
            self.admission = Admission::Closed;
        }
        self.rejection = Some(status);
        self.streams.values_mut().for_each(StreamState::release_lease);
        for stream in [Some(self.current), None] {
            for call in self.remove_lost(stream) {
                let error = self.without_stream(call.getter.as_ref());
                call.finish(Err(error));
            }
        }
    }

    /// Accepts no more calls, and releases the lease. Calls in the queue are still sent.
    pub(super) fn retire(&mut self) {
        self.admission = Admission::Retired;
        self.streams.values_mut().for_each(StreamState::release_lease);
        self.wake_writer(self.current);
    }

    /// Sends later calls on a new stream, and returns its number.
    pub(super) fn begin_stream(&mut self, stream: StreamState) -> u64 {
        if let Some(previous) = self.streams.get_mut(&self.current) {
            previous.drain();
        }
        self.current += 1;
        self.streams.insert(self.current, stream);
        self.wake_writer(self.current);
        self.current
    }

    /// Removes a stream that has ended, and returns its calls in order. Unsent calls are removed if `stream` is `None`
    /// or is the last stream.
    pub(super) fn remove_lost(&mut self, stream: Option<u64>) -> Vec<PendingCall> {
        if let Some(number) = stream {
            self.streams.remove(&number);
        }
        let is_last = self.admission == Admission::Retired && stream == Some(self.current);
        if stream.is_none() || is_last {
            self.queue.clear();
            self.queued = 0;
            self.queued_withdrawn = 0;
        }
        let is_lost = |call: &PendingCall| call.sent_on == stream || (is_last && call.sent_on.is_none());
        let lost: BTreeMap<_, _> = self.pending.extract_if(|_, call| is_lost(call)).collect();
        lost.into_values().collect()
    }
}

/// Whether a stream was rejected because its method is not offered. A node authorizes each call and not the stream, so
/// `PERMISSION_DENIED` comes from a proxy that allows only some methods.
pub(super) fn lacks_method(rejection: &Status) -> bool {
    matches!(rejection.code(), Code::Unimplemented | Code::PermissionDenied)
}

fn group_calls(group: &str, has_getter: bool, depth: u32, calls: Vec<wire::BatchCall>) -> wire::SessionCalls {
    wire::SessionCalls {
        group: group.to_owned(),
        calls,
        has_getter,
        finishes_getter: has_getter,
        depth,
        ..Default::default()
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
