//! A client's stream as the lender sees it: its heartbeats, its acknowledgements, and one lease after another.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use groupcache_cluster::simulation::{Rule, is_off};
use tokio::time::Instant;

use crate::lending::holder::Holder;
use crate::lending::lender::Lender;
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
    /// The last lease, which may have expired.
    lease: Option<Arc<Holder>>,
    is_released: bool,
    renewal: Option<Renewal>,
    retry: Duration,
    /// The sequences of the last invalidation that was sent, that was sent with or before the last renewal, and that
    /// was acknowledged.
    sent: u64,
    due: u64,
    acknowledged: u64,
}

impl Borrower {
    /// A stream without a lease.
    #[must_use]
    pub fn new(lender: Arc<Lender>) -> Self {
        Borrower {
            lender,
            lease: None,
            is_released: false,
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
        let now = self.lender.leases.clock().now();
        let current = self.lease.as_ref().filter(|holder| now < holder.lease_end());
        // A client that renewed without acknowledging would delay every Remove, not only one.
        let is_refused = self.is_released
            || self.acknowledged < self.due
            || current.is_some_and(|holder| holder.has_group(is_forbidden));
        let length = if is_refused { Duration::ZERO } else { self.lender.renew(&mut self.lease) };
        // Heartbeats are all that idle clients cost. After half of the lease, one can still be two seconds late.
        let next_heartbeat = if length.is_zero() { self.retry } else { (length / 2).max(MIN_RETRY) };
        self.retry = if length.is_zero() { (self.retry * 2).min(MAX_RETRY) } else { MIN_RETRY };
        self.renewal = Some(Renewal { lease: length - length / DRIFT_SHARE, next_heartbeat });
    }

    /// Records that the client has handled the invalidations up to this sequence.
    pub fn acknowledge(&mut self, sequence: u64) {
        let sequence = sequence.min(self.sent);
        if let Some(holder) = self.lease.as_ref().filter(|_| sequence > self.acknowledged) {
            self.acknowledged = sequence;
            self.lender.acknowledge(holder, sequence);
        }
    }

    /// Ends the lease for good, after the client has stopped serving its copies.
    pub fn release(&mut self) {
        self.is_released = true;
        if let Some(holder) = self.lease.take() {
            self.lender.release(&holder);
        }
    }

    /// The next message for the client. A renewal comes with all earlier invalidations, so it overtakes none (N6).
    pub fn poll_notices(&mut self, cx: &mut Context<'_>) -> Poll<Notices> {
        let invalidations =
            self.lease.as_ref().map(|holder| holder.take_unsent(cx.waker())).unwrap_or_default();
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
    pub(crate) fn lend(
        &self,
        group: &str,
        key: &[u8],
        check: impl FnOnce(u64, Instant) -> Option<Loan>,
    ) -> Option<Loan> {
        let holder = self.lease.as_ref()?;
        let now = self.lender.leases.clock().now();
        let sequence = self.lender.record(holder, group, key, now)?;
        check(sequence, now).inspect(|_| self.lender.count_loan())
    }
}

impl Drop for Borrower {
    fn drop(&mut self) {
        let has_borrowed = self.lease.as_ref().is_some_and(|holder| holder.has_group(|_| true));
        if !has_borrowed || is_off(Rule::OutliveStream) {
            self.release();
        }
    }
}
