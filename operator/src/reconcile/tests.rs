//! Tests sequences of reconciles against a fake API server, for order-dependent behavior.

mod clients;
mod key_value;
mod mesh;
mod scheduling;
mod world;

use std::net::SocketAddr;
use std::sync::Arc;

use groupcache_proto::{cluster, convert};
use serde_json::{Value, json};

use self::world::{CLUSTER, World};
use super::*;
use crate::push::mock::{self, Node};

/// Three nodes with this memory limit, and a group with this budget.
fn spec(limit: &str, percent: u8, budget: &str) -> Value {
    json!({
        "replicas": 3,
        "resources": {"limits": {"memory": limit}},
        "memory": {"cachePercent": percent},
        "tls": {"peer": {"mode": "Disabled"}},
        "loaders": [{"name": "people", "http": {"url": "http://people/{key}"}}],
        "groups": [{"name": "users", "maxBytes": budget}],
    })
}

fn is_done(world: &World) -> bool {
    let cluster = world.cluster();
    let generation = cluster.status.and_then(|status| status.observed_generation);
    let expected =
        ["Progressing=False/Complete", "ConfigurationApplied=True/Applied", "Available=True/Serving"];
    generation == cluster.metadata.generation
        && expected.iter().all(|condition| world.has_condition(condition))
}

/// Catches: larger budgets for nodes with the old memory limit, which reject them, and with them every change of the
/// ring.
#[tokio::test(start_paused = true)]
async fn no_node_rejects_budgets_that_change_with_its_memory() {
    let changes = [("1Gi", 70, "512Mi"), ("1Gi", 85, "800Mi"), ("512Mi", 50, "200Mi"), ("256Mi", 70, "64Mi")];
    for mode in ["Owned", "Replicated"] {
        let spec = |limit, percent, budget| {
            let mut spec = spec(limit, percent, budget);
            spec["groups"][0]["mode"] = json!(mode);
            spec
        };
        let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
        world.until("created", is_done).await;
        for (limit, percent, budget) in changes {
            world.change(&spec(limit, percent, budget));
            let what = format!("{mode} at {budget} of {limit}");
            world.until(&what, is_done).await;
            assert_eq!(world.refusals, [""; 0], "{what}");
        }
    }
}

/// Catches: nodes that lose their groups with the ledger; a ring that never stabilizes because all nodes reject the new
/// ledger.
#[tokio::test(start_paused = true)]
async fn nodes_keep_their_groups_if_the_ledger_is_lost_while_budgets_wait() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    world.change(&spec("1Gi", 70, "512Mi"));
    world.step().await;
    assert!(world.has_condition("ConfigurationApplied=False/MemoryPending"));
    world.server.delete("configmaps/c-ledger");
    world.until("recovered", is_done).await;
    assert!(
        !world.refusals.is_empty(),
        "the new ledger has the budgets of the spec, for which the pods are too small"
    );
}

/// Catches: a status that is written only over the version from the watch.
#[tokio::test(start_paused = true)]
async fn the_status_is_updated_although_the_watch_is_dead() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    world.watch_is_dead = true;
    world.server.delete("pods/c-1");
    world.until("not ready", |world| !is_done(world)).await;
    world.until("ready again", is_done).await;
    // The children are deleted with the cluster and not created again.
    world.server.delete("cacheclusters/c");
    world.server.delete("statefulsets/c");
    assert_eq!(world.reconcile().await.expect("a reconcile"), Action::await_change());
    assert_eq!(world.server.get("statefulsets/c"), None);
}

/// Catches: an object with a value of a later release, as after a rollback, that only the operator's log reports.
#[tokio::test(start_paused = true)]
async fn an_object_that_cannot_be_read_has_the_cause_in_its_status() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    let mut later = spec("256Mi", 70, "64Mi");
    later["managementState"] = json!("Resting");
    world.change(&later);
    assert_eq!(world.reconcile().await.expect("a reconcile"), Action::await_change());
    assert!(
        world.has_condition("Degraded=True/ReconcileFailed") && world.has_condition("Available=True/Serving")
    );
    let status = world.server.get(CLUSTER).expect("the cluster")["status"].to_string();
    assert!(status.contains("variant Resting"), "{status}");
    world.change(&spec("256Mi", 70, "64Mi"));
    world
        .until("read again", |world| is_done(world) && world.has_condition("Degraded=False/AsExpected"))
        .await;
}

