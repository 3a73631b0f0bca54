//! What the WAL stream lacks changes a fingerprint, and routine work does not.

use groupcache_postgres::feed::fingerprint::GroupQuery;
use groupcache_postgres::feed::flush_marks::{FlushMarks, Observation};
use groupcache_postgres::feed::history::History;
use groupcache_postgres::feed::setup::Setup;
use groupcache_settings::change_feed::ChangeFeed;

use crate::feed_support::{feed, observer, start};
use crate::support::Postgres;

const SCHEMA: &str = "create type state as enum ('a'); create type pair as (states state[]);
    create table plain (id int primary key, v text, pair pair);
    create table parts (id int primary key, v text) partition by list (id);
    create table part partition of parts for values in (1);
    create table parent (id int primary key); create table child (primary key (id)) inherits (parent);
    create table people (id int primary key, v text);
    create function shout(v text) returns text language sql as 'select upper(v)';
    create view loud as select id, shout(v) from people; create view names as table loud;
    create publication cache for table plain, parts, parent, people";

/// Statements, and the groups that they make outdated.
const CHANGES: &[(&str, &str)] = &[
    ("insert into plain values (1, 'a'); insert into parts values (1, 'a'); update plain set v = 'b'", ""),
    ("vacuum (analyze, freeze)", ""),
    ("vacuum full pg_class, pg_attribute, pg_enum, pg_publication_rel", ""),
    ("create index on plain (v); create view report as table people; create table other (n int)", ""),
    ("alter publication cache add table other; create schema tenant; create table tenant.names (n int)", ""),
    ("create role analyst; grant usage on schema public to analyst; grant select on plain to analyst", ""),
    ("grant select on plain to analyst; alter table part set (autovacuum_vacuum_scale_factor = 0.01)", ""),
    ("create table notes (id int references parts, plain int references plain)", ""),
    ("drop table notes", ""),
    ("grant select on plain to cache", "plain"),
    ("revoke select on plain from cache", "plain"),
    ("alter table plain set schema tenant; alter table tenant.plain set schema public", "plain"),
    ("alter table people enable row level security", "people"),
    ("alter table people disable row level security; alter table people enable row level security", "people"),
    ("alter table plain alter v type varchar using v || '!'", "plain"),
    ("alter table plain add city text default 'London'", "plain"),
    ("alter table plain rename v to w; alter table plain rename w to v", "plain"),
    ("alter type state rename value 'a' to 'b'; alter type state rename value 'b' to 'a'", "plain"),
    ("alter type pair rename attribute states to others", "plain"),
    ("create policy own on plain using (id = 1)", "plain"),
    ("alter publication cache drop table plain; alter publication cache add table plain", "plain"),
    ("alter table plain rename to away; alter table away rename to plain", "plain"),
    (
        "drop table plain; create table plain (id int primary key); alter publication cache add table plain",
        "plain",
    ),
    ("truncate part", "parts"),
    ("alter table part replica identity full", "parts"),
    ("alter table parts detach partition part; alter table parts attach partition part default", "parts"),
    ("create table second partition of parts for values in (2)", ""),
    ("create table third partition of parts for values in (3); insert into parts values (3)", "parts"),
    (
        "create table fourth (like parts); insert into fourth values (4);
         alter table parts attach partition fourth for values in (4)",
        "parts",
    ),
    ("drop table second", "parts"),
    ("alter table child no inherit parent; alter table child inherit parent", "parent"),
    ("create or replace view loud as select id, shout(v || '!') from people", "people"),
    ("create or replace function shout(v text) returns text language sql as 'select lower(v)'", "people"),
    (
        "alter publication cache set (publish = 'insert');
         alter publication cache set (publish = 'insert, update, delete, truncate')",
        "parent parts people plain",
    ),
    ("alter publication cache set (publish_via_partition_root)", "parent parts people plain"),
    ("alter table part replica identity default; alter table part replica identity full", "parts"),
];

fn settings() -> (ChangeFeed, Vec<GroupQuery>) {
    let tables = ["plain", "parts", "parent", "people"].map(|name| (name, "{id}"));
    (
        feed("cache", &tables),
        vec![("people".into(), "select id as key, shout from NAMES where id = any($1)".into())],
    )
}

