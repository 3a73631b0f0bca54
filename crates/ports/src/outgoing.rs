//! Memory accounting for responses: a large one needs a permit from a budget, and a client that does not read is
//! disconnected.
//!
//! Otherwise a few such clients could fill unbounded memory with encoded responses. `buffered` bounds the values
//! that wait for a permit or for the rest of their call. `calls` bounds small responses and calls that have no response
//! yet.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures::future::AbortHandle;
use http::{Extensions, Response};
use parking_lot::Mutex;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::frame_size::DEFAULT_FRAME_BYTES;
use crate::outgoing::body::TrackedBody;
use crate::outgoing::buffered::BufferReservation;
use crate::outgoing::calls::RunningCall;
use crate::slow_clients;
use groupcache_memory::account::MemoryAccount;
use groupcache_memory::budget::{Budget, GroupId, IfLate, Reservation};
use groupcache_memory::holders::{GRACE, Held, Hold, Holders};
use groupcache_memory::refusals::Reason;
use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};

mod body;
pub mod buffered;
pub(super) mod calls;

pub use groupcache_memory::budget::PermitError;

/// Smaller responses need no permit, and are only tracked if their client does not read.
pub const SMALL_BYTES: usize = 4 << 10;

/// How long a response may make no progress. A client only has to read one chunk in that time.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Interval between checks for stalled responses.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Sent responses are pruned once a connection tracks this many, which is twice its stream limit.
const CLEAN_UP_AT: usize = 256;

/// The memory for the responses of a port. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct Outgoing {
    account: Arc<MemoryAccount>,
    /// That for responses to clients, or to peers.
    budget: Budget,
    /// Those for which it waits.
    holders: Holders,
    /// The size of the budget of each connection.
    share: u64,
    rejected: Arc<AtomicU64>,
}

impl Outgoing {
    /// Memory for tests, in which the values of one group and size may take `bytes`, and an eighth of that on each
    /// connection.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        Outgoing::of(MemoryAccount::fixed(bytes.saturating_mul(2)), bytes / 8)
    }

    /// The memory for responses to clients. On each connection, those of one group and size may take `share`.
    #[must_use]
    pub fn of(account: MemoryAccount, share: u64) -> Self {
        let budget = account.client_responses.clone();
        let holders = account.working.holders().clone();
        // A queue leaves as much free as it holds.
        Outgoing { account: Arc::new(account), budget, holders, share: 2 * share, rejected: Arc::default() }
    }

    /// The memory for responses to other nodes.
    pub(crate) fn for_peers(self) -> Self {
        let holders = self.account.peer_holders.clone();
        Outgoing { budget: self.account.peer_responses.clone(), holders, ..self }
    }

    /// The memory for all work in flight. It has no limit until one is set.
    #[must_use]
    pub fn working_memory(&self) -> &WorkingMemory {
        &self.account.working
    }

    /// Bytes of the responses that are being sent now, to clients and to peers.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.account.client_responses.taken() + self.account.peer_responses.taken()
    }

    /// Bytes of the values that are buffered now.
    #[must_use]
    pub fn held(&self) -> u64 {
        self.account.waiting_values.taken()
    }

    /// The number of responses that were rejected because they would not have been sent in time.
    #[must_use]
    pub fn rejected(&self) -> u64 {
        self.rejected.load(Ordering::Relaxed)
    }

    fn count_failure(&self, error: PermitError) {
        self.working_memory().refusals().count(Reason::Memory);
        self.rejected.fetch_add((error == PermitError::Overloaded).into(), Ordering::Relaxed);
    }
}

/// Permission to send a response of this size. Its memory counts for the connection's share and for the whole budget,
/// and is released when the permit is dropped.
#[derive(Debug)]
pub struct SendPermit {
    bytes: usize,
    _share: Reservation,
    _budget: Reservation,
}

/// Permits of responses that were handed to the HTTP server, but are not part of a body yet. They are an extension of
/// the HTTP response; a stream adds the permit of each response. Cheap to clone; clones share them.
#[derive(Clone, Debug, Default)]
pub struct AttachedPermits {
    permits: Arc<Mutex<Vec<SendPermit>>>,
}

