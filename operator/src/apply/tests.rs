//! Tests applying children and the status against a fake API server.

use serde_json::json;

use super::*;
use crate::api_server::ApiServer;
use crate::context::Error;
use crate::decide::plan;

async fn apply(server: &ApiServer) -> kube::Result<ApplyResult> {
    let mut cluster = CacheCluster::new("c", serde_json::from_str("{}").expect("a spec"));
    cluster.metadata.namespace = Some("shop".into());
    cluster.metadata.uid = Some("ours".into());
    let defaults =
        plan::Defaults { node_image: "i".into(), namespace: "operators".into(), ..plan::Defaults::default() };
    let wanted = plan::children(&cluster, &defaults, &plan::mounts::Mounts::default());
    apply_children(&server.client(), &cluster, &wanted).await
}

#[tokio::test]
async fn an_object_of_another_owner_is_not_changed_and_the_others_are_applied() {
    let server = ApiServer::default();
    server.put("services/c-lb", json!({"metadata": {"name": "c-lb"}, "spec": {"selector": {"app": "shop"}}}));
    let theirs = server.get("services/c-lb");
    let result = apply(&server).await.expect("an answer");
    assert_eq!(server.get("services/c-lb"), theirs);
    assert_eq!((result.fingerprints.len(), result.statefulset.is_some()), (5, true));
    let problems: Vec<_> = result.problems.iter().map(|p| (p.reason, p.text.as_str())).collect();
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(
        problems[0].0 == NAME_TAKEN && problems[0].1.starts_with("Service c-lb already exists"),
        "{problems:?}"
    );
}

#[tokio::test]
async fn a_rejected_object_is_reported_and_the_others_are_applied() {
    let server = ApiServer::default();
    server.reject("statefulsets");
    let result = apply(&server).await.expect("an answer");
    assert_eq!(result.fingerprints.len(), 5);
    let expected = "StatefulSet c was rejected by the API server: no";
    assert_eq!(result.problems, [Problem { reason: OBJECT_REFUSED, text: expected.into() }]);
}

#[tokio::test]
async fn an_object_that_changed_since_the_read_is_left_to_the_next_reconcile() {
    let server = ApiServer::default();
    assert_eq!(apply(&server).await.expect("an answer").problems, []);
    assert_eq!(apply(&server).await.expect("an answer").problems, [], "an unchanged object is updated");
    server.contest("statefulsets");
    assert!(apply(&server).await.is_err_and(|error| Error::from(error).is_conflict()));
}

#[tokio::test]
async fn a_status_is_written_only_over_the_object_that_was_read() {
    let server = ApiServer::default();
    let client = server.client();
    let path = "cacheclusters/c";
    let kind = ("groupcache.dev/v1alpha1", "CacheCluster");
    let metadata = json!({"name": "c", "namespace": "shop"});
    server.put(path, json!({"apiVersion": kind.0, "kind": kind.1, "metadata": metadata, "spec": {}}));
    let read = || -> CacheCluster {
        serde_json::from_value(server.get(path).expect("the cluster")).expect("a CacheCluster")
    };
    let status = |generation| CacheClusterStatus {
        observed_generation: Some(generation),
        ..CacheClusterStatus::default()
    };
    let before = read();
    assert_eq!(apply_status(&client, &before, &status(3)).await.expect("an answer"), StatusWrite::Written);
    assert_eq!(apply_status(&client, &before, &status(4)).await.expect("an answer"), StatusWrite::Conflict);
    assert_eq!(read().status, Some(status(3)));
    assert_eq!(apply_status(&client, &read(), &status(3)).await.expect("an answer"), StatusWrite::Unchanged);
}
