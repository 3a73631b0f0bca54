//! Commits in a real PostgreSQL server invalidate their keys on every node.

use std::sync::Arc;

use groupcache_postgres::feed::observer::Observer;
use serde_json::json;

use crate::fed_cluster::{FedCluster, service, settings, sql};
use crate::movable_address::MovableAddress;
use crate::postgres_server::{Local, Postgres};
use crate::support::Source;

pub(crate) const USERS: &str = "create table users (id int primary key, name text);
    insert into users select n, 'name ' || n from generate_series(1, 1000) n;
    create publication cache for table users;";

pub(crate) const NAMES: &str = "select id as key, name from users where id = any($1)";

const SENDER: &str = "select pid from pg_stat_replication";

/// The table of [`USERS`], whose rows are the values of the group.
pub(crate) fn by_id() -> serde_json::Value {
    json!([{"name": "users", "groups": ["users"], "key": "{id}"}])
}

/// Catches: a node that keeps the old value, "no such key" or a deleted row; and columns that are not found any more
/// after the table was changed.
#[tokio::test(flavor = "multi_thread")]
async fn what_commits_is_gone_from_every_node() {
    let server = Postgres::start(USERS);
    let fed = FedCluster::start(3, &settings(&server, &sql(NAMES), &by_id())).await;
    for (key, value) in [("1", "name 1"), ("2", "name 2"), ("3", "name 3"), ("4", "name 4"), ("2001", "")] {
        fed.wait_for(key, value).await;
    }
    server.run("update users set name = 'new' where id = 1");
    fed.wait_for("1", "new").await;
    server.run("delete from users where id = 2; insert into users values (2001, 'added')");
    fed.wait_for("2", "").await;
    fed.wait_for("2001", "added").await;
    // The old key and the new one.
    server.run("update users set id = 2 where id = 3");
    fed.wait_for("2", "name 3").await;
    fed.wait_for("3", "").await;
    assert_eq!(fed.value(0, "4").await, "name 4");

    for change in
        ["add city text default 'London'", "drop city", "rename name to title", "rename title to name"]
    {
        server.run(&format!("alter table users {change}"));
    }
    server.run(
        "update users set name = 'newest' where id = 1; truncate users; insert into users values (1, 'last')",
    );
    fed.wait_for("1", "last").await;
    fed.wait_for("4", "").await;
}

/// Catches: a Remove that is sent before queries see the commit, so that a Get loads the old row and keeps it.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_waits_for_a_standby_is_removed_once_queries_see_it() {
    let server = Arc::new(Postgres::start(USERS));
    let fed = FedCluster::start(2, &settings(&server, &sql(NAMES), &by_id())).await;
    fed.wait_for("1", "name 1").await;
    server.run("alter system set synchronous_standby_names = 'absent'");
    server.run("select pg_reload_conf()");
    // The server applies the setting some time later, and the first update may still be quick.
    let writer = Arc::clone(&server);
    let writer = tokio::task::spawn_blocking(move || {
        while writer.run("show synchronous_standby_names") == "absent" {
            writer.run("update users set name = name || '+' where id = 1");
        }
    });
    while server.run("select count(*) from pg_stat_activity where wait_event = 'SyncRep'") != "1" {}
    while server.run("select sent_lsn >= pg_current_wal_flush_lsn() from pg_stat_replication") != "t" {}
    let old = server.run("select name from users where id = 1");
    for _ in 0..50 {
        fed.wait_for("1", &old).await;
    }
    server.run("alter system reset synchronous_standby_names");
    server.run("select pg_reload_conf()");
    writer.await.unwrap();
    let new = server.run("select name from users where id = 1");
    assert_ne!(new, old);
    fed.wait_for("1", &new).await;
}

/// Catches: an old value that is kept, because its load ended after the Remove, or because the source lags behind the
/// database.
#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_answers_late_or_lags_leaves_no_old_value() {
    let server =
        Postgres::start("create table users (id text primary key); create publication cache for table users");
    let source = Source::start().await;
    let mut settings = settings(&server, &service(&source), &by_id());
    let fed = FedCluster::start(1, &settings).await;
    source.put("slow", "old");
    let early = async {
        source.wait_for_slow_loads(1).await;
        server.run("insert into users values ('slow')");
        fed.wait_for_metric(0, "groupcache_feed_keys_total", 1).await;
        source.release_slow_loads(2);
    };
    let (answer, ()) = tokio::join!(fed.value(0, "slow"), early);
    source.put("slow", "new");
    assert_eq!((answer.as_str(), fed.value(0, "slow").await.as_str()), ("old", "new"));

    source.put("a", "old");
    fed.wait_for("a", "old").await;
    settings["groups"][0]["sourceLagSeconds"] = json!(300);
    fed.apply(&settings, 2).await;
    server.run("insert into users values ('a')");
    fed.wait_for_metric(0, "groupcache_feed_keys_total", 2).await;
    assert_eq!(fed.value(0, "a").await, "old", "the source still has it");
    source.put("a", "new");
    assert_eq!(fed.value(0, "a").await, "new");
}