impl AttachedPermits {
    /// Attaches the permit of a response, if it has one.
    pub fn attach(extensions: &mut Extensions, permit: Option<SendPermit>) {
        if permit.is_some() {
            let permits = AttachedPermits::default();
            permits.add(permit);
            extensions.insert(permits);
        }
    }

    /// Adds the permit of a response that is handed to the HTTP server.
    pub fn add(&self, permit: Option<SendPermit>) {
        if let Some(permit) = permit {
            self.permits.lock().push(permit);
        }
    }

    /// Takes the permits that were added since the last call.
    pub fn take(&self) -> Vec<SendPermit> {
        std::mem::take(&mut self.permits.lock())
    }
}

/// A response that carries its permit until it is sent.
pub fn response_with<T>(answer: T, permit: Option<SendPermit>) -> tonic::Response<T> {
    let mut response = tonic::Response::new(answer);
    AttachedPermits::attach(response.extensions_mut(), permit);
    response
}

/// The responses that one connection has not fully sent. Cheap to clone; clones share them.
#[derive(Clone, Debug)]
pub struct UnsentResponses {
    shared: Arc<Inner>,
    /// Set for the responses of one stream of Gets.
    stream: Option<AbortHandle>,
}

#[derive(Debug)]
struct Inner {
    outgoing: Outgoing,
    /// The connection's share of the budget, so that a client that does not read blocks itself first, and a
    /// connection with many calls takes only a few places in the queues for the whole budget.
    share: Budget,
    /// Locked only briefly, and only by this connection.
    responses: Mutex<Vec<Weak<SendProgress>>>,
    added: Notify,
    /// Ends the connection because of what it holds beside its responses.
    cut_off: Notify,
    /// Responses are sent in chunks of this size, and each sent chunk counts as progress. Each is one HTTP/2 frame.
    chunk_bytes: AtomicUsize,
    /// The number of calls in progress.
    running: AtomicUsize,
    /// How many of those are streams that stay open.
    open_streams: AtomicUsize,
    /// The number of small responses that the client must read before it is sent more.
    held: AtomicUsize,
    /// The shared progress of the small responses that are waiting for the client to read.
    small_progress: Mutex<Weak<SendProgress>>,
}

/// The progress of a large response that is being sent.
#[derive(Debug)]
struct SendProgress {
    hold: Hold,
    permits: Vec<SendPermit>,
    /// The stream of Gets that it belongs to.
    stream: Option<AbortHandle>,
}

impl UnsentResponses {
    /// The responses of a new connection.
    pub fn new(outgoing: &Outgoing) -> Self {
        let share = Budget::fixed(outgoing.share);
        UnsentResponses {
            shared: Arc::new(Inner {
                outgoing: outgoing.clone(),
                share,
                responses: Mutex::default(),
                added: Notify::new(),
                cut_off: Notify::new(),
                chunk_bytes: AtomicUsize::new(DEFAULT_FRAME_BYTES),
                running: AtomicUsize::new(0),
                open_streams: AtomicUsize::new(0),
                held: AtomicUsize::new(0),
                small_progress: Mutex::default(),
            }),
            stream: None,
        }
    }

    /// The responses of one stream of Gets, which is aborted if its client does not read them.
    pub(crate) fn for_stream(&self, stream: AbortHandle) -> Self {
        UnsentResponses { shared: Arc::clone(&self.shared), stream: Some(stream) }
    }

    /// The working memory, which this connection shares with all others.
    #[must_use]
    pub fn budget(&self) -> &WorkingMemory {
        self.shared.outgoing.working_memory()
    }

    /// Sets the size of the frames that the client accepts.
    pub(crate) fn set_chunk_bytes(&self, bytes: usize) {
        self.shared.chunk_bytes.store(bytes, Ordering::Relaxed);
    }

    fn chunk_bytes(&self) -> usize {
        self.shared.chunk_bytes.load(Ordering::Relaxed)
    }

