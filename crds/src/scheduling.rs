//! Pod scheduling constraints, and how pods are spread across zones and hosts.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Affinity, TopologySpreadConstraint};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kubernetes;
use crate::management::LabelValue;

/// Pod scheduling constraints. Changing them triggers a rolling update.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.spread != 'Required' || !has(self.topologySpreadConstraints) || size(self.topologySpreadConstraints) == 0")
        .message("spread must not be Required if there are topologySpreadConstraints: they replace it")
        .field_path(".spread"),
    validation = Rule::new("!has(self.minZones) || self.spread == 'Required'")
        .message("minZones must be set only with spread: Required")
        .field_path(".minZones"),
    validation = Rule::new("!has(self.hostSpread) || self.spread == 'Required'")
        .message("hostSpread must be set only with spread: Required")
        .field_path(".hostSpread")
)]
pub struct Scheduling {
    /// How pods are spread across zones and Kubernetes nodes.
    #[serde(default)]
    pub spread: Spread,

    /// With `spread: Required`, the number of zones that the pods must cover. While fewer zones have a suitable
    /// Kubernetes node, each gets one pod and the others stay pending. With 3, the cluster survives the loss of a zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 16))]
    pub min_zones: Option<i32>,

    /// Whether pods must be spread evenly across Kubernetes nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_spread: Option<HostSpread>,

    /// Topology spread constraints, which replace those generated from `spread`. A constraint without a `labelSelector`
    /// selects this cluster's pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "kubernetes::list_schema::<TopologySpreadConstraint>")]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,

    /// Node affinity, pod affinity and pod anti-affinity, as in a pod spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "kubernetes::schema::<Affinity>")]
    pub affinity: Option<Affinity>,

    /// Labels that a Kubernetes node must have for the pods to be scheduled on it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub node_selector: BTreeMap<String, LabelValue>,

    /// Tolerations of the pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub tolerations: Vec<Toleration>,

    /// The PriorityClass of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
}

/// How pods are spread across zones and Kubernetes nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Spread {
    /// Best effort. Pods share a Kubernetes node if there are not enough of them.
    #[default]
    Preferred,
    /// A pod stays pending if scheduling it would make the skew greater than 1. Kubernetes nodes must have the
    /// `topology.kubernetes.io/zone` label.
    Required,
    /// No constraints are generated.
    Disabled,
}

/// With `spread: Required`, whether pods must be spread evenly across Kubernetes nodes, too. If unset, they must.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum HostSpread {
    /// Best effort. Pods share a Kubernetes node if their zone has too few.
    Preferred,
    /// No Kubernetes node gets a second pod while another has none. If zones have different numbers of them, pods can
    /// stay pending.
    Required,
}

/// A toleration, as in a pod spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.operator) || self.operator != 'Exists' || !has(self.value)")
        .message("value must not be set if operator is Exists")
        .field_path(".value"),
    validation = Rule::new("has(self.key) || (has(self.operator) && self.operator == 'Exists')")
        .message("operator must be Exists if there is no key")
        .field_path(".operator"),
    validation = Rule::new("!has(self.tolerationSeconds) || (has(self.effect) && self.effect == 'NoExecute')")
        .message("effect must be NoExecute if tolerationSeconds is set")
        .field_path(".effect")
)]
pub struct Toleration {
    /// Taint key to match. If unset, all taints match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub key: Option<String>,

    /// How `key` and `value` are matched against a taint. Defaults to `Equal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<TolerationOperator>,

    /// Taint value to match when the operator is `Equal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub value: Option<String>,

    /// Taint effect to match. If unset, all effects match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<TaintEffect>,

    /// How long the taint is tolerated, in seconds. If unset, it is tolerated indefinitely.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 31_536_000))]
    pub toleration_seconds: Option<i64>,
}

/// How `key` and `value` are matched against a taint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TolerationOperator {
    /// Matches the key, with any value.
    Exists,
    /// Matches the key and the value.
    Equal,
}

/// The effect of a taint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TaintEffect {
    /// New pods are not scheduled on the Kubernetes node.
    NoSchedule,
    /// The scheduler avoids the Kubernetes node if it can.
    PreferNoSchedule,
    /// New pods are not scheduled on the Kubernetes node, and running pods are evicted.
    NoExecute,
}
