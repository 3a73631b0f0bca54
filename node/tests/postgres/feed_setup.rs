//! Diagnostics for a misconfigured PostgreSQL server, and whether their advice fixes it.

use std::sync::Arc;

use futures::future::BoxFuture;
use groupcache_postgres::feed::NewSlot;
use groupcache_postgres::feed::observer::Observer;
use groupcache_postgres::feed::setup::{Findings, check};
use groupcache_postgres::server::{Login, Server, Tls};
use groupcache_postgres::socket::ConnectionLimit;
use groupcache_settings::change_feed::ChangeFeed;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::postgres_server::{PASSWORD, Postgres};

/// A local server, with a login.
#[derive(Debug)]
pub(crate) struct Local {
    address: String,
    user: String,
    limit: ConnectionLimit,
}

impl Local {
    pub(crate) fn new(server: &Postgres, user: &str) -> Self {
        Local {
            address: server.process.client.address.to_string(),
            user: user.to_owned(),
            limit: ConnectionLimit::new(8),
        }
    }
}

impl Server for Local {
    fn dial(&self) -> BoxFuture<'_, Result<TcpStream, String>> {
        Box::pin(async { TcpStream::connect(&self.address).await.map_err(|error| error.to_string()) })
    }

    fn login(&self) -> Result<Login, String> {
        Ok(Login { user: self.user.clone(), password: PASSWORD.into(), database: "postgres".to_owned() })
    }

    fn tls(&self) -> Result<Option<Tls>, String> {
        Ok(None)
    }

    fn limit(&self) -> &ConnectionLimit {
        &self.limit
    }
}

/// What is wrong for a feed with these tables.
async fn findings(server: &Postgres, tables: &Value) -> Findings {
    let feed = json!({"database": "shop", "publication": "cache", "tables": tables});
    let feed: ChangeFeed = serde_json::from_value(feed).unwrap();
    let observer = Observer::open(&Local::new(server, "postgres")).await.unwrap();
    check(&observer, &feed, "groupcache_own").await.unwrap()
}

/// Runs the statements at the end of the advice.
fn follow(server: &Postgres, advice: &str) {
    let statements = advice.rsplit_once("run: ").unwrap_or_else(|| panic!("nothing to type in {advice}")).1;
    for statement in statements.split("; ") {
        server.run(statement.trim_end_matches(", and restart the server"));
    }
}

const TABLES: &str = "create table users (id int primary key, name text);
    create table events (user_id int, kind text);";

/// Both tables, with this key for users.
fn tables(key: &str) -> Value {
    json!([
        {"name": "users", "groups": ["users"], "key": key},
        {"name": "events", "groups": ["users"], "key": "{user_id}"},
    ])
}

/// Catches: advice that does not lead from a new server to a feed, or that stops the application.
#[tokio::test(flavor = "multi_thread")]
async fn the_advice_leads_from_a_new_server_to_a_feed() {
    let mut server = Postgres::start(TABLES);
    server.run("alter system set wal_level = replica");
    server.process.restart().unwrap();
    let found = findings(&server, &tables("{id}")).await;
    assert_eq!(found.faults.len(), 2, "{found:?}");
    assert!(found.faults[0].starts_with("wal_level is replica"), "{found:?}");
    found.faults.iter().for_each(|fault| follow(&server, fault));
    server.process.restart().unwrap();
    let found = findings(&server, &tables("{id}")).await;
    assert!(found.faults.is_empty() && found.advice[0].starts_with("WAL that no node reads"), "{found:?}");
    follow(&server, &found.advice[0]);
    while findings(&server, &tables("{id}")).await != Findings::default() {}
    // Without its first part, the advice about publishing would have stopped the application.
    server.run("insert into events values (1, 'a'); update events set kind = 'b'; delete from events");
}

/// Catches: changes that are silently not sent, and advice that does not help.
#[tokio::test(flavor = "multi_thread")]
async fn the_advice_repairs_a_publication() {
    let server = Postgres::start(&format!(
        "{TABLES} alter table events replica identity full;
         create publication cache for table users, events;
         create table parts (id int, name text) partition by range (id);
         create table parts_1 partition of parts for values from (0) to (9);"
    ));
    server.run("alter system set max_slot_wal_keep_size = '10GB'");
    server.run("select pg_reload_conf()");
    while findings(&server, &tables("{id}")).await != Findings::default() {}
    for (cause, key, expected) in [
        ("alter publication cache set (publish = 'insert')", "{id}", "the publication leaves out some kinds"),
        (
            "alter publication cache drop table users, events",
            "{id}",
            "changes of events, users are not published",
        ),
        (
            "alter publication cache set table users where (id > 1), events",
            "{id}",
            "the publication leaves out some rows of users",
        ),
        (
            "alter table events replica identity nothing",
            "{id}",
            "the database rejects updates and deletes of events",
        ),
        ("select 1", "{name}", "each update and delete of users empties its groups"),
    ] {
        server.run(cause);
        let Findings { faults, advice } = findings(&server, &tables(key)).await;
        let all = [faults, advice].concat();
        assert!(all.len() == 1 && all[0].starts_with(expected), "{cause}: {all:?}");
        follow(&server, &all[0]);
        assert_eq!(findings(&server, &tables(key)).await, Findings::default(), "{}", all[0]);
    }

    let partitioned = json!([{"name": "parts", "groups": ["users"], "key": "{id}"}]);
    server.run("alter publication cache add table parts");
    let found = findings(&server, &partitioned).await;
    assert!(
        found.faults.len() == 1 && found.faults[0].contains("changes of parts are not published"),
        "{found:?}"
    );
    follow(&server, &found.faults[0]);
    assert_eq!(findings(&server, &partitioned).await.faults, Vec::<String>::new());
}

