//! The tiers `unit` and `docs`, which need nothing but cargo.

use anyhow::{Result, bail, ensure};
use groupcache_local_kubernetes::tools::{self, cargo};

use crate::test::batch::Batch;
use crate::test::compiled::{self, Build, TestProgram};
use crate::test::instructions;
use crate::test::scenarios::fresh_logs;
use crate::test::world::World;

/// Files in `tests/` whose tests mostly wait for sockets and timers. Many of them run at a time, regardless of the
/// number of processors. With 16, two processors were so busy that the time limits of nodes ran out.
const WAITING: [&str; 3] = ["node", "spread", "cluster"];
const WAITING_THREADS: &str = "8";
/// This crate searches all states of a protocol, which takes minutes. It runs no code of the cache, so that only
/// changes of the crate itself can change the result.
const MODEL: &str = "model";
/// The modules of tests that run under many thread orders, in a program of their own.
const SCHEDULES: &str = "schedules";
/// Files in `tests/` that have tiers of their own.
const SCENARIOS: [&str; 2] = ["process", "kubernetes"];

/// Runs the tests of all crates, also after a failure. With a word, runs only the tests with the word in their names.
///
/// # Errors
/// When a test fails, or none has the word in its name.
pub(crate) fn unit(world: &mut World<'_>) -> Result<()> {
    tools::ensure_test_tools(world.progress)?;
    let (compiled, schedules) = (world.compiled(Build::Main)?, world.compiled(Build::Schedules)?);
    let runs_model = world.all || world.only.is_some();
    let is_selected = |tests: &&TestProgram| {
        !SCENARIOS.contains(&tests.name.as_str()) && (runs_model || !tests.folder.ends_with(MODEL))
    };
    let word = world.only.as_deref().unwrap_or_default();
    let mut batches = Vec::new();
    for program in compiled.tests.iter().filter(is_selected) {
        batches.push(batch(program, program.name.clone(), program.names(&[word])?));
    }
    let program = schedules.test("groupcache_group")?;
    batches.push(batch(program, SCHEDULES.to_owned(), program.names(&[SCHEDULES, word])?));
    batches.retain(|batch| !batch.tests.is_empty());
    ensure!(!batches.is_empty(), "no test of tier unit has {word:?} in its name");
    if world.repeat.is_wanted() {
        return world.repeat.run(&batches, &fresh_logs("unit")?, &world.interrupt);
    }
    run_once(&batches, world)
}

/// The tests of a program, with the number of threads that suits them.
fn batch(program: &TestProgram, name: String, tests: Vec<String>) -> Batch<'_> {
    let threads =
        if WAITING.contains(&program.name.as_str()) { &["--test-threads", WAITING_THREADS][..] } else { &[] };
    let arguments = threads.iter().map(ToString::to_string).collect();
    Batch { name, program, tests, arguments, variables: &[] }
}

fn run_once(batches: &[Batch<'_>], world: &mut World<'_>) -> Result<()> {
    let mut failed = Vec::new();
    for batch in batches {
        eprintln!("\ntests of {} in {}", batch.name, batch.program.folder.display());
        if world.run(&mut batch.command()).is_err() {
            world.interrupt.check()?;
            failed.push(batch.name.as_str());
        }
    }
    if world.only.is_none()
        && let Err(error) = instructions::check(world)
    {
        eprintln!("{error:#}");
        failed.push("the instructions of a hit");
    }
    match failed.as_slice() {
        [] => Ok(()),
        names => bail!("tests failed in {}; the failures are above", names.join(", ")),
    }
}

/// Runs the examples in the documentation. With `--all`, also builds the documentation, without warnings.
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
    world.run(&mut compiled::cargo_test("--doc"))
}

#[cfg(test)]
mod tests {
    use cargo_metadata::MetadataCommand;

    use groupcache_local_kubernetes::tools::host;

    /// Catches: a new crate that is missing in the default members, so that its tests do not run.
    #[test]
    fn all_crates_except_the_simulation_are_default_members() {
        let metadata = MetadataCommand::new().current_dir(host::workspace()).no_deps().exec().unwrap();
        let tested = metadata.workspace_default_packages();
        let mut others = metadata.workspace_packages();
        others.retain(|package| tested.iter().all(|other| other.id != package.id));
        let names: Vec<&str> = others.iter().map(|package| package.name.as_str()).collect();
        assert_eq!(names, ["groupcache-sim"]);
    }
}
