//! Server-side apply of child objects and of the status. No other code writes them.

pub mod applied;
pub mod children;
pub mod client_secret;
pub mod defaults;
pub mod evict;
pub mod first_error;
pub mod linkerd_tunnel;
pub mod monitors;
pub mod mounted;
pub mod node_secrets;
pub mod orphans;
pub mod surge_label;

use groupcache_crds::CacheCluster;
use groupcache_crds::status::CacheClusterStatus;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use kube::api::{Patch, PatchParams};
use kube::core::PartialObjectMeta;
use kube::{Client, Resource, ResourceExt};
use serde::Serialize;
use serde_json::json;

use crate::apply::applied::Fingerprints;
use crate::decide::plan::Children;
use crate::names::Child;
use crate::observe::pods::{self, NAME_TAKEN, OBJECT_REFUSED, Problem};
use crate::{names, ownership};

/// The result of applying the children.
#[derive(Clone, Debug, Default)]
pub struct ApplyResult {
    /// The fingerprints of the applied children.
    pub fingerprints: Fingerprints,
    /// The StatefulSet, if it could be applied.
    pub statefulset: Option<StatefulSet>,
    /// Why other children could not be applied. These need user action; retrying does not help.
    pub problems: Vec<Problem>,
}

/// The result of applying one object.
#[derive(Debug)]
pub enum ObjectWrite<K> {
    /// The object's new state.
    Applied(K),
    /// The object is invalid, or its name is taken. This needs user action.
    Rejected(Problem),
}

/// Applies the children.
///
/// Drift in planned fields is reverted, and fields set by others are preserved. An object that has a child's name but
/// another owner is left alone. A rejected object does not stop the others from being applied.
///
/// # Errors
/// If the API server does not respond, or on a write conflict.
pub async fn apply_children(
    client: &Client,
    cluster: &CacheCluster,
    children: &Children,
) -> kube::Result<ApplyResult> {
    let mut result = ApplyResult::default();
    for service in &children.services {
        result.add(apply_service(client, cluster, service).await?);
    }
    // Apply the policy before the pods, so that no pod starts unprotected.
    if let Some(policy) = &children.policy {
        result.add(apply_object(client, cluster, policy).await?);
    }
    let statefulset = match &children.statefulset {
        Ok(wanted) => apply_object(client, cluster, wanted).await?,
        Err(why) => ObjectWrite::Rejected(Problem { reason: OBJECT_REFUSED, text: pods::truncate(why) }),
    };
    result.statefulset = result.add(statefulset);
    if let Some(budget) = &children.budget {
        result.add(apply_object(client, cluster, budget).await?);
    }
    Ok(result)
}

impl ApplyResult {
    /// Adds the result for one child. Returns the child if it was applied.
    fn add<K: Resource<DynamicType = ()> + Serialize>(&mut self, child: ObjectWrite<K>) -> Option<K> {
        match child {
            ObjectWrite::Applied(object) => {
                self.fingerprints.extend([applied::fingerprint(&object)]);
                Some(object)
            }
            ObjectWrite::Rejected(problem) => {
                self.problems.push(problem);
                None
            }
        }
    }
}

/// The current StatefulSet, if it belongs to the cluster.
///
/// # Errors
/// If the API server does not respond.
pub async fn present_statefulset(
    client: &Client,
    cluster: &CacheCluster,
) -> kube::Result<Option<StatefulSet>> {
    let api = names::api::<StatefulSet>(client, cluster);
    let statefulset = api.get_opt(&names::base(cluster)).await?;
    Ok(statefulset.filter(|present| ownership::foreign_reason(&present.metadata, cluster).is_none()))
}

