//! The checker detects forwarded requests and deadlocks in clusters with zones.

use groupcache_cluster::simulation::Rule;
use groupcache_sim::checker::Violation;
use groupcache_sim::messages;
use groupcache_sim::plan::Plan;
use groupcache_sim::world::Options;

/// With a mutation, one of these seeds must show the violation. The first usually does.
const SEEDS: std::ops::Range<u64> = 9..20;

/// True if a run with zones and without this rule has such a violation.
fn is_detected(rule: Rule, is_expected: fn(&Violation) -> bool) -> bool {
    let options = Options { rule_off: Some(rule), keep_journal: false };
    for seed in SEEDS {
        let has_zones = Plan::of(seed).with_direct_writes().zones > 0;
        if has_zones && messages::run_direct(seed, &options).violations.iter().any(is_expected) {
            return true;
        }
    }
    false
}

#[test]
fn a_failover_node_that_forwards_a_request_violates_k6() {
    assert!(is_detected(Rule::ForwardOnce, |violation| violation.guarantee == "K6"));
}

#[test]
fn a_zone_replica_that_waits_for_its_own_flight_is_a_deadlock() {
    assert!(is_detected(Rule::TwoTables, |violation| {
        violation.guarantee == "deadlock" && violation.what.contains("zone replica")
    }));
}

#[test]
fn a_deleted_key_that_a_zone_copy_brings_back_is_detected() {
    let options = Options { rule_off: Some(Rule::KeepWithdrawn), keep_journal: false };
    // Every fourth seed deletes keys without a Remove.
    let mut outcomes = (2..20).step_by(4).map(|seed| messages::run_direct(seed, &options));
    assert!(outcomes.any(|outcome| outcome.violations.iter().any(|it| it.what.contains("again after"))));
}

#[test]
fn a_zone_replica_whose_fetch_waits_for_another_key_of_its_batch_is_no_deadlock() {
    // In this run a peer's Get joins such a fetch, and the owner's load of the other key takes over a second.
    let outcome = messages::run_direct(183, &Options::default());
    assert!(outcome.violations.is_empty(), "{:?}", outcome.violations);
}
