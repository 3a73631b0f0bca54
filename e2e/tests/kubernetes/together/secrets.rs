//! PostgreSQL databases are added to a running cluster and a login is replaced. No pod restarts, and no load fails.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME, condition};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::load::PodLoad;
use groupcache_e2e::loader::PodLoader;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::postgres::{self, PASSWORD};
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::wait;
use groupcache_postgres_server::client::Client;
use groupcache_postgres_server::server::Server;
use serde_json::json;

/// The operator looks at Secrets every 30 s, and a kubelet needs up to two of its syncs.
const LIMIT: Duration = Duration::from_secs(300);

/// Rows for the keys of `groupcachectl load`, and two logins.
const STATEMENTS: &str = "create table rows (name text primary key, id int);
    insert into rows select 'key-' || n, n from generate_series(0, 999) n;
    create role first login password 'first password'; create role second login password 'second password';
    grant select on rows to first, second;";

/// Catches: a database or a password that needs new pods; a configuration that nodes get before the login.
#[test]
fn new_databases_and_logins_restart_no_pod_and_fail_no_load() {
    scenario("secrets", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let loader = PodLoader::deploy(kubectl)?;
        let server = start_server(&network)?;
        let spec = ClusterSpec { bound_seconds: 2, ..ClusterSpec::three_nodes(loader.target()) };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        let before = cluster.pods()?;

        apply_login(kubectl, "first", "first")?;
        let first = add_database(kubectl, &cluster, &server, "first")?;
        let callers = ["--group", "first", "--keys", "1000", "--callers=8", "--rate=100", "--until-signal"];
        let load = PodLoad::start(kubectl, "callers", &cluster.address(), &callers)?;
        wait::until("all nodes to query the database", LIMIT, || {
            let nodes = logins(&server, "first")?;
            ensure!(nodes == 3, "{nodes} nodes do");
            Ok(())
        })?;

        let started = Instant::now();
        apply_login(kubectl, "first", "second")?;
        wait::until("all nodes to use the second login", LIMIT, || {
            // Nodes keep a connection for up to ten minutes, unless the server ends it.
            server.client.run("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'first' and state = 'idle'")?;
            let old = logins(&server, "first")?;
            let new = logins(&server, "second")?;
            ensure!(old == 0 && new == 3, "{old} nodes use the first login, {new} the second");
            Ok(())
        })?;
        let replaced = started.elapsed();

        apply_login(kubectl, "third", "second")?;
        let second = add_database(kubectl, &cluster, &server, "third")?;
        let report = load.stop()?;
        report.ensure_no_errors("while databases and logins changed")?;
        let after = cluster.pods()?;
        ensure!(before == after, "pods changed: before {before:?}, after {after:?}");
        Ok(format!(
            "two databases were in use {} and {} after they were added, another login after {}; {}; no pod restarted",
            format_time(first),
            format_time(second),
            format_time(replaced),
            report.summary()
        ))
    });
}

/// Creates or replaces the Secret with the login of a role.
fn apply_login(kubectl: &Kubectl, secret: &str, role: &str) -> Result<()> {
    let data = json!({"username": role, "password": format!("{role} password")});
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": secret}, "stringData": data});
    kubectl.apply(&secret.to_string())
}

/// Adds a database, a loader and a group of this name; returns how long it took until they were in use.
fn add_database(
    kubectl: &Kubectl,
    cluster: &CacheCluster<'_>,
    server: &Server,
    name: &str,
) -> Result<Duration> {
    let query = "select name as key, id from rows where name = any($1)";
    let address = server.client.address.to_string();
    let database = json!({"name": name, "address": address, "database": "postgres", "secretName": name, "maxConnections": 1});
    // Values expire quickly, so that the loader keeps being called.
    let group = json!({"name": name, "maxBytes": "1Mi", "ttlSeconds": 1, "loaderName": name});
    let databases = if name == "first" {
        ("/spec/databases", json!([database]))
    } else {
        ("/spec/databases/-", database)
    };
    let patch = json!([
        {"op": "add", "path": databases.0, "value": databases.1},
        {"op": "add", "path": "/spec/loaders/-", "value": {"name": name, "sql": {"database": name, "query": query}}},
        {"op": "add", "path": "/spec/groups/-", "value": group},
    ]);
    let started = Instant::now();
    kubectl.run(&["patch", "cc", NAME, "--type", "json", "--patch", &patch.to_string()])?;
    wait::until(&format!("the database {name} to be in use"), LIMIT, || {
        let cc = kubectl.get("cc", NAME)?;
        let applied = condition(&cc, "ConfigurationApplied");
        let is_new = applied["observedGeneration"] == cc["metadata"]["generation"];
        ensure!(is_new && applied["status"] == "True", "{applied}");
        Ok(())
    })?;
    cluster.wait_converged(3)?;
    Ok(started.elapsed())
}

/// Starts a PostgreSQL in the cluster's network, which runs on no host.
fn start_server(network: &ClusterNetwork) -> Result<Server> {
    let inside = network.inside("env");
    let launcher = [inside.get_program()].into_iter().chain(inside.get_args()).map(OsString::from).collect();
    let client = Client { launcher, ..Client::new(SocketAddr::new(network.address()?, 5432), PASSWORD) };
    let server = Server::start(client, &postgres::options("secrets-postgres")?)?;
    server.client.run(STATEMENTS)?;
    Ok(server)
}

/// The number of nodes that are connected with this role. Each opens one connection at most.
fn logins(server: &Server, role: &str) -> Result<u64> {
    let count =
        server.client.run(&format!("select count(*) from pg_stat_activity where usename = '{role}'"))?;
    count.parse().context("a number")
}
