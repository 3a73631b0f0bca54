//! The rollback to 0.2, one release at a time, of a cluster that uses settings which 0.2 lacks.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::entries::Entries;
use groupcache_e2e::key_value::{GROUPS, data_ports};
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::{program, settings, wait};
use serde_json::json;

use crate::upgrade::{NODES, configuration, roll_out, run, wait_for_all};

fn wait_for_check(nodes: &Nodes, line: &str) -> Result<()> {
    wait::until(line, Duration::from_secs(30), || {
        let mut command = Command::new(settings::path("GROUPCACHECTL")?);
        let output = program::run(command.args(["--address", &nodes.addresses(), "check"]), None)?;
        ensure!(output.stdout.contains(line), "{}", output.stdout);
        Ok(())
    })
}

fn roll_back(name: &str) -> Result<String> {
    let previous = settings::path("PREVIOUS_RELEASE_NODE")?;
    let second = settings::path("SECOND_RELEASE_NODE")?;
    let lan = Lan::create(name, NODES)?;
    lan.enter()?;
    let source = CountingSource::start_at(lan.clients.address, Duration::ZERO)?;
    let edited = configuration(&source, &source);
    let mut original = edited.clone();
    original["groups"][0] = json!({"name": "unicode", "loader": "Caller", "loadTimeoutMilliseconds": 900});
    original["groups"][1]["nearCache"] = json!("Leased");
    original["groups"][4]["eviction"] = json!("Forbidden");
    let mut nodes = Nodes::join_at(&lan.nodes, name, &original)?;
    wait_for_all(&nodes)?;
    let mut entries = Entries::of_groups(&GROUPS);
    entries.write_batch(&data_ports(&nodes.nodes))?;

    roll_out(&previous, &mut nodes, &mut entries, "after the rollback without edits")?;

    // One node is rolled back to 0.2 too early. Its file is outvoted, so it adopts a snapshot with the new settings.
    nodes.write_configuration(&edited)?;
    nodes.stop(2)?;
    nodes.launch_binary(&second, 2)?;
    wait_for_all(&nodes)?;
    wait_for_check(&nodes, "eviction: Forbidden is not in effect yet")?;

    roll_out(&previous, &mut nodes, &mut entries, "after the edits")?;
    wait_for_check(&nodes, "no key-value group waits for older members")?;
    roll_out(&second, &mut nodes, &mut entries, "after the rollback to 0.2")?;
    let loaded = nodes.nodes[0].get("1")?;
    ensure!(loaded.status == 200, "the loader that has replaced the callers fails: {}", loaded.body);
    Ok(format!("all {} key-value entries are kept through the edits and the rollback", entries.count()))
}

/// Catches: a snapshot that an earlier release rejects; an edit that is refused, or empties a key-value group.
#[test]
fn a_cluster_with_new_settings_is_rolled_back_after_the_documented_edits() {
    run("upgrade_settings", roll_back);
}
