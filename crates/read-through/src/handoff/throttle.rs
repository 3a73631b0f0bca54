//! Limits the memory, bandwidth and CPU time that the handoffs to one node take together.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

/// Pages that are copied at a time. Each has about 1 MiB of entries, or one larger value.
const CONCURRENT_PAGES: usize = 4;

/// Half of a gigabit link, which leaves the rest to Gets.
const BYTES_PER_SECOND: u64 = 64 << 20;

/// What an entry counts besides its bytes. Small entries cost CPU time rather than bandwidth.
const BYTES_PER_ENTRY: usize = 512;

/// The [cost] of one call: what the rate allows in a millisecond, which is the resolution of timers.
pub(super) const CALL_COST: usize = (BYTES_PER_SECOND / 1_000) as usize;

/// What an entry of this size counts against the rate.
pub(super) fn cost(bytes: usize) -> usize {
    bytes + BYTES_PER_ENTRY
}

/// The limits that the groups of a node share.
#[derive(Debug)]
pub struct Throttle {
    /// It is fair, so groups and donors take turns.
    pub(super) pages: Semaphore,
    /// When the entries so far have used up their time.
    busy_until: Mutex<Option<Instant>>,
}

impl Default for Throttle {
    fn default() -> Self {
        Throttle { pages: Semaphore::new(CONCURRENT_PAGES), busy_until: Mutex::default() }
    }
}

impl Throttle {
    /// Waits for the turn of a call with this [cost]. Calls are spread evenly, because Gets wait behind a burst.
    pub(super) async fn pace(&self, cost: usize) {
        let now = Instant::now();
        let time = Duration::from_micros(cost as u64 * 1_000_000 / BYTES_PER_SECOND);
        let start = {
            let mut busy_until = self.busy_until.lock();
            let start = busy_until.map_or(now, |until| until.max(now));
            *busy_until = Some(start + time);
            start
        };
        if start > now {
            sleep_until(start).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn calls_that_are_ready_together_start_a_millisecond_apart() {
        let throttle = Throttle::default();
        let start = Instant::now();
        let call = async |_| {
            throttle.pace(CALL_COST).await;
            start.elapsed().as_millis()
        };
        assert_eq!(join_all((0..4).map(call)).await, [0, 1, 2, 3]);
    }
}
