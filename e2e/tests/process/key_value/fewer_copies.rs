//! When memory is short, a second copy never displaces the only copy of another entry.
//!
//! A node of a group that is 73% full, or is full and forbids eviction, is killed or stopped, and four of five nodes
//! run on one machine. No entry is lost, missing copies are reported and restored, and a refused write changes nothing.
//!
//! Guarantee: P9.

use std::net::SocketAddr;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::fault::Fault;
use groupcache_e2e::full_group::{Application, PAGE_BYTES, page};
use groupcache_e2e::key_value::{Copies, Fullness, Group, Setup, redis_ports, wait_until_healed};
use groupcache_e2e::lan::Lan;
use groupcache_e2e::metrics::Metrics;
use groupcache_e2e::node::{Discovery, Node, Nodes};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{ports, program, settings, wait};
use serde_json::json;

use crate::key_value::LIMIT;

const SETUP: Setup = Setup { nodes: 3, discovery: Discovery::List, bound: Duration::from_secs(2) };
const MAX_BYTES: usize = 8 << 20;
const EVICTING: Group = Group { name: "full", copies: Copies::Two, fullness: Fullness::Evicting };
const REFUSING: Group = Group { fullness: Fullness::Refusing, ..EVICTING };

/// The number of pages whose values take this percentage of the group's memory.
fn pages_for(percent: usize, nodes: usize) -> usize {
    nodes * MAX_BYTES / 2 / PAGE_BYTES * percent / 100
}

/// Checks that the group has exactly the pages that it has accepted.
fn ensure_holds(application: &Application, node: usize, accepted: &[String], when: &str) -> Result<()> {
    let all = application.pages();
    let lacking = application.lacking(node, &all, &page())?;
    let lost = lacking.iter().filter(|key| accepted.binary_search(key).is_ok()).count();
    ensure!(lost == 0, "{when}, {lost} of {} pages are lost", accepted.len());
    ensure!(all.len() - lacking.len() == accepted.len(), "{when}, refused or deleted pages are stored");
    Ok(())
}

fn wait_for_two_copies(nodes: &[Node], entries: usize) -> Result<()> {
    wait::until("two copies of each entry", LIMIT, || {
        let copies: u64 = nodes.iter().map(|node| node.main_entries(EVICTING.name)).sum::<Result<_>>()?;
        ensure!(copies == 2 * entries as u64, "{copies} copies of {entries} entries");
        Ok(())
    })
}

/// Waits until a node reports that replicas are missing, or that none is.
fn wait_for_report(node: SocketAddr, are_missing: bool) -> Result<()> {
    wait::until("a change of the missing replicas", LIMIT, || {
        let missing = Metrics::at(node)?.of_group("key_value_missing_replicas", EVICTING.name)?;
        ensure!((missing > 0.0) == are_missing, "{missing}");
        Ok(())
    })
}

/// Kills one node and stops another, each until the others have had the time to restore the copies.
fn disrupt(lan: &Lan, nodes: &mut Nodes, application: &Application, pages: &[String]) -> Result<()> {
    let admin = nodes.nodes[0].addresses()[2];
    for (at, fault) in [(2, Fault::Kill(Duration::ZERO)), (1, Fault::Stop(Duration::ZERO))] {
        fault.inject_during(lan, nodes, at, || {
            thread::sleep(3 * SETUP.bound);
            ensure_holds(application, 0, pages, &format!("during {fault:?}"))?;
            wait_for_report(admin, true)
        })?;
        wait_until_healed(&nodes.nodes)?;
        ensure_holds(application, at, pages, &format!("after {fault:?}"))?;
        wait_for_two_copies(&nodes.nodes, pages.len())?;
        wait_for_report(admin, false)?;
    }
    Ok(())
}

/// Catches: survivors that evict entries to restore second copies.
#[test]
fn a_crash_loses_nothing_from_a_group_that_is_three_quarters_full() {
    SETUP.run_with("crash_at_73_percent", vec![EVICTING.configuration(MAX_BYTES)], |lan, nodes| {
        let mut application = Application::new(EVICTING, redis_ports(&nodes.nodes));
        let pages = application.write_pages(pages_for(73, SETUP.nodes))?;
        ensure_holds(&application, 0, &pages, "before any fault")?;
        disrupt(lan, nodes, &application, &pages)?;
        Ok(format!("all {} entries have two copies after a crash and a restart at 73 % full", pages.len()))
    });
}

