//! Random writes, migrations, restarts, restores and failovers, after which every cached row must equal the database's.
//!
//! Values do not expire, so a missed change stays. `GROUPCACHE_TEST_SEED` replaces the seeds of the long run.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::fed_cluster::{FedCluster, settings};
use crate::movable_address::MovableAddress;
use crate::postgres_server::{Postgres, until};

const KEYS: u32 = 12;

/// Each group, which is also a table, with what its query reads.
const GROUPS: [(&str, &str); 4] =
    [("plain", "plain"), ("parts", "parts"), ("items", "items"), ("people", "names")];

const SCHEMA: &str = "create type plain_state as enum ('a'); create type parts_state as enum ('a');
    create type items_state as enum ('a'); create type people_state as enum ('a');
    create table plain (id int primary key, v text, state plain_state);
    create table parts (id int primary key, v text, state parts_state) partition by range (id);
    create table low partition of parts for values from (0) to (6);
    create table high partition of parts for values from (6) to (99);
    create table items (id int primary key, v text, state items_state);
    create table child (primary key (id)) inherits (items);
    create table people (id int primary key, v text, state people_state); create view names as table people;
    create publication cache for table plain, parts, items, people";

// In the statements, `{t}` is the table, `{k}` a random key, and `{n}` a number that was not used before.

/// Adds the missing rows.
const FILL: &str =
    "insert into {t} select n, '{n}', enum_first(null::{t}_state) from generate_series(0, 10) n
    where n not in (select id from {t})";

const OF_ALL: [&str; 7] = [
    "update {t} set v = '{n}' where id % 3 = {k} % 3",
    "delete from {t} where id % 4 = {k} % 4",
    "delete from {t} where id = 11; update {t} set id = 11 where id = {k}",
    "truncate {t}",
    FILL,
    "do $$ begin execute format('alter type {t}_state rename value %L to ''s{n}''', enum_first(null::{t}_state)); end $$",
    "alter publication cache drop table {t}; update {t} set v = '{n}'; alter publication cache add table {t}",
];

/// The migrations of each of [`GROUPS`]. Their statements commit one by one.
const MIGRATIONS: [&[&str]; 4] = [
    &[
        "alter table plain alter v type text using '{n}'",
        "create table copy (like plain including all); insert into copy select id, '{n}', state from plain; \
         alter publication cache add table copy; alter table plain rename to former; alter table copy rename to plain; \
         drop table former",
        "drop table plain; create table plain (id int primary key, v text, state plain_state); \
         insert into plain values ({k}, '{n}'); alter publication cache add table plain",
    ],
    &[
        "truncate high",
        "alter table parts detach partition low; update low set v = '{n}'; \
         alter table parts attach partition low for values from (0) to (6)",
        "drop table high; create table high partition of parts for values from (6) to (99); \
         insert into parts values (6, '{n}')",
        "alter table low replica identity full; update parts set v = '{n}'; alter table low replica identity default",
    ],
    &[
        "alter table child no inherit items; update child set v = '{n}'; alter table child inherit items",
        "delete from items where id = {k}; insert into child values ({k}, '{n}')",
        // The new child is not published until the advice is followed.
        "drop table child; delete from items where id = {k}; create table child (primary key (id)) inherits (items); \
         insert into child values ({k}, '{n}')",
    ],
    &["create or replace view names as select id, v || '{n}' as v, state from people"],
];

/// What happens to the whole database or cluster in a round.
#[derive(Clone, Copy, Debug)]
enum Event {
    None,
    Restart,
    Crash,
    Restore,
    Failover,
    /// A failover after which the former primary still runs.
    Switchover,
    /// The migrations happen while the node that reads the feed is down.
    NodeRestart,
    PublicationGap,
}

struct World {
    fed: FedCluster,
    server: Postgres,
    former: Option<Postgres>,
    address: MovableAddress,
    random: StdRng,
    /// Everything that has happened, for the message of a failure.
    log: Vec<String>,
}

fn query(source: &str) -> String {
    format!("select id as key, concat(v, '/', state) from {source} where id = any($1)")
}

impl World {
    async fn start(seed: u64) -> Self {
        let server = Postgres::start(SCHEMA);
        let address = MovableAddress::to(server.process.client.address).await;
        let each = |make: fn(&str, &str) -> Value| json!(GROUPS.map(|(name, source)| make(name, source)));
        let tables = each(|name, _| json!({"name": name, "groups": [name], "key": "{id}"}));
        let mut settings = settings(&server, &Value::Null, &tables);
        settings["databases"][0]["address"] = json!(address.address);
        settings["groups"] = each(
            |name, _| json!({"name": name, "loaderName": name, "maxBytes": "1Mi", "negativeTtlSeconds": 3600}),
        );
        settings["loaders"] =
            each(|name, source| json!({"name": name, "sql": {"database": "shop", "query": query(source)}}));
        let fed = FedCluster::start(3, &settings).await;
        let random = StdRng::seed_from_u64(seed);
        let mut world =
            World { fed, server, former: None, address, random, log: vec![format!("seed {seed}")] };
        world.rewrite_all();
        world.settle().await;
        world
    }

    fn run(&mut self, table: &str, statements: &str) {
        let key = self.random.random_range(0..KEYS).to_string();
        let number = self.log.len().to_string();
        let statements = statements.replace("{t}", table).replace("{k}", &key).replace("{n}", &number);
        let mut psql = self.server.process.client.command("psql");
        psql.args(["--no-psqlrc", "--set=ON_ERROR_STOP=1"]);
        let is_block = statements.starts_with("do ");
        for statement in if is_block { vec![&*statements] } else { statements.split("; ").collect() } {
            psql.args(["--command", statement]);
        }
        let output = psql.output().unwrap();
        self.log.push(statements);
        assert!(output.status.success(), "{}: {:#?}", String::from_utf8_lossy(&output.stderr), self.log);
    }

