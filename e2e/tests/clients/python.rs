//! Tests the Python client from its source.

use std::process::Command;

use anyhow::Result;
use groupcache_e2e::{python_client, settings};

#[test]
fn the_suite_passes() -> Result<()> {
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", settings::text("PYTHON_PATH")?);
    python_client::pytest(&mut python, &settings::program("groupcache-node")?)
}
