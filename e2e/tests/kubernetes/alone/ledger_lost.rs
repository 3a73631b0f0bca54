//! The ledger is deleted, then restored from an old copy, then its CacheCluster is recreated. Versions only increase.
//!
//! Guarantee: P1.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::NAME;
use groupcache_e2e::fixture::Fixture;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::operator::Operator;
use groupcache_e2e::program;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::versions;
use serde_json::Value;

/// Catches: an operator that continues from an old ledger, or starts again without asking the nodes; a node that adopts
/// an older membership; pods of a deleted cluster that are replaced all at once.
#[test]
fn versions_only_increase_when_the_ledger_is_lost_or_restored() {
    scenario("ledger_lost", |kubectl| -> Result<String> {
        let mut fixture = Fixture::begin(kubectl, |_| {})?;
        let before = fixture.cluster.pods()?;

        let earlier = ledger(kubectl)?;
        fixture.spec.groups.push(("second", 3600));
        fixture.apply()?;
        let newer = versions::wait_ledger_above(kubectl, versions::version_in(&earlier)?)?;
        fixture.cluster.wait_converged(3)?;
        let started = Instant::now();
        kubectl.run(&["delete", "configmap", &name()])?;
        let recreated = versions::wait_ledger_above(kubectl, newer)?;
        fixture.cluster.wait_converged(3)?;
        let lost = started.elapsed();

        // Without an operator that remembers the last version, only the status and the nodes have it.
        let operator = Operator::stop_all()?;
        restore(kubectl, earlier)?;
        let started = Instant::now();
        drop(operator);
        versions::wait_ledger_above(kubectl, recreated)?;
        fixture.cluster.wait_converged(3)?;
        let restored = started.elapsed();
        ensure!(
            before == fixture.cluster.pods()?,
            "pods changed: before {before:?}, after {:?}",
            fixture.cluster.pods()?
        );

        // Until the last pod is replaced there are two rings, and a Remove reaches only the nodes of one.
        fixture.end_check()?;
        let started = Instant::now();
        kubectl.run(&["delete", "cc", NAME, "--cascade=orphan", "--wait=true", "--timeout=60s"])?;
        fixture.apply()?;
        fixture.cluster.wait_all_replaced(&before)?;
        fixture.cluster.wait_converged(3)?;
        let replaced = started.elapsed();
        Ok(format!(
            "deleted: converged in {}; restored from an old copy: in {}; its CacheCluster recreated while pods ran: in {}; {}",
            format_time(lost),
            format_time(restored),
            format_time(replaced),
            fixture.end("while the ledger was lost")?
        ))
    });
}

fn name() -> String {
    format!("{NAME}-ledger")
}

fn ledger(kubectl: &Kubectl) -> Result<Value> {
    kubectl.get("configmap", &name())
}

/// Writes the old content over the current one, as a backup tool does.
fn restore(kubectl: &Kubectl, mut ledger: Value) -> Result<()> {
    let metadata = ledger["metadata"].as_object_mut().context("metadata")?;
    for key in ["resourceVersion", "uid", "creationTimestamp", "managedFields"] {
        metadata.remove(key);
    }
    let mut replace = kubectl.command(&["replace", "--filename", "-"]);
    program::output(&mut replace, Some(&ledger.to_string())).map(drop)
}
