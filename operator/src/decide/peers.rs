//! What a CacheCluster says about the check that its nodes reach each other. Pure.

use groupcache_control::peer_check::HoldLimit;
use groupcache_crds::CacheCluster;
use kube::ResourceExt;

use crate::names::SKIP_PEER_CHECK;
use crate::observe::pods::PEERS_UNREACHABLE;

/// How long a new node of this cluster may be held.
#[must_use]
pub fn hold_limit(cluster: &CacheCluster) -> HoldLimit {
    let skipped = cluster.annotations().get(SKIP_PEER_CHECK).and_then(|value| value.trim().parse().ok());
    if skipped.is_some() && skipped == cluster.metadata.generation {
        HoldLimit::Skipped
    } else if cluster.spec.replicas == 1 {
        HoldLimit::UntilLasting
    } else {
        HoldLimit::UntilReached
    }
}

/// Whether the status says that nodes do not reach each other.
#[must_use]
pub fn is_reported(cluster: &CacheCluster) -> bool {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|condition| condition.reason == PEERS_UNREACHABLE)
}
