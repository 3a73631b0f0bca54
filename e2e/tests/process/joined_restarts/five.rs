//! The `joined_restarts` scenario with five nodes, two of which fail together.
//!
//! Guarantee: P3.

use std::thread;

use groupcache_e2e::scenario::Scenario;

use crate::joined_restarts::run;

/// Catches: a node that is ready while a previous membership with three voters is still in effect.
#[test]
fn five_nodes_that_are_ready_can_lose_two() {
    let scenario = Scenario::begin("joined_restarts::five");
    let line = thread::spawn(|| run("joined-five", 5, &[0, 1], |_| Ok(String::new())));
    scenario.end(&line.join().expect("the scenario's thread panicked").unwrap());
}
