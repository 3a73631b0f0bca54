//! Checks the format and the names of the operator's metrics with promtool, with one cluster present.

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME};
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::operator::Operator;
use groupcache_e2e::promtool;

/// A loader that no node calls.
const NOWHERE: &str = "dns:///nowhere:9000";

/// Catches: a counter whose name does not end in `_total`; a unit that is not a base unit; a metric without help; a
/// family whose samples are not together.
#[test]
fn promtool_accepts_the_operators_metrics() {
    scenario("operator_metrics", |kubectl| -> Result<String> {
        // Most metrics exist once per cluster: one node is enough for them.
        let spec = ClusterSpec {
            replicas: 1,
            drain_seconds: 1,
            bound_seconds: 2,
            ..ClusterSpec::three_nodes(NOWHERE.to_owned())
        };
        CacheCluster::create(kubectl, &spec)?;
        let page = Operator::metrics()?;
        let ours = format!("namespace=\"{}\",cluster=\"{NAME}\"", kubectl.namespace());
        ensure!(page.contains(&ours), "the operator has no metrics of its cluster: {page}");
        let metrics = promtool::check(&page)?;
        Ok(format!("promtool accepts the {metrics} metrics of the operator"))
    });
}