/// Catches: the key of a row in another spelling than that of the query, or without its old columns.
#[tokio::test(flavor = "multi_thread")]
async fn keys_have_the_spelling_of_queries_and_joined_tables_count() {
    let server = Postgres::start(
        "create table users (paid bool, code char(4), host inet, name text, primary key (paid, code, host));
         insert into users values (true, 'ab', '10.0.0.1', 'Ada');
         create table orders (id int primary key, code text, item text); insert into orders values (1, 'true/ab/10.0.0.1/32', 'tea');
         create table shops (name text); insert into shops values ('corner');
         create publication cache for table users, orders, shops;
         alter table shops replica identity full;",
    );
    let query = "select k as key, name || ' ' || (select coalesce(string_agg(item, ','), '-') from orders o where o.code = k)
        || ' ' || (select max(s.name) from shops s)
        from users u, lateral (select paid::text || '/' || u.code::text || '/' || host::text as k) k where k = any($1)";
    let tables = json!([
        {"name": "users", "groups": ["users"], "key": "{paid}/{code}/{host}"},
        {"name": "public.orders", "groups": ["users"], "key": "{code}"},
        {"name": "shops", "groups": ["users"]},
    ]);
    let fed = FedCluster::start(2, &settings(&server, &sql(query), &tables)).await;
    let key = "true/ab/10.0.0.1/32";
    for (change, expected) in [
        ("select 1", "Ada tea corner"),
        ("update users set name = 'Eve'", "Eve tea corner"),
        ("insert into orders values (2, 'true/ab/10.0.0.1/32', 'jam')", "Eve tea,jam corner"),
        // Old rows of this table have no code.
        ("update orders set code = 'other' where id = 1", "Eve jam corner"),
        ("delete from orders", "Eve - corner"),
        ("update shops set name = 'market'", "Eve - market"),
    ] {
        server.run(change);
        fed.wait_for(key, expected).await;
    }
}

/// Catches: a transaction that takes memory for each of its rows, and one that was rolled back after it was sent.
#[tokio::test(flavor = "multi_thread")]
async fn a_large_transaction_empties_its_groups_and_one_that_is_rolled_back_none() {
    let server = Postgres::start(&format!("{USERS} create table other (n int);"));
    let fed = FedCluster::start(1, &settings(&server, &sql(NAMES), &by_id())).await;
    let flushes = "groupcache_feed_flushes_total";
    let before = fed.metric(0, flushes).await;
    fed.wait_for("1", "name 1").await;
    server.run("begin; insert into users select n, '' from generate_series(2001, 130000) n; rollback");
    server.run("insert into other select * from generate_series(1, 100000)");
    server.run("update users set name = 'new' where id <= 900");
    fed.wait_for("1", "new").await;
    assert_eq!(fed.metric(0, flushes).await, before);
    server.run("insert into users select n, '' from generate_series(2001, 130000) n; update users set name = 'newest' where id = 1");
    fed.wait_for("1", "newest").await;
    // The value can be seen before the Flush is counted.
    fed.wait_for_metric(0, flushes, before + 1).await;
    assert_eq!(fed.metric(0, flushes).await, before + 1);
}

/// Catches: rows that stay old for as long as the server needs to send a large transaction.
#[tokio::test(flavor = "multi_thread")]
async fn the_groups_of_a_large_transaction_are_emptied_before_its_commit_has_arrived() {
    let server = Arc::new(Postgres::start(&format!("{USERS} create table go (id int);")));
    let address = MovableAddress::to(server.process.client.address).await;
    let mut settings = settings(&server, &sql(NAMES), &by_id());
    settings["databases"][0]["address"] = json!(address.address);
    let fed = FedCluster::start(1, &settings).await;
    fed.wait_for("1", "name 1").await;
    let writer = Arc::clone(&server);
    let sender = server.run(SENDER);
    let writer = tokio::task::spawn_blocking(move || {
        writer.run(
            "begin; update users set name = 'new' where id = 1;
             insert into users select n, '' from generate_series(2001, 130000) n; select pg_advisory_xact_lock(1);
             do $$ begin while not exists (select from go) loop perform pg_sleep(0.01); end loop; end $$; commit",
        )
    });
    let has_the_rows =
        "select count(*) from pg_stat_replication where write_lsn > pg_current_wal_insert_lsn() - 100000
        and exists (select from pg_locks where locktype = 'advisory')";
    server.wait_for(has_the_rows, "1").await;
    // A reader that reconnects does not get the rows of a running transaction again. Then it must get the commit.
    if server.run(SENDER) == sender {
        address.hold_replication();
    }
    server.run("insert into go values (1)");
    writer.await.unwrap();
    fed.wait_for("1", "new").await;
    server.run("update users set name = 'newer' where id = 1");
    fed.wait_for("1", "newer").await;

    let observer = Observer::open(&Local::new(&server, "postgres")).await.unwrap();
    for (end, has_committed) in [("commit", true), ("rollback", false)] {
        let number = server.run(&format!("begin; select pg_current_xact_id(); {end}")).parse().unwrap();
        assert_eq!(observer.has_committed(number).await.unwrap(), has_committed);
    }
}
