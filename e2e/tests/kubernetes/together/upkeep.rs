//! The operator creates, repairs and removes the objects around the pods, and changes nothing during a pause.
//!
//! This includes disruption budgets and quotas.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, LABEL, NAME, condition};
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::loader::PodLoader;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::program;
use groupcache_e2e::undo::Undo;
use groupcache_e2e::wait;
use serde_json::{Value, json};

/// The time for an eviction with its drain, a repair, or the operator's next attempt, on a busy machine.
const LIMIT: Duration = Duration::from_secs(90);
/// The CRD of PodMonitor, reduced to the fields that our PodMonitor needs.
const POD_MONITORS: &str = "podmonitors.monitoring.coreos.com";

/// Catches: a disruption budget that selects no pods; changes that are not repaired; objects that are not removed; a
/// missing kind that stops the rest; a pause during which an object is written or a pod cannot rejoin the ring;
/// repeated evictions that are forbidden and not reported.
#[test]
fn objects_around_the_pods_are_repaired_except_during_a_pause() {
    scenario("upkeep", |kubectl| -> Result<String> {
        let loader = PodLoader::deploy(kubectl)?;
        let spec = ClusterSpec {
            replicas: 2,
            drain_seconds: 3,
            bound_seconds: 2,
            ..ClusterSpec::three_nodes(loader.target())
        };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        check_disruption_budget(kubectl, &cluster)?;
        check_repair(kubectl)?;
        check_blocking_budget(kubectl, &cluster)?;
        check_missing_kind(kubectl)?;
        check_invalid_override(kubectl, &cluster)?;
        check_quota(kubectl, &cluster)?;
        check_pause(kubectl, &cluster)?;
        Ok("the disruption budget allowed one of two evictions; a blocking budget, a quota, an invalid override and a missing kind were reported; changed objects repaired, orphans removed; paused and resumed".to_owned())
    });
}

fn check_disruption_budget(kubectl: &Kubectl, cluster: &CacheCluster<'_>) -> Result<()> {
    let allows = |pdb: &Value| pdb["status"]["disruptionsAllowed"] == 1;
    kubectl.wait(("pdb", NAME), "one disruption allowed", LIMIT, allows, |pdb| pdb["status"].to_string())?;
    let pods = cluster.pods()?;
    let first = evict(kubectl, &pods[0].name)?;
    ensure!(first.success, "{} could not be evicted: {}", pods[0].name, first.stderr);
    let second = evict(kubectl, &pods[1].name)?;
    ensure!(!second.success, "{} was evicted together with {}", pods[1].name, pods[0].name);
    ensure!(second.stderr.contains("disruption budget"), "the second eviction: {}", second.stderr);
    cluster.wait_replaced(&pods[0])?;
    cluster.wait_converged(2)
}

fn evict(kubectl: &Kubectl, pod: &str) -> Result<program::ProgramOutput> {
    let path = format!("/api/v1/namespaces/{}/pods/{pod}/eviction", kubectl.namespace());
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
    let mut command: Command = kubectl.command(&["create", "--raw", &path, "--filename", "-"]);
    program::run(&mut command, Some(&eviction.to_string()))
}

