//! The management state of a cluster, and the optional resources that the operator creates for it.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kubernetes;

/// Whether the operator manages a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ManagementState {
    /// The operator reconciles all resources of the cluster.
    #[default]
    Managed,
    /// The operator does not create, repair, scale or replace anything, and does not apply spec changes. Nodes keep
    /// serving, the membership still tracks the existing pods, and certificates are still renewed.
    Paused,
}

/// Whether the operator manages an optional resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Keep {
    /// The operator reconciles the resource, and deletes it when it is no longer needed.
    Managed,
    /// The operator does not create the resource.
    Disabled,
}

/// Limits concurrent evictions while Kubernetes nodes are drained. No budget is created for fewer than two replicas,
/// because it could only block the drain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodDisruptionBudget {
    /// Whether the operator creates a PodDisruptionBudget.
    #[serde(default = "managed")]
    pub mode: Keep,

    /// Maximum number of pods that may be unavailable at the same time. Pods that are not ready can always be evicted.
    #[serde(default = "default_max_unavailable")]
    #[schemars(range(min = 1, max = 255))]
    pub max_unavailable: i32,
}

// Not derived, like the others in this file: the defaults are part of the CRD, and zero would be below its own minimum.
impl Default for PodDisruptionBudget {
    fn default() -> Self {
        PodDisruptionBudget { mode: Keep::Managed, max_unavailable: default_max_unavailable() }
    }
}

/// Restricts ingress to the nodes. The cluster port accepts only the cluster's own pods and the operator's namespace.
/// The data and Redis ports accept the pods of the cluster's namespace, and the admin port accepts all connections,
/// unless other clients are listed here or in the operator's defaults. Egress is not restricted. Requires a network
/// plugin that enforces policies. Another NetworkPolicy cannot restrict what this one allows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicy {
    /// Whether the operator creates a NetworkPolicy. Choose `Disabled` to create your own.
    #[serde(default = "managed")]
    pub mode: Keep,

    /// Clients that may connect to the data port, like `from` in a NetworkPolicy. If unset or empty, the operator's
    /// default applies, and without one the pods of the cluster's namespace may connect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "kubernetes::list_schema::<NetworkPolicyPeer>")]
    pub data_from: Vec<NetworkPolicyPeer>,

    /// Clients that may connect to the Redis port. If unset or empty, those of the data port.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "kubernetes::list_schema::<NetworkPolicyPeer>")]
    pub redis_from: Vec<NetworkPolicyPeer>,

    /// Clients that may connect to the admin port, such as Prometheus. The kubelet's probes need no entry. If unset or
    /// empty, the operator's default applies, and without one all clients may connect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "kubernetes::list_schema::<NetworkPolicyPeer>")]
    pub admin_from: Vec<NetworkPolicyPeer>,

    /// Whether clients may use the tunnels of service meshes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mesh_tunnels: Option<MeshTunnels>,
}

/// Whether clients may use the tunnels of Linkerd (port 4143) and Istio ambient (port 15008), which reach every port of
/// a pod. If unset, the operator's default applies. Without one they may, unless that would bypass `adminFrom` or
/// `redisFrom`, or expose a cluster port without TLS. A change can trigger a rolling update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MeshTunnels {
    /// The clients of the data and Redis ports may. Restrict the other ports with the mesh's own policies.
    Allowed,
    /// Nobody may. All ports bypass Linkerd's proxy, and the nodes cannot run in an ambient mesh.
    Forbidden,
}

impl Default for NetworkPolicy {
    fn default() -> Self {
        NetworkPolicy {
            mode: Keep::Managed,
            data_from: Vec::new(),
            redis_from: Vec::new(),
            admin_from: Vec::new(),
            mesh_tunnels: None,
        }
    }
}

/// Configuration of Prometheus scraping.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Monitoring {
    /// The PodMonitor for the Prometheus operator.
    pub pod_monitor: PodMonitor,
}

/// A PodMonitor that has the Prometheus operator scrape the nodes. Requires the PodMonitor CRD.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodMonitor {
    /// Whether the operator creates a PodMonitor.
    #[serde(default = "disabled")]
    pub mode: Keep,

    /// Labels to add to the PodMonitor, so that your Prometheus selects it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub labels: BTreeMap<String, LabelValue>,

    /// Scrape interval, in seconds.
    #[serde(default = "default_interval_seconds")]
    #[schemars(range(min = 1, max = 3600))]
    pub interval_seconds: i32,
}

impl Default for PodMonitor {
    fn default() -> Self {
        PodMonitor {
            mode: Keep::Disabled,
            labels: BTreeMap::new(),
            interval_seconds: default_interval_seconds(),
        }
    }
}

/// The value of a label.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
pub struct LabelValue(#[schemars(length(max = 63))] pub String);

fn managed() -> Keep {
    Keep::Managed
}

fn disabled() -> Keep {
    Keep::Disabled
}

fn default_max_unavailable() -> i32 {
    1
}

fn default_interval_seconds() -> i32 {
    30
}
