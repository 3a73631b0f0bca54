//! Repeats the known searches: without each rule, a Get returns a removed value after a known number of steps.

use groupcache_model::finding::{BOUNDS, Finding, NEEDED, NO_COUNTEREXAMPLE, PAIRS};
use groupcache_model::model::Model;
use groupcache_model::rules::{Rule, Rules};

/// More states than any of these searches finds. If the limit were reached, the result would depend on the search
/// order.
const STATES: usize = 5_000_000;

fn check<'a>(findings: impl Iterator<Item = &'a Finding>) {
    for finding in findings {
        let model =
            Model { scenario: finding.scenario, rules: Rules::without(finding.off), to_the_end: false };
        let outcome = model.search(STATES, |_| {});
        assert!(outcome.states < STATES, "{:?} in {} was truncated", finding.off, finding.scenario.name);
        assert_eq!(
            outcome.steps(),
            finding.steps,
            "without {:?} in {}: the shortest counterexample has another length",
            finding.off,
            finding.scenario.name
        );
    }
}

/// The needed rules whose names begin with this letter.
fn needed(letter: char) -> impl Iterator<Item = &'static Finding> {
    NEEDED.iter().filter(move |finding| finding.off[0].name().starts_with(letter))
}

#[test]
fn every_needed_rule_of_nodes_has_its_counterexample() {
    check(needed('K'));
}

#[test]
fn every_needed_rule_of_tags_has_its_counterexample() {
    check(needed('T'));
}

#[test]
fn every_needed_rule_of_leases_and_views_has_its_counterexample() {
    check(needed('G'));
}

#[test]
fn every_needed_rule_of_the_coordinator_has_its_counterexample() {
    check(needed('R'));
}

#[test]
fn every_pair_of_rules_has_its_counterexample() {
    check(PAIRS.iter());
}

#[test]
fn a_staleness_bound_below_the_window_violates_the_guarantee() {
    check(BOUNDS.iter());
}

#[test]
fn the_remaining_rules_have_no_counterexample_in_their_scenario() {
    check(NO_COUNTEREXAMPLE.iter());
}

#[test]
fn every_rule_has_a_finding() {
    for &rule in Rule::ALL {
        let found =
            [NEEDED, PAIRS, NO_COUNTEREXAMPLE].concat().iter().any(|finding| finding.off.contains(&rule));
        assert!(found, "{} has no finding", rule.name());
    }
}
