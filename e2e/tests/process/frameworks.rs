//! Django, Express, Keyv and Spring work with nodes in place of Redis.
//!
//! Random commands get the same replies as from redis-server.

mod large;

use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::page::{self, workspace};
use groupcache_e2e::program::output;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{ports, redis, settings, wait};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(30);
/// The seed of the random commands.
const SEED: &str = "3";

/// Starts redis-server, the reference for correct replies.
pub(crate) fn start_redis(folder: &tempfile::TempDir) -> Result<(ChildProcess, SocketAddr)> {
    let address = ports::free(1)?[0];
    let mut command = Command::new("redis-server");
    command.args(["--bind", "127.0.0.1", "--save", "", "--port", &address.port().to_string()]);
    let server = ChildProcess::start("redis-server", command.current_dir(folder))?;
    wait::until("redis-server to start", LIMIT, || {
        ensure!(redis::send_within(address, &["PING"], LIMIT)? == "+PONG");
        Ok(())
    })?;
    Ok((server, address))
}

/// A group with the eviction and the size limits of the example in the manual.
fn configuration() -> Result<Value> {
    let page = page::file("docs/redis.md")?;
    let setting = |name: &str| {
        let mut words = page.split_whitespace().skip_while(|word| *word != name);
        words.nth(1).with_context(|| format!("the example has no {name}"))
    };
    Ok(json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [{
            "name": "cache", "loader": "None", "copies": 2, "eviction": setting("eviction:")?, "maxBytes": "128Mi",
            "maxKeyBytes": setting("maxKeyBytes:")?.parse::<u32>()?, "maxValueBytes": setting("maxValueBytes:")?,
        }],
        "redis": {"databases": [{"number": 0, "group": "cache"}]},
    }))
}

/// Uses Spring's cache, and clears it when it has this many keys.
fn run_spring(address: &str, keys: usize) -> Result<()> {
    let mut java = Command::new("java");
    java.arg("--class-path").arg(settings::path("FRAMEWORKS")?.join("java/*"));
    java.arg(workspace().join("e2e/frameworks/java/SpringCache.java")).args([address, &keys.to_string()]);
    ensure!(output(&mut java, None).context("Spring")?.trim() == "ok");
    Ok(())
}

fn run() -> Result<()> {
    let libraries = settings::path("FRAMEWORKS")?;
    let sources = workspace().join("e2e/frameworks");
    let nodes = Nodes::start_with("frameworks", 3, &configuration()?)?;
    let folder = tempfile::tempdir()?;
    let (_server, server) = start_redis(&folder)?;
    let [first, second, third] = [0, 1, 2].map(|node: usize| nodes.nodes[node].redis().to_string());
    let python = |program: &str, arguments: &[&str]| {
        let mut python = Command::new("python3");
        python.env("PYTHONPATH", libraries.join("python")).arg(sources.join("python").join(program));
        ensure!(output(python.args(arguments), None)?.trim() == "ok");
        Ok(())
    };
    python("django_cache.py", &[&first]).context("Django")?;

    run_spring(&second, 5_000)?;

    for name in ["keyv_and_sessions.mjs", "limits_and_locks.mjs"] {
        // Passed on stdin, because an ES module resolves libraries only relative to its file or the working directory.
        let program = fs::read_to_string(sources.join("node").join(name))?;
        let mut node = Command::new("node");
        node.args(["--input-type=module", "-", &third, &first, &second]).current_dir(libraries.join("node"));
        ensure!(output(&mut node, Some(&program)).context(name)?.trim() == "ok");
    }

    let server = server.to_string();
    python("compare.py", &[&first, &server, SEED]).context("random commands")
}

/// Catches: a command that a framework needs and that is missing, or replies differently from Redis.
#[test]
fn frameworks_work_as_with_redis() {
    let scenario = Scenario::begin("frameworks");
    run().unwrap();
    scenario.end(
        "Django, Spring, Keyv, connect-redis, rate limiters and redlock work, and 10,000 random commands get the replies of redis-server",
    );
}