/// Like [`apply_object`]. The API server merges ports by number: if a user has changed the number of a port, the
/// planned one would be a second port with the same name. In that case the whole list is replaced.
async fn apply_service(
    client: &Client,
    cluster: &CacheCluster,
    wanted: &Service,
) -> kube::Result<ObjectWrite<Service>> {
    let result = apply_object(client, cluster, wanted).await?;
    let Some(ports) = wanted.spec.as_ref().and_then(|spec| spec.ports.as_ref()) else { return Ok(result) };
    if !matches!(&result, ObjectWrite::Rejected(problem) if problem.reason == OBJECT_REFUSED) {
        return Ok(result);
    }
    let api = names::api::<Service>(client, cluster);
    let ports = Patch::Merge(json!({"spec": {"ports": ports}}));
    let params =
        PatchParams { field_manager: Some(names::FIELD_MANAGER.to_owned()), ..PatchParams::default() };
    match api.patch(&wanted.name_any(), &params, &ports).await {
        Ok(_) => apply_object(client, cluster, wanted).await,
        // The Service was rejected for another reason, which is in `result`.
        Err(kube::Error::Api(_)) => Ok(result),
        Err(error) => Err(error),
    }
}

/// Applies one object and returns its new state, or the reason why it was rejected.
///
/// # Errors
/// As [`apply_children`].
pub async fn apply_object<K: Child + Serialize>(
    client: &Client,
    cluster: &CacheCluster,
    wanted: &K,
) -> kube::Result<ObjectWrite<K>> {
    let api = names::api::<K>(client, cluster);
    let kind = K::kind(&());
    let name = wanted.name_any();
    let mut wanted = wanted.clone();
    let mut params = PatchParams::apply(names::FIELD_MANAGER);
    // Without force, a field that someone else has set since the last read causes a conflict instead of being
    // overwritten.
    if let Some(present) = api.get_metadata_opt(&name).await? {
        if let Some(why) = ownership::foreign_reason(&present.metadata, cluster) {
            return Ok(ObjectWrite::Rejected(Problem {
                reason: NAME_TAKEN,
                text: format!("{kind} {name} {why}"),
            }));
        }
        // The uid and resourceVersion are preconditions. They protect a different object of the same name, and a later
        // version that a new leader wrote while this process was suspended.
        wanted.meta_mut().uid = present.metadata.uid;
        wanted.meta_mut().resource_version = present.metadata.resource_version;
        params = params.force();
    }
    match api.patch(&name, &params, &Patch::Apply(&wanted)).await {
        Ok(applied) => Ok(ObjectWrite::Applied(applied)),
        Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422) => {
            let text = format!("{kind} {name} was rejected by the API server: {}", status.message);
            Ok(ObjectWrite::Rejected(Problem { reason: OBJECT_REFUSED, text: pods::truncate(&text) }))
        }
        Err(error) => Err(error),
    }
}

/// The result of writing a status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusWrite {
    /// The status was written.
    Written,
    /// The object had this status already.
    Unchanged,
    /// The object has changed since it was read. A former leader must not overwrite the status of its successor.
    Conflict,
}

/// Writes the status if it differs from the one that was read, and the object has not changed since.
///
/// # Errors
/// If the API server rejects it or does not respond.
pub async fn apply_status(
    client: &Client,
    cluster: &CacheCluster,
    status: &CacheClusterStatus,
) -> kube::Result<StatusWrite> {
    if cluster.status.as_ref() == Some(status) {
        return Ok(StatusWrite::Unchanged);
    }
    match patch_status(client, cluster, status).await {
        // Server-side apply rejects a field that an outdated CRD lacks, instead of pruning it.
        Err(kube::Error::Api(error)) if error.message.contains(".status.scaleReplicas") => {
            patch_status(client, cluster, &CacheClusterStatus { scale_replicas: None, ..status.clone() })
                .await
        }
        result => result,
    }
}

async fn patch_status(
    client: &Client,
    cluster: &CacheCluster,
    status: &CacheClusterStatus,
) -> kube::Result<StatusWrite> {
    // Parse only the metadata of the response, because the spec may have values that this release does not know.
    let api = names::api::<PartialObjectMeta<CacheCluster>>(client, cluster);
    let patch = json!({
        "apiVersion": CacheCluster::api_version(&()),
        "kind": CacheCluster::kind(&()),
        "metadata": { "resourceVersion": cluster.metadata.resource_version, "uid": cluster.metadata.uid },
        "status": status,
    });
    // Force takes over fields from other managers. The resourceVersion is still checked.
    let params = PatchParams::apply(names::STATUS_MANAGER).force();
    match api.patch_status(&cluster.name_any(), &params, &Patch::Apply(patch)).await {
        Ok(_) => Ok(StatusWrite::Written),
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(StatusWrite::Conflict),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests;
