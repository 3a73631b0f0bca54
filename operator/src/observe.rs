//! Reads the current state of a cluster for a reconcile.
//!
//! These reads bypass the watch caches, because a decision to remove members must not be based on stale state.

pub mod definition;
pub mod endpoints;
pub mod pods;
pub mod rejected_pods;
pub mod stale;
pub mod watches;

use std::collections::{HashMap, HashSet};

use groupcache_control::endpoint::Endpoint;
use groupcache_crds::CacheCluster;
use groupcache_crds::status::CacheClusterStatus;
use groupcache_ring::Version;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt};
use serde_json::json;

use crate::ledger::store::{self, StoredLedger};
use crate::observe::endpoints::endpoints;
use crate::observe::pods::PodFacts;
use crate::ownership::is_pod_name;
use crate::{names, ownership};

/// The current state of one cluster.
#[derive(Clone, Debug)]
pub struct ClusterState {
    /// The stored ledger.
    pub ledger: StoredLedger,
    /// The endpoints of the members Service.
    pub endpoints: Vec<Endpoint>,
    /// The pods.
    pub pods: Vec<PodFacts>,
    /// The uids of all pods that may still run: those with the cluster's labels, and those of its endpoints.
    pub alive: HashSet<String>,
    /// The names of pods left over from a deleted cluster of the same name. They block the creation of new pods.
    pub leftover: Vec<String>,
}

/// Reads the state. `statefulset_uid` distinguishes the cluster's pods from others with the same labels.
///
/// # Errors
/// If the API server does not respond.
pub async fn observe(
    client: &Client,
    cluster: &CacheCluster,
    statefulset_uid: Option<&str>,
    now: Timestamp,
) -> kube::Result<ClusterState> {
    let uid = cluster.uid().unwrap_or_default();
    let selector = names::list_selector(cluster);
    let members_selector = format!("{selector},{}={}", names::SERVICE_LABEL, names::MEMBERS);
    let slices = names::api::<EndpointSlice>(client, cluster);
    let pods = names::api::<Pod>(client, cluster);
    let slices_params = ListParams::default().labels(&members_selector);
    let pods_params = ListParams::default().labels(&selector);
    let (ledger, slices, pods) = tokio::try_join!(
        store::read(client, cluster),
        slices.list(&slices_params),
        pods.list(&pods_params),
    )?;
    let mut endpoints = endpoints(&slices.items);
    let alive = alive(&pods.items, &endpoints, &uid);
    let base = names::base(cluster);
    let (own, foreign) = partition_pods(pods.items, &base, statefulset_uid);
    let mut leftover: Vec<String> =
        foreign.values().filter(|name| is_pod_name(name, &base)).cloned().collect();
    leftover.sort();
    endpoints
        .retain(|endpoint| is_pod_name(&endpoint.name, &base) && !foreign.contains_key(&endpoint.pod_uid));
    let pods = own.iter().map(|pod| pods::facts(pod, &uid, now)).collect();
    Ok(ClusterState { ledger, endpoints, pods, alive, leftover })
}

/// The current object from the API server; `None` if it was deleted.
///
/// # Errors
/// If the API server does not respond.
pub async fn latest(client: &Client, watched: &CacheCluster) -> kube::Result<Option<CacheCluster>> {
    let api = names::api::<CacheCluster>(client, watched);
    Ok(api.list(&by_name(&watched.metadata)).await?.items.pop())
}

/// The current object with an empty spec, for objects whose spec this release cannot read. `None` if it was deleted.
///
/// # Errors
/// If the API server does not respond.
pub async fn without_spec(client: &Client, watched: &ObjectMeta) -> kube::Result<Option<CacheCluster>> {
    let namespace = watched.namespace.as_deref().unwrap_or_default();
    let kind = ApiResource::erase::<CacheCluster>(&());
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &kind);
    let Some(object) = api.list(&by_name(watched)).await?.items.pop() else { return Ok(None) };
    let spec = serde_json::from_value(json!({})).map_err(kube::Error::SerdeError)?;
    let status = object.data.get("status").and_then(|status| serde_json::from_value(status.clone()).ok());
    Ok(Some(CacheCluster { metadata: object.metadata, spec, status }))
}

