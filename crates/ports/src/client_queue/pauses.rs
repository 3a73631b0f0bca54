//! Notices that the whole process has stood still. Requests have then waited in their sockets instead of the queue.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// A shorter standstill happens on a busy host, and few clients give up during it.
pub(crate) const MIN_PAUSE: Duration = Duration::from_secs(1);

const TICK: Duration = Duration::from_millis(100);

/// The ticks after a pause in which the sockets are read. They take longer if the workers are slow.
const TICKS_TO_CATCH_UP: u32 = 3;

/// Tells whether a pause has just ended. It needs [`Pauses::tick_forever`].
#[derive(Debug, Default)]
pub(crate) struct Pauses(Mutex<Option<Tick>>);

#[derive(Clone, Copy, Debug)]
struct Tick {
    at: Instant,
    left_to_catch_up: u32,
}

impl Pauses {
    pub(super) async fn tick_forever(&self) {
        loop {
            self.tick(Instant::now());
            sleep(TICK).await;
        }
    }

    fn tick(&self, now: Instant) {
        let mut last = self.0.lock();
        let left_to_catch_up = match *last {
            Some(last) if now >= last.at + MIN_PAUSE => TICKS_TO_CATCH_UP,
            Some(last) => last.left_to_catch_up.saturating_sub(1),
            None => 0,
        };
        *last = Some(Tick { at: now, left_to_catch_up });
    }

    /// The earliest time at which the next pause can end; `None` if one has just ended. A socket may be read before the
    /// first tick after it.
    pub(crate) fn next_end(&self, now: Instant) -> Option<Instant> {
        let last = self.0.lock().unwrap_or(Tick { at: now, left_to_catch_up: 0 });
        Some(last.at + MIN_PAUSE).filter(|end| now < *end && last.left_to_catch_up == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_counts_until_the_sockets_are_read_and_a_short_stall_never() {
        let pauses = Pauses::default();
        let mut now = Instant::now();
        pauses.tick(now);
        now += MIN_PAUSE / 2;
        assert_eq!(pauses.next_end(now), Some(now + MIN_PAUSE / 2));
        pauses.tick(now);

        now += MIN_PAUSE;
        for _ in 0..=TICKS_TO_CATCH_UP {
            assert_eq!(pauses.next_end(now), None);
            pauses.tick(now);
            now += TICK;
        }
        assert!(pauses.next_end(now).is_some());
    }
}
