//! The audit finds the rows of a PostgreSQL table that change without a Remove, unless a change feed removes them.

use std::fs;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::postgres::{self, PASSWORD};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::wait;
use groupcache_postgres_server::server::Server;
use serde_json::{Value, json};

use crate::missed_removes::application::{
    Application, KEYS, describe_outcomes, find_forgotten, outcomes, total,
};
use crate::missed_removes::{Callers, GROUP, audited_group, ensure_no_other_is_missed};

const NAME: &str = "missed_removes_postgres";
const FEED_LIMIT: Duration = Duration::from_secs(60);

/// A group with the same rows, and a change feed.
const FOLLOWED: &str = "followed";

const TABLE: &str = "create table items (id int primary key, version bigint);
    insert into items select n, 0 from generate_series(0, 999) n;
    create publication cache for table items;";

struct SqlApplication {
    server: Server,
    callers: Callers,
}

impl Application for SqlApplication {
    const TTL: Duration = Duration::from_secs(30);

    fn read_all(&mut self) -> Result<()> {
        self.callers.read(GROUP, KEYS)?;
        self.callers.read(FOLLOWED, KEYS)
    }

    fn change(&mut self, Range { start, end }: Range<usize>) -> Result<()> {
        let update = format!("update items set version = version + 1 where id >= {start} and id < {end}");
        self.server.client.run(&update).map(drop)
    }

    fn remove(&mut self, keys: Range<usize>) -> Result<()> {
        self.callers.remove(GROUP, keys)
    }
}

fn configuration(server: &Server) -> Value {
    let ttl = SqlApplication::TTL.as_secs();
    json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [audited_group(GROUP, "items", ttl), audited_group(FOLLOWED, "items", ttl)],
        "loaders": [{"name": "items", "sql": {
            "database": "shop", "query": "select id as key, version from items where id = any($1)",
        }}],
        "databases": [{
            "name": "shop", "address": server.client.address.to_string(), "database": "postgres", "secretName": "login",
        }],
        "changeFeeds": [{"database": "shop", "publication": "cache", "tables": [
            {"name": "items", "groups": [FOLLOWED], "key": "{id}"},
        ]}],
    })
}

fn run() -> Result<String> {
    let server = postgres::start(&format!("{NAME}-database"))?;
    server.client.run(TABLE)?;
    let logins = tempfile::tempdir()?;
    fs::write(logins.path().join("login_username"), "postgres")?;
    fs::write(logins.path().join("login_password"), PASSWORD)?;
    let folder = logins.path().to_str().context("the folder has no UTF-8 name")?;
    let flags = ["--secret-dir", folder, "--memory-limit", "512Mi"];
    let nodes = Nodes::start_as(&flags, NAME, 3, &configuration(&server))?;
    nodes.wait_serving()?;
    wait::until("the feed to catch up at all nodes", FEED_LIMIT, || {
        let caught_up = total(&nodes, "feed_whole", "")?;
        ensure!(caught_up == nodes.nodes.len(), "it has at {caught_up}");
        Ok(())
    })?;

    let mut application = SqlApplication { server, callers: Callers::connect(&nodes)? };
    let found = find_forgotten(&mut application, &nodes, GROUP)?;
    ensure_no_other_is_missed(&nodes, GROUP)?;
    let followed = format!("with a change feed: {}", describe_outcomes(&nodes, FOLLOWED)?);
    ensure!(outcomes(&nodes, FOLLOWED, "same")? > KEYS.len(), "{followed}");
    ensure!(outcomes(&nodes, FOLLOWED, "missed")? == 0, "{followed}");
    Ok(format!("{found}; {followed}"))
}

/// Catches: batched loads that are not compared, and removals by a feed that the audit does not see.
#[test]
fn rows_that_change_without_a_remove_are_found_unless_a_feed_removes_them() {
    let scenario = Scenario::begin(NAME);
    scenario.end(&run().unwrap());
}
