//! Decides whether an object with a child's name or labels belongs to this cluster. The operator modifies no others.

use std::collections::BTreeMap;

use groupcache_crds::CacheCluster;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{Resource, ResourceExt};

use crate::names;

/// Why the operator must not change an object; `None` if it belongs to the cluster.
///
/// An object with the operator's labels and without an owner was orphaned (`kubectl delete --cascade=orphan`) and is
/// taken over.
#[must_use]
pub fn foreign_reason(object: &ObjectMeta, cluster: &CacheCluster) -> Option<String> {
    let Some(owner) = controller(object) else {
        let label = |key: &str| object.labels.as_ref().and_then(|labels| labels.get(key)).map(String::as_str);
        let is_orphan = label(names::CLUSTER_LABEL) == Some(cluster.name_any().as_str())
            && label(names::MANAGED_BY_LABEL) == Some(names::MANAGED_BY);
        return (!is_orphan).then(|| {
            "already exists and does not belong to this operator; delete it, or rename the CacheCluster"
                .to_owned()
        });
    };
    if Some(&owner.uid) == cluster.metadata.uid.as_ref() {
        return None;
    }
    if owner.kind == CacheCluster::kind(&()) && owner.name == cluster.name_any() {
        return Some("belongs to a deleted CacheCluster of this name and will be removed soon".to_owned());
    }
    Some(format!("belongs to the {} {}; rename one of them", owner.kind, owner.name))
}

/// The owner that controls an object.
#[must_use]
pub fn controller(object: &ObjectMeta) -> Option<&OwnerReference> {
    object.owner_references.iter().flatten().find(|owner| owner.controller == Some(true))
}

/// The metadata to write over an object: ours, together with the labels, annotations, owners and finalizers that others
/// have added.
#[must_use]
pub fn merged(present: &ObjectMeta, ours: ObjectMeta) -> ObjectMeta {
    let mut owners = present.owner_references.clone().unwrap_or_default();
    let our_owners = ours.owner_references.unwrap_or_default();
    // An object without an owner would outlive the cluster. Deleting a cluster without its children removes the owner.
    // Some API servers let only accounts that may delete an object change its owners, even their order.
    if !our_owners.iter().all(|owner| owners.contains(owner)) {
        owners.retain(|owner| our_owners.iter().all(|ours| ours.uid != owner.uid));
        owners.extend(our_owners);
    }
    let labels = present.labels.iter().chain(&ours.labels).flatten();
    let annotations = present.annotations.iter().chain(&ours.annotations).flatten();
    let annotations: BTreeMap<_, _> =
        annotations.map(|(name, value)| (name.clone(), value.clone())).collect();
    ObjectMeta {
        labels: Some(labels.map(|(name, value)| (name.clone(), value.clone())).collect()),
        owner_references: Some(owners),
        annotations: (!annotations.is_empty()).then_some(annotations),
        finalizers: present.finalizers.clone(),
        resource_version: present.resource_version.clone(),
        ..ours
    }
}

/// True for the name of a pod of the StatefulSet `base`: its name and an ordinal. Labels alone are not enough for a
/// member.
#[must_use]
pub fn is_pod_name(name: &str, base: &str) -> bool {
    let ordinal = name.strip_prefix(base).and_then(|rest| rest.strip_prefix('-'));
    ordinal.is_some_and(|ordinal| !ordinal.is_empty() && ordinal.bytes().all(|b| b.is_ascii_digit()))
}

/// True for a pod of that StatefulSet, or one that it is about to adopt.
///
/// Pods of a deleted cluster with the same name have its labels for a while, but another owner.
#[must_use]
pub fn is_pod_of(pod: &ObjectMeta, base: &str, statefulset_uid: Option<&str>) -> bool {
    let is_owned = controller(pod).is_none_or(|owner| Some(owner.uid.as_str()) == statefulset_uid);
    is_owned && pod.name.as_deref().is_some_and(|name| is_pod_name(name, base))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster() -> CacheCluster {
        let mut cluster = CacheCluster::new("c", serde_json::from_str("{}").expect("a spec"));
        cluster.metadata.uid = Some("ours".into());
        cluster
    }

    fn owned(kind: &str, name: &str, uid: &str, controller: bool) -> ObjectMeta {
        let owner = OwnerReference {
            kind: kind.into(),
            name: name.into(),
            uid: uid.into(),
            controller: Some(controller),
            ..OwnerReference::default()
        };
        ObjectMeta { owner_references: Some(vec![owner]), ..ObjectMeta::default() }
    }

    #[test]
    fn objects_of_others_or_without_our_labels_are_not_changed() {
        let why = |object: &ObjectMeta| foreign_reason(object, &cluster()).unwrap_or_default();
        assert_eq!(why(&owned("CacheCluster", "c", "ours", true)), "");
        assert!(why(&ObjectMeta::default()).starts_with("already exists"));
        assert!(why(&owned("CacheCluster", "c", "old", true)).starts_with("belongs to a deleted"));
        assert!(why(&owned("CacheCluster", "c-lb", "other", true)).contains("the CacheCluster c-lb;"));
        assert!(why(&owned("Deployment", "web", "ours", false)).starts_with("already exists"));
    }

    #[test]
    fn orphaned_objects_are_taken_over() {
        let orphan = ObjectMeta { owner_references: None, ..names::child(&cluster(), "c".into()) };
        assert_eq!(foreign_reason(&orphan, &cluster()), None);
        let mut labelled = orphan;
        labelled.labels.as_mut().expect("labels").insert(names::CLUSTER_LABEL.into(), "d".into());
        assert!(foreign_reason(&labelled, &cluster()).is_some());
    }

    #[test]
    fn a_pod_is_a_member_by_its_name_and_its_owner_not_by_its_labels() {
        let check = |name: &str, owner: Option<&str>, expected: bool| {
            let mut pod = owned("StatefulSet", "c", owner.unwrap_or_default(), owner.is_some());
            pod.name = Some(name.into());
            assert_eq!(is_pod_of(&pod, "c", Some("set")), expected, "{name} of {owner:?}");
        };
        check("c-0", Some("set"), true);
        check("c-12", None, true);
        check("c-0", Some("the set of a deleted cluster"), false);
        check("c-0-0", Some("set"), false);
        check("c-", None, false);
        check("c-lb-0", None, false);
        check("other", None, false);
    }
}
