//! Simulated hosts: Kubernetes Node objects with capacity for pods, kept Ready through their Leases.

use std::time::Duration;

use anyhow::{Context, Result};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, Client};
use serde_json::json;

/// The prefix of every host's name.
const PREFIX: &str = "scale-";
/// The label and taint of the hosts, which dedicate them to the cache nodes of this test.
pub(crate) const LABEL: &str = "scale.groupcache.dev/machine";
/// The number of pods per host: the default of kubelets.
const MAX_PODS: usize = 110;
/// The time between two heartbeats. The control plane waits for several times as long.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// The namespace of the hosts' Leases.
const LEASES: &str = "kube-node-lease";

/// The number of hosts for this many pods, and one more for pods that replace others.
pub(crate) fn needed(pods: usize) -> usize {
    pods.div_ceil(MAX_PODS) + 1
}

/// Whether a pod runs on one of these hosts.
pub(crate) fn is_ours(node: &str) -> bool {
    node.starts_with(PREFIX)
}

/// Creates the hosts.
///
/// # Errors
/// When the API server rejects one.
pub(crate) async fn create(client: &Client, count: usize) -> Result<()> {
    let nodes: Api<Node> = Api::all(client.clone());
    let leases: Api<Lease> = Api::namespaced(client.clone(), LEASES);
    for number in 0..count {
        let name = name(number);
        let lease = json!({
            "metadata": {"name": name},
            "spec": {"holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": now()},
        });
        leases.create(&PostParams::default(), &serde_json::from_value(lease)?).await?;
        let node = json!({
            "metadata": {
                "name": name,
                "labels": {
                    LABEL: "true",
                    "kubernetes.io/hostname": name,
                    "kubernetes.io/os": "linux",
                    "topology.kubernetes.io/zone": format!("zone-{}", number % 3),
                },
            },
            "spec": {"taints": [{"key": LABEL, "value": "true", "effect": "NoSchedule"}]},
        });
        nodes.create(&PostParams::default(), &serde_json::from_value(node)?).await?;
        let capacity = json!({"cpu": "64", "memory": "512Gi", "pods": MAX_PODS.to_string()});
        let status = json!({"status": {
            "capacity": capacity,
            "allocatable": capacity,
            "conditions": [{
                "type": "Ready", "status": "True", "reason": "KubeletReady", "message": "",
                "lastHeartbeatTime": Timestamp::now(), "lastTransitionTime": Timestamp::now(),
            }],
        }});
        let patched = nodes.patch_status(&name, &PatchParams::default(), &Patch::Strategic(status)).await;
        patched.with_context(|| format!("could not make the host {name} Ready"))?;
    }
    Ok(())
}

/// Sends the heartbeats of all hosts until dropped.
pub(crate) async fn send_heartbeats(client: Client, count: usize) {
    let leases: Api<Lease> = Api::namespaced(client, LEASES);
    let mut heartbeats = tokio::time::interval(HEARTBEAT);
    loop {
        heartbeats.tick().await;
        for number in 0..count {
            let renewed = json!({"spec": {"renewTime": now()}});
            let patched = leases.patch(&name(number), &PatchParams::default(), &Patch::Merge(renewed)).await;
            if let Err(error) = patched {
                eprintln!("the heartbeat of host {} failed: {error}", name(number));
            }
        }
    }
}

fn name(number: usize) -> String {
    format!("{PREFIX}{number}")
}

/// The current time in the format of Leases: with microseconds.
fn now() -> String {
    format!("{:.6}", Timestamp::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_always_capacity_for_one_more_pod() {
        assert_eq!((needed(1), needed(110), needed(111), needed(900)), (2, 2, 3, 10));
    }
}
