//! Warns when a change of the spec turns off TLS or authentication, which a missing line in a manifest is enough for.

use groupcache_control::configuration::settings;
use groupcache_control::ledger::Ledger;
use groupcache_crds::CacheCluster;
use groupcache_settings::Settings;
use groupcache_settings::credentials::Credentials;
use groupcache_settings::loader::Loader;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::runtime::events::Recorder;

use crate::decide::plan::mounts::Mounts;
use crate::report::events;

const REASON: &str = "SecurityDisabled";

/// Reports what a new configuration has turned off.
pub async fn compare_ledgers(recorder: &Recorder, cluster: &CacheCluster, before: &Ledger, now: &Ledger) {
    if before.configuration != now.configuration
        && let Ok(before) = settings(&before.configuration)
        && let Ok(now) = settings(&now.configuration)
    {
        let removed = removed(&before, &now);
        if !removed.is_empty() {
            let note = format!("the spec has removed {}", removed.join(", "));
            events::warn(recorder, cluster, REASON, &note).await;
        }
    }
}

/// Reports what a new pod template has turned off.
pub async fn compare_templates(
    recorder: &Recorder,
    cluster: &CacheCluster,
    before: &StatefulSet,
    now: &StatefulSet,
) {
    let has_tls = |statefulset| Mounts::in_statefulset(statefulset).certificate.is_some();
    if has_tls(before) && !has_tls(now) {
        events::warn(recorder, cluster, REASON, "the spec has removed TLS from the data port").await;
    }
}

fn removed(before: &Settings, now: &Settings) -> Vec<String> {
    let mut removed = Vec::new();
    if before.access.is_some() && now.access.is_none() {
        removed.push("authentication from the data port".to_owned());
    }
    // By group, because a loader may be replaced by one with another name.
    for group in &now.groups {
        let old = before.groups.iter().find(|old| old.name == group.name);
        let Some(old) = old.and_then(|old| before.loader_of(old)) else { continue };
        let Some(new) = now.loader_of(group).filter(|loader| loader.sql.is_none()) else { continue };
        if has_tls(old) && !has_tls(new) {
            removed.push(format!("TLS from the loader of group {}", group.name));
        }
        if has_credentials(old) && !has_credentials(new) {
            removed.push(format!("the credentials from the loader of group {}", group.name));
        }
    }
    for new in now.databases.iter().filter(|new| new.tls.is_none()) {
        if before.databases.iter().any(|old| old.name == new.name && old.tls.is_some()) {
            removed.push(format!("the TLS settings from database {}", new.name));
        }
    }
    removed
}

fn has_tls(loader: &Loader) -> bool {
    loader.tls.is_some() || loader.http.as_ref().is_some_and(|http| http.url.starts_with("https://"))
}

fn has_credentials(loader: &Loader) -> bool {
    loader.credentials.as_ref().is_some_and(|credentials| *credentials != Credentials::default())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn each_protection_is_named_when_it_is_removed_and_not_when_it_is_added() {
        let secured = json!({
            "access": {"secretName": "s", "tokens": []},
            "databases": [{"name": "d", "address": "d:5432", "tls": {}}],
            "loaders": [
                {"name": "a", "grpc": {"target": "a:1"}, "tls": {}},
                {"name": "b", "http": {"url": "https://b/{key}"}, "credentials": {"bearerToken": {"secretName": "s", "key": "k"}}},
            ],
            "groups": [{"name": "a", "maxBytes": "8Mi", "loaderName": "a"}, {"name": "b", "maxBytes": "8Mi", "loaderName": "b"}],
        });
        let parse = |spec: &Value| serde_json::from_value::<Settings>(spec.clone()).unwrap();
        for (pointer, value, expected) in [
            ("/access", Value::Null, "authentication from the data port"),
            ("/databases/0/tls", Value::Null, "the TLS settings from database d"),
            ("/loaders/0/tls", Value::Null, "TLS from the loader of group a"),
            ("/loaders/1/http/url", json!("http://b/{key}"), "TLS from the loader of group b"),
            ("/loaders/1/credentials", json!({}), "the credentials from the loader of group b"),
        ] {
            let mut open = secured.clone();
            *open.pointer_mut(pointer).unwrap() = value;
            assert_eq!(removed(&parse(&secured), &parse(&open)), [expected]);
            assert_eq!(removed(&parse(&open), &parse(&secured)), [""; 0]);
        }
    }
}
