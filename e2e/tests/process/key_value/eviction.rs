//! A full group evicts idle pages, and keeps the sessions and locks in use, through a rolling restart and a crash.
//!
//! The simulation accepts the eviction of any entry that is not new.
//!
//! Guarantee: P12.

use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::background;
use groupcache_e2e::fault::Fault;
use groupcache_e2e::full_group::{Application, PAGE_BYTES, page};
use groupcache_e2e::key_value::{Copies, Fullness, Group, Setup, redis_ports, wait_until_healed};
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Discovery, Nodes};

const NODES: usize = 3;
const MAX_BYTES: usize = 2 << 20;
const BOUND: Duration = Duration::from_secs(2);

/// More pages than fit into the group.
fn capacity(copies: Copies) -> usize {
    let copies = match copies {
        Copies::One => 1,
        Copies::Two => 2,
        Copies::All => NODES,
    };
    NODES * MAX_BYTES / copies / PAGE_BYTES
}

fn turn_over_and_disrupt(group: Group, lan: &Lan, nodes: &mut Nodes) -> Result<String> {
    let capacity = capacity(group.copies);
    let mut application = Application::new(group, redis_ports(&nodes.nodes));
    let old = application.write_pages(capacity)?;
    application.call(0, "GET", &old, &[])?;
    application.log_in()?;
    application.work(3 * capacity)?;
    application.ensure_nothing_in_use_is_lost("after a turnover")?;
    let evicted = application.lacking(0, &old, &page())?.len();
    ensure!(evicted >= capacity * 9 / 10, "only {evicted} of {capacity} old pages were evicted");

    let mut faults: Vec<(usize, Fault)> = (0..NODES).map(|at| (at, Fault::Stop(Duration::ZERO))).collect();
    if group.copies != Copies::One {
        faults.push((1, Fault::Kill(3 * BOUND)));
    }
    for &(at, fault) in &faults {
        let disrupt = || fault.inject(lan, nodes, at).and_then(|()| wait_until_healed(&nodes.nodes));
        background::during(|is_over| application.work_until(is_over), disrupt)?;
        application.work(capacity / 4)?;
        application.ensure_nothing_in_use_is_lost(&format!("after {fault:?} at n{at}"))?;
    }
    Ok(format!(
        "no session or lock was lost in {} faults, while {} pages passed through room for {capacity}",
        faults.len(),
        application.pages().len()
    ))
}

fn run(name: &'static str, copies: Copies, discovery: Discovery) {
    let group = Group { name: "full", copies, fullness: Fullness::Evicting };
    let setup = Setup { nodes: NODES, discovery, bound: BOUND };
    setup.run_with(name, vec![group.configuration(MAX_BYTES)], move |lan, nodes| {
        turn_over_and_disrupt(group, lan, nodes)
    });
}

/// Catches: reads of hot copies or failed `SET NX` that do not count as use; a policy that evicts new entries first;
/// usage that a failover or a migration forgets.
#[test]
fn a_full_group_with_two_copies_keeps_what_is_in_use() {
    run("in_use_two_copies", Copies::Two, Discovery::List);
}

/// Catches: the same when a node that stops also leaves the ring.
#[test]
fn a_full_group_keeps_what_is_in_use_while_the_ring_changes() {
    run("in_use_gossip", Copies::Two, Discovery::Gossip);
}

/// Catches: reads at a backup that do not count as use.
#[test]
fn a_full_replicated_group_keeps_what_is_in_use() {
    run("in_use_replicated", Copies::All, Discovery::List);
}

/// Catches: a handoff to full nodes that drops entries regardless of their use.
#[test]
fn a_full_group_with_one_copy_keeps_what_is_in_use() {
    run("in_use_one_copy", Copies::One, Discovery::List);
}
