//! Suspension: every scenario holds with all rules, and each rule is needed in one of them.

use groupcache_model::suspension::rules::Rule;
use groupcache_model::suspension::{ALL, named};

/// More states than any of these searches finds.
const STATES: usize = 10_000_000;

/// A scenario that fails without the rule.
fn scenario_for(rule: Rule) -> &'static str {
    match rule {
        Rule::S1Flights
        | Rule::S1Loans
        | Rule::S1Purges
        | Rule::S2Confirm
        | Rule::S3Unfence
        | Rule::S3Acknowledged
        | Rule::S4Apply => "suspend-pause",
        Rule::S1Peers | Rule::S2NotEarlier => "suspend-two",
        Rule::S2Unlisted | Rule::S2OtherView => "suspend-removed",
        Rule::S3Overflow | Rule::S4Pages => "suspend-overflow",
        Rule::S5Proof | Rule::S5SameLog => "suspend-restart",
        Rule::S5History => "suspend-voters",
        Rule::S5Gap => "suspend-gap",
    }
}

#[test]
fn every_suspension_scenario_holds_and_lets_a_node_resume() {
    for scenario in ALL {
        let outcome = scenario.search(&[], STATES);
        println!("{}: {outcome}", scenario.name);
        assert!(outcome.is_exhausted, "{}: {outcome}", scenario.name);
        assert!(outcome.successes > 0, "{} holds only because no node resumes", scenario.name);
    }
}

#[test]
fn every_suspension_rule_has_its_counterexample() {
    for &rule in Rule::ALL {
        let outcome = named(scenario_for(rule)).unwrap().search(&[rule], STATES);
        println!("without {rule:?}: {outcome}");
        assert!(outcome.violation.is_some(), "without {rule:?}: {outcome}");
    }
}
