//! The findings about queries: what they read, whether a feed builds their keys, and whether they can run.

use groupcache_postgres::database::Database;
use groupcache_postgres::error::Error;
use groupcache_postgres::inspection::{Expectations, Report};
use groupcache_settings::change_feed::Table;
use serde_json::{Value, json};

use crate::support::{Postgres, server_at};

const SCHEMA: &str = r#"
    create table users (id int primary key, email varchar, name text, plan_id int, boss int, seen timestamptz);
    create table plans (id int primary key, title text);
    create table orders (id int primary key, user_id bigint, total int);
    create table parts (tenant text, id int, name text, primary key (tenant, id));
    create table "Odd (name)" ("Id" int primary key, v text);
    create table events (id int, kind int, v text) partition by list (id);
    create table events_a partition of events for values in (1);
    create table events_b partition of events for values in (2);
    create view people as select email, name from users;
    create materialized view totals as select user_id, sum(total) from orders group by 1;
    create function title_of(int) returns text stable language plpgsql
        as 'begin return (select title from plans where id = $1); end';
    create schema app; create table app.items (id int primary key, v text); create table items (like app.items);
    create table notes (id int primary key, v text); alter table notes enable row level security;
    create view all_notes as table notes;
    create table salaries (id int, v int);
    create role cache login; alter role cache set search_path = app, public;
    grant usage on schema app to cache; grant select on all tables in schema public, app to cache;
    revoke select on salaries from cache"#;

const BY_ID: &str = "select id as key, name from users where id = any($1)";
const WITH_PLAN: &str =
    "select u.id as key, p.title from users u join plans p on p.id = u.plan_id where u.id = any($1)";
const BY_EMAIL: &str = "select email as key, name from people where email = any($1);";
const PARTS: &str = "from unnest($1::text[]) asked
    join parts on tenant = split_part(asked, '/', 1) and id = split_part(asked, '/', 2)::int";

struct Inspector {
    server: Postgres,
    database: Database,
}

impl Inspector {
    fn start() -> Self {
        let server = Postgres::start(SCHEMA);
        let database = Database::new(server_at(server.process.client.address, "cache", 1));
        Inspector { server, database }
    }

    /// `followed` has entries such as `users={id}` or `plans`, separated by commas. "-" means that there is no feed.
    async fn inspect(&self, query: &str, followed: &str, intended: &Value) -> Result<Report, Error> {
        let table = |entry: &str| {
            let (name, key) = entry.split_once('=').map_or((entry, None), |(name, key)| (name, Some(key)));
            Table { name: name.to_owned(), groups: Vec::new(), key: key.map(str::to_owned), tag: None }
        };
        let followed = (followed != "-").then(|| followed.split_terminator(',').map(table).collect());
        let intended = serde_json::from_value(intended.clone()).unwrap();
        self.database.inspect(query, &Expectations { followed, intended, tag_column: None }).await
    }
}

/// Catches: a failed check for a configuration that is right.
async fn sound_queries_have_no_findings(inspector: &Inspector) {
    let grouped =
        "select u.id as key, o.n from users u left join (select user_id, count(*) as n, random() as r
        from orders group by 1) o on o.user_id = u.id where u.id = any($1)";
    for (query, followed) in [
        (BY_ID, "users={id}"),
        (BY_ID, "users={name},public.users={id}"),
        (&format!("{BY_ID}; -- by id\n"), "users={id}"),
        ("select id as key, name from users where id = any($1) and name <> '; -- '", "users={id}"),
        (WITH_PLAN, "-"),
        (WITH_PLAN, "users={id},plans"),
        (BY_EMAIL, "users={email}"),
        (&format!("select tenant || '/' || id as key, name {PARTS}"), "parts={tenant}/{id}"),
        (&format!("select name, concat(tenant, '/', id) as key {PARTS}"), "parts={tenant}/{id}"),
        ("select 'u:' || id as key, name from users where 'u:' || id = any($1)", "users=u:{id}"),
        ("select id as key, name from unnest($1::int[]) asked join users on id = asked", "users={id}"),
        (r#"select "Id" as key, v from "Odd (name)" where "Id" = any($1) -- odd"#, "Odd (name)={Id}"),
        ("select id as key, v from items where id = any($1)", "app.items={id}"),
        ("select id as key, v from events where id = any($1)", "events={id}"),
        ("select id as key, v from events_a where id = any($1)", "events={id}"),
        (
            "select u.id as key, e.v from users u join events e on e.kind = u.id where u.id = any($1)",
            "users={id},events={kind}",
        ),
        (
            "select user_id as key, json_agg(o order by id) from orders o where user_id = any($1) group by 1",
            "orders={user_id}",
        ),
        (
            "select id as key, (select sum(total) from orders where user_id = u.id) from users u where id = any($1)",
            "users={id},orders={user_id}",
        ),
        (grouped, "users={id},orders={user_id}"),
        (
            "with u as materialized (table users) select id as key, name from u where id = any($1)",
            "users={id}",
        ),
        (
            &format!("{BY_ID} union all select id, title from plans where id = any($1)"),
            "users={id},plans={id}",
        ),
        ("select id as key, v from all_notes where id = any($1)", "notes={id}"),
    ] {
        assert_eq!(inspector.inspect(query, followed, &json!({})).await, Ok(Report::default()), "{query}");
    }
}

