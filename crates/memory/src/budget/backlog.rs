//! Admission control for one queue: measures how fast it moves, and rejects values that would be too late.
//!
//! As in CoDel, a burst is told apart from overload by how long the queue has existed. In a burst, a response may wait
//! for all the time that its call has left. In overload a long queue serves no more calls than a short one, and serves
//! them so late that clients give up while they read, so a response may wait for only half of that time.

use std::time::Duration;

use tokio::time::Instant;

/// A response is not rejected until the queue has been observed for 1/8 of the time that the response has left.
const OBSERVATION_DIVISOR: u32 = 8;

/// The rate is measured over the current and the previous window. A window lasts at least this long, and until this
/// many times the memory of the queue was granted.
const WINDOW: Duration = Duration::from_millis(500);
const WINDOW_TURNOVERS: u64 = 2;

/// An overloaded queue can be empty for a moment, when many responses finish at once. It keeps its measurements if it
/// fills again within this time.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// The history of a queue since responses began to wait in it.
#[derive(Debug)]
pub(super) struct Backlog {
    /// The memory that the queue had then.
    capacity: u64,
    since: Instant,
    /// The start of the current window, and the bytes granted in it.
    window: (Instant, u64),
    /// The length of the previous window, and the bytes granted in it.
    previous: (Duration, u64),
    has_rejected: bool,
    /// When the queue became empty, if it had rejected a response by then.
    paused: Option<Instant>,
}

impl Backlog {
    /// The backlog of a queue that was empty until now, and has `capacity` bytes.
    pub(super) fn begin(earlier: Option<Backlog>, capacity: u64, now: Instant) -> Self {
        if let Some(mut earlier) = earlier
            && let Some(pause) = earlier.paused.take().map(|paused| now - paused)
            && pause <= MAX_PAUSE
        {
            // The time without demand says nothing about the rate.
            earlier.window.0 += pause;
            return earlier;
        }
        // The first estimates are optimistic: all the memory could be released at any moment.
        let previous = (Duration::ZERO, capacity);
        Backlog { capacity, since: now, window: (now, 0), previous, has_rejected: false, paused: None }
    }

    /// Records that the queue is empty.
    pub(super) fn end(&mut self, now: Instant) {
        self.paused = std::mem::take(&mut self.has_rejected).then_some(now);
    }

    /// Records that a response was granted `bytes`, after which the queue's responses hold `held`. If its deadline will
    /// cut it short, it counts only in part: a queue that is emptied by timeouts is not fast.
    pub(super) fn count_granted(&mut self, bytes: u64, held: u64, deadline: Option<Instant>) {
        let part = deadline.map_or(1.0, |deadline| {
            let now = Instant::now();
            // The result of 0/0 is not a number, which `min` ignores.
            ((deadline - now).as_secs_f64() / (held as f64 * self.seconds_per_byte(now))).min(1.0)
        });
        self.window.1 += (bytes as f64 * part) as u64;
    }

    /// Whether a response may join the queue. It needs `ahead` more bytes to be granted, and the responses that are
    /// being sent have `held` bytes.
    pub(super) fn admits(&mut self, ahead: u64, held: u64, now: Instant, deadline: Instant) -> bool {
        let seconds_per_byte = self.seconds_per_byte(now);
        let length = now - self.window.0;
        let granted = self.window.1;
        if length >= WINDOW && granted / WINDOW_TURNOVERS >= self.capacity {
            self.previous = (length, granted);
            self.window = (now, 0);
        }
        let left = deadline - now;
        let age = now - self.since;
        if age < left / OBSERVATION_DIVISOR {
            return true;
        }
        // Sending takes as long as the queue needs to replace what it holds (Little's law).
        let spare = left.as_secs_f64() - held as f64 * seconds_per_byte;
        let allowed = (spare - age.as_secs_f64()).max(spare / 2.0);
        let admits = ahead as f64 * seconds_per_byte <= allowed;
        self.has_rejected |= !admits;
        admits
    }

    fn seconds_per_byte(&self, now: Instant) -> f64 {
        (self.previous.0 + (now - self.window.0)).as_secs_f64() / (self.previous.1 + self.window.1) as f64
    }
}
