//! A thousand callers request one missing key through the Service's name, and the loader is called once.
//!
//! Guarantee: P4.

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec};
use groupcache_e2e::load::PodLoad;
use groupcache_e2e::loader::PodLoader;
use groupcache_e2e::namespace::{scenario, wait_until_alone};
use groupcache_e2e::scenario::format_time;

const COLD: &str = "U+1F980";

/// Catches: a Get that starts a load instead of joining the flight of its key; nodes that disagree on the owner.
#[test]
fn a_thousand_gets_of_a_cold_key_make_one_load() {
    scenario("herd", |kubectl| -> Result<String> {
        let loader = PodLoader::deploy(kubectl)?;
        let spec = ClusterSpec { drain_seconds: 1, ..ClusterSpec::three_nodes(loader.target()) };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        wait_until_alone(kubectl)?;

        let arguments = ["--group", "unicode", "--cold-key", COLD, "--concurrent", "1000"];
        let report = PodLoad::start(kubectl, "herd", &cluster.address(), &arguments)?.finish()?;

        report.ensure_no_errors("herd")?;
        ensure!(report.with_value() == 1000, "{} of 1,000 Gets got the value", report.with_value());
        let loads = loader.loads_of(COLD)?;
        ensure!(loads == 1, "{loads} loads of one key");
        Ok(format!(
            "one cold key at three nodes: {}, {loads} load, p99 {}",
            report.summary(),
            format_time(report.p99())
        ))
    });
}
