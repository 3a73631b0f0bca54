//! The `CacheCluster` object: the number and size of its nodes, its groups and its loaders.

use groupcache_settings::Settings;
use groupcache_settings::access::Access;
use groupcache_settings::change_feed::ChangeFeed;
use groupcache_settings::database::Database;
use groupcache_settings::go_peers::GoPeers;
use groupcache_settings::group::Group;
use groupcache_settings::invalidation::Invalidation;
use groupcache_settings::loader::Loader;
use groupcache_settings::redis_port::RedisPort;
use groupcache_settings::resources::{Memory, Resources};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::kubernetes;
use crate::management::{ManagementState, Monitoring, NetworkPolicy, PodDisruptionBudget};
use crate::metadata::OwnMetadata;
use crate::scheduling::Scheduling;
use crate::service::BalancedService;
use crate::status::CacheClusterStatus;
use crate::tls::Tls;

/// Longest name of a `CacheCluster`, so that the names made from it (`<name>-members-…`) have at most 63 characters.
pub const MAX_NAME_LENGTH: usize = 40;

/// The message about budgets that do not fit into the memory limit, with their sum and the limit that they need. API
/// servers refuse expressions that join texts of unknown length, so it uses `format`.
const BUDGETS_TOO_LARGE: &str = "'groups[].maxBytes together must not be greater than memory.cachePercent (%d) of \
    resources.limits.memory: they are %dMi and need a limit of %dMi'.format([self.memory.cachePercent, \
    self.groups.map(g, quantity(string(g.maxBytes)).asInteger()).sum() / 1048576, \
    self.groups.map(g, quantity(string(g.maxBytes)).asInteger()).sum() * 100 / self.memory.cachePercent / 1048576 + 1])";