/// Catches: a wait for a change without an event, such as the minute after which a pod counts as broken.
#[tokio::test(start_paused = true)]
async fn a_cluster_with_a_pod_that_is_not_ready_is_reconciled_again_soon() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    world.until("converged", |world| world.has_condition("RingConverged=True/Converged")).await;
    assert_eq!(world.reconcile().await.expect("a reconcile"), Action::requeue(RECONCILE_INTERVAL));
    let mut pod = world.server.get("pods/c-1").expect("a pod");
    pod["status"]["conditions"][0]["status"] = json!("False");
    world.server.put("pods/c-1", pod);
    world.until("not ready", |world| world.has_condition("Progressing=True/WaitingForPods")).await;
    assert_ne!(world.reconcile().await.expect("a reconcile"), Action::requeue(RECONCILE_INTERVAL));
}

/// Catches: a reconcile that succeeds and is followed by the next one only after five minutes.
#[tokio::test(start_paused = true)]
async fn a_rollout_continues_soon_after_the_lease_could_not_be_read_once() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    let mut larger = spec("512Mi", 70, "64Mi");
    // The next reconcile but one must evict a pod.
    larger["rollout"] = json!({"maxSurge": 0});
    world.change(&larger);
    world.step().await;
    world.server.hang("leases");
    assert!(world.reconcile().await.is_err());
    world.server.hang("");
    world.until("rolled out", is_done).await;
}

/// Catches: a StatefulSet that is scaled down with the spec, so that nodes end before they have handed off.
#[tokio::test(start_paused = true)]
async fn the_statefulset_is_scaled_down_after_the_ring() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    let mut fewer = spec("256Mi", 70, "64Mi");
    fewer["replicas"] = json!(1);
    world.change(&fewer);
    let pods = |world: &World| {
        world.server.get("statefulsets/c").expect("a StatefulSet")["spec"]["replicas"]
            .as_u64()
            .expect("a number")
    };
    let draining = |world: &World| {
        let membership = world.cluster().status.and_then(|status| status.membership);
        membership.is_some_and(|membership| membership.draining == 2)
    };
    world.until("out of the ring", draining).await;
    assert_eq!(pods(&world), 3, "they hand over first");
    world.until("done", |world| pods(world) == 1 && is_done(world)).await;
    world.change(&spec("256Mi", 70, "64Mi"));
    world.until("scaled up again", is_done).await;
    assert_eq!(pods(&world), 3);
}

/// Catches: excess pods that stay until a step succeeds that has nothing to do with them.
#[tokio::test(start_paused = true)]
async fn the_statefulset_is_scaled_down_although_another_step_fails() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    let mut fewer = spec("256Mi", 70, "64Mi");
    fewer["replicas"] = json!(2);
    world.change(&fewer);
    world.server.hang("poddisruptionbudgets");
    let began = Instant::now();
    world.until("scaled down", |world| world.server.get("pods/c-2").is_none()).await;
    assert!(began.elapsed() < Duration::from_secs(60), "it did not wait until the node had handed over");
    assert!(world.reconcile().await.is_err(), "the disruption budget cannot be read: the test shows nothing");
}