    /// The number of calls in progress on the connection.
    pub(crate) fn calls(&self) -> usize {
        self.shared.running.load(Ordering::Relaxed)
    }

    /// True while the client has not read enough to be sent another answer.
    pub(crate) fn is_behind(&self) -> bool {
        self.shared.held.load(Ordering::Relaxed) > 0
    }

    /// The progress shared by all waiting small responses, because later ones queue behind earlier ones.
    fn small_progress(&self) -> Arc<SendProgress> {
        let mut shared = self.shared.small_progress.lock();
        shared.upgrade().unwrap_or_else(|| {
            let progress = self.start_sending(Vec::new());
            *shared = Arc::downgrade(&progress);
            progress
        })
    }

    /// Charges for the part of some encoded responses that their permits do not cover.
    fn charge_output(&self, bytes: usize, permits: &[SendPermit]) -> Option<Charge> {
        let permitted: usize = permits.iter().map(|permit| permit.bytes).sum();
        if permitted > 0 && bytes < permitted + SMALL_BYTES {
            return None;
        }
        let mut charge = self.budget().charge(Purpose::Output);
        // Their buffer has grown by doubling.
        charge.resize((bytes - permitted).next_power_of_two());
        Some(charge)
    }

    /// Tracks a response until its last byte is sent.
    pub(super) fn track(&self, mut response: Response<Body>, call: Option<RunningCall>) -> Response<Body> {
        let attached = response.extensions_mut().remove::<AttachedPermits>();
        let permits = attached.as_ref().map(AttachedPermits::take).unwrap_or_default();
        // Tracked from now on: the body is not even polled while the client reads nothing.
        let progress = match &call {
            Some(call) if permits.is_empty() => call.answer(),
            _ => (!permits.is_empty()).then(|| self.start_sending(permits)),
        };
        let unsent = self.clone();
        response.map(|inner| {
            Body::new(TrackedBody {
                inner,
                unsent,
                progress,
                attached,
                call,
                rest: Bytes::new(),
                charge: None,
                pause: None,
            })
        })
    }

    /// The permit to send a response of this size for a group, or `None` if it would have to wait. A small response
    /// needs no permit.
    pub fn try_reserve(&self, group: &str, bytes: usize) -> Option<Option<SendPermit>> {
        if bytes < SMALL_BYTES {
            return Some(None);
        }
        let group = GroupId::of(group);
        let share = self.shared.share.try_reserve(group, bytes as u64)?;
        let budget = self.shared.outgoing.budget.try_reserve(group, bytes as u64)?;
        Some(Some(SendPermit { bytes, _share: share, _budget: budget }))
    }

    /// Waits for a permit to send a response of this size for a group. A small response needs none.
    ///
    /// # Errors
    /// Immediately if the response would not be sent in time, and otherwise at the deadline.
    pub async fn reserve(
        &self,
        group: &str,
        bytes: usize,
        deadline: Instant,
    ) -> Result<Option<SendPermit>, PermitError> {
        match self.try_reserve(group, bytes) {
            Some(permit) => Ok(permit),
            // Boxed, so that the future of a call that does not wait is small.
            None => Box::pin(self.wait(GroupId::of(group), bytes, deadline, self.if_late())).await,
        }
    }

    /// The rule for a read that has to wait.
    fn if_late(&self) -> IfLate {
        if self.budget().allows_waiting_call() { IfLate::Reject } else { IfLate::RejectUnlessFirst }
    }

    /// Like [`Self::reserve`], for the result of a write that was applied. It is not rejected early, because a
    /// rejection tells the client that it may repeat the call.
    ///
    /// # Errors
    /// At the deadline.
    pub async fn reserve_after_write(
        &self,
        group: &str,
        bytes: usize,
        deadline: Instant,
    ) -> Result<Option<SendPermit>, PermitError> {
        self.wait(GroupId::of(group), bytes, deadline, IfLate::Wait).await
    }

