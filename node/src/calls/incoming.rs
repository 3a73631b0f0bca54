//! Reserves the memory for requests. A large one waits for it before it is read, so that it stays in its socket.
//!
//! An incomplete request is a [`Hold`], so it is aborted if it arrives slowly while other calls wait.

use std::fmt;
use std::future::poll_fn;
use std::mem;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::FutureExt;
use futures::future::BoxFuture;
use groupcache_memory::account::MemoryAccount;
use groupcache_memory::budget::{self, Budget, GroupId, IfLate, PermitError};
use groupcache_memory::byte_counter::ByteCounter;
use groupcache_memory::holders::{Held, Hold};
use groupcache_memory::refusals::{Reason, Refusals};
use groupcache_memory::working_memory::WorkingMemory;
use groupcache_ports::connection::Connection;
use groupcache_ports::deadlines::{MAX_DEADLINE, deadline};
use groupcache_ports::slow_clients;
use http::Extensions;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::time::{Instant, Sleep, sleep};

/// Requests up to this size are not counted. That covers nearly all, and a thousand of them take only a few megabytes.
const SMALL_BYTES: usize = 4 << 10;

/// The memory for requests. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct Incoming(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    requests: Budget,
    messages: Budget,
    working: WorkingMemory,
    /// What the clients of waiting requests may have sent. It is in buffers of the kernel or of the HTTP/2 library.
    unread: ByteCounter,
}

/// The memory budget for a request or its response is exhausted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("memory budget exhausted for a call of this size; retry later or on another node")]
pub struct BudgetExhausted;

/// Why the node stopped waiting for the rest of a request. The message is appended to a description of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum ReceiveError {
    #[error("did not arrive completely within {} s", MAX_DEADLINE.as_secs())]
    Timeout,
    #[error("arrived too slowly while the memory budget for requests was exhausted")]
    Slow,
}

/// What a reservation is for, which decides how long it waits.
#[derive(Clone, Copy, Debug)]
enum Kind {
    /// One request with this deadline.
    Request(Instant),
    /// The commands of a connection, which have no deadlines of their own.
    Commands,
    /// The messages of a stream. They are not refused early, because that would end all of its calls.
    Messages,
}

/// Memory reserved for one request, or for those of a connection or a stream. It is released when dropped.
pub(crate) struct Reservation {
    incoming: Incoming,
    kind: Kind,
    reserved: budget::Reservation,
    /// Holds that memory while it waits for more. The mutex only makes this type `Sync`.
    growing: Option<Mutex<BoxFuture<'static, Result<budget::Reservation, PermitError>>>>,
    progress: Option<Progress>,
    client: Option<SocketAddr>,
}

impl fmt::Debug for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reservation").field("reserved", &self.reserved).finish_non_exhaustive()
    }
}

/// The progress of a partially received request.
#[derive(Debug)]
struct Progress {
    timeout: Pin<Box<Sleep>>,
    hold: Hold,
    received: usize,
}

impl Incoming {
    /// Memory for tests, in which the requests of one size may take `bytes`.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        Incoming::of(&MemoryAccount::fixed(2 * bytes))
    }

    /// The memory for requests in this account.
    pub(crate) fn of(account: &MemoryAccount) -> Self {
        Incoming(Arc::new(Shared {
            requests: account.requests.clone(),
            messages: account.messages.clone(),
            working: account.working.clone(),
            unread: ByteCounter::default(),
        }))
    }

    /// The bytes currently reserved by incoming requests.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.0.requests.taken() + self.0.messages.taken()
    }

    /// What the node has refused.
    pub(crate) fn refusals(&self) -> &Refusals {
        self.0.working.refusals()
    }

    /// An empty reservation for a request. Its group may not be known yet, so it waits among those of the same `queue`.
    pub(crate) fn request(&self, queue: &str, deadline: Instant) -> Reservation {
        self.reservation(Kind::Request(deadline), self.0.requests.empty_reservation(GroupId::of(queue)))
    }

    /// An empty reservation for the commands of a connection.
    pub(crate) fn commands(&self, client: Option<SocketAddr>) -> Reservation {
        let reserved = self.0.requests.empty_reservation(GroupId::default());
        Reservation { client, ..self.reservation(Kind::Commands, reserved) }
    }

    /// An empty reservation for the messages of a stream.
    pub(crate) fn messages(&self) -> Reservation {
        self.reservation(Kind::Messages, self.0.messages.empty_reservation(GroupId::default()))
    }

    /// The budget for values that are received in other ways.
    pub(crate) fn budget(&self) -> &Budget {
        &self.0.requests
    }

    fn reservation(&self, kind: Kind, reserved: budget::Reservation) -> Reservation {
        Reservation { incoming: self.clone(), kind, reserved, growing: None, progress: None, client: None }
    }
}

