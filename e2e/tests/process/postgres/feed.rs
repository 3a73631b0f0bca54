//! Five nodes follow a table's change feed through failures of the nodes and of the database.
//!
//! A commit is invalidated at all of them within milliseconds, and none of 200,000 changes is lost.
//!
//! Guarantee: P11.

mod failed_node;
mod failover;
mod many;
mod outage;
mod watch;

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::caller::Caller;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::postgres::{self, PASSWORD};
use groupcache_e2e::resident_memory::ResidentMemory;
use groupcache_e2e::scenario::{Scenario, format_count, format_time};
use groupcache_e2e::wait;
use groupcache_postgres_server::server::Server;
use serde_json::{Value, json};
use tempfile::TempDir;

use self::watch::{Readers, Writers, get};

const NODES: usize = 5;
const ROWS: usize = 1_000;
const LIMIT: Duration = Duration::from_secs(120);
/// Generous, because a change may wait behind a transaction of a million rows.
const MAX_CHANGE_TIME: Duration = Duration::from_secs(600);
const LONG_WAIT: Duration = Duration::from_millis(200);

const TABLE: &str = "create table items (id int primary key, version bigint);
    insert into items select n, 0 from generate_series(0, 999) n;
    create publication cache for table items;";

/// How many changes the writers make during the failures.
const CHANGES: u64 = 200_000;

/// The nodes and their database. The nodes are stopped first.
struct FeedCluster {
    nodes: Nodes,
    server: Server,
    _logins: TempDir,
}

impl FeedCluster {
    /// Starts both, and waits until all nodes follow all changes.
    fn start(name: &str) -> Result<Self> {
        Self::start_with(name, postgres::start(&format!("{name}-database"))?, NODES)
    }

    /// Like `start`, with a given database and number of nodes.
    fn start_with(name: &str, server: Server, count: usize) -> Result<Self> {
        Self::start_by(server, |flags, mut configuration| {
            configuration["invalidation"] = json!({"stalenessBoundSeconds": 2});
            Nodes::start_as(flags, name, count, &configuration)
        })
    }

    /// Like `start`, with a function that starts nodes from their flags and configuration.
    fn start_by(server: Server, start_nodes: impl FnOnce(&[&str], Value) -> Result<Nodes>) -> Result<Self> {
        server.client.run(TABLE)?;
        let logins = tempfile::tempdir()?;
        for (file, text) in [("login_username", "postgres"), ("login_password", PASSWORD)] {
            fs::write(logins.path().join(file), text)?;
        }
        let configuration = json!({
            "groups": [
                {"name": "items", "maxBytes": "64Mi"},
                {"name": "expiring", "maxBytes": "1Mi", "ttlSeconds": 1, "staleIfErrorSeconds": 600},
            ],
            "loaders": [{"name": "items", "sql": {
                "database": "shop", "query": "select id as key, version from items where id = any($1)",
            }}],
            "databases": [{"name": "shop", "address": server.client.address.to_string(), "database": "postgres", "secretName": "login"}],
            "changeFeeds": [{"database": "shop", "publication": "cache", "tables": [
                {"name": "items", "groups": ["items"], "key": "{id}"},
            ]}],
            "resources": {"limits": {"memory": "256Mi"}},
        });
        let folder = logins.path().to_str().context("the folder has no UTF-8 name")?;
        let nodes = start_nodes(&["--secret-dir", folder, "--memory-limit", "256Mi"], configuration)?;
        nodes.wait_serving()?;
        let cluster = Self { nodes, server, _logins: logins };
        cluster.wait_caught_up()?;
        Ok(cluster)
    }

    /// Waits until all nodes report that the feed is caught up.
    fn wait_caught_up(&self) -> Result<()> {
        wait::until("the feed to catch up at all nodes", LIMIT, || {
            for node in &self.nodes.nodes {
                let caught_up = node.metric("groupcache_feed_whole{database=\"shop\"}")?;
                ensure!(caught_up == Some(1.0), "node {}: {caught_up:?}", node.name);
            }
            Ok(())
        })
    }

    /// How often the nodes have flushed a group.
    fn flushes(&self) -> Result<f64> {
        let name = "groupcache_feed_flushes_total{database=\"shop\"}";
        self.nodes.nodes.iter().map(|node| Ok(node.metric(name)?.unwrap_or_default())).sum()
    }

    /// The node that reads the changes.
    fn reader(&self) -> Result<usize> {
        let name = "groupcache_feed_keys_total{database=\"shop\"}";
        let removed = |at: usize| self.nodes.nodes[at].metric(name).ok().flatten();
        let before: Vec<_> = (0..self.nodes.nodes.len()).map(removed).collect();
        self.server.client.run("update items set version = version + 1 where id = 0")?;
        wait::until("a node that removes a change", LIMIT, || {
            (0..before.len()).find(|at| removed(*at) > before[*at]).context("there is none")
        })
    }