    async fn wait(
        &self,
        group: GroupId,
        bytes: usize,
        deadline: Instant,
        if_late: IfLate,
    ) -> Result<Option<SendPermit>, PermitError> {
        if bytes < SMALL_BYTES {
            return Ok(None);
        }
        let Inner { share, outgoing, .. } = &*self.shared;
        let count = |error: &PermitError| outgoing.count_failure(*error);
        // The calls of one connection are bounded already, so they may queue behind each other.
        let in_share = if if_late == IfLate::Wait { IfLate::Wait } else { IfLate::Reject };
        let share = share.reserve_by(group, bytes as u64, deadline, in_share).await.inspect_err(count)?;
        let budget =
            outgoing.budget.reserve_by(group, bytes as u64, deadline, if_late).await.inspect_err(count)?;
        Ok(Some(SendPermit { bytes, _share: share, _budget: budget }))
    }

    /// Creates a reservation for the values of one call to a group, which can grow to `max_bytes`.
    pub fn buffer_reservation(&self, group: &str, max_bytes: usize) -> BufferReservation {
        let reserved = self.shared.outgoing.account.waiting_values.empty_reservation(GroupId::of(group));
        BufferReservation::new(reserved, max_bytes)
    }

    /// Writes responses without hyper. Their permits are released once the operating system has taken all bytes.
    pub async fn write(
        &self,
        io: &mut (impl AsyncWrite + Unpin),
        answers: &[u8],
        permits: Vec<SendPermit>,
    ) -> io::Result<()> {
        if answers.len() < SMALL_BYTES && permits.is_empty() {
            io.write_all(answers).await?;
            return io.flush().await;
        }
        self.write_vectored(io, &mut [IoSlice::new(answers)], permits).await
    }

    /// Like [`Self::write`], for a large response in several parts, which are not copied.
    pub async fn write_vectored(
        &self,
        io: &mut (impl AsyncWrite + Unpin),
        mut parts: &mut [IoSlice<'_>],
        permits: Vec<SendPermit>,
    ) -> io::Result<()> {
        let _charge = self.charge_output(parts.iter().map(|part| part.len()).sum(), &permits);
        let progress = self.start_sending(permits);
        // Skips empty parts.
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            let written = io.write_vectored(parts).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            IoSlice::advance_slices(&mut parts, written);
            progress.hold.advance(written);
        }
        io.flush().await
    }

    /// Makes [`Self::stalled`] return.
    pub fn cut_off(&self) {
        self.shared.cut_off.notify_one();
    }

    /// Returns when the connection must end because this client reads too slowly.
    pub async fn stalled(&self, client: Option<SocketAddr>) {
        let report = || slow_clients::report_reader(self.budget().refusals(), client);
        tokio::select! {
            biased;
            () = self.shared.cut_off.notified() => report(),
            () = self.watch_responses(report) => {}
        }
    }

    async fn watch_responses(&self, report: impl Fn()) {
        loop {
            if self.in_progress().is_empty() {
                self.shared.added.notified().await;
                // No response stalls sooner, and those that follow meanwhile do not each wake the task.
                sleep(STALL_CHECK_INTERVAL).await;
                continue;
            }
            let Ok(stalled) = timeout(STALL_CHECK_INTERVAL, poll_fn(|cx| self.poll_stalled(cx))).await else {
                continue;
            };
            report();
            if !self.abort_streams(&stalled) {
                return;
            }
            drop(stalled);
            sleep(STALL_CHECK_INTERVAL).await;
        }
    }

    /// The responses that are given up. It wakes the task only for those whose memory a call has asked for.
    fn poll_stalled(&self, cx: &mut Context<'_>) -> Poll<Vec<Arc<SendProgress>>> {
        let mut stalled = self.in_progress();
        stalled.retain(|progress| {
            let idle_time = progress.hold.idle_time();
            progress.hold.poll_cut_off(&self.shared.outgoing.holders, cx).is_ready()
                || idle_time > STALL_TIMEOUT
                || (idle_time > GRACE && self.blocks_other_calls(progress))
        });
        if stalled.is_empty() { Poll::Pending } else { Poll::Ready(stalled) }
    }

