//! The tiers that consist of ordinary Rust tests: `unit`, `docs`, `services`, `schedules` and `model`.

use std::fs::File;
use std::path::Path;
use std::{io, thread};

use anyhow::{Result, bail, ensure};
use groupcache_local_kubernetes::tools::interrupt::Interrupt;
use groupcache_local_kubernetes::tools::{self, cargo};

use crate::test::batch::Batch;
use crate::test::compiled::{self, Build, TestProgram};
use crate::test::scenarios::fresh_logs;
use crate::test::world::World;

/// Files in `tests/` whose tests mostly wait for sockets and timers, so that more of them run in parallel than there
/// are cores. With 16, two cores were so busy that nodes timed out.
const WAITING: [&str; 3] = ["node", "spread", "cluster"];
const WAITING_THREADS: &str = "8";
/// The file in `tests/` that takes about as long as all others combined.
const LONGEST: &str = "node";
/// The directory of the model checker. It shares no code with the cache, so only its own changes can affect the result.
const MODEL: &str = "model";
/// The modules of tests that run under many thread interleavings, in a separate binary.
const SCHEDULES: &str = "schedules";
/// Files in `tests/` that have tiers of their own.
const SCENARIOS: [&str; 2] = ["process", "kubernetes"];

/// Runs the tests of the default members.
pub(crate) fn unit(world: &mut World<'_>) -> Result<()> {
    let compiled = world.compiled(Build::Unit)?;
    run("unit", compiled.tests.iter(), "", world)
}

/// Runs the tests with PostgreSQL, and all tests that belong to no other tier.
pub(crate) fn services(world: &mut World<'_>) -> Result<()> {
    tools::ensure_test_tools(world.progress)?;
    let [unit, main, postgres] =
        [Build::Unit, Build::Main, Build::Postgres].map(|build| world.compiled(build));
    let (unit, main, postgres) = (unit?, main?, postgres?);
    let has_another_tier = |program: &TestProgram| {
        unit.tests.iter().any(|other| other.folder == program.folder && other.name == program.name)
            || SCENARIOS.contains(&program.name.as_str())
            || program.folder.ends_with(MODEL)
    };
    let others = main.tests.iter().filter(|program| !has_another_tier(program));
    run("services", postgres.tests.iter().chain(others), "", world)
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
    let word = world.only.as_deref().unwrap_or_default();
    let mut batches = Vec::new();
    for program in programs {
        batches.push(batch(program, program.names(&[module, word])?));
    }
    batches.retain(|batch| !batch.tests.is_empty());
    ensure!(!batches.is_empty(), "no test of tier {tier} has {word:?} in its name");
    let logs = fresh_logs(tier)?;
    if world.repeat.is_wanted() {
        return world.repeat.run(&batches, &logs, &world.interrupt);
    }
    run_once(&batches, &logs, &world.interrupt)
}

/// The tests of a binary, with the number of threads that suits them.
fn batch(program: &TestProgram, tests: Vec<String>) -> Batch<'_> {
    let threads =
        if WAITING.contains(&program.name.as_str()) { &["--test-threads", WAITING_THREADS][..] } else { &[] };
    let arguments = threads.iter().map(ToString::to_string).collect();
    Batch { name: program.name.clone(), program, tests, arguments, variables: &[] }
}

/// Runs the batches sequentially, except [`LONGEST`], which runs in parallel with them.
fn run_once(batches: &[Batch<'_>], logs: &Path, interrupt: &Interrupt) -> Result<()> {
    let (longest, others): (Vec<_>, Vec<_>) = batches.iter().partition(|batch| batch.name == LONGEST);
    let announce =
        |batch: &Batch<'_>| eprintln!("\ntests of {} in {}", batch.name, batch.program.folder.display());
    let mut failed = Vec::new();
    thread::scope(|scope| -> Result<()> {
        let background =
            longest.first().map(|batch| (batch, scope.spawn(|| batch.run(logs, false, interrupt))));
        for batch in others {
            announce(batch);
            if interrupt.run(&mut batch.command()).is_err() {
                interrupt.check()?;
                failed.push(batch.name.as_str());
            }
        }
        if let Some((batch, thread)) = background {
            announce(batch);
            let passed = thread.join().is_ok_and(|failures| failures.is_ok_and(|names| names.is_empty()));
            interrupt.check()?;
            io::copy(&mut File::open(batch.output(logs))?, &mut io::stdout())?;
            failed.extend((!passed).then_some(batch.name.as_str()));
        }
        Ok(())
    })?;
    match failed.as_slice() {
        [] => Ok(()),
        names => bail!("tests failed in {}; the failures are above", names.join(", ")),
    }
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
    world.run(compiled::cargo_command(world.lints).args(["test", "--locked", "--doc"]))
}

#[cfg(test)]
mod tests {
    use cargo_metadata::MetadataCommand;

    use groupcache_local_kubernetes::tools::host;

    /// Catches: a product crate that is missing from the default members, so that `cargo test` skips it.
    #[test]
    fn only_examples_and_test_tools_are_not_default_members() {
        let metadata = MetadataCommand::new().current_dir(host::workspace()).no_deps().exec().unwrap();
        let tested = metadata.workspace_default_packages();
        let mut others = metadata.workspace_packages();
        others.retain(|package| tested.iter().all(|other| other.id != package.id));
        let mut names: Vec<&str> = others.iter().map(|package| package.name.as_str()).collect();
        names.sort_unstable();
        let expected = ["bench", "e2e", "examples", "model", "postgres-server", "scale", "sim"];
        assert_eq!(names, expected.map(|name| format!("groupcache-{name}")));
    }
}
