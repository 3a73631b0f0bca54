//! A gossip cluster loses a node for good. `check` says that writes are broadcast for that, and `forget` ends that.
//!
//! Guarantee: P16.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{program, settings, wait};

use crate::direct_writes::{LIMIT, configuration, wait_until_direct};
use crate::joined::wait_for_owners;

const ZONES: [&str; 5] = ["east", "west", "north", "east", "west"];

fn wait_for_report(nodes: &Nodes, command: &str, expected: &str) -> Result<()> {
    wait::until(expected, LIMIT, || {
        let mut ctl = Command::new(settings::path("GROUPCACHECTL")?);
        let report = program::run(ctl.args(["--address", &nodes.addresses(), command]), None)?;
        ensure!(report.stdout.contains(expected), "{report:?}");
        Ok(())
    })
}

fn forget() -> Result<String> {
    let source = CountingSource::start(Duration::ZERO)?;
    let mut nodes = Nodes::join_in_zones(&ZONES, "forget", &configuration(&source, true))?;
    wait_for_owners(&nodes, ZONES.len(), &[0, 1, 2, 3, 4])?;
    nodes.wait_serving()?;
    wait_for_report(&nodes, "status", "  north\n")?;
    wait_for_report(&nodes, "check", "ok    every node has a zone")?;

    nodes.nodes.remove(4).process()?.signal("KILL")?;
    wait_for_owners(&nodes, ZONES.len() - 1, &[0, 1, 2, 3])?;
    wait_for_report(&nodes, "check", "- e left without stopping gracefully")?;
    wait::until("the membership to settle", LIMIT, || {
        let earlier = nodes.nodes[0].metric("groupcache_view_earlier_memberships")?;
        ensure!(earlier == Some(0.0), "{earlier:?} earlier memberships are in effect");
        Ok(())
    })?;

    wait::until("a misspelled name to be refused", LIMIT, || {
        let refusal = program::run(&mut nodes.forget_command("x")?, None)?;
        ensure!(!refusal.success && refusal.stderr.contains("\"x\" is not a member"), "{refusal:?}");
        Ok(())
    })?;
    wait::until("the node to be forgotten", LIMIT, || {
        // An attempt that has timed out may have taken effect.
        let attempt = program::run(&mut nodes.forget_command("e")?, None)?;
        ensure!(attempt.success || attempt.stderr.contains("no longer waits for it"), "{attempt:?}");
        Ok(())
    })?;
    // Its limit is shorter than the 10 minutes for which the voters would wait by themselves.
    wait_until_direct(&nodes)?;
    wait_for_report(&nodes, "check", "ok    writes go only to the replicas")?;
    Ok("one of five nodes was killed and forgotten, and direct writes resumed".to_owned())
}

/// The tests of groups cannot show that the command reaches the voters, or what `check` prints.
#[test]
fn direct_writes_resume_once_a_crashed_node_is_forgotten() {
    let scenario = Scenario::begin("forget");
    scenario.end(&forget().unwrap());
}