fn fill_without_eviction(lan: &Lan, nodes: &mut Nodes) -> Result<String> {
    let mut application = Application::new(REFUSING, redis_ports(&nodes.nodes));
    let capacity = pages_for(100, SETUP.nodes);
    let mut pages = application.write_pages(capacity * 5 / 4)?;
    let accepted = pages.len();
    ensure!(
        (capacity * 4 / 5..capacity).contains(&accepted),
        "{accepted} pages fit into room for {capacity}"
    );
    let some = &pages[..30];
    let grown = application.call(1, "APPEND", some, &[&page().repeat(10)])?;
    ensure!(grown.iter().all(|reply| reply.starts_with("-OOM")), "APPEND: {grown:?}");
    let replaced = application.call(1, "SET", some, &[&page()])?;
    ensure!(replaced.iter().all(|reply| reply == "+OK"), "SET of the same size: {replaced:?}");
    ensure_holds(&application, 0, &pages, "before any fault")?;

    disrupt(lan, nodes, &application, &pages)?;

    let ways: [(&str, &[&str]); 2] = [("PEXPIRE", &["100"]), ("DEL", &[])];
    for (command, arguments) in ways {
        let freed: Vec<String> = pages.drain(..200).collect();
        let replies = application.call(2, command, &freed, arguments)?;
        ensure!(replies.iter().all(|reply| reply == ":1"), "{command}: {replies:?}");
        wait::until("the pages to go", LIMIT, || ensure_holds(&application, 0, &pages, command))?;
        let new = application.write_pages(400)?;
        ensure!(new.len() >= 150, "only {} pages fit after {command} of {}", new.len(), freed.len());
        pages.extend(new);
    }
    ensure_holds(&application, 0, &pages, "at the end")?;
    Ok(format!("{accepted} entries fit into room for {capacity}; none was lost in a crash and a restart"))
}

/// Catches: a refused write that has an effect; a replica that drops entries; memory that stays reserved.
#[test]
fn a_full_group_that_forbids_eviction_loses_nothing() {
    SETUP.run_with("no_eviction", vec![REFUSING.configuration(MAX_BYTES)], fill_without_eviction);
}

fn fill_uneven_machines(name: &str) -> Result<String> {
    // A node's machine is its IP address.
    let hosts = [1, 1, 1, 1, 2];
    let mut addresses = Vec::new();
    for host in hosts {
        let free = ports::free(3)?;
        addresses.push([0, 1, 2].map(|at| SocketAddr::from(([127, 0, 0, host], free[at].port()))));
    }
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [EVICTING.configuration(MAX_BYTES)],
        "invalidation": {"stalenessBoundSeconds": SETUP.bound.as_secs()},
    });
    let mut nodes = Nodes::start_on(&addresses, name, &configuration)?;
    wait_until_healed(&nodes.nodes)?;
    let mut application = Application::new(EVICTING, redis_ports(&nodes.nodes));
    let pages = application.write_pages(pages_for(75, hosts.len()))?;
    ensure_holds(&application, 0, &pages, "without a fault")?;
    wait_for_two_copies(&nodes.nodes, pages.len())?;
    let mut check = Command::new(settings::path("GROUPCACHECTL")?);
    let report = program::run(check.args(["--address", &nodes.addresses(), "check"]), None)?;
    ensure!(report.stdout.contains("spread unevenly"), "{report:?}");
    nodes.nodes[4].process()?.signal("KILL")?;
    ensure_holds(&application, 0, &pages, "without the smaller machine")?;
    Ok(format!("four nodes on one machine and one on another hold all {} entries at 75 % full", pages.len()))
}

/// Catches: the only node of a machine gets all backups, and evicts while the others are half empty.
#[test]
fn uneven_machines_lose_nothing_while_the_entries_fit() {
    let name = "uneven_machines";
    let scenario = Scenario::begin(name);
    scenario.end(&fill_uneven_machines(name).expect("the scenario failed"));
}
