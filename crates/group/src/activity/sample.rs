//! Chooses the hits that are noted: of each entry all, every 23rd or every 251st, by how busy the group is.
//!
//! Random hits would be simpler, but their count is 5 % off until a key has had 200,000 hits. A counter in each entry
//! would be exact, but cores that read the same key would take its cache line from each other. So each thread has a
//! table of counters. Entries that share one are noted in proportion to their hits.

use std::cell::Cell;

/// The hits that one noted hit stands for, in a busy group and in a very busy one. Primes, so that keys which share a
/// counter and come in turns all get theirs.
pub(super) const SOME_HITS: u8 = 23;
pub(super) const MANY_HITS: u8 = 251;

/// A counter begins with this, and a hit that would take it below zero is noted.
const FULL: u8 = MANY_HITS - 1;

/// So many that two of the most used entries seldom share one.
const COUNTERS: usize = 16_384;

thread_local! {
    static LEFT: [Cell<u8>; COUNTERS] = const { [const { Cell::new(FULL) }; COUNTERS] };
}

/// The amount that each hit subtracts if one of so many `hits` is to be noted.
pub(super) const fn stride(hits: u8) -> u8 {
    MANY_HITS.div_ceil(hits)
}

/// Counts a hit of an entry. Returns true if it is to be noted.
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

/// Not inlined, so that a hit that is not noted changes its counter with one instruction.
#[cold]
#[inline(never)]
fn refill(counter: &Cell<u8>) {
    counter.set(FULL);
}
