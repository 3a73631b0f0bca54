//! Sends a write so that it takes effect at most once, and never after a later one.
//!
//! `docs/design/resent-writes.md` states the rules, A1 to A4.

use std::sync::Arc;
use std::time::Duration;

use groupcache_proto::cache::{Attempt, AttemptOutcome};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::client::retries::{Call, CallKind};
use crate::client::write_request::{self, Keys, WriteRequest, WriteResponse};
use crate::client::{Client, Inner};
use crate::error::{Effect, Failure, OUTCOME_UNKNOWN, RemoveError, is_rejection};
use crate::nodes::{Connection, Route};
use crate::trace::TraceContext;
use crate::write_streams::Streamed;

/// How long the first attempt of a small write is valid. A write without a reply waits this long before it returns.
pub(super) const ATTEMPT_LIFETIME: Duration = Duration::from_secs(1);

/// A large write gets as much time again for each this many bytes.
const BYTES_PER_LIFETIME: usize = 1 << 20;

/// Why a write has failed.
#[derive(Debug)]
pub(super) enum WriteError {
    /// No attempt was applied.
    NotApplied(Failure),
    /// The write may have been applied, entirely or in part.
    OutcomeUnknown(Failure),
}

impl WriteError {
    /// False if a node has rejected the write for good.
    pub(super) fn needs_repeat(&self) -> bool {
        let (WriteError::NotApplied(failure) | WriteError::OutcomeUnknown(failure)) = self;
        !matches!(failure, Failure::Status(status) if is_rejection(status))
    }
}

impl From<WriteError> for Failure {
    fn from(error: WriteError) -> Self {
        let (WriteError::NotApplied(failure) | WriteError::OutcomeUnknown(failure)) = error;
        failure
    }
}

impl From<WriteError> for RemoveError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::NotApplied(failure) => failure.into(),
            WriteError::OutcomeUnknown(failure) => match failure.into() {
                RemoveError::Call(error) => RemoveError::Call(error.with_context(OUTCOME_UNKNOWN)),
                error => error,
            },
        }
    }
}

/// A write in progress. If it is dropped, later writes of its keys wait for its attempts instead (A4).
/// If it is dropped or fails, its invalidation is repeated.
struct Write<'a> {
    client: &'a Client,
    state: Mutex<WriteState>,
}

struct WriteState {
    request: WriteRequest,
    /// How long the next attempt is valid.
    lifetime: Duration,
    /// The expiry of the attempt that is waiting for its reply.
    in_flight: Option<Instant>,
    /// The latest expiry of the attempts that ended without a reply.
    unanswered: Option<Instant>,
    /// The last failure after which the write may have been applied.
    doubt: Option<Failure>,
    /// True if an attempt has removed some of the keys before it expired.
    is_partly_applied: bool,
    /// True until it has succeeded, or was rejected for good.
    needs_repeat: bool,
}

/// Sends a write, and retries it once on another node where that is safe.
pub(super) async fn write(client: &Client, request: WriteRequest) -> Result<WriteResponse, WriteError> {
    let deadline = Instant::now() + client.change_deadline;
    let abandoned_until = client.inner.abandoned.expiry(request.keys(), Instant::now());
    let only_key = if let Keys::These([key]) = request.keys() { Some(key.clone()) } else { None };
    let route = only_key.as_deref().map(Route::Write);

    let write = Write::new(client, request);
    wait_until(abandoned_until, deadline).await.map_err(WriteError::NotApplied)?;
    let call = Call::new(&client.inner, CallKind::Write, route, deadline);
    let attempt = |node, deadline| write.send_to(node, deadline);
    let result = call.run(|failure| write.may_resend(failure), attempt).await;
    write.finish(result).await
}

/// A4: waits until no write of these keys that this client has abandoned can be applied any more.
pub(super) async fn wait_for_abandoned(
    client: &Inner,
    keys: Keys<'_>,
    deadline: Instant,
) -> Result<(), Failure> {
    wait_until(client.abandoned.expiry(keys, Instant::now()), deadline).await
}

/// Fails if no time is left then, so that a write without any time is never sent.
async fn wait_until(expiry: Option<Instant>, deadline: Instant) -> Result<(), Failure> {
    if let Some(expiry) = expiry {
        sleep_until(expiry.min(deadline)).await;
    }
    if Instant::now() < deadline { Ok(()) } else { Err(Failure::Deadline) }
}

impl<'a> Write<'a> {
    fn new(client: &'a Client, request: WriteRequest) -> Self {
        let lifetimes = u32::try_from(1 + request.bytes() / BYTES_PER_LIFETIME).unwrap_or(u32::MAX);
        let state = WriteState {
            request,
            lifetime: ATTEMPT_LIFETIME * lifetimes,
            in_flight: None,
            unanswered: None,
            doubt: None,
            is_partly_applied: false,
            needs_repeat: true,
        };
        Write { client, state: Mutex::new(state) }
    }

    /// Sends attempts to one node until one does not expire.
    async fn send_to(&self, node: Arc<Connection>, deadline: Instant) -> Result<WriteResponse, Failure> {
        let clocks = &node.batcher.clocks;
        loop {
            let response = match self.send_streamed(&node, deadline).await? {
                Some(response) => response,
                None => Box::pin(self.send_unary(&node, deadline)).await?,
            };
            let mut state = self.state.lock();
            let Some(result) = &response.attempt else { return Ok(response) };
            if let Some(time) = result.time {
                clocks.record(time, Instant::now());
            }
            match result.outcome() {
                AttemptOutcome::Applied => return Ok(response),
                AttemptOutcome::Expired => {
                    state.is_partly_applied |= state.request.keep_remaining(result);
                    state.lifetime = state.lifetime.saturating_mul(2).min(self.client.change_deadline);
                }
                AttemptOutcome::Unknown | AttemptOutcome::Unspecified => {
                    state.doubt.get_or_insert_with(refused);
                    return Err(refused());
                }
            }
        }
    }

