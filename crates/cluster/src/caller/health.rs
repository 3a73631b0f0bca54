//! Outlier detection for one client's getters of one group.

/// A client is ejected after this many consecutive failures. That costs it nothing unless other clients wait for the
/// same key, so the limit is lower than for a loader's pods.
const MAX_FAILURES: u32 = 3;

/// What the end of an attempt says about its getter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Succeeded,
    /// It has returned an error, or nothing while its caller waited.
    Failed,
    TimedOut,
}

/// Attempt ids grow, so the newest id at the time of an event tells which attempts have started after it.
#[derive(Debug, Default)]
pub(super) struct GetterHealth {
    failures: u32,
    newest_at_success: u64,
    newest_at_failure: u64,
}

impl GetterHealth {
    pub(super) fn is_ejected(&self) -> bool {
        self.failures >= MAX_FAILURES
    }

    /// Records the end of the attempt `id`, while `newest` is the id of the last one that has started.
    pub(super) fn record(&mut self, verdict: Verdict, id: u64, newest: u64) {
        match verdict {
            Verdict::Succeeded => {
                self.failures = 0;
                self.newest_at_success = newest;
            }
            // If other keys were loaded meanwhile, the key is more likely at fault than the client.
            Verdict::TimedOut if id > self.newest_at_success => self.failures = MAX_FAILURES,
            // Attempts that ran together, such as those of a batch, fail as one.
            Verdict::Failed | Verdict::TimedOut if id > self.newest_at_failure => {
                self.failures = self.failures.saturating_add(1);
                self.newest_at_failure = newest;
            }
            Verdict::Failed | Verdict::TimedOut => {}
        }
    }
}
