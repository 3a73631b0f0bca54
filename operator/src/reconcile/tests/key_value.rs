//! Changes that wait for a group that forbids eviction.

use super::*;

/// Three nodes whose group is 80% full.
async fn nearly_full() -> (World, Value) {
    let mut spec = spec("256Mi", 70, "10Mi");
    spec["groups"] = json!([{"name": "locks", "loader": "None", "copies": 2, "maxBytes": "10Mi", "eviction": "Forbidden"}]);
    let mut world = World::new(&spec).await;
    world.stored_bytes = 24 << 20;
    world.until("created", is_done).await;
    (world, spec)
}

fn is_blocked(world: &World) -> bool {
    world.has_condition("Degraded=True/DataDoesNotFit")
}

fn pod_uids(world: &World) -> Vec<Value> {
    let pods = (0..).map_while(|ordinal| world.server.get(&format!("pods/c-{ordinal}")));
    pods.map(|pod| pod["metadata"]["uid"].clone()).collect()
}

fn owners(world: &World) -> i32 {
    world.cluster().status.unwrap().membership.unwrap().active
}

/// Reconciles for longer than any timeout of a scale-down.
async fn assert_stays(world: &mut World, pods: &[Value], expected_owners: i32) {
    for _ in 0..8 {
        world.step().await;
        assert_eq!((&pod_uids(world)[..], owners(world)), (pods, expected_owners));
        tokio::time::advance(Duration::from_secs(30)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_scale_down_waits_until_the_entries_fit_and_have_moved() {
    let (mut world, mut spec) = nearly_full().await;
    let pods = pod_uids(&world);
    spec["replicas"] = json!(2);
    world.change(&spec);
    assert_stays(&mut world, &pods, 3).await;
    world.replace_operator().await;
    assert_stays(&mut world, &pods, 3).await;
    assert!(is_blocked(&world) && world.has_condition("Progressing=False/Stalled"));

    world.migration_is_stuck = true;
    spec["groups"][0]["maxBytes"] = json!("20Mi");
    world.change(&spec);
    world.until("draining", |world| owners(world) == 2).await;
    assert_stays(&mut world, &pods, 2).await;
    world.migration_is_stuck = false;
    world.until("scaled down", is_done).await;
    assert_eq!(pod_uids(&world), pods[..2]);
}

#[tokio::test(start_paused = true)]
async fn a_rollout_that_does_not_fit_waits_for_a_surge_pod() {
    let (mut world, mut spec) = nearly_full().await;
    let pods = pod_uids(&world);
    spec["image"] = json!("other");
    spec["rollout"] = json!({"maxSurge": 0});
    world.change(&spec);
    assert_stays(&mut world, &pods, 3).await;
    assert!(is_blocked(&world));

    spec["rollout"] = json!({"maxSurge": 1});
    world.change(&spec);
    world.until("rolled out", is_done).await;
    assert_eq!(pod_uids(&world).iter().filter(|uid| !pods.contains(uid)).count(), 3);
}

#[tokio::test(start_paused = true)]
async fn allowing_eviction_or_scaling_to_zero_unblocks_a_scale_down() {
    for (field, value, pods) in [("/groups/0/eviction", json!("Allowed"), 2), ("/replicas", json!(0), 0)] {
        let (mut world, mut spec) = nearly_full().await;
        spec["replicas"] = json!(2);
        world.change(&spec);
        world.until("blocked", is_blocked).await;
        *spec.pointer_mut(field).unwrap() = value;
        world.change(&spec);
        world.until("scaled down", |world| pod_uids(world).len() == pods && !is_blocked(world)).await;
    }
}
