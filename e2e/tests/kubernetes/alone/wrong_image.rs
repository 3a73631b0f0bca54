//! A wrong node image tag in the operator's chart affects only the surge pod of the canary, out of ten clusters.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{ClusterSpec, NAME, condition};
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::operator::Operator;
use groupcache_e2e::release::Release;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::undo::Undo;
use groupcache_e2e::wait;
use serde_json::Value;

const CLUSTERS: usize = 10;
const LIMIT: Duration = Duration::from_secs(120);
/// The time in which a new operator would begin to replace nodes.
const ROLLOUT_TIME: Duration = Duration::from_secs(30);
const PODS: &str = "app.kubernetes.io/name=groupcache";

/// Catches: clusters that all try an image that does not run; a new operator, or a pod that is replaced for another
/// reason, that spreads it.
#[test]
fn a_broken_image_affects_only_the_surge_pod_of_the_canary_cluster() {
    scenario("wrong_image", |kubectl| -> Result<String> {
        let spec = ClusterSpec {
            replicas: 2,
            drain_seconds: 1,
            bound_seconds: 1,
            cpu: "10m",
            ..ClusterSpec::three_nodes("nowhere:9000".to_owned())
        };
        let names: Vec<String> = (0..CLUSTERS).map(|nth| format!("c{nth}")).collect();
        let yaml: Vec<String> = names
            .iter()
            .map(|name| spec.yaml().replace(&format!("name: {NAME}"), &format!("name: {name}")))
            .collect();
        kubectl.apply(&yaml.join("---\n"))?;
        wait_ready(kubectl)?;

        let _release = Undo::later("this release was not reinstalled", || Release::current()?.install());
        // No registry listens there, so the pull fails immediately.
        Release::current()?.with_node_image("127.0.0.1:1/none:0").install()?;
        wait::until("a cluster with the wrong image", LIMIT, || {
            let reasons = degraded(kubectl)?;
            ensure!(reasons == ["ImagePullFailed"], "{reasons:?}");
            Ok(())
        })?;
        let waiting = wait::until("the others to wait", LIMIT, || {
            let waiting = waiting(kubectl)?;
            ensure!(waiting.len() == CLUSTERS - 1, "only {waiting:?} do");
            Ok(waiting)
        })?;
        // The next operator and a replaced pod must not spread it.
        Operator::kill()?;
        kubectl.run(&["delete", "pod", &format!("{}-0", waiting[0])])?;
        thread::sleep(ROLLOUT_TIME);
        wait::until("one surge pod without an image, and no more", LIMIT, || {
            let pods = kubectl.list("pods", PODS)?;
            let ready = pods.iter().filter(|pod| condition(pod, "Ready")["status"] == "True").count();
            let is_none_lost = pods.len() == 2 * CLUSTERS + 1 && ready == 2 * CLUSTERS;
            ensure!(is_none_lost, "{ready} of {} are ready", pods.len());
            Ok(())
        })?;

        let started = Instant::now();
        Release::current()?.install()?;
        wait_ready(kubectl)?;
        Ok(format!(
            "none of {} nodes lost; all ready {} after the correction",
            2 * CLUSTERS,
            format_time(started.elapsed())
        ))
    });
}

fn wait_ready(kubectl: &Kubectl) -> Result<()> {
    kubectl.run(&["wait", "gcache", "--all", "--for=condition=Ready", "--timeout=300s"]).map(drop)
}

fn clusters(kubectl: &Kubectl) -> Result<Vec<Value>> {
    kubectl.list("gcache", "")
}

/// The reasons of the clusters that are degraded.
fn degraded(kubectl: &Kubectl) -> Result<Vec<String>> {
    let reasons = clusters(kubectl)?.into_iter().map(|cluster| condition(&cluster, "Degraded"));
    let reasons = reasons.filter(|degraded| degraded["status"] == "True");
    Ok(reasons.map(|degraded| degraded["reason"].as_str().unwrap_or_default().to_owned()).collect())
}

/// The names of the clusters that wait for another one.
fn waiting(kubectl: &Kubectl) -> Result<Vec<String>> {
    let waits = |cluster: &Value| {
        let message = condition(cluster, "Progressing")["message"].clone();
        message.as_str().is_some_and(|message| message.contains("serves with them"))
    };
    let waiting = clusters(kubectl)?.into_iter().filter(waits);
    Ok(waiting.map(|cluster| cluster["metadata"]["name"].as_str().unwrap_or_default().to_owned()).collect())
}
