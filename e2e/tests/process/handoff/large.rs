//! The same at full size. Hits stay fast, which only release binaries on an idle host can show.

use crate::handoff::join_and_stop;

const MAX_SLOWDOWN: f64 = 2.0;

/// Catches: a limit on the number of keys; a scan that holds a lock or a thread for long.
#[test]
fn five_million_entries_survive_and_hits_stay_fast() {
    let slowdown = join_and_stop("handoff_many", 5_000_000, 40).unwrap();
    assert!(slowdown <= MAX_SLOWDOWN, "the p99 of hits was {slowdown:.1} times the usual");
}

/// Catches: a limit on the time of a handoff.
#[test]
fn two_gibibytes_survive_and_hits_stay_fast() {
    let slowdown = join_and_stop("handoff_large", 1 << 16, 32 << 10).unwrap();
    assert!(slowdown <= MAX_SLOWDOWN, "the p99 of hits was {slowdown:.1} times the usual");
}
