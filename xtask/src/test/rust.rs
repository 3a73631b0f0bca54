//! The tiers that consist of ordinary Rust tests: `unit`, `docs`, `services`, `tooling`, `schedules` and `model`.

use std::process::Command;

use anyhow::{Result, ensure};
use cargo_metadata::MetadataCommand;
use groupcache_postgres_server::client::PROGRAMS_VARIABLE;
use groupcache_postgres_server::pooler;
use groupcache_tools::{cargo, conda, host, pgbouncer, programs, run};

use crate::test::compiled::{self, Build};
use crate::test::nextest;
use crate::test::world::World;

/// The conda-forge package that `--all` tests besides Debian's.
const RECENT_POSTGRES: &str = "postgresql=18";
/// The modules of tests that run only with `--all`.
const LONG: &str = "long::";
/// The tests of [`Build::Main`] that have tiers of their own, besides those of the default members.
const OTHER_TIERS: &str = "package(=groupcache-model) | binary_id(=groupcache-e2e::process) | binary_id(=groupcache-e2e::kubernetes)";

/// Runs the tests of the default members with `cargo test`, which needs nothing but Rust. CI does the same, so that it
/// notices a test that disturbs the other threads of its process.
pub(crate) fn unit(world: &mut World<'_>) -> Result<()> {
    if world.repeat.is_wanted() {
        return run_tests(Build::Unit, "all()", world);
    }
    world.compiled(Build::Unit)?;
    if let Some(word) = &world.only {
        let list = run::output(cargo_test(world).arg("--list"))?;
        ensure!(list.contains(": test\n"), "no test of tier unit has {word:?} in its name");
    }
    // As many as in `.config/nextest.toml`, which has the reason.
    world.run(cargo_test(world).arg("--test-threads=8"))
}

fn cargo_test(world: &World<'_>) -> Command {
    let mut command = compiled::cargo_command(world.lints);
    command.args(["test", "--locked", "--no-fail-fast", "--tests", "--"]).args(&world.only);
    if !world.all {
        command.args(["--skip", LONG]);
    }
    command
}

/// Runs the tests with PostgreSQL. With `--all`, they run again with recent versions of PostgreSQL and PgBouncer.
pub(crate) fn services(world: &mut World<'_>) -> Result<()> {
    programs::ensure_test_tools(world.progress)?;
    run_tests(Build::Postgres, "all()", world)?;
    if !world.all {
        return Ok(());
    }
    let mut recent = nextest::command(Build::Postgres, "all()", world)?;
    recent.env(PROGRAMS_VARIABLE, conda::ensure(RECENT_POSTGRES, world.progress)?);
    recent.env(pooler::PROGRAM_VARIABLE, pgbouncer::ensure_recent(world.progress)?);
    nextest::run(&mut recent, world)
}

/// Runs all tests that belong to no other tier.
pub(crate) fn tooling(world: &mut World<'_>) -> Result<()> {
    programs::ensure_test_tools(world.progress)?;
    let metadata = MetadataCommand::new().current_dir(host::workspace()).no_deps().exec()?;
    let mut filterset = format!("all() - ({OTHER_TIERS})");
    for package in metadata.workspace_default_packages() {
        filterset.push_str(&format!(" - package(={})", package.name));
    }
    run_tests(Build::Main, &filterset, world)
}

/// Runs the tests that explore thread interleavings.
pub(crate) fn schedules(world: &mut World<'_>) -> Result<()> {
    run_tests(Build::Schedules, "test(schedules)", world)
}

/// Runs the model checker.
pub(crate) fn model(world: &mut World<'_>) -> Result<()> {
    run_tests(Build::Model, "all()", world)
}

fn run_tests(build: Build, filterset: &str, world: &mut World<'_>) -> Result<()> {
    let filterset = if world.all { filterset.to_owned() } else { format!("({filterset}) - test({LONG})") };
    let mut command = nextest::command(build, &filterset, world)?;
    nextest::run(&mut command, world)
}

/// Runs the doc tests. With `--all`, also builds the documentation, without warnings.
///
/// # Errors
/// When an example fails, or the documentation has a broken link.
pub(crate) fn docs(world: &mut World<'_>) -> Result<()> {
    if world.all {
        let mut rustdoc = cargo::command();
        // With all features, rustdoc reuses the dependencies that were compiled with the lints.
        rustdoc.args([
            "doc",
            "--workspace",
            "--all-features",
            "--no-deps",
            "--locked",
            "--document-private-items",
        ]);
        if world.is_pinned_compiler {
            rustdoc.env("RUSTDOCFLAGS", "-D warnings");
        }
        world.run(&mut rustdoc)?;
    }
    let mut command = compiled::cargo_command(world.lints);
    command.args(["test", "--locked", "--doc"]);
    // `--doc` ignores `doctest = false`, and would compile those libraries only to find no test.
    let metadata = MetadataCommand::new().current_dir(host::workspace()).no_deps().exec()?;
    for package in metadata.workspace_default_packages() {
        let has_opted_out = package.targets.iter().any(|target| target.is_lib() && !target.doctest);
        if !has_opted_out {
            command.args(["--package", package.name.as_str()]);
        }
    }
    world.run(&mut command)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Catches: a product crate that is missing from the default members, so that `cargo test` skips it.
    #[test]
    fn only_examples_and_test_tools_are_not_default_members() {
        let metadata = MetadataCommand::new().current_dir(host::workspace()).no_deps().exec().unwrap();
        let tested = metadata.workspace_default_packages();
        let mut others = metadata.workspace_packages();
        others.retain(|package| tested.iter().all(|other| other.id != package.id));
        let mut names: Vec<&str> = others.iter().map(|package| package.name.as_str()).collect();
        names.sort_unstable();
        let expected = [
            "bench",
            "e2e",
            "examples",
            "launcher",
            "local-kubernetes",
            "model",
            "postgres-server",
            "proxy",
            // Its tests need Python.
            "python",
            "scale",
            "sim",
            "tools",
            "training",
            "xtask",
        ];
        assert_eq!(names, expected.map(|name| format!("groupcache-{name}")));
    }
}
