//! What the clients of a service mesh get while a cluster changes.

use super::*;

fn with_tunnels(tunnels: &str) -> Value {
    let mut spec = spec("256Mi", 70, "64Mi");
    spec["networkPolicy"] = json!({"meshTunnels": tunnels});
    spec
}

fn admits_clients_to_linkerd(world: &World) -> bool {
    let policy = world.server.get("networkpolicies/c").expect("a policy");
    let ports = policy["spec"]["ingress"][0]["ports"].as_array().expect("ports");
    assert_eq!(ports[0]["port"], 8080);
    ports.iter().any(|port| port["port"] == 4143)
}

fn has_proxied_pod(world: &World) -> bool {
    let mut pods = (0..4).filter_map(|ordinal| world.server.get(&format!("pods/c-{ordinal}")));
    pods.any(|pod| pod["metadata"]["annotations"]["config.linkerd.io/skip-inbound-ports"] == "8081,9090")
}

/// Catches: a policy that cuts off meshed clients until a rolling update ends; a tunnel that stays open after it.
#[tokio::test(start_paused = true)]
async fn linkerds_tunnel_closes_after_the_last_pod_that_needs_it() {
    let mut world = World::new(&with_tunnels("Allowed")).await;
    world.until("created", is_done).await;
    assert!(has_proxied_pod(&world) && admits_clients_to_linkerd(&world));

    world.change(&with_tunnels("Forbidden"));
    world.until("surged", |world| world.server.get("pods/c-3").is_some()).await;
    world.replace_operator().await;
    world.until("closed", |world| !admits_clients_to_linkerd(world)).await;

    assert!(!has_proxied_pod(&world));
}

/// Catches: a tunnel that opens for every rolling update, such as an upgrade.
#[tokio::test(start_paused = true)]
async fn another_rolling_update_does_not_open_linkerds_tunnel() {
    let mut spec = with_tunnels("Forbidden");
    let mut world = World::new(&spec).await;
    world.until("created", is_done).await;

    spec["drainSeconds"] = json!(5);
    world.change(&spec);
    let is_replaced = |world: &World| {
        assert!(!admits_clients_to_linkerd(world));
        is_done(world)
    };
    world.until("replaced", is_replaced).await;
}
