//! Every statement that a finding advises removes the finding, and leaves the application able to write.

use groupcache_postgres::feed::NewSlot;
use groupcache_settings::change_feed::ChangeFeed;

use crate::feed_support::{feed, inspect, start, version};
use crate::support::{Postgres, server_at};

const COLUMNS: &str = "(id int primary key, user_id int not null, body text)";
const KEYLESS: &str = "(id int, user_id int, body text)";
const PARTITIONS: &str = "partition by list (id); create table t1 partition of t for values in (1);
    create table t2 partition of t default partition by hash (id);
    create table t3 partition of t2 for values with (modulus 1, remainder 0)";
const PUBLISH: &str = "create publication cache for table t";
const WRITES: &str = "insert into t (id, user_id, body) values (1, 1, 'a'), (2, 1, 'a');
    update t set body = 'b', user_id = 2; delete from t";
const RESET: &str =
    "drop publication if exists cache, other; drop schema public cascade; create schema public";

const UNPUBLISHED: &str = "changes of t are not published";
const NO_OLD_KEY: &str = "each update and delete of t empties its groups";
const REJECTS: &str = "the database rejects updates and deletes of t";
const NO_KINDS: &str = "the publication leaves out some kinds";

async fn findings(server: &Postgres, feed: &ChangeFeed) -> Vec<String> {
    let findings = inspect(server, feed).await.findings;
    [findings.faults, findings.advice].concat()
}

fn statements(finding: &str) -> Vec<&str> {
    finding.split_once("run: ").map_or(Vec::new(), |(_, sql)| sql.split("; ").collect())
}

/// Follows the first finding until none with SQL is left, and checks after each statement that `writes` still work.
/// Returns the findings that were followed, and then the first of the rest.
async fn follow(server: &Postgres, feed: &ChangeFeed, writes: &str) -> Vec<String> {
    let mut followed = Vec::new();
    let mut could_write = server.process.client.run(writes).is_ok();
    while let Some(finding) = findings(server, feed).await.into_iter().next() {
        assert!(!followed.contains(&finding), "{finding} remains after {followed:?}");
        followed.push(finding.clone());
        if statements(&finding).is_empty() {
            break;
        }
        for statement in statements(&finding) {
            server.run(statement);
            let written = server.process.client.run(writes);
            assert!(written.is_ok() || !could_write, "after {statement} of {finding}: {written:?}");
            could_write = written.is_ok();
        }
    }
    assert!(could_write, "writes fail after {followed:?}");
    followed
}

/// Runs cases of a schema, a key for the table `t`, and a part of each expected finding.
async fn run_cases(server: &Postgres, cases: &[(String, &str, &[&str])]) {
    for (schema, key, expected) in cases {
        server.run(&format!("{RESET}; {schema}"));
        let found = follow(server, &feed("cache", &[("t", key)]), WRITES).await;
        let is_expected = found.iter().zip(*expected).all(|(found, part)| found.contains(part));
        assert!(is_expected && found.len() == expected.len(), "{schema}: {found:#?}");
    }
}

