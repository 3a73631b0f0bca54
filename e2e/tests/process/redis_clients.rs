//! redis-cli and the usual Redis clients in four languages work with a node.
//!
//! They connect, pipeline, and distinguish errors from missing keys.

mod direct_writes;
mod failover;
mod program;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_e2e::echo;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::page::workspace;
use groupcache_e2e::program::output;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;
use serde_json::json;

/// The programs of `e2e/redis-clients`, each with its language and library.
fn clients(libraries: &Path) -> [(&'static str, Command); 4] {
    let sources = workspace().join("e2e/redis-clients");
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", libraries.join("python")).arg(sources.join("python/client.py"));
    let mut java = Command::new("java");
    java.arg("--class-path").arg(libraries.join("java/*")).arg(sources.join("java/Client.java"));
    let mut node = Command::new("node");
    node.env("NODE_PATH", libraries.join("node/node_modules")).arg(sources.join("node/client.js"));
    let go = Command::new(libraries.join("go"));
    [("go-redis", go), ("redis-py", python), ("Jedis", java), ("ioredis", node)]
}

fn run() -> Result<String> {
    let libraries: PathBuf = settings::path("REDIS_CLIENTS")?;
    let source = echo::start()?;
    let configuration = json!({
        "groups": [{"name": "names", "loader": "source", "maxBytes": "16Mi"}],
        "loaders": [{"name": "source", "http": {"url": format!("http://{source}/{{key}}")}}],
    });
    let nodes = Nodes::start_with("redis_clients", 1, &configuration)?;
    let redis = nodes.nodes[0].redis();
    let cli = |words: &[&str]| {
        let port = redis.port().to_string();
        output(Command::new("redis-cli").args(["-h", "127.0.0.1", "-p", &port]).args(words), None)
    };
    ensure!(cli(&["GET", "names:a"])?.trim() == "a");
    ensure!(cli(&["GET", "names:none"])?.trim().is_empty());
    ensure!(cli(&["INCR", "a"])?.contains("ERR "));
    let mut passed = vec!["redis-cli"];
    for (name, mut command) in clients(&libraries) {
        let result = output(command.arg(redis.to_string()), None)?;
        ensure!(result.trim() == "ok", "{name} printed {result:?}");
        passed.push(name);
    }
    Ok(format!("{} connect, read, write, pipeline 100 GETs and report errors", passed.join(", ")))
}

/// Uses the libraries with a cache in Redis that the scenario `frameworks` leaves out.
fn run_caches() -> Result<()> {
    let libraries = settings::path("REDIS_CLIENTS")?;
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [{"name": "cache", "mode": "Replicated", "eviction": "Allowed", "maxBytes": "64Mi"}],
    });
    let nodes = Nodes::start_with("redis_caches", 3, &configuration)?;
    let [first, second] = [0, 1].map(|node: usize| nodes.nodes[node].redis().to_string());
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", libraries.join("python"));
    python.arg(workspace().join("e2e/redis-clients/python/frameworks.py")).arg(first);
    ensure!(output(&mut python, None)?.trim() == "ok");
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", libraries.join("python"));
    python.arg(workspace().join("e2e/redis-clients/python/counters_and_locks.py"));
    ensure!(
        output(python.args(nodes.nodes.iter().map(|node| node.redis().to_string())), None)?.trim() == "ok"
    );
    ensure!(output(Command::new(libraries.join("go")).args([&*second, "caches"]), None)?.trim() == "ok");
    Ok(())
}

/// Catches: a response at connect that a client does not expect; a failed load that looks like a missing key.
#[test]
fn redis_clients_work_with_the_cache() {
    let scenario = Scenario::begin("redis_clients");
    let line = run().unwrap();
    run_caches().unwrap();
    scenario.end(&format!(
        "{line}; django-redis, Flask-Caching, aiocache, cashews, limits, rueidis, go-redis/cache, redislock and redis_rate work as with Redis"
    ));
}
