//! Each of three zones is lost in turn, with 3 to 15 nodes. The others keep their entries, and Removes succeed.
//!
//! Guarantee: P14.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::readers::fill;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{http, program, settings, wait};

use crate::joined::wait_for_owners;
use crate::pauses::{KEYS, LIMIT, path};

const ZONES: [&str; 3] = ["a", "b", "c"];

fn wait_until_spread(nodes: &Nodes) -> Result<()> {
    let all: Vec<usize> = (0..nodes.nodes.len()).collect();
    wait_for_owners(nodes, all.len(), &all)?;
    wait::until("voters in all zones", LIMIT, || {
        let mut check = Command::new(settings::path("GROUPCACHECTL")?);
        let report = program::output(check.args(["--address", &nodes.addresses(), "check"]), None)?;
        ensure!(report.contains("the quorum survives the loss of a zone"), "{report}");
        // The voters from the last outage are in two zones, and count until their membership has ended.
        for node in &nodes.nodes {
            let earlier = node.metric("groupcache_view_earlier_memberships")?;
            ensure!(earlier == Some(0.0), "{earlier:?} earlier memberships are in effect");
        }
        Ok(())
    })?;
    nodes.wait_serving()
}

fn lose_zone(nodes: &mut Nodes, source: &CountingSource, lost: &[usize], survivors: &[usize]) -> Result<()> {
    let data = nodes.data();
    wait::until("a full cache", LIMIT, || fill(&data, "counters", KEYS))?;
    let mut before = Vec::new();
    for node in survivors {
        before.push(nodes.nodes[*node].main_entries("counters")?);
    }
    for node in lost {
        nodes.nodes[*node].process()?.signal("STOP")?;
    }
    let counter = source.bump("key-0").to_string();
    // The first Remove lasts until the leases from before the loss have expired.
    for (node, before) in survivors.iter().zip(before) {
        let headers = "groupcache-timeout-ms: 20000\r\n";
        let response = http::Call::begin("DELETE", data[*node], &path(0), headers)?.finish()?;
        ensure!(response.status == 204, "a Remove at node {node}: {response:?}");
        nodes.nodes[*node].wait_serving(true)?;
        let after = nodes.nodes[*node].main_entries("counters")?;
        ensure!(before > 0 && after + 1 >= before, "node {node} has {after} of its {before} entries");
    }
    for node in lost {
        nodes.nodes[*node].process()?.signal("CONT")?;
    }
    wait_until_spread(nodes)?;
    for node in data {
        let value = http::send("GET", node, &path(0))?.body;
        ensure!(value == counter, "{node} answers {value}, not {counter}");
    }
    Ok(())
}

/// Catches: voters that are chosen by name or by age, because the first nodes are all in one zone.
#[test]
fn the_loss_of_any_zone_leaves_entries_and_removes() {
    let scenario = Scenario::begin("pauses_zones");
    let sizes = [3, 4, 10, 15];
    for count in sizes {
        let source = CountingSource::start(Duration::ZERO).unwrap();
        let zones: Vec<&str> = (0..count).map(|node| ZONES[node * ZONES.len() / count]).collect();
        let mut configuration = source.configuration("5s");
        // The default: a shorter one fails Removes if 15 nodes share a busy host.
        configuration["purgeTimeout"] = "1s".into();
        let mut nodes = Nodes::join_in_zones(&zones, "pauses_zones", &configuration).unwrap();
        wait_until_spread(&nodes).unwrap();
        for zone in ZONES {
            println!("{count} nodes lose zone {zone}");
            let (lost, survivors): (Vec<_>, Vec<_>) = (0..count).partition(|node| zones[*node] == zone);
            lose_zone(&mut nodes, &source, &lost, &survivors).unwrap();
        }
    }
    scenario.end(&format!(
        "with {sizes:?} nodes, the survivors of each zone kept their entries and could remove"
    ));
}
