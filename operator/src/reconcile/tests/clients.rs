//! The generated token, and the ways from open to closed.

use groupcache_control::configuration::settings;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;

use super::*;

const SECRET: &str = "secrets/c-client";
const GENERATED: [&str; 2] = ["GROUPCACHE_TOKEN", "GROUPCACHE_SECOND_TOKEN"];
const OWN_TOKEN: &str = "own-0123456789abcdef";

/// A small cluster with these additional fields.
fn spec_with(fields: &Value) -> Value {
    let mut spec = spec("256Mi", 70, "64Mi");
    for (name, value) in fields.as_object().expect("fields") {
        spec[name] = value.clone();
    }
    spec
}

async fn created(fields: &Value) -> World {
    let mut world = World::new(&spec_with(fields)).await;
    world.until("created", is_done).await;
    world
}

fn own_access() -> Value {
    json!({"secretName": "tokens", "tokens": [{"name": "shop", "verbs": ["Get"]}]})
}

fn secret_with(key: &str, value: &str) -> Value {
    json!(Secret { data: Some([(key.to_owned(), ByteString(value.into()))].into()), ..Secret::default() })
}

fn value_of(world: &World, key: &str) -> Option<String> {
    let secret: Secret = serde_json::from_value(world.server.get(SECRET)?).expect("a Secret");
    Some(String::from_utf8(secret.data?.remove(key)?.0).expect("text"))
}

fn set_value(world: &World, key: &str, value: &str) {
    let mut secret = world.server.get(SECRET).expect("the Secret");
    secret["data"][key] = json!(ByteString(value.into()));
    world.server.put(SECRET, secret);
}

/// The names of the tokens that the nodes accept; `None` if they need none.
fn accepted(world: &World) -> Option<Vec<String>> {
    let snapshot = convert::open(&world.ledger()).expect("a snapshot");
    let access = settings(&snapshot.configuration.unwrap_or_default()).expect("sound").access?;
    Some(access.tokens.into_iter().map(|token| token.name).collect())
}

fn pod_uids(world: &World) -> Vec<Value> {
    let uid =
        |ordinal| world.server.get(&format!("pods/c-{ordinal}")).expect("a pod")["metadata"]["uid"].take();
    (0..3).map(uid).collect()
}

#[tokio::test(start_paused = true)]
async fn the_token_is_generated_once_and_the_addresses_follow_the_spec() {
    let mut world = created(&json!({})).await;
    let token = value_of(&world, "GROUPCACHE_TOKEN").expect("a token");
    assert_eq!(accepted(&world).expect("rules"), GENERATED);
    assert!(world.has_condition("ClientsRestricted=True/TokensRequired"));
    assert_eq!(value_of(&world, "GROUPCACHE_ADDRESS").as_deref(), Some("c.shop.svc:8080"));
    assert_eq!(value_of(&world, "GROUPCACHE_REDIS_URL"), None);

    world.replace_operator().await;
    world.change(&spec_with(&json!({"redis": {}})));
    world.until("with the Redis port", is_done).await;
    assert_eq!(
        value_of(&world, "GROUPCACHE_REDIS_URL"),
        Some(format!("redis://:{token}@c-lb.shop.svc:6379"))
    );

    world.change(&spec_with(
        &json!({"redis": {}, "tls": {"peer": {"mode": "Disabled"}, "data": {"secretName": "s"}}}),
    ));
    world.step().await;
    assert_eq!(value_of(&world, "GROUPCACHE_ADDRESS").as_deref(), Some("https://c.shop.svc:8080"));
    assert!(value_of(&world, "GROUPCACHE_REDIS_URL").is_some_and(|url| url.starts_with("rediss://")));
    assert_eq!(value_of(&world, "GROUPCACHE_TOKEN").as_ref(), Some(&token));
    assert_ne!(value_of(&created(&json!({})).await, "GROUPCACHE_TOKEN"), Some(token));
}