    /// Changes a row, and measures from the response of the database until each node returns the new version.
    fn time_of_change(&self, callers: &mut [Caller], key: usize) -> Result<Duration> {
        // A row that is not cached would be fresh immediately.
        callers.iter_mut().try_for_each(|caller| get(caller, key).map(drop))?;
        let change = format!("update items set version = version + 1 where id = {key} returning version");
        let version: u64 = self.server.client.run(&change)?.parse()?;
        let committed = Instant::now();
        for caller in callers {
            while get(caller, key)? != version {
                ensure!(committed.elapsed() < MAX_CHANGE_TIME, "row {key} is still stale at a node");
                // In a long wait these Gets would take one core from the database that they wait for.
                if committed.elapsed() > LONG_WAIT {
                    thread::sleep(LONG_WAIT / 10);
                }
            }
        }
        Ok(committed.elapsed())
    }

    /// The peak memory of a node, in KiB.
    fn peak(&mut self, node: usize) -> Result<u64> {
        Ok(ResidentMemory::of(self.nodes.nodes[node].process()?.id())?.peak_kib)
    }

    /// Waits until each node has each row as it is in the database.
    fn wait_equal(&self) -> Result<()> {
        let rows = watch::versions(&self.server.client)?;
        for address in self.nodes.data() {
            let mut caller = Caller::of(address);
            wait::until("the rows of the database at each node", LIMIT, || {
                let is_old = |(key, version): (usize, &u64)| {
                    Ok::<_, anyhow::Error>(get(&mut caller, key)? != *version)
                };
                let old = rows.iter().enumerate().map(is_old).collect::<Result<Vec<_>>>()?;
                let count = old.iter().filter(|is_old| **is_old).count();
                ensure!(count == 0, "{count} are stale at {address}");
                Ok(())
            })?;
        }
        Ok(())
    }
}

/// Catches: a change that does not reach busy nodes, and a large transaction that takes the memory of the node that
/// reads it. The times are reported, not checked: they depend on the machine.
#[test]
fn a_commit_invalidates_its_rows_at_all_nodes() {
    let time = || -> Result<String> {
        let mut cluster = FeedCluster::start("feed-time")?;
        let readers = Readers::begin(&cluster.nodes.data());
        let mut callers: Vec<Caller> = cluster.nodes.data().into_iter().map(Caller::of).collect();
        let times = (0..ROWS).map(|row| cluster.time_of_change(&mut callers, row));
        let mut times = times.collect::<Result<Vec<_>>>()?;
        times.sort();
        let [median, p99] = [ROWS / 2, ROWS * 99 / 100].map(|at| times[at].as_secs_f64() * 1_000.0);

        let reader = cluster.reader()?;
        let before = cluster.peak(reader)?;
        cluster.server.client.run("insert into items select n, 0 from generate_series(1000, 1000999) n")?;
        let next = cluster.time_of_change(&mut callers, 1)?;
        let gets = readers.end()?;
        // The database needs much longer to send updates than inserts.
        cluster.server.client.run("update items set version = version + 1 where id >= 1000")?;
        let after_update = cluster.time_of_change(&mut callers, 2)?;
        let taken = (cluster.peak(reader)? - before) >> 10;
        ensure!(taken <= 32, "the large transaction takes {taken} MiB");
        Ok(format!(
            "{gets} at {NODES} nodes; a commit is invalidated at all of them after {median:.1} ms, p99 {p99:.1} ms; after an insert of 1,000,000 rows the next one takes {}, after an update of them without callers {}, and the node that reads {taken} MiB more",
            format_time(next),
            format_time(after_update)
        ))
    };
    let scenario = Scenario::begin("postgres::feed, time");
    scenario.end(&time().unwrap());
}

/// Catches: a change that is lost with the node that read it, or that is removed much later.
#[test]
fn no_change_is_lost_through_failures() {
    let run = || -> Result<String> {
        let mut cluster = FeedCluster::start("feed-failures")?;
        let mut readers = Readers::begin(&cluster.nodes.data());
        readers.follow(&cluster.server.client);
        let writers = Writers::begin(&cluster.server.client);

        let killed = cluster.reader()?;
        cluster.nodes.nodes[killed].process()?.signal("KILL")?;
        cluster.reader()?;
        cluster.nodes.launch(killed)?;
        cluster.wait_caught_up()?;

        let frozen = cluster.reader()?;
        cluster.nodes.nodes[frozen].process()?.signal("STOP")?;
        cluster.reader()?;
        cluster.nodes.nodes[frozen].process()?.signal("CONT")?;
        cluster.wait_caught_up()?;

        for node in 0..NODES {
            cluster.nodes.stop(node)?;
            cluster.nodes.launch(node)?;
            cluster.wait_caught_up()?;
        }
        cluster.server.restart()?;
        cluster.wait_caught_up()?;
        let changes = writers.end(CHANGES)?;
        cluster.wait_equal()?;
        Ok(format!(
            "{} changes through a killed and a frozen reader, a rolling restart and a restart of the database: none lost; {}, none older than {}",
            format_count(changes),
            readers.end()?,
            format_time(watch::MAX_LAG),
        ))
    };
    let scenario = Scenario::begin("postgres::feed, failures");
    scenario.end(&run().unwrap());
}
