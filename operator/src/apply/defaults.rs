//! Rolls out the operator's defaults to a cluster, canary first. Until then, the cluster is pinned to its current image
//! and pods.

use std::collections::BTreeMap;
use std::time::Duration;

use groupcache_crds::CacheCluster;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;

use crate::context::Context;
use crate::decide::canary::{self, CanaryDecision, Candidate};
use crate::decide::peers;
use crate::decide::pinned::PinnedDefaults;
use crate::decide::plan::Defaults;
use crate::names;
use crate::report::conditions::DEGRADED;

/// Annotation of StatefulSets: the id of the defaults in the pod template.
const DEFAULTS: &str = "groupcache.dev/defaults";
/// StatefulSet annotation: when the cluster became the canary for its defaults. Removed once it serves with them.
const CANARY_SINCE: &str = "groupcache.dev/first-since";
/// How long the watches need to list all namespaces. Until then, an existing canary may be unknown.
const LISTED_AFTER: Duration = Duration::from_secs(10);

/// The defaults of one cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Choice {
    /// The defaults for its plan.
    pub defaults: Defaults,
    /// The annotations of its StatefulSet.
    pub annotations: BTreeMap<String, String>,
    /// The current defaults, if the cluster is pinned to them.
    pub pinned: Option<PinnedDefaults>,
}

/// The defaults for a cluster with this StatefulSet.
#[must_use]
pub fn choose(cluster: &CacheCluster, context: &Context, present: Option<&StatefulSet>) -> Choice {
    let defaults = &context.defaults;
    let id = defaults.id();
    let Some(present) = present.filter(|_| cluster.spec.image.is_none()) else {
        // It has no pods that could fail, or it specifies its own image.
        return follow(cluster, defaults, &id);
    };
    if annotation(present, DEFAULTS) == Some(id.as_str()) {
        let mut choice = follow(cluster, defaults, &id);
        let since = annotation(present, CANARY_SINCE).filter(|_| !(is_ready(present) && is_updated(present)));
        choice.annotations.extend(since.map(|since| (CANARY_SINCE.to_owned(), since.to_owned())));
        return choice;
    }
    let name = full_name(cluster);
    let clusters = candidates(context);
    let is_listed = context.started.elapsed() >= LISTED_AFTER && clusters.iter().any(|one| one.name == name);
    let decision = if is_listed {
        canary::decide(&name, &id, &clusters, Timestamp::now())
    } else {
        CanaryDecision::Wait("the operator has listed all clusters".to_owned())
    };
    take(cluster, defaults, present, decision, Timestamp::now())
}

fn take(
    cluster: &CacheCluster,
    defaults: &Defaults,
    present: &StatefulSet,
    decision: CanaryDecision,
    now: Timestamp,
) -> Choice {
    let id = defaults.id();
    let mut choice = follow(cluster, defaults, &id);
    match decision {
        CanaryDecision::Follow => {}
        CanaryDecision::Canary => {
            tracing::info!(cluster = %full_name(cluster), image = %defaults.node_image, "this cluster is the canary for the new defaults");
            choice.annotations.insert(CANARY_SINCE.to_owned(), now.to_string());
        }
        CanaryDecision::Wait(what) => {
            let image = present_image(present).unwrap_or(&defaults.node_image).to_owned();
            let before = annotation(present, DEFAULTS);
            let release = |id: &str| id.split(' ').next().map(str::to_owned);
            choice.pinned = Some(PinnedDefaults {
                image: image.clone(),
                until: format!(
                    "the operator's new defaults with the image {} are used when {what}",
                    defaults.node_image
                ),
                pins_pods: before.and_then(release) != release(&id),
            });
            choice.defaults.node_image = image;
            let pinned = [DEFAULTS, CANARY_SINCE].map(|key| (key, annotation(present, key)));
            let pinned =
                pinned.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?.to_owned())));
            choice.annotations = pinned.collect();
        }
    }
    choice
}

fn follow(cluster: &CacheCluster, defaults: &Defaults, id: &str) -> Choice {
    // A cluster with its own image proves nothing about the default image.
    let uses_them = cluster.spec.image.is_none();
    let annotations = uses_them.then(|| (DEFAULTS.to_owned(), id.to_owned())).into_iter().collect();
    Choice { defaults: defaults.clone(), annotations, pinned: None }
}

/// The clusters that use the operator's defaults, from the watches.
fn candidates(context: &Context) -> Vec<Candidate> {
    let clusters = context.clusters.state();
    let clusters = clusters.iter().filter_map(|cluster| cluster.0.as_ref().ok());
    let using = clusters.filter(|cluster| cluster.spec.image.is_none() && !cluster.spec.is_paused());
    using
        .filter_map(|cluster| {
            let key = ObjectRef::new(&names::base(cluster)).within(&cluster.namespace()?);
            let present = context.children.statefulsets.get(&key)?;
            Some(candidate(cluster, &present))
        })
        .collect()
}

