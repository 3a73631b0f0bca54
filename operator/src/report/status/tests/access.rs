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
fn a_data_port_that_needs_no_token_is_reported() {
    let access = json!({"secretName": "s", "tokens": []});
    let allowed = json!({"anonymousClients": "Allowed"});
    for (spec, platform, expected) in [
        (json!({}), json!({}), "True/TokensRequired"),
        (allowed.clone(), json!({}), "False/AnonymousAllowed"),
        (json!({}), allowed.clone(), "False/AnonymousAllowed"),
        (json!({"anonymousClients": "Forbidden"}), allowed.clone(), "True/TokensRequired"),
        (json!({"access": access}), allowed, "True/TokensRequired"),
        (json!({"access": access, "anonymousClients": "Allowed"}), json!({}), "True/TokensRequired"),
    ] {
        let mut world = world(spec, &json!({}));
        world.defaults = ClusterDefaults::parse(&platform.to_string()).expect("valid");
        assert_eq!(state(&world, "ClientsRestricted").as_deref(), Some(expected));
    }
}

/// Catches: a condition that says "closed" while a pod of release 0.8 serves everyone.
#[test]
fn a_cluster_is_not_reported_as_closed_before_all_of_its_nodes_are() {
    let old_pod = World::healthy().with(|world| world.pods[1].tokens = None);
    assert_eq!(old_pod.differs(), ["ClientsRestricted=False/TokensPending"]);
    let open = groupcache_proto::cluster::Access { open: true, tokens: Vec::new() };
    let old_configuration = World::healthy().with(|world| world.configuration.access = Some(open));
    assert_eq!(old_configuration.differs(), ["ClientsRestricted=False/TokensPending"]);
}

#[test]
fn a_tunnel_that_is_closed_for_a_restriction_is_reported_until_the_user_decides() {
    let pods = json!([{"podSelector": {"matchLabels": {"app": "web"}}}]);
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
