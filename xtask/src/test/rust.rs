//! Runs the profiles that need no more than a build and a few tools.

use anyhow::{Result, ensure};
use cargo_metadata::MetadataCommand;
use groupcache_postgres_server::client::PROGRAMS_VARIABLE;
use groupcache_postgres_server::pooler;
use groupcache_tools::builds::{self, Build};
use groupcache_tools::{cargo, conda, host, pgbouncer, programs};

use crate::test::selection::{NO_LONG_TESTS, Selection};
use crate::test::unit;
use crate::test::world::World;

/// The conda-forge package that `--all` tests besides Debian's.
const RECENT_POSTGRES: &str = "postgresql=18";

/// Runs the tests with PostgreSQL. With `--all`, they run again with recent versions of PostgreSQL and PgBouncer.
pub(crate) fn services(world: &mut World<'_>) -> Result<()> {
    programs::ensure_test_tools(world.progress)?;
    let tests = Selection::new(Build::Postgres, "all()", world)?;
    tests.run(world)?;
    if !world.all {
        return Ok(());
    }
    let postgres = conda::ensure(RECENT_POSTGRES, world.progress)?;
    let pgbouncer = pgbouncer::ensure_recent(world.progress)?;
    tests.run_with(&[(PROGRAMS_VARIABLE, postgres), (pooler::PROGRAM_VARIABLE, pgbouncer)], world)
}

/// Checks the source, and then that no build had a warning.
pub(crate) fn checks(world: &mut World<'_>) -> Result<()> {
    programs::ensure_protoc(world.progress)?;
    let mut tests = Selection::new(Build::Main, NO_LONG_TESTS, world)?;
    tests.set("TEST_BINARIES", world.list_binaries(Build::Main)?);
    // Even after a failure, so that a developer sees all problems of a change in one run.
    let result = tests.run(world);
    let mut warnings = 0;
    for build in Build::ALL {
        warnings += world.compiled(build)?.warnings;
    }
    ensure!(
        warnings == 0 || !world.is_pinned_compiler,
        "the builds had {warnings} warnings, which are above"
    );
    result
}

pub(crate) fn compatibility(world: &mut World<'_>) -> Result<()> {
    Selection::new(Build::Main, NO_LONG_TESTS, world)?.run(world)
}

pub(crate) fn tooling(world: &mut World<'_>) -> Result<()> {
    programs::ensure_test_tools(world.progress)?;
    Selection::new(Build::Main, NO_LONG_TESTS, world)?.run(world)
}

pub(crate) fn schedules(world: &mut World<'_>) -> Result<()> {
    Selection::new(Build::Schedules, NO_LONG_TESTS, world)?.run(world)
}

pub(crate) fn model(world: &mut World<'_>) -> Result<()> {
    Selection::new(Build::Model, NO_LONG_TESTS, world)?.run(world)
}

pub(crate) fn instructions(world: &mut World<'_>) -> Result<()> {
    if !cfg!(target_arch = "x86_64") {
        world.progress.say("skipping the instruction counts: the expected counts are known only for x86-64");
        return Ok(());
    }
    programs::ensure_valgrind(world.progress)?;
    Selection::new(Build::Main, "binary(=checks) & test(/^instructions::/)", world)?.run(world)
}

/// Runs the profiles `unit`, `docs` and `instructions` with their long tests. `--only` selects among the first.
pub(crate) fn workspace(world: &mut World<'_>) -> Result<()> {
    if world.options.only.is_some() {
        return unit::run(world);
    }
    let results = [unit::run(world), docs(world), instructions(world)];
    results.into_iter().collect()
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
    let mut command = builds::cargo_command(world.lints);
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
