//! Lints and tests the Python client: from the source in the tier `clients`, and installed in the tier `package`.

use std::env;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_tools::progress::Progress;
use groupcache_tools::python::{self, CLIENT};
use groupcache_tools::{cargo, host, programs, run};

use crate::test::compiled::Build;
use crate::test::world::World;

const SOURCES: [&str; 4] =
    ["client/python/groupcache", "client/python/tests", "examples/python", "tests/bench/python-client"];

/// Returns a `PYTHONPATH` with the package and the libraries of its tests. The extension module is the one that was
/// compiled with the other tests, because maturin would compile all dependencies again.
pub(super) fn assemble(world: &mut World<'_>) -> Result<OsString> {
    programs::ensure_postgres(world.progress)?;
    let compiled = world.compiled(Build::Main)?;
    let library = compiled.libraries.values().find(|library| library.target.name == "groupcache_python");
    let extension = library.and_then(|library| library.filenames.first());
    let extension = extension.context("the extension module was not built")?;
    let folder = cargo::target_folder()?.join("python-client");
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir(&folder)?;
    run::output(Command::new("cp").arg("-R").arg(source("groupcache")).arg(&folder))?;
    fs::copy(extension, folder.join("groupcache/_native.abi3.so"))?;
    Ok(env::join_paths([folder, python::ensure_test_libraries(world.progress)?])?)
}

/// Runs the tests with the result of [`assemble`].
pub(super) fn test(python_path: &OsString, node: &Path) -> Result<()> {
    pytest(Command::new("python3").env("PYTHONPATH", python_path), node)
}

/// Installs a wheel or a URL into a new virtual environment outside the workspace, and runs the tests there.
pub(super) fn test_installed(requirement: &str, node: &Path) -> Result<()> {
    let environment = tempfile::tempdir()?;
    let python = environment.path().join("bin/python");
    // Debian has a separate package for the pip of virtual environments.
    run::output(Command::new("python3").args(["-m", "venv", "--without-pip"]).arg(environment.path()))?;
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "--python"]).arg(&python).args(["install", "--quiet", requirement]);
    run::output(pip.arg("--requirement").arg(source("tests/requirements.txt")))?;
    pytest(Command::new(python).env_remove("PYTHONPATH"), node)
}

pub(super) fn lint(progress: &Progress) -> Result<()> {
    let libraries = python::ensure_test_libraries(progress)?;
    let caches = cargo::target_folder()?;
    for tool in ["ruff check --config", "ruff format --diff --config", "mypy --config-file"] {
        let mut python = Command::new("python3");
        python.arg("-m").args(tool.split(' ')).arg(source("pyproject.toml")).args(SOURCES);
        python.env("RUFF_NO_CACHE", "true").env("MYPY_CACHE_DIR", caches.join("mypy"));
        run::inherit_output(python.env("PYTHONPATH", &libraries).current_dir(host::workspace()))?;
    }
    Ok(())
}

fn pytest(python: &mut Command, node: &Path) -> Result<()> {
    python.args(["-m", "pytest", "--quiet", "-p", "no:cacheprovider"]).arg(source("tests"));
    // Without bytecode, each of the many interpreters would compile its libraries again.
    python.env_remove("PYTHONDONTWRITEBYTECODE");
    python.env("HYPOTHESIS_STORAGE_DIRECTORY", cargo::target_folder()?.join("hypothesis"));
    run::inherit_output(python.env("GROUPCACHE_NODE", node).current_dir(host::workspace()))
}

fn source(path: &str) -> PathBuf {
    host::workspace().join(CLIENT).join(path)
}
