//! The status that the operator writes for a `CacheCluster`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Most recently observed state of the cluster. Populated by the operator; read-only.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
// Tools that wait for readiness treat an object without a status as ready, so new objects get a default status.
#[schemars(extend("default" = {"observedGeneration": -1}))]
pub struct CacheClusterStatus {
    /// The `metadata.generation` that this status describes; -1 until the operator has seen the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Total number of pods, including the surge pod of a rolling update.
    pub replicas: i32,

    /// Number of pods that autoscalers see. It is never above `spec.replicas`, so it omits a surge pod and the excess
    /// pods of a scale-down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scale_replicas: Option<i32>,

    /// Number of ready pods.
    pub ready_replicas: i32,

    /// Number of pods that run the current pod template.
    pub updated_replicas: i32,

    /// Label selector of the cluster's pods, used by autoscalers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub selector: Option<String>,

    /// Desired container image of the nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub image: Option<String>,

    /// Addresses that clients connect to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Endpoints>,

    /// Current membership of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub membership: Option<Membership>,

    /// Currently applied groups, and the health of their loaders.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub groups: Vec<GroupStatus>,

    /// Conditions of the cluster: Available, RingConverged, Progressing, Degraded, ConfigurationApplied,
    /// CertificatesReady, LoadersReachable, Paused, ClientsRestricted, VotersSpread, Replicated,
    /// ChangesFollowed (with `changeFeeds`), QueriesVerified and MeshAdmitted (while they are False) and PromisesHold
    /// (with `goPeers`). Ready summarizes them; while it is False, Reconciling or Stalled is set.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// Addresses that clients connect to, as `host:port`. The names resolve inside the Kubernetes cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Endpoints {
    /// Resolves to all ready nodes. For clients with client-side load balancing, such as gRPC.
    #[schemars(length(max = 512))]
    pub client: String,

    /// Single load-balanced address, for all other clients.
    #[schemars(length(max = 512))]
    pub balanced: String,
}

/// Status of an applied group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct GroupStatus {
    /// Name of the group.
    #[schemars(length(max = 63))]
    pub name: String,

    /// Name of the group's loader. Empty for a key-value group.
    #[schemars(length(max = 63))]
    pub loader: String,

    /// Number of nodes that have applied the group's current settings.
    pub applied: i32,

    /// Number of `applied` nodes on which the loader is healthy.
    pub loader_answers: i32,

    /// Number of `applied` nodes on which the loader is failing. Nodes that have not called it yet count as neither
    /// healthy nor failing.
    pub loader_fails: i32,
}

/// Current membership of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Membership {
    /// Increases when the operator's leader changes.
    pub epoch: i64,

    /// Increases with every membership or configuration change.
    pub sequence: i64,

    /// Hash of the ring. It is identical on all nodes that have converged.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub ring_hash: Option<String>,

    /// Number of members that own keys.
    pub active: i32,

    /// Number of members that do not own keys yet.
    pub joining: i32,

    /// Number of members that are leaving.
    pub draining: i32,

    /// Number of members that have acknowledged this epoch and sequence.
    pub acknowledged: i32,

    /// Latest settled version, as `epoch.sequence`. A version is settled once no node can still be acting on an older
    /// one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 41))]
    pub settled: Option<String>,

    /// Number of previous memberships that are still in effect. 0 once the current membership is settled.
    pub priors: i32,
}
