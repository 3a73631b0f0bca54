//! Nodes and Go processes share a ring: the same owner for each key, one load, and Removes that reach both.

use std::collections::HashMap;
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_e2e::go_fleet::{GoFleet, Library};
use groupcache_e2e::page;
use groupcache_e2e::program;
use groupcache_e2e::scenario::{Scenario, format_count};
use groupcache_e2e::settings;

mod many;

/// Members 0 to 2 are nodes, 3 to 5 Go processes.
const NODES: usize = 3;

fn keys(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}-{number}")).collect()
}

/// How often nodes could not reach an owner or had no read lease, which happens on a machine that stalls. Each time may
/// add a load.
fn count_failures(fleet: &GoFleet) -> Result<u64> {
    let names = ["groupcache_fetch_failures_total", "groupcache_passed_through_total"];
    let names = names.map(|name| format!("{name}{{group=\"counters\"}}"));
    let nodes = fleet.nodes.nodes.iter();
    let counts = nodes.flat_map(|node| names.iter().map(|name| node.metric(name)));
    counts.map(|count| Ok(count?.context("a count")? as u64)).sum()
}

/// Catches: a ring that differs from the library's, in which keys have two owners and two loads; a peer endpoint that
/// is incompatible with a library.
fn check_single_loads(fleet: &mut GoFleet, keys: &[String]) -> Result<u64> {
    let before = fleet.source.loads();
    let failures = count_failures(fleet)?;
    let gets = fleet.get_everywhere(keys, &HashMap::new())?;
    let loads = fleet.source.loads() - before;
    let failures = count_failures(fleet)? - failures;
    let least = keys.len() as u64;
    assert!(
        (least..=least + failures).contains(&loads),
        "{loads} loads of {least} keys; {failures} failures of nodes may have added loads"
    );
    for node in &fleet.nodes.nodes {
        for fault in ["other_url", "not_the_owner", "unreachable", "no_groupcache"] {
            let series = format!("groupcache_go_faults_total{{fault=\"{fault}\"}}");
            assert_eq!(node.metric(&series)?, Some(0.0), "{fault} at node {}", node.name);
        }
    }
    Ok(gets)
}

/// Catches: a Remove at a node that misses a Go process, or the other way round.
fn check_removes(fleet: &mut GoFleet, keys: &[String]) -> Result<u64> {
    let mut values = HashMap::new();
    for round in 0..2 {
        for (number, key) in keys.iter().enumerate() {
            values.insert(key.clone(), fleet.source.bump(key));
            fleet.remove((number + round) % fleet.len(), key)?;
        }
        fleet.get_everywhere(keys, &values)?;
    }
    Ok(2 * keys.len() as u64)
}

/// Catches: a Get that fails, or answers something else, because a node does not run.
fn check_restarts(fleet: &mut GoFleet, count: usize) -> Result<u64> {
    let mut gets = 0;
    for node in 0..NODES {
        let get_from_others = |fleet: &mut GoFleet| -> Result<()> {
            for key in keys(&format!("restart-{node}"), count) {
                for member in (0..fleet.len()).filter(|member| *member != node) {
                    assert_eq!(fleet.get(member, &key)?, 0, "{key}");
                    gets += 1;
                }
            }
            Ok(())
        };
        fleet.restart(node, get_from_others)?;
    }
    Ok(gets)
}

#[test]
fn nodes_and_go_processes_load_each_key_once_and_remove_it_everywhere() {
    let scenario = Scenario::begin("go_fleet");
    let mut gets = 0;
    for (library, subnet) in [(Library::Golang, 81), (Library::GroupcacheGo, 82), (Library::Mailgun, 83)] {
        let mut fleet = GoFleet::start("go_fleet", library, subnet).unwrap();
        gets += check_single_loads(&mut fleet, &keys("calm", 300)).unwrap();
        if library == Library::Golang {
            continue;
        }
        check_removes(&mut fleet, &keys("changed", 50)).unwrap();
        if library == Library::Mailgun {
            gets += check_restarts(&mut fleet, 50).unwrap();
            gets += check_single_loads(&mut fleet, &keys("after", 100)).unwrap();
        }
    }
    scenario.end(&format!(
        "3 nodes and 3 processes of golang/groupcache, groupcache-go and mailgun/groupcache: {} Gets, 0 errors, 1 load per key; 200 Removes, each effective at all members; a rolling restart of the nodes",
        format_count(gets)
    ));
}

/// The fixture that the ring's unit tests use still matches the Go libraries.
#[test]
fn the_owners_of_keys_are_those_of_the_go_libraries() {
    let rings = settings::path("GO_FLEET").unwrap().join("rings");
    let owners = program::output(&mut Command::new(rings), None).unwrap();
    assert_eq!(owners.trim(), page::file("crates/ring/src/continuum/owners.txt").unwrap().trim());
}
