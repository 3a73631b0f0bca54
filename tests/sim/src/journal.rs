//! The event log of a run: a digest of all events, and the most recent ones for display.

use std::collections::VecDeque;
use std::fmt::Write;

/// The maximum number of events that are kept as text.
const MAX_EVENTS: usize = 200_000;

/// The events of a run.
#[derive(Debug)]
pub struct Journal {
    digest: u64,
    count: u64,
    /// The last events with their times; `None` if they are not kept.
    events: Option<VecDeque<(u64, String)>>,
}

impl Journal {
    /// An empty journal. With `keep` it keeps its events for [`Journal::tail`].
    #[must_use]
    pub fn new(keep: bool) -> Self {
        Journal { digest: 0xCBF2_9CE4_8422_2325, count: 0, events: keep.then(VecDeque::new) }
    }

    /// Adds an event.
    pub fn note(&mut self, at: u64, what: &'static str, node: usize, subject: u64, detail: u64) {
        self.count += 1;
        for byte in what.bytes() {
            self.mix(u64::from(byte));
        }
        for word in [at, node as u64, subject, detail] {
            self.mix(word);
        }
        self.describe(at, || format!("n{node} {what} {subject} {detail}"));
    }

    /// Adds a line that is only displayed, and is no part of the digest.
    pub fn describe(&mut self, at: u64, text: impl FnOnce() -> String) {
        if let Some(events) = &mut self.events {
            if events.len() == MAX_EVENTS {
                events.pop_front();
            }
            events.push_back((at, text()));
        }
    }

    /// A hash of all events: runs with the same events have the same digest.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The number of events.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The events since a time, one per line.
    #[must_use]
    pub fn tail(&self, since: u64) -> String {
        let mut text = String::new();
        for (at, event) in self.events.iter().flatten().filter(|(at, _)| *at >= since) {
            let _ = writeln!(text, "{:>7}.{:03} {event}", at / 1000, at % 1000);
        }
        text
    }

    fn mix(&mut self, word: u64) {
        self.digest = (self.digest ^ word).wrapping_mul(0x0000_0100_0000_01B3).rotate_left(23);
    }
}