/// Parameters for a list with one result. The operator's role may list and watch CacheClusters, but not get them.
fn by_name(object: &ObjectMeta) -> ListParams {
    ListParams::default().fields(&format!("metadata.name={}", object.name.as_deref().unwrap_or_default()))
}

/// The nodes that may still be acting on a membership of this cluster. When in doubt, a node is included.
///
/// Pods of a deleted cluster with the same name are excluded, because they reject all memberships of this one.
fn alive(pods: &[Pod], endpoints: &[Endpoint], cluster_uid: &str) -> HashSet<String> {
    let running = pods.iter().filter(|pod| !has_ended(pod)).filter_map(|pod| pod.metadata.uid.clone());
    let with_address = endpoints.iter().map(|endpoint| endpoint.pod_uid.clone());
    let mut alive: HashSet<String> = running.chain(with_address).collect();
    for stray in pods.iter().filter(|pod| pods::is_stray(pod, cluster_uid)).filter_map(ResourceExt::uid) {
        alive.remove(&stray);
    }
    alive
}

/// Whether the pod is in a terminal phase. It has no address and no keys, and the StatefulSet will replace it.
fn has_ended(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

/// The cluster's pods, and the uids and names of other pods with its labels.
fn partition_pods(
    pods: Vec<Pod>,
    base: &str,
    statefulset_uid: Option<&str>,
) -> (Vec<Pod>, HashMap<String, String>) {
    let is_own = |pod: &Pod| ownership::is_pod_of(&pod.metadata, base, statefulset_uid);
    let (mut own, foreign): (Vec<Pod>, Vec<Pod>) = pods.into_iter().partition(is_own);
    // A pod that a finalizer holds keeps its name, so it cannot be replaced.
    let is_held = |pod: &Pod| pod.metadata.deletion_timestamp.is_some() && !pod.finalizers().is_empty();
    own.retain(|pod| !has_ended(pod) || is_held(pod));
    (own, foreign.into_iter().filter_map(|pod| Some((pod.uid()?, pod.name_any()))).collect())
}

/// The version in a status, which is used if the ledger is lost.
#[must_use]
pub fn version_in(status: Option<&CacheClusterStatus>) -> Version {
    let membership = status.and_then(|status| status.membership.as_ref());
    let number = |n: i64| u64::try_from(n).unwrap_or(0);
    membership.map_or(Version::PROVISIONAL, |m| Version::new(number(m.epoch), number(m.sequence)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_is_alive_until_it_has_ended_or_does_not_exist() {
        let pod = |uid: &str, phase: &str| -> Pod {
            let pod = json!({"metadata": {"name": "c-0", "uid": uid}, "status": {"phase": phase}});
            serde_json::from_value(pod).expect("a pod")
        };
        let pods = [
            pod("runs", "Running"),
            pod("lost", "Unknown"),
            pod("ended", "Succeeded"),
            pod("evicted", "Failed"),
        ];
        let endpoint = Endpoint {
            name: "c-1".into(),
            pod_uid: "has an address".into(),
            address: "10.0.0.1:8081".into(),
            zone: String::new(),
            machine: String::new(),
            serving: false,
            terminating: true,
        };
        let mut stray = pod("of another cluster", "Running");
        stray.annotations_mut().insert(names::CLUSTER_UID.to_owned(), "before".to_owned());
        let pods = [&pods[..], &[stray]].concat();
        let mut uids: Vec<String> = alive(&pods, &[endpoint], "uid").into_iter().collect();
        uids.sort();
        assert_eq!(uids, ["has an address", "lost", "runs"]);
    }
}
