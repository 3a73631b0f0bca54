//! Reads a session's messages, and hands out their calls one by one.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::{mem, vec};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use groupcache_memory::refusals::Reason;
use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};
use groupcache_ports::outgoing::SMALL_BYTES;
use groupcache_proto::cache as wire;
use groupcache_proto::cache::batch_call::Wanted;
use tonic::Status;

use crate::calls::CallError;
use crate::calls::incoming::BudgetExhausted;
use crate::grpc::lending::StreamLease;
use crate::grpc::session::options::CallOptions;
use crate::grpc::stream::StreamContext;

pub(crate) type Requests = BoxStream<'static, Result<wire::SessionRequest, Status>>;

/// The next thing that the client has sent.
pub(super) enum Input<'a> {
    /// A new message. Its calls follow.
    Control(Control),
    Call(wire::BatchCall, &'a Arc<CallOptions>),
    /// The id of a call that may not be made, or for which there is no memory.
    Rejected(u64, &'a CallError),
    /// No more messages will arrive.
    End,
}

/// All of a message except its calls. It is handled even if they are rejected.
pub(super) struct Control {
    pub(super) lease: Option<wire::LeaseRequest>,
    pub(super) results: Vec<wire::GetterResult>,
    pub(super) canceled: Vec<u64>,
}

/// The client's side of the stream.
enum RequestState {
    Open(Requests),
    Closed,
    /// A message was invalid, or the transport has failed. The stream ends with this status once the earlier calls are
    /// answered.
    Failed(Status),
}

/// The calls that are being handed out: those of one `SessionCalls`, or of a whole message that was rejected.
enum CurrentCalls {
    None,
    Accepted { calls: vec::IntoIter<wire::BatchCall>, options: Arc<CallOptions> },
    Rejected { ids: vec::IntoIter<u64>, error: CallError },
}

impl CurrentCalls {
    /// Looks up the group, and checks the caller's rights, once for all of these calls.
    fn of(mut group: wire::SessionCalls, context: &StreamContext, lease: Option<&StreamLease>) -> Self {
        let calls = mem::take(&mut group.calls).into_iter();
        match CallOptions::new(group, context, lease) {
            Ok(options) => CurrentCalls::Accepted { calls, options: Arc::new(options) },
            Err(error) => CurrentCalls::rejected(calls, error),
        }
    }

    fn rejected(calls: impl Iterator<Item = wire::BatchCall>, error: CallError) -> Self {
        let mut ids: Vec<u64> = calls.map(|call| call.id).collect();
        // Distinct ids take about as much memory as the calls did on the wire, or less.
        ids.sort_unstable();
        ids.dedup();
        ids.shrink_to_fit();
        CurrentCalls::Rejected { ids: ids.into_iter(), error }
    }

    fn len(&self) -> usize {
        match self {
            CurrentCalls::None => 0,
            CurrentCalls::Accepted { calls, .. } => calls.len(),
            CurrentCalls::Rejected { ids, .. } => ids.len(),
        }
    }

    fn next(&mut self) -> Option<Input<'_>> {
        match self {
            CurrentCalls::None => None,
            CurrentCalls::Accepted { calls, options } => Some(Input::Call(calls.next()?, options)),
            CurrentCalls::Rejected { ids, error } => Some(Input::Rejected(ids.next()?, error)),
        }
    }
}

/// Holds one message at a time.
pub(super) struct Reader {
    requests: RequestState,
    current: CurrentCalls,
    /// The calls of the message that follow the current ones.
    later: vec::IntoIter<wire::SessionCalls>,
    /// The memory of the message, until all of its calls are handed out.
    charge: Charge,
}

impl Reader {
    pub(super) fn new(requests: Requests, budget: &WorkingMemory) -> Self {
        Reader {
            requests: RequestState::Open(requests),
            current: CurrentCalls::None,
            later: vec::IntoIter::default(),
            charge: budget.charge(Purpose::Call),
        }
    }

    /// `None` after [`Input::End`], and while nothing has arrived: then the task is woken when something does.
    pub(super) fn next(
        &mut self,
        context: &StreamContext,
        lease: Option<&StreamLease>,
        cx: &mut Context<'_>,
    ) -> Option<Input<'_>> {
        while self.current.len() == 0 {
            let Some(group) = self.later.next() else { return self.next_message(cx) };
            self.current = CurrentCalls::of(group, context, lease);
        }
        self.current.next()
    }

    /// Checks the token again, which can be revoked while the calls wait for a slow client.
    pub(super) fn reauthorize(&mut self, context: &StreamContext) {
        if let CurrentCalls::Accepted { calls, options } = &mut self.current
            && let Err(error) = context.calls.of(context.caller).readable(&options.target.name)
        {
            self.current = CurrentCalls::rejected(calls, error);
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        !matches!(self.requests, RequestState::Open(_))
    }

    /// Stops reading, and returns why the messages have ended, unless the client has closed its side.
    pub(super) fn take_error(&mut self) -> Option<Status> {
        match mem::replace(&mut self.requests, RequestState::Closed) {
            RequestState::Failed(status) => Some(status),
            RequestState::Open(_) | RequestState::Closed => None,
        }
    }

    fn next_message(&mut self, cx: &mut Context<'_>) -> Option<Input<'static>> {
        self.current = CurrentCalls::None;
        self.later = vec::IntoIter::default();
        self.charge.resize(0);
        let RequestState::Open(requests) = &mut self.requests else { return None };
        let Poll::Ready(request) = requests.poll_next_unpin(cx) else { return None };
        match request {
            Some(Ok(wire::SessionRequest { groups, canceled, results, lease })) => {
                self.admit(groups);
                Some(Input::Control(Control { lease, results, canceled }))
            }
            Some(Err(status)) => {
                self.requests = RequestState::Failed(status);
                Some(Input::End)
            }
            None => {
                self.requests = RequestState::Closed;
                Some(Input::End)
            }
        }
    }

    /// Keeps the calls of a message if there is memory for them. Otherwise it keeps only their ids, to fail them:
    /// ending the stream would also cost the client its getters and its lease.
    fn admit(&mut self, groups: Vec<wire::SessionCalls>) {
        let bytes = groups.iter().map(decoded_bytes).sum();
        // The charge for the stream itself covers a small message.
        if bytes < SMALL_BYTES || self.charge.try_resize(bytes) {
            self.later = groups.into_iter();
        } else {
            self.charge.budget().refusals().count(Reason::Memory);
            let calls = groups.into_iter().flat_map(|group| group.calls);
            self.current = CurrentCalls::rejected(calls, BudgetExhausted.into());
            self.charge.resize(self.current.len() * size_of::<u64>());
        }
    }
}

/// The memory of the calls for one group.
fn decoded_bytes(group: &wire::SessionCalls) -> usize {
    let calls: usize = group.calls.iter().map(|call| size_of_val(call) + key_bytes(call)).sum();
    size_of_val(group) + group.group.len() + group.traceparent.len() + group.tracestate.len() + calls
}

fn key_bytes(call: &wire::BatchCall) -> usize {
    match &call.wanted {
        Some(Wanted::Key(key)) => key.len(),
        Some(Wanted::Keys(many)) => many.keys.iter().map(|key| size_of::<Bytes>() + key.len()).sum(),
        None => 0,
    }
}
