//! Keeps the nodes' clocks of use at the pace of the fastest.
//!
//! Writes may fill only some nodes. The entries of the others would then never age, and their uses would not be
//! reported before a full replica nominates them.

use crate::recency::{ANNOUNCED_TICKS, Recency};

pub(super) struct ClockSync {
    /// The tick at which the layout was activated. Nodes compare the time since then.
    origin: u32,
    /// The ticks from writes when this node last knew that the others are not behind.
    shared: u32,
}

impl ClockSync {
    pub(super) fn new(recency: &Recency) -> Self {
        ClockSync { origin: recency.tick(), shared: recency.ticks_from_writes() }
    }

    /// The time to tell the other nodes, if they may have fallen behind.
    pub(super) fn announcement(&mut self, recency: &Recency) -> Option<u32> {
        if recency.ticks_from_writes().wrapping_sub(self.shared) < ANNOUNCED_TICKS {
            return None;
        }
        self.shared = recency.ticks_from_writes();
        Some(recency.tick().wrapping_sub(self.origin))
    }

    pub(super) fn follow(&mut self, recency: &Recency, announced: u32) {
        let behind = self.origin.wrapping_add(announced).wrapping_sub(recency.tick());
        if behind.cast_signed() >= 0 {
            recency.advance(behind);
            recency.has_work.notify_one();
            self.shared = recency.ticks_from_writes();
        }
    }
}
