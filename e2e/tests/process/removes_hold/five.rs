//! The scenario `removes_hold` with five nodes, of which three are a majority.
//!
//! Guarantees: P1, P2, P7.

use crate::removes_hold::check;

/// Catches: the same bugs as with three nodes, and a lease quorum that is correct only for three members.
#[test]
fn removes_hold_on_five_nodes_through_restarts_a_freeze_and_a_kill() {
    check("removes_hold_5", 5).unwrap();
}
