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
    /// Every call.
    Mixed,
}

impl Usage {
    /// All of them.
    pub const ALL: [Usage; 4] = [Usage::Value, Usage::Lock, Usage::Counter, Usage::Mixed];

    /// The next call. `random(n)` returns a number below `n`.
    pub fn next_call(self, history: &History, mut random: impl FnMut(u64) -> u64) -> Call {
        let value = history.new_value();
        let ttl = (random(4) == 0).then(|| Duration::from_millis([200, 1000, 3000][random(3) as usize]));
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
        ];
        let weights: [u64; 8] = match self {
            Usage::Value => [16, 3, 0, 0, 0, 1, 0, 0],
            Usage::Lock => [0, 1, 8, 2, 0, 3, 0, 3],
            Usage::Counter => [4, 0, 0, 1, 8, 0, 0, 0],
            Usage::Mixed => [8, 3, 2, 2, 2, 1, 2, 1],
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
