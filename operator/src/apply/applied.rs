//! Detects drift in the children since they were last applied, so that an unchanged cluster causes no writes.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Resource, ResourceExt};
use serde::Serialize;
use serde_json::Value;

use crate::decide::plan;

/// The children of all clusters, from the watches.
#[derive(Clone)]
pub struct Children {
    /// The Services.
    pub services: Store<Service>,
    /// The StatefulSets.
    pub statefulsets: Store<StatefulSet>,
    /// The disruption budgets.
    pub budgets: Store<PodDisruptionBudget>,
    /// The network policies.
    pub policies: Store<NetworkPolicy>,
}

/// Fingerprints of the fields that others can change, by kind and name.
pub type Fingerprints = BTreeMap<String, u64>;

/// Fingerprints of the last applied plan, and of the children as the API server returned them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedPlan {
    plan: u64,
    children: Fingerprints,
}

impl AppliedPlan {
    /// The plan, and the fingerprints of the applied children.
    #[must_use]
    pub fn new(plan: &plan::Children, children: Fingerprints) -> Self {
        AppliedPlan { plan: hash(plan), children }
    }

    /// Returns the cached StatefulSet if neither the children nor the plan have changed.
    ///
    /// A write that the watches have not delivered yet counts as drift, and causes a harmless extra apply. The
    /// PodMonitor is not covered, because its kind may not exist and so cannot be watched.
    #[must_use]
    pub fn unchanged(&self, plan: &plan::Children, present: &Children) -> Option<StatefulSet> {
        let statefulset = plan.statefulset.as_ref().ok()?;
        let is_unchanged = self.plan == hash(plan)
            && plan.services.iter().all(|service| self.is_unchanged(&present.services, service))
            && plan.budget.iter().all(|budget| self.is_unchanged(&present.budgets, budget))
            && plan.policy.iter().all(|policy| self.is_unchanged(&present.policies, policy))
            && self.is_unchanged(&present.statefulsets, statefulset);
        let statefulset = present.statefulsets.get(&ObjectRef::from_obj(statefulset))?;
        is_unchanged.then(|| (*statefulset).clone())
    }

    fn is_unchanged<K>(&self, present: &Store<K>, planned: &K) -> bool
    where
        K: Resource<DynamicType = ()> + Clone + Serialize + 'static,
    {
        let present = present.get(&ObjectRef::from_obj(planned));
        present.is_some_and(|present| {
            let (name, fingerprint) = fingerprint(&*present);
            self.children.get(&name) == Some(&fingerprint)
        })
    }
}

/// The kind and name of an object, and the fingerprint of all fields except the status and those that change with every
/// write.
pub fn fingerprint<K: Resource<DynamicType = ()> + Serialize>(object: &K) -> (String, u64) {
    let mut value = serde_json::to_value(object).unwrap_or_default();
    if let Some(fields) = value.as_object_mut() {
        fields.remove("status");
    }
    if let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut) {
        for field in ["resourceVersion", "generation", "managedFields"] {
            metadata.remove(field);
        }
    }
    (format!("{}/{}", K::kind(&()), object.name_any()), hash(&value))
}

/// The fingerprint is valid only in this process: it is never stored.
fn hash(value: &impl Serialize) -> u64 {
    let mut hasher = DefaultHasher::new();
    serde_json::to_string(value).unwrap_or_default().hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use groupcache_crds::CacheCluster;
    use kube::runtime::{reflector, watcher};

    use super::*;

    /// Applies children of a cluster, changes what the watches show, and returns whether they count as unchanged.
    fn is_unchanged(change: impl FnOnce(&mut StatefulSet, &mut Service), replicas: i32) -> bool {
        let mut cluster = CacheCluster::new("c", serde_json::from_str("{}").expect("a spec"));
        cluster.metadata.namespace = Some("shop".into());
        let defaults = plan::Defaults {
            node_image: "i".into(),
            namespace: "operators".into(),
            ..plan::Defaults::default()
        };
        let plan = plan::children(&cluster, &defaults, &plan::mounts::Mounts::default());
        let budget = plan.budget.clone().expect("one");
        let policy = plan.policy.clone().expect("one");
        let mut statefulset = plan.statefulset.clone().expect("one");
        let fingerprints = plan.services.iter().map(fingerprint);
        let fingerprints = fingerprints
            .chain([fingerprint(&statefulset), fingerprint(&budget), fingerprint(&policy)])
            .collect();
        let applied = AppliedPlan::new(&plan, fingerprints);

        let (services, mut services_writer) = reflector::store();
        let (statefulsets, mut statefulsets_writer) = reflector::store();
        let mut service = plan.services[0].clone();
        change(&mut statefulset, &mut service);
        statefulsets_writer.apply_watcher_event(&watcher::Event::Apply(statefulset));
        for service in [service, plan.services[1].clone(), plan.services[2].clone()] {
            services_writer.apply_watcher_event(&watcher::Event::Apply(service));
        }
        let (budgets, mut budgets_writer) = reflector::store();
        let (policies, mut policies_writer) = reflector::store();
        budgets_writer.apply_watcher_event(&watcher::Event::Apply(budget));
        policies_writer.apply_watcher_event(&watcher::Event::Apply(policy));
        cluster.spec.replicas = replicas;
        let present = Children { services, statefulsets, budgets, policies };
        let plan = plan::children(&cluster, &defaults, &plan::mounts::Mounts::default());
        applied.unchanged(&plan, &present).is_some()
    }

    #[test]
    fn children_are_applied_again_only_after_a_change_of_them_or_of_the_plan() {
        assert!(is_unchanged(|_, _| {}, 3));
        assert!(is_unchanged(|set, _| set.metadata.resource_version = Some("9".into()), 3));
        assert!(
            is_unchanged(|set, _| set.status = Some(Default::default()), 3),
            "a new status is not a change"
        );
        assert!(!is_unchanged(|_, _| {}, 4), "another number of pods is wanted");
        assert!(!is_unchanged(|set, _| set.spec.as_mut().expect("a spec").replicas = Some(1), 3));
        assert!(!is_unchanged(|set, _| set.metadata.labels = None, 3));
        assert!(!is_unchanged(|_, service| service.spec = None, 3));
        assert!(
            !is_unchanged(|_, service| service.metadata.name = Some("other".into()), 3),
            "the Service was deleted"
        );
    }
}
