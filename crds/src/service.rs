//! The load-balanced Service, a single address for all nodes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The `<name>-lb` Service, a single address for all nodes. For settings not available here, create your own Service
/// with the selector `groupcache.dev/cluster: <name>`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct BalancedService {
    /// Type of the Service. To expose it outside the Kubernetes cluster, also set `tls.data`, and list the clients in
    /// `networkPolicy.dataFrom`.
    #[serde(rename = "type")]
    pub type_: ServiceType,

    /// Topology preference for routing client connections. If unset, any node may be chosen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traffic_distribution: Option<TrafficDistribution>,
}

/// The type of a Service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ServiceType {
    /// Reachable only within the Kubernetes cluster.
    #[default]
    ClusterIP,
    /// Also exposed on a port of every Kubernetes node.
    NodePort,
    /// Also exposed through the cloud provider's load balancer.
    LoadBalancer,
}

/// Topology preference for routing client connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TrafficDistribution {
    /// Prefer pods in the client's zone.
    PreferClose,
    /// Same as `PreferClose`. Requires Kubernetes 1.35 or later.
    PreferSameZone,
    /// Prefer pods on the client's Kubernetes node. Requires Kubernetes 1.35 or later.
    PreferSameNode,
}
