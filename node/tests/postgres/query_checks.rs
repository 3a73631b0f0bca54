//! What nodes do when they are given a query: they check it, and drop the rows of the previous one.

use std::time::Duration;

use groupcache_proto::inspect::inspect_service_client::InspectServiceClient;
use groupcache_proto::inspect::{LoaderStatus, StatusRequest};
use groupcache_ring::Version;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::fed_cluster::{FedCluster, configuration, settings, sql};
use crate::postgres_server::{Postgres, until};
use crate::support::{apply, channel, client, get, metric, snapshot};

const TABLES: &str = "create table users (id int primary key, name text, plan_id int);
    create table plans (id int primary key, title text);
    insert into users select n, 'Ada', 7 from generate_series(1, 20) n; insert into plans values (7, 'free');
    create publication cache for table users";

const NAMES: &str = "select id as key, name from users where id = any($1)";
const TITLES: &str =
    "select u.id as key, title from users u join plans p on p.id = plan_id where u.id = any($1)";

fn with_query(server: &Postgres, query: &str) -> Value {
    settings(server, &sql(query), &json!([{"name": "users", "groups": ["users"], "key": "{id}"}]))
}

/// Waits until the first node reports the expected state of its loader.
async fn wait_for_loader(fed: &FedCluster, is_expected: impl Fn(&LoaderStatus) -> bool) {
    let mut inspect = InspectServiceClient::new(channel(fed.cluster.nodes[0].data).await);
    let began = Instant::now();
    loop {
        let loader =
            inspect.status(StatusRequest {}).await.unwrap().into_inner().groups.remove(0).loader.unwrap();
        if is_expected(&loader) {
            return;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "{loader:?}");
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_is_checked_before_the_first_get_and_keeps_serving() {
    let server = Postgres::start(&format!("{TABLES}; alter table plans rename to later"));
    let mut settings = with_query(&server, TITLES);
    let fed = FedCluster::start(1, &settings).await;
    let fails = |loader: &LoaderStatus| {
        loader.failure.as_ref().is_some_and(|why| why.contains("\"plans\" does not exist"))
    };
    wait_for_loader(&fed, fails).await;

    server.run("alter table later rename to plans");
    wait_for_loader(&fed, |loader| {
        loader.failure.is_none() && loader.findings.concat().contains("reads public.plans")
    })
    .await;
    assert_eq!(metric(&fed.cluster.nodes[0], "groupcache_query_findings{group=\"users\"}").await, 1);
    client(&fed.cluster.nodes[0]).await.get(get("not a number")).await.unwrap_err();
    wait_for_loader(&fed, |loader| loader.failure.is_none()).await;
    assert_eq!(fed.value(0, "1").await, "free");

    settings["loaders"][0]["sql"]["intended"] = json!({"unfollowedTables": ["plans"]});
    fed.apply(&settings, 2).await;
    wait_for_loader(&fed, |loader| loader.findings.is_empty()).await;
}

/// Waits until a key is cached without an expiry.
async fn wait_for_lasting_hit(fed: &FedCluster, key: &str) {
    until(async || {
        let status = fed.wait_for_hit(key).await;
        if status.contains("ttl") { Err(status) } else { Ok(()) }
    })
    .await;
}

/// Catches: a row that is served for its whole TTL although the nodes know that no feed would remove it.
#[tokio::test(flavor = "multi_thread")]
async fn rows_of_a_table_that_no_feed_follows_expire_soon_unless_that_is_intended() {
    let server = Postgres::start(TABLES);
    let unintended = with_query(&server, TITLES);
    let mut intended = unintended.clone();
    intended["loaders"][0]["sql"]["intended"] = json!({"unfollowedTables": ["plans"]});
    let fed = FedCluster::start(1, &intended).await;
    wait_for_lasting_hit(&fed, "1").await;
    server.run("update plans set title = 'paid'");
    assert_eq!(fed.value(0, "1").await, "free");

    fed.apply(&unintended, 2).await;
    let finding = "so values are cached for at most 5 s: list it with the group in changeFeeds";
    wait_for_loader(&fed, |loader| loader.findings.concat().contains(finding)).await;
    assert_eq!(fed.value(0, "1").await, "paid", "the entry from before the finding is gone");
    fed.wait_for_hit("1").await;
    server.run("update plans set title = 'closed'");
    fed.wait_for("1", "closed").await;

    fed.apply(&intended, 3).await;
    wait_for_lasting_hit(&fed, "2").await;
}

/// Catches: rows of the old shape in the caches of owners, and in copies that a node fetched before their owner had the
/// new query.
#[tokio::test(flavor = "multi_thread")]
async fn rows_of_the_previous_query_are_dropped_without_a_feed() {
    let server = Postgres::start(TABLES);
    let [before, after] = [NAMES, TITLES].map(|query| {
        let mut settings = with_query(&server, query);
        settings["changeFeeds"] = json!([]);
        settings
    });
    let fed = FedCluster::start_unfed(2, &before).await;
    let keys: Vec<String> = (1..=20).map(|key| key.to_string()).collect();
    for key in &keys {
        fed.wait_for(key, "Ada").await;
    }
    for node in &fed.cluster.nodes {
        let changed = snapshot(Version::new(1, 2), fed.cluster.members(), configuration(&after));
        assert_eq!(apply(node, changed).await.faults, Vec::<String>::new());
        for key in keys.iter().cycle().take(200) {
            fed.value(0, key).await;
        }
    }
    for key in &keys {
        fed.wait_for(key, "free").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pools_that_together_can_exhaust_the_database_are_reported() {
    let server = Postgres::start(TABLES);
    let mut settings = with_query(&server, NAMES);
    settings["changeFeeds"] = json!([]);
    settings["databases"][0]["maxConnections"] = json!(45);
    let fed = FedCluster::start_unfed(2, &settings).await;
    let finding = "may open 90 connections, and the database has 97";
    wait_for_loader(&fed, |loader| loader.findings.concat().contains(finding)).await;
}
