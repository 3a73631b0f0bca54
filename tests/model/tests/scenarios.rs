//! The complete protocol holds in every small scenario, and a Remove can succeed in it.

use groupcache_model::catalogue::{
    FENCE_EXPIRY, FIRST, JOIN_EARLY, JOIN_ONE_VOTER, LEAVE, ONE_VIEW, ONE_VIEW_FLIGHTS, ONE_VIEW_WIDE, PEEKS,
    PEEKS_EXPIRY, PEEKS_RESTART, RELEASE, TAG, TAG_PEEKS, TWO_NODES, VOTERS_IN,
};
use groupcache_model::model::Model;
use groupcache_model::rules::Rules;
use groupcache_model::scenario::Scenario;
use groupcache_model::search::{Outcome, Verdict};

fn search(scenario: Scenario, to_the_end: bool, states: usize) -> Outcome {
    Model { scenario, rules: Rules::FULL, to_the_end }.search(states, |_| {})
}

fn check(scenarios: &[Scenario]) {
    for &scenario in scenarios {
        let outcome = search(scenario, false, 5_000_000);
        let exhausted = matches!(outcome.verdict, Verdict::Exhausted);
        assert!(exhausted, "{}: {:?} after {} states", scenario.name, outcome.verdict, outcome.states);
    }
}

#[test]
fn one_settled_view_holds() {
    check(&[TWO_NODES, ONE_VIEW, ONE_VIEW_FLIGHTS, ONE_VIEW_WIDE, FENCE_EXPIRY]);
}

#[test]
fn a_changed_owner_that_peeks_holds() {
    check(&[PEEKS, PEEKS_RESTART, PEEKS_EXPIRY]);
}

#[test]
fn a_remove_by_tag_holds() {
    check(&[TAG, TAG_PEEKS]);
}

#[test]
fn joins_and_leaves_hold() {
    check(&[JOIN_EARLY, JOIN_ONE_VOTER, LEAVE]);
}

#[test]
fn a_graceful_restart_holds() {
    check(&[RELEASE]);
}

#[test]
fn a_first_view_without_voters_holds() {
    check(&[FIRST]);
}

#[test]
fn a_change_of_voters_holds() {
    check(&[VOTERS_IN]);
}

#[test]
fn a_remove_can_succeed_with_and_without_fencing() {
    for scenario in [TWO_NODES, ONE_VIEW, PEEKS, PEEKS_EXPIRY, JOIN_ONE_VOTER] {
        let outcome = search(scenario, true, 400_000);
        assert!(outcome.after_fences > 0, "{}: no Remove succeeds after fences", scenario.name);
        assert!(outcome.successes > outcome.after_fences, "{}: no Remove succeeds in round 1", scenario.name);
    }
}

#[test]
fn a_search_reports_that_it_was_truncated() {
    let outcome = search(ONE_VIEW, false, 1_000);
    assert!(matches!(outcome.verdict, Verdict::Truncated), "{:?}", outcome.verdict);
}