    /// Sends an attempt on the node's write stream. `None` if it was not started there.
    async fn send_streamed(
        &self,
        node: &Connection,
        deadline: Instant,
    ) -> Result<Option<WriteResponse>, Failure> {
        // The calls on a stream have no trace context.
        if !self.state.lock().request.fits_stream() || TraceContext::current().is_some() {
            return Ok(None);
        }
        let Some(stream) = node.write_streams.current() else {
            // Only concurrent writes have something to share.
            if !node.write_slots.is_idle() && node.batcher.streams_writes() {
                node.write_streams.open();
            }
            return Ok(None);
        };
        let (request, expiry) = self.begin_attempt(node, deadline);
        let streamed = match request.into_stream_call() {
            Some(call) => tokio::select! {
                biased;
                streamed = stream.call(call, deadline) => streamed,
                failure = node.batcher.liveness.failure() => Streamed::Failed(failure),
            },
            None => Streamed::NotStarted,
        };
        let reply = match streamed {
            Streamed::Answered(answer) => WriteResponse::try_from(*answer).map(Some),
            Streamed::Failed(failure) => Err(failure),
            Streamed::NotStarted => Ok(None),
        };
        self.end_attempt(reply, expiry)
    }

    async fn send_unary(&self, node: &Connection, deadline: Instant) -> Result<WriteResponse, Failure> {
        loop {
            let slot = node.write_slots.acquire(deadline).await?;
            let (request, expiry) = self.begin_attempt(node, deadline);
            let channel = slot.channel.clone();
            let reply =
                self.client.inner.send_on(node, channel, deadline, request, write_request::call).await;
            match self.end_attempt(reply, expiry) {
                Err(Failure::NotStarted(_)) if slot.is_extra => node.write_slots.pause_extra(),
                reply => return reply,
            }
        }
    }

    /// Returns the request for an attempt, and its expiry.
    fn begin_attempt(&self, node: &Connection, deadline: Instant) -> (WriteRequest, Instant) {
        let mut state = self.state.lock();
        let now = Instant::now();
        let mut expiry = deadline.min(now + state.lifetime);
        let expiries = node.batcher.clocks.reached_by(expiry);
        // Without a reading of the node's clock, the attempt has expired already. The node then replies with its time.
        if expiries.is_empty() {
            expiry = now;
        }
        state.in_flight = Some(expiry);
        (state.request.with_attempt(Attempt { expiries, may_have_applied: state.doubt.is_some() }), expiry)
    }

    /// Records what a failure leaves in doubt.
    fn end_attempt<T>(&self, reply: Result<T, Failure>, expiry: Instant) -> Result<T, Failure> {
        let mut state = self.state.lock();
        state.in_flight = None;
        reply.inspect_err(|failure| state.note_failure(failure, expiry))
    }

    /// Whether another node may be tried after this failure.
    fn may_resend(&self, failure: &Failure) -> bool {
        let state = self.state.lock();
        if let WriteRequest::Update(_) = state.request {
            return state.doubt.is_none() && failure.is_unavailable();
        }
        failure.is_unavailable()
    }

    /// A3: returns only when no attempt can be applied any more.
    async fn finish(&self, result: Result<WriteResponse, Failure>) -> Result<WriteResponse, WriteError> {
        let result = self.state.lock().conclude(result);
        let unanswered = self.state.lock().unanswered;
        if let Some(expiry) = unanswered {
            sleep_until(expiry).await;
        }
        result
    }
}

impl WriteState {
    fn conclude(&mut self, result: Result<WriteResponse, Failure>) -> Result<WriteResponse, WriteError> {
        // Only a read-through group accepts a second attempt, and a late invalidation does no harm there.
        if result.is_ok() && self.request.is_removal() {
            self.unanswered = None;
        }
        let result = result.map_err(|failure| match self.doubt.take() {
            Some(doubt) => WriteError::OutcomeUnknown(doubt),
            None if self.is_partly_applied => WriteError::OutcomeUnknown(failure),
            None => WriteError::NotApplied(failure),
        });
        self.needs_repeat = result.as_ref().is_err_and(WriteError::needs_repeat);
        result
    }

    fn note_failure(&mut self, failure: &Failure, expiry: Instant) {
        match failure.effect() {
            Effect::None => return,
            Effect::Unknown => {}
            Effect::MayFollow => self.unanswered = self.unanswered.max(Some(expiry)),
        }
        self.doubt = Some(failure.clone());
    }
}

impl Drop for Write<'_> {
    fn drop(&mut self) {
        let state = self.state.get_mut();
        if let Some(expiry) = state.in_flight.max(state.unanswered)
            && expiry > Instant::now()
        {
            self.client.inner.abandoned.add(state.request.keys(), expiry, Instant::now());
        }
        // Only now, so that the repeat waits for that expiry, too.
        if state.needs_repeat {
            state.request.add_to(&self.client.inner.pending);
        }
    }
}

/// Ends a write that must not be applied a second time. The caller gets the failure of the earlier attempt.
fn refused() -> Failure {
    Failure::Status(tonic::Status::unknown("an earlier attempt may have been applied"))
}
