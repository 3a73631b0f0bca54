//! Warms a new cluster from a full one with the commands of `docs/operations/rollouts.md`, and compares their hit
//! ratios.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::counting::CountingSource;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::{Scenario, format_count};
use serde_json::{Value, json};

use crate::keys::output;

const NODES: usize = 2;
/// These are multiplied by the scale of a run.
const ENTRIES_PER_NODE: u64 = 500;
const KEYS: u64 = 10_000;
const FILLING_GETS: u64 = 5_000;
const MEASURED_GETS: u64 = 1_000;

/// The percentage of these Gets that cause no load.
fn hit_ratio(source: &CountingSource, nodes: &Nodes, arguments: &str) -> Result<f64> {
    let before = source.loads();
    let command = format!("load --group counters --callers 16 --quiet --output json {arguments}");
    let report: Value = serde_json::from_str(&output(&nodes.addresses(), &command, None)?)?;
    let gets = report["gets"].as_f64().context("no Gets")?;
    Ok(100.0 * (1.0 - (source.loads() - before) as f64 / gets))
}

pub(super) fn run(name: &'static str, scale: u64) -> Result<()> {
    let scenario = Scenario::begin(name);
    let source = CountingSource::start(Duration::ZERO)?;
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [{"name": "counters", "loaderName": "source", "maxBytes": "32Mi", "maxKeys": ENTRIES_PER_NODE * scale}],
        "loaders": [{"name": "source", "timeoutMilliseconds": 20_000, "http": {"url": source.url()}}],
    });
    let old = Nodes::start_with(&format!("{name}-old"), NODES, &configuration)?;
    let new = Nodes::start_with(&format!("{name}-new"), NODES, &configuration)?;
    old.wait_serving()?;
    let reads =
        |gets: u64, seed: u64| format!("--keys {} --gets {} --seed {seed}", KEYS * scale, gets * scale);
    let cold = hit_ratio(&source, &old, &reads(MEASURED_GETS, 100))?;
    hit_ratio(&source, &old, &reads(FILLING_GETS, 200))?;

    new.wait_serving()?;
    let listing = output(&old.addresses(), "keys counters", None)?;
    output(&new.addresses(), "load --group counters --keys-file - --warm", Some(&listing))?;
    let keys = listing.lines().count() as u64;
    ensure!(
        keys * 10 >= ENTRIES_PER_NODE * scale * NODES as u64 * 9,
        "the cache is not full with {keys} keys"
    );

    let of_old = hit_ratio(&source, &old, &reads(MEASURED_GETS, 300))?;
    let of_new = hit_ratio(&source, &new, &reads(MEASURED_GETS, 300))?;
    let summary = format!(
        "{} keys; hits in the first {} Gets: {of_new:.1} % warmed and {cold:.1} % cold, against {of_old:.1} % in the old cluster",
        format_count(keys),
        format_count(MEASURED_GETS * scale),
    );
    ensure!(of_new > of_old - 5.0 && cold < of_old - 10.0, "{summary}");
    scenario.end(&summary);
    Ok(())
}
