//! The surge pod of a rollout, as recorded on the StatefulSet. Pure.
//!
//! The other nodes cannot hold the entries of a full one, so a rollout adds an ordinary member first and removes it
//! last. The record is an annotation, written together with the StatefulSet's replicas. An operator that does not know
//! it removes it, and scales down as usual.

use groupcache_crds::CacheCluster;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

const ANNOTATION: &str = "groupcache.dev/surge";

/// Whether a rollout has a surge pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state")]
pub enum Surge {
    /// None is needed.
    #[default]
    Idle,
    /// The cluster has one pod more than its spec says.
    Added,
    /// There was no room for one.
    Skipped {
        /// The revision that is rolled out without it. Another revision tries again.
        revision: String,
        /// What Kubernetes said.
        cause: String,
    },
}

impl Surge {
    /// The state that is in effect.
    #[must_use]
    pub fn of(statefulset: &StatefulSet) -> Self {
        let text = statefulset.annotations().get(ANNOTATION);
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Records this state on a planned StatefulSet.
    pub fn record(&self, statefulset: &mut StatefulSet) {
        if *self != Surge::Idle {
            statefulset.annotations_mut().insert(ANNOTATION.to_owned(), serde_json::json!(self).to_string());
        }
    }

    /// The number of pods for the StatefulSet, the membership, the rollout and the disruption budget.
    #[must_use]
    pub fn replicas(&self, cluster: &CacheCluster) -> i32 {
        let replicas = cluster.spec.replicas;
        replicas + i32::from(*self == Surge::Added && replicas > 0)
    }
}

/// The number of pods that the cluster should have now, including a surge pod.
#[must_use]
pub fn effective_replicas(cluster: &CacheCluster, statefulset: &StatefulSet) -> usize {
    usize::try_from(Surge::of(statefulset).replicas(cluster)).unwrap_or(0)
}
