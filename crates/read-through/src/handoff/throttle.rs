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
const BYTES_PER_ENTRY: usize = 256;

/// The limits that the groups of a node share.
#[derive(Debug)]
pub struct Throttle {
    /// It is fair, so groups and donors take turns.
    pub(super) pages: Semaphore,
    /// For the key list of a donor that has no pages, which takes several MiB.
    pub(super) whole_list: Semaphore,
    /// When the entries so far have used up their time.
    busy_until: Mutex<Option<Instant>>,
}

impl Default for Throttle {
    fn default() -> Self {
        Throttle {
            pages: Semaphore::new(CONCURRENT_PAGES),
            whole_list: Semaphore::new(1),
            busy_until: Mutex::default(),
        }
    }
}

impl Throttle {
    /// Waits until the rate allows for these entries, which were requested at `since`.
    pub(super) async fn pace(&self, entries: usize, bytes: usize, since: Instant) {
        let cost = (bytes + entries * BYTES_PER_ENTRY) as u64;
        let time = Duration::from_micros(cost * 1_000_000 / BYTES_PER_SECOND);
        let until = {
            let mut busy_until = self.busy_until.lock();
            let start = busy_until.map_or(since, |until| until.max(since));
            *busy_until.insert(start + time)
        };
        sleep_until(until).await;
    }
}
