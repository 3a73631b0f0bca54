//! The same with five nodes, of which two are lost at once.

use std::thread;

use groupcache_e2e::scenario::Scenario;

use crate::joined_restarts::run;

/// Catches: a node that is ready while an earlier membership with three grantors still binds.
#[test]
fn five_nodes_that_are_ready_can_lose_two() {
    let scenario = Scenario::begin("joined_restarts::five");
    let line = thread::spawn(|| run("joined-five", 5, &[0, 1], |_| Ok(String::new())));
    scenario.end(&line.join().expect("the scenario's thread ends").unwrap());
}
