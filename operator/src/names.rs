//! Names, labels and ports of a cluster's objects, and API handles for them.

use std::collections::BTreeMap;
use std::fmt::Debug;

use groupcache_crds::metadata::OwnMetadata;
use groupcache_crds::{CacheCluster, clients};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;

use crate::user_metadata;

/// The namespace and name of a cluster.
pub type Key = ObjectRef<CacheCluster>;

/// The field manager of children, for server-side apply.
pub const FIELD_MANAGER: &str = "groupcache-operator";
/// The field manager of the status, for server-side apply.
pub const STATUS_MANAGER: &str = "groupcache-operator/status";

/// Label of everything that belongs to a cluster; its value is the cluster's name.
pub const CLUSTER_LABEL: &str = "groupcache.dev/cluster";
/// Label with the role of a Service; its EndpointSlices inherit it.
pub const SERVICE_LABEL: &str = "groupcache.dev/service";
/// Value of [`SERVICE_LABEL`] on the Service that the operator watches.
pub const MEMBERS: &str = "members";
/// Label of the extra pod of a rollout.
pub const SURGE_LABEL: &str = "groupcache.dev/surge";
/// Label of all objects that this operator has created.
pub const MANAGED_BY_LABEL: &str = "app.kubernetes.io/managed-by";
/// Value of [`MANAGED_BY_LABEL`].
pub const MANAGED_BY: &str = "groupcache-operator";
/// Annotation: any new value restarts the pods one by one.
pub const RESTARTED_AT: &str = "groupcache.dev/restartedAt";
/// The annotation on a CacheCluster that admits new nodes although they do not reach the old ones. Its value is the
/// revision of the pod template for which it applies, so that a forgotten one does not disable the check.
pub const SKIP_PEER_CHECK: &str = "groupcache.dev/skipPeerCheck";
/// Annotation: any new value replaces the CA of the cluster port's certificates.
pub const ROTATE_CA: &str = "groupcache.dev/rotateCertificateAuthority";
/// Pod annotation: the uid of the CacheCluster that the pod was created for. A node never changes its cluster.
pub const CLUSTER_UID: &str = "groupcache.dev/cluster-uid";
/// Key of the serialized signed snapshot in the ledger; nodes mount it as a file of this name.
pub const SNAPSHOT_KEY: &str = "snapshot";

/// The name of the nodes' container.
pub const CONTAINER: &str = "cache";
/// Port for applications.
pub const DATA_PORT: i32 = 8080;
/// The Redis-compatible port, if enabled.
pub const REDIS_PORT: i32 = 6379;
/// Port for peers and the operator.
pub const CLUSTER_PORT: i32 = 8081;
/// Port for probes and metrics.
pub const ADMIN_PORT: i32 = 9090;

/// A namespaced resource kind, as all children of a cluster are.
pub trait Child:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()>
    + Clone
    + Debug
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
}

impl<K> Child for K where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + Debug
        + DeserializeOwned
        + Send
        + Sync
        + 'static
{
}

/// The API for one kind in the namespace of a cluster, or of another object.
pub fn api<K: Child>(client: &Client, beside: &impl ResourceExt) -> Api<K> {
    Api::namespaced(client.clone(), &beside.namespace().unwrap_or_default())
}

/// The Service for applications, and the name of the StatefulSet.
#[must_use]
pub fn base(cluster: &CacheCluster) -> String {
    cluster.name_any()
}

/// The Service that governs the StatefulSet and that the operator watches.
#[must_use]
pub fn members(cluster: &CacheCluster) -> String {
    format!("{}-members", cluster.name_any())
}

/// The Service with a single address, for clients without load balancing.
#[must_use]
pub fn balanced(cluster: &CacheCluster) -> String {
    format!("{}-lb", cluster.name_any())
}

/// The ConfigMap with the ledger.
#[must_use]
pub fn ledger(cluster: &CacheCluster) -> String {
    format!("{}-ledger", cluster.name_any())
}

/// The Secret with the CA of the cluster port's certificates. No pod mounts it.
#[must_use]
pub fn authority(cluster: &CacheCluster) -> String {
    format!("{}-peer-ca", cluster.name_any())
}

/// The Secret with the nodes' certificate and the CAs that they trust.
#[must_use]
pub fn certificates(cluster: &CacheCluster) -> String {
    format!("{}-peer-tls", cluster.name_any())
}

/// The Secret with the values that nodes need for databases and loaders: copies from the user's Secrets.
#[must_use]
pub fn node_secrets(cluster: &CacheCluster) -> String {
    format!("{}-node-secrets", cluster.name_any())
}

/// The Secret for applications, with the generated token and the addresses.
#[must_use]
pub fn client_secret(cluster: &CacheCluster) -> String {
    clients::secret_name(&cluster.name_any())
}

/// The host and port of one of the cluster's Services, valid in every namespace.
#[must_use]
pub fn address(cluster: &CacheCluster, service: &str, port: i32) -> String {
    format!("{service}.{}.svc:{port}", cluster.namespace().unwrap_or_default())
}

/// The selector of a cluster's pods. It never changes, because a StatefulSet's selector cannot.
#[must_use]
pub fn selector(cluster: &CacheCluster) -> BTreeMap<String, String> {
    [("app.kubernetes.io/name", "groupcache".to_owned()), (CLUSTER_LABEL, cluster.name_any())]
        .map(|(key, value)| (key.to_owned(), value))
        .into()
}

/// The labels of everything that belongs to a cluster.
#[must_use]
pub fn labels(cluster: &CacheCluster) -> BTreeMap<String, String> {
    let mut labels = selector(cluster);
    labels.insert("app.kubernetes.io/instance".to_owned(), cluster.name_any());
    labels.insert("app.kubernetes.io/component".to_owned(), "cache".to_owned());
    labels.insert(MANAGED_BY_LABEL.to_owned(), MANAGED_BY.to_owned());
    labels
}

/// The selector of a cluster's objects, for lists.
#[must_use]
pub fn list_selector(cluster: &CacheCluster) -> String {
    format!("{CLUSTER_LABEL}={},{MANAGED_BY_LABEL}={MANAGED_BY}", cluster.name_any())
}

/// The metadata of a child: name, labels, annotations and owner. It is deleted with its owner.
#[must_use]
pub fn child(cluster: &CacheCluster, name: String) -> ObjectMeta {
    child_with(cluster, name, &OwnMetadata::default())
}

/// Like [`child`], with the user's metadata for this kind of child.
#[must_use]
pub fn child_with(cluster: &CacheCluster, name: String, user: &OwnMetadata) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: cluster.namespace(),
        owner_references: Some(owner(cluster).into_iter().collect()),
        ..labeled(cluster, user)
    }
}

/// The operator's labels, then the user's metadata for one kind of object, then that for all. The first value wins.
#[must_use]
pub fn labeled(cluster: &CacheCluster, user: &OwnMetadata) -> ObjectMeta {
    let mut metadata = ObjectMeta { labels: Some(labels(cluster)), ..ObjectMeta::default() };
    user_metadata::add(user, &mut metadata);
    user_metadata::add(&user_metadata::valid(&cluster.spec.common_metadata).0, &mut metadata);
    metadata
}

fn owner(cluster: &CacheCluster) -> Option<OwnerReference> {
    // A deletion in the foreground need not wait for the children: nothing outside depends on them.
    cluster
        .controller_owner_ref(&())
        .map(|owner| OwnerReference { block_owner_deletion: Some(false), ..owner })
}