/// Catches: a key that changed rows cannot have.
#[tokio::test(flavor = "multi_thread")]
async fn columns_that_keys_cannot_have_are_named() {
    let server = Postgres::start(
        "create domain paid as bool; create table users (id int primary key, name text, paid paid);
         create publication cache for table users (id, paid);",
    );
    let tables = json!([
        {"name": "users", "groups": ["users"], "key": "{name}"},
        {"name": "users", "groups": ["users"], "key": "{title}"},
        {"name": "users", "groups": ["users"], "key": "{paid}"},
        {"name": "sales.users", "groups": ["users"]},
    ]);
    let mut found = findings(&server, &tables).await.faults;
    found.sort();
    let expected = [
        "the column paid of users has a domain as its type",
        "the publication leaves out the column name of users, which is in the key",
        "there is no table sales.users",
        "users has no column title, which is in the key",
    ];
    assert_eq!(found.len(), expected.len(), "{found:?}");
    assert!(found.iter().zip(expected).all(|(found, begin)| found.starts_with(begin)), "{found:?}");
}

/// Catches: a new feed that empties the groups before queries see all earlier changes.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_feed_waits_until_queries_see_what_ran_before() {
    let server = Arc::new(Postgres::start("create table users (id int); create table go (id int)"));
    let observer = Observer::open(&Local::new(&server, "postgres")).await.unwrap();
    let writer = Arc::clone(&server);
    let writer = tokio::task::spawn_blocking(move || {
        writer.run(
            "begin; insert into users values (1);
             do $$ begin while not exists (select from go) loop perform pg_sleep(0.01); end loop; end $$; commit",
        )
    });
    while server.run("select count(*) from pg_stat_activity where backend_xid is not null") == "0" {}
    let waiting = tokio::spawn(async move { observer.running_ended().await });
    server.run("select pg_sleep(0.1); insert into go values (1)");
    waiting.await.unwrap().unwrap();
    assert_eq!(server.run("select count(*) from users"), "1");
    writer.await.unwrap();
}

/// Catches: a standby that commits wait for, a slot that fills the disk, and a login that cannot read changes.
#[tokio::test(flavor = "multi_thread")]
async fn standbys_forgotten_slots_and_missing_privileges_are_named() {
    let server = Postgres::start(&format!(
        "create role cache login password '{PASSWORD}'; create table users (id int primary key);
         create publication cache for table users;"
    ));
    server.run("alter system set max_slot_wal_keep_size = '10GB'");
    server.run("alter system set synchronous_standby_names = '*'");
    server.run("select pg_reload_conf()");
    let tables = json!([{"name": "users", "groups": ["users"], "key": "{id}"}]);
    while !findings(&server, &tables)
        .await
        .faults
        .iter()
        .any(|fault| fault.contains("makes the reader of the feed a standby"))
    {}
    server.run("alter system reset synchronous_standby_names");
    server.run("select pg_reload_conf()");

    server.run("select pg_create_logical_replication_slot(name, 'pgoutput') from unnest('{groupcache_own_1,groupcache_old,other}'::text[]) name");
    for _ in 0..6 {
        server.run("select pg_logical_emit_message(false, 'test', 'x'); select pg_switch_wal()");
    }
    let mut found = findings(&server, &tables).await;
    while !found.faults.is_empty() {
        found = findings(&server, &tables).await;
    }
    assert!(
        found.advice.len() == 1 && found.advice[0].starts_with("the slot groupcache_old has no reader"),
        "{found:?}"
    );
    follow(&server, &found.advice[0]);
    assert_eq!(findings(&server, &tables).await, Findings::default());

    let login = Local::new(&server, "cache");
    let refused = NewSlot::create(&login, "groupcache_own_2").await.err().unwrap().to_string();
    let statement = "alter role \"cache\" replication";
    assert!(refused.contains(&format!("run: {statement}")), "{refused}");
    server.run(statement);
    assert!(NewSlot::create(&login, "groupcache_own_2").await.is_ok());
}
