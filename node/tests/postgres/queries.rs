//! Loaders that query a real PostgreSQL: keys of every kind, many keys in one query, changed tables, and outages.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::fixtures::settings;
use crate::postgres_server::{LoadResult, NAME, PASSWORD, Postgres, SqlLoader, sql_kind, value};

const INVALID_ARGUMENT: i32 = 3;
const FAILED_PRECONDITION: i32 = 9;
const UNAVAILABLE: i32 = 14;

const USERS: &str = "create table users (id int primary key, name text, photo bytea);
    insert into users select n, 'name ' || n, '\\x00ff' from generate_series(1, 1000) n;";

/// Ends the connections of loaders, without waiting until they notice.
const END_CONNECTIONS: &str =
    "select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'groupcache-node'";

#[tokio::test(flavor = "multi_thread")]
async fn only_a_value_that_is_json_has_that_content_type() {
    let server = Postgres::start(USERS);
    let json = Some("application/json");
    for (columns, expected) in [("id, name", json), ("to_jsonb(name)", json), ("name", None), ("photo", None)]
    {
        let query = format!("select id as key, {columns} from users where id = any($1)");
        let found = SqlLoader::new(server.database(), &query).content_type("1").await;
        assert_eq!(found.as_deref(), expected, "{columns}");
    }
}

/// Catches: an answer with another row, an entry for another spelling of a key, which no Remove of the key deletes, and
/// a key that makes the others fail.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_of_any_kind_has_its_own_row_no_row_or_a_rejection() {
    let server = Postgres::start(
        "create table kinds (i int, u uuid, t text, y bytea, n numeric, d date, v int);
         insert into kinds values (1, '00000000-0000-0000-0000-000000000001', 'a''b\"\\{,}', '\\x00ff', 1.5,
         '2026-12-21', 7);",
    );
    let found = value("7");
    let refused = |answer: &LoadResult| matches!(answer, Err((INVALID_ARGUMENT, reason)) if reason.contains("does not accept this key"));
    let long = "9".repeat(99);
    for (column, hit, absent, invalid) in [
        (
            "i",
            "1",
            &["01", "+1", " 1 ", "1 ", "2", "-1"][..],
            &[&b"1x0"[..], b"99999999999", b"1; drop table kinds", b"NULL", b"1\0", b"\xff", long.as_bytes()]
                [..],
        ),
        (
            "u",
            "00000000-0000-0000-0000-000000000001",
            &["{00000000000000000000000000000001}", "00000000000000000000000000000001"],
            &[b"x", b"1"],
        ),
        (
            "t",
            "a'b\"\\{,}",
            &["A'b\"\\{,}", "'; DROP TABLE kinds; --", "NULL", "null", "{a,b}", "$1", "a'b\"\\{,} "],
            &[b"a\0b", b"\xff\xfe", b"\0"],
        ),
        ("y", "\\x00ff", &["\\x00FF", "\\000\\377", "plain"], &[b"\\x0", b"\\xzz", b"\0\xff"]),
        ("n", "1.5", &["1.50", "01.5", "15e-1", "NaN"], &[b"one", b"1,5"]),
        ("d", "2026-12-21", &["20261221", "Dec 21 2026", "epoch"], &[b"21.12.2026", b"2026-02-30"]),
    ] {
        let query = format!("select {column} as key, v from kinds where {column} = any($1);");
        let loader = SqlLoader::new(server.database(), &query);
        let absent: Vec<&[u8]> = absent.iter().map(|key| key.as_bytes()).collect();
        let keys = [&absent[..], invalid, &[hit.as_bytes()]].concat();
        let mut answers = loader.get_many(&keys).await;
        for key in &keys {
            answers.push(loader.get(key).await);
        }
        for (key, answer) in keys.iter().cycle().zip(&answers) {
            let is_expected = match *key {
                key if key == hit.as_bytes() => *answer == found,
                key if absent.contains(&key) => *answer == Ok(None),
                _ => refused(answer),
            };
            assert!(is_expected, "{column} {:?}: {answer:?}", key.escape_ascii().to_string());
        }
    }
    assert_eq!(server.run("select count(*) from kinds"), "1");
}

