//! What a CacheCluster says about the check that its nodes reach each other. Pure.

use groupcache_control::peer_check::HoldLimit;
use groupcache_crds::CacheCluster;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;

use crate::names::SKIP_PEER_CHECK;
use crate::observe::pods::PEERS_UNREACHABLE;

/// How long a new node of this cluster may be held.
#[must_use]
pub fn hold_limit(cluster: &CacheCluster, statefulset: &StatefulSet) -> HoldLimit {
    let skipped = cluster.annotations().get(SKIP_PEER_CHECK).map(|value| value.trim());
    if skipped.is_some() && skipped == revision(statefulset) {
        HoldLimit::Skipped
    } else if cluster.spec.replicas == 1 {
        HoldLimit::UntilLasting
    } else {
        HoldLimit::UntilReached
    }
}

/// The value of the annotation that skips the check: the newest revision of the pod template.
#[must_use]
pub fn revision(statefulset: &StatefulSet) -> Option<&str> {
    statefulset.status.as_ref()?.update_revision.as_deref()
}

/// Whether the status says that nodes do not reach each other.
#[must_use]
pub fn is_reported(cluster: &CacheCluster) -> bool {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|condition| condition.reason == PEERS_UNREACHABLE)
}
