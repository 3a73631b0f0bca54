//! The outcomes of a loader's last loads. They tell a bad key from a failing source, and give the loader's health.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use groupcache_ring::hash::xxh64;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::loaders::breaker::Circuit;
use crate::loaders::failure::Failure;
use crate::loaders::verdict::{Cause, Verdict};

/// The number of consecutive failures after which a previously healthy loader counts as failing.
const MIN_FAILURES: u32 = 3;

/// A loader also counts as failing once it has refused this many different keys in a row. Some sources answer 403, or
/// redirect to a login page, when the node's credentials have expired.
const MIN_REFUSED_KEYS: u32 = 20;

/// When this many different keys have begun to fail with no success in between, the source is at fault.
const OUTAGE_KEYS: u32 = 10;

/// How long the failure of a key is remembered.
const KEY_MEMORY: Duration = Duration::from_secs(60);

/// The number of keys that are remembered. Beyond it, all are forgotten, and each bad key counts once more.
const MAX_KEYS: usize = 1024;

/// How long after a success the failures of bad keys do not affect the health. After that, every load has failed.
const SUCCESS_MEMORY: Duration = Duration::from_secs(10);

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
    Fails(Cause, Arc<str>),
}

/// What earlier loads say about a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyRecord {
    /// It has not failed lately, or only together with many others.
    Clean,
    /// Its last load has failed, and it is not known yet whether other keys load.
    Suspect,
    /// Its last load has failed, and another key has been loaded since it began to fail.
    Bad,
}

/// The results of the last loads.
#[derive(Debug, Default)]
pub(crate) struct LoadHistory {
    state: Mutex<RecentResults>,
}

#[derive(Debug, Default)]
struct RecentResults {
    successes: u64,
    last_success: Option<Instant>,
    since_success: FailureCounts,
    last_failure: Option<(Cause, Arc<str>)>,
    /// The keys whose last load has failed or was refused, by their hash.
    failed_keys: HashMap<u64, FailedKey>,
}

#[derive(Debug, Default)]
struct FailureCounts {
    loads: u32,
    failed_keys: u32,
    refused_keys: u32,
}

#[derive(Debug)]
struct FailedKey {
    /// The number of successes before its first failure.
    successes: u64,
    last_failure: Instant,
}

impl LoadHistory {
    /// Records that a key has been loaded.
    pub(crate) fn record_success(&self, key: &Key, now: Instant) {
        let mut state = self.state.lock();
        state.successes += 1;
        state.last_success = Some(now);
        state.since_success = FailureCounts::default();
        if !state.failed_keys.is_empty() {
            state.failed_keys.remove(&xxh64(key.as_bytes()));
        }
    }

    /// Records the failure of a key or, without one, of a whole batch.
    pub(crate) fn record_failure(&self, key: Option<&Key>, failure: &Failure) {
        let cause = match failure.verdict {
            Verdict::Answered | Verdict::KeyInvalid | Verdict::Unknown => return,
            Verdict::KeyRefused => Cause::Refused,
            Verdict::KeyFailed => Cause::Protocol,
            Verdict::AddressFailed(cause) | Verdict::SourceFailed(cause) => cause,
        };
        let message: String = failure.error.to_string().chars().take(MAX_FAILURE_CHARS).collect();
        let mut state = self.state.lock();
        let is_excused = cause != Cause::Unreachable
            && key.is_some_and(|key| state.record_of(key) == KeyRecord::Bad)
            && state.last_success.is_some_and(|at| at.elapsed() < SUCCESS_MEMORY);
        let new_keys = u32::from(key.is_none_or(|key| state.remember(key)));
        if is_excused {
            return;
        }
        let counts = &mut state.since_success;
        if cause == Cause::Refused {
            counts.loads = 0;
            counts.refused_keys = counts.refused_keys.saturating_add(new_keys);
        } else {
            counts.loads = counts.loads.saturating_add(1);
            counts.failed_keys = counts.failed_keys.saturating_add(new_keys);
        }
        state.last_failure = Some((cause, message.into()));
    }

    pub(crate) fn record_of(&self, key: &Key) -> KeyRecord {
        self.state.lock().record_of(key)
    }

    /// The message of the last failure; empty if there was none.
    pub(crate) fn last_failure(&self) -> Arc<str> {
        self.state.lock().last_failure.clone().map(|(_, message)| message).unwrap_or_default()
    }

    /// Returns the current health, given the state of the circuit breaker.
    pub(crate) fn health(&self, circuit: Circuit) -> Health {
        let state = self.state.lock();
        // A loader that has never returned a value probably has a wrong address, path or credentials.
        let is_failing = state.successes == 0
            || circuit != Circuit::Closed
            || state.since_success.loads >= MIN_FAILURES
            || state.since_success.refused_keys >= MIN_REFUSED_KEYS;
        match &state.last_failure {
            Some((cause, message)) if is_failing => Health::Fails(*cause, Arc::clone(message)),
            _ if state.successes > 0 => Health::Answers,
            _ => Health::NotAsked,
        }
    }
}

