//! Charges incoming requests to the memory account. A large request that does not fit is rejected immediately.
//!
//! Without it, a few slow clients could exhaust memory with half-received requests. Requests never wait for memory,
//! because that would stall the client in the middle of sending. Several stalled clients could take the whole budget,
//! so a slow request is aborted once another request has been rejected.
//!
//! Only a value that its client announces and holds back can wait for memory: see `Incoming::wait_for`.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use groupcache_member::memory::{self, Budget, GroupId, MemoryAccount, Use};
use groupcache_ports::deadlines::MAX_DEADLINE;
use thiserror::Error;
use tokio::time::{Instant, Sleep, sleep};

/// Requests up to this size are not counted. That covers nearly all, and a thousand of them take only a few megabytes.
const SMALL_BYTES: u64 = 4 << 10;

/// While other requests are being rejected, an incomplete request must receive this many bytes per interval.
const MIN_BYTES_PER_INTERVAL: usize = 1 << 20;
const INTERVAL: Duration = Duration::from_secs(5);

/// The memory budget for requests. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct Incoming {
    budget: Budget,
    may_overdraw: bool,
    /// The number of requests rejected because the budget was exhausted.
    rejections: Arc<AtomicU64>,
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

/// Memory reserved for one request; released when dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    incoming: Incoming,
    reserved: memory::Reservation,
    progress: Option<Progress>,
}

/// The progress of a partially received request.
#[derive(Debug)]
struct Progress {
    deadline: Instant,
    interval: Pin<Box<Sleep>>,
    /// The bytes received and the total number of rejections at the start of the interval.
    received: usize,
    rejections: u64,
}

impl Incoming {
    /// The memory for requests in an account of its own, whose classes may each hold `bytes`.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        Incoming::of(&MemoryAccount::new(bytes))
    }

    /// The memory for requests in this account.
    pub(crate) fn of(account: &MemoryAccount) -> Self {
        Incoming { budget: account.requests.clone(), may_overdraw: false, rejections: Arc::default() }
    }

    /// The same budget, for requests that may [exceed it](Use::SessionMessage).
    pub(crate) fn with_overdraft(&self) -> Self {
        Incoming { may_overdraw: true, ..self.clone() }
    }

    /// The bytes currently reserved by incoming requests.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.budget.taken()
    }

    /// Waits for the memory of an announced value, in the order of arrival.
    pub(crate) async fn wait_for(self, bytes: u64) -> Reservation {
        let reserved = self.budget.reserve(Use::AnnouncedValue, GroupId::default(), bytes).await;
        Reservation { incoming: self, reserved, progress: None }
    }

    /// An empty reservation for a new request.
    pub(crate) fn reservation(&self) -> Reservation {
        Reservation { incoming: self.clone(), reserved: self.nothing(), progress: None }
    }

    /// A request's group is not known before it has arrived.
    fn nothing(&self) -> memory::Reservation {
        self.budget.empty_reservation(GroupId::default())
    }
}

impl Reservation {
    /// Grows the reservation to `bytes`.
    pub(crate) fn grow_to(&mut self, bytes: u64) -> Result<(), BudgetExhausted> {
        if bytes <= SMALL_BYTES { Ok(()) } else { self.grow_exactly_to(bytes) }
    }

    /// The same without the exemption for small requests.
    pub(crate) fn grow_exactly_to(&mut self, bytes: u64) -> Result<(), BudgetExhausted> {
        if self.reserved.try_grow(Use::Request, bytes)
            || (self.incoming.may_overdraw && self.reserved.try_grow(Use::SessionMessage, bytes))
        {
            return Ok(());
        }
        self.incoming.rejections.fetch_add(1, Ordering::Relaxed);
        Err(BudgetExhausted)
    }

    /// Polls for a receive timeout. Call it whenever the rest of a request is pending, with the bytes `received` so
    /// far.
    pub(crate) fn poll_timeout(&mut self, received: usize, cx: &mut Context<'_>) -> Poll<ReceiveError> {
        let rejections = self.incoming.rejections.load(Ordering::Relaxed);
        let progress = self.progress.get_or_insert_with(|| Progress {
            deadline: Instant::now() + MAX_DEADLINE,
            interval: Box::pin(sleep(INTERVAL)),
            received,
            rejections,
        });
        let receive_error = loop {
            ready!(progress.interval.as_mut().poll(cx));
            let now = Instant::now();
            if now >= progress.deadline {
                break ReceiveError::Timeout;
            }
            if !self.reserved.is_empty()
                && rejections != progress.rejections
                && received < progress.received + MIN_BYTES_PER_INTERVAL
            {
                break ReceiveError::Slow;
            }
            progress.received = received;
            progress.rejections = rejections;
            progress.interval.as_mut().reset(progress.deadline.min(now + INTERVAL));
        };
        self.stop_waiting();
        Poll::Ready(receive_error)
    }

    /// Stops the receive timeout. The next request gets the full time again.
    pub(crate) fn stop_waiting(&mut self) {
        self.progress = None;
    }

    /// Releases all of the memory.
    pub(crate) fn release(&mut self) {
        if !self.reserved.is_empty() {
            self.reserved = self.incoming.nothing();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::timeout;

    use super::*;

    /// When and why a request of `bytes` times out if it arrives at this rate, with or without memory pressure.
    async fn time_out(bytes: u64, bytes_per_second: usize, under_pressure: bool) -> (u64, ReceiveError) {
        let incoming = Incoming::new(16 << 20);
        let began = Instant::now();
        let mut reservation = incoming.reservation();
        let mut others = [incoming.reservation(), incoming.reservation()];
        reservation.grow_to(bytes).unwrap();
        // Leaves too little memory for a request of the maximum size.
        others.iter_mut().for_each(|other| other.grow_to(2 << 20).unwrap());
        let mut received = 0;
        loop {
            let receive_error = poll_fn(|cx| reservation.poll_timeout(received, cx));
            if let Ok(receive_error) = timeout(Duration::from_secs(1), receive_error).await {
                return (began.elapsed().as_secs(), receive_error);
            }
            assert!(!under_pressure || incoming.reservation().grow_to(16 << 20).is_err());
            received += bytes_per_second;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_request_with_memory_that_others_lack_ends_early() {
        assert_eq!(time_out(8 << 20, 100_000, true).await, (5, ReceiveError::Slow));
        assert_eq!(time_out(8 << 20, 270_000, true).await, (30, ReceiveError::Timeout));
        assert_eq!(time_out(8 << 20, 0, false).await, (30, ReceiveError::Timeout));
        assert_eq!(time_out(SMALL_BYTES, 0, true).await, (30, ReceiveError::Timeout));
    }
}
