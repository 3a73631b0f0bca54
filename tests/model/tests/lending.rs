//! Leased near caches: every scenario holds with all rules, and each rule is needed in one of them.

use groupcache_model::lending::rules::Rule;
use groupcache_model::lending::{ALL, named};

/// More states than any of these searches finds.
const STATES: usize = 2_000_000;

/// A scenario that fails without the rule.
fn scenario_for(rule: Rule) -> &'static str {
    match rule {
        Rule::N2Sequence | Rule::N3Unacknowledged | Rule::N3Latest => "lend-races",
        Rule::N5Nested => "lend-renewals",
        Rule::N1Cached
        | Rule::N1RecordFirst
        | Rule::N1Eviction
        | Rule::N2DropFirst
        | Rule::N2Tags
        | Rule::N3Recall
        | Rule::N3LentAgain
        | Rule::N4Wait
        | Rule::C4Handled
        | Rule::C5Overtaken
        | Rule::C8Sharing => "lend-recall",
        Rule::N3Stream
        | Rule::N6Order
        | Rule::C1Lease
        | Rule::C1Lookup
        | Rule::C2Sending
        | Rule::C3Order
        | Rule::C7Release => "lend-streams",
        Rule::N7Wait | Rule::N7NoLoans | Rule::N8Predecessor => "lend-restarts",
        Rule::N10Expired | Rule::N10OwnLease => "lend-idle",
        Rule::N11Replay
        | Rule::N11OldStream
        | Rule::N12Attempt
        | Rule::C11Suspend
        | Rule::C11OldStream
        | Rule::C12OtherLease => "lend-moves",
    }
}

#[test]
fn every_lending_scenario_holds_and_makes_progress() {
    for scenario in ALL {
        let outcome = scenario.search(&[], STATES);
        assert!(outcome.is_exhausted, "{}: {outcome}", scenario.name);
        assert!(outcome.successes > 0, "{} holds only because nothing succeeds", scenario.name);
    }
}

#[test]
fn every_lending_rule_has_its_counterexample() {
    for &rule in Rule::ALL {
        let outcome = named(scenario_for(rule)).unwrap().search(&[rule], STATES);
        assert!(outcome.violation.is_some(), "without {rule:?}: {outcome}");
    }
}
