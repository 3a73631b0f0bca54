//! Chooses the hits that are noted: about every 127th of each entry.
//!
//! Random hits would be simpler, but their count is 5 % off until a key has had 200,000 hits. A counter in each entry
//! would be exact, but cores that read the same key would take its cache line from each other. So each thread has a
//! table of counters. Entries that share one are noted in proportion to their hits.
//!
//! A hit subtracts a stride from its counter, and is noted if the counter wraps around. That takes two instructions.

use std::cell::Cell;

/// The stride of a busy group. It is odd, so that keys which share a counter and come in turns all get their samples.
pub(super) const SOME_HITS: u16 = 517;

/// The hits that one noted hit of a busy group stands for.
pub(super) const HITS_PER_SAMPLE: f64 = 65_536.0 / SOME_HITS as f64;

/// The stride with which all hits but one in 65,536 are noted. It hardly moves a counter that a busy group shares.
pub(super) const ALL_HITS: u16 = u16::MAX;

/// So many that two of the most used entries seldom share one.
const COUNTERS: usize = 8_192;

thread_local! {
    static HITS: [Cell<u16>; COUNTERS] = const { [const { Cell::new(u16::MAX / 2) }; COUNTERS] };
}

/// Counts a hit of an entry, and returns whether it is to be noted.
#[inline(always)]
pub(super) fn is_due(entry: usize, stride: u16) -> bool {
    HITS.with(|counters| {
        let counter = &counters[entry % COUNTERS];
        let (rest, has_wrapped) = counter.get().overflowing_sub(stride);
        counter.set(rest);
        has_wrapped
    })
}
