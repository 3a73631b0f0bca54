//! P13: the real Rust client with a leased near cache, over the real transport.

use groupcache_cluster::simulation::Rule;
use groupcache_sim::plan::NearMutation;
use groupcache_sim::world::Options;
use groupcache_sim::{mutations, wire};

/// With a mutation, one of this many seeds must violate P13.
const MAX_SEEDS: u64 = 30;

#[test]
fn near_caches_return_no_removed_value_with_a_loader_or_with_getters() {
    for (seed, has_getters) in [(1, false), (2, true)] {
        let outcome = wire::run_near(seed, &Options::default());
        assert!(outcome.violations.is_empty(), "seed {seed}: {:?}", outcome.violations);
        let stats = outcome.stats;
        assert!(stats.near_hits > 300 && stats.succeeded > 30, "{stats}");
        assert_eq!(stats.getter_loads > 0, has_getters, "{stats}");
        assert_eq!((1..stats.late_results).contains(&stats.late_accepted), has_getters, "{stats}");
    }
}

#[test]
fn a_remove_that_does_not_wait_a_clock_that_stops_and_a_view_that_begins_late_violate_p13() {
    for mutation in
        [NearMutation::Node(Rule::AwaitHolders), NearMutation::ClockStops, NearMutation::ViewBeginsLate]
    {
        let result = mutations::find_violation(|seed| wire::run_near_with(seed, mutation), 1, MAX_SEEDS);
        assert_eq!(
            result.outcome.map(|outcome| outcome.violations[0].guarantee),
            Some("P13"),
            "{mutation:?}"
        );
    }
}

#[test]
fn near_caches_return_no_removed_value_with_direct_writes() {
    for seed in [3, 6] {
        let outcome = wire::run_near_direct(seed, &Options::default());
        assert!(outcome.violations.is_empty(), "seed {seed}: {:?}", outcome.violations);
        let stats = outcome.stats;
        assert!(stats.near_hits > 300 && stats.direct > 0 && stats.broadcast > 0, "{stats}");
        assert!(stats.answered > 0, "seed {seed}: no scripted Get was checked: {stats}");
    }
}
