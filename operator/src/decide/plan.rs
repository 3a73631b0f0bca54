//! Computes a cluster's desired objects from its spec and the user's Secrets, with one module per kind.

pub mod cluster_defaults;
pub mod disruption;
pub mod mesh;
pub mod monitor;
pub mod mounts;
pub mod network;
pub mod overrides;
pub mod placement;
pub mod services;
pub mod statefulset;
mod user;

use groupcache_crds::CacheCluster;
use groupcache_crds::cluster::PodUser;
use groupcache_ring::hash::xxh64;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use serde::Serialize;

use crate::decide::plan::cluster_defaults::ClusterDefaults;
use crate::decide::plan::monitor::PodMonitor;
use crate::decide::plan::mounts::Mounts;

/// Settings of the operator that every plan needs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Defaults {
    /// The image of nodes, if the cluster names none.
    pub node_image: String,
    /// The namespace of this operator.
    pub namespace: String,
    /// The user of the nodes, if the cluster sets none.
    pub pod_user: PodUser,
    /// The defaults of other fields.
    pub cluster: ClusterDefaults,
    /// The metric label with the cluster's name, if it is not `cluster`.
    pub cluster_label: Option<String>,
    /// Whether IPv6 is the primary address family of the Kubernetes cluster.
    pub is_ipv6: bool,
}

impl Defaults {
    /// Identifies these defaults: a hash of the pod template that this release generates from them, plus the image.
    #[must_use]
    pub fn id(&self) -> String {
        let without_image = Defaults { node_image: String::new(), ..self.clone() };
        let template = serde_json::from_str("{}").ok().and_then(|spec| {
            let cluster = CacheCluster::new("", spec);
            let children = children(&cluster, &without_image, &Mounts::in_spec(&cluster));
            children.statefulset.ok()?.spec.map(|spec| spec.template)
        });
        let text = serde_json::to_string(&template).unwrap_or_default();
        format!("{:016x} {}", xxh64(text.as_bytes()), self.node_image)
    }
}

/// The children of a cluster. The ledger is not among them: it is written by compare-and-swap, not applied.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Children {
    /// One for applications, one for the operator, and one with a single address.
    pub services: Vec<Service>,
    /// The StatefulSet, or the reason why the current one is kept.
    pub statefulset: Result<StatefulSet, String>,
    /// The disruption budget.
    pub budget: Option<PodDisruptionBudget>,
    /// The network policy.
    pub policy: Option<NetworkPolicy>,
    /// The monitor for the Prometheus operator.
    pub monitor: Option<PodMonitor>,
}

/// The image of the cluster's nodes.
#[must_use]
pub fn image<'a>(cluster: &'a CacheCluster, defaults: &'a Defaults) -> &'a str {
    cluster.spec.image.as_deref().unwrap_or(&defaults.node_image)
}

/// The user of the cluster's nodes.
#[must_use]
pub fn user(cluster: &CacheCluster, defaults: &Defaults) -> PodUser {
    cluster.spec.pod_user.unwrap_or(defaults.pod_user)
}

/// The children of this cluster. Its pods mount these Secrets.
#[must_use]
pub fn children(cluster: &CacheCluster, defaults: &Defaults, mounts: &Mounts) -> Children {
    let cluster = &defaults.cluster.fill(cluster);
    Children {
        services: vec![services::ready(cluster), services::members(cluster), services::balanced(cluster)],
        statefulset: overrides::read(cluster)
            .map(|overrides| statefulset::statefulset(cluster, defaults, mounts, overrides)),
        budget: disruption::budget(cluster),
        policy: network::policy(cluster, defaults),
        monitor: monitor::monitor(cluster, defaults.cluster_label.as_deref().unwrap_or("cluster")),
    }
}

#[cfg(test)]
mod edit_tests;
#[cfg(test)]
mod tests;