/// Catches: a migration that leaves stale rows, one that flushes unrelated groups, and a flush after each vacuum.
#[tokio::test]
async fn migrations_change_the_fingerprints_of_their_groups() {
    let server = start(SCHEMA);
    let (feed, queries) = settings();
    let observer = observer(&server).await;
    let read = async || Setup::read(&observer, &feed, "groupcache_own", &queries).await.unwrap();
    let mut before = read().await.fingerprint;
    for (change, expected) in CHANGES {
        server.run(change);
        let Setup { fingerprint, findings, .. } = read().await;
        let changed = fingerprint.changed_since(&before, &observer).await.unwrap();
        assert_eq!((changed.join(" ").as_str(), findings.faults), (*expected, Vec::new()), "{change}");
        before = fingerprint;
    }
}

/// Catches: a node that skips its Flush because of one that came too early, or that was for another cluster.
#[tokio::test]
async fn a_flush_mark_covers_only_the_changes_before_it() {
    let server = start(SCHEMA);
    let (feed, queries) = settings();
    let reader = observer(&server).await;
    let follower = observer(&server).await;
    let mut seen = Vec::new();
    let grant = "grant select on plain to cache";
    for change in ["select", grant, "select", "revoke select on plain from cache", grant] {
        server.run(change);
        let setup = Setup::read(&reader, &feed, "groupcache_own", &queries).await.unwrap();
        seen.push(Observation::new(setup.fingerprint, &reader).await.unwrap());
    }
    for (what, slot, flushed, [from, to], left) in [
        ("the same change", "own", 1, [0, 2], "parts"),
        ("a later change", "own", 3, [0, 1], "parts"),
        ("an earlier change", "own", 2, [1, 3], "parts plain"),
        ("the same state once before", "own", 1, [3, 4], "parts plain"),
        ("another cluster", "other", 1, [0, 2], "parts plain"),
    ] {
        let marks = FlushMarks::new(&reader, slot);
        marks.set(&["plain".into()], &seen[flushed]).await.unwrap();
        let mut groups = vec!["parts".into(), "plain".into()];
        FlushMarks::new(&follower, "own").retain_unmarked(&mut groups, &seen[from], &seen[to]).await.unwrap();
        assert_eq!(groups.join(" "), left, "{what}");
        marks.clear().await.unwrap();
    }
}

/// Catches: a catalog query that waits for a migration, as `pg_publication_tables` does since PostgreSQL 16.
#[tokio::test]
async fn locked_tables_do_not_hold_up_the_inspection() {
    let server = start(SCHEMA);
    let (feed, queries) = settings();
    let observer = observer(&server).await;
    let before = Setup::read(&observer, &feed, "groupcache_own", &queries).await.unwrap();
    let _lock = server.lock("plain, parts, parent, people, names").await;
    let locked = Setup::read(&observer, &feed, "groupcache_own", &queries).await.unwrap();
    assert_eq!((locked.fingerprint, locked.findings), (before.fingerprint, before.findings));
}

/// Catches: a restored server that passes for a restarted one because it has written more since, and the reverse.
#[tokio::test]
async fn a_restart_continues_the_history_and_a_crash_or_restore_does_not() {
    let mut server = start("create table t (n int)");
    let mut history = History::default();
    let mut continues = async |server: &Postgres| {
        let observer = observer(server).await;
        // Also flushes what came before, so that a crash loses nothing.
        server.run("insert into t select generate_series(1, 1000)");
        history.continue_with(observer.run().await.unwrap(), observer.slot("none").await.unwrap())
    };
    assert!(continues(&server).await && continues(&server).await);
    server.process.restart().unwrap();
    assert!(continues(&server).await, "a restart");
    server.run("insert into t values (1)");
    server.process.crash();
    server.process.launch().unwrap();
    assert!(!continues(&server).await && continues(&server).await, "a crash");
    server.run("insert into t values (1)");
    server.process.crash();
    server.process.launch().unwrap();
    server.process.restart().unwrap();
    assert!(!continues(&server).await, "a crash and a restart");

    server.process.take_snapshot().unwrap();
    assert!(continues(&server).await, "a snapshot");
    server.process.restore_snapshot().unwrap();
    server.run("insert into t select generate_series(1, 10000)");
    assert!(!continues(&server).await, "a restore");

    server.run("revoke execute on function pg_control_checkpoint from public");
    server.process.restart().unwrap();
    assert!(!continues(&server).await && continues(&server).await, "a server that does not tell");
}
