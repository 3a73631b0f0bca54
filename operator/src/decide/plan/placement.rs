//! Translates `spec.scheduling` into the pods' scheduling constraints.

use std::collections::BTreeMap;

use groupcache_crds::scheduling::{HostSpread, Scheduling, Spread};
use k8s_openapi::api::core::v1::{
    Affinity, PodAffinityTerm, PodSpec, Toleration, TopologySpreadConstraint, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};

use crate::names;

/// The node label of the only operating system that the image supports.
const SYSTEM: (&str, &str) = ("kubernetes.io/os", "linux");
/// The host name label, which every Kubernetes node has.
pub const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// The zone label. On-premises clusters often lack it.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// What the scheduler does with a pod that would violate a hard constraint, and with one that would violate a soft one.
pub const HARD: &str = "DoNotSchedule";
const SOFT: &str = "ScheduleAnyway";
/// The weight of the zone preference, out of 100, so that the user's preferences can outweigh it.
const ZONE_WEIGHT: i32 = 50;

/// The pods with these scheduling rules.
pub(super) fn with_scheduling(pods: PodSpec, scheduling: &Scheduling, selector: &LabelSelector) -> PodSpec {
    // The pods must still be spread when the surge pod of a rollout is gone.
    let permanent = LabelSelectorRequirement {
        key: names::SURGE_LABEL.to_owned(),
        operator: "DoesNotExist".to_owned(),
        values: None,
    };
    let selector = &LabelSelector { match_expressions: Some(vec![permanent]), ..selector.clone() };
    PodSpec {
        topology_spread_constraints: spread(scheduling, selector),
        affinity: affinity(scheduling, selector),
        node_selector: Some(node_selector(scheduling)),
        tolerations: tolerations(scheduling),
        priority_class_name: scheduling.priority_class_name.clone(),
        ..pods
    }
}

/// The user's constraints, or the predefined ones.
fn spread(scheduling: &Scheduling, selector: &LabelSelector) -> Option<Vec<TopologySpreadConstraint>> {
    if !scheduling.topology_spread_constraints.is_empty() {
        let mut constraints = scheduling.topology_spread_constraints.clone();
        // Without a selector a constraint matches no pods and has no effect.
        for constraint in &mut constraints {
            constraint.label_selector.get_or_insert_with(|| selector.clone());
        }
        return Some(constraints);
    }
    let constraint = |key: &str, when_unsatisfiable: &str| TopologySpreadConstraint {
        max_skew: 1,
        min_domains: scheduling.min_zones.filter(|_| key == ZONE_LABEL),
        topology_key: key.to_owned(),
        when_unsatisfiable: when_unsatisfiable.to_owned(),
        label_selector: Some(selector.clone()),
        // Otherwise a drained or tainted host counts as an empty one, and no other host may get a second pod.
        node_taints_policy: Some("Honor".to_owned()),
        ..TopologySpreadConstraint::default()
    };
    match scheduling.spread {
        // If a Kubernetes node lacks the label of one soft constraint, the scheduler ignores all of them for that node.
        // The zone preference is therefore expressed as an affinity rule.
        Spread::Preferred => Some(vec![constraint(HOSTNAME_LABEL, SOFT)]),
        Spread::Required => {
            let hosts = if scheduling.host_spread == Some(HostSpread::Preferred) { SOFT } else { HARD };
            Some(vec![constraint(ZONE_LABEL, HARD), constraint(HOSTNAME_LABEL, hosts)])
        }
        Spread::Disabled => None,
    }
}

/// The user's rules, and the preference for a zone with few nodes of this cluster.
fn affinity(scheduling: &Scheduling, selector: &LabelSelector) -> Option<Affinity> {
    let mut affinity = scheduling.affinity.clone();
    if scheduling.spread == Spread::Preferred && scheduling.topology_spread_constraints.is_empty() {
        let rules = affinity.get_or_insert_default().pod_anti_affinity.get_or_insert_default();
        let preferred = rules.preferred_during_scheduling_ignored_during_execution.get_or_insert_default();
        preferred.push(WeightedPodAffinityTerm {
            weight: ZONE_WEIGHT,
            pod_affinity_term: PodAffinityTerm {
                label_selector: Some(selector.clone()),
                topology_key: ZONE_LABEL.to_owned(),
                ..PodAffinityTerm::default()
            },
        });
    }
    affinity
}

fn node_selector(scheduling: &Scheduling) -> BTreeMap<String, String> {
    let user = scheduling.node_selector.iter().map(|(name, value)| (name.clone(), value.0.clone()));
    [(SYSTEM.0.to_owned(), SYSTEM.1.to_owned())].into_iter().chain(user).collect()
}

fn tolerations(scheduling: &Scheduling) -> Option<Vec<Toleration>> {
    let tolerations = scheduling.tolerations.iter().map(|toleration| Toleration {
        key: toleration.key.clone(),
        operator: toleration.operator.map(|operator| format!("{operator:?}")),
        value: toleration.value.clone(),
        effect: toleration.effect.map(|effect| format!("{effect:?}")),
        toleration_seconds: toleration.toleration_seconds,
    });
    (!scheduling.tolerations.is_empty()).then(|| tolerations.collect())
}
