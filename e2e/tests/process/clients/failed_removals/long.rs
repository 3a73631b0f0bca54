//! Old values are gone 5 s after a cut of 15 s, and 10 s after one of two minutes, also beside the previous release.
//!
//! Guarantees: P9, P13.

use std::time::Duration;

use groupcache_e2e::contract::FAILED_REMOVALS;
use groupcache_e2e::key_value::wait_until_healed;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;

use crate::clients::failed_removals::{Cut, NODES, run, start_nodes};

const CUTS: [Cut; 2] = [
    Cut { at_least: Duration::from_secs(15), recovery: Duration::from_secs(5) },
    Cut { at_least: Duration::from_secs(120), recovery: Duration::from_secs(10) },
];

/// Catches: a pause between repeats or connections that keeps growing; a client that gives up.
#[test]
fn no_old_value_outlives_a_long_cut() {
    const NAME: &str = "clients_failed_removals_long";
    let scenario = Scenario::begin(NAME);
    let nodes = start_nodes(NAME).unwrap();
    scenario.end(&run(NAME, &FAILED_REMOVALS.supported(), &nodes, &CUTS).unwrap());
}

/// Catches: a repeat that a node of the previous release refuses, or applies in a key-value group.
#[test]
fn no_old_value_outlives_a_long_cut_beside_the_previous_release() {
    const NAME: &str = "clients_failed_removals_releases";
    let scenario = Scenario::begin(NAME);
    let mut nodes = start_nodes(NAME).unwrap();
    let previous = settings::path("PREVIOUS_RELEASE_NODE").unwrap();
    for index in 1..NODES {
        nodes.stop(index).unwrap();
        nodes.launch_binary(&previous, index).unwrap();
        wait_until_healed(&nodes.nodes).unwrap();
    }
    scenario.end(&run(NAME, &FAILED_REMOVALS.supported(), &nodes, &CUTS).unwrap());
}
