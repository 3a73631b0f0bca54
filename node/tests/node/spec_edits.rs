//! Edits of a spec at a running node: their effect on cached entries, and groups that wait for a Secret.

mod edits;

use groupcache_control::configuration::{configuration, pending};
use groupcache_ring::Version;
use groupcache_settings::Settings;
use serde_json::json;
use tokio::task::JoinSet;

use self::edits::Edit;
use crate::redis_commands::start_with;
use crate::support::{Source, apply, http, http_put};

#[tokio::test]
async fn each_edit_does_to_the_entries_what_the_reference_says() {
    let source = Source::start().await;
    let mut checks = JoinSet::new();
    let mut results = Vec::new();
    for edit in edits::documented("Entries", &source.address.to_string()) {
        if ["Kept", "Dropped", "Rejected"].contains(&edit.effect) {
            checks.spawn(check(edit));
        }
        // Each check has a node of its own.
        if checks.len() == 8 {
            results.extend(checks.join_next().await);
        }
    }
    while let Some(result) = checks.join_next().await {
        results.push(result);
    }
    results.retain(Result::is_err);
    assert!(results.is_empty(), "{results:#?}");
}

async fn check(edit: Edit) {
    let before: Settings = serde_json::from_value(edit.before).unwrap();
    let after: Settings = serde_json::from_value(edit.after).unwrap();
    if before == after {
        // The field does not reach the nodes.
        return assert_eq!(edit.effect, "Kept", "{}", edit.field);
    }
    let mut cluster = start_with(1, &configuration(&before).unwrap().settings).await;
    let stored = http_put(cluster.nodes[0].data, "/v1/groups/users/keys/k", "", b"the value").await;
    assert!(stored.starts_with("HTTP/1.1 20"), "{}: {stored}", edit.field);
    let read = async |data, group: &str| {
        http(data, "GET", &format!("/v1/groups/{group}/keys/k"), "cache-control: only-if-cached\r\n").await
    };
    assert!(read(cluster.nodes[0].data, "users").await.ends_with("the value"), "{}", edit.field);

    cluster.configuration = configuration(&after).unwrap();
    let node = &cluster.nodes[0];
    let version = Version::new(1, 2);
    let response = apply(node, cluster.snapshot(version)).await;
    assert_eq!(node.groups().view().unwrap().version(), version, "{}: {response:?}", edit.field);
    cluster.wait_until_serving().await;

    let answer = read(node.data, &after.groups[0].name).await;
    let effect = if answer.ends_with("the value") { "Kept" } else { "Dropped" };
    // A node still gets a rejected edit if it misses the snapshot between the group's removal and its return.
    let expected = if edit.effect == "Rejected" { "Dropped" } else { edit.effect };
    assert_eq!(effect, expected, "{}: {answer}", edit.field);
}

#[tokio::test]
async fn a_call_to_a_group_that_waits_for_a_secret_is_told_so() {
    let mut cluster = start_with(1, "{}").await;
    let wanted = serde_json::from_value(json!({"groups": [{"name": "orders", "maxBytes": "8Mi"}]})).unwrap();
    cluster.configuration =
        pending::with_groups(cluster.configuration.clone(), &wanted, &Settings::default());
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 2))).await;

    for (group, cause) in [("orders", "is waiting for a Secret"), ("other", "there is no group")] {
        let answer = http(cluster.nodes[0].data, "GET", &format!("/v1/groups/{group}/keys/k"), "").await;
        assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains(cause), "{answer}");
    }
}
