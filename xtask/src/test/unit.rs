//! The profile `unit`: the tests of plain `cargo test`, with two test binaries at a time.
//!
//! It needs nothing but Rust. CI runs it in the same way, and so notices a test that disturbs the other threads of its
//! process.

use std::process::Command;
use std::{fs, panic, thread};

use anyhow::{Result, ensure};
use groupcache_tools::builds::{Build, TestBinary};
use groupcache_tools::{cargo, run};
use tempfile::NamedTempFile;

use crate::test::selection::Selection;
use crate::test::world::World;

/// The modules of tests that run only with `--all`.
const LONG: &str = "long::";
/// The binary that takes nearly as long as all others together. Its tests mostly wait, so the others run beside it.
const SLOWEST: &str = "node";
/// For each binary. With 16 tests at a time, two cores were so busy that nodes timed out.
const THREADS: &str = "--test-threads=6";

/// Runs all test binaries, although one has failed. It does not call `cargo test`, which runs one at a time, and would
/// wait for the lock of a build in the background.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    if world.options.repeat.is_wanted() {
        return Selection::new(Build::Unit, "all()", world)?.run(world);
    }
    let compiled = world.compiled(Build::Unit)?;
    let world = &*world;
    let mut binaries = Vec::new();
    for binary in &compiled.tests {
        if run::output(command(binary, world).arg("--list"))?.contains(": test\n") {
            binaries.push(binary);
        }
    }
    let word = world.options.only.as_deref().unwrap_or_default();
    ensure!(!binaries.is_empty(), "no test of this profile has {word:?} in its name");

    let (slowest, others): (Vec<_>, Vec<_>) = binaries.iter().partition(|binary| binary.name == SLOWEST);
    let failures = thread::scope(|scope| {
        let beside = scope.spawn(|| failures_of(&slowest, world));
        let mut failures = failures_of(&others, world);
        failures.extend(beside.join().unwrap_or_else(|payload| panic::resume_unwind(payload)));
        failures
    });
    world.interrupt.check()?;
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Runs one binary after the other, and returns a line for each that has failed.
fn failures_of(binaries: &[&TestBinary], world: &World<'_>) -> Vec<String> {
    let mut failures = Vec::new();
    for binary in binaries {
        if let Err(error) = run_binary(binary, world) {
            failures.push(format!("{}: {error:#}", binary.source.display()));
        }
    }
    failures
}

/// Prints the binary's output when it has ended, so that the lines of two binaries do not mix.
fn run_binary(binary: &TestBinary, world: &World<'_>) -> Result<()> {
    world.interrupt.check()?;
    let log = NamedTempFile::new()?;
    let mut command = command(binary, world);
    command.arg(THREADS).stdout(log.as_file().try_clone()?).stderr(log.as_file().try_clone()?);
    let result = world.run(&mut command);
    print!("Tests of {}\n{}", binary.source.display(), String::from_utf8_lossy(&fs::read(log.path())?));
    result
}

fn command(binary: &TestBinary, world: &World<'_>) -> Command {
    let mut command = cargo::in_workspace(&binary.program);
    command.current_dir(&binary.package).args(&world.options.only);
    if !world.all {
        command.args(["--skip", LONG]);
    }
    command
}
