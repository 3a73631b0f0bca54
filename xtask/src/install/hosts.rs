//! Decides which architectures to build for, and keeps pods off the hosts of others.

use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use groupcache_tools::run;
use serde_json::{Value, json};

use crate::package::binaries::Architecture;

const ARCHITECTURE_LABEL: &str = "kubernetes.io/arch";
/// Kubernetes sets these taints while a host is cordoned or unhealthy, so they say nothing about its purpose.
const TEMPORARY_TAINTS: &str = "node.kubernetes.io/";

/// The architectures of the Linux hosts that the chart's values let pods run on, or that run a cache already.
pub(super) fn architectures(kubectl: impl Fn() -> Command, values: &Value) -> Result<Vec<Architecture>> {
    let get = |arguments: &[&str]| {
        run::output(kubectl().arg("get").args(arguments))
            .context("cannot list the cluster's nodes and pods: name the architectures with --arch")
    };
    let hosts = get(&["nodes", "--selector=kubernetes.io/os=linux", "--output=json"])?;
    let hosts: Value = serde_json::from_str(&hosts).context("reading kubectl's output")?;
    // A CacheCluster may have tolerations of its own.
    let with_caches = get(&[
        "pods",
        "--all-namespaces",
        "--selector=groupcache.dev/cluster",
        "--output=jsonpath={.items[*].spec.nodeName}",
    ])?;
    usable_architectures(&hosts["items"], &with_caches, values)
}

fn usable_architectures(hosts: &Value, with_caches: &str, values: &Value) -> Result<Vec<Architecture>> {
    let is_usable = |host: &&Value| {
        let runs_cache = with_caches.split_whitespace().any(|name| host["metadata"]["name"] == name);
        runs_cache || admits(host, values) || admits(host, &values["clusterDefaults"])
    };
    let mut found = Vec::new();
    for host in items(hosts).filter(is_usable) {
        let name = host["status"]["nodeInfo"]["architecture"].as_str().unwrap_or_default();
        let Ok(architecture) = Architecture::from_str(name, false) else {
            bail!(
                "the cluster has a node with the unsupported architecture {name}: name the others with --arch, and \
                 set the chart's nodeSelector and clusterDefaults.nodeSelector"
            );
        };
        if !found.contains(&architecture) {
            found.push(architecture);
        }
    }
    ensure!(
        !found.is_empty(),
        "no Linux node matches the chart's node selectors and tolerations: set those, or name the architectures of \
         future nodes with --arch"
    );
    Ok(found)
}

/// Whether a pod with the `nodeSelector` and the `tolerations` of `pod` can be scheduled on a host.
fn admits(host: &Value, pod: &Value) -> bool {
    let mut selector = pod["nodeSelector"].as_object().into_iter().flatten();
    let is_selected = selector.all(|(label, value)| host["metadata"]["labels"][label] == *value);
    let repels = |taint: &Value| {
        text(taint, "effect") != "PreferNoSchedule"
            && !text(taint, "key").starts_with(TEMPORARY_TAINTS)
            && !items(&pod["tolerations"]).any(|toleration| tolerates(toleration, taint))
    };
    is_selected && !items(&host["spec"]["taints"]).any(repels)
}

fn tolerates(toleration: &Value, taint: &Value) -> bool {
    let matches = |field| text(toleration, field) == text(taint, field);
    let covers = |field| text(toleration, field).is_empty() || matches(field);
    covers("key") && covers("effect") && (toleration["operator"] == "Exists" || matches("value"))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().unwrap_or_default()
}

/// The chart's values that restrict the operator and the caches to this architecture.
pub(super) fn restrict_to(architecture: Architecture) -> Value {
    let selector = json!({ARCHITECTURE_LABEL: architecture.name()});
    json!({"nodeSelector": selector, "clusterDefaults": {"nodeSelector": selector}})
}

/// The chart's values that remove such a restriction from `values`.
pub(super) fn remove_restriction(values: &Value) -> Value {
    // Helm deletes a key that is null, but only if it has a value. The schema rejects any other null.
    let removal = |pod: &Value| match pod["nodeSelector"].get(ARCHITECTURE_LABEL) {
        Some(_) => json!({ARCHITECTURE_LABEL: null}),
        None => json!({}),
    };
    let of_caches = removal(&values["clusterDefaults"]);
    json!({"nodeSelector": removal(values), "clusterDefaults": {"nodeSelector": of_caches}})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::package::binaries::Architecture::{Amd64, Arm64};

    /// A host that is named after its architecture.
    fn host(architecture: &str, taints: &[Value]) -> Value {
        json!({
            "metadata": {"name": architecture, "labels": {ARCHITECTURE_LABEL: architecture}},
            "spec": {"taints": taints},
            "status": {"nodeInfo": {"architecture": architecture}},
        })
    }

    fn taint(key: &str, effect: &str) -> Value {
        json!({"key": key, "value": "arm", "effect": effect})
    }

    #[test]
    fn a_tainted_host_counts_only_if_pods_can_run_there() {
        let built = |taint: Value, with_caches: &str, values: Value| {
            let hosts = json!([host("amd64", &[]), host("arm64", &[taint]), host("amd64", &[])]);
            usable_architectures(&hosts, with_caches, &values).unwrap()
        };
        let pool = || taint("pool", "NoSchedule");
        assert_eq!(built(pool(), "amd64", json!({})), [Amd64]);
        assert_eq!(built(pool(), "amd64 arm64", json!({})), [Amd64, Arm64]);
        for harmless in
            [taint("pool", "PreferNoSchedule"), taint("node.kubernetes.io/unschedulable", "NoSchedule")]
        {
            assert_eq!(built(harmless, "", Value::Null), [Amd64, Arm64]);
        }
        for (toleration, count) in [
            (json!({"key": "pool", "value": "arm"}), 2),
            (json!({"operator": "Exists"}), 2),
            (json!({"key": "pool", "value": "gpu"}), 1),
            (json!({"key": "other", "operator": "Exists"}), 1),
            (json!({"key": "pool", "operator": "Exists", "effect": "NoExecute"}), 1),
        ] {
            let pod = json!({"tolerations": [toleration]});
            assert_eq!(built(pool(), "", json!({"clusterDefaults": pod})).len(), count, "{pod}");
            assert_eq!(built(pool(), "", pod).len(), count);
        }
    }

    #[test]
    fn a_host_that_joins_after_an_installation_changes_nothing() {
        let hosts = json!([host("amd64", &[]), host("arm64", &[]), host("s390x", &[])]);
        assert_eq!(usable_architectures(&hosts, "", &restrict_to(Arm64)).unwrap(), [Arm64]);
    }

    #[test]
    fn only_a_restriction_that_exists_is_set_to_null() {
        let values =
            json!({"nodeSelector": {"pool": "a"}, "clusterDefaults": restrict_to(Amd64)["clusterDefaults"]});
        let expected =
            json!({"nodeSelector": {}, "clusterDefaults": {"nodeSelector": {ARCHITECTURE_LABEL: null}}});
        assert_eq!(remove_restriction(&values), expected);
    }

    #[test]
    fn a_cluster_with_other_nodes_or_none_needs_the_flag() {
        for (hosts, cause) in
            [(json!([host("s390x", &[])]), "architecture s390x"), (json!([]), "no Linux node")]
        {
            let error = usable_architectures(&hosts, "", &Value::Null).unwrap_err().to_string();
            assert!(error.contains(cause) && error.contains("--arch"), "{error}");
        }
    }
}
