//! P3 and P9 as an application sees them: through the real Rust client, over routes that deliver late.

use groupcache_sim::mutations::{self, WRITE_RULES};
use groupcache_sim::wire::writes;
use groupcache_sim::world::Options;

/// With a mutation, one of this many seeds must violate a guarantee.
const MAX_SEEDS: u64 = 30;

#[test]
fn no_write_undoes_a_later_one_in_any_kind_of_group() {
    for seed in 1..=6 {
        let outcome = writes::run(seed, &Options::default());
        assert!(outcome.violations.is_empty(), "seed {seed}: {:?}", outcome.violations);
        assert!(outcome.stats.succeeded > 50, "{}", outcome.stats);
    }
}

#[test]
fn attempts_that_do_not_expire_or_are_applied_twice_violate_a_guarantee() {
    for (rule, description) in WRITE_RULES {
        let result = mutations::run_without(writes::run, *rule, 1, MAX_SEEDS);
        let guarantee = result.outcome.map(|outcome| outcome.violations[0].guarantee);
        assert!(matches!(guarantee, Some("P3" | "P9")), "{description}: {guarantee:?}");
    }
}