/// Catches: a query for each key, also where one of them is invalid.
#[tokio::test(flavor = "multi_thread")]
async fn many_keys_are_one_query() {
    let server = Postgres::start(USERS);
    let loader = SqlLoader::new(
        server.database(),
        "select id as key, name, id * 2 as double from users where id = any($1)",
    );
    let keys: Vec<String> = (1..=100).map(|key| key.to_string()).collect();
    let expected = |key: &String| {
        let double = 2 * key.parse::<u32>().unwrap();
        value(&format!("{{\\\"name\\\":\\\"name {key}\\\",\\\"double\\\":{double}}}"))
    };
    let expected: Vec<_> = keys.iter().map(expected).collect();
    assert_eq!(loader.get_many(&keys).await, expected);
    assert_eq!(server.queries(), 1);
    for (key, expected) in keys.iter().zip(&expected) {
        assert_eq!(loader.get(key).await, *expected);
    }
    assert_eq!(server.queries(), 101);

    let with_invalid = [&keys[..], &["x".to_owned()]].concat();
    let answers = loader.get_many(&with_invalid).await;
    assert_eq!(answers[..100], expected);
    assert!(answers[100].is_err());
    // Two for each halving, until the invalid key is alone.
    assert!(server.queries() <= 101 + 1 + 2 * 7, "{}", server.queries());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_column_is_the_value_and_large_ones_are_complete() {
    let server = Postgres::start(USERS);
    server.run("update users set name = repeat('x', 3000000) where id = 7; update users set name = null where id = 8;");
    let database = server.database();
    let names = SqlLoader::new(database.clone(), "select id as key, name from users where id = any($1)");
    assert_eq!(names.get("1").await, value("name 1"));
    assert_eq!(names.get("8").await, Ok(None));
    let lengths = names.get_many(&["1", "7", "9"]).await;
    let lengths: Vec<usize> = lengths.into_iter().map(|answer| answer.unwrap().unwrap().len()).collect();
    assert_eq!(lengths, [6, 3_000_000, 6]);
    let photos =
        SqlLoader::new(database.clone(), "select photo, id as key from users where id = any($1) -- photos");
    assert_eq!(photos.get("1").await, value("\\x00\\xff"));
    server.run(
        "create table parts (tenant text, id int, name text); insert into parts values ('acme', 7, 'bolt');",
    );
    let parts = "select tenant || '/' || id as key, name from unnest($1::text[]) asked
        join parts on tenant = split_part(asked, '/', 1) and id = split_part(asked, '/', 2)::int";
    let parts =
        SqlLoader::new(database.clone(), parts).get_many(&["acme/7", "acme/07", "acme/8", "acme"]).await;
    assert_eq!(parts[..3], [value("bolt"), Ok(None), Ok(None)]);
    assert!(parts[3].is_err());
    let several = SqlLoader::new(database, "select 1 as key, name from users where id = any($1) or id = 2");
    let answer = several.get("1").await;
    assert!(matches!(&answer, Err((_, reason)) if reason.contains("several rows")), "{answer:?}");
}

/// Catches: a loader that needs a restart after a table was changed, or answers with a previous column.
#[tokio::test(flavor = "multi_thread")]
async fn a_changed_table_is_followed() {
    let server =
        Postgres::start("create table users (id int, name text); insert into users values (1, 'Ada');");
    let all = SqlLoader::new(server.database(), "select id as key, u.* from users u where id = any($1)");
    let row = |fields: &str| value(&format!("{{{fields}}}").replace('"', "\\\""));
    assert_eq!(all.get("1").await, row(r#""id":1,"name":"Ada""#));
    server.run("alter table users rename name to first_name");
    assert_eq!(all.get("1").await, row(r#""id":1,"first_name":"Ada""#));
    server.run("alter table users add city text default 'London'");
    all.wait_for("1", &row(r#""id":1,"first_name":"Ada","city":"London""#)).await;

    let one = SqlLoader::new(server.database(), "select id as key, city from users where id = any($1)");
    assert_eq!(one.get("1").await, value("London"));
    server.run("alter table users drop city");
    let (code, reason) = one.get("1").await.unwrap_err();
    assert_eq!(code, FAILED_PRECONDITION);
    assert!(reason.contains("its query fails: column \"city\" does not exist"), "{reason}");
    assert_eq!(all.get("1").await, row(r#""id":1,"first_name":"Ada""#));
    server.run("alter table users add city int default 5");
    one.wait_for("1", &value("5")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_that_cannot_load_keys_is_rejected_with_the_reason() {
    let server = Postgres::start(USERS);
    for (query, expected) in [
        ("select id, name from users where id = any($1)", "one column with the name key"),
        ("select id as key from users where id = any($1)", "a column besides key"),
        ("select id as key, name from users where id = $1", "= any($1)"),
        ("select id as key, name from users where id = any($1) and name = $2", "= any($1)"),
        ("select id as key, name from customers where id = any($1)", "relation \"customers\" does not exist"),
        ("delete from users where id = any($1) returning id as key, name", "syntax error"),
    ] {
        let answer = SqlLoader::new(server.database(), query).get("1").await;
        let is_expected = matches!(&answer, Err((FAILED_PRECONDITION, reason)) if reason.contains(expected));
        assert!(is_expected, "{query}: {answer:?}");
    }
    assert_eq!(server.run("select count(*) from users"), "1000");
}

/// Loads keys all the time, until the result is aborted. Counts the failures.
fn keep_loading(loader: &Arc<SqlLoader>, callers: usize) -> (JoinSet<()>, Arc<AtomicUsize>) {
    let mut tasks = JoinSet::new();
    let failures = Arc::<AtomicUsize>::default();
    for key in 1..=callers {
        let loader = Arc::clone(loader);
        let failures = Arc::clone(&failures);
        tasks.spawn(async move {
            loop {
                if loader.get(key.to_string()).await.is_err() {
                    failures.fetch_add(1, Ordering::Relaxed);
                    tokio::task::yield_now().await;
                }
            }
        });
    }
    (tasks, failures)
}

/// Catches: connections that are dead after the database was away, and loads that wait for one of them.
#[tokio::test(flavor = "multi_thread")]
async fn loads_succeed_again_after_an_outage_under_load() {
    let mut server = Postgres::start(USERS);
    let query = "select id as key, name from users where id = any($1)";
    let mut settings = settings(sql_kind(server.database(), query));
    settings.timeout = Duration::from_secs(1);
    settings.breaker.open = Duration::from_secs(1);
    let loader = Arc::new(SqlLoader::with_settings(settings));
    for is_killed in [true, false] {
        let (mut callers, failures) = keep_loading(&loader, 64);
        loader.wait_for("1", &value("name 1")).await;
        let before = failures.load(Ordering::Relaxed);
        if is_killed {
            server.process.crash();
        } else {
            server.process.freeze();
        }
        while failures.load(Ordering::Relaxed) < before + 200 {
            sleep(Duration::from_millis(10)).await;
        }
        if is_killed {
            server.process.launch().unwrap();
        } else {
            server.process.thaw();
        }
        loader.wait_for("1", &value("name 1")).await;
        callers.shutdown().await;
        // On a busy host a healthy connection can exceed the short timeout, too, but not every time.
        for round in 1.. {
            let answers = join_all((1..=64).map(|key| loader.get(key.to_string()))).await;
            if answers.iter().all(Result::is_ok) {
                break;
            }
            assert!(round < 5, "{answers:?}");
            sleep(Duration::from_secs(1)).await;
        }
    }
}

/// Catches: queries without a caller that keep the database busy, and more connections than allowed.
#[tokio::test(flavor = "multi_thread")]
async fn a_query_without_a_caller_is_cancelled_and_connections_are_bounded() {
    let server = Postgres::start(USERS);
    let slow = "select id as key, name, pg_sleep(600)::text from users where id = any($1)";
    let loader = Arc::new(SqlLoader::new(server.database(), slow));
    let (callers, _) = keep_loading(&loader, 64);
    let connections = "select count(*) from pg_stat_activity where application_name = 'groupcache-node'";
    let running = format!("{connections} and state = 'active' and query like '%pg_sleep%'");
    while server.run(&running) != "4" {}
    assert_eq!(server.run(connections), "4");
    drop(callers);
    while server.run(&running) != "0" {}
}

/// Catches: a load that fails because the server has ended an idle connection.
#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_the_server_has_ended_fails_no_load() {
    let server = Postgres::start(USERS);
    let loader = SqlLoader::new(server.database(), "select id as key, name from users where id = any($1)");
    for key in 1..=20 {
        assert_eq!(loader.get(key.to_string()).await, value(&format!("name {key}")));
        server.run(END_CONNECTIONS);
    }
}

/// Catches: a password in a message, a new password that needs a restart, and a login at another server.
#[tokio::test(flavor = "multi_thread")]
async fn a_changed_password_is_used_and_the_certificate_is_checked() {
    let server = Postgres::start(USERS);
    let query =
        "select id as key, ssl::text from users, pg_stat_ssl where id = any($1) and pid = pg_backend_pid()";
    let loader = SqlLoader::new(server.secured(&server.certificate, NAME), query);
    assert_eq!(loader.get("1").await, value("true"));

    server.run(&format!("alter role postgres password 'the second password'; {END_CONNECTIONS}"));
    let (code, reason) = loader.get("1").await.unwrap_err();
    assert!(code == UNAVAILABLE && reason.contains("password authentication failed"), "{reason}");
    assert!(!reason.contains(PASSWORD), "{reason}");
    loader.set_password("the second password\n");
    loader.wait_for("1", &value("true")).await;

    let other = rcgen::generate_simple_self_signed([NAME.to_owned()]).unwrap().cert.pem();
    for (database, expected) in [
        (server.secured(&other, NAME), "certificate"),
        (server.secured(&server.certificate, "another.example"), "certificate"),
    ] {
        let loader = SqlLoader::new(database, query);
        loader.set_password("the second password");
        let answer = loader.get("1").await;
        assert!(matches!(&answer, Err((UNAVAILABLE, reason)) if reason.contains(expected)), "{answer:?}");
    }
}
