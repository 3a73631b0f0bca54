//! What autoscalers, drains and the scheduler get from the operator.

use super::*;

fn scale_replicas(world: &World) -> Option<i32> {
    world.cluster().status?.scale_replicas
}

/// Catches: an autoscaler that copies a surge pod, or a pod that it has just removed, into `spec.replicas`.
#[tokio::test(start_paused = true)]
async fn autoscalers_see_the_replicas_of_the_spec_during_a_rollout_and_a_scale_down() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    for replicas in [3, 2] {
        let mut changed = spec("512Mi", 70, "64Mi");
        changed["replicas"] = json!(replicas);
        world.change(&changed);
        let mut most_pods = 0;
        for _ in 0..100 {
            world.step().await;
            most_pods = most_pods.max(world.cluster().status.expect("a status").replicas);
            assert_eq!(scale_replicas(&world), Some(replicas));
        }
        assert!(is_done(&world));
        assert_eq!(most_pods, replicas + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_is_written_although_the_crd_lacks_the_replicas_for_autoscalers() {
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.server.undeclare("scaleReplicas");
    world.until("created", is_done).await;
    assert_eq!(scale_replicas(&world), None);
}

#[tokio::test(start_paused = true)]
async fn the_disruption_budget_is_raised_while_the_surge_pod_is_broken() {
    let max_unavailable = |world: &World| {
        world.server.get("poddisruptionbudgets/c").expect("a budget")["spec"]["maxUnavailable"].clone()
    };
    let mut world = World::new(&spec("256Mi", 70, "64Mi")).await;
    world.until("created", is_done).await;
    world.change(&spec("512Mi", 70, "64Mi"));
    world.until("surged", |world| world.server.get("pods/c-3").is_some()).await;
    let healthy = world.server.get("pods/c-3").expect("the surge pod");
    let mut broken = healthy.clone();
    broken["status"]["conditions"][0] =
        json!({"type": "Ready", "status": "False", "lastTransitionTime": "2020-01-01T00:00:00Z"});
    world.server.put("pods/c-3", broken);
    world.until("raised", |world| max_unavailable(world) == 2).await;
    world.server.put("pods/c-3", healthy);
    world.until("lowered", |world| max_unavailable(world) == 1).await;
}

#[tokio::test(start_paused = true)]
async fn pods_without_a_cpu_request_cause_one_warning() {
    for (requests, warnings) in [(json!({}), 1), (json!({"cpu": "0"}), 1), (json!({"cpu": "50m"}), 0)] {
        let mut spec = spec("256Mi", 70, "64Mi");
        spec["resources"]["requests"] = requests;
        let mut world = World::new(&spec).await;
        world.until("created", is_done).await;
        let events = world.server.events("NoCpuRequest");
        assert_eq!(events.len(), warnings, "{spec}");
        assert!(events.iter().all(|event| event["series"].is_null()), "it was repeated: {events:?}");
    }
}
