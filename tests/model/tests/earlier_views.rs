//! The rules for getters with an earlier view hold together, and each of them is needed.

use groupcache_model::earlier_views::{Rule, search_earlier_views};

const STATES: usize = 20_000_000;

#[test]
fn no_earlier_view_brings_back_a_removed_value() {
    let outcome = search_earlier_views(&[], STATES);
    println!("{outcome}");
    assert!(outcome.is_exhausted && outcome.successes > 0, "{outcome}");
}

#[test]
fn every_rule_has_its_counterexample() {
    for &rule in Rule::ALL {
        assert!(search_earlier_views(&[rule], STATES).violation.is_some(), "{rule:?}");
    }
}