fn candidate(cluster: &CacheCluster, present: &StatefulSet) -> Candidate {
    let conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let mut degraded = conditions.filter(|one| one.type_ == DEGRADED && one.status == "True");
    Candidate {
        name: full_name(cluster),
        defaults: annotation(present, DEFAULTS).map(str::to_owned),
        canary_since: annotation(present, CANARY_SINCE).and_then(|since| since.parse().ok()),
        replicas: replicas(present),
        ready: is_ready(present) && !peers::is_reported(cluster),
        updated: is_updated(present),
        failure: degraded.next().map(|failure| failure.reason.clone()),
    }
}

fn full_name(cluster: &CacheCluster) -> String {
    format!("{}/{}", cluster.namespace().unwrap_or_default(), cluster.name_any())
}

fn annotation<'a>(present: &'a StatefulSet, key: &str) -> Option<&'a str> {
    present.annotations().get(key).map(String::as_str)
}

fn replicas(present: &StatefulSet) -> i32 {
    present.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(0)
}

/// Whether all pods are ready.
fn is_ready(present: &StatefulSet) -> bool {
    let ready = present.status.as_ref().and_then(|status| status.ready_replicas);
    replicas(present) > 0 && ready == Some(replicas(present))
}

/// Whether all pods have the current template.
pub(super) fn is_updated(present: &StatefulSet) -> bool {
    present.status.as_ref().is_some_and(|status| {
        status.observed_generation == present.metadata.generation
            && status.updated_replicas == Some(replicas(present))
    })
}

fn present_image(present: &StatefulSet) -> Option<&str> {
    let pods = present.spec.as_ref()?.template.spec.as_ref()?;
    pods.containers.iter().find(|container| container.name == names::CONTAINER)?.image.as_deref()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::decide::plan;
    use crate::decide::plan::mounts::Mounts;

    fn cluster(spec: serde_json::Value) -> CacheCluster {
        CacheCluster::new("c", serde_json::from_value(spec).expect("a spec"))
    }

    fn defaults(image: &str) -> Defaults {
        Defaults { node_image: image.into(), ..Defaults::default() }
    }

    /// The StatefulSet of a cluster with these defaults, all pods of which are ready.
    fn present(choice: &Choice) -> StatefulSet {
        let plan = plan::children(&cluster(json!({})), &choice.defaults, &Mounts::default());
        let mut set = plan.statefulset.expect("one");
        set.metadata.annotations = Some(choice.annotations.clone());
        set.status =
            serde_json::from_value(json!({"replicas": 3, "readyReplicas": 3, "updatedReplicas": 3})).ok();
        set
    }

    /// Catches: a wrong image in the template of a cluster that waits: a pod that is replaced for another reason would
    /// not start.
    #[test]
    fn a_cluster_that_waits_keeps_its_image_and_says_why() {
        let old = defaults("node:1");
        let new = defaults("node:2");
        let cluster = cluster(json!({}));
        let before = present(&follow(&cluster, &old, &old.id()));
        let now = Timestamp::UNIX_EPOCH;
        let waiting = take(&cluster, &new, &before, CanaryDecision::Wait("a/b serves with them".into()), now);
        let until = "the operator's new defaults with the image node:2 are used when a/b serves with them";
        let pinned = PinnedDefaults { image: "node:1".into(), until: until.into(), pins_pods: false };
        assert_eq!((&waiting.defaults, &waiting.pinned), (&old, &Some(pinned)));
        assert_eq!(waiting.annotations, *before.annotations(), "it does not count as one with the new image");
        assert_eq!(present(&waiting), before, "nothing is replaced");

        let canary = take(&cluster, &new, &before, CanaryDecision::Canary, now);
        assert_eq!((&canary.defaults, &canary.pinned), (&new, &None));
        let candidate = candidate(&cluster, &present(&canary));
        assert_eq!((candidate.defaults, candidate.canary_since), (Some(new.id()), Some(now)));
    }

    /// Catches: an operator upgrade that replaces the pods of all clusters at the same time.
    #[test]
    fn pods_wait_too_if_the_release_changes_their_template() {
        let cluster = cluster(json!({}));
        let mut earlier = present(&follow(&cluster, &defaults("node:1"), "0 node:1"));
        let waits = |present: &StatefulSet| {
            let decision = CanaryDecision::Wait("a/b serves with them".into());
            take(&cluster, &defaults("node:2"), present, decision, Timestamp::UNIX_EPOCH)
                .pinned
                .expect("it waits")
        };
        assert!(waits(&earlier).pins_pods);
        earlier.metadata.annotations = None;
        assert!(waits(&earlier).pins_pods, "a release without these annotations made it");
    }

    #[test]
    fn the_id_changes_with_everything_that_the_operator_puts_into_pods() {
        let assigned = Defaults { pod_user: groupcache_crds::cluster::PodUser::Assigned, ..defaults("a") };
        assert_ne!(defaults("a").id(), defaults("b").id());
        assert_ne!(defaults("a").id(), assigned.id());
        let own = cluster(json!({"image": "mine"}));
        assert_eq!(follow(&own, &assigned, "id").annotations, BTreeMap::new(), "it shows nothing about them");
    }
}
