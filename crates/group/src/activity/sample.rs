//! Chooses the hits that are noted: every 127th of each entry.
//!
//! Random hits would be simpler, but their count is 5 % off until a key has had 200,000 hits. A counter in each entry
//! would be exact, but cores that read the same key would take its cache line from each other. So each thread has a
//! table of counters. Entries that share one are noted in proportion to their hits.

use std::cell::Cell;

/// The hits that one noted hit stands for. A prime, so that keys which share a counter and come in turns all get
/// theirs.
pub(super) const STEP: u8 = 127;

/// So many that two of the most used entries seldom share one.
const COUNTERS: usize = 16_384;

thread_local! {
    static HITS: [Cell<u8>; COUNTERS] = const { [const { Cell::new(0) }; COUNTERS] };
}

/// Counts a hit of an entry. Returns true for every `step`th.
#[inline(always)]
pub(super) fn is_due(entry: usize, step: u8) -> bool {
    HITS.with(|counters| {
        let counter = &counters[entry % COUNTERS];
        let hits = counter.get().wrapping_add(1);
        counter.set(hits);
        let is_due = hits >= step;
        if is_due {
            counter.set(0);
        }
        is_due
    })
}
