//! Finds a CacheCluster and its pods.

use anyhow::bail;
use groupcache_crds::CacheCluster;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

use crate::api::{is_missing, plain};

/// Finds the cluster with this name, or the only one in the namespace. `None` if the namespace has none.
pub(crate) async fn find(client: &Client, name: Option<&str>) -> anyhow::Result<Option<CacheCluster>> {
    let api: Api<CacheCluster> = Api::default_namespaced(client.clone());
    let namespace = client.default_namespace();
    if let Some(name) = name {
        return match api.get(name).await {
            Err(error) if is_missing(&error) => bail!("the namespace {namespace} has no CacheCluster {name}"),
            found => found.map(Some).map_err(plain),
        };
    }
    let mut clusters = match api.list(&ListParams::default()).await {
        Err(error) if is_missing(&error) => return Ok(None),
        listed => listed.map_err(plain)?.items,
    };
    if clusters.len() > 1 {
        let names: Vec<String> = clusters.iter().map(ResourceExt::name_any).collect();
        bail!(
            "the namespace {namespace} has the CacheClusters {}: choose one with --cache",
            names.join(", ")
        );
    }
    Ok(clusters.pop())
}

/// Returns the names of the running pods, and the other pods with their states.
pub(crate) async fn pods(
    client: &Client,
    cluster: &CacheCluster,
) -> anyhow::Result<(Vec<String>, Vec<String>)> {
    let mut running = Vec::new();
    let mut waiting = Vec::new();
    // Without a selector, the operator has not created any pods yet.
    let Some(selector) = cluster.status.as_ref().and_then(|status| status.selector.as_ref()) else {
        return Ok((running, waiting));
    };
    let api: Api<Pod> = Api::default_namespaced(client.clone());
    for pod in api.list(&ListParams::default().labels(selector)).await.map_err(plain)? {
        let name = pod.name_any();
        let status = pod.status.unwrap_or_default();
        let mut containers = status.container_statuses.into_iter().flatten();
        match containers.find_map(|container| container.state?.waiting?.reason).or(status.phase) {
            Some(phase) if phase == "Running" => running.push(name),
            state => waiting.push(format!("{name}: {}", state.unwrap_or_default())),
        }
    }
    Ok((running, waiting))
}
