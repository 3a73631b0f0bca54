//! The slow calls of a session: runs as many as the memory budget allows, and queues others, so that hits pass them.

use std::collections::{BTreeMap, HashMap};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::{AbortHandle, BoxFuture, abortable};
use futures::{FutureExt, StreamExt};
use groupcache_cluster::answer::GetError;
use groupcache_cluster::concurrent::Concurrent;
use groupcache_memory::refusals::Reason;
use groupcache_memory::working_memory::{Charge, MULTIPLEXED_CALL_BYTES, Purpose};
use groupcache_ports::outgoing::UnsentResponses;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::calls::incoming::BudgetExhausted;
use crate::grpc::session::answer_parts::AnswerParts;
use crate::grpc::session::slow_call::SlowCall;
use crate::grpc::stream::StreamContext;

/// Maximum number of running calls of a `Batch`, as for `Stream`. Its clients open further streams.
const MAX_BATCH_CALLS: usize = 256;

/// Maximum number of running calls of a `Session`, which serves a whole process.
const MAX_SESSION_CALLS: usize = 4096;

/// A session may run this many calls even while other clients have a backlog, because a getter may make calls itself.
const MIN_SESSION_CALLS: usize = 8;

/// Beyond their share, sessions leave 1/8 of the budget free, so that new clients can still connect.
const HEADROOM_DIVISOR: usize = 8;

/// The calls of getters may use half of that, because the calls that have taken the rest are waiting for them.
const NESTED_HEADROOM_DIVISOR: usize = 16;

/// A session can always queue this much, which the charge for its stream covers.
const MIN_QUEUE_BYTES: usize = 8 << 10;

/// Enough for about ten thousand Gets.
const MAX_QUEUE_BYTES: usize = 4 << 20;

/// The gRPC method of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// It is not read while its queue is full.
    Batch,
    /// It must be read, because its calls wait for its own messages. So further calls are rejected.
    Session,
}

/// A call that has left the backlog.
pub(super) struct FinishedCall {
    pub(super) id: u64,
    /// `None` if it was canceled.
    pub(super) answer: Option<AnswerParts>,
    /// True if its caller has left: it was canceled or has timed out.
    pub(super) is_abandoned: bool,
}

/// A call's deadline, and the order of its arrival.
type QueuePosition = (Instant, u64);

enum CallHandle {
    Queued(QueuePosition),
    Running(AbortHandle),
}

pub(super) struct Backlog {
    protocol: Protocol,
    /// True if getters have made these calls.
    is_nested: bool,
    context: StreamContext,
    unsent: UnsentResponses,
    handles: HashMap<u64, CallHandle>,
    /// Each also returns the bytes of its keys.
    running: Concurrent<BoxFuture<'static, (FinishedCall, usize)>>,
    /// The memory for the keys of the running calls.
    key_bytes: usize,
    queue: BTreeMap<QueuePosition, SlowCall>,
    queued_bytes: usize,
    arrivals: u64,
    /// Ends at the first deadline in the queue.
    timer: Option<Pin<Box<Sleep>>>,
    charge: Charge,
}

impl Backlog {
    pub(super) fn new(protocol: Protocol, context: StreamContext, unsent: UnsentResponses) -> Self {
        Backlog {
            protocol,
            is_nested: false,
            handles: HashMap::new(),
            running: Concurrent::default(),
            key_bytes: 0,
            queue: BTreeMap::new(),
            queued_bytes: 0,
            arrivals: 0,
            timer: None,
            charge: unsent.budget().charge(Purpose::Call),
            context,
            unsent,
        }
    }

