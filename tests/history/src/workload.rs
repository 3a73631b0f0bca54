//! Chooses the calls for a key, as applications use one.

use std::time::Duration;

use crate::history::History;
use crate::operation::Call;

/// How a key is used. A narrow mix of calls makes some races far more likely than a mix of all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// Mostly read, so that nodes make hot copies.
    Value,
    /// Taken, renewed and released, and never read.
    Lock,
    /// Incremented and read.
    Counter,
    /// Calls of all the kinds above.
    Mixed,
    /// Always has a short TTL, and is read, incremented and renewed around the time that it expires.
    Expiring,
    /// Mostly read, and changed by conditional writes, which do nothing if the primary has evicted it.
    Session,
    /// Mostly written, so that many such keys keep a group full. No call depends on the bytes of its value.
    Page,
}

impl Usage {
    /// The usages of the hot keys in a group with free memory.
    pub const WITH_FREE_MEMORY: [Usage; 5] =
        [Usage::Value, Usage::Lock, Usage::Counter, Usage::Mixed, Usage::Expiring];

    /// Those in a full group.
    pub const WHEN_FULL: [Usage; 5] =
        [Usage::Session, Usage::Lock, Usage::Counter, Usage::Mixed, Usage::Expiring];

    /// The next call. `random(n)` returns a number below `n`.
    pub fn next_call(self, history: &History, mut random: impl FnMut(u64) -> u64) -> Call {
        let value = history.new_value();
        let short_ttl = Duration::from_millis([5, 15, 100, 400][random(4) as usize]);
        let ttl = if self == Usage::Expiring {
            Some(short_ttl)
        } else {
            (random(4) == 0).then(|| Duration::from_millis([200, 1000, 3000][random(3) as usize]))
        };
        let calls = [
            Call::Get,
            Call::Set(value, ttl),
            Call::SetIfAbsent(value, ttl),
            Call::CompareAndSet(history.last_value().unwrap_or(1), value),
            // Different amounts show which of the failed increments took effect.
            Call::Increment(value / 1000),
            Call::Delete,
            Call::DeleteAndCount,
            Call::GetAndDelete,
            Call::SetIfPresent(value),
            Call::CompareAndDelete(history.last_value().unwrap_or(1)),
            Call::Expire(short_ttl),
        ];
        let weights: [u64; 11] = match self {
            Usage::Value => [16, 3, 0, 0, 0, 1, 0, 0, 0, 0, 0],
            Usage::Lock => [0, 1, 8, 2, 0, 3, 0, 3, 0, 0, 0],
            Usage::Counter => [4, 0, 0, 1, 8, 0, 0, 0, 0, 0, 0],
            Usage::Mixed => [8, 3, 2, 2, 2, 1, 2, 1, 0, 0, 0],
            Usage::Expiring => [14, 2, 2, 0, 3, 0, 0, 0, 0, 0, 3],
            Usage::Session => [24, 0, 3, 0, 0, 0, 0, 0, 2, 1, 0],
            Usage::Page => [3, 10, 2, 0, 0, 0, 1, 0, 2, 0, 0],
        };
        let mut left = random(weights.iter().sum());
        for (call, weight) in calls.into_iter().zip(weights) {
            if left < weight {
                return call;
            }
            left -= weight;
        }
        Call::Get
    }
}