/// Catches: an operator that pushes an old ledger before it has asked a node. The nodes, too, would forget the
/// memberships that it has lost.
#[tokio::test(start_paused = true)]
async fn a_restored_backup_of_the_cluster_makes_no_node_forget_a_membership_that_is_still_in_effect() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    let settled = |world: &World| world.has_condition("RingConverged=True/Converged");
    world.until("converged", settled).await;
    let ledger = world.server.get("configmaps/c-ledger").expect("a ledger");
    let status = world.cluster().status;
    let mut more = spec("256Mi", 70, "64Mi");
    more["replicas"] = json!(5);
    world.change(&more);
    world.until("scaled up", |world| is_done(world) && settled(world)).await;
    let lost = convert::open(&world.ledger()).expect("a snapshot");

    let node = Node::with("c-0", world.ledger());
    let (address, _server) = mock::serve(Arc::new(node), SocketAddr::from(([127, 0, 0, 1], 0)));
    world.first = Some(address);
    world.step().await;
    world.server.put("configmaps/c-ledger", ledger);
    let mut restored = world.server.get(CLUSTER).expect("the cluster");
    restored["status"] = json!(status);
    world.server.put(CLUSTER, restored);
    world.change(&more);
    world.replace_operator().await;
    // This node is real and takes real time.
    tokio::time::resume();
    world.reconcile().await.expect("a reconcile");
    let written = convert::open(&world.ledger()).expect("a snapshot");
    assert!(convert::version(written.version.as_ref()) > convert::version(lost.version.as_ref()));
    let owners = |of: &cluster::Snapshot| -> Vec<String> {
        let owners = of.members.iter().filter(|member| member.state() == cluster::MemberState::Active);
        owners.map(|member| member.name.clone()).collect()
    };
    assert_eq!(owners(&written), owners(&lost), "all five own their keys");
}

/// Catches: an operator that rolls a new image out to all clusters, because it has not listed them yet and does not
/// know about the canary.
#[tokio::test(start_paused = true)]
async fn no_cluster_gets_a_new_image_before_the_operator_knows_all_clusters() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    let before = world.server.get("statefulsets/c").expect("a StatefulSet")["spec"].clone();
    world.change_image("other").await;
    let waits = |world: &World| {
        let status = world.cluster().status.unwrap_or_default();
        let mut messages = status.conditions.iter().map(|condition| &condition.message);
        messages.any(|message| message.contains("other are used when the operator has listed all clusters"))
    };
    world.until("waiting", |world| waits(world) && is_done(world)).await;
    assert_eq!(world.server.get("statefulsets/c").expect("a StatefulSet")["spec"], before);
}

/// Catches: an upgrade of the operator that stops changes of the configuration until the last pod is replaced.
#[tokio::test(start_paused = true)]
async fn nodes_of_an_earlier_release_which_report_no_secrets_get_new_configurations() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.secrets_are_late = true;
    world.until("created", is_done).await;
    world.change(&spec("256Mi", 70, "32Mi"));
    world.until("applied", is_done).await;
}

/// Catches: a loader that nodes cannot use yet, in place of one that works; pods that are replaced for a new database.
#[tokio::test(start_paused = true)]
async fn a_query_waits_until_all_nodes_have_its_login_and_replaces_no_pod() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    let template =
        |world: &World| world.server.get("statefulsets/c").expect("one")["spec"]["template"].clone();
    let has_database = |world: &World| {
        let snapshot = convert::open(&world.ledger()).expect("a snapshot");
        snapshot.configuration.expect("one").settings.contains("postgres:5432")
    };
    let before = template(&world);
    let mut with_database = spec("256Mi", 70, "64Mi");
    with_database["databases"] = json!([{"name": "shop", "address": "postgres:5432", "secretName": "login"}]);
    world.change(&with_database);
    let is_pending = |world: &World| world.has_condition("ConfigurationApplied=False/SecretPending");
    let message = |world: &World| world.server.get(CLUSTER).expect("the cluster")["status"].to_string();
    world.until("pending", is_pending).await;
    assert!(message(&world).contains("the Secret login in spec.databases[shop].secretName does not exist"));

    world.secrets_are_late = true;
    let login = json!({"data": {"username": "Y2FjaGU=", "password": "c2VjcmV0"}});
    world.server.put("secrets/login", login);
    world.until("copied", |world| message(world).contains("have not reached c-0, c-1, c-2 yet")).await;
    assert!(!has_database(&world) && is_pending(&world));
    world.secrets_are_late = false;
    world.until("applied", |world| is_done(world) && has_database(world)).await;
    assert_eq!(template(&world), before);

    world.server.delete("secrets/login");
    world.until("reported", is_pending).await;
    assert!(has_database(&world), "the nodes still have it");
    let copied = world.server.get("secrets/c-node-secrets").expect("the copies")["data"].to_string();
    assert!(copied.contains("c2VjcmV0") && !message(&world).contains("c2VjcmV0"));
}

