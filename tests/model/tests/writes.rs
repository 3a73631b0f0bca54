//! Key-value groups: both guarantees hold for every ordering of two writes, and each rule is necessary.

use groupcache_model::writes::{ALL_RULES, Decision, Rules, Violation, search};

fn violation(rules: Rules) -> Option<Violation> {
    search(rules).violation.map(|(violation, _)| violation)
}

#[test]
fn with_all_rules_both_guarantees_hold() {
    let outcome = search(ALL_RULES);
    assert_eq!(outcome.violation, None);
    assert!(outcome.states > 1000, "{outcome:?}");
}

#[test]
fn disabling_any_rule_violates_a_guarantee() {
    assert!(violation(Rules { decision: Decision::ByArrival, ..ALL_RULES }).is_some());
    assert_eq!(violation(Rules { announced: false, ..ALL_RULES }), Some(Violation::Stale));
    assert_eq!(violation(Rules { completed_by_others: false, ..ALL_RULES }), Some(Violation::Diverged));
}

/// Read-through groups need no versions, as the owner's generation is enough there.
#[test]
fn generations_cannot_replace_versions() {
    assert!(violation(Rules { decision: Decision::ByGeneration, ..ALL_RULES }).is_some());
}