impl Reservation {
    /// Remembers the client of a request, to name it if it is too slow.
    pub(crate) fn note_client(&mut self, request: &Extensions) {
        self.client = request.get::<Connection>().and_then(|connection| connection.address);
    }

    /// Its size.
    pub(crate) fn bytes(&self) -> u64 {
        self.reserved.bytes()
    }

    /// Grows to `bytes` if that needs no waiting.
    pub(crate) fn try_grow_to(&mut self, bytes: usize) -> bool {
        self.growing.is_none() && (bytes <= SMALL_BYTES || self.reserved.try_grow(bytes as u64))
    }

    /// Waits until it has grown to `bytes`. After an error it holds nothing.
    pub(crate) async fn grow_to(&mut self, bytes: usize) -> Result<(), BudgetExhausted> {
        poll_fn(|cx| self.poll_grow_to(bytes, cx)).await
    }

    /// The same as [`Self::grow_to`]. It keeps its place in the queue between two polls.
    pub(crate) fn poll_grow_to(
        &mut self,
        bytes: usize,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), BudgetExhausted>> {
        loop {
            if let Some(growing) = &mut self.growing {
                let grown = ready!(growing.get_mut().poll_unpin(cx));
                self.growing = None;
                self.reserved = grown.map_err(|_| self.refuse())?;
            }
            if self.try_grow_to(bytes) {
                return Poll::Ready(Ok(()));
            }
            self.begin_growing(bytes);
        }
    }

    fn begin_growing(&mut self, bytes: usize) {
        // The client is not to blame for this wait.
        self.progress = None;
        let empty = self.reserved.budget().empty_reservation(self.reserved.group());
        let reserved = mem::replace(&mut self.reserved, empty);
        let Shared { working, unread, .. } = &*self.incoming.0;
        let mut unread = unread.part();
        let may_wait = self.is_for_stream()
            || unread.try_resize(bytes.min(working.request_window()), |all| working.allows_waiting(all));
        let (deadline, if_late) = match self.kind {
            Kind::Request(deadline) => (deadline, IfLate::Reject),
            Kind::Commands => (deadline(None), IfLate::Reject),
            Kind::Messages => (deadline(None), IfLate::Wait),
        };
        let if_late = if may_wait { if_late } else { IfLate::RejectUnlessFirst };
        self.growing = Some(Mutex::new(Box::pin(async move {
            let _unread = unread;
            reserved.grow_by(bytes as u64, deadline, if_late).await
        })));
    }

    fn refuse(&self) -> BudgetExhausted {
        self.incoming.refusals().count(Reason::Memory);
        BudgetExhausted
    }

    /// Counts the refusal of a request that exceeds a size limit.
    pub(crate) fn count_too_large(&self) {
        self.incoming.refusals().count(Reason::TooLarge);
    }

    /// Whether it is for the messages of a stream.
    pub(crate) fn is_for_stream(&self) -> bool {
        matches!(self.kind, Kind::Messages)
    }

