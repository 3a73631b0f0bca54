//! The warning about a change feed whose templates fit none of a group's keys.

use groupcache_proto::inspect::StatusRequest;
use groupcache_proto::inspect::inspect_service_client::InspectServiceClient;
use serde_json::json;

use crate::fed_cluster::{FedCluster, settings, sql};
use crate::postgres_server::{Postgres, until};
use crate::support::{channel, http};

/// The dropped column and the text come first, so that another column's type would let any key fit.
const SCHEMA: &str = "create table users (old text, name text, id int primary key);
    alter table users drop column old;
    insert into users values ('Ada', 42);
    create table countries (id int primary key);
    create publication cache for table users, countries;";

/// Each group loads the same keys.
const QUERY: &str = "select asked as key, name, null::text as tags from unnest($1::text[]) asked, users \
    where asked in (id::text, 'shop.find_user(' || id || ')')";

const FUNCTION_KEY: &str = "shop.find_user(42)";

/// The findings about templates in the status of the first node, once its feed is caught up.
async fn warnings(fed: &FedCluster) -> Vec<String> {
    let inspect = InspectServiceClient::new(channel(fed.cluster.nodes[0].data).await);
    until(async || {
        let groups = inspect.clone().status(StatusRequest {}).await.unwrap().into_inner().groups;
        let feeds: Vec<_> = groups.into_iter().flat_map(|group| group.feeds).collect();
        if !feeds.iter().all(|feed| feed.whole) {
            return Err(format!("{feeds:?}"));
        }
        let findings = feeds.into_iter().flat_map(|feed| feed.findings);
        Ok(findings.filter(|finding| finding.contains(" fits ")).collect::<Vec<String>>())
    })
    .await
}

/// Catches: values that stay stale while `check` passes, false alarms, and keys in a status.
#[tokio::test(flavor = "multi_thread")]
async fn only_a_group_whose_keys_fit_none_of_its_templates_gets_a_warning() {
    let server = Postgres::start(SCHEMA);
    let tables = json!([
        {"name": "users", "groups": ["users", "spelled", "tagged", "not-found", "unused"], "key": "{id}"},
        {"name": "users", "groups": ["spelled"], "key": "shop.find_user({id})"},
        {"name": "countries", "groups": ["tagged"], "tag": "country:{id}"},
        {"name": "countries", "groups": ["users", "flushed"]},
    ]);
    let mut loader = sql(QUERY);
    loader["sql"]["tagColumn"] = json!("tags");
    loader["sql"]["intended"] = json!({"unfollowedTables": ["users"]});
    let mut settings = settings(&server, &loader, &tables);
    let groups = ["users", "spelled", "tagged", "flushed", "not-found", "unused"];
    settings["groups"] =
        json!(groups.map(|name| json!({"name": name, "maxBytes": "4Mi", "negativeTtlSeconds": 3600})));
    let fed = FedCluster::start(1, &settings).await;

    for group in ["users", "spelled", "tagged", "flushed"] {
        assert_eq!(fed.value_in(0, group, FUNCTION_KEY).await.unwrap(), "Ada");
    }
    assert_eq!(fed.value_in(0, "not-found", "favicon.ico").await.unwrap(), "");
    let found = warnings(&fed).await;
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].contains("group users fits {id},") && !found[0].contains("find_user"), "{found:?}");

    let response = http(fed.cluster.nodes[0].data, "DELETE", "/v1/groups/users/all-keys", "").await;
    assert!(response.starts_with("HTTP/1.1 204"), "{response}");
    assert_eq!(warnings(&fed).await, Vec::<String>::new(), "the group is empty");

    assert_eq!(fed.value(0, FUNCTION_KEY).await, "Ada");
    assert_eq!(warnings(&fed).await, found);
    assert_eq!(fed.value(0, "42").await, "Ada");
    assert_eq!(warnings(&fed).await, Vec::<String>::new(), "one key fits");
}
