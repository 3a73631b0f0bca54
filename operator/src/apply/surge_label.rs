//! Labels the surge pod, so that the scheduler does not count it when it spreads the other pods.
//!
//! Otherwise their replacements would avoid its zone and host, which would be empty after the rollout.

use groupcache_control::roster::is_excess;
use groupcache_crds::CacheCluster;
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::decide::roll::Rollout;
use crate::names;

/// Adds the label to the surge pod, and removes it from one that a scale-up has made permanent.
///
/// # Errors
/// If the API server does not respond.
pub async fn update(client: &Client, cluster: &CacheCluster, rollout: &Rollout<'_>) -> kube::Result<()> {
    let replicas = usize::try_from(cluster.spec.replicas).unwrap_or(0);
    let api = names::api::<Pod>(client, cluster);
    for pod in rollout.pods.iter().filter(|pod| !pod.terminating && !is_excess(&pod.name, rollout.replicas)) {
        let is_surge = is_excess(&pod.name, replicas);
        if pod.has_surge_label == is_surge {
            continue;
        }
        let labels = json!({names::SURGE_LABEL: is_surge.then_some("true")});
        let patch = Patch::Merge(json!({"metadata": {"uid": pod.uid, "labels": labels}}));
        match api.patch(&pod.name, &PatchParams::default(), &patch).await {
            Ok(_) => {}
            // A role that was written by hand may lack the permission, which must not stop rollouts.
            Err(kube::Error::Api(status)) if status.code < 500 => {
                tracing::warn!(pod = %pod.name, error = %status.message, "cannot label the surge pod; pods may be spread unevenly");
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