/// Catches: a label that the ledger gets only with the next membership; an invalid label that is dropped silently.
#[tokio::test(start_paused = true)]
async fn common_metadata_reaches_the_ledger_and_the_secrets_of_a_running_cluster() {
    let mut labeled = spec("256Mi", 70, "64Mi");
    let mut world = World::new(&labeled).await;
    world.until("created", is_done).await;
    // The last membership settles.
    for _ in 0..10 {
        world.step().await;
    }
    let before = world.ledger();
    labeled["commonMetadata"] = json!({"labels": {"team": "shop", "a b": "c"}, "annotations": {"cost": "7"}});
    world.change(&labeled);
    world.reconcile().await.expect("a reconcile");
    assert_eq!(world.ledger(), before);
    for object in ["configmaps/c-ledger", "secrets/c-node-secrets", "statefulsets/c"] {
        let metadata = &world.server.get(object).expect("the object")["metadata"];
        assert_eq!(
            (&metadata["labels"]["team"], &metadata["annotations"]["cost"]),
            (&json!("shop"), &json!("7"))
        );
        assert_eq!(metadata["labels"].get("a b"), None, "{object}");
    }
    assert!(world.has_condition("Degraded=True/ObjectRefused"));
}

/// Catches: a surge that only the operator's memory records; a permanent pod that the scheduler does not count.
#[tokio::test(start_paused = true)]
async fn a_surge_pod_outlasts_its_operator_and_becomes_permanent_with_a_scale_up() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    let metadata = |world: &World, pod: &str| world.server.get(pod).unwrap_or_default()["metadata"].clone();
    let is_surge =
        |world: &World, pod: &str| metadata(world, pod)["labels"][crate::names::SURGE_LABEL] == "true";
    let mut larger = spec("512Mi", 70, "64Mi");
    world.change(&larger);
    world.until("a surge pod", |world| is_surge(world, "pods/c-3")).await;
    let uid = metadata(&world, "pods/c-3")["uid"].clone();
    world.replace_operator().await;
    world.step().await;
    assert!(world.has_condition("Progressing=True/RollingOut"));

    larger["replicas"] = json!(4);
    world.change(&larger);
    world.until("another surge pod", |world| is_surge(world, "pods/c-4")).await;
    world.until("rolled out", is_done).await;
    assert!(!is_surge(&world, "pods/c-3"));
    assert_eq!(metadata(&world, "pods/c-3")["uid"], uid);
    assert_eq!(world.server.get("pods/c-4"), None);
}

#[tokio::test(start_paused = true)]
async fn nodes_are_told_which_groups_wait_for_a_secret() {
    let mut spec = spec("256Mi", 70, "64Mi");
    spec["groups"][0]["loaderName"] = json!("people");
    let mut world = World::new(&spec).await;
    world.until("created", is_done).await;
    let pending = |world: &World| {
        let wire = convert::open(&world.ledger()).unwrap().configuration.unwrap();
        groupcache_control::configuration::pending::groups(&wire)
    };
    let credentials = json!({"bearerToken": {"secretName": "login", "key": "token"}});
    let loader = json!({"name": "shop", "http": {"url": "https://shop/{key}"}, "credentials": credentials});
    spec["loaders"].as_array_mut().unwrap().push(loader);
    spec["groups"]
        .as_array_mut()
        .unwrap()
        .push(json!({"name": "orders", "maxBytes": "8Mi", "loaderName": "shop"}));
    world.change(&spec);
    world.until("listed", |world| pending(world) == ["orders"]).await;
    world.server.put("secrets/login", json!({"data": {"token": "c2VjcmV0"}}));
    world.until("applied", |world| is_done(world) && pending(world).is_empty()).await;
}
