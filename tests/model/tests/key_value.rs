//! Key-value writes: every scenario holds with all rules, and each rule is needed in one of them.

use groupcache_model::key_value::catalogue::{self, ALL};
use groupcache_model::key_value::explorer::Violation::{
    self, AppliedTwice, Diverged, LateWrite, LostWrite, NeedlessRefusal, OldValue, OverLimit, TwoPrimaries,
};
use groupcache_model::key_value::rules::Rule;

/// More states than any of these searches finds.
const STATES: usize = 2_000_000;

/// For each rule, a scenario that fails without it, and how its shortest counterexample ends.
const NEEDED: &[(Rule, &str, Violation)] = &[
    (Rule::O1Backups, "three-copies", Diverged),
    (Rule::O1Borrowers, "hot-copies", OldValue),
    (Rule::O1Order, "hot-copies", OldValue),
    (Rule::O1Committed, "three-copies", OldValue),
    (Rule::O1Deletes, "three-copies", OldValue),
    (Rule::O1Resend, "three-copies", Diverged),
    (Rule::O2Writes, "three-copies", Diverged),
    (Rule::O2Commands, "late-writes", LateWrite),
    (Rule::O3Record, "hot-copies", OldValue),
    (Rule::O3Pending, "hot-copies", OldValue),
    (Rule::O3Overtaken, "hot-copies", OldValue),
    (Rule::O3Layout, "hot-copies", OldValue),
    (Rule::O3InFlight, "hot-copies", OldValue),
    (Rule::O4Confirm, "late-writes", LateWrite),
    (Rule::O4Queue, "late-writes", LateWrite),
    (Rule::O4Additions, "late-writes", LateWrite),
    (Rule::O6Primary, "three-copies", OldValue),
    (Rule::O6Backup, "three-copies", Diverged),
    (Rule::O6Migration, "three-copies", Diverged),
    (Rule::O7Failed, "lost-answer", AppliedTwice),
    (Rule::O7Missed, "lost-answer", AppliedTwice),
    (Rule::O7Newcomers, "lost-answer", AppliedTwice),
    (Rule::O7Backup, "lost-answer", AppliedTwice),
    (Rule::O7Unbroken, "lost-answer", AppliedTwice),
    (Rule::L1Fence, "two-rounds", TwoPrimaries),
    (Rule::L1Majority, "two-rounds", OldValue),
    (Rule::L1Promise, "two-rounds", LostWrite),
    (Rule::L1Close, "two-rounds", TwoPrimaries),
    (Rule::L1AllInstall, "two-rounds", TwoPrimaries),
    (Rule::L2Expiry, "two-rounds", TwoPrimaries),
    (Rule::L2Round, "two-rounds", TwoPrimaries),
    (Rule::L3Latest, "two-rounds", OldValue),
    (Rule::L3Uptime, "two-rounds", OldValue),
    (Rule::L3Dropped, "three-rounds", OldValue),
    (Rule::L3Pending, "two-rounds", LostWrite),
    (Rule::L3Abandoned, "two-rounds", LostWrite),
    (Rule::L3Excluded, "two-rounds", TwoPrimaries),
    (Rule::L3Instance, "two-rounds", LostWrite),
    (Rule::L4Transfer, "two-copies", Diverged),
    (Rule::L4Drain, "two-copies", Diverged),
    (Rule::L4Writes, "two-copies", Diverged),
    (Rule::L4Pending, "two-copies", Diverged),
    (Rule::L5Invalid, "two-copies", Diverged),
    (Rule::L5Stamp, "two-copies", LostWrite),
    (Rule::E1Backups, "eviction", Diverged),
    (Rule::E1Borrowers, "hot-copies", OldValue),
    (Rule::E1Committed, "eviction", OldValue),
    (Rule::E1Open, "eviction", Diverged),
    (Rule::E2Backups, "eviction", Diverged),
    (Rule::E3Pinned, "eviction", OldValue),
    (Rule::E4Reserve, "reservations", OverLimit),
    (Rule::E4Granted, "reservations", OverLimit),
    (Rule::E4Returned, "reservations", OverLimit),
    (Rule::E4Layout, "reservations", OverLimit),
    (Rule::E4Recall, "reservations", NeedlessRefusal),
    (Rule::E4Fresh, "reservations", NeedlessRefusal),
];

#[test]
fn every_key_value_scenario_holds_and_makes_progress() {
    for scenario in ALL {
        let outcome = scenario.search(&[], STATES);
        assert!(outcome.is_exhausted, "{}: {outcome}", scenario.name);
        assert!(outcome.successes > 0, "{} holds only because nothing succeeds", scenario.name);
    }
}

#[test]
fn every_key_value_rule_has_its_counterexample() {
    for &(rule, name, violation) in NEEDED {
        let outcome = catalogue::named(name).unwrap().search(&[rule], STATES);
        assert_eq!(outcome.violation, Some(violation), "{name} without {rule:?}: {outcome}");
    }
}

#[test]
fn every_key_value_rule_is_tested() {
    assert_eq!(NEEDED.iter().map(|(rule, ..)| *rule).collect::<Vec<_>>(), Rule::ALL);
}