    fn rewrite_all(&mut self) {
        for (table, _) in GROUPS {
            self.run(table, &format!("{FILL}; update {{t}} set v = '{{n}}'"));
        }
    }

    /// Changes each table once, so that no Flush for one change hides the miss of another.
    fn change_tables(&mut self) {
        for ((table, _), migrations) in GROUPS.into_iter().zip(MIGRATIONS) {
            let choices = if self.random.random() { migrations } else { &OF_ALL };
            let choice = choices[self.random.random_range(0..choices.len())];
            self.run(table, choice);
        }
    }

    async fn play(&mut self, event: Event) {
        self.log.push(format!("{event:?}"));
        match event {
            Event::None => self.change_tables(),
            Event::Restart => {
                self.change_tables();
                self.server.process.restart().unwrap();
            }
            Event::Crash => {
                self.change_tables();
                self.server.process.crash();
                self.server.process.launch().unwrap();
            }
            Event::Restore => {
                self.server.process.take_snapshot().unwrap();
                self.rewrite_all();
                self.settle().await;
                self.server.process.restore_snapshot().unwrap();
            }
            Event::Failover | Event::Switchover => {
                let standby = self.server.standby();
                standby.run("select pg_promote()");
                // The new primary lacks these commits.
                self.rewrite_all();
                self.settle().await;
                self.address.move_to(standby.process.client.address);
                let former = std::mem::replace(&mut self.server, standby);
                self.former = matches!(event, Event::Switchover).then_some(former);
            }
            Event::NodeRestart => {
                let reader = self.reader().await;
                let name = self.fed.kill(reader).await;
                self.change_tables();
                self.fed.add(&name, self.log.len() as u64).await;
            }
            Event::PublicationGap => {
                let via_root = self.random.random::<bool>();
                self.run("", "alter publication cache set (publish = 'truncate')");
                self.rewrite_all();
                let options = format!(
                    "publish = 'insert, update, delete, truncate', publish_via_partition_root = {via_root}"
                );
                self.run("", &format!("alter publication cache set ({options})"));
            }
        }
        self.settle().await;
    }

    /// The node that removes a change.
    async fn reader(&self) -> usize {
        const REMOVED: &str = "groupcache_feed_keys_total";
        let mut before = Vec::new();
        for node in 0..3 {
            before.push(self.fed.metric(node, REMOVED).await);
        }
        loop {
            self.server.run("insert into people values (99); delete from people where id = 99");
            for (node, before) in before.iter().enumerate() {
                if self.fed.metric(node, REMOVED).await > *before {
                    return node;
                }
            }
        }
    }

    /// Fails if a node has a row that differs from the database's. Loads the rows that are not cached.
    async fn compare(&self) -> Result<(), String> {
        for (group, source) in GROUPS {
            let value = format!("select concat(v, '/', state) from {source} where id = n");
            let rows = self
                .server
                .run(&format!("select '=' || coalesce(({value}), '') from generate_series(0, {KEYS} - 1) n"));
            for node in 0..3 {
                for (key, row) in rows.lines().enumerate() {
                    let cached = self.fed.value_in(node, group, &key.to_string()).await?;
                    if cached != row[1..] {
                        return Err(format!(
                            "{group} {key} is {cached:?} at node {node}, not {row}: {:#?}",
                            self.log
                        ));
                    }
                }
            }
        }
        Ok(())
    }

    /// Waits until all rows are right, and cached without a TTL. A fault that persists must come with its repair.
    async fn settle(&mut self) {
        until(async || self.compare().await).await;
        let is_published = "select count(*) from pg_publication_rel where prrelid = 'child'::regclass";
        if self.server.run(is_published) == "0" {
            let finding = self.fed.wait_for_finding("add table public.child").await;
            self.run("", finding.split_once("run: ").unwrap().1);
        }
        self.server
            .wait_for("select count(*) from pg_replication_slots where active and not temporary", "1")
            .await;
        self.fed.wait_until_caught_up().await;
        until(async || self.compare().await).await;
    }
}

/// Plays these events in random order. A `pause` lets the Flushes and short TTLs of a round pass, which could otherwise
/// hide a miss in the next one.
async fn play(seed: u64, mut events: Vec<Event>, pause: Duration) {
    let mut world = World::start(seed).await;
    events.shuffle(&mut world.random);
    for event in events {
        if !pause.is_zero() {
            sleep(pause).await;
            world.settle().await;
        }
        world.play(event).await;
    }
}

/// Catches: any change of a query's result that stays unnoticed.
#[tokio::test(flavor = "multi_thread")]
async fn no_row_stays_stale() {
    use Event::{NodeRestart, None, Restore, Switchover};
    play(1, vec![None, None, None, NodeRestart, Restore, Switchover], Duration::ZERO).await;
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn no_row_stays_stale_in_many_rounds() {
        use Event::{Crash, Failover, NodeRestart, PublicationGap, Restart, Restore, Switchover};
        let seed = std::env::var("GROUPCACHE_TEST_SEED").map(|seed| vec![seed.parse().unwrap()]);
        for seed in seed.unwrap_or(vec![2, 3]) {
            let mut events = vec![
                Restart,
                Crash,
                Restore,
                Failover,
                Switchover,
                NodeRestart,
                PublicationGap,
                PublicationGap,
            ];
            events.resize(24, Event::None);
            play(seed, events, Duration::from_secs(5)).await;
        }
    }
}
