//! Evicts the next pod of a rollout, if the disruption budgets allow it.

use groupcache_crds::CacheCluster;
use k8s_openapi::api::core::v1::{ObjectReference, Pod};
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta, Preconditions};
use kube::ResourceExt;
use kube::api::PostParams;
use kube::core::Status;
use kube::runtime::events::{Event, EventType};

use crate::context::Context;
use crate::decide::roll::Rollout;
use crate::names;
use crate::observe::pods::{self, PodFacts};
use crate::report::events;

/// Evicts the next pod of a rollout, if there is one. Returns the reason if the eviction is blocked.
///
/// # Errors
/// If the API server does not respond, or does not confirm that this process is the leader.
pub async fn next(
    cluster: &CacheCluster,
    context: &Context,
    rollout: &Rollout<'_>,
) -> kube::Result<Option<String>> {
    let Some(pod) = rollout.next() else { return Ok(None) };
    if let Some(until) = rollout.waits.filter(|_| pod.ready) {
        return Ok(Some(until.to_owned()));
    }
    // A process that was suspended must not evict a pod during its successor's rollout. Return an error so that the
    // cluster is requeued: no event signals that the Lease is readable again.
    if !context.claim.is_valid().await {
        let why = "eviction skipped because the Lease cannot be read or another operator holds it";
        return Err(kube::Error::Service(why.into()));
    }
    let pods = names::api::<Pod>(&context.client, cluster);
    // `Api::evict` misspells the field of the options, so the API server would ignore the precondition.
    let eviction = eviction(pod);
    match pods.create_subresource::<_, Status>("eviction", &pod.name, &PostParams::default(), &eviction).await
    {
        Ok(_) => {
            context.metrics.count_eviction();
            let note = format!("{} has an outdated pod template and is being replaced", pod.name);
            tracing::info!(cluster = %cluster.name_any(), pod = %pod.name, "evicted for the rollout");
            let evicted = Event {
                type_: EventType::Normal,
                reason: "PodEvicted".to_owned(),
                note: Some(note),
                action: "RollOut".to_owned(),
                secondary: Some(reference(cluster, pod)),
            };
            events::publish(&context.recorder, cluster, &evicted).await;
            Ok(None)
        }
        Err(kube::Error::Api(status)) => Ok(refusal(&pod.name, status.code, &status.message)),
        Err(error) => Err(error),
    }
}

/// The uid precondition protects a newer pod of the same name.
fn eviction(pod: &PodFacts) -> Eviction {
    let preconditions = Preconditions { uid: Some(pod.uid.clone()), resource_version: None };
    Eviction {
        metadata: ObjectMeta { name: Some(pod.name.clone()), ..ObjectMeta::default() },
        delete_options: Some(DeleteOptions {
            preconditions: Some(preconditions),
            ..DeleteOptions::default()
        }),
    }
}

/// Why the pod was not evicted; `None` if it is gone already.
fn refusal(pod: &str, code: u16, message: &str) -> Option<String> {
    match code {
        404 | 409 => None,
        429 => Some(format!("{pod} may not be evicted now, check your PodDisruptionBudgets: {message}")),
        // With two budgets for one pod the API server answers 500.
        _ => Some(format!("{pod} cannot be evicted: {message}")),
    }
    .map(|text| pods::truncate(&text))
}

fn reference(cluster: &CacheCluster, pod: &PodFacts) -> ObjectReference {
    ObjectReference {
        kind: Some("Pod".to_owned()),
        namespace: cluster.namespace(),
        name: Some(pod.name.clone()),
        uid: Some(pod.uid.clone()),
        ..ObjectReference::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocking_budget_is_reported_and_a_missing_pod_is_not() {
        let budget = refusal("c-1", 429, "Cannot evict pod as it would violate the pod's disruption budget.");
        assert!(budget.is_some_and(|why| why.starts_with("c-1 may not be evicted now, check your PodDis")));
        let two = refusal("c-1", 500, "This pod has more than one PodDisruptionBudget");
        assert_eq!(
            two.as_deref(),
            Some("c-1 cannot be evicted: This pod has more than one PodDisruptionBudget")
        );
        assert_eq!((refusal("c-1", 404, ""), refusal("c-1", 409, "")), (None, None));
    }
}
