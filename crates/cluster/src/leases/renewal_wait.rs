//! How long calls wait for the lease under a new view. They are correct without the wait, but Gets would load entries
//! that the node still has.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

/// Enough for all voters to respond, even if some must fetch the view first. Voters that take longer are unreachable or
/// short of CPU.
const USUAL_WAIT_NANOS: u64 = 100_000_000;

/// A renewal under a new view can take two heartbeats, and each side may have to fetch a view from the other.
const CALLS_PER_RENEWAL: u64 = 4;

/// Times are nanoseconds since the process started, and 0 if the lease has arrived or is not expected.
#[derive(Debug, Default)]
pub struct RenewalWait {
    /// The end of the usual wait at a node that served until the view changed.
    awaited_until: AtomicU64,
    /// The same for read-through groups, which also wait for a first lease, and through several views in a row.
    expected_until: AtomicU64,
    call_delay: AtomicU64,
    end: Notify,
}

impl RenewalWait {
    /// How much longer than usual a call to a voter may take, because either node is short of CPU.
    #[must_use]
    pub fn call_delay(&self) -> Duration {
        Duration::from_nanos(self.call_delay.load(Ordering::Relaxed))
    }

    /// Sets [`RenewalWait::call_delay`].
    pub fn set_call_delay(&self, delay: Duration) {
        self.call_delay.store(u64::try_from(delay.as_nanos()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// False if no call waits. Every miss asks, so this needs no clock.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        self.expected_until.load(Ordering::Acquire) > 0
    }

    /// A node that has lost its lease may need far more than a round trip to get another, so nothing waits there.
    pub(super) fn begin(&self, served: bool, was_joining: bool, now: u64) {
        let until = now.saturating_add(USUAL_WAIT_NANOS);
        if served {
            self.awaited_until.store(until, Ordering::Release);
        }
        if served || was_joining || !self.expected(Duration::MAX, now).is_zero() {
            self.expected_until.store(until, Ordering::Release);
        }
    }

    pub(super) fn end(&self) {
        self.awaited_until.store(0, Ordering::Release);
        self.expected_until.store(0, Ordering::Release);
        self.end.notify_waiters();
    }

    /// Waits until the lease has arrived, or is no longer expected.
    pub(super) async fn ended(&self) {
        loop {
            let end = self.end.notified();
            if !self.has_begun() {
                return;
            }
            end.await;
        }
    }

    /// The rest of the wait of a key-value group.
    pub(super) fn awaited(&self, now: u64) -> Duration {
        Duration::from_nanos(self.awaited_until.load(Ordering::Acquire).saturating_sub(now))
    }

    /// The rest of the wait of a read-through group. While nodes are short of CPU it grows up to `spare_time`, because
    /// loads would delay the renewals even more.
    pub(super) fn expected(&self, spare_time: Duration, now: u64) -> Duration {
        let until = self.expected_until.load(Ordering::Acquire);
        if until == 0 {
            return Duration::ZERO;
        }
        let delay = self.call_delay.load(Ordering::Relaxed).saturating_mul(CALLS_PER_RENEWAL);
        let usual = Duration::from_nanos(until.saturating_sub(now));
        let longest = Duration::from_nanos(until.saturating_add(delay).saturating_sub(now));
        spare_time.clamp(usual, longest)
    }
}
