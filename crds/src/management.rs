//! The objects that the operator keeps beside the pods, and whether it manages a cluster at all.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Whether the operator manages a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ManagementState {
    /// The operator creates and repairs all objects of the cluster.
    #[default]
    Managed,
    /// The operator creates, repairs, scales and replaces nothing, and does not apply changes of the spec. Nodes
    /// continue to serve. The ring still follows the pods that exist, and certificates are renewed.
    Paused,
}

/// Whether the operator keeps an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Keep {
    /// The operator creates and repairs the object, and deletes it when it is no longer needed.
    Managed,
    /// The operator creates no such object.
    Disabled,
}

/// How many nodes may be evicted at the same time while machines are drained. There is no budget for fewer than two
/// nodes, because it could only block the eviction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodDisruptionBudget {
    /// Whether the operator creates a PodDisruptionBudget.
    #[serde(default = "managed")]
    pub mode: Keep,

    /// Most nodes that may be unavailable at the same time. Nodes that are not ready may always be evicted.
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

/// Which connections to the nodes are allowed: all to the data and admin ports, and to the cluster port only those from
/// the cluster's own nodes and from the operator's namespace. It has an effect only if the Kubernetes network enforces
/// policies. Connections that nodes open are not limited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicy {
    /// Whether the operator creates a NetworkPolicy. To allow fewer connections, choose `Disabled` and create your own
    /// policy: a connection is allowed if any policy allows it.
    #[serde(default = "managed")]
    pub mode: Keep,
}

impl Default for NetworkPolicy {
    fn default() -> Self {
        NetworkPolicy { mode: Keep::Managed }
    }
}

/// How Prometheus finds the nodes' metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Monitoring {
    /// The PodMonitor for the Prometheus operator.
    pub pod_monitor: PodMonitor,
}

/// A PodMonitor, which tells the Prometheus operator to read the nodes' metrics. Its kind must be installed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodMonitor {
    /// Whether the operator creates a PodMonitor.
    #[serde(default = "disabled")]
    pub mode: Keep,

    /// Labels by which your Prometheus selects PodMonitors.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub labels: BTreeMap<String, LabelValue>,

    /// Seconds between two scrapes.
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