    /// Whether a response is in the way of calls that cannot ask for its memory.
    fn blocks_other_calls(&self, progress: &SendProgress) -> bool {
        // Small responses hold the places of their calls, and further calls are refused instead of waiting.
        let blocks_new_calls = progress.permits.is_empty()
            && (!self.budget().allows_extra_call() || self.budget().is_congested());
        let blocks_other_streams =
            progress.stream.is_some() && self.calls() > 1 && self.shared.share.has_waiting();
        blocks_new_calls || blocks_other_streams
    }

    /// Ends the streams of stalled responses, because a proxy may carry other clients on the same connection. Returns
    /// false if the connection must end instead.
    fn abort_streams(&self, stalled: &[Arc<SendProgress>]) -> bool {
        // If ending its stream has not freed a response, the connection itself is not read.
        if stalled.iter().any(|progress| progress.stream.as_ref().is_none_or(AbortHandle::is_aborted)) {
            return false;
        }
        let mut other_calls = self.shared.running.load(Ordering::Relaxed);
        for stream in stalled.iter().filter_map(|progress| progress.stream.as_ref()) {
            if !stream.is_aborted() {
                stream.abort();
                other_calls = other_calls.saturating_sub(1);
            }
        }
        other_calls > 0
    }

    fn start_sending(&self, permits: Vec<SendPermit>) -> Arc<SendProgress> {
        let hold = Hold::new(Held::Response, permits.iter().map(|permit| permit.bytes as u64).sum());
        let progress = Arc::new(SendProgress { hold, permits, stream: self.stream.clone() });
        let mut responses = self.shared.responses.lock();
        if responses.len() >= CLEAN_UP_AT {
            responses.retain(|progress| progress.strong_count() > 0);
        }
        responses.push(Arc::downgrade(&progress));
        drop(responses);
        self.shared.added.notify_one();
        progress
    }

    /// The large responses that are not fully sent.
    fn in_progress(&self) -> Vec<Arc<SendProgress>> {
        let mut responses = self.shared.responses.lock();
        responses.retain(|progress| progress.strong_count() > 0);
        responses.iter().filter_map(Weak::upgrade).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Catches: a client that reads just a little now and then, and so holds memory that all others are waiting for.
    #[tokio::test(start_paused = true)]
    async fn a_response_must_be_read_faster_while_others_wait() {
        let account = MemoryAccount::new(0);
        account.working.set_limit(0);
        let outgoing = Outgoing::of(account, 1 << 20);
        let slow = UnsentResponses::new(&outgoing);
        let permit = slow.reserve("g", 4 << 20, Instant::now()).await.expect("it may overdraw");
        let progress = slow.start_sending(permit.into_iter().collect());
        let reader = tokio::spawn(async move {
            let mut stalled = std::pin::pin!(slow.stalled(None));
            while timeout(Duration::from_millis(100), &mut stalled).await.is_err() {
                progress.hold.advance(1_000);
            }
        });
        sleep(2 * STALL_TIMEOUT).await;
        assert!(!reader.is_finished());
        let deadline = Instant::now() + Duration::from_secs(1);
        assert!(UnsentResponses::new(&outgoing).reserve("g", 4 << 20, deadline).await.is_ok());
    }

    /// Catches: a connection with many calls that takes all the places in the queue.
    #[tokio::test(start_paused = true)]
    async fn a_connection_with_one_call_does_not_wait_for_all_calls_of_the_others() {
        let outgoing = Outgoing::new(8 << 20);
        let start = Instant::now();
        let send = |unsent: UnsentResponses| async move {
            let _permit =
                unsent.reserve("g", 1 << 20, start + Duration::from_secs(600)).await.expect("in time");
            sleep(Duration::from_secs(1)).await;
        };
        for unsent in [(); 16].map(|()| UnsentResponses::new(&outgoing)) {
            (0..100).for_each(|_| drop(tokio::spawn(send(unsent.clone()))));
        }
        sleep(Duration::from_millis(500)).await;
        send(UnsentResponses::new(&outgoing)).await;
        assert_eq!(start.elapsed(), Duration::from_secs(3));
    }
}
