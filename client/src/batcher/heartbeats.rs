//! Decides what a stream tells the node about its lease: heartbeats, acknowledgements and the release.

use std::sync::Arc;
use std::time::Duration;

use groupcache_proto::cache as wire;
use tokio::sync::Notify;

use crate::leased::Lease;

/// A lease is renewed for this long after its last use (C10).
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Handshake {
    NotRequested,
    Requested,
    Identified,
}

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

/// Keeps a lease alive while one stream carries it, and suspends it when dropped.
pub(super) struct Heartbeats {
    pub(super) lease: Lease,
    handshake: Handshake,
    /// For the stream's first request.
    resume: Option<wire::Resume>,
    /// The last use of the lease, until it is idle.
    used_at: Option<Duration>,
    phase: Phase,
    /// The last handled invalidation, until it is acknowledged.
    handled: Option<u64>,
}

impl std::fmt::Debug for Heartbeats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Heartbeats").field("phase", &self.phase).finish_non_exhaustive()
    }
}

impl Heartbeats {
    /// Moves a lease to the stream with this writer.
    pub(super) fn new(lease: &Lease, writer: Arc<Notify>) -> Self {
        let (lease, resume) = lease.move_to(writer);
        Heartbeats {
            lease,
            handshake: Handshake::NotRequested,
            resume,
            used_at: None,
            phase: Phase::Due,
            handled: None,
        }
    }

    /// True if the stream's first request will resume an earlier lease.
    pub(super) fn is_resuming(&self) -> bool {
        self.resume.is_some()
    }

    pub(super) fn is_released(&self) -> bool {
        matches!(self.phase, Phase::Releasing | Phase::Released)
    }

    /// The first step in handling a response (C12). Returns the lease to which its invalidations apply.
    pub(super) fn identify(&mut self, response: &wire::LeaseResponse) -> Lease {
        if self.handshake == Handshake::Requested {
            self.lease.identify(&response.lease_id);
            self.handshake = Handshake::Identified;
        }
        self.lease.clone()
    }

