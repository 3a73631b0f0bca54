//! The PostgreSQL demo: the cluster from `docs/postgres.md` in front of a temporary database.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use groupcache_launcher::metrics::Metrics;
use groupcache_launcher::ports;
use groupcache_postgres_server::client::Client;
use groupcache_postgres_server::server::{Options, Server};
use groupcache_tools::host;
use groupcache_tools::progress::Progress;
use minreq::Method;
use serde_json::{Value, json};

use crate::demo::http;
use crate::demo::local::{LocalNodes, wait_for};
use crate::demo::steps::NODES;

/// The cluster's manifest. It refers to the database, table, role and publication below.
const FILE: &str = "examples/postgres/cachecluster.yaml";

const DATABASE: &str = "shop";
const TABLE: &str = "create table users (id int primary key, name text, email text);
    insert into users values (1, 'Ada Lovelace', 'ada@example.org');
    create role cache login replication password 'change-me';
    grant select on users to cache;
    create publication groupcache for table users";

/// Without this limit, the nodes would warn that the WAL can fill the disk.
const SETTINGS: &str = "max_slot_wal_keep_size = '1GB'";

const ROW: &str = "/v1/groups/users/keys/1";
const GETS: usize = 1_000;
const COMMITS: usize = 20;

/// The time between two checks. It limits the precision of the delays.
const PAUSE: Duration = Duration::from_millis(1);

/// The results of the PostgreSQL demo.
pub(crate) struct PostgresResults {
    /// The value before the commits, and after them.
    rows: [String; 2],
    /// The number of queries caused by Gets of the unchanged row.
    queries: u64,
    /// For each commit, the time until every node returned the new row; sorted.
    delays: Vec<Duration>,
}

/// Creates the database, starts the nodes, reads a row and updates it. Cleans up afterwards.
///
/// # Errors
/// When a step fails, or a node keeps serving a stale row.
pub(crate) fn run(node: &Path, groupcachectl: &Path, progress: &Progress) -> Result<PostgresResults> {
    let server = progress.step("creating a PostgreSQL database with a users table", start_database)?;
    let nodes = progress.step(&format!("starting the nodes from {FILE}"), || {
        let file = host::workspace().join(FILE).display().to_string();
        let loader = format!("--loader=users={}", server.client.address);
        let nodes = LocalNodes::start(node, groupcachectl, &[&file, &loader])?;
        wait_for("catch up with the change feed", PAUSE, || {
            Ok(sum(&nodes, "groupcache_feed_whole")? == NODES as u64)
        })?;
        Ok(nodes)
    })?;
    let get = |at: usize| http::send(Method::Get, &nodes.data_addresses[at % NODES], ROW, "");
    let before = progress.step("1,000 Gets of one row, spread over all nodes", || {
        // On a busy machine, the first database login can exceed the load timeout.
        wait_for("load the row", PAUSE, || Ok(get(0).is_ok()))?;
        (2..GETS).try_for_each(|at| get(at).map(drop))?;
        get(0)
    })?;
    let queries = sum(&nodes, "groupcache_loads_total")?;
    let commit = |number: usize| {
        let name = format!("Ada King {number}");
        server.client.run_in(DATABASE, &format!("update users set name = '{name}' where id = 1"))?;
        let committed = Instant::now();
        let name = json!(name).to_string();
        (0..NODES)
            .try_for_each(|at| wait_for("return the new row", PAUSE, || Ok(get(at)?.contains(&name))))?;
        Ok(committed.elapsed())
    };
    let mut delays: Vec<Duration> = progress
        .step("updating the row with psql (no Remove) and reading it from every node", || {
            (1..=COMMITS).map(commit).collect()
        })?;
    delays.sort();
    Ok(PostgresResults { rows: [before, get(0)?], queries, delays })
}

fn start_database() -> Result<Server> {
    let address = ports::free(1)?[0];
    // Other users of this machine must not log in as the superuser.
    let password = format!("{:x}", RandomState::new().hash_one(address));
    let options = Options { settings: SETTINGS, ..Options::default() };
    let server = Server::start(Client::new(address, &password), &options)?;
    server.client.run(&format!("create database {DATABASE}"))?;
    server.client.run_in(DATABASE, TABLE)?;
    Ok(server)
}

/// The sum of a metric across all nodes.
fn sum(nodes: &LocalNodes, metric: &str) -> Result<u64> {
    let admins =
        nodes.admin_addresses.iter().map(|address| address.parse()).collect::<Result<Vec<_>, _>>()?;
    Ok(Metrics::read(admins)?.sum(metric, &[]).unwrap_or_default() as u64)
}

impl PostgresResults {
    /// The median and maximum delay, in milliseconds.
    fn milliseconds(&self) -> [f64; 2] {
        [COMMITS / 2, COMMITS - 1].map(|at| self.delays[at].as_secs_f64() * 1_000.0)
    }

    /// The results as text.
    pub(crate) fn text(&self) -> String {
        let PostgresResults { rows: [before, after], queries, .. } = self;
        let [median, longest] = self.milliseconds();
        format!(
            "initial row              {before}\n\
             queries for 1,000 Gets   {queries}\n\
             after {COMMITS} commits         {after}\n\
             visible on all {NODES} nodes   {median:.1} ms after a commit (median), {longest:.1} ms (max)\n\n\
             To cache your own table, see docs/postgres.md"
        )
    }

    /// The results as JSON.
    pub(crate) fn json(&self) -> Value {
        let [median, longest] = self.milliseconds();
        json!({
            "rowBefore": self.rows[0], "rowAfter": self.rows[1], "gets": GETS, "queries": self.queries,
            "commits": COMMITS, "medianMilliseconds": median, "longestMilliseconds": longest,
        })
    }
}