#[tokio::test(start_paused = true)]
async fn a_rotation_keeps_the_users_tokens_and_replaces_no_pod() {
    let mut world = created(&json!({"redis": {}})).await;
    let pods = pod_uids(&world);
    let old = value_of(&world, "GROUPCACHE_TOKEN").expect("a token");
    set_value(&world, "GROUPCACHE_SECOND_TOKEN", &old);
    set_value(&world, "GROUPCACHE_TOKEN", "0123456789abcdef+/=\n");
    world.step().await;
    assert_eq!(value_of(&world, "GROUPCACHE_SECOND_TOKEN").as_ref(), Some(&old));
    let url = value_of(&world, "GROUPCACHE_REDIS_URL");
    assert_eq!(url.as_deref(), Some("redis://:0123456789abcdef%2B%2F%3D@c-lb.shop.svc:6379"));

    set_value(&world, "GROUPCACHE_TOKEN", "hunter2");
    world.step().await;
    assert!(world.has_condition("ConfigurationApplied=False/SecretPending"));
    assert!(!world.server.get(CLUSTER).expect("the cluster").to_string().contains("hunter2"));

    world.server.delete(SECRET);
    world.until("with a new token", is_done).await;
    assert!(value_of(&world, "GROUPCACHE_TOKEN").is_some_and(|new| new != old));
    assert_eq!(pod_uids(&world), pods);
}

#[tokio::test(start_paused = true)]
async fn an_open_cluster_has_the_secret_and_is_closed_without_a_restart() {
    let mut world = created(&json!({"anonymousClients": "Allowed"})).await;
    let pods = pod_uids(&world);
    assert_eq!(accepted(&world), None);
    assert!(value_of(&world, "GROUPCACHE_TOKEN").is_some());

    world.change(&spec_with(&json!({"anonymousClients": "Forbidden"})));
    world.until("closed", is_done).await;
    assert_eq!(accepted(&world).expect("rules"), GENERATED);
    assert_eq!(pod_uids(&world), pods);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_with_its_own_tokens_gets_no_other_and_is_never_open() {
    let mut world =
        World::new(&spec_with(&json!({"access": own_access(), "anonymousClients": "Allowed"}))).await;
    world.server.put("secrets/tokens", secret_with("shop", OWN_TOKEN));
    world.until("created", is_done).await;
    assert_eq!(accepted(&world).expect("rules"), ["shop"]);
    assert_eq!(world.server.get(SECRET), None);
}

/// Catches: old pods that refuse every client, because the rules name only tokens that they have not mounted.
#[tokio::test(start_paused = true)]
async fn own_tokens_replace_the_earlier_access_only_when_all_pods_have_them() {
    let both = ["shop", GENERATED[0], GENERATED[1]].map(str::to_owned).to_vec();
    for (anonymous, meanwhile) in [("Allowed", None), ("Forbidden", Some(both))] {
        let mut world = created(&json!({"anonymousClients": anonymous})).await;
        let old_pods = pod_uids(&world);
        world.server.put("secrets/tokens", secret_with("shop", OWN_TOKEN));
        world.change(&spec_with(&json!({"access": own_access()})));
        world.step().await;
        let is_replaced = |world: &World| {
            let has_old_pod = pod_uids(world).iter().any(|uid| old_pods.contains(uid));
            assert!(!has_old_pod || accepted(world) == meanwhile, "{anonymous}: {:?}", accepted(world));
            !has_old_pod
        };
        world.until("replaced", is_replaced).await;
        world.until("closed", is_done).await;
        assert_eq!(accepted(&world).expect("rules"), ["shop"]);
        assert!(world.has_condition("ClientsRestricted=True/TokensRequired"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_foreign_secret_of_that_name_is_reported_and_neither_used_nor_changed() {
    let mut world = World::new(&spec_with(&json!({}))).await;
    world.server.put(SECRET, secret_with("GROUPCACHE_TOKEN", OWN_TOKEN));
    let foreign = world.server.get(SECRET);
    world.until("reported", |world| world.has_condition("Degraded=True/NameTaken")).await;
    assert_eq!(world.server.get(SECRET), foreign);
    assert_eq!(world.server.get("statefulsets/c"), None);

    world.server.delete(SECRET);
    world.until("created", is_done).await;
    assert_eq!(accepted(&world).expect("rules"), GENERATED);

    // The running pods mount it now.
    world.server.delete(SECRET);
    world.server.put(SECRET, secret_with("GROUPCACHE_TOKEN", OWN_TOKEN));
    world.until("reported", |world| world.has_condition("ConfigurationApplied=False/SecretPending")).await;
    assert_eq!(accepted(&world), Some(Vec::new()));
    assert_eq!(value_of(&world, "GROUPCACHE_ADDRESS"), None);
}
