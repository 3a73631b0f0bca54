//! Reads a Compose file without a Docker engine.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use groupcache_tools::conda::{self, COMPOSE};
use groupcache_tools::progress::Progress;
use groupcache_tools::run;
use serde_json::Value;

/// The services of the Compose file in a directory, as Compose reads them.
pub fn services(folder: &Path, progress: &Progress) -> Result<Value> {
    let mut compose = Command::new(conda::ensure(COMPOSE, progress)?.join("docker-compose"));
    let text = run::output(compose.args(["config", "--format=json"]).current_dir(folder))?;
    Ok(serde_json::from_str::<Value>(&text)?["services"].take())
}
