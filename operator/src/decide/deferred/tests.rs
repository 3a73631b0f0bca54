//! What takes effect while the nodes lack a Secret or memory.

use groupcache_control::report::Applied;
use groupcache_ring::{Member, Snapshot, Version};
use serde_json::{Value, json};

use super::*;
use crate::observe::pods;

fn cluster(spec: &Value) -> CacheCluster {
    CacheCluster::new("c", serde_json::from_value(spec.clone()).expect("a spec"))
}

fn group(name: &str, loader: &str) -> Value {
    json!({"name": name, "maxBytes": "8Mi", "loaderName": loader})
}

/// A spec with a group that reads the database `shop`, whose Secret the nodes have.
fn running() -> Value {
    json!({
        "resources": {"limits": {"memory": "256Mi"}},
        "databases": [{"name": "shop", "address": "shop:5432", "secretName": "shop"}],
        "loaders": [
            {"name": "rows", "sql": {"database": "shop", "query": "select id as key from t where id = any($1)"}},
            {"name": "web", "http": {"url": "http://web/{key}"}},
        ],
        "groups": [group("rows", "rows")],
    })
}

fn push(spec: &mut Value, list: &str, entry: Value) {
    spec[list].as_array_mut().expect("a list").push(entry);
}

/// The settings that the nodes have after the running spec was changed to this one.
fn in_effect(spec: &Value) -> Settings {
    let version = Version::new(1, 1);
    let snapshot = Snapshot::new("uid", version, version, vec!["a".into()], vec![Member::active("a", "a:1")]);
    let before = cluster(&running()).spec.settings();
    let mut ledger = Ledger::new(snapshot.expect("a snapshot"), configuration(&before).expect("valid"));
    let pods = [pods::facts(&k8s_openapi::api::core::v1::Pod::default(), "uid", jiff::Timestamp::UNIX_EPOCH)];
    let report = Report {
        applied: Some(Applied { version, ring_hash: 0, boot: 0 }),
        secrets: before.secrets().iter().flat_map(SecretUse::files).collect(),
        ..Report::default()
    };
    let cluster = cluster(spec);
    let reports = [(String::new(), report)].into();
    let spec = SpecConfiguration::of(&cluster, cluster.spec.access.clone(), &pods, &reports);
    assert_eq!(spec.errors(), [""; 0]);
    if let Some(next) = spec.for_ledger(Some(&ledger)) {
        ledger.configuration = next;
        assert_eq!(spec.for_ledger(Some(&ledger)), Some(ledger.configuration.clone()), "it changes again");
    }
    assert!(matches!(spec.deferred(&ledger), Some(Deferral::SecretsMissing(_))));
    settings(&ledger.configuration).expect("settings")
}

fn names(settings: &Settings) -> Vec<&str> {
    settings.groups.iter().map(|group| &*group.name).collect()
}

/// The running spec with the group `users`, whose Secret is missing, and the group `pages`, which needs none.
fn with_two_new_groups() -> Value {
    let mut spec = running();
    push(&mut spec, "databases", json!({"name": "users", "address": "users:5432", "secretName": "not-yet"}));
    let query = "select id as key from t where id = any($1)";
    push(&mut spec, "loaders", json!({"name": "users", "sql": {"database": "users", "query": query}}));
    push(&mut spec, "groups", group("users", "users"));
    push(&mut spec, "groups", group("pages", "web"));
    spec
}

#[test]
fn a_missing_secret_holds_back_only_what_needs_it() {
    let mut spec = with_two_new_groups();
    let token = |name: &str, groups: &[&str]| json!({"name": name, "groups": groups, "verbs": ["Get"]});
    let tokens = [token("users", &["users"]), token("both", &["users", "pages"])];
    spec["access"] = json!({"secretName": "tokens", "tokens": tokens});
    let settings = in_effect(&spec);
    assert_eq!(names(&settings), ["rows", "pages"]);
    assert_eq!((settings.databases.len(), settings.loaders.len()), (1, 2));
    assert_eq!(json!(settings.access)["tokens"], json!([token("both", &["pages"])]));
}

#[test]
fn a_running_group_keeps_its_settings_until_its_new_secret_is_there() {
    let mut spec = running();
    spec["databases"][0]["secretName"] = json!("not-yet");
    spec["groups"][0]["maxBytes"] = json!("16Mi");
    push(&mut spec, "groups", group("pages", "web"));
    let settings = in_effect(&spec);
    assert_eq!(names(&settings), ["rows", "pages"]);
    assert_eq!(settings.groups[0].max_bytes.whole(), Some(8 << 20));
    assert_eq!(settings.secrets()[0].secret, "shop");
}

/// Catches: a group that is served without the feed that invalidates it.
#[test]
fn a_group_waits_with_its_change_feed() {
    let mut spec = with_two_new_groups();
    for (database, groups) in [("users", json!(["pages"])), ("shop", json!(["users", "pages"]))] {
        let tables = json!([{"name": "t", "groups": groups}]);
        spec["changeFeeds"] = json!([{"database": database, "publication": "p", "tables": tables}]);
        let settings = in_effect(&spec);
        assert_eq!((names(&settings), settings.change_feeds.len()), (vec!["rows"], 0));
    }
}

/// Catches: a new query that is served with the old feed, which does not follow its tables.
#[test]
fn a_loader_waits_with_the_change_feed_of_its_group() {
    let mut spec = with_two_new_groups();
    let tables = json!([{"name": "t", "groups": ["users", "rows"]}]);
    spec["changeFeeds"] = json!([{"database": "shop", "publication": "p", "tables": tables}]);
    spec["loaders"][0]["sql"]["query"] = json!("select id as key from joined where id = any($1)");
    assert!(!json!(in_effect(&spec).loaders).to_string().contains("joined"));
}

#[test]
fn everything_waits_if_the_rest_is_invalid_by_itself() {
    let mut spec = with_two_new_groups();
    spec["redis"] = json!({"group": "users"});
    assert_eq!(names(&in_effect(&spec)), ["rows"]);
}

#[test]
fn a_pooled_group_does_not_wait_for_larger_pods() {
    let cluster = cluster(&json!({
        "resources": {"limits": {"memory": "1000Mi"}},
        "loaders": [{"name": "web", "http": {"url": "http://web/{key}"}}],
        "groups": [{"name": "pages"}],
    }));
    let version = Version::new(1, 1);
    let snapshot = Snapshot::new("uid", version, version, vec!["a".into()], vec![Member::active("a", "a:1")]);
    let ledger = Ledger::new(snapshot.expect("a snapshot"), Configuration::default());
    for pod_mib in [100, 900] {
        let mut pod =
            pods::facts(&k8s_openapi::api::core::v1::Pod::default(), "uid", jiff::Timestamp::UNIX_EPOCH);
        pod.cache_memory = Some(pod_mib << 20);
        let next = SpecConfiguration::of(&cluster, None, &[pod], &HashMap::new()).for_ledger(Some(&ledger));
        let next = next.expect("it is not deferred");
        assert!(settings(&next).expect("settings").groups[0].is_pooled());
    }
}
