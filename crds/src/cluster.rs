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

use crate::clients::AnonymousClients;
use crate::management::{ManagementState, Monitoring, NetworkPolicy, PodDisruptionBudget};
use crate::metadata::OwnMetadata;
use crate::rollout::Rollout;
use crate::scheduling::Scheduling;
use crate::service::BalancedService;
use crate::status::CacheClusterStatus;
use crate::tls::Tls;
use crate::{kubernetes, sizes};

/// Maximum length of a `CacheCluster` name, so that derived names (`<name>-members-…`) fit in 63 characters.
pub const MAX_NAME_LENGTH: usize = 40;

/// Specification of the desired state of the cluster.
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
    doc = "A distributed read-through cache. Keys are partitioned across its nodes, and concurrent misses are coalesced into one load.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.scaleReplicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Available",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Available\")].status",
        description = "Whether the cluster serves Gets"
    ),
    printcolumn(name = "Desired", type_ = "integer", json_path = ".spec.replicas", description = "Desired number of nodes"),
    printcolumn(name = "Ready", type_ = "integer", json_path = ".status.readyReplicas", description = "Number of ready nodes"),
    printcolumn(
        name = "Ring",
        type_ = "integer",
        json_path = ".status.membership.active",
        description = "Number of nodes that own keys"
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
        description = "Whether there is a failure that needs attention"
    ),
    printcolumn(
        name = "Loaders",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"LoadersReachable\")].status",
        description = "Whether the loaders are healthy"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp", description = "Time since the object was created"),
    printcolumn(
        name = "Updated",
        type_ = "integer",
        json_path = ".status.updatedReplicas",
        description = "Number of nodes that run the current pod template",
        priority = 1
    ),
    printcolumn(
        name = "Epoch",
        type_ = "integer",
        json_path = ".status.membership.epoch",
        description = "Increases when the operator's leader changes",
        priority = 1
    ),
    printcolumn(
        name = "Seq",
        type_ = "integer",
        json_path = ".status.membership.sequence",
        description = "Increases with every membership or configuration change",
        priority = 1
    ),
    printcolumn(
        name = "Image",
        type_ = "string",
        json_path = ".status.image",
        description = "Desired image of the nodes",
        priority = 1
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Available\")].message",
        description = "Message of the Available condition",
        priority = 1
    ),
    validation = Rule::new("self.metadata.name.size() <= 40")
        .message("metadata.name must be at most 40 characters: pod and Service names are derived from it"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must start with a letter and hold only lower case letters, digits and '-': Service names are derived from it")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.groups.all(g, has(g.loaderName) ? self.loaders.exists(l, l.name == g.loaderName) : (g.mode == 'Replicated' || has(g.loader) || size(self.loaders) == 1))")
        .message("groups[].loaderName must name an entry of loaders; it may be omitted only if there is exactly one loader, with loader: None or Caller, or if mode is Replicated")
        .field_path(".groups"),
    validation = Rule::new("self.loaders.all(l, !has(l.sql) || (has(self.databases) && self.databases.exists(d, d.name == l.sql.database)))")
        .message("loaders[].sql.database must name an entry of databases")
        .field_path(".loaders"),
    validation = Rule::new("!has(self.redis) || !has(self.redis.group) || self.groups.exists(g, g.name == self.redis.group)")
        .message("redis.group must name an entry of groups")
        .field_path(".redis"),
    validation = Rule::new("!has(self.redis) || !has(self.redis.databases) || self.redis.databases.all(d, self.groups.exists(g, g.name == d.group))")
        .message("redis.databases[].group must name an entry of groups")
        .field_path(".redis"),
    validation = Rule::new("!has(self.redis) || !has(self.redis.databases) || size(self.redis.databases) == 0 || has(self.redis.group) != self.redis.databases.exists(d, d.number == 0)")
        .message("either redis.databases must list database 0, or redis.group must be set, but not both")
        .field_path(".redis"),
    validation = Rule::new("!has(self.changeFeeds) || self.changeFeeds.all(f, has(self.databases) && self.databases.exists(d, d.name == f.database))")
        .message("changeFeeds[].database must name an entry of databases")
        .field_path(".changeFeeds"),
    validation = Rule::new("self.groups.all(g, !has(g.aliases) || self.groups.all(h, !(h.name in g.aliases) && (g.name == h.name || !has(h.aliases) || !sets.intersects(g.aliases, h.aliases))))")
        .message("names and aliases of groups must be unique across all groups: applications use them to select a group")
        .field_path(".groups"),
    validation = Rule::new("size(self.groups) == 0 || (has(self.resources) && has(self.resources.limits) && 'memory' in self.resources.limits)")
        .message("resources.limits.memory must be set if there are groups: their memory is a share of it")
        .field_path(".resources"),
    validation = sizes::budgets_are_positive(),
    validation = sizes::value_limits_are_in_range(),
    validation = sizes::values_fit_their_groups(),
    validation = sizes::budgets_fit_the_limit(),
    validation = sizes::requests_fit_the_limits(),
    validation = Rule::new("(self.tls.peer.mode == 'Disabled') == (oldSelf.tls.peer.mode == 'Disabled')")
        .message("tls.peer.mode must not be changed to or from Disabled: TLS and plaintext nodes cannot form one ring; delete and recreate the object")
        .field_path(".tls"),
    validation = Rule::new("!has(self.access) || self.access.tokens.all(t, !has(t.groups) || t.groups.all(name, self.groups.exists(g, g.name == name)))")
        .message("access.tokens[].groups must name entries of groups")
        .field_path(".access"),
    validation = Rule::new("!has(self.goPeers) || self.goPeers.nodeUrl.startsWith('https://') == has(self.tls.data)")
        .message("goPeers.nodeUrl must begin with https:// if tls.data is set, and with http:// otherwise: Go processes call the data port at this URL")
        .field_path(".goPeers")
)]
pub struct CacheClusterSpec {
    /// Number of cache nodes. Can be set by `kubectl scale` and autoscalers. 0 stops all nodes.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 0, max = 256))]
    pub replicas: i32,