    /// Handles a response whose invalidations have been applied. After a renewal, returns when to call
    /// [`Heartbeats::set_due`].
    pub(super) fn receive(&mut self, response: &wire::LeaseResponse) -> Option<Duration> {
        if self.is_released() {
            return None;
        }
        if let Some(invalidation) = response.invalidations.last() {
            self.handled = Some(invalidation.sequence);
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
        let now = self.lease.now();
        self.used_at.take_if(|used_at| now >= *used_at + IDLE_TIMEOUT);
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
        let heartbeat = self.phase == Phase::Due && (has_calls || self.is_needed());
        let release = self.phase == Phase::Releasing;
        if !heartbeat && !release && self.handled.is_none() {
            return None;
        }
        Some(wire::LeaseRequest {
            heartbeat,
            acknowledged: self.handled.unwrap_or(0),
            release,
            resumable: self.handshake == Handshake::NotRequested,
            resume: self.resume.clone(),
            near_hits: Vec::new(),
        })
    }

    fn is_needed(&self) -> bool {
        match self.handshake {
            // Writes may be waiting for the lease of the last stream (C11).
            Handshake::NotRequested | Handshake::Requested => self.is_resuming(),
            Handshake::Identified => self.used_at.is_some() || self.lease.is_used(),
        }
    }

    /// Notes that calls ask for loans, and returns the time.
    pub(super) fn record_calls(&mut self) -> Duration {
        *self.used_at.insert(self.lease.now())
    }

    /// Like [`Heartbeats::request`], with the hits so far, and counts it as sent.
    pub(super) fn take_request(&mut self, has_calls: bool) -> Option<wire::LeaseRequest> {
        let mut request = self.request(has_calls)?;
        if request.heartbeat || request.release {
            request.near_hits = self.lease.take_hits();
        }
        self.handled = None;
        self.resume = None;
        if self.handshake == Handshake::NotRequested {
            self.handshake = Handshake::Requested;
        }
        if request.heartbeat {
            let now = self.lease.now();
            self.phase = Phase::Sent(now);
            if self.lease.take_used() {
                self.used_at = Some(now);
            }
        } else if request.release {
            self.phase = Phase::Released;
        }
        Some(request)
    }
}

impl Drop for Heartbeats {
    fn drop(&mut self) {
        self.lease.suspend();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::time::{Instant, advance};

    use super::*;
    use crate::answer::{Answer, Source};
    use crate::leased::LeasedCache;

    fn store(lease: &Lease) {
        let answer = Answer {
            bytes: None,
            source: Source::Main,
            age: Duration::ZERO,
            ttl: None,
            source_version: None,
        };
        lease.store("g", b"k", &answer.into(), wire::Loan::default(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_renewed_only_while_it_is_used_and_is_resumed_at_once() {
        let origin = Instant::now();
        let cache = Arc::new(LeasedCache::new(1 << 20, Arc::new(move || origin.elapsed())));
        let lease = Lease::new(cache.clone());
        let writer = Arc::new(Notify::new());
        let mut heartbeats = Heartbeats::new(&lease, writer.clone());
        heartbeats.record_calls();
        assert!(heartbeats.take_request(true).unwrap().resumable);
        let renewal = Some(wire::Renewal { lease_ms: 900, next_heartbeat_ms: 300 });
        let response = wire::LeaseResponse { renewal, lease_id: "id".into(), ..Default::default() };
        store(&heartbeats.identify(&response));
        for beat in 1..=10 {
            advance(heartbeats.receive(&response).unwrap()).await;
            heartbeats.set_due();
            assert_eq!(heartbeats.take_request(false).is_some(), beat < 10);
        }

        advance(Duration::from_secs(60)).await;
        assert!(cache.look_up("g", b"k").is_none());
        assert!(writer.notified().now_or_never().is_some());
        assert!(heartbeats.take_request(false).unwrap().heartbeat);
        heartbeats.receive(&response);
        assert!(cache.look_up("g", b"k").is_some());

        drop(heartbeats);
        for attempt in 1..=2 {
            let request = Heartbeats::new(&lease, Arc::default()).take_request(false).unwrap();
            assert!(request.heartbeat && request.resumable);
            assert_eq!(request.resume, Some(wire::Resume { lease_id: "id".into(), attempt }));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_counts_from_its_heartbeat_and_only_calls_and_reads_need_one() {
        let origin = Instant::now();
        let cache = Arc::new(LeasedCache::new(1 << 20, Arc::new(move || origin.elapsed())));
        let mut heartbeats = Heartbeats::new(&Lease::new(cache.clone()), Arc::default());
        assert_eq!(heartbeats.take_request(false), None);
        assert!(heartbeats.take_request(true).unwrap().heartbeat);
        assert_eq!(heartbeats.take_request(true), None, "one heartbeat at a time");

        advance(Duration::from_millis(300)).await;
        let renewal = Some(wire::Renewal { lease_ms: 1_000, next_heartbeat_ms: 400 });
        let response = wire::LeaseResponse { renewal, lease_id: "id".into(), ..Default::default() };
        heartbeats.identify(&response);
        assert_eq!(heartbeats.receive(&response), Some(Duration::from_millis(100)));
        store(&heartbeats.lease);
        assert!(cache.look_up("g", b"k").is_some());
        advance(Duration::from_millis(700)).await;
        assert!(cache.look_up("g", b"k").is_none());

        heartbeats.set_due();
        assert!(heartbeats.take_request(false).unwrap().heartbeat);
        let recall = wire::Invalidation { sequence: 7, recall_below: 7, ..Default::default() };
        heartbeats.receive(&wire::LeaseResponse { invalidations: vec![recall], ..Default::default() });
        assert_eq!(
            heartbeats.take_request(false),
            Some(wire::LeaseRequest { acknowledged: 7, ..Default::default() })
        );
    }
}
