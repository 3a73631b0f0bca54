//! The handoff with 5 million entries, and with 2 GiB.
//!
//! `cargo xtask bench --only handoff` measures the latency of hits meanwhile.
//!
//! Guarantee: P12.

use crate::handoff::join_and_stop;

/// Catches: a limit on the number of keys.
#[test]
fn five_million_entries_survive() {
    join_and_stop("handoff_many", 5_000_000, 40).unwrap();
}

/// Catches: a limit on the time of a handoff.
#[test]
fn two_gibibytes_survive() {
    join_and_stop("handoff_large", 1 << 16, 32 << 10).unwrap();
}
