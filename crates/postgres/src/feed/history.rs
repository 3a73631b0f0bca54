//! Decides whether the server of a new connection continues the history that a feed has seen so far.
//!
//! A server that has crashed or was restored from a snapshot, or a standby that lacks the last commits, sends no change
//! for the rows that it has lost.

use crate::feed::observer::{Run, SlotState};
use crate::identity::Identity;

/// What a node has seen of a feed's server.
#[derive(Debug, Default)]
pub struct History {
    run: Option<Run>,
    /// The latest state of the slot, and the highest known position in the WAL.
    slot: SlotState,
    end: u64,
    /// True if the server still responded when its connection was given up.
    is_alive: bool,
}

impl History {
    /// The server of the last connection.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        self.run.map(|run| run.identity)
    }

    /// Records a new connection. Returns false unless its server has all commits that were visible before.
    pub fn continue_with(&mut self, run: Run, slot: SlotState) -> bool {
        let continues = self.run.is_none_or(|former| self.is_continued(former, run, slot));
        *self = History { run: Some(run), slot, end: slot.inserted, is_alive: false };
        continues
    }

    fn is_continued(&self, former: Run, run: Run, slot: SlotState) -> bool {
        let has_statistics = former.statistics_since == run.statistics_since;
        if (former.identity, former.recovered_to) == (run.identity, run.recovered_to) {
            return has_statistics && slot.inserted >= self.end;
        }
        // While two servers run, loads may have read from either.
        if self.is_alive || former.identity.system != run.identity.system {
            return false;
        }
        // The current position proves nothing: a restored server soon writes past the end of the lost WAL.
        let Some(start) = run.recovered_to.or(run.shut_down_at) else { return false };
        if former.identity.timeline == run.identity.timeline {
            // Any session can turn off `synchronous_commit`. Loads may then have read a commit after the last poll,
            // which a crash has lost without a trace.
            let has_crashed = run.recovered_to.is_some() || !has_statistics;
            // The slot reveals a restored server that has been restarted once more.
            return !has_crashed && start >= self.end && slot.restart >= self.slot.restart;
        }
        // A synchronous standby has every visible commit, though perhaps not the end of the WAL.
        let is_promoted = run.identity.timeline > former.identity.timeline;
        is_promoted && self.slot.fails_over && slot.exists && start >= self.slot.confirmed
    }

    /// Records a poll of the slot.
    pub fn note_slot(&mut self, slot: SlotState) {
        self.slot = slot;
        self.note_position(slot.inserted);
    }

    /// Records that the WAL has reached this position.
    pub fn note_position(&mut self, position: u64) {
        self.end = self.end.max(position);
    }

    /// Records that the server still responds although its connection is given up.
    pub fn note_alive(&mut self) {
        self.is_alive = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEEN: SlotState = SlotState {
        exists: true,
        is_in_use: true,
        restart: 70,
        confirmed: 80,
        written: 90,
        inserted: 100,
        fails_over: false,
        may_fail_over: None,
        may_be_standby: false,
    };

    fn run(system: i64, timeline: u32, started: i64, recovered_to: Option<u64>) -> Run {
        let identity = Identity { system, timeline: Some(timeline), in_recovery: false, started };
        Run { identity, recovered_to, shut_down_at: None, statistics_since: None }
    }

    fn history(slot: SlotState) -> History {
        let mut history = History::default();
        assert!(history.continue_with(run(1, 2, 1, None), slot));
        history
    }

    /// Catches: rows of lost commits that stay cached, and a cache that is flushed by every restart.
    #[test]
    fn a_server_continues_only_if_it_started_with_all_that_was_seen() {
        let later = SlotState { inserted: 500, ..SEEN };
        for (what, run, slot, continues) in [
            ("the same process", run(1, 2, 1, None), later, true),
            ("its memory was restored", run(1, 2, 1, None), SlotState { inserted: 99, ..SEEN }, false),
            ("a restart", Run { shut_down_at: Some(100), ..run(1, 2, 2, None) }, later, true),
            ("a crash", run(1, 2, 2, Some(100)), later, false),
            ("a backend's crash lost commits", run(1, 2, 1, Some(99)), later, false),
            ("a restore", Run { shut_down_at: Some(99), ..run(1, 2, 2, None) }, later, false),
            (
                "a restore and a restart",
                Run { shut_down_at: Some(400), ..run(1, 2, 2, None) },
                SlotState { restart: 69, ..later },
                false,
            ),
            ("an unknown start", run(1, 2, 2, None), later, false),
            ("another system", run(2, 2, 2, Some(100)), later, false),
            ("an asynchronous standby", run(1, 3, 2, Some(100)), later, false),
        ] {
            assert_eq!(history(SEEN).continue_with(run, slot), continues, "{what}");
        }
    }

    #[test]
    fn a_synchronous_standby_continues_unless_the_former_primary_still_runs() {
        let slot = SlotState { fails_over: true, ..SEEN };
        assert!(history(slot).continue_with(run(1, 3, 2, Some(80)), SEEN));
        assert!(!history(slot).continue_with(run(1, 3, 2, Some(79)), SEEN));
        assert!(!history(slot).continue_with(run(1, 1, 2, Some(100)), SEEN));
        let mut left = history(slot);
        left.note_alive();
        assert!(!left.continue_with(run(1, 3, 2, Some(100)), SEEN));
    }
}
