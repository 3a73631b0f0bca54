//! The machines on which nodes run, and how nodes are spread over them.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Affinity, TopologySpreadConstraint};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kubernetes;
use crate::management::LabelValue;

/// The machines on which nodes run. Changing it rolls the pods.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.spread != 'Required' || !has(self.topologySpreadConstraints) || size(self.topologySpreadConstraints) == 0")
        .message("spread must not be Required if there are topologySpreadConstraints: they replace it")
        .field_path(".spread")
)]
pub struct Scheduling {
    /// How nodes are spread over zones and over machines.
    #[serde(default)]
    pub spread: Spread,

    /// Constraints as in a pod, which replace those of `spread`. Without a `labelSelector` they select the nodes of
    /// this cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "kubernetes::list_schema::<TopologySpreadConstraint>")]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,

    /// The machines and other pods that nodes should run near to or away from, as in a pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "kubernetes::schema::<Affinity>")]
    pub affinity: Option<Affinity>,

    /// Nodes run only on machines with all of these labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub node_selector: BTreeMap<String, LabelValue>,

    /// Taints that the nodes tolerate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub tolerations: Vec<Toleration>,

    /// The PriorityClass of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
}

/// How nodes are spread over zones and over machines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Spread {
    /// On different machines and in different zones if possible. If there are not enough machines, several nodes run on
    /// one.
    #[default]
    Preferred,
    /// Always evenly. A node waits if it would make the numbers differ by more than one. Machines must have the label
    /// `topology.kubernetes.io/zone`.
    Required,
    /// As the scheduler decides.
    Disabled,
}

/// A taint that the nodes tolerate, as in a pod.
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
    /// The taint's key. Unset: all taints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub key: Option<String>,

    /// How `key` and `value` are compared with a taint. Unset: `Equal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<TolerationOperator>,

    /// The taint's value, for `Equal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub value: Option<String>,

    /// The taint's effect. Unset: all effects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<TaintEffect>,

    /// Seconds for which the taint is tolerated. Unset: for ever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 31_536_000))]
    pub toleration_seconds: Option<i64>,
}

/// How `key` and `value` are compared with a taint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TolerationOperator {
    /// The taint has this key, whatever its value.
    Exists,
    /// The taint has this key and this value.
    Equal,
}

/// The effect of a taint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TaintEffect {
    /// The machine gets no new pods.
    NoSchedule,
    /// The machine gets new pods only if there is no other machine.
    PreferNoSchedule,
    /// The machine gets no new pods, and its present pods are evicted.
    NoExecute,
}
