//! The clock on which clients state when the attempt of a write expires.

use std::time::Duration;

use groupcache_cluster::simulation::random_state;
use groupcache_proto::cache::NodeTime;
use tokio::time::Instant;

/// Counts from the start of this process. It is named by a random number, so that an attempt that reaches a successor,
/// or another node behind a proxy, is not compared with the wrong clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct AttemptClock {
    process: u64,
    started: Instant,
}

impl AttemptClock {
    pub(super) fn start(now: Instant) -> Self {
        AttemptClock { process: random_state().hash_one(0u8), started: now }
    }

    /// Rounds down, so that clients know a time that this clock has reached.
    pub(super) fn time_at(&self, now: Instant) -> NodeTime {
        let elapsed = now.saturating_duration_since(self.started);
        NodeTime {
            process: self.process,
            milliseconds: u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
        }
    }

    /// The expiry for this process among those of an attempt; a time in the past if there is none.
    pub(super) fn expiry(&self, expiries: &[NodeTime]) -> Instant {
        let Some(own) = expiries.iter().find(|expiry| expiry.process == self.process) else {
            return self.started;
        };
        self.started.checked_add(Duration::from_millis(own.milliseconds)).unwrap_or(self.started)
    }
}
