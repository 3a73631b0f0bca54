//! The health of a loader, derived from the results of its last loads.

use std::sync::Arc;

use groupcache_group::loader::LoadError;
use parking_lot::Mutex;

use crate::loaders::breaker::{Circuit, Verdict};

/// The number of consecutive failures after which a previously healthy loader counts as failing. Fewer may be caused by
/// individual bad keys.
const MIN_FAILURES: u32 = 3;

/// Maximum length of a reported failure.
const MAX_FAILURE_CHARS: usize = 300;

/// The health of a loader, for one group at this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// No load has ended yet.
    NotAsked,
    /// The loader answers.
    Answers,
    /// The loader fails, with this message.
    Fails(Arc<str>),
}

/// The results of the last loads.
#[derive(Debug, Default)]
pub(crate) struct LoadHistory {
    state: Mutex<RecentResults>,
}

#[derive(Debug, Default)]
struct RecentResults {
    has_answered: bool,
    failures: u32,
    failure: Arc<str>,
}

impl LoadHistory {
    /// Records the result of a load.
    pub(crate) fn record(&self, verdict: Verdict, error: Option<&LoadError>) {
        let mut state = self.state.lock();
        match verdict {
            Verdict::Unknown => {}
            Verdict::Answered => {
                state.has_answered = true;
                state.failures = 0;
            }
            Verdict::Rejected if state.has_answered => state.failures = 0,
            // A loader that has rejected every request is probably misconfigured, for example with the wrong path.
            Verdict::Rejected | Verdict::Failed => {
                state.failures = state.failures.saturating_add(1);
                if let Some(LoadError::Failed { message, .. }) = error {
                    state.failure = message.chars().take(MAX_FAILURE_CHARS).collect::<String>().into();
                }
            }
        }
    }

    /// The message of the last failure; empty if there was none.
    pub(crate) fn last_failure(&self) -> Arc<str> {
        Arc::clone(&self.state.lock().failure)
    }

    /// Returns the current health, given the state of the circuit breaker.
    pub(crate) fn health(&self, circuit: Circuit) -> Health {
        let state = self.state.lock();
        // If the first load fails, the loader's address is probably wrong.
        let min_failures = if state.has_answered { MIN_FAILURES } else { 1 };
        if circuit != Circuit::Closed || state.failures >= min_failures {
            Health::Fails(Arc::clone(&state.failure))
        } else if state.has_answered {
            Health::Answers
        } else {
            Health::NotAsked
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loaders::failure::{UNAVAILABLE, failure};

    fn after(verdicts: &[Verdict]) -> Health {
        let history = LoadHistory::default();
        let error = failure("people", UNAVAILABLE, "it is down").error;
        for verdict in verdicts {
            history.record(*verdict, (*verdict != Verdict::Answered).then_some(&error));
        }
        history.health(Circuit::Closed)
    }

    #[test]
    fn a_loader_fails_from_the_first_failure_and_later_after_three_in_a_row() {
        use Verdict::{Answered, Failed, Rejected, Unknown};
        let fails = Health::Fails("loader people: it is down".into());
        assert_eq!(after(&[]), Health::NotAsked);
        assert_eq!(after(&[Unknown]), Health::NotAsked);
        assert_eq!(after(&[Failed]), fails);
        assert_eq!(after(&[Rejected]), fails);
        assert_eq!(after(&[Answered, Failed, Failed, Unknown, Failed]), fails);
        assert_eq!(after(&[Failed, Failed, Failed, Answered]), Health::Answers);
        assert_eq!(after(&[Answered, Failed, Failed]), Health::Answers);
        assert_eq!(after(&[Answered, Rejected, Rejected, Rejected, Rejected]), Health::Answers);
        assert_eq!(after(&[Rejected, Rejected, Rejected]), fails, "it has refused every request");
    }

    #[test]
    fn a_loader_fails_while_its_breaker_is_not_closed() {
        let history = LoadHistory::default();
        history.record(Verdict::Answered, None);
        assert_eq!(history.health(Circuit::HalfOpen), Health::Fails("".into()));
        assert_eq!(history.health(Circuit::Open), Health::Fails("".into()));
    }
}
