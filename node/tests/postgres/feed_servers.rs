//! Change feeds whose server is locked, short of slots, restarted or replaced.

use groupcache_postgres::connection::{Connection, Limits};
use serde_json::json;
use std::time::Duration;
use tokio::task::JoinSet;

use crate::fed_cluster::{FedCluster, service, settings, sql};
use crate::feeds::{NAMES, USERS, by_id};
use crate::movable_address::MovableAddress;
use crate::postgres_server::{Local, Postgres, until};
use crate::support::Source;

const FLUSHES: &str = "groupcache_feed_flushes_total";

/// Runs statements in a transaction that stays open until the result is dropped.
async fn leave_open(server: &Postgres, statements: &str) -> JoinSet<()> {
    let connection = Connection::open(&Local::new(server, "postgres")).await.unwrap();
    let block = format!("do $$ begin {statements}; perform pg_sleep(3600); end $$");
    let hour = Duration::from_secs(3600);
    let mut task = JoinSet::new();
    task.spawn(
        async move { drop(connection.query(Limits { statement: hour, lock: hour }, &block, &[]).await) },
    );
    server.wait_for("select count(*) from pg_stat_activity where wait_event = 'PgSleep'", "1").await;
    task
}

/// Catches: a migration that stops the feed of other tables, or behind which connections pile up.
#[tokio::test(flavor = "multi_thread")]
async fn a_locked_table_does_not_stop_the_changes_of_others() {
    let server = Postgres::start(&format!(
        "{USERS} create table archive (id int primary key); alter publication cache add table archive"
    ));
    let tables = json!([by_id()[0], {"name": "archive", "groups": ["users"]}]);
    let fed = FedCluster::start(1, &settings(&server, &sql(NAMES), &tables)).await;
    fed.wait_for("1", "name 1").await;
    let _migration = leave_open(&server, "alter table archive add note text").await;
    // A new reader inspects the tables first.
    server.run("select pg_terminate_backend(active_pid) from pg_replication_slots");
    server.run("update users set name = 'new' where id = 1");
    fed.wait_for("1", "new").await;
    fed.wait_until_caught_up().await;
    assert_eq!(server.run("select count(*) from pg_locks where not granted"), "0");
}

/// Catches: a Flush that waits for an unrelated transaction, and a feed that counts as late because of one.
#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_delays_neither_the_feed_nor_the_flush_for_a_lost_slot() {
    let server = Postgres::start(&format!("{USERS} create table other (n int)"));
    let fed = FedCluster::start(1, &settings(&server, &sql(NAMES), &by_id())).await;
    let _open = leave_open(&server, "insert into other select generate_series(1, 5000)").await;
    let end = server.run("select pg_current_wal_insert_lsn() - 8192");
    server.wait_for(&format!("select confirmed_flush_lsn > '{end}' from pg_replication_slots"), "t").await;
    server
        .wait_for("select confirmed_flush_lsn >= pg_current_wal_flush_lsn() from pg_replication_slots", "t")
        .await;

    fed.wait_until_caught_up().await;
    fed.wait_for("1", "name 1").await;
    let drop_slot = "select pg_terminate_backend(active_pid, 60000) from pg_replication_slots;
        select pg_drop_replication_slot(slot_name) from pg_replication_slots";
    while server.process.client.run(drop_slot).is_err() {}
    server.run("update users set name = 'new' where id = 1");
    fed.wait_for("1", "new").await;
    fed.wait_for_finding("starts once all open write transactions have ended").await;
}

/// Catches: a cache that goes cold with every restart of the database.
#[tokio::test(flavor = "multi_thread")]
async fn a_restart_flushes_nothing() {
    let mut server = Postgres::start(USERS);
    let fed = FedCluster::start(1, &settings(&server, &sql(NAMES), &by_id())).await;
    fed.wait_for("1", "name 1").await;
    let flushes = fed.metric(0, FLUSHES).await;
    server.process.restart().unwrap();
    server.run("update users set name = 'new' where id = 1");
    fed.wait_for("1", "new").await;
    fed.wait_until_caught_up().await;
    assert_eq!(fed.metric(0, FLUSHES).await, flushes);
}

/// Catches: a row that was visible, but never reached the disk or the feed.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_a_crash_loses_leaves_the_cache() {
    let mut server = Postgres::start(USERS);
    server.run("alter system set wal_writer_delay = '10s'");
    server.run("select pg_reload_conf()");
    let fed = FedCluster::start(1, &settings(&server, &sql(NAMES), &by_id())).await;
    for id in 5001..5010 {
        fed.wait_until_caught_up().await;
        server.run("checkpoint");
        server.run(&format!("set synchronous_commit = off; insert into users values ({id}, 'lost')"));
        fed.wait_for(&id.to_string(), "lost").await;
        server.process.crash();
        server.process.launch().unwrap();
        if server.run(&format!("select id from users where id = {id}")).is_empty() {
            return fed.wait_for(&id.to_string(), "").await;
        }
    }
    panic!("no crash has lost its commit");
}

