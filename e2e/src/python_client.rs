//! Runs the tests of the Python client.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use groupcache_tools::python::CLIENT;
use groupcache_tools::{cargo, host, run};

/// Runs them in an interpreter that finds the client and the libraries of its tests.
pub fn pytest(python: &mut Command, node: &Path) -> Result<()> {
    python
        .args(["-m", "pytest", "--quiet", "-p", "no:cacheprovider"])
        .arg(host::workspace().join(CLIENT).join("tests"));
    // Without bytecode, each of the many interpreters would compile its libraries again.
    python.env_remove("PYTHONDONTWRITEBYTECODE");
    python.env("HYPOTHESIS_STORAGE_DIRECTORY", cargo::target_folder()?.join("hypothesis"));
    run::inherit_output(python.env("GROUPCACHE_NODE", node).current_dir(host::workspace()))
}