/// Catches: advice that makes the application's updates fail, or that goes round in circles.
#[tokio::test]
async fn advice_for_tables_keeps_them_writable() {
    let table = format!("create table t {COLUMNS}");
    let keyless = format!("create table t {KEYLESS}");
    let inserts = "with (publish = 'insert')";
    let other_list = "create publication other for table t (id, user_id)";
    let cases: &[(String, &str, &[&str])] = &[
        (table.clone(), "{id}", &["run: create publication cache for table public.t"]),
        (format!("{table}; create publication cache"), "{user_id}", &[UNPUBLISHED, NO_OLD_KEY]),
        (keyless.clone(), "{id}", &[UNPUBLISHED]),
        (format!("{keyless}; {PUBLISH}"), "{id}", &[REJECTS]),
        (format!("{keyless}; {PUBLISH} {inserts}"), "{id}", &[NO_KINDS]),
        (format!("{table}; {PUBLISH} (user_id, body) where (body > '') {inserts}"), "{id}", &[NO_KINDS]),
        (
            format!("{table}; create table u (n int); {PUBLISH}, u {inserts}"),
            "{id}",
            &["name a new publication"],
        ),
        (format!("{table}; {PUBLISH} where (id > 1)"), "{id}", &["leaves out some rows of t"]),
        (format!("{table}; {PUBLISH} (id, user_id)"), "{id}", &[]),
        (format!("{table}; {PUBLISH} (id, user_id)"), "{user_id}", &[NO_OLD_KEY]),
        (format!("{table}; {PUBLISH} (id)"), "{user_id}", &["leaves out the column user_id", NO_OLD_KEY]),
        (format!("{table}; {PUBLISH} (id); alter table t replica identity full"), "{id}", &[REJECTS]),
        (
            format!("{table}; {PUBLISH}; {other_list}"),
            "{user_id}",
            &["another publication has a column list"],
        ),
        (table.replace("key", "key deferrable"), "{id}", &["replica identity full"]),
        (table.replace("create", "create unlogged"), "{id}", &["is unlogged", UNPUBLISHED]),
        (format!("{table}; create publication cache for all tables"), "{id}", &[]),
        (format!("{table}; create publication cache for tables in schema public"), "{id}", &[]),
        (
            format!("create table u {COLUMNS}; create view t as table u"),
            "{id}",
            &["is not an ordinary table"],
        ),
    ];
    run_cases(&start(""), cases).await;
}

/// Catches: advice that forgets that partitions and children have replica identities of their own.
#[tokio::test]
async fn advice_covers_partitions_and_children() {
    let server = start("");
    let table = format!("create table t {COLUMNS}");
    let keyless = format!("create table t {KEYLESS}");
    let via_root = format!("{PUBLISH} with (publish_via_partition_root = true)");
    let child = "create table child () inherits (t)";
    let cases: &[(String, &str, &[&str])] = &[
        (format!("{table} {PARTITIONS}"), "{user_id}", &["for table public.t", NO_OLD_KEY]),
        (
            format!("{table} {PARTITIONS}; {via_root}; alter table t replica identity full"),
            "{user_id}",
            &[NO_OLD_KEY],
        ),
        (format!("{table} {PARTITIONS}; create publication cache for table t1"), "{id}", &[UNPUBLISHED]),
        (format!("{keyless} {PARTITIONS}; {PUBLISH}"), "{id}", &[REJECTS]),
        (format!("{table}; {child}"), "{id}", &["for table only public.t, public.child"]),
        (format!("{table}; {PUBLISH}; {child}"), "{user_id}", &["add table public.child", NO_OLD_KEY]),
        (format!("{keyless} {PARTITIONS}"), "{id}", &["for table public.t1, public.t3"]),
    ];
    run_cases(&server, cases).await;
    // A new partition of a table without a primary key must accept writes, too.
    server.run(&format!("create table t4 partition of t for values in (2); {WRITES}"));
}

/// Catches: a replica identity with generated columns, which PostgreSQL 18 requires to be published.
#[tokio::test]
async fn advice_allows_for_generated_columns() {
    let server = start("");
    let with = |columns: &str, kind| {
        format!("create table t {columns}; alter table t add twice int generated always as (id * 2) {kind}")
    };
    let stored = with(COLUMNS, "stored");
    let mut cases: Vec<(String, &str, &[&str])> = vec![
        (format!("{stored}; {PUBLISH}"), "{user_id}", &[NO_OLD_KEY]),
        (format!("{stored}; {PUBLISH}; create publication other for all tables"), "{user_id}", &[NO_OLD_KEY]),
        (format!("{stored}; alter table t replica identity full"), "{id}", &[UNPUBLISHED]),
        (with(KEYLESS, "stored"), "{id}", &[UNPUBLISHED]),
        (format!("{stored}; {PUBLISH}"), "{twice}", &["the generated column twice is not sent"]),
    ];
    if version(&server) >= 18 {
        cases.push((
            with(COLUMNS, "virtual"),
            "{user_id}",
            &[UNPUBLISHED, "create unique index concurrently"],
        ));
        cases.push((with(KEYLESS, "virtual"), "{id}", &["give public.t a primary key"]));
    }
    run_cases(&server, &cases).await;
}

