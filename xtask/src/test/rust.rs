//! The tiers that consist of ordinary Rust tests: `unit`, `docs`, `services`, `schedules` and `model`.

use std::fs::File;
use std::path::Path;
use std::sync::{Mutex, mpsc};
use std::{io, thread};

use anyhow::{Result, ensure};
use cargo_metadata::MetadataCommand;
use groupcache_local_kubernetes::tools::interrupt::Interrupt;
use groupcache_local_kubernetes::tools::{self, cargo, conda, host, pgbouncer};
use groupcache_postgres_server::client::PROGRAMS_VARIABLE;
use groupcache_postgres_server::pooler;

use crate::test::batch::Batch;
use crate::test::compiled::{self, Build, TestProgram};
use crate::test::scenarios::fresh_logs;
use crate::test::world::World;

/// Files in `tests/` whose tests mostly wait for sockets and timers, so that more of them run in parallel than there
/// are cores. With 16, two cores were so busy that nodes timed out.
const WAITING: [&str; 3] = ["node", "spread", "cluster"];
const WAITING_THREADS: &str = "8";
/// Test binaries that run at the same time.
const WORKERS: usize = 2;
/// The directory of the model checker. It shares no code with the cache, so only its own changes can affect the result.
const MODEL: &str = "model";
/// The modules of tests that run under many thread interleavings, in a separate binary.
const SCHEDULES: &str = "schedules";
/// The conda-forge package that `--all` tests besides Debian's.
const RECENT_POSTGRES: &str = "postgresql=18";
/// The modules of tests that run only with `--all`.
const LONG: &str = "long::";
/// Files in `tests/` that have tiers of their own.
const SCENARIOS: [&str; 2] = ["process", "kubernetes"];

/// Runs the tests of the default members.
pub(crate) fn unit(world: &mut World<'_>) -> Result<()> {
    let compiled = world.compiled(Build::Unit)?;
    run("unit", compiled.tests.iter(), "", world)
}

/// Runs the tests with PostgreSQL, and all tests that belong to no other tier. With `--all`, the former run again
/// with recent versions of PostgreSQL and PgBouncer.
pub(crate) fn services(world: &mut World<'_>) -> Result<()> {
    tools::ensure_test_tools(world.progress)?;
    let unit = world.compiled(Build::Unit)?;
    let main = world.compiled(Build::Main)?;
    let postgres = world.compiled(Build::Postgres)?;
    let has_another_tier = |program: &TestProgram| {
        unit.tests.iter().any(|other| other.folder == program.folder && other.name == program.name)
            || SCENARIOS.contains(&program.name.as_str())
            || program.folder.ends_with(MODEL)
    };
    let others = main.tests.iter().filter(|program| !has_another_tier(program));
    run("services", postgres.tests.iter().chain(others), "", world)?;
    if !world.all {
        return Ok(());
    }
    let variables = [
        (PROGRAMS_VARIABLE.to_owned(), conda::ensure(RECENT_POSTGRES, world.progress)?.into()),
        (pooler::PROGRAM_VARIABLE.to_owned(), pgbouncer::ensure_recent(world.progress)?.into()),
    ];
    let mut batches = batches(postgres.tests.iter(), "", world)?;
    batches.iter_mut().for_each(|batch| batch.variables = &variables);
    run_batches("services-recent", &batches, world)
}

/// Runs the tests that explore thread interleavings.
pub(crate) fn schedules(world: &mut World<'_>) -> Result<()> {
    let compiled = world.compiled(Build::Schedules)?;
    run(SCHEDULES, compiled.tests.iter(), SCHEDULES, world)
}

/// Runs the model checker.
pub(crate) fn model(world: &mut World<'_>) -> Result<()> {
    let compiled = world.compiled(Build::Main)?;
    run(MODEL, compiled.tests.iter().filter(|program| program.folder.ends_with(MODEL)), "", world)
}

/// Runs the tests whose names contain `module` and the `--only` filter, and continues after a failure.
fn run<'a>(
    tier: &str,
    programs: impl Iterator<Item = &'a TestProgram>,
    module: &str,
    world: &World<'_>,
) -> Result<()> {
    let batches = batches(programs, module, world)?;
    let word = world.only.as_deref().unwrap_or_default();
    ensure!(!batches.is_empty(), "no test of tier {tier} has {word:?} in its name");
    run_batches(tier, &batches, world)
}

fn batches<'a>(
    programs: impl Iterator<Item = &'a TestProgram>,
    module: &str,
    world: &World<'_>,
) -> Result<Vec<Batch<'a>>> {
    let word = world.only.as_deref().unwrap_or_default();
    let mut batches = Vec::new();
    for program in programs {
        let mut names = program.names(&[module, word])?;
        names.retain(|name| world.all || !name.contains(LONG));
        batches.push(batch(program, names));
    }
    batches.retain(|batch| !batch.tests.is_empty());
    Ok(batches)
}

fn run_batches(name: &str, batches: &[Batch<'_>], world: &World<'_>) -> Result<()> {
    let logs = fresh_logs(name)?;
    if world.repeat.is_wanted() {
        return world.repeat.run(batches, &logs, &world.interrupt);
    }
    run_once(batches, &logs, &world.interrupt)
}

/// The tests of a binary, with the number of threads that suits them.
fn batch(program: &TestProgram, tests: Vec<String>) -> Batch<'_> {
    let threads =
        if WAITING.contains(&program.name.as_str()) { &["--test-threads", WAITING_THREADS][..] } else { &[] };
    let arguments = threads.iter().map(ToString::to_string).collect();
    // Two crates can have test files of the same name.
    let name = format!("{}-{}", program.folder.file_name().unwrap_or_default().display(), program.name);
    Batch { name, program, tests, arguments, variables: &[] }
}

/// Runs [`WORKERS`] batches at a time, and prints the output of each when it ends.
fn run_once(batches: &[Batch<'_>], logs: &Path, interrupt: &Interrupt) -> Result<()> {
    let mut queue: Vec<&Batch<'_>> = batches.iter().collect();
    // The batches that mostly wait take longest, so they start first.
    queue.sort_by_key(|batch| WAITING.iter().rev().position(|name| *name == batch.program.name));
    let queue = Mutex::new(queue);
    let (results, finished) = mpsc::channel();
    let next = || queue.lock().ok()?.pop().filter(|_| interrupt.check().is_ok());
    let mut failed = Vec::new();
    thread::scope(|scope| -> Result<()> {
        for results in vec![results; WORKERS] {
            scope.spawn(move || {
                while let Some(batch) = next() {
                    results.send((batch, batch.run(logs, false, interrupt))).ok();
                }
            });
        }
        for (batch, failures) in finished {
            eprintln!("\ntests of {} in {}", batch.program.name, batch.program.folder.display());
            io::copy(&mut File::open(batch.output(logs))?, &mut io::stdout())?;
            failed.extend(failures.unwrap_or_else(|error| vec![format!("{error:#}")]));
        }
        interrupt.check()
    })?;
    ensure!(failed.is_empty(), "these tests failed; their output is above: {}", failed.join(", "));
    Ok(())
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
            "xtask",
        ];
        assert_eq!(names, expected.map(|name| format!("groupcache-{name}")));
    }
}
