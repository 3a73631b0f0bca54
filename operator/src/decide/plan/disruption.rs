//! The PodDisruptionBudget, which limits concurrent evictions.

use groupcache_crds::CacheCluster;
use groupcache_crds::management::Keep;
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::names;

/// The budget. A cluster with fewer than two nodes has none, because it would only prevent the node from being moved.
#[must_use]
pub fn budget(cluster: &CacheCluster) -> Option<PodDisruptionBudget> {
    let settings = &cluster.spec.pod_disruption_budget;
    (settings.mode == Keep::Managed && cluster.spec.replicas >= 2).then(|| PodDisruptionBudget {
        metadata: names::child(cluster, names::base(cluster)),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(settings.max_unavailable)),
            selector: Some(LabelSelector {
                match_labels: Some(names::selector(cluster)),
                ..LabelSelector::default()
            }),
            // A broken node holds no keys, and must not block a rollout or a drain.
            unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    })
}

/// Raises the budget by pods that cannot run. They would use it up, and so block the evictions that make room for them.
pub fn do_without(budget: &mut PodDisruptionBudget, pods: usize) {
    if let Some(IntOrString::Int(most)) = budget.spec.as_mut().and_then(|spec| spec.max_unavailable.as_mut())
    {
        *most += i32::try_from(pods).unwrap_or(0);
    }
}
