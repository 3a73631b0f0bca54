//! Writes stay direct beside rueidis while it caches nothing. Once it caches, it learns of writes in each of its modes.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{echo, redis, settings, wait};
use serde_json::json;

use super::program::Program;
use crate::direct_writes::{LIMIT, ZONES, wait_until_direct};

const WRITES: u32 = 200;

/// Enough that the client's node is no replica of some.
const CACHED_KEYS: u32 = 10;

fn start_rueidis(nodes: &Nodes, options: &[&str]) -> Result<Program> {
    let mut command = Command::new(settings::path("REDIS_CLIENTS")?.join("go"));
    command.args([&nodes.nodes[0].redis().to_string(), "tracking"]).args(options);
    Program::start(&format!("redis_direct_writes-rueidis{}", options.concat()), command)
}

/// Sends a write to another node than that of rueidis.
fn write(nodes: &Nodes, words: &[&str]) -> Result<()> {
    let reply = redis::send_within(nodes.nodes[1].redis(), words, Duration::from_secs(60))?;
    ensure!(!reply.starts_with('-'), "{words:?}: {reply}");
    Ok(())
}

fn count_direct_writes(nodes: &Nodes) -> Result<f64> {
    let metric = "groupcache_direct_write_calls_total{group=\"names\"}";
    nodes.nodes[1].metric(metric)?.context(metric)
}

fn wait_until_cached(rueidis: &mut Program, key: &str, value: &str) -> Result<()> {
    wait::until(&format!("rueidis to cache {value} for {key}"), LIMIT, || {
        let answer = rueidis.ask(&format!("DoCache {key}"))?;
        ensure!(answer == format!("{value} (cached)"), "it has {answer}");
        Ok(())
    })
}

fn check_invalidations(nodes: &Nodes, rueidis: &mut Program, mode: &str) -> Result<()> {
    for group in ["values", "names"] {
        for number in 0..CACHED_KEYS {
            let key = format!("{group}:{mode}-{number}");
            for value in ["old", "new"] {
                write(nodes, &["SET", &key, value])?;
                wait_until_cached(rueidis, &key, value)?;
            }
        }
    }
    Ok(())
}

fn run() -> Result<()> {
    let source = echo::start()?;
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [
            {"name": "names", "loaderName": "source", "maxBytes": "16Mi"},
            {"name": "values", "loader": "None", "copies": 1, "eviction": "Allowed", "maxBytes": "16Mi"},
        ],
        "loaders": [{"name": "source", "http": {"url": format!("http://{source}/{{key}}")}}],
    });
    let nodes = Nodes::join_in_zones(&ZONES, "redis_direct_writes", &configuration)?;
    // A tracked key would keep direct writes from beginning.
    let mut rueidis = start_rueidis(&nodes, &[])?;
    wait::until("a plain GET", LIMIT, || {
        let answer = rueidis.ask("Do names:a")?;
        ensure!(answer == "a", "{answer}");
        Ok(())
    })?;
    wait_until_direct(&nodes)?;
    // On a busy host, a write may give up on a slow replica and be broadcast.
    wait::until("all writes to be direct", LIMIT, || {
        let before = count_direct_writes(&nodes)?;
        for number in 0..WRITES {
            write(&nodes, &["DEL", &format!("names:{number}")])?;
        }
        let direct = count_direct_writes(&nodes)? - before;
        ensure!(direct == f64::from(WRITES), "{direct} of {WRITES} were");
        Ok(())
    })?;

    check_invalidations(&nodes, &mut rueidis, "OPTIN")?;
    drop(rueidis);
    for mode in ["OPTOUT", "BCAST"] {
        check_invalidations(&nodes, &mut start_rueidis(&nodes, &[mode])?, mode)?;
    }
    Ok(())
}

#[test]
fn only_a_client_that_caches_ends_direct_writes() {
    let scenario = Scenario::begin("redis_clients::direct_writes");
    run().unwrap();
    scenario.end(&format!(
        "{WRITES} of {WRITES} writes are direct beside rueidis; its cache follows writes with OPTIN, OPTOUT and BCAST"
    ));
}
