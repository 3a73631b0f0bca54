//! Copies the values that databases and loaders need from the user's Secrets into one Secret, which every pod mounts.
//!
//! Adding a database or rotating a password therefore restarts no pod. Mounting each of the user's Secrets would change
//! the pod template every time one is added.

use std::collections::{BTreeMap, BTreeSet};

use groupcache_control::secrets::{MAX_BYTES, Values, collect, size};
use groupcache_crds::CacheCluster;
use groupcache_settings::Settings;
use groupcache_settings::secret::SecretUse;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Client;

use crate::certificates::secrets::put;
use crate::report::conditions::CONFIGURATION_APPLIED;
use crate::{names, ownership};

/// Updates the cluster's Secret, and returns error messages for the user's Secrets.
///
/// # Errors
/// If the API server does not respond, or on a write conflict.
pub async fn update(client: &Client, cluster: &CacheCluster) -> kube::Result<Vec<String>> {
    let api = names::api::<Secret>(client, cluster);
    let name = names::node_secrets(cluster);
    let present = api.get_opt(&name).await?;
    let foreign = present.as_ref().and_then(|present| ownership::foreign_reason(&present.metadata, cluster));
    if let Some(why) = foreign {
        return Ok(vec![format!("the Secret {name}, which the nodes mount, {why}")]);
    }
    let settings = cluster.spec.settings();
    let mut secrets = BTreeMap::new();
    for name in settings.secrets().iter().map(|wanted| wanted.secret).collect::<BTreeSet<_>>() {
        secrets.extend(api.get_opt(name).await?.map(|secret| (name, content(secret))));
    }
    let (found, errors) = collect(&settings, |name| secrets.get(name));
    let before = present.clone().map(content).unwrap_or_default();
    let values = with_retained(found, before, &settings, is_applied(cluster));
    put(&api, present.as_ref(), secret(cluster, values)).await?;
    Ok(errors)
}

/// Retains current values that are still needed: those whose Secret is now missing or invalid and, until all nodes have
/// the spec's configuration, those that only the previous configuration uses.
fn with_retained(mut values: Values, present: Values, settings: &Settings, is_applied: bool) -> Values {
    let needed: BTreeSet<String> = settings.secrets().iter().flat_map(SecretUse::files).collect();
    // The needed ones come first, in case not all of them fit.
    let (needed, others): (Values, Values) = present.into_iter().partition(|(file, _)| needed.contains(file));
    let others = others.into_iter().filter(|_| !is_applied);
    for (file, value) in needed.into_iter().chain(others) {
        if !values.contains_key(&file) && size(&values) + value.len() <= MAX_BYTES {
            values.insert(file, value);
        }
    }
    values
}

/// Whether the status says that all nodes use the configuration of this spec.
fn is_applied(cluster: &CacheCluster) -> bool {
    let conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let mut applied = conditions.filter(|one| one.type_ == CONFIGURATION_APPLIED && one.status == "True");
    applied.any(|one| one.observed_generation == cluster.metadata.generation)
}

fn content(secret: Secret) -> Values {
    secret.data.into_iter().flatten().map(|(key, value)| (key, value.0)).collect()
}

fn secret(cluster: &CacheCluster, values: Values) -> Secret {
    let data: BTreeMap<_, _> = values.into_iter().map(|(file, value)| (file, ByteString(value))).collect();
    Secret {
        metadata: names::child(cluster, names::node_secrets(cluster)),
        // The API server returns an empty map as none.
        data: (!data.is_empty()).then_some(data),
        ..Secret::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::api_server::ApiServer;

    const NODES: &str = "secrets/c-node-secrets";

    fn cluster(secrets: &[&str], applied: bool) -> CacheCluster {
        let database = |name: &&str| json!({"name": name, "address": "postgres:5432", "secretName": name});
        let spec = json!({"databases": secrets.iter().map(database).collect::<Vec<_>>()});
        let mut cluster = CacheCluster::new("c", serde_json::from_value(spec).expect("a spec"));
        cluster.metadata.namespace = Some("shop".into());
        cluster.metadata.uid = Some("uid-1".into());
        cluster.metadata.generation = Some(7);
        let condition = json!({"type": "ConfigurationApplied", "status": if applied { "True" } else { "False" },
            "reason": "", "message": "", "observedGeneration": 7, "lastTransitionTime": "2026-01-01T00:00:00Z"});
        cluster.status = serde_json::from_value(json!({"conditions": [condition]})).ok();
        cluster
    }

    fn login(password: &str) -> Value {
        let data = [("username", "cache"), ("password", password), ("other", "not for nodes")];
        let data = data.map(|(key, value)| (key.to_owned(), ByteString(value.into())));
        json!(Secret { data: Some(data.into()), ..Secret::default() })
    }

    /// The values that the nodes get.
    fn values(server: &ApiServer) -> Vec<(String, String)> {
        let secret = serde_json::from_value(server.get(NODES).expect("the Secret")).expect("a Secret");
        let text = |value: Vec<u8>| String::from_utf8(value).expect("text");
        content(secret).into_iter().map(|(file, value)| (file, text(value))).collect()
    }

    fn login_values(of: &[(&str, &str)]) -> Vec<(String, String)> {
        let both = |(name, password): &(&str, &str)| {
            [("password", *password), ("username", "cache")]
                .map(|(key, v)| (format!("{name}_{key}"), v.into()))
        };
        of.iter().flat_map(both).collect()
    }

    /// Catches: a password that is lost with its Secret, or while nodes still use it; an unreferenced value; a no-op
    /// write.
    #[tokio::test]
    async fn nodes_get_the_named_values_and_keep_them_as_long_as_they_need_them() {
        let server = ApiServer::default();
        let update = async |secrets: &[&str], applied| {
            update(&server.client(), &cluster(secrets, applied)).await.expect("an update")
        };
        assert_eq!(update(&[], true).await, [""; 0]);
        assert_eq!(values(&server), [], "the Secret exists from the start");

        server.put("secrets/a", login("one"));
        let errors = update(&["a", "b"], false).await;
        assert_eq!(errors, ["the Secret b in spec.databases[b].secretName does not exist"]);
        assert_eq!(values(&server), login_values(&[("a", "one")]));

        server.put("secrets/a", login("two"));
        server.put("secrets/b", login("three"));
        assert_eq!(update(&["a", "b"], false).await, [""; 0]);
        assert_eq!(values(&server), login_values(&[("a", "two"), ("b", "three")]));
        let written = server.get(NODES);
        update(&["a", "b"], true).await;
        assert_eq!(server.get(NODES), written, "nothing has changed");

        server.delete("secrets/b");
        assert_eq!(update(&["b"], false).await.len(), 1);
        assert_eq!(values(&server), login_values(&[("a", "two"), ("b", "three")]), "nodes still use a");
        update(&["b"], true).await;
        assert_eq!(values(&server), login_values(&[("b", "three")]));
        update(&[], true).await;
        assert_eq!(values(&server), []);
    }

    #[tokio::test]
    async fn a_secret_of_this_name_that_belongs_to_others_is_reported_and_not_changed() {
        let server = ApiServer::default();
        server.put(NODES, login("mine"));
        let before = server.get(NODES);
        let errors = update(&server.client(), &cluster(&[], true)).await.expect("an update");
        assert!(errors[0].starts_with("the Secret c-node-secrets, which the nodes mount, already exists"));
        assert_eq!(server.get(NODES), before);
    }
}
