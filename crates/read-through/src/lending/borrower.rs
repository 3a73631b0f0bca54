//! A client's stream as the lender sees it: its heartbeats, its acknowledgements, and its loans.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use groupcache_cluster::peer::{LeaseSecret, Resume};
use groupcache_cluster::simulation::{Rule, is_off};
use tokio::time::Instant;

use crate::lending::holder::Holder;
use crate::lending::lender::{Lender, Rights};
use crate::lending::messages::{Loan, Notices, Renewal};

/// Clock rates may differ by 1/64, so a client is told that much less than its lease.
const DRIFT_SHARE: u32 = 64;

/// The time between heartbeats after a refusal doubles within these limits. A change of the membership interrupts the
/// node's own lease for milliseconds, but in an outage thousands of clients must not keep it busy.
const MIN_RETRY: Duration = Duration::from_millis(50);
const MAX_RETRY: Duration = Duration::from_millis(1600);

/// One stream of a client. Dropping it does not end the lease, because the client may not have noticed (N3).
#[derive(Debug)]
pub struct Borrower {
    lender: Arc<Lender>,
    holder: Arc<Holder>,
    /// Tells this stream from the others that have carried the lease.
    attempt: u64,
    renewal: Option<Renewal>,
    retry: Duration,
    /// The sequences of the last invalidation that was sent, that was sent with or before the last renewal, and that
    /// was acknowledged.
    sent: u64,
    due: u64,
    acknowledged: u64,
}

impl Borrower {
    /// A stream with a new lease. Its first heartbeat makes that valid.
    #[must_use]
    pub fn new(lender: Arc<Lender>, secret: LeaseSecret) -> Self {
        Self::of(lender.add_holder(secret), 0, lender)
    }

    /// A stream that takes over a lease (N11); `None` if it cannot. A lease with copies of a group that `is_forbidden`
    /// to this stream is released.
    pub fn resume(
        lender: Arc<Lender>,
        request: Resume,
        is_forbidden: impl FnMut(&str) -> bool,
    ) -> Option<Self> {
        let mut borrower = Self::of(lender.resume(request)?, request.attempt, lender);
        if borrower.holder.has_group(is_forbidden) {
            borrower.release();
            return None;
        }
        Some(borrower)
    }

    fn of(holder: Arc<Holder>, attempt: u64, lender: Arc<Lender>) -> Self {
        Borrower {
            lender,
            holder,
            attempt,
            renewal: None,
            retry: MIN_RETRY,
            sent: 0,
            due: 0,
            acknowledged: 0,
        }
    }

    /// Handles a heartbeat. Call [`Borrower::poll_notices`] afterwards, for its answer. A lease is not renewed if the
    /// client has borrowed from a group that `is_forbidden` to it now.
    pub fn heartbeat(&mut self, is_forbidden: impl FnMut(&str) -> bool) {
        let rights = if self.holder.has_group(is_forbidden) { Rights::Lost } else { Rights::Kept };
        // A client that renewed without acknowledging would delay every Remove, not only one.
        let length = if self.acknowledged < self.due {
            Duration::ZERO
        } else {
            self.lender.renew(&self.holder, self.attempt, rights)
        };
        // Most of the lease is left for a late heartbeat.
        let next_heartbeat = if length.is_zero() { self.retry } else { (length / 3).max(MIN_RETRY) };
        self.retry = if length.is_zero() { (self.retry * 2).min(MAX_RETRY) } else { MIN_RETRY };
        self.renewal = Some(Renewal { lease: length - length / DRIFT_SHARE, next_heartbeat });
    }

    /// Records that the client has handled the invalidations up to this sequence.
    pub fn acknowledge(&mut self, sequence: u64) {
        let sequence = sequence.min(self.sent);
        if sequence > self.acknowledged && self.holder.is_on_stream(self.attempt) {
            self.acknowledged = sequence;
            self.lender.acknowledge(&self.holder, sequence);
        }
    }

    /// Ends the lease for good, after the client has stopped serving its copies.
    pub fn release(&mut self) {
        self.lender.release(&self.holder, self.attempt);
    }

    /// The next message for the client. A renewal comes with all earlier invalidations, so it overtakes none (N6).
    pub fn poll_notices(&mut self, cx: &mut Context<'_>) -> Poll<Notices> {
        let invalidations = self.holder.take_unsent(self.attempt, cx.waker());
        if let Some(last) = invalidations.last() {
            self.sent = last.sequence;
        }
        let renewal = self.renewal.take();
        if renewal.is_some() {
            self.due = self.sent;
        } else if invalidations.is_empty() {
            return Poll::Pending;
        }
        Poll::Ready(Notices { invalidations, renewal })
    }

    /// Records the client as a holder of a key, and only then lets `check` decide on the loan with that sequence. So a
    /// concurrent purge either finds the record, or has dropped the entry before the check (N1).
    pub(crate) fn lend<'a>(
        &self,
        group: &str,
        key: &[u8],
        tags: impl Iterator<Item = &'a str>,
        check: impl FnOnce(u64, Instant) -> Option<Loan>,
    ) -> Option<Loan> {
        let sequence = self.lender.record(&self.holder, self.attempt, group, key, tags)?;
        // The clock is read after the sequence. So if the node's own lease expires, either the check sees that, or the
        // invalidation of all copies covers this one (N10).
        check(sequence, self.lender.leases.clock().now()).inspect(|_| self.lender.count_loan())
    }
}

impl Drop for Borrower {
    fn drop(&mut self) {
        if self.holder.has_borrowed() && !is_off(Rule::OutliveStream) {
            self.lender.close_stream(&self.holder, self.attempt);
        } else {
            self.release();
        }
    }
}
