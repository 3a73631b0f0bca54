//! The conditions ClientsRestricted and MeshAdmitted, for a cluster with the platform's defaults filled in.

use groupcache_crds::CacheCluster;
use groupcache_crds::management::Keep;

use super::Facts;
use crate::decide::clients;
use crate::decide::plan::mesh::{self, Restriction, Tunnels};
use crate::names;
use crate::report::conditions::ConditionStatus::{False, True};
use crate::report::conditions::{CLIENTS_RESTRICTED, Finding, MESH_ADMITTED, reason};

/// Reports what the nodes do now, which may lag behind the spec.
pub(super) fn clients_restricted(cluster: &CacheCluster, facts: &Facts<'_>) -> Finding {
    let finding = |status, reason, text: String| Finding::new(CLIENTS_RESTRICTED, status, reason, text);
    let secret = match &cluster.spec.access {
        Some(access) => access.secret_name.clone(),
        None => names::client_secret(cluster),
    };
    if clients::allows_anonymous(cluster) {
        let text = format!(
            "whoever can connect may read and write every key; give the applications the Secret {secret}, see with \
             `kubectl groupcache check` that no call lacks its token, and set spec.anonymousClients to Forbidden"
        );
        return finding(False, reason::ANONYMOUS_ALLOWED, text);
    }
    if clients::is_open(facts.ledger) || facts.pods.iter().any(|pod| pod.tokens.is_none()) {
        let text = format!(
            "clients need no token until all pods have the Secret {secret} and the configuration; see Progressing \
             and ConfigurationApplied"
        );
        return finding(False, reason::TOKENS_PENDING, text);
    }
    finding(True, reason::TOKENS_REQUIRED, format!("clients need a token from the Secret {secret}"))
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