/// Catches: a name that becomes SQL, and a key that changed rows cannot have.
#[tokio::test]
async fn odd_names_are_quoted_and_unusable_keys_are_named() {
    let table = r#""My Shop"."order ""1"" --'""#;
    let server = start(&format!(
        r#"create schema "My Shop"; create table {table} ("Id" int primary key, "user" int);
        create domain paid as bool; create domain code as char(4); create domain shop as code;
        create table users (id int primary key, paid paid, shop shop);
        create publication cache for table users"#
    ));
    let odd = feed("Our \"own\"", &[("My Shop.order \"1\" --'", "{user}")]);
    let writes =
        format!(r#"insert into {table} values (1, 1); update {table} set "user" = 2; delete from {table}"#);
    let followed = follow(&server, &odd, &writes).await;
    assert!(followed.len() == 2 && findings(&server, &odd).await.is_empty(), "{followed:?}");

    let unusable = feed(
        "cache",
        &[("users", "{title}"), ("users", "{paid}"), ("users", "{shop}"), ("sales.users", "{id}")],
    );
    let found = inspect(&server, &unusable).await.findings.faults;
    let expected = [
        "users has no column title",
        "the column paid of users has a domain",
        "the column shop of users has a domain",
        "there is no table sales.users",
    ];
    assert_eq!(found.len(), expected.len(), "{found:?}");
    assert!(found.iter().zip(expected).all(|(found, begin)| found.starts_with(begin)), "{found:?}");
}

/// Catches: advice that does not lead from a new server to a feed, and a slot that fills the disk.
#[tokio::test]
async fn advice_for_the_server_leads_to_a_feed() {
    let mut server = Postgres::start(&format!(
        r#"create role cache login; create role "a ""b""" login; create table t {COLUMNS}; {PUBLISH}"#
    ));
    server.run("alter system set wal_level = replica");
    server.run("alter system set max_replication_slots = 1");
    server.process.restart().unwrap();
    let feed = feed("cache", &[("t", "{id}")]);
    let found = findings(&server, &feed).await;
    let expected =
        ["wal_level is replica", "a new feed needs 2 free replication slots", "WAL that no node reads"];
    assert!(found.len() == 3 && found.iter().zip(expected).all(|(a, b)| a.starts_with(b)), "{found:?}");
    for statement in found.iter().flat_map(|finding| statements(finding)) {
        server.run(statement);
    }
    server.process.restart().unwrap();
    assert_eq!(findings(&server, &feed).await, Vec::<String>::new());

    let login = server_at(server.process.client.address, "a \"b\"", 2);
    let refused = NewSlot::create(&*login, "groupcache_own_1").await.err().unwrap().to_string();
    server.run(statements(&refused)[0]);
    drop(NewSlot::create(&*login, "groupcache_own_1").await.unwrap().start(&feed, true, None).await.unwrap());
    server.wait_for("select count(*) from pg_replication_slots where not active", "1").await;

    server.run("select pg_create_logical_replication_slot('groupcache_old', 'pgoutput')");
    for _ in 0..6 {
        server.run("select pg_logical_emit_message(false, 'test', 'x'); select pg_switch_wal()");
    }
    let followed = follow(&server, &feed, WRITES).await;
    assert!(
        followed.len() == 1 && followed[0].starts_with("the slot groupcache_old has no reader"),
        "{followed:?}"
    );
}