async fn each_risk_is_one_finding_unless_it_is_intended(inspector: &Inspector) {
    let unfollowed = |table: &str| json!({"unfollowedTables": [table]});
    let keys = || json!({"keys": "Accepted"});
    let by_id = |table: &str| format!("select id as key, v from {table} where id = any($1)");
    let with_boss =
        "select u.id as key, b.name from users u join users b on b.id = u.boss where u.id = any($1)";
    let parts = format!("select tenant || '/' || id as key, name {PARTS}");
    for (query, followed, expected, intended) in [
        (WITH_PLAN, "users={id}", "reads public.plans, which no change feed follows", unfollowed("plans")),
        (&format!("{BY_ID} limit 1"), "-", "apply to all keys of a batch", keys()),
        (BY_EMAIL, "", "reads public.users,", unfollowed("users")),
        (&by_id("items"), "items={id}", "reads app.items,", unfollowed("app.items")),
        (
            "select kind as key, v from events where kind = any($1)",
            "",
            "reads public.events,",
            unfollowed("events"),
        ),
        (
            "select user_id as key, sum from totals where user_id = any($1)",
            "",
            "cannot publish",
            unfollowed("totals"),
        ),
        (BY_EMAIL, "users={id}", "key is users.email and the feed removes {id}", keys()),
        (BY_ID, "users=u:{id}", "the feed removes u:{id}", keys()),
        (WITH_PLAN, "users={id},plans={id}", "changed rows of plans may stay cached", keys()),
        (with_boss, "users={id}", "changed rows of users may stay cached", keys()),
        (&parts, "parts={tenant}:{id}", "the feed removes {tenant}:{id}", keys()),
        (&parts, "parts={id}/{tenant}", "the feed removes {id}/{tenant}", keys()),
        (
            "select lower(email) as key, name from users where lower(email) = any($1)",
            "users={email}",
            "key is lower(",
            keys(),
        ),
        (&by_id("events"), "events={kind}", "changed rows of events", keys()),
        ("select seen as key, name from users where seen = any($1)", "-", "timestamptz column", keys()),
        (
            "select id as key, v from notes where id = any($1)",
            "-",
            "policy for table \"notes\"",
            json!({"rowLevelSecurity": "Accepted"}),
        ),
        (
            "select id as key, title_of(plan_id) from users where id = any($1)",
            "users={id}",
            "calls title_of,",
            json!({"functions": ["title_of"]}),
        ),
    ] {
        let findings = inspector.inspect(query, followed, &json!({})).await.unwrap().findings;
        assert!(matches!(&findings[..], [one] if one.contains(expected)), "{query}: {findings:?}");
        assert_eq!(inspector.inspect(query, followed, &intended).await, Ok(Report::default()), "{query}");
    }
}

async fn only_a_table_that_the_groups_feed_misses_shortens_the_ttl(inspector: &Inspector) {
    let with_totals = "select id as key, sum from users join totals on user_id = id where id = any($1)";
    for (query, followed, expected) in [
        (WITH_PLAN, "users={id}", true),
        (with_totals, "users={id}", true),
        (WITH_PLAN, "", false),
        (BY_EMAIL, "users={id}", false),
    ] {
        let report = inspector.inspect(query, followed, &json!({})).await.unwrap();
        let says_so = report.findings[0].contains("cached for at most 5 s");
        assert_eq!([report.needs_short_ttl, says_so], [expected; 2], "{query}: {report:?}");
    }
}

async fn a_query_that_cannot_run_is_an_error(inspector: &Inspector) {
    for (query, expected) in [
        ("select id as key, v from salaries where id = any($1)", "permission denied for table salaries"),
        ("select id as key, nothing from users where id = any($1)", "column \"nothing\" does not exist"),
        ("select id, name from users where id = any($1)", "one column with the name key"),
        ("select name as key, id from users where name = $1", "= any($1)"),
        ("select id as key, name from users where id = any($1) limit $2", "no other parameter"),
        ("select id as key, name, name from users where id = any($1)", "ambiguous"),
    ] {
        let result = inspector.inspect(query, "-", &json!({})).await;
        assert!(matches!(&result, Err(Error::Query(why)) if why.contains(expected)), "{query}: {result:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_tells_what_a_query_reads() {
    let inspector = Inspector::start();
    sound_queries_have_no_findings(&inspector).await;
    each_risk_is_one_finding_unless_it_is_intended(&inspector).await;
    only_a_table_that_the_groups_feed_misses_shortens_the_ttl(&inspector).await;
    a_query_that_cannot_run_is_an_error(&inspector).await;
    let _lock = inspector.server.lock("users").await;
    assert_eq!(inspector.inspect(BY_ID, "-", &json!({})).await, Err(Error::Locked));
}
