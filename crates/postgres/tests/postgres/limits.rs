//! The limits that protect the database: on the time of statements, on waits for locks, and on connections.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_postgres::connection::{Connection, Limits};
use groupcache_postgres::database::Database;
use groupcache_postgres::error::Error;
use groupcache_postgres::inspection::Expectations;
use groupcache_postgres::query::Query;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::support::{LIMIT, Postgres, load, server_at, value};

const TABLES: &str =
    "create table users as select 1 as id, 'Ada' as name; create table orders as table users";

const BACKENDS: &str = "select count(*) from pg_stat_activity where application_name = 'groupcache-node'";

const HOUR: Duration = Duration::from_secs(3600);

fn names_of(table: &str, timeout: Duration) -> Arc<Query> {
    Arc::new(Query::new(&format!("select id as key, name from {table} where id = any($1)"), timeout))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_ends_a_statement_at_its_limits_and_the_connection_stays_usable() {
    let server = Postgres::start(TABLES);
    let connection = Connection::open(&*server.server(1)).await.unwrap();
    let short = Duration::from_millis(200);
    let slow = connection.query(Limits { statement: short, lock: HOUR }, "select pg_sleep(600)", &[]).await;
    assert!(matches!(&slow, Err(Error::Unavailable(why)) if why.contains("57014")), "{slow:?}");
    let _lock = server.lock("users").await;
    let limits = Limits { statement: HOUR, lock: short };
    assert_eq!(connection.query(limits, "table users", &[]).await.unwrap_err(), Error::Locked);
    assert_eq!(connection.query(limits, "table orders", &[]).await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_statement_is_cancelled() {
    let server = Postgres::start(TABLES);
    let connection = Connection::open(&*server.server(1)).await.unwrap();
    let sleeping = format!("{BACKENDS} and wait_event = 'PgSleep'");
    tokio::select! {
        _ = connection.query(Limits { statement: HOUR, lock: HOUR }, "select pg_sleep(3000)", &[]) => unreachable!(),
        () = server.wait_for(&sleeping, "1") => {}
    }
    drop(connection);
    server.wait_for(BACKENDS, "0").await;
}

/// Catches: a new connection for each load that has timed out, while the earlier backends are still there.
#[tokio::test(flavor = "multi_thread")]
async fn backends_that_cannot_be_cancelled_count_against_the_limit() {
    // PostgreSQL sends two signals per cancel request, and the second can interrupt the handler of the first.
    let server = Postgres::start(&format!(
        "{TABLES}; create function stubborn() returns text language plpgsql as $$ begin loop
           begin loop begin
             while not exists (select from orders where id = 2) loop perform pg_sleep(0.1); end loop;
             return 'done';
           exception when query_canceled then null;
           end; end loop; exception when query_canceled then null;
           end;
         end loop; end $$"
    ));
    let database = Database::new(server.server(2));
    let stubborn = Query::new("select id as key, stubborn() from users where id = any($1)", HOUR);
    let sleeping = format!("{BACKENDS} and wait_event = 'PgSleep'");
    tokio::select! {
        _ = join_all([0, 1].map(|_| load(&database, &stubborn, &["1"]))) => unreachable!(),
        () = server.wait_for(&sleeping, "2") => {}
    }
    let users = names_of("users", HOUR);
    // Longer than the attempts to cancel.
    assert!(timeout(Duration::from_secs(5), load(&database, &users, &["1"])).await.is_err());
    assert_eq!(server.run(BACKENDS), "2");
    server.run("insert into orders values (2)");
    assert_eq!(timeout(LIMIT, load(&database, &users, &["1"])).await.unwrap(), value("Ada"));
}

/// Keeps a table locked while many queries wait for it, and loads from another table meanwhile.
async fn load_beside_a_lock(time: Duration) {
    let server = Postgres::start(TABLES);
    let database = Database::new(server.server(2));
    let lock = server.lock("users").await;
    let mut waiting = JoinSet::new();
    for query in (0..4).map(|_| names_of("users", HOUR)) {
        for _ in 0..16 {
            let database = database.clone();
            let query = Arc::clone(&query);
            waiting.spawn(async move { load(&database, &query, &["1"]).await });
        }
    }
    let orders = names_of("orders", HOUR);
    let impatient = names_of("users", Duration::from_secs(1));
    let began = Instant::now();
    while began.elapsed() < time {
        assert_eq!(timeout(LIMIT, load(&database, &orders, &["1"])).await.unwrap(), value("Ada"));
        assert!(load(&database, &impatient, &["1"]).await.is_err());
        assert!(server.run(BACKENDS).parse::<usize>().unwrap() <= 2);
        sleep(Duration::from_millis(100)).await;
    }
    // On a busy host, the short statement timeout can come first.
    while load(&database, &impatient, &["1"]).await != Err(Error::Locked) {}
    drop(lock);
    assert_eq!(timeout(LIMIT, waiting.join_all()).await.unwrap(), vec![value("Ada"); 64]);
}

#[tokio::test(flavor = "multi_thread")]
async fn loads_of_a_locked_table_wait_without_starving_the_others() {
    load_beside_a_lock(Duration::from_secs(2)).await;
}

/// Catches: a query that stays marked as locked, because its loads time out before it is their turn to try.
#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_is_free_again_is_read_while_another_stays_locked() {
    let server = Postgres::start(TABLES);
    let database = Database::new(server.server(2));
    let orders = names_of("orders", Duration::from_secs(1));
    let lock = server.lock("orders").await;
    while load(&database, &orders, &["1"]).await != Err(Error::Locked) {}
    drop(lock);
    server.run("table orders");
    let _lock = server.lock("users").await;
    let mut waiting = JoinSet::new();
    for _ in 0..16 {
        let database = database.clone();
        waiting.spawn(async move { load(&database, &names_of("users", HOUR), &["1"]).await });
    }
    let free = async { while load(&database, &orders, &["1"]).await != value("Ada") {} };
    timeout(LIMIT, free).await.unwrap();
}

/// Catches: rows of the old shape that are loaded after a migration, and then stay cached.
#[tokio::test(flavor = "multi_thread")]
async fn the_first_load_after_a_migration_has_the_new_columns() {
    let server =
        Postgres::start("create table t as select 1 as key, 'a'::text as v; create domain blob as bytea");
    let database = Database::new(server.server(1));
    let query = Query::new("select * from t where key = any($1)", LIMIT);
    for (migration, expected) in [
        ("select", "a"),
        ("alter table t alter v type blob using 'b'", "b"),
        ("alter table t alter v type json using '[]'", "[]"),
        ("alter table t add \"w\"\"\" int default 2", r#"{"v":[],"w\"":2}"#),
        ("alter table t rename v to u", r#"{"u":[],"w\"":2}"#),
        ("alter table t drop u", "2"),
    ] {
        server.run(migration);
        assert_eq!(load(&database, &query, &["1"]).await, value(expected), "{migration}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pool_tells_its_server_and_can_reconnect() {
    let server = Postgres::start(TABLES);
    let database = Database::new(server.server(1));
    let identity = database.identity().await.unwrap();
    assert_eq!(identity.system.to_string(), server.run("select system_identifier from pg_control_system()"));
    assert_eq!((identity.timeline, identity.in_recovery), (Some(1), false));
    let backend = Query::new("select id as key, pg_backend_pid() from users where id = any($1)", LIMIT);
    let first = load(&database, &backend, &["1"]).await.unwrap();
    assert_eq!(load(&database, &backend, &["1"]).await.unwrap(), first);
    database.reconnect();
    assert_ne!(load(&database, &backend, &["1"]).await.unwrap(), first);
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_table_is_locked_for_ten_minutes() {
        load_beside_a_lock(Duration::from_secs(600)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pools_of_a_cluster_share_half_of_the_servers_connections() {
    let server = Postgres::start(TABLES);
    let database = Database::new(server.server(8));
    let slow = Query::new("select id as key, name from users, pg_sleep(0.05) where id = any($1)", HOUR);
    for (nodes, size) in [(24, "2"), (12, "4"), (60, "1")] {
        database.share_with(nodes);
        for loaded in join_all((0..8).map(|_| load(&database, &slow, &["1"]))).await {
            assert_eq!(loaded, value("Ada"));
        }
        server.wait_for(BACKENDS, size).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_that_the_pools_can_exhaust_is_reported_without_a_new_connection() {
    let server = Postgres::start(&format!("{TABLES}; create role shop login; grant select on users to shop"));
    let database = Database::new(server_at(server.process.client.address, "shop", 1));
    database.share_with(3);
    let query = "select id as key, name from users where id = any($1)";
    for (change, expected) in [
        ("role shop connection limit 4", None),
        ("role shop connection limit 3", Some("may open 3 connections, and their role has 3")),
        ("database postgres connection limit 2", Some("may open 3 connections, and the database has 2")),
    ] {
        server.run(&format!("alter {change}"));
        let findings = database.inspect(query, &Expectations::default()).await.unwrap().findings;
        let found = findings.iter().find(|finding| finding.contains("connections"));
        assert_eq!(found.is_some(), expected.is_some(), "{findings:?}");
        assert!(findings.concat().contains(expected.unwrap_or_default()), "{findings:?}");
    }
}
