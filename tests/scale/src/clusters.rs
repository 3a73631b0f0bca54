//! Creates and updates the CacheClusters under test, and checks whether one is quiescent.

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt, stream};
use groupcache_crds::CacheCluster;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use crate::hosts;

/// The namespace of all clusters.
pub(crate) const NAMESPACE: &str = "scale";
/// The maximum number of concurrent API requests.
const CONCURRENCY: usize = 16;
/// The conditions that are True in a quiescent cluster.
const QUIESCENT_CONDITIONS: [&str; 4] =
    ["Available", "RingConverged", "ConfigurationApplied", "CertificatesReady"];

/// The name of a cluster. All names have the same length, so that none is a prefix of another.
pub(crate) fn name(number: usize) -> String {
    format!("cache-{number:04}")
}

fn object(number: usize, members: usize) -> Value {
    json!({
        "apiVersion": "groupcache.dev/v1alpha1",
        "kind": "CacheCluster",
        "metadata": {"name": name(number), "namespace": NAMESPACE},
        "spec": {
            "replicas": members,
            "drainSeconds": 5,
            "resources": {"limits": {"memory": "64Mi"}},
            "loaders": [{"name": "source", "http": {"url": "http://source.invalid/{key}"}}],
            "groups": [{"name": "first", "maxBytes": "4Mi"}],
            "scheduling": {
                "nodeSelector": {hosts::LABEL: "true"},
                "tolerations": [{"key": hosts::LABEL, "operator": "Exists"}],
            },
        },
    })
}

/// Creates `count` clusters of `members` nodes each.
///
/// # Errors
/// If the API server rejects one.
pub(crate) async fn create(client: &Client, count: usize, members: usize) -> Result<()> {
    let api = api(client);
    let create_one = |number: usize| {
        let api = api.clone();
        async move {
            let cluster = serde_json::from_value(object(number, members))?;
            let result = api.create(&PostParams::default(), &cluster).await;
            result.map(drop).with_context(|| format!("could not create {}", name(number)))
        }
    };
    stream::iter(0..count).map(create_one).buffer_unordered(CONCURRENCY).try_collect().await
}

/// Adds a group to the first `count` clusters; returns their new generations.
///
/// # Errors
/// If the API server rejects an update.
pub(crate) async fn add_group(client: &Client, count: usize, group: &str) -> Result<Vec<(String, i64)>> {
    let api = api(client);
    let change_one = |number: usize| {
        let api = api.clone();
        async move {
            let name = name(number);
            let cluster = api.get(&name).await?;
            let mut groups = serde_json::to_value(&cluster.spec.groups)?;
            groups.as_array_mut().context("a list")?.push(json!({"name": group, "maxBytes": "4Mi"}));
            let change = Patch::Merge(json!({"spec": {"groups": groups}}));
            let changed = api.patch(&name, &PatchParams::default(), &change).await?;
            anyhow::Ok((name, changed.metadata.generation.unwrap_or_default()))
        }
    };
    stream::iter(0..count).map(change_one).buffer_unordered(CONCURRENCY).try_collect().await
}

/// The API of the clusters.
pub(crate) fn api(client: &Client) -> Api<CacheCluster> {
    Api::namespaced(client.clone(), NAMESPACE)
}

/// True if the status reflects at least this generation, all nodes have acknowledged, and no previous membership is
/// still in effect.
pub(crate) fn is_quiescent(cluster: &CacheCluster, generation: i64) -> bool {
    let replicas = cluster.spec.replicas;
    let Some(status) = &cluster.status else { return false };
    let Some(membership) = &status.membership else { return false };
    let holds = |kind: &str| status.conditions.iter().any(|one| one.type_ == kind && one.status == "True");
    status.observed_generation >= Some(generation)
        && status.observed_generation == cluster.metadata.generation
        && status.ready_replicas == replicas
        && membership.active == replicas
        && membership.acknowledged == replicas
        && membership.priors == 0
        && QUIESCENT_CONDITIONS.into_iter().all(holds)
}

/// A summary of a cluster's state, for the error after a timeout.
pub(crate) fn summary(cluster: &CacheCluster) -> String {
    let status = serde_json::to_string(&cluster.status).unwrap_or_default();
    format!("{}: {status}", cluster.name_any())
}
