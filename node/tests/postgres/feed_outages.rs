//! Change feeds of a real PostgreSQL server under reader, slot and server failures.

use std::time::Duration;

use groupcache_postgres::feed::Reader;
use groupcache_settings::change_feed::ChangeFeed;
use serde_json::json;
use tokio::time::sleep;

use crate::fed_cluster::{FedCluster, settings, sql};
use crate::feeds::{NAMES, USERS, by_id};
use crate::postgres_server::{Local, Postgres};

const SLOT: &str = "select slot_name from pg_replication_slots where slot_name like 'groupcache%'";

/// Takes the slot away from its reader, and reads it no further than its beginning, like a process that is frozen.
async fn freeze_reader(server: &Postgres) -> Reader {
    let slot = server.run(SLOT);
    let as_postgres = Local::new(server, "postgres");
    let feed = json!({"database": "shop", "publication": "cache", "tables": by_id()});
    let feed: ChangeFeed = serde_json::from_value(feed).unwrap();
    loop {
        server.run("select pg_terminate_backend(active_pid) from pg_replication_slots where active");
        if let Ok(reader) = Reader::resume(&as_postgres, &slot, &feed, None).await {
            return reader;
        }
    }
}

/// Catches: changes that are lost with their reader, and a slot that a frozen reader keeps forever.
#[tokio::test(flavor = "multi_thread")]
async fn another_node_takes_over_when_the_reader_dies_or_freezes() {
    let server = Postgres::start(USERS);
    let mut fed = FedCluster::start(3, &settings(&server, &sql(NAMES), &by_id())).await;
    for key in ["1", "2"] {
        fed.wait_for(key, &format!("name {key}")).await;
    }
    server.run("update users set name = 'new' where id = 3");
    let mut reader = 0;
    while fed.metric(reader, "groupcache_feed_keys_total").await == 0 {
        reader = (reader + 1) % 3;
    }
    fed.cluster.nodes.remove(reader).kill().await;
    server.run("update users set name = 'new' where id = 1");
    fed.wait_for("1", "new").await;

    let frozen = freeze_reader(&server).await;
    server.run("update users set name = 'new' where id = 2");
    fed.wait_for("2", "new").await;
    drop(frozen);
}

/// Catches: entries that stay old forever, because their changes were in a log that the server has dropped.
#[tokio::test(flavor = "multi_thread")]
async fn after_a_lost_slot_all_groups_are_emptied() {
    let server = Postgres::start(USERS);
    let fed = FedCluster::start(1, &settings(&server, &sql(NAMES), &by_id())).await;
    fed.wait_for("1", "name 1").await;
    server.run("alter system set max_slot_wal_keep_size = '1MB'");
    server.run("select pg_reload_conf()");
    let frozen = freeze_reader(&server).await;
    server.run("update users set name = 'new' where id = 1");
    while server.run("select wal_status from pg_replication_slots") != "lost" {
        server.run(
            "create table if not exists other (n int); insert into other values (1); select pg_switch_wal()",
        );
        server.run("checkpoint");
    }
    fed.wait_for("1", "new").await;
    drop(frozen);

    // The server cannot send a change from before the publication was made.
    server.run("drop publication cache; update users set name = 'newest' where id = 1");
    server.run("create publication cache for table users");
    fed.wait_for("1", "newest").await;
}

/// Catches: a log that grows because nothing changes in the tables of the feed, and a server that cannot stop because a
/// change cannot be removed.
#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_kept_for_changes_that_are_not_removed_and_for_no_others() {
    let mut server = Postgres::start(USERS);
    let mut fed = FedCluster::start(3, &settings(&server, &sql(NAMES), &by_id())).await;
    server.run("create table other (n int); insert into other select * from generate_series(1, 10000)");
    server.run("select pg_switch_wal()");
    let is_read = "select confirmed_flush_lsn >= pg_current_wal_flush_lsn() from pg_replication_slots";
    while server.run(is_read) != "t" {
        sleep(Duration::from_millis(50)).await;
    }

    // One node of three cannot remove anything.
    fed.cluster.nodes.remove(2).kill().await;
    fed.cluster.nodes.remove(1).kill().await;
    server.run("update users set name = 'new' where id = 1");
    let end = server.run("select pg_current_wal_lsn()");
    while server.run("select count(*) from pg_stat_replication") != "1" {
        sleep(Duration::from_millis(50)).await;
    }
    server.process.restart().unwrap();
    assert_eq!(server.run(&format!("select confirmed_flush_lsn < '{end}' from pg_replication_slots")), "t");
}

/// Catches: values that are kept for long although no node learns of their changes.
#[tokio::test(flavor = "multi_thread")]
async fn without_a_publication_values_are_kept_for_seconds_and_the_node_says_what_to_run() {
    let server = Postgres::start(&USERS.replace("create publication cache for table users;", ""));
    let fed = FedCluster::start_unfed(1, &settings(&server, &sql(NAMES), &by_id())).await;
    fed.wait_for("1", "name 1").await;
    server.run("update users set name = 'new' where id = 1");
    fed.wait_for("1", "new").await;
    let wait_for_advice = async |advice: &str| {
        while fed.findings(0).await != [advice] {
            sleep(Duration::from_millis(50)).await;
        }
    };
    wait_for_advice(
        "changes of users are not published: run: create publication cache for table public.users",
    )
    .await;
    server.run("create publication cache for table users");
    fed.wait_for_metric(0, "groupcache_feed_whole", 1).await;

    // This value was loaded while the feed was caught up.
    fed.wait_for("2", "name 2").await;
    server.run("alter publication cache drop table users");
    server.run("update users set name = 'new' where id = 2");
    fed.wait_for("2", "new").await;
    wait_for_advice(
        "changes of users are not published: run: alter publication cache add table public.users",
    )
    .await;
}

/// Catches: slots that nothing reads any more, and that fill the disk of the database.
#[tokio::test(flavor = "multi_thread")]
async fn slots_of_previous_settings_are_dropped() {
    let server = Postgres::start(USERS);
    let mut settings = settings(&server, &sql(NAMES), &by_id());
    let fed = FedCluster::start(1, &settings).await;
    let first = server.run(SLOT);
    let (cluster, _) = first.rsplit_once('_').unwrap();
    // A node that got new settings later than the others has left this one.
    server.run(&format!("select pg_create_logical_replication_slot('{cluster}_former', 'pgoutput')"));
    while server.run(SLOT) != first {
        sleep(Duration::from_millis(50)).await;
    }
    settings["changeFeeds"][0]["tables"][0]["key"] = json!("{id}{id}");
    fed.apply(&settings, 2).await;
    while server.run("select count(*) from pg_replication_slots where active") != "1"
        || server.run(SLOT) == first
    {
        sleep(Duration::from_millis(50)).await;
    }
    settings["changeFeeds"] = json!([]);
    fed.apply(&settings, 3).await;
    while !server.run(SLOT).is_empty() {
        sleep(Duration::from_millis(50)).await;
    }
}