impl RecentResults {
    fn record_of(&self, key: &Key) -> KeyRecord {
        match self.failed_keys.get(&xxh64(key.as_bytes())).filter(|failed| failed.is_recent()) {
            Some(failed) if failed.successes < self.successes => KeyRecord::Bad,
            Some(_) if self.since_success.failed_keys < OUTAGE_KEYS => KeyRecord::Suspect,
            _ => KeyRecord::Clean,
        }
    }

    /// Remembers that a key has failed. Returns true if that is new.
    fn remember(&mut self, key: &Key) -> bool {
        let hash = xxh64(key.as_bytes());
        let last_failure = Instant::now();
        if let Some(failed) = self.failed_keys.get_mut(&hash).filter(|failed| failed.is_recent()) {
            failed.last_failure = last_failure;
            return false;
        }
        if self.failed_keys.len() >= MAX_KEYS {
            self.failed_keys.clear();
        }
        self.failed_keys.insert(hash, FailedKey { successes: self.successes, last_failure });
        true
    }
}

impl FailedKey {
    fn is_recent(&self) -> bool {
        self.last_failure.elapsed() < KEY_MEMORY
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loaders::failure::{UNAVAILABLE, failure};
    use crate::loaders::verdict::Verdict::{Answered, KeyFailed, KeyInvalid, KeyRefused, Unknown};

    const FAILED: Verdict = Verdict::SourceFailed(Cause::Unavailable);

    fn record(history: &LoadHistory, key: usize, verdict: Verdict) {
        let key = Key::new(key.to_string(), 10).unwrap();
        if verdict == Answered {
            history.record_success(&key, Instant::now());
        } else {
            history.record_failure(Some(&key), &failure("people", UNAVAILABLE, "no").with_verdict(verdict));
        }
    }

    /// The history of loads of different keys.
    fn history(verdicts: &[Verdict]) -> LoadHistory {
        let history = LoadHistory::default();
        for (key, verdict) in verdicts.iter().enumerate() {
            record(&history, key, *verdict);
        }
        history
    }

    fn after(verdicts: &[Verdict]) -> Health {
        history(verdicts).health(Circuit::Closed)
    }

    fn fails(cause: Cause) -> Health {
        Health::Fails(cause, "loader people: no".into())
    }

    #[test]
    fn a_loader_fails_from_the_first_failure_and_later_after_three_in_a_row() {
        assert_eq!(after(&[]), Health::NotAsked);
        assert_eq!(after(&[Unknown, KeyInvalid]), Health::NotAsked);
        assert_eq!(after(&[FAILED]), fails(Cause::Unavailable));
        assert_eq!(after(&[KeyRefused]), fails(Cause::Refused));
        assert_eq!(after(&[Answered, FAILED, FAILED, Unknown, FAILED]), fails(Cause::Unavailable));
        assert_eq!(after(&[Answered, KeyFailed, KeyFailed, KeyFailed]), fails(Cause::Protocol));
        assert_eq!(after(&[FAILED, FAILED, FAILED, Answered]), Health::Answers);
        assert_eq!(after(&[Answered, FAILED, FAILED]), Health::Answers);
    }

    #[test]
    fn a_loader_that_refuses_every_key_fails() {
        let history = history(&[Answered]);
        for load in 0..100 {
            record(&history, load % 19, KeyRefused);
        }
        assert_eq!(history.health(Circuit::Closed), Health::Answers);
        record(&history, 19, KeyRefused);
        assert_eq!(history.health(Circuit::Closed), fails(Cause::Refused));
    }

    #[tokio::test(start_paused = true)]
    async fn a_bad_key_affects_the_health_only_if_nothing_else_loads() {
        let history = history(&[FAILED, Answered]);
        (0..100).for_each(|_| record(&history, 0, FAILED));
        assert_eq!(history.health(Circuit::Closed), Health::Answers);
        tokio::time::advance(SUCCESS_MEMORY).await;
        (0..3).for_each(|_| record(&history, 0, FAILED));
        assert_eq!(history.health(Circuit::Closed), fails(Cause::Unavailable));
    }

    #[test]
    fn a_loader_fails_while_its_breaker_is_not_closed() {
        let history = history(&[FAILED, Answered]);
        assert_eq!(history.health(Circuit::HalfOpen), fails(Cause::Unavailable));
        assert_eq!(history.health(Circuit::Open), fails(Cause::Unavailable));
    }
}
