//! The caches of Rails and Laravel, from Debian's packages, work with nodes as with redis-server.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::page::workspace;
use groupcache_e2e::program::output;
use groupcache_e2e::scenario::Scenario;
use serde_json::json;

use crate::frameworks::start_redis;

fn run() -> Result<()> {
    let group = |name| json!({"name": name, "mode": "Replicated", "eviction": "Allowed", "maxBytes": "32Mi"});
    let configuration = json!({
        "resources": {"limits": {"memory": "512Mi"}},
        "groups": [group("app"), group("cache")],
        "redis": {"databases": [{"number": 0, "group": "app"}, {"number": 1, "group": "cache"}]},
    });
    let nodes = Nodes::start_with("rails_and_laravel", 3, &configuration)?;
    let folder = tempfile::tempdir()?;
    let (_server, control) = start_redis(&folder)?;
    for (name, address) in [("redis-server", control), ("the cache", nodes.nodes[0].redis())] {
        for (language, program) in [("ruby", "rails_cache.rb"), ("php", "laravel_cache.php")] {
            let mut command = Command::new(language);
            command
                .arg(workspace().join("e2e/frameworks").join(language).join(program))
                .arg(address.to_string());
            let printed = output(&mut command, None).with_context(|| format!("{program} with {name}"))?;
            ensure!(printed.trim() == "ok", "{program} with {name} printed {printed:?}");
        }
    }
    Ok(())
}

/// Catches: a command that fails, which both frameworks silently turn into a miss or `false`.
#[test]
fn rails_and_laravel_work_as_with_redis() {
    let scenario = Scenario::begin("rails_and_laravel");
    run().unwrap();
    scenario.end("Rails' cache, and Laravel's with its locks and rate limiter, work as with redis-server");
}
