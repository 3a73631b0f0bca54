//! Decides who may use the tunnels of service meshes, and tells Linkerd which ports to protect.
//!
//! Linkerd and Istio ambient deliver all meshed traffic to one port of a pod, from which it reaches every other port. A
//! NetworkPolicy sees only that one, so it can admit a client to all ports or to none.

use groupcache_crds::CacheCluster;
use groupcache_crds::management::{Keep, MeshTunnels};
use groupcache_crds::tls::PeerTlsMode;
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::names::{ADMIN_PORT, CLUSTER_PORT, DATA_PORT, REDIS_PORT};

/// The inbound port of Linkerd's proxy.
pub const LINKERD_PORT: i32 = 4143;
/// The port of HBONE, the tunnel of Istio ambient.
pub const AMBIENT_PORT: i32 = 15008;

const OPAQUE_PORTS: &str = "config.linkerd.io/opaque-ports";
const SKIPPED_PORTS: &str = "config.linkerd.io/skip-inbound-ports";

/// Who may use the tunnels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tunnels {
    /// The nodes, the operator, and the clients of the data and Redis ports.
    Open,
    /// Only the nodes and the operator, because clients would bypass this restriction.
    Internal(Restriction),
    /// Nobody.
    Closed,
}

/// A restriction that clients could bypass through a tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restriction {
    /// Only the policy protects the cluster port, which has no TLS.
    ClusterPort,
    /// The admin port does not admit all clients of the data port.
    AdminPort,
    /// The Redis port and the data port have different clients.
    RedisPort,
}

/// Who may use the tunnels of a cluster with a managed policy. The cluster must have the platform's defaults filled in.
#[must_use]
pub fn tunnels(cluster: &CacheCluster) -> Tunnels {
    match cluster.spec.network_policy.mesh_tunnels {
        Some(MeshTunnels::Allowed) => Tunnels::Open,
        Some(MeshTunnels::Forbidden) => Tunnels::Closed,
        None => restriction(cluster).map_or(Tunnels::Open, Tunnels::Internal),
    }
}

fn restriction(cluster: &CacheCluster) -> Option<Restriction> {
    let policy = &cluster.spec.network_policy;
    if cluster.spec.tls.peer.mode == PeerTlsMode::Disabled {
        return Some(Restriction::ClusterPort);
    }
    if !includes(&policy.admin_from, &policy.data_from) {
        return Some(Restriction::AdminPort);
    }
    let has_own_clients = cluster.spec.redis.is_some() && !policy.redis_from.is_empty();
    let are_equal =
        includes(&policy.redis_from, &policy.data_from) && includes(&policy.data_from, &policy.redis_from);
    (has_own_clients && !are_equal).then_some(Restriction::RedisPort)
}

/// Whether the first list certainly admits all clients of the second. If the first is empty, it admits everyone.
fn includes(outer: &[NetworkPolicyPeer], inner: &[NetworkPolicyPeer]) -> bool {
    outer.is_empty() || inner.iter().all(|peer| outer.contains(peer))
}

/// Tells Linkerd to forward the ports of a pod or a Service as plain TCP, unless the user has set the annotation.
///
/// It would otherwise merge the connections of clients, and route each request by itself, although a client has chosen
/// the key's owner. Other meshes read the `appProtocol` of the Services.
pub(super) fn mark_ports_opaque(metadata: &mut ObjectMeta) {
    let annotation = metadata.annotations.get_or_insert_default().entry(OPAQUE_PORTS.to_owned());
    annotation.or_insert_with(|| format!("{REDIS_PORT},{DATA_PORT},{CLUSTER_PORT}"));
}

/// Lets those ports bypass Linkerd's proxy whose clients may not use its tunnel, unless the user has set the
/// annotation. Meshed clients connect to such a port directly, and Linkerd does not protect it.
pub(super) fn skip_inbound_proxy(pod: &mut ObjectMeta, cluster: &CacheCluster) {
    if cluster.spec.network_policy.mode == Keep::Disabled {
        return;
    }
    let ports = if tunnels(cluster) == Tunnels::Open {
        format!("{CLUSTER_PORT},{ADMIN_PORT}")
    } else {
        format!("{REDIS_PORT},{DATA_PORT},{CLUSTER_PORT},{ADMIN_PORT}")
    };
    pod.annotations.get_or_insert_default().entry(SKIPPED_PORTS.to_owned()).or_insert(ports);
}

/// Whether Linkerd's clients reach the data port of such a pod through the tunnel.
#[must_use]
pub fn is_data_port_proxied(pod: &ObjectMeta) -> bool {
    let skipped = pod.annotations.as_ref().and_then(|annotations| annotations.get(SKIPPED_PORTS));
    !skipped.is_some_and(|ports| ports.split(',').any(|port| port.trim().parse() == Ok(DATA_PORT)))
}
