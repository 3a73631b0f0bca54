//! The reader of a change feed: which rows it maps to keys, and what it tells the server.

use std::sync::Arc;
use std::time::Duration;

use groupcache_postgres::feed::changes::{Changes, Outdated};
use groupcache_postgres::feed::sources::Sources;
use groupcache_postgres::feed::{NewSlot, Reader};
use groupcache_settings::change_feed::ChangeFeed;
use tokio::time::timeout;

use crate::feed_support::{feed, inspect, observer, start};
use crate::support::{LIMIT, Postgres};

const SLOT: &str = "groupcache_own_1";

async fn reader(server: &Postgres, feed: &ChangeFeed) -> Reader {
    NewSlot::create(&*server.server(1), SLOT).await.unwrap().start(feed, true, None).await.unwrap()
}

async fn update_sources(server: &Postgres, feed: &ChangeFeed, reader: &mut Reader) -> Arc<Sources> {
    let sources = Arc::new(inspect(server, feed).await.sources);
    reader.set_sources(Arc::clone(&sources));
    sources
}

/// What the next transaction invalidates, as `group:key`, or `group:*` for a flush.
async fn outdated(reader: &mut Reader, sources: &Arc<Sources>) -> String {
    let mut changes = Changes::default();
    let mut found = Vec::new();
    timeout(LIMIT, reader.next(true)).await.unwrap().unwrap().add_to(&mut changes, sources);
    for (group, outdated) in changes.into_groups() {
        match outdated {
            Outdated::All => found.push(format!("{group}:*")),
            Outdated::Named(keys) => {
                found.extend(keys.iter().map(|key| format!("{group}:{}", key.bytes().escape_ascii())));
            }
        }
    }
    found.sort();
    found.join(" ")
}

/// Catches: rows of partitions and children that are ignored, and an old key that a partition does not send although
/// the replica identity of its parent promises it.
#[tokio::test]
async fn rows_of_partitions_and_children_invalidate_their_tables() {
    for via_root in [false, true] {
        let server = start(&format!(
            "create table orders (id int primary key, user_id int) partition by list (id);
             create table first partition of orders for values in (1); alter table orders replica identity full;
             create table items (id int primary key); create table child (n int, primary key (id)) inherits (items);
             create publication cache for table orders, items with (publish_via_partition_root = {via_root})"
        ));
        let feed = feed("cache", &[("orders", "{user_id}"), ("items", "{id}")]);
        let mut reader = reader(&server, &feed).await;
        for (change, expected) in [
            ("insert into child values (5, 6); insert into orders values (1, 7)", "items:5 orders:7"),
            ("update items set id = 6; update orders set user_id = 8", "items:5 items:6 orders:*"),
            ("alter table first replica identity full; update orders set user_id = 9", "orders:8 orders:9"),
        ] {
            server.run(change);
            let sources = update_sources(&server, &feed, &mut reader).await;
            assert_eq!(outdated(&mut reader, &sources).await, expected, "{via_root}: {change}");
        }
        // The reader does not know this partition yet.
        server.run(
            "create table second partition of orders for values in (2); insert into orders values (2, 3)",
        );
        let sources = Arc::new(inspect(&server, &feed).await.sources);
        assert_eq!(outdated(&mut reader, &sources).await, "orders:*", "{via_root}");
        server.run("insert into items values (8)");
        assert_eq!(outdated(&mut reader, &sources).await, "items:8", "it has missed nothing of this one");
    }
}

/// Catches: a commit that is acknowledged because of the reader, although no standby has it.
#[tokio::test(flavor = "multi_thread")]
async fn the_reader_is_never_a_synchronous_standby() {
    let server = Arc::new(start("create table t (id int primary key); create publication cache for table t"));
    let feed = feed("cache", &[("t", "{id}")]);
    let observer = observer(&server).await;
    let mut reader = reader(&server, &feed).await;
    let limit = observer.slot(SLOT).await.unwrap().written;
    let commits = Arc::clone(&server);
    let writer = tokio::task::spawn_blocking(move || {
        commits.run("alter system set synchronous_standby_names = '*'");
        commits.run("select pg_reload_conf()");
        // The server applies the setting some time later.
        let mut id = 0;
        while commits.process.client.run(&format!("insert into t values ({id})")).is_ok() {
            id += 1;
        }
    });
    // The server has processed a report that covers the waiting commit, and the commit still waits.
    let is_reported = "select count(*) from pg_stat_replication, pg_stat_activity waiting
        where waiting.wait_event = 'SyncRep' and write_lsn >= pg_current_wal_flush_lsn() and sync_state = 'async'";
    let reporting = async {
        while server.run(is_reported) != "1" {
            while let Ok(transaction) = timeout(Duration::from_millis(100), reader.next(true)).await {
                reader.confirm(transaction.unwrap().end);
            }
            reader.advance_slot(limit);
        }
    };
    timeout(LIMIT, reporting).await.unwrap();
    let slot = observer.slot(SLOT).await.unwrap();
    assert!(slot.may_be_standby && slot.confirmed <= limit, "{slot:?}");
    assert!(
        inspect(&server, &feed).await.findings.faults[0].contains("makes the reader of the feed a standby")
    );
    server.run("select pg_terminate_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'");
    writer.await.unwrap();
}

/// Catches: a new feed that empties the groups before queries see all earlier changes.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_feed_waits_until_queries_see_what_ran_before() {
    let server = Arc::new(start("create table users (id int); create table go (id int)"));
    let observer = observer(&server).await;
    let writer = Arc::clone(&server);
    let writer = tokio::task::spawn_blocking(move || {
        writer.run(
            "begin; insert into users values (1);
             do $$ begin while not exists (select from go) loop perform pg_sleep(0.01); end loop; end $$; commit",
        )
    });
    server.wait_for("select count(*) > 0 from pg_stat_activity where backend_xid is not null", "t").await;
    let waiting = tokio::spawn(async move { observer.running_ended().await });
    server.run("select pg_sleep(0.1); insert into go values (1)");
    waiting.await.unwrap().unwrap();
    assert_eq!(server.run("select count(*) from users"), "1");
    writer.await.unwrap();
}
