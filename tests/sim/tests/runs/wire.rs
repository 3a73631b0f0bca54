//! The same guarantees over the real transport.

use groupcache_cluster::simulation::Rule;
use groupcache_sim::world::Options;
use groupcache_sim::{mutations, wire};

/// A seed with partitions, held links and a change of voters. `cargo xtask sim --wire` runs more of them.
const SEED: u64 = 1;

/// How often to repeat a run until it matches the first. The first repetition almost always does.
const REPEATS: usize = 3;

/// With a rule disabled, one of this many seeds must violate a guarantee.
const MAX_SEEDS: u64 = 5;

#[test]
fn a_run_over_the_wire_has_no_violation_and_is_reproducible() {
    let run = || wire::run(SEED, &Options::default());
    let first = run();
    let stats = &first.stats;
    assert!(first.violations.is_empty(), "{:?}", first.violations);
    assert!(stats.events > 1000 && stats.succeeded > 100 && stats.hot_hits > 100, "{stats}");
    assert_eq!(stats.steady.0, stats.steady.1, "a Remove failed without a fault");
    // On a very busy host a run may differ, because the HTTP/2 library also uses the real clock.
    let again = (0..REPEATS).map(|_| run()).find(|again| again.digest == first.digest);
    assert_eq!(again.map(|again| again.stats), Some(first.stats));
}

#[test]
fn purging_only_the_owner_violates_p1_over_the_wire() {
    let result = mutations::run_without(wire::run, Rule::PurgeAll, 1, MAX_SEEDS);
    assert_eq!(result.outcome.map(|outcome| outcome.violations[0].guarantee), Some("P1"));
}
