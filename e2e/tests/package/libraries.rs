//! Builds and tests the libraries in the forms in which users get them.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_e2e::{python_client, settings};
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, host, node_package, programs, python, run, rust};

use crate::fresh_repository;

/// Builds each crate that may be published from its archive, as a user of crates.io would.
#[test]
fn the_public_crates_build_from_their_archives() -> Result<()> {
    let metadata = cargo_metadata::MetadataCommand::new().no_deps().current_dir(host::workspace()).exec()?;
    let public = metadata.packages.iter().filter(|package| package.publish.is_none());
    let selection: Vec<_> = public.map(|package| format!("--package={}", package.name)).collect();
    ensure!(!selection.is_empty(), "no crate may be published");
    run::inherit_output(cargo::command().args(["package", "--locked", "--allow-dirty"]).args(selection))
}

#[test]
fn the_product_builds_with_the_minimum_rust_version() -> Result<()> {
    let mut build = cargo::command();
    build.env("RUSTC", rust::ensure_minimum(&Progress::default())?).env("CARGO_PROFILE_DEV_DEBUG", "false");
    // In the usual directory, the two compilers would replace each other's binaries.
    run::inherit_output(
        build.args(["build", "--locked", "--target-dir"]).arg(cargo::target_folder()?.join("minimum-rust")),
    )
}

#[test]
fn the_npm_package_works_from_its_tarball_and_from_git() -> Result<()> {
    let progress = &Progress::default();
    let node = &settings::program("groupcache-node")?;
    let package = node_package::build_with_tests(progress)?;
    let folder = tempfile::tempdir()?;
    let tarball = package.pack(folder.path())?;
    let repository = fresh_repository::create()?;
    for source in [tarball.display().to_string(), format!("git+file://{}", repository.path().display())] {
        let mut test = package.command("node");
        test.args(["--test", "build/install.test.js"]);
        test.env("GROUPCACHE_PACKAGE", &source).env("GROUPCACHE_NODE", node);
        progress.step(&format!("the Node.js client from {source}"), || run::inherit_output(&mut test))?;
    }
    Ok(())
}

#[test]
fn the_python_client_works_from_its_wheel_and_from_git() -> Result<()> {
    let progress = &Progress::default();
    programs::ensure_postgres(progress)?;
    let node = settings::program("groupcache-node")?;
    let folder = tempfile::tempdir()?;
    let wheel = python::build_wheel(&cargo::host_target()?, "release", folder.path(), progress)?;
    let files = run::output(Command::new("python3").args(["-m", "zipfile", "--list"]).arg(&wheel))?;
    ensure!(files.contains("licenses/LICENSE"), "the wheel has no license file:\n{files}");
    ensure!(wheel.to_string_lossy().contains("manylinux_2_28"), "{} is for another glibc", wheel.display());
    let repository = fresh_repository::create()?;
    let url = format!("git+file://{}#subdirectory={}", repository.path().display(), python::CLIENT);
    for requirement in [wheel.display().to_string(), url] {
        let title = format!("the Python client from {requirement}");
        progress.step(&title, || test_python_client(&requirement, &node))?;
    }
    Ok(())
}

/// Installs a wheel or a URL into a new virtual environment outside the workspace, and runs the tests there.
fn test_python_client(requirement: &str, node: &Path) -> Result<()> {
    let environment = tempfile::tempdir()?;
    let python = environment.path().join("bin/python");
    // Debian has a separate package for the pip of virtual environments.
    run::output(Command::new("python3").args(["-m", "venv", "--without-pip"]).arg(environment.path()))?;
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "--python"]).arg(&python).args(["install", "--quiet", requirement]);
    run::output(
        pip.arg("--requirement").arg(host::workspace().join(python::CLIENT).join("tests/requirements.txt")),
    )?;
    python_client::pytest(Command::new(python).env_remove("PYTHONPATH"), node)
}