    /// Records that a message is complete. Returns whether its memory was released, as it is on a stream.
    pub(crate) fn end_message(&mut self) -> bool {
        self.stop_waiting();
        if self.is_for_stream() {
            self.shrink_to(0);
        }
        self.is_for_stream()
    }

    /// Polls for a receive timeout. Call it whenever the rest of a request is pending, with the bytes `received` so
    /// far.
    pub(crate) fn poll_timeout(&mut self, received: usize, cx: &mut Context<'_>) -> Poll<ReceiveError> {
        let bytes = self.reserved.bytes();
        let progress = self.progress.get_or_insert_with(|| Progress {
            timeout: Box::pin(sleep(MAX_DEADLINE)),
            hold: Hold::new(Held::Request, bytes),
            received,
        });
        if received != progress.received {
            progress.hold.advance(received.saturating_sub(mem::replace(&mut progress.received, received)));
            progress.hold.resize(bytes);
        }
        let receive_error = if progress.timeout.as_mut().poll(cx).is_ready() {
            ReceiveError::Timeout
        } else {
            ready!(progress.hold.poll_cut_off(self.incoming.0.working.holders(), cx));
            ReceiveError::Slow
        };
        self.stop_waiting();
        self.report_slow_sender();
        Poll::Ready(receive_error)
    }

    /// Records that its client is cut off.
    pub(crate) fn report_slow_sender(&self) {
        slow_clients::report_sender(self.incoming.refusals(), self.client);
    }

    /// Stops the receive timeout. The next request gets the full time again.
    pub(crate) fn stop_waiting(&mut self) {
        self.progress = None;
    }

    /// Releases memory if less than half of it is needed. Small changes are not worth the lock.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        if (bytes as u64) < self.reserved.bytes() / 2 {
            self.reserved.shrink(if bytes <= SMALL_BYTES { 0 } else { bytes as u64 });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    /// When and why a request of `bytes` times out if it arrives at this rate, with or without a call that waits.
    async fn time_out(bytes: usize, bytes_per_second: usize, under_pressure: bool) -> (u64, ReceiveError) {
        let account = MemoryAccount::new(0);
        account.working.set_limit(0);
        let incoming = Incoming::of(&account);
        let began = Instant::now();
        let mut reservation = incoming.commands(None);
        assert!(reservation.try_grow_to(bytes));
        if under_pressure {
            tokio::spawn(async move { incoming.commands(None).grow_to(20_000).await });
        }
        let mut received = 0;
        loop {
            let receive_error = poll_fn(|cx| reservation.poll_timeout(received, cx));
            if let Ok(receive_error) = timeout(Duration::from_millis(100), receive_error).await {
                return (began.elapsed().as_secs(), receive_error);
            }
            received += bytes_per_second / 10;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_request_with_memory_that_others_lack_ends_early() {
        assert_eq!(time_out(8 << 20, 100_000, true).await, (1, ReceiveError::Slow));
        assert_eq!(time_out(8 << 20, 1_100_000, true).await, (30, ReceiveError::Timeout));
        assert_eq!(time_out(8 << 20, 0, false).await, (30, ReceiveError::Timeout));
        assert_eq!(time_out(SMALL_BYTES, 0, true).await, (30, ReceiveError::Timeout));
    }

    /// Catches: requests that are refused although they could wait, and waiting ones that fill any number of buffers.
    #[tokio::test(start_paused = true)]
    async fn requests_wait_in_turn_as_long_as_their_buffers_fit() {
        let account = MemoryAccount::new(0);
        account.working.set_limit(16 << 20);
        let incoming = Incoming::of(&account);
        let set = async || {
            let mut reservation = incoming.request("Set", deadline(None));
            reservation.grow_to(1 << 20).await?;
            sleep(Duration::from_millis(10)).await;
            Ok::<_, BudgetExhausted>(())
        };
        for (calls, served) in [(150, 150), (1_000, 165), (150, 150)] {
            let results = futures::future::join_all((0..calls).map(|_| set())).await;
            assert_eq!(results.iter().flatten().count(), served);
        }
    }
}
