//! The entries of key-value groups survive the operations and failures that the simulated operator does not have.
//!
//! These are a longer member list, a graceful stop, a freeze and the loss of a majority.
//!
//! Guarantee: P9.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use groupcache_e2e::entries::Entries;
use groupcache_e2e::fault::Fault;
use groupcache_e2e::key_value::{GROUPS, Setup, data_ports, wait_until_healed};
use groupcache_e2e::node::{Discovery, Node, Nodes};

use crate::key_value::STATIC;

/// Writes entries to these groups, disrupts the cluster, and reads them at every node once it has healed.
fn survive(
    nodes: &mut Nodes,
    groups: &'static [&'static str],
    disrupt: impl FnOnce(&mut Nodes, &Entries) -> Result<()>,
) -> Result<String> {
    let mut entries = Entries::of_groups(groups);
    entries.write_batch(&data_ports(&nodes.nodes))?;
    disrupt(nodes, &entries)?;
    wait_until_healed(&nodes.nodes)?;
    entries.ensure_readable(&data_ports(&nodes.nodes), "after the cluster has healed")?;
    Ok(format!("all {} entries of {groups:?} are left", entries.count()))
}

/// Catches: nodes that drop their entries, or copy none, while the member lists differ.
#[test]
fn the_documented_steps_to_extend_a_member_list_keep_all_entries() {
    STATIC.run("member_list_grows", |lan, nodes| {
        survive(nodes, &GROUPS, |nodes, _| {
            nodes.nodes.push(Node::at(&lan.nodes[STATIC.nodes]));
            nodes.launch(STATIC.nodes)?;
            for at in 0..STATIC.nodes {
                nodes.stop(at)?;
                nodes.launch(at)?;
                // The documented step. A node in the minority does not become ready.
                thread::sleep(STATIC.bound);
            }
            Ok(())
        })
    });
}

/// Catches: a node that exits with the only copy of its entries.
#[test]
fn a_node_with_a_static_member_list_hands_off_its_entries_when_it_stops() {
    STATIC.run("static_handoff", |_, nodes| {
        survive(nodes, &GROUPS, |nodes, entries| {
            nodes.stop(2)?;
            entries.ensure_readable(&data_ports(&nodes.nodes[..2]), "while a node is stopped")?;
            nodes.launch(2)
        })
    });
}

/// Catches: entries that are lost when gossip removes a node from the ring, or when it returns. With one copy they are.
#[test]
fn replicated_entries_survive_a_node_that_was_frozen_for_ten_seconds() {
    Setup { discovery: Discovery::Gossip, ..STATIC }.run("long_freeze", |lan, nodes| {
        survive(nodes, &GROUPS[1..], |nodes, _| Fault::Pause(Duration::from_secs(10)).inject(lan, nodes, 2))
    });
}

/// Freezes two of three nodes for longer than a lease, and later kills them for as long. There are no writes meanwhile.
fn lose_majority(name: &'static str, discovery: Discovery) {
    Setup { discovery, ..STATIC }.run(name, |_, nodes| {
        let signal =
            |nodes: &mut Nodes, name| (1..3).try_for_each(|at| nodes.nodes[at].process()?.signal(name));
        let outage = STATIC.bound + Duration::from_secs(1);
        let frozen = survive(nodes, &GROUPS, |nodes, _| {
            signal(nodes, "STOP")?;
            thread::sleep(outage);
            signal(nodes, "CONT")
        })?;
        let killed = survive(nodes, &GROUPS[2..], |nodes, _| {
            signal(nodes, "KILL")?;
            thread::sleep(outage);
            (1..3).try_for_each(|at| nodes.launch(at))
        });
        Ok(format!("after a freeze, {frozen}; after a kill, {}", killed.context("after the kill")?))
    });
}

/// Catches: a node that drops its entries with its lease, although there was no write that it could have missed.
#[test]
fn entries_stay_while_two_of_three_nodes_are_down_with_a_static_member_list() {
    lose_majority("majority_down_static", Discovery::List);
}

/// Catches: the same when the nodes form a new ring.
#[test]
fn entries_stay_while_two_of_three_nodes_are_down_with_gossip() {
    lose_majority("majority_down_gossip", Discovery::Gossip);
}