fn check_repair(kubectl: &Kubectl) -> Result<()> {
    kubectl.run(&["patch", "pdb", NAME, "--type=merge", "--patch", r#"{"spec":{"maxUnavailable":2}}"#])?;
    kubectl.run(&["delete", "networkpolicy", NAME])?;
    let number = r#"[{"op": "replace", "path": "/spec/ports/0/port", "value": 80}]"#;
    kubectl.run(&["patch", "service", NAME, "--type=json", "--patch", number])?;
    let ports = |it: &Value| {
        it["spec"]["ports"].as_array().is_some_and(|all| all.len() == 1)
            && it["spec"]["ports"][0]["port"] == 8080
    };
    kubectl.wait(("service", NAME), "its port", LIMIT, ports, |it| it["spec"]["ports"].to_string())?;
    let repaired = |pdb: &Value| pdb["spec"]["maxUnavailable"] == 1;
    kubectl.wait(("pdb", NAME), "as it was", LIMIT, repaired, |pdb| pdb["spec"].to_string())?;
    wait_count(kubectl, "networkpolicies", 1)?;
    set(kubectl, &json!({"podDisruptionBudget": {"mode": "Disabled"}}))?;
    wait_count(kubectl, "poddisruptionbudgets", 0)
}

/// The cluster's own disruption budget does not exist at this point. This one belongs to the user.
fn check_blocking_budget(kubectl: &Kubectl, cluster: &CacheCluster<'_>) -> Result<()> {
    let before = cluster.pods()?;
    let selector = format!("--selector={LABEL}={NAME}");
    kubectl.run(&["create", "poddisruptionbudget", "mine", "--max-unavailable=0", &selector])?;
    let none = |pdb: &Value| pdb["status"]["expectedPods"] == 2 && pdb["status"]["disruptionsAllowed"] == 0;
    kubectl.wait(("pdb", "mine"), "none allowed", LIMIT, none, |pdb| pdb["status"].to_string())?;
    // Each of these edits makes the operator replace the pods.
    let variable = json!({"name": "cache", "env": [{"name": "TZ", "value": "UTC"}]});
    set(
        kubectl,
        &json!({"podOverrides": {"containers": [variable]}, "networkPolicy": {"mode": "Disabled"}}),
    )?;
    let is_reported = |cc: &Value| message(cc, "Progressing").contains("may not be evicted now");
    kubectl.wait(("cc", NAME), "the reason why pods are not replaced", LIMIT, is_reported, |cc| {
        cc["status"].to_string()
    })?;
    kubectl.run(&["delete", "pdb", "mine"])?;
    cluster.wait_all_replaced(&before)?;
    cluster.wait_complete(2)?;
    wait_count(kubectl, "networkpolicies", 0)?;
    for pod in kubectl.list("pods", &format!("{LABEL}={NAME}"))? {
        let variables = pod["spec"]["containers"][0]["env"].as_array().into_iter().flatten();
        let names: Vec<&str> = variables.filter_map(|one| one["name"].as_str()).collect();
        ensure!(names.contains(&"TZ") && names.contains(&"POD_IP"), "{names:?}");
    }
    Ok(())
}

fn check_missing_kind(kubectl: &Kubectl) -> Result<()> {
    kubectl.run(&["delete", "crd", POD_MONITORS, "--ignore-not-found"])?;
    set(kubectl, &json!({"monitoring": {"podMonitor": {"mode": "Managed", "labels": {"release": "mine"}}}}))?;
    let is_reported = |cc: &Value| message(cc, "Degraded").contains("this API server does not know the kind");
    kubectl.wait(("cc", NAME), "that there is no PodMonitor", LIMIT, is_reported, |cc| {
        cc["status"].to_string()
    })?;
    let _definition = install_definition(kubectl)?;
    wait_count(kubectl, "podmonitors", 1)?;
    let monitor = kubectl.get("podmonitors", NAME)?;
    ensure!(monitor["metadata"]["labels"]["release"] == "mine", "{monitor}");
    ensure!(monitor["spec"]["podMetricsEndpoints"][0]["port"] == "admin", "{monitor}");
    set(kubectl, &json!({"monitoring": null}))?;
    wait_count(kubectl, "podmonitors", 0)?;
    let not_degraded = |cc: &Value| message(cc, "Degraded").is_empty();
    kubectl.wait(("cc", NAME), "not degraded", LIMIT, not_degraded, |cc| cc["status"].to_string()).map(drop)
}

fn check_invalid_override(kubectl: &Kubectl, cluster: &CacheCluster<'_>) -> Result<()> {
    let before = cluster.pods()?;
    set(kubectl, &json!({"podOverrides": {"runtimeClas": "gvisor"}}))?;
    let is_reported =
        |cc: &Value| message(cc, "Degraded").contains("spec.podOverrides.runtimeClas is not a field");
    kubectl.wait(("cc", NAME), "the misspelled field", LIMIT, is_reported, |cc| cc["status"].to_string())?;
    ensure!(cluster.pods()? == before, "pods were replaced because of an unknown field");
    set(kubectl, &json!({"podOverrides": {"runtimeClas": null}}))?;
    cluster.wait_converged(2)
}

fn check_quota(kubectl: &Kubectl, cluster: &CacheCluster<'_>) -> Result<()> {
    // The quota is the current number of pods: the loader and others count, too.
    let pods = kubectl.list("pods", "")?.len();
    kubectl.run(&["create", "quota", "tight", &format!("--hard=pods={pods}")])?;
    let pods = pods.to_string();
    let counted = |quota: &Value| quota["status"]["used"]["pods"] == pods.as_str();
    kubectl.wait(("quota", "tight"), "counted", LIMIT, counted, |quota| quota["status"].to_string())?;
    set(kubectl, &json!({"replicas": 3}))?;
    let is_reported = |cc: &Value| {
        reason(cc, "Degraded") == "ObjectRefused" && message(cc, "Degraded").contains("exceeded quota: tight")
    };
    kubectl.wait(("cc", NAME), "the quota", LIMIT, is_reported, |cc| cc["status"].to_string())?;
    kubectl.run(&["delete", "quota", "tight"])?;
    set(kubectl, &json!({"replicas": 2}))?;
    // The ring has two nodes before and after this change, so the replicas of the StatefulSet must be checked before
    // the next step compares pods.
    let lowered = |set: &Value| set["spec"]["replicas"] == 2;
    kubectl.wait(("statefulset", NAME), "two replicas", LIMIT, lowered, |set| set["spec"].to_string())?;
    cluster.wait_converged(2)
}

fn check_pause(kubectl: &Kubectl, cluster: &CacheCluster<'_>) -> Result<()> {
    let before = kubectl.get("statefulset", NAME)?;
    set(
        kubectl,
        &json!({"managementState": "Paused", "replicas": 3, "podDisruptionBudget": null, "groups": [
        {"name": "unicode", "maxBytes": "8Mi", "ttlSeconds": 60, "loaderName": "names"}]}),
    )?;
    let paused = |cc: &Value| {
        let deferred =
            reason(cc, "ConfigurationApplied") == "Paused" && reason(cc, "Progressing") == "Paused";
        let observed = cc["status"]["observedGeneration"] == cc["metadata"]["generation"];
        observed && deferred && reason(cc, "Paused") == "Paused"
    };
    kubectl.wait(("cc", NAME), "paused", LIMIT, paused, |cc| cc["status"].to_string())?;
    // The ring follows the pods during the pause.
    let deleted = cluster.pods()?.swap_remove(1);
    kubectl.run(&["delete", "pod", &deleted.name, "--wait=false"])?;
    cluster.wait_replaced(&deleted)?;
    let rejoined = |cc: &Value| {
        cc["status"]["membership"]["active"] == 2
            && reason(cc, "RingConverged") == "Converged"
            && reason(cc, "Paused") == "Paused"
    };
    kubectl.wait(("cc", NAME), "two nodes in the ring", LIMIT, rejoined, |cc| cc["status"].to_string())?;
    let after = kubectl.get("statefulset", NAME)?;
    ensure!(before["spec"] == after["spec"], "the StatefulSet was changed in the pause: {after}");
    wait_count(kubectl, "poddisruptionbudgets", 0)?;

    set(kubectl, &json!({"managementState": "Managed"}))?;
    wait_count(kubectl, "poddisruptionbudgets", 1)?;
    cluster.wait_converged(3)?;
    let cc = kubectl.get("cc", NAME)?;
    ensure!(reason(&cc, "Paused") == "Managed", "{}", cc["status"]);
    Ok(())
}

fn set(kubectl: &Kubectl, spec: &Value) -> Result<()> {
    let patch = json!({ "spec": spec }).to_string();
    kubectl.run(&["patch", "cc", NAME, "--type=merge", "--patch", &patch]).map(drop)
}

fn wait_count(kubectl: &Kubectl, kind: &str, count: usize) -> Result<()> {
    wait::until(&format!("{count} {kind}"), LIMIT, || {
        let found = kubectl.list(kind, &format!("{LABEL}={NAME}"))?.len();
        ensure!(found == count, "{found}");
        Ok(())
    })
}

fn reason(cc: &Value, kind: &str) -> String {
    condition(cc, kind)["reason"].as_str().unwrap_or_default().to_owned()
}

fn message(cc: &Value, kind: &str) -> String {
    condition(cc, kind)["message"].as_str().unwrap_or_default().to_owned()
}

/// Installs the CRD of PodMonitor until the result is dropped. Other scenarios run without it.
fn install_definition(kubectl: &Kubectl) -> Result<Undo<'_>> {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let version =
        json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}});
    let names = json!({"kind": "PodMonitor", "listKind": "PodMonitorList", "plural": "podmonitors", "singular": "podmonitor"});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": POD_MONITORS},
        "spec": {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": names, "versions": [version]},
    });
    kubectl.apply(&definition.to_string())?;
    let undo = Undo::later("the definition of PodMonitor is still there", move || {
        kubectl.run(&["delete", "crd", POD_MONITORS, "--wait=false"]).map(drop)
    });
    kubectl
        .run(&["wait", "--for=condition=Established", &format!("crd/{POD_MONITORS}"), "--timeout=60s"])
        .context("the definition of PodMonitor")?;
    Ok(undo)
}