/// Catches: a feed that stays with the former primary, which still runs, while no load reveals the new one.
#[tokio::test(flavor = "multi_thread")]
async fn the_feed_follows_its_address_to_a_promoted_standby() {
    let old = Postgres::start(USERS);
    let source = Source::start().await;
    let address = MovableAddress::to(old.process.client.address).await;
    let mut settings = settings(&old, &service(&source), &by_id());
    settings["databases"][0]["address"] = json!(address.address);
    let fed = FedCluster::start(2, &settings).await;
    fed.wait_for("1", "1").await;
    let new = old.standby();
    new.run("select pg_promote()");
    address.move_to(new.process.client.address);
    source.put("1", "moved");
    fed.wait_for("1", "moved").await;
    old.wait_for("select count(*) from pg_stat_activity where application_name = 'groupcache-node'", "0")
        .await;
    fed.wait_until_caught_up().await;
}

/// Catches: a feed that looks healthy although loads read from a server whose changes it does not get.
#[tokio::test(flavor = "multi_thread")]
async fn loads_that_reach_another_server_than_the_feed_are_a_fault() {
    let primary = Postgres::start(USERS);
    let other = primary.standby();
    let mut settings = settings(&other, &sql(NAMES), &by_id());
    settings["databases"][0]["feedAddress"] = json!(primary.process.client.address);
    let fed = FedCluster::start_unfed(1, &settings).await;
    fed.wait_for_finding("loads reach a standby").await;
    settings["groups"][0]["sourceLagSeconds"] = json!(1);
    fed.apply(&settings, 2).await;
    fed.wait_until_caught_up().await;

    fed.wait_for("1", "name 1").await;
    other.run("select pg_promote()");
    other.run("update users set name = 'new' where id = 1");
    fed.wait_for_finding("loads reach another server than the feed").await;
    fed.wait_for("1", "new").await;
}

/// Catches: an old row that is loaded after its invalidation and stays, also before the lag is reported.
#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_lags_too_much_is_reported_and_its_rows_expire() {
    let primary = Postgres::start(USERS);
    let standby = primary.standby();
    let mut settings = settings(&primary, &sql(NAMES), &by_id());
    let mut replica = standby.database();
    replica.name = "replica".to_owned();
    settings["databases"].as_array_mut().unwrap().push(json!(replica));
    settings["loaders"][0]["sql"]["database"] = json!("replica");
    let fed = FedCluster::start_unfed(1, &settings).await;
    fed.wait_for_finding("set sourceLagSeconds").await;
    settings["groups"][0]["sourceLagSeconds"] = json!(1);
    fed.apply(&settings, 2).await;
    fed.wait_until_caught_up().await;
    until(async || {
        let status = fed.wait_for_hit("2").await;
        if status.contains("ttl") { Err(format!("a standby that keeps up: {status}")) } else { Ok(()) }
    })
    .await;
    let flushes = fed.metric(0, FLUSHES).await;

    standby.run("select pg_wal_replay_pause()");
    standby.wait_for("select pg_get_wal_replay_pause_state()", "paused").await;
    primary.run("update users set name = 'new' where id = 1");
    fed.wait_for_metric(0, "groupcache_feed_keys_total", 1).await;
    assert!(fed.wait_for_hit("1").await.contains("ttl"));
    fed.wait_for_finding("the standby lags more").await;
    standby.run("select pg_wal_replay_resume()");
    fed.wait_for("1", "new").await;
    fed.wait_until_caught_up().await;
    assert_eq!(fed.metric(0, FLUSHES).await, flushes);
}

/// Catches: a group that goes cold once for each node.
#[tokio::test(flavor = "multi_thread")]
async fn one_node_flushes_for_a_migration() {
    let server = Postgres::start(USERS);
    let fed = FedCluster::start(3, &settings(&server, &sql(NAMES), &by_id())).await;
    let flushes =
        async || fed.metric(0, FLUSHES).await + fed.metric(1, FLUSHES).await + fed.metric(2, FLUSHES).await;
    let has_marks = "select count(*) > 0 from pg_locks where locktype = 'advisory'";
    let mut name = "name 1".to_owned();
    // On a busy host the reader can be late, and then the others are right to flush.
    until(async || {
        fed.wait_for("1", &name).await;
        let before = flushes().await;
        server.run("alter table users alter name type text using name || '!'");
        name.push('!');
        server.wait_for(has_marks, "t").await;
        fed.wait_for("1", &name).await;
        server.wait_for(has_marks, "f").await;
        let count = flushes().await - before;
        if count == 1 { Ok(()) } else { Err(format!("{count} flushes")) }
    })
    .await;
}
