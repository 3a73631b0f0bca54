//! A node gets SIGTERM under load. It serves until its clients have left and exits with code 0. No Get fails.

use std::time::{Duration, Instant};

use groupcache_e2e::load;
use groupcache_e2e::loader::ProcessLoader;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::{Scenario, format_time};

/// Two seconds of drain, five over which connections are closed, and time for a busy machine.
const LIMIT: Duration = Duration::from_secs(40);

/// Catches: a node that closes its port immediately after SIGTERM, cancels in-flight Gets, or never exits.
#[test]
fn no_get_fails_when_a_node_gets_sigterm() {
    let scenario = Scenario::begin("drain");
    let loader = ProcessLoader::start("drain").unwrap();
    let mut nodes = Nodes::start("drain", 3, loader.address).unwrap();
    let load = load::start_process("drain-load", &nodes.addresses(), &load::CALLERS).unwrap();
    load::wait_running(|| loader.loads()).unwrap();

    let started = Instant::now();
    let leaving = nodes.nodes[1].process().unwrap();
    leaving.signal("TERM").unwrap();
    let status = leaving.wait(LIMIT).unwrap();
    let took = started.elapsed();
    let report = load::stop_process(load).unwrap();

    assert_eq!(status.code(), Some(0), "{status}");
    report.ensure_no_errors("while a node drained").unwrap();
    scenario.end(&format!(
        "SIGTERM to one of three nodes: exit code 0 after {}, {}",
        format_time(took),
        report.summary()
    ));
}
