//! The scenario `removes_hold` with removal by tag and by prefix.
//!
//! Guarantees: P1, P2, P7.

use groupcache_e2e::counting::CountingSource;

use crate::removes_hold::{LOAD, check_with};

/// Catches: tags that are lost between nodes; a load that is kept or joined after its tag or prefix was removed.
#[test]
fn removals_by_tag_and_prefix_hold_through_restarts_a_freeze_and_a_kill() {
    let source = CountingSource::start(LOAD).unwrap();
    source.enable_tags();
    check_with(&source, "removes_hold_tags", 3).unwrap();
}
