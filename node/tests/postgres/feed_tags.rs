//! A query's tag column, and a change feed that removes tags.

use serde_json::json;

use crate::fed_cluster::{FedCluster, settings, sql};
use crate::postgres_server::Postgres;

const SCHEMA: &str = "create table countries (id int primary key, name text);
    create table users (id int primary key, country int);
    insert into countries values (1, 'Peru'), (2, 'Chad');
    insert into users values (1, 1), (2, 1), (3, 2), (4, 3);
    create publication cache for table users, countries;";

/// Catches: a flush instead of a removal by tag, tags that become part of the value, and a cached "no such key" that
/// outlasts the insert of the row that its join lacked.
#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_a_joined_row_removes_only_the_entries_with_its_tag() {
    let server = Postgres::start(SCHEMA);
    let tables = json!([
        {"name": "users", "groups": ["users"], "key": "{id}"},
        {"name": "countries", "groups": ["users"], "tag": "country:{id}"},
    ]);
    let query = |tags: &str| {
        let mut loader = sql(&format!(
            "select u.id as key, c.name, {tags} as tags from users u join countries c on c.id = u.country \
             where u.id = any($1)"
        ));
        loader["sql"]["tagColumn"] = json!("tags");
        settings(&server, &loader, &tables)
    };
    let fed = FedCluster::start(1, &query("'country:' || c.id")).await;
    for (key, value) in [("1", "Peru"), ("2", "Peru"), ("3", "Chad"), ("4", "")] {
        fed.wait_for(key, value).await;
    }
    let flushes = fed.metric(0, "groupcache_feed_flushes_total").await;
    server.run("update countries set name = 'Perú' where id = 1; insert into countries values (3, 'Fiji')");
    for (key, value) in [("1", "Perú"), ("2", "Perú"), ("4", "Fiji")] {
        fed.wait_for(key, value).await;
    }
    assert_eq!(fed.metric(0, "groupcache_feed_flushes_total").await, flushes);
    let findings = fed.findings(0).await;
    assert!(findings.iter().all(|advice| advice.contains("max_slot_wal_keep_size")), "{findings:?}");

    fed.apply(&query("array['all', null, 'country:' || c.id]"), 2).await;
    fed.wait_for("3", "Chad").await;
    server.run("update countries set name = 'Tchad' where id = 2");
    fed.wait_for("3", "Tchad").await;
}