    /// An empty backlog for the calls of this session's getters.
    pub(super) fn new_nested(&self) -> Self {
        Backlog { is_nested: true, ..Backlog::new(self.protocol, self.context.clone(), self.unsent.clone()) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.queue.is_empty()
    }

    /// True while no further call may be read.
    pub(super) fn blocks_reading(&self) -> bool {
        self.protocol == Protocol::Batch && !self.is_empty() && !self.may_queue(0)
    }

    /// Starts or queues a call. Returns its answer if it is rejected.
    pub(super) fn add(&mut self, call: SlowCall) -> Option<AnswerParts> {
        if self.queue.is_empty() && self.may_start() {
            self.start(call);
            return None;
        }
        let bytes = call.queued_bytes();
        if self.protocol == Protocol::Session && !self.may_queue(bytes) {
            self.charge.budget().refusals().count(Reason::Memory);
            return Some(call.failed(&BudgetExhausted.into()));
        }
        self.arrivals += 1;
        let position = (call.deadline, self.arrivals);
        self.handles.insert(call.id, CallHandle::Queued(position));
        self.queue.insert(position, call);
        self.queued_bytes += bytes;
        self.update_charge();
        None
    }

    pub(super) fn cancel(&mut self, id: u64) {
        match self.handles.remove(&id) {
            Some(CallHandle::Running(handle)) => handle.abort(),
            Some(CallHandle::Queued(position)) => drop(self.dequeue(position)),
            None => {}
        }
    }

    /// Starts queued calls, the most urgent first, as far as the limits allow.
    pub(super) fn start_queued(&mut self) {
        while let Some(&first) = self.queue.keys().next()
            && self.may_start()
            && let Some(call) = self.dequeue(first)
        {
            self.start(call);
        }
    }

    /// The next call that has ended. Otherwise the task is woken when one does.
    pub(super) fn take_finished(&mut self, cx: &mut Context<'_>) -> Option<FinishedCall> {
        if self.running.is_empty() && self.queue.is_empty() {
            return None;
        }
        let call = self.take_completed(cx).or_else(|| self.take_expired(cx))?;
        if call.answer.is_some() {
            self.handles.remove(&call.id);
        }
        if self.handles.is_empty() {
            self.handles.shrink_to(MIN_SESSION_CALLS);
        }
        Some(call)
    }

    fn take_completed(&mut self, cx: &mut Context<'_>) -> Option<FinishedCall> {
        let Poll::Ready(Some((call, key_bytes))) = self.running.poll_next_unpin(cx) else { return None };
        self.key_bytes -= key_bytes;
        self.update_charge();
        Some(call)
    }

    fn take_expired(&mut self, cx: &mut Context<'_>) -> Option<FinishedCall> {
        let first @ (deadline, _) = *self.queue.keys().next()?;
        self.timer.take_if(|timer| timer.deadline() != deadline);
        if self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline))).poll_unpin(cx).is_pending() {
            return None;
        }
        let call = self.dequeue(first)?;
        let answer = Some(call.failed(&GetError::DeadlineExceeded.into()));
        Some(FinishedCall { id: call.id, answer, is_abandoned: true })
    }

    /// One call may always run, whose end is also the signal to ask again.
    fn may_start(&self) -> bool {
        let budget = self.charge.budget();
        match (self.protocol, self.running.len()) {
            (_, 0) => true,
            (Protocol::Batch, calls) => calls < MAX_BATCH_CALLS && budget.allows_backlog(),
            (Protocol::Session, ..MIN_SESSION_CALLS) => self.has_headroom(0),
            // They leave as much memory as they take, for the next depth.
            (Protocol::Session, calls) if self.is_nested => {
                calls < MAX_SESSION_CALLS && self.has_headroom(calls * MULTIPLEXED_CALL_BYTES)
            }
            (Protocol::Session, calls) => calls < MAX_SESSION_CALLS && budget.allows_backlog(),
        }
    }

    fn may_queue(&self, bytes: usize) -> bool {
        let total = self.queued_bytes + bytes;
        total < MAX_QUEUE_BYTES
            && match self.protocol {
                Protocol::Batch => self.charge.budget().allows_backlog(),
                Protocol::Session => total <= MIN_QUEUE_BYTES || self.has_headroom(bytes),
            }
    }

    fn has_headroom(&self, bytes: usize) -> bool {
        let budget = self.charge.budget();
        let limit = budget.limit();
        let divisor = if self.is_nested { NESTED_HEADROOM_DIVISOR } else { HEADROOM_DIVISOR };
        budget.allows_backlog() || budget.taken() + bytes < limit - limit / divisor
    }

    fn dequeue(&mut self, position: QueuePosition) -> Option<SlowCall> {
        let call = self.queue.remove(&position)?;
        self.queued_bytes -= call.queued_bytes();
        self.update_charge();
        Some(call)
    }

    fn start(&mut self, call: SlowCall) {
        let SlowCall { id, deadline, .. } = call;
        let key_bytes = call.key_bytes();
        self.key_bytes += key_bytes;
        let (answer, handle) = abortable(call.run(self.context.clone(), self.unsent.clone()));
        self.handles.insert(id, CallHandle::Running(handle));
        self.running.push(Box::pin(answer.map(move |answer| {
            let is_abandoned = answer.is_err() || Instant::now() >= deadline;
            (FinishedCall { id, answer: answer.ok(), is_abandoned }, key_bytes)
        })));
        self.update_charge();
    }

    fn update_charge(&mut self) {
        let queue = self.queued_bytes.saturating_sub(MIN_QUEUE_BYTES);
        self.charge.resize(self.running.len() * MULTIPLEXED_CALL_BYTES + self.key_bytes + queue);
    }
}
