//! Nodes leave connections to the application where a role, a database or a pooler limits them.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use groupcache_launcher::ports::free_port;
use groupcache_postgres::connection::{Connection, Limits};
use groupcache_postgres_server::pooler::{Mode, Pooler};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::fed_cluster::{FedCluster, settings, sql};
use crate::postgres_server::{Local, PASSWORD, Postgres, until};

const MINUTE: Duration = Duration::from_secs(60);

/// The value of every key is the number of loads that run beside its own, including that.
const QUERY: &str = "select id as key, loads() from unnest($1::int[]) id where id = any($1)";
const LOADS: &str = "create function loads() returns bigint language plpgsql as $$ begin
    perform pg_sleep(0.1);
    return (select count(*) from pg_stat_activity where application_name = 'groupcache-node' and state = 'active');
    end $$";

/// Three nodes, whose pools could open 24 connections.
struct Nodes {
    fed: FedCluster,
    next_key: AtomicUsize,
}

impl Nodes {
    async fn start(server: &Postgres, address: SocketAddr, user: &str) -> Self {
        let mut settings = settings(server, &sql(QUERY), &json!([]));
        let url = format!("postgres://{user}@{address}/postgres?sslmode=disable");
        settings["databases"] = json!([{"name": "shop", "url": url, "secretName": "login"}]);
        settings["changeFeeds"] = json!([]);
        Nodes { fed: FedCluster::start_unfed(3, &settings).await, next_key: AtomicUsize::new(1) }
    }

    /// Gets more new keys at once than the pools can load, and returns the values of those that succeed.
    async fn flood(&self) -> Vec<usize> {
        let gets = (0..36).map(async |caller| {
            let key = self.next_key.fetch_add(1, Ordering::Relaxed).to_string();
            self.fed.value_in(caller % 3, "users", &key).await
        });
        join_all(gets).await.into_iter().flatten().map(|loads| loads.parse().unwrap()).collect()
    }

    /// The most loads that ran at once, among a hundred.
    async fn most_loads(&self) -> usize {
        let mut values = Vec::new();
        until(async || {
            values.extend(self.flood().await);
            if values.len() >= 100 { Ok(()) } else { Err(format!("only {} Gets succeeded", values.len())) }
        })
        .await;
        values.into_iter().max().unwrap()
    }
}

/// Opens connections as an application's pool does, and runs a statement on each.
async fn application(address: SocketAddr, user: &str, count: usize) -> Vec<Connection> {
    let connect = async |_| {
        let connection = Connection::open(&Local::at(address, user)).await.unwrap();
        connection.query(Limits { statement: MINUTE, lock: MINUTE }, "select", &[]).await.unwrap();
        connection
    };
    timeout(MINUTE, join_all((0..count).map(connect))).await.expect("the application gets its connections")
}

async fn nodes_take_half_of_the_limit_of(object: &str) {
    let server = Postgres::start(&format!(
        "{LOADS}; create role shop login password '{PASSWORD}'; alter {object} connection limit 12"
    ));
    let address = server.process.client.address;
    let nodes = Nodes::start(&server, address, "shop").await;
    let most = nodes.most_loads().await;
    assert!(most <= 6, "{most} loads at once");
    // An autovacuum worker may count against the limit of a database.
    application(address, "shop", 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_take_half_of_the_connections_of_their_role() {
    nodes_take_half_of_the_limit_of("role shop").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_take_half_of_the_connections_of_their_database() {
    nodes_take_half_of_the_limit_of("database postgres").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn in_session_mode_nodes_take_half_of_a_poolers_default_size() {
    let server = Postgres::start(LOADS);
    let pooler = Pooler::start_in(Mode::Session, &server.process.client, free_port(), 20).unwrap();
    let most = Nodes::start(&server, pooler.client.address, "postgres").await.most_loads().await;
    // Each node may also be finding out the pooler's mode, with one more connection.
    assert!(most <= 9 + 3, "{most} loads at once");
}

/// Nodes cannot see the size of the pool, and here they would fill it.
#[tokio::test(flavor = "multi_thread")]
async fn in_session_mode_the_application_gets_every_backend_of_a_small_pooler() {
    const BACKENDS: usize = 4;
    let server = Postgres::start(LOADS);
    let pooler = Pooler::start_in(Mode::Session, &server.process.client, free_port(), BACKENDS).unwrap();
    let address = pooler.client.address;
    let nodes = Nodes::start(&server, address, "postgres").await;
    let loads_succeed = async || nodes.flood().await.pop().ok_or("every Get fails".to_owned());
    until(loads_succeed).await;
    let floods = async {
        loop {
            nodes.flood().await;
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        connections = application(address, "postgres", BACKENDS) => drop(connections),
        () = floods => {}
    }
    until(loads_succeed).await;
    // Now the nodes are idle.
    application(address, "postgres", BACKENDS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn in_transaction_mode_nodes_use_their_whole_pools() {
    let server = Postgres::start(&LOADS.replace("0.1", "1"));
    let pooler = Pooler::start(&server.process.client, free_port(), 30).unwrap();
    let nodes = Nodes::start(&server, pooler.client.address, "postgres").await;
    until(async || {
        let most = nodes.flood().await.into_iter().max();
        if most > Some(9 + 3) { Ok(()) } else { Err(format!("{most:?} loads at once")) }
    })
    .await;
}