    /// Container image of the nodes. Defaults to the image of the operator's release, shown in `status.image`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// Pull policy for the node image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_pull_policy: Option<ImagePullPolicy>,

    /// Secrets in the same namespace with credentials for the image registry. Changing them triggers a rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub image_pull_secrets: Vec<SecretName>,

    /// Resource requests and limits of each node. `limits.memory` is required if any groups are defined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// How much of the memory limit is available to the groups.
    #[serde(default)]
    pub memory: Memory,

    /// Groups (keyspaces) that the cluster serves. Changes are applied without a restart. The API server checks the
    /// sizes of the first 15 groups; the operator checks all, and reports errors in the status.
    #[serde(default)]
    #[schemars(length(max = 64))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub groups: Vec<Group>,

    /// Services and SQL queries that load values on a cache miss. Changes are applied without a restart.
    #[serde(default)]
    #[schemars(length(max = 64))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub loaders: Vec<Loader>,

    /// PostgreSQL databases used by `sql` loaders and `changeFeeds`. Changes are applied without a restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub databases: Vec<Database>,

    /// Change feeds, which invalidate entries when database rows change, so that applications do not have to call
    /// Remove. Changes are applied without a restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["database"]))]
    pub change_feeds: Vec<ChangeFeed>,

    /// Invalidation timing, which determines how long a Remove takes when nodes are unreachable.
    #[serde(default)]
    pub invalidation: Invalidation,

    /// TLS configuration of the cluster port and the data port.
    #[serde(default)]
    pub tls: Tls,

    /// Your own tokens for the data and Redis ports, each with its permissions. If unset, the operator generates a
    /// token with full access in the Secret `<name>-client`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,

    /// Whether clients without the generated token have full access. If unset, the operator's default applies, and
    /// without one they have none. It has no effect if `access` is set. Changes are applied without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anonymous_clients: Option<AnonymousClients>,

    /// Set `redis: {}` to serve the Redis protocol on port 6379, with the same TLS settings and tokens as the data
    /// port. Disabled by default. Enabling or disabling it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redis: Option<RedisPort>,

    /// Interoperability with Go processes that use a groupcache library, either as clients or as peers that own keys.
    /// If unset, the data port does not serve their protocols.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub go_peers: Option<GoPeers>,

    /// How long a terminating node keeps serving so that clients can move to other nodes, in seconds. Changing it
    /// triggers a rolling update.
    #[serde(default = "default_drain_seconds")]
    #[schemars(range(min = 0, max = 600))]
    pub drain_seconds: i32,

    /// How pods are replaced in a rolling update.
    #[serde(default)]
    pub rollout: Rollout,

    /// Pod scheduling constraints. Changing them triggers a rolling update.
    #[serde(default)]
    pub scheduling: Scheduling,

    /// Additional labels and annotations for the pods and every object that the operator creates. Changing them
    /// triggers a rolling update. An entry that is removed here stays on the ConfigMap and the Secrets.
    #[serde(default)]
    pub common_metadata: OwnMetadata,

    /// Additional labels and annotations for the pods. Changing them triggers a rolling update.
    #[serde(default)]
    pub pod_metadata: OwnMetadata,

    /// User and group that the pods run as. Defaults to the value that the operator was installed with. Changing it
    /// triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_user: Option<PodUser>,

    /// Partial pod `spec` that is merged into the generated pods, for settings that a CacheCluster does not expose,
    /// such as sidecars, volumes or `runtimeClassName`. Containers, volumes and environment variables are merged by
    /// name; the main container is named `cache`. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "kubernetes::raw")]
    pub pod_overrides: Option<Map<String, Value>>,

    /// Additional labels and annotations for the client Services, `<name>` and `<name>-lb`.
    #[serde(default)]
    pub service_metadata: OwnMetadata,

    /// Configuration of the `<name>-lb` Service, a single address for clients without client-side load balancing.
    #[serde(default)]
    pub balanced_service: BalancedService,

    /// Configuration of the PodDisruptionBudget, which limits concurrent evictions.
    #[serde(default)]
    pub pod_disruption_budget: PodDisruptionBudget,

    /// Configuration of the NetworkPolicy, which restricts ingress to the nodes.
    #[serde(default)]
    pub network_policy: NetworkPolicy,

    /// Configuration of Prometheus scraping.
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

/// Reference to a Secret in the same namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretName {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// User and group that the pods run as. Defaults to the value that the operator was installed with. Changing it
/// triggers a rolling update.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PodUser {
    /// UID and GID 65532.
    #[default]
    Fixed,
    /// IDs assigned by the platform, as OpenShift's default policy requires. To choose your own, use
    /// `podOverrides.securityContext`.
    Assigned,
}

/// Pull policy for the node image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ImagePullPolicy {
    /// Pull the image whenever a pod starts.
    Always,
    /// Pull the image only if it is not on the Kubernetes node.
    IfNotPresent,
    /// Never pull. The image must already be on the Kubernetes node.
    Never,
}

fn default_replicas() -> i32 {
    3
}

/// Longer than the 30 seconds within which DNS and gRPC clients resolve a name again.
fn default_drain_seconds() -> i32 {
    35
}
