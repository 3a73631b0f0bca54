//! A cluster of 0.1 upgrades through each release. A node that skips 0.2 refuses to serve, and no entry is lost.

use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::entries::Entries;
use groupcache_e2e::key_value::{GROUPS, data_ports};
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Discovery, Node, Nodes};
use groupcache_e2e::{http, settings, wait};

use crate::upgrade::{NODES, configuration, roll_out, run, wait_for_all};

const ADVICE: &str = "upgrade to 0.2 first";
/// What one node of 0.2 logs for each group that no longer needs the protocol of 0.1.
const SWITCHED: &str = "all nodes are upgraded";
const LIMIT: Duration = Duration::from_secs(60);

fn ensure_refuses(node: &mut Node) -> Result<()> {
    wait::until("the advice in the log", LIMIT, || {
        ensure!(node.process()?.log_text().contains(ADVICE));
        Ok(())
    })?;
    let [data, _, admin] = node.addresses();
    for group in GROUPS {
        let target = format!("/v1/groups/{group}/keys/batch-0-0");
        for method in ["PUT", "DELETE"] {
            let response = http::send(method, data, &target)?;
            let is_advised = response.body.contains(ADVICE);
            ensure!(response.status == 503 && is_advised, "{method} in {group}: {response:?}");
        }
        let response = http::send("GET", data, &target)?;
        ensure!(response.status == 503, "GET in {group}: {response:?}");
    }
    // Until then it would be unready anyway.
    node.wait_serving(true)?;
    let ready = http::send("GET", admin, "/readyz")?;
    ensure!(ready.status == 503, "{ready:?}");
    Ok(())
}

fn wait_for_switch(nodes: &mut Nodes) -> Result<()> {
    wait::until("all groups to switch their protocol", LIMIT, || {
        let mut switched = 0;
        for node in &mut nodes.nodes {
            switched += node.process()?.log_text().matches(SWITCHED).count();
        }
        ensure!(switched >= GROUPS.len(), "{switched} have switched");
        Ok(())
    })
}

fn upgrade_in_steps(name: &str, discovery: Discovery) -> Result<String> {
    let first = settings::path("FIRST_RELEASE_NODE")?;
    let second = settings::path("SECOND_RELEASE_NODE")?;
    let previous = settings::path("PREVIOUS_RELEASE_NODE")?;
    let current = settings::path("GROUPCACHE_NODE")?;
    let lan = Lan::create(name, NODES)?;
    lan.enter()?;
    let source = CountingSource::start_at(lan.clients.address, Duration::ZERO)?;
    let mut nodes =
        Nodes::start_binary(&first, &lan.nodes, name, &configuration(&source, &source), discovery)?;
    wait_for_all(&nodes)?;
    let data = data_ports(&nodes.nodes);
    let mut entries = match discovery {
        // With a static list, a node of 0.1 does not hand off its entries, so any restart loses single copies.
        Discovery::List => Entries::of_groups(&GROUPS[1..]),
        Discovery::Gossip => Entries::of_groups(&GROUPS),
    };
    entries.write_batch(&data)?;

    nodes.stop(0)?;
    nodes.launch_binary(&current, 0)?;
    ensure_refuses(&mut nodes.nodes[0])?;
    entries.ensure_readable(&data[1..], "beside a node that skipped 0.2")?;

    // This replaces the refusing node first.
    roll_out(&second, &mut nodes, &mut entries, "after the upgrade to 0.2")?;
    wait_for_switch(&mut nodes)?;
    roll_out(&previous, &mut nodes, &mut entries, "after the upgrade from 0.2")?;
    roll_out(&current, &mut nodes, &mut entries, "after the upgrade to this release")?;
    Ok(format!(
        "a node that skipped 0.2 refused; the upgrade through 0.2 kept all {} entries",
        entries.count()
    ))
}

/// Catches: a node that takes a group of 0.1 for empty; one that cannot continue a layout that 0.2 took over from 0.1.
#[test]
fn nodes_of_0_1_with_a_static_member_list_are_upgraded_through_0_2() {
    run("upgrade_in_steps_static", |name| upgrade_in_steps(name, Discovery::List));
}

/// Catches: nodes of 0.1 that give up entries to the node that refuses them.
#[test]
fn nodes_of_0_1_that_use_gossip_are_upgraded_through_0_2() {
    run("upgrade_in_steps_gossip", |name| upgrade_in_steps(name, Discovery::Gossip));
}
