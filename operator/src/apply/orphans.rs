//! Removes objects of a cluster that its spec no longer needs, and no others.

use groupcache_crds::CacheCluster;
use kube::api::{DeleteParams, Preconditions};
use kube::runtime::reflector::Store;
use kube::{Client, Resource, ResourceExt};

use crate::apply::applied::Children;
use crate::decide::plan;
use crate::names::Child;
use crate::{names, ownership};

/// Deletes this cluster's disruption budgets and network policies that are not planned, also those of older operators.
///
/// # Errors
/// If the API server does not respond.
pub async fn remove(
    client: &Client,
    cluster: &CacheCluster,
    wanted: &plan::Children,
    present: &Children,
) -> kube::Result<()> {
    delete_except(client, cluster, wanted.budget.as_ref(), &present.budgets).await?;
    delete_except(client, cluster, wanted.policy.as_ref(), &present.policies).await
}

async fn delete_except<K: Child>(
    client: &Client,
    cluster: &CacheCluster,
    wanted: Option<&K>,
    present: &Store<K>,
) -> kube::Result<()> {
    let wanted = wanted.map(ResourceExt::name_any);
    for orphan in present.state() {
        if belongs_to(orphan.as_ref(), cluster) && Some(orphan.name_any()) != wanted {
            delete(client, orphan.as_ref()).await?;
        }
    }
    Ok(())
}

/// Deletes an object if it is unchanged since it was read. If it has changed, or another one has its name, the next
/// reconcile decides. A missing object counts as deleted.
///
/// # Errors
/// If the API server does not respond.
pub async fn delete<K: Child>(client: &Client, object: &K) -> kube::Result<()> {
    let api = names::api::<K>(client, object);
    let preconditions = Preconditions { uid: object.uid(), resource_version: object.resource_version() };
    let params = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
    match api.delete(&object.name_any(), &params).await {
        Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => Ok(()),
        result => {
            result?;
            tracing::info!(kind = %K::kind(&()), name = %object.name_any(), namespace = ?object.namespace(), "deleted, because the spec no longer needs it");
            Ok(())
        }
    }
}

/// True if this cluster owns the object; the name alone is not enough.
fn belongs_to<K: Resource<DynamicType = ()>>(object: &K, cluster: &CacheCluster) -> bool {
    let owner = ownership::controller(object.meta());
    object.namespace() == cluster.namespace()
        && object.labels().get(names::MANAGED_BY_LABEL).map(String::as_str) == Some(names::MANAGED_BY)
        && owner.is_some_and(|owner| Some(&owner.uid) == cluster.metadata.uid.as_ref())
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::Arc;

    use k8s_openapi::api::policy::v1::PodDisruptionBudget;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
    use kube::client::Body;
    use kube::runtime::{reflector, watcher};
    use parking_lot::Mutex;

    use super::*;

    fn cluster(uid: &str, spec: &str) -> CacheCluster {
        let mut cluster = CacheCluster::new("c", serde_yaml::from_str(spec).expect("a spec"));
        cluster.metadata.namespace = Some("shop".into());
        cluster.metadata.uid = Some(uid.into());
        cluster
    }

    /// The names that are deleted when the cluster wants a budget, or none.
    async fn deleted(objects: &[PodDisruptionBudget], wants: bool) -> Vec<String> {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let server = Arc::clone(&requests);
        let service = tower::service_fn(move |request: http::Request<Body>| {
            server.lock().push(format!("{} {}", request.method(), request.uri().path()));
            async { Ok::<_, Infallible>(http::Response::new(Body::from(b"{\"kind\":\"Status\"}".to_vec()))) }
        });
        let (budgets, mut writer) = reflector::store();
        for object in objects {
            writer.apply_watcher_event(&watcher::Event::Apply(object.clone()));
        }
        let ours = cluster("ours", "{}");
        let wanted = plan::disruption::budget(&ours).filter(|_| wants);
        delete_except(&Client::new(service, "default"), &ours, wanted.as_ref(), &budgets)
            .await
            .expect("an answer");
        std::mem::take(&mut *requests.lock())
    }

    #[tokio::test]
    async fn only_unneeded_objects_of_this_cluster_are_removed() {
        let of = |uid: &str| plan::disruption::budget(&cluster(uid, "{}")).expect("a budget");
        let named = |name: &str, mut budget: PodDisruptionBudget| {
            budget.metadata.name = Some(name.to_owned());
            budget
        };
        let theirs = PodDisruptionBudget {
            metadata: ObjectMeta { namespace: Some("shop".into()), ..ObjectMeta::default() },
            ..of("x")
        };
        let all =
            [of("ours"), named("before", of("ours")), named("d", of("another")), named("theirs", theirs)];
        let path = "DELETE /apis/policy/v1/namespaces/shop/poddisruptionbudgets";
        assert_eq!(deleted(&all, true).await, [format!("{path}/before")]);
        let mut none = deleted(&all, false).await;
        none.sort();
        assert_eq!(none, [format!("{path}/before"), format!("{path}/c")]);
    }
}
