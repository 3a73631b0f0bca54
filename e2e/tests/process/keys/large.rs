//! The listing with a million entries in each kind of group, and the warming of a larger cluster.

use crate::keys::{rollout, warming};

/// Catches: a limit on the number of keys; entries that move while a scan takes seconds.
#[test]
fn a_million_keys_are_listed_during_a_rollout() {
    rollout::run("keys_rollout_large", 1_000_000).unwrap();
}

/// Catches: a limit on the keys that `load` takes from a file.
#[test]
fn a_large_cluster_is_warmed() {
    warming::run("keys_warming_large", 32).unwrap();
}
