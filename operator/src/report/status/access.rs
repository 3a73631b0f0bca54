//! The conditions ClientsRestricted and MeshAdmitted, for a cluster with the platform's defaults filled in.

use groupcache_crds::CacheCluster;
use groupcache_crds::management::Keep;

use crate::decide::plan::mesh::{self, Restriction, Tunnels};
use crate::report::conditions::ConditionStatus::{False, True, Unknown};
use crate::report::conditions::{CLIENTS_RESTRICTED, Finding, MESH_ADMITTED, reason};

pub(super) fn clients_restricted(cluster: &CacheCluster) -> Finding {
    let policy = &cluster.spec.network_policy;
    let (status, reason, text) = if cluster.spec.access.is_some() {
        (True, reason::TOKENS_REQUIRED, "clients need a token")
    } else if policy.mode == Keep::Disabled {
        let text = "clients need no token, so only a NetworkPolicy of your own can restrict them";
        (Unknown, reason::POLICY_NOT_MANAGED, text)
    } else if policy.data_from.is_empty() {
        let text = "every pod can read and write every key, and another NetworkPolicy cannot prevent that: set \
            spec.networkPolicy.dataFrom or spec.access";
        (False, reason::OPEN_TO_ALL, text)
    } else {
        let text = "only the clients in dataFrom may connect, if the network plugin enforces NetworkPolicies";
        (True, reason::CLIENTS_LISTED, text)
    };
    Finding::new(CLIENTS_RESTRICTED, status, reason, text)
}

/// `None` unless the user has to choose between a restriction and a mesh.
pub(super) fn mesh_admitted(cluster: &CacheCluster) -> Option<Finding> {
    if cluster.spec.network_policy.mode == Keep::Disabled {
        return None;
    }
    let Tunnels::Internal(restriction) = mesh::tunnels(cluster) else { return None };
    let effect = match restriction {
        Restriction::ClusterPort => "reach the cluster port, which has no TLS",
        Restriction::AdminPort => "bypass adminFrom",
        Restriction::RedisPort => "bypass redisFrom or dataFrom",
    };
    let text = format!(
        "clients may not use the tunnel of a service mesh, through which they could {effect}; so Linkerd does not \
         protect the client ports, and clients in Istio ambient cannot connect: set spec.networkPolicy.meshTunnels to \
         Allowed, or to Forbidden if you use neither"
    );
    Some(Finding::new(MESH_ADMITTED, False, reason::WOULD_WIDEN_ACCESS, text))
}
