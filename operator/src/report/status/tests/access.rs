//! The conditions ClientsRestricted and MeshAdmitted.

use serde_json::Value;

use super::*;

fn world(spec: Value, platform: &Value) -> World {
    let mut world = World::healthy();
    world.cluster.spec = serde_json::from_value(spec).expect("a spec");
    world.defaults = ClusterDefaults::parse(&json!({"networkPolicy": platform}).to_string()).expect("valid");
    world
}

/// The status and reason of a condition. Also checks that the cluster is ready all the same.
fn state(world: &World, type_: &str) -> Option<String> {
    let all = conditions(&world.status());
    assert!(all.iter().any(|line| line == "Ready=True/Complete"), "{all:?}");
    all.iter().find_map(|line| Some(line.strip_prefix(type_)?.strip_prefix('=')?.to_owned()))
}

#[test]
fn a_data_port_without_tokens_or_listed_clients_is_reported() {
    let pods = json!([{"podSelector": {}}]);
    for (spec, platform, expected) in [
        (json!({}), json!({}), "False/OpenToAll"),
        (json!({"redis": {}, "networkPolicy": {"redisFrom": pods}}), json!({}), "False/OpenToAll"),
        (json!({"networkPolicy": {"dataFrom": pods}}), json!({}), "True/ClientsListed"),
        (json!({}), json!({"dataFrom": pods}), "True/ClientsListed"),
        (json!({"access": {"secretName": "s", "tokens": []}}), json!({}), "True/TokensRequired"),
        (
            json!({"networkPolicy": {"mode": "Disabled"}}),
            json!({"dataFrom": pods}),
            "Unknown/PolicyNotManaged",
        ),
    ] {
        assert_eq!(state(&world(spec, &platform), "ClientsRestricted").as_deref(), Some(expected));
    }
}

#[test]
fn a_tunnel_that_is_closed_for_a_restriction_is_reported_until_the_user_decides() {
    let pods = json!([{"podSelector": {}}]);
    for (spec, platform, cause) in [
        (json!({}), json!({}), None),
        (json!({"networkPolicy": {"dataFrom": pods}}), json!({}), None),
        (json!({"networkPolicy": {"adminFrom": pods}}), json!({}), Some("adminFrom")),
        (json!({}), json!({"adminFrom": pods}), Some("adminFrom")),
        (json!({"redis": {}, "networkPolicy": {"redisFrom": pods}}), json!({}), Some("redisFrom")),
        (json!({"tls": {"peer": {"mode": "Disabled"}}}), json!({}), Some("no TLS")),
        (json!({"networkPolicy": {"meshTunnels": "Forbidden"}}), json!({"adminFrom": pods}), None),
        (json!({"networkPolicy": {"adminFrom": pods}}), json!({"meshTunnels": "Allowed"}), None),
        (json!({"networkPolicy": {"mode": "Disabled"}}), json!({"adminFrom": pods}), None),
    ] {
        let world = world(spec, &platform);
        assert_eq!(state(&world, "MeshAdmitted").as_deref(), cause.map(|_| "False/WouldWidenAccess"));
        assert!(cause.is_none_or(|cause| world.message("MeshAdmitted").contains(cause)));
    }
}
