//! Loads through PgBouncer which may give each transaction to another backend, and without it.

use std::time::Duration;

use futures::future::join_all;
use groupcache_launcher::ports::free_port;
use groupcache_postgres::database::Database;
use groupcache_postgres::inspection::Expectations;
use groupcache_postgres::query::Query;
use groupcache_postgres::row_result::RowResult;
use groupcache_postgres_server::client::USER;
use groupcache_postgres_server::pooler::{Mode, Pooler};

use crate::support::{LIMIT, Postgres, load, server_at, value};

/// The driver has to look up types such as these.
const TABLES: &str = "create type state as enum ('new'); create domain number as int;
    create table users (id number primary key, v text, s state default 'new');
    create table orders (like users including all);
    insert into users select n, 'users ' || n from generate_series(1, 1000) n;
    insert into orders select n, 'orders ' || n from generate_series(1, 1000) n;";

fn start(backends: usize) -> (Postgres, Pooler) {
    let server = Postgres::start(TABLES);
    let pooler = Pooler::start(&server.process.client, free_port(), backends).unwrap();
    (server, pooler)
}

/// Catches: prepared statements, whose names collide in a shared backend, and settings that stay there.
#[tokio::test(flavor = "multi_thread")]
async fn two_queries_get_their_own_rows_and_leave_nothing_in_the_backends() {
    let (_server, pooler) = start(2);
    let callers = (0..12).map(async |caller| {
        let database = Database::new(server_at(pooler.client.address, USER, 1));
        let table = ["users", "orders"][caller % 2];
        let query = Query::new(&format!("select id as key, v, s from {table} where id = any($1)"), LIMIT);
        for number in 1..=40 {
            let key = number.to_string();
            let row = format!(r#"{{"v":"{table} {number}","s":"new"}}"#);
            assert_eq!(load(&database, &query, &[&key]).await, value(&row));
            if number % 10 == 0 {
                let mixed = load(&database, &query, &["x", &key, "0", "y"]).await.unwrap();
                assert_eq!(mixed[1..3], [RowResult::Json(row.into()), RowResult::NoRow]);
                assert!(matches!(mixed[..], [RowResult::Rejected(_), .., RowResult::Rejected(_)]));
            }
        }
    });
    join_all(callers).await;
    let left = "select current_setting('statement_timeout'), current_setting('lock_timeout'), count(*) \
        from pg_prepared_statements";
    for _ in 0..2 {
        assert_eq!(pooler.client.run(left).unwrap(), "0|0|0");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_load_is_cancelled_through_the_pooler() {
    let (server, pooler) = start(1);
    let database = Database::new(server_at(pooler.client.address, USER, 1));
    let slow = "select id as key, pg_sleep(3000)::text from users where id = any($1)";
    let slow = Query::new(slow, Duration::from_secs(3600));
    let sleeping = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'";
    tokio::select! {
        result = load(&database, &slow, &["1"]) => panic!("{result:?}"),
        () = server.wait_for(sleeping, "1") => {}
    }
    server.wait_for(sleeping, "0").await;
    let quick = Query::new("select id as key, v from users where id = any($1)", LIMIT);
    assert_eq!(load(&database, &quick, &["1"]).await, value("users 1"));
}

/// Catches also: a prepared statement that keeps the key's former type, or the former columns.
#[tokio::test(flavor = "multi_thread")]
async fn without_a_pooler_a_query_is_prepared_once_and_follows_migrations() {
    let server = Postgres::start("create table users (key int, v text); insert into users values (1, 'a')");
    let database = Database::new(server.server(1));
    let users = Query::new("select * from users where key = any($1)", LIMIT);
    for _ in 0..3 {
        assert_eq!(load(&database, &users, &["1"]).await, value("a"));
    }
    let uses =
        "select 1 as key, max(generic_plans + custom_plans) from pg_prepared_statements where 1 = any($1)";
    assert_eq!(load(&database, &Query::new(uses, LIMIT), &["1"]).await, value("3"));
    for (migration, key, expected) in [
        ("alter key type bigint using 3000000000", "3000000000", "a"),
        ("alter key type text using 'x'", "x", "a"),
        ("alter key type text using '1'", "1", "a"),
        ("add w int", "1", r#"{"v":"a","w":null}"#),
    ] {
        server.run(&format!("alter table users {migration}"));
        assert_eq!(load(&database, &users, &[key]).await, value(expected), "{migration}");
    }
}

/// With a single backend in session mode, the second connection of the test for the mode has to wait.
#[tokio::test(flavor = "multi_thread")]
async fn pools_that_can_exhaust_a_pooler_are_reported_only_in_session_mode() {
    let server = Postgres::start(TABLES);
    let query = "select id as key, v from users where id = any($1)";
    for (mode, is_reported) in [(Mode::Session, true), (Mode::Transaction, false)] {
        for backends in [1, 2, 20] {
            let pooler = Pooler::start_in(mode, &server.process.client, free_port(), backends).unwrap();
            let database = Database::new(server_at(pooler.client.address, USER, 10));
            database.share_with(3);
            let findings = database.inspect(query, &Expectations::default()).await.unwrap().findings.concat();
            assert_eq!(findings.contains("session mode"), is_reported, "{mode:?}, {backends}: {findings}");
        }
    }
}