/// The desired state of a cluster.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "groupcache.dev",
    version = "v1alpha1",
    kind = "CacheCluster",
    namespaced,
    shortname = "gcache",
    shortname = "cc",
    category = "groupcache",
    status = "CacheClusterStatus",
    derive = "PartialEq",
    doc = "A read-through cache. Its nodes divide the keys among themselves and load each missing value once.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Available",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Available\")].status",
        description = "Whether the cluster serves Gets"
    ),
    printcolumn(name = "Desired", type_ = "integer", json_path = ".spec.replicas", description = "Nodes that the spec asks for"),
    printcolumn(name = "Ready", type_ = "integer", json_path = ".status.readyReplicas", description = "Nodes that are ready"),
    printcolumn(
        name = "Ring",
        type_ = "integer",
        json_path = ".status.membership.active",
        description = "Nodes that own keys"
    ),
    printcolumn(
        name = "Converged",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"RingConverged\")].status",
        description = "Whether all nodes agree on the owner of each key"
    ),
    printcolumn(
        name = "Degraded",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Degraded\")].status",
        description = "Whether there is a fault that needs an action"
    ),
    printcolumn(
        name = "Loaders",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"LoadersReachable\")].status",
        description = "Whether the loaders answer"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp", description = "Time since the object was created"),
    printcolumn(
        name = "Updated",
        type_ = "integer",
        json_path = ".status.updatedReplicas",
        description = "Nodes that run the current template",
        priority = 1
    ),
    printcolumn(
        name = "Epoch",
        type_ = "integer",
        json_path = ".status.membership.epoch",
        description = "Increases when another operator takes over",
        priority = 1
    ),
    printcolumn(
        name = "Seq",
        type_ = "integer",
        json_path = ".status.membership.sequence",
        description = "Increases with every change of members or configuration",
        priority = 1
    ),
    printcolumn(
        name = "Image",
        type_ = "string",
        json_path = ".status.image",
        description = "The image that the nodes should run",
        priority = 1
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Available\")].message",
        description = "The reason for the value of Available",
        priority = 1
    ),
    validation = Rule::new("self.metadata.name.size() <= 40")
        .message("metadata.name must be at most 40 characters: names of pods and Services are made from it"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must start with a letter and hold only lower case letters, digits and '-': names of Services are made from it")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.groups.all(g, has(g.loaderName) ? self.loaders.exists(l, l.name == g.loaderName) : (g.mode == 'Replicated' || has(g.loader) || size(self.loaders) == 1))")
        .message("groups[].loaderName must name an entry of loaders; it may be left out only if there is exactly one loader, with loader: None, or if mode is Replicated")
        .field_path(".groups"),
    validation = Rule::new("self.loaders.all(l, !has(l.sql) || (has(self.databases) && self.databases.exists(d, d.name == l.sql.database)))")
        .message("loaders[].sql.database must name an entry of databases")
        .field_path(".loaders"),
    validation = Rule::new("!has(self.redis) || !has(self.redis.group) || self.groups.exists(g, g.name == self.redis.group)")
        .message("redis.group must name an entry of groups")
        .field_path(".redis"),
    validation = Rule::new("!has(self.redis) || !has(self.redis.databases) || self.redis.databases.all(d, has(self.redis.group) && self.groups.exists(g, g.name == d.group))")
        .message("redis.databases[].group must name an entry of groups, and redis.group must be set: it is database 0")
        .field_path(".redis"),
    validation = Rule::new("!has(self.changeFeeds) || self.changeFeeds.all(f, has(self.databases) && self.databases.exists(d, d.name == f.database))")
        .message("changeFeeds[].database must name an entry of databases")
        .field_path(".changeFeeds"),
    validation = Rule::new("self.groups.all(g, !has(g.aliases) || self.groups.all(h, !(h.name in g.aliases) && (g.name == h.name || !has(h.aliases) || !sets.intersects(g.aliases, h.aliases))))")
        .message("names and aliases of groups must be unique across all groups: applications use them to select a group")
        .field_path(".groups"),
    validation = Rule::new("size(self.groups) == 0 || (has(self.resources) && has(self.resources.limits) && 'memory' in self.resources.limits)")
        .message("resources.limits.memory must be set if there are groups: their maxBytes are checked against it")
        .field_path(".resources"),
    validation = Rule::new("!has(self.resources) || !has(self.resources.limits) || !('memory' in self.resources.limits) || !quantity('0').add(self.groups.map(g, quantity(string(g.maxBytes)).asInteger()).sum() * 100 / self.memory.cachePercent).isGreaterThan(quantity(string(self.resources.limits['memory'])))")
        .message(Message::Expression(BUDGETS_TOO_LARGE.to_owned()))
        .field_path(".groups"),
    validation = Rule::new("(self.tls.peer.mode == 'Disabled') == (oldSelf.tls.peer.mode == 'Disabled')")
        .message("tls.peer.mode must not be changed to or from Disabled: nodes that speak TLS and nodes that do not cannot form one ring; delete the object and create it again")
        .field_path(".tls"),
    validation = Rule::new("!has(self.access) || self.access.tokens.all(t, !has(t.groups) || t.groups.all(name, self.groups.exists(g, g.name == name)))")
        .message("access.tokens[].groups must name entries of groups")
        .field_path(".access"),
    validation = Rule::new("!has(self.goPeers) || self.goPeers.nodeUrl.startsWith('https://') == has(self.tls.data)")
        .message("goPeers.nodeUrl must begin with https:// if tls.data is set, and else with http://: Go processes call the data port at this URL")
        .field_path(".goPeers")
)]
pub struct CacheClusterSpec {
    /// The number of nodes. `kubectl scale` and autoscalers change it. 0 stops all nodes.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 0, max = 256))]
    pub replicas: i32,

    /// The image of the nodes. Unset: the image of the operator's release, which `status.image` shows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// When the image is pulled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_pull_policy: Option<ImagePullPolicy>,

    /// Secrets of this namespace with the credentials of the image's registry. Changing it rolls the pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub image_pull_secrets: Vec<SecretName>,

    /// Requests and limits of each node. `limits.memory` must be set if there are groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// The share of the memory limit that groups may use.
    #[serde(default)]
    pub memory: Memory,

    /// The key spaces. Changes apply to running nodes; no pod is restarted.
    #[serde(default)]
    #[schemars(length(max = 64))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub groups: Vec<Group>,

    /// The services and queries that load the groups' values. Changes apply to running nodes; no pod is restarted.
    #[serde(default)]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub loaders: Vec<Loader>,

    /// The databases that loaders of the kind `sql` query, and `changeFeeds` follow. Changes apply to running nodes; no
    /// pod is restarted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub databases: Vec<Database>,

