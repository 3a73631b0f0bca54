//! The operator is killed during a rollout: after the first eviction, and while the ring settles.
//!
//! The rollout completes, no Get fails, and versions only increase.
//!
//! With `GROUPCACHE_E2E_POINTS=10` it is killed ten times instead, each time as soon as the ledger has changed.
//!
//! Guarantee: P1.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, NAME, Pod, condition};
use groupcache_e2e::fixture::Fixture;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::operator::Operator;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::settings;
use groupcache_e2e::versions::{self, Version};
use groupcache_e2e::wait;
use groupcache_e2e::watch::Watch;
use serde_json::Value;

/// The number of nodes that must always be ready.
const MIN_READY: u64 = 3;
const LIMIT: Duration = Duration::from_secs(120);

/// Catches: an operator that, after a restart, does not know which pods are left or how far the ring has settled, and
/// replaces two nodes at a time; versions that continue from memory instead of the ledger; a Lease that no operator
/// takes over.
#[test]
fn a_rollout_continues_after_its_operator_was_killed() {
    scenario("operator_killed", |kubectl| -> Result<String> {
        // Every membership change takes about one staleness bound.
        let fixture = Fixture::begin(kubectl, |spec| spec.bound_seconds = 2)?;
        let cluster = &fixture.cluster;
        let before = cluster.pods()?;

        let ready = Watch::begin(kubectl, "ready", &["statefulset", NAME], "{.status.readyReplicas}")?;
        let from = versions::ledger_version(kubectl)?;
        kubectl.run(&["annotate", "cc", NAME, "groupcache.dev/restartedAt=now"])?;
        let (description, pods) = match settings::number("POINTS") {
            Some(kills) => kill_after_steps(kubectl, cluster, from, kills)?,
            None => kill_twice(kubectl, cluster, &before)?,
        };
        let killed = Instant::now();
        cluster.wait_all_replaced(&before)?;
        cluster.wait_converged(3)?;
        let took = killed.elapsed();
        let least = ready.numbers().into_iter().min();
        ensure!(
            least == Some(MIN_READY),
            "the surge pod stands in for the missing node, so {MIN_READY} must be ready; the fewest were {least:?}"
        );
        let after = cluster.pods()?;
        // Compares by UID: an old pod that is still terminating is not ready any more.
        let contains = |pods: &[Pod], pod: &Pod| pods.iter().any(|other| other.uid == pod.uid);
        let mut permanent = pods.iter().filter(|pod| before.iter().any(|old| old.name == pod.name));
        let twice = permanent.find(|pod| !contains(&before, pod) && !contains(&after, pod));
        ensure!(twice.is_none(), "{twice:?} was replaced twice: {after:?}");
        Ok(format!(
            "killed {description}: the rest of the rollout converged in {}; {}",
            format_time(took),
            fixture.end("while the operator was killed in a rollout")?
        ))
    });
}

/// Kills the operator after the first eviction and while the ring settles; returns a description and the pods of these
/// moments.
fn kill_twice(kubectl: &Kubectl, cluster: &CacheCluster<'_>, before: &[Pod]) -> Result<(String, Vec<Pod>)> {
    wait_evicted(kubectl, before)?;
    let epoch = epoch(&kubectl.get("cc", NAME)?);
    Operator::kill()?;
    let first = before.last().map(|last| cluster.wait_replaced(last)).transpose()?;
    wait_settling(kubectl, epoch)?;
    Operator::kill()?;
    Ok(("after the first eviction and while the ring settled".to_owned(), first.into_iter().collect()))
}

/// Kills the operator this many times, each time as soon as the ledger has changed: each leader takes at most one step.
fn kill_after_steps(
    kubectl: &Kubectl,
    cluster: &CacheCluster<'_>,
    from: Version,
    kills: u64,
) -> Result<(String, Vec<Pod>)> {
    let mut last = from;
    let mut at = Vec::new();
    let mut pods = Vec::new();
    for _ in 0..kills {
        last = versions::wait_ledger_above(kubectl, last)?;
        let reason = condition(&kubectl.get("cc", NAME)?, "RingConverged")["reason"].clone();
        Operator::kill()?;
        at.push(format!("{last} {}", reason.as_str().unwrap_or("?")));
        pods.extend(cluster.pods()?);
    }
    Ok((format!("{kills} times, after each step ({})", at.join(", ")), pods))
}

/// Waits until the first pod of a rollout is terminating.
fn wait_evicted(kubectl: &Kubectl, before: &[Pod]) -> Result<()> {
    wait::until("the first eviction", LIMIT, || {
        for pod in before {
            let now = kubectl.get("pod", &pod.name)?;
            if now["metadata"]["deletionTimestamp"].is_string() {
                return Ok(());
            }
        }
        bail!("no pod is terminating")
    })
}

fn epoch(cc: &Value) -> Option<u64> {
    cc["status"]["membership"]["epoch"].as_u64()
}

/// Waits until the next operator, which writes under a higher epoch, reports that the ring settles.
fn wait_settling(kubectl: &Kubectl, before: Option<u64>) -> Result<()> {
    let of = |cc: &Value| condition(cc, "RingConverged");
    let settling = |cc: &Value| {
        let reason = of(cc)["reason"].clone();
        epoch(cc) > before && ["Settling", "MembersJoining"].iter().any(|settles| reason == *settles)
    };
    let shown = |cc: &Value| format!("{:?} {}", epoch(cc), of(cc));
    kubectl.wait(("cc", NAME), "settling", LIMIT, settling, shown).map(drop)
}
