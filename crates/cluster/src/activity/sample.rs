//! Samples hits: every hit on an entry, every 23rd or every 251st, depending on how busy the group is.
//!
//! Random sampling would be simpler, but is 5 % off until a key has had 200,000 hits. A counter in each entry would be
//! exact, but cores that read the same key would contend for its cache line. So each thread has a table of counters.
//! Entries that share a counter are sampled in proportion to their hits.

use std::cell::Cell;

/// The sampling intervals in a busy and a very busy group. They are primes, so that alternating keys which share a
/// counter are all sampled.
pub(super) const SOME_HITS: u8 = 23;
pub(super) const MANY_HITS: u8 = 251;

/// A counter's initial value. The hit that would take it below zero is sampled.
const FULL: u8 = MANY_HITS - 1;

/// Large enough that two hot entries rarely share a counter.
const COUNTERS: usize = 16_384;

thread_local! {
    static LEFT: [Cell<u8>; COUNTERS] = const { [const { Cell::new(FULL) }; COUNTERS] };
}

/// The amount that each hit subtracts in order to sample one in `hits`.
pub(super) const fn stride(hits: u8) -> u8 {
    MANY_HITS.div_ceil(hits)
}

/// Counts a hit on an entry. Returns true if it is sampled.
#[inline(always)]
pub(super) fn is_due(entry: usize, stride: u8) -> bool {
    LEFT.with(|counters| {
        let counter = &counters[entry % COUNTERS];
        let (left, is_due) = counter.get().overflowing_sub(stride);
        counter.set(left);
        if is_due {
            refill(counter);
        }
        is_due
    })
}

/// Not inlined, so that an unsampled hit updates its counter with one instruction.
#[cold]
#[inline(never)]
fn refill(counter: &Cell<u8>) {
    counter.set(FULL);
}