    /// Tables of these databases whose changes remove entries from groups, so that applications need not call Remove.
    /// Changes apply to running nodes; no pod is restarted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["database"]))]
    pub change_feeds: Vec<ChangeFeed>,

    /// How long a Remove may take if nodes cannot be reached.
    #[serde(default)]
    pub invalidation: Invalidation,

    /// Certificates of the cluster port, and encryption of the data port.
    #[serde(default)]
    pub tls: Tls,

    /// Tokens for the data port. Unset: every client that reaches the port may call it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,

    /// `redis: {}` opens port 6379 for clients of Redis, with the TLS settings and tokens of the data port. Unset: the
    /// port is closed. Opening or closing it rolls the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redis: Option<RedisPort>,

    /// Go processes of the groupcache family that use the data port as peers, and may own keys beside the nodes. Unset:
    /// the data port does not speak their protocols.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub go_peers: Option<GoPeers>,

    /// Seconds for which a stopping node continues to serve, so that clients have time to move to other nodes. Changing
    /// it rolls the pods.
    #[serde(default = "default_drain_seconds")]
    #[schemars(range(min = 0, max = 600))]
    pub drain_seconds: i32,

    /// The machines on which nodes run. Changing it rolls the pods.
    #[serde(default)]
    pub scheduling: Scheduling,

    /// Labels and annotations of the pods. Changing them rolls the pods.
    #[serde(default)]
    pub pod_metadata: OwnMetadata,

    /// The user and group under which the nodes run. Unset: the default with which the operator was installed. Changing
    /// it rolls the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_user: Option<PodUser>,

    /// Fields of a pod's `spec` that a CacheCluster does not have, such as further containers, volumes or
    /// `runtimeClassName`. They are merged into the pods that the operator makes. Containers, volumes and variables
    /// with the same name are merged, too. The nodes' container is `cache`. Changing it rolls the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "kubernetes::raw")]
    pub pod_overrides: Option<Map<String, Value>>,

    /// Labels and annotations of the Services that applications use, `<name>` and `<name>-lb`.
    #[serde(default)]
    pub service_metadata: OwnMetadata,

    /// The Service `<name>-lb`, one address for clients that cannot balance over the nodes themselves.
    #[serde(default)]
    pub balanced_service: BalancedService,

    /// How many nodes may be evicted at the same time.
    #[serde(default)]
    pub pod_disruption_budget: PodDisruptionBudget,

    /// Which connections to the nodes are allowed.
    #[serde(default)]
    pub network_policy: NetworkPolicy,

    /// How Prometheus finds the nodes' metrics.
    #[serde(default)]
    pub monitoring: Monitoring,

    /// Whether the operator manages this cluster.
    #[serde(default)]
    pub management_state: ManagementState,
}

impl CacheClusterSpec {
    /// True if the operator must not change anything.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.management_state == ManagementState::Paused
    }

    /// The part that determines what the nodes serve.
    #[must_use]
    pub fn settings(&self) -> Settings {
        Settings {
            resources: self.resources.clone(),
            memory: self.memory.clone(),
            groups: self.groups.clone(),
            loaders: self.loaders.clone(),
            databases: self.databases.clone(),
            change_feeds: self.change_feeds.clone(),
            invalidation: self.invalidation.clone(),
            access: self.access.clone(),
            go_peers: self.go_peers.clone(),
            redis: self.redis.clone(),
        }
    }
}

/// A Secret of this namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretName {
    /// The Secret's name.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// The user and group under which the nodes run. Unset: the default with which the operator was installed. Changing it
/// rolls the pods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PodUser {
    /// User and group 65532.
    #[default]
    Fixed,
    /// The user and group that the Kubernetes cluster assigns, as OpenShift's default policy demands. To set your own,
    /// use `podOverrides.securityContext`.
    Assigned,
}

/// When the image is pulled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ImagePullPolicy {
    /// At every start of a pod.
    Always,
    /// If the machine does not have the image.
    IfNotPresent,
    /// The image is not pulled: the machine must already have it.
    Never,
}

fn default_replicas() -> i32 {
    3
}

/// Longer than the 30 seconds within which DNS and gRPC clients resolve a name again.
fn default_drain_seconds() -> i32 {
    35
}
