//! Decides what a stream tells the node about its lease: heartbeats, acknowledgements and the release.

use std::time::Duration;

use groupcache_proto::cache as wire;

use crate::leased::Lease;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// A heartbeat is sent as soon as the lease is needed.
    Due,
    /// A heartbeat was sent at this time, and is not answered yet.
    Sent(Duration),
    /// It is too early for the next heartbeat.
    Answered,
    /// The lease has ended, and the node does not know yet.
    Releasing,
    Released,
}

/// Keeps the lease of one stream alive, and ends it when dropped.
#[derive(Debug)]
pub(super) struct Heartbeats {
    pub(super) lease: Lease,
    phase: Phase,
    /// The last handled invalidation, until it is acknowledged.
    handled: Option<u64>,
    /// The sequence of the newest loan, until it is recalled. An idle stream without loans sends no heartbeats.
    newest_loan: Option<u64>,
}

impl Heartbeats {
    pub(super) fn new(lease: Lease) -> Self {
        Heartbeats { lease, phase: Phase::Due, handled: None, newest_loan: None }
    }

    /// Handles a response whose invalidations have been applied. After a renewal, returns when to call
    /// [`Heartbeats::set_due`].
    pub(super) fn receive(&mut self, response: &wire::LeaseResponse) -> Option<Duration> {
        self.newest_loan = self.newest_loan.max(response.loans.iter().map(|loan| loan.sequence).max());
        for invalidation in &response.invalidations {
            self.handled = Some(invalidation.sequence);
            self.newest_loan.take_if(|newest| *newest < invalidation.recall_below);
        }
        let renewal = response.renewal.as_ref()?;
        let Phase::Sent(sent_at) = self.phase else { return None };
        self.phase = Phase::Answered;
        // C2: the renewal may have been in transit for any length of time.
        self.lease.renew(sent_at + Duration::from_millis(renewal.lease_ms.into()));
        let next = sent_at + Duration::from_millis(renewal.next_heartbeat_ms.into());
        Some(next.saturating_sub(self.lease.now()))
    }

    pub(super) fn set_due(&mut self) {
        if self.phase == Phase::Answered {
            self.phase = Phase::Due;
        }
    }

    /// Ends the lease, and then tells the node (C7).
    pub(super) fn release(&mut self) {
        if self.phase != Phase::Released {
            self.lease.end();
            self.phase = Phase::Releasing;
        }
    }

    /// What there is to send, if anything.
    pub(super) fn request(&self, has_calls: bool) -> Option<wire::LeaseRequest> {
        let request = wire::LeaseRequest {
            heartbeat: self.phase == Phase::Due && (has_calls || self.newest_loan.is_some()),
            acknowledged: self.handled.unwrap_or(0),
            release: self.phase == Phase::Releasing,
            ..Default::default()
        };
        (request != wire::LeaseRequest::default()).then_some(request)
    }

    /// Like [`Heartbeats::request`], and counts it as sent.
    pub(super) fn take_request(&mut self, has_calls: bool) -> Option<wire::LeaseRequest> {
        let request = self.request(has_calls)?;
        self.handled = None;
        if request.heartbeat {
            self.phase = Phase::Sent(self.lease.now());
        } else if request.release {
            self.phase = Phase::Released;
        }
        Some(request)
    }
}

impl Drop for Heartbeats {
    fn drop(&mut self) {
        self.lease.end();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::time::{Instant, advance};

    use super::*;
    use crate::answer::{Answer, Source};
    use crate::leased::LeasedCache;

    #[tokio::test(start_paused = true)]
    async fn a_renewal_counts_from_its_heartbeat_and_only_calls_and_loans_need_one() {
        let origin = Instant::now();
        let cache = Arc::new(LeasedCache::new(1 << 20, Arc::new(move || origin.elapsed())));
        let mut heartbeats = Heartbeats::new(Lease::new(cache.clone()));
        assert_eq!(heartbeats.take_request(false), None);
        assert!(heartbeats.take_request(true).unwrap().heartbeat);
        assert_eq!(heartbeats.take_request(true), None, "one heartbeat at a time");

        advance(Duration::from_millis(300)).await;
        let renewal = Some(wire::Renewal { lease_ms: 1_000, next_heartbeat_ms: 400 });
        let response =
            wire::LeaseResponse { renewal, loans: vec![wire::Loan::default()], ..Default::default() };
        assert_eq!(heartbeats.receive(&response), Some(Duration::from_millis(100)));
        let answer = Answer {
            bytes: None,
            source: Source::Main,
            age: Duration::ZERO,
            ttl: None,
            source_version: None,
        };
        heartbeats.lease.store("g", b"k", &answer.into(), wire::Loan::default(), Duration::ZERO);
        assert!(cache.look_up("g", b"k").is_some());
        advance(Duration::from_millis(700)).await;
        assert!(cache.look_up("g", b"k").is_none());

        heartbeats.set_due();
        assert!(heartbeats.request(false).unwrap().heartbeat);
        let recall = wire::Invalidation { sequence: 7, recall_below: 7, ..Default::default() };
        heartbeats.receive(&wire::LeaseResponse { invalidations: vec![recall], ..Default::default() });
        assert_eq!(
            heartbeats.take_request(false),
            Some(wire::LeaseRequest { acknowledged: 7, ..Default::default() })
        );
    }
}
