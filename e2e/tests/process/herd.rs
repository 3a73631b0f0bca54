//! Request coalescing: 10,000 callers request one missing key at five nodes, and the slow loader is called once.
//!
//! Guarantee: P4.

use groupcache_e2e::load;
use groupcache_e2e::loader::ProcessLoader;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::{Scenario, format_time};
use serde_json::json;

const COLD: &str = "U+1F980";

/// The duration of the load, in milliseconds.
const LOAD_MS: u64 = 300;

fn herd(name: &'static str, count: usize, callers: u64) -> anyhow::Result<String> {
    let loader = ProcessLoader::start(name)?;
    let nodes = Nodes::start(name, count, loader.address)?;
    nodes.wait_serving()?;
    // Every caller arrives during the load.
    loader.set_faults(&json!({"delay_ms": LOAD_MS}))?;

    let callers_text = callers.to_string();
    let arguments = ["--group", "unicode", "--cold-key", COLD, "--concurrent", &callers_text];
    let load = load::start_process(&format!("{name}-load"), &nodes.addresses(), &arguments)?;
    let report = load::finish_process(load)?;

    report.ensure_no_errors(name)?;
    anyhow::ensure!(
        (report.with_value(), loader.loads_of(COLD)?) == (callers, 1),
        "one load for all: {report:?}"
    );
    Ok(format!(
        "one cold key at {count} nodes: {}, 1 load of {LOAD_MS} ms, p99 {}",
        report.summary(),
        format_time(report.p99())
    ))
}

/// Catches: a limit on the callers of one flight that is too low.
#[test]
fn ten_thousand_gets_of_a_cold_key_at_five_nodes_make_one_load() {
    let scenario = Scenario::begin("herd");
    scenario.end(&herd("herd", 5, 10_000).unwrap());
}
