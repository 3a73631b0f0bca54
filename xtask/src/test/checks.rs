//! The tier `checks`: format, lints, tidy, dependencies, workflows and generated files.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, conda, host, run};

use crate::test::compiled::{Build, MAIN_PACKAGES};
use crate::test::world::World;
use crate::{deny, tidy};

const ACTIONLINT: &str = "actionlint=1.7.12";

pub(crate) fn install_tools(progress: &Progress) -> Result<()> {
    conda::ensure(ACTIONLINT, progress)?;
    deny::install(progress).map(drop)
}

/// Runs every check, even after a failure, so that a developer sees all problems of a change in one run.
///
/// # Errors
/// When a check failed; the message names all that did.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    let progress = world.progress;
    let mut failed = Vec::new();
    let mut check = |name: &'static str, result: Result<()>| {
        if let Err(error) = result {
            eprintln!("{name}: {error:#}");
            failed.push(name);
        }
    };
    check("format", world.run(cargo::command().args(["fmt", "--all", "--check"])));
    check("tidy", progress.step("tidy", || tidy::run(host::workspace())));
    check("dependencies", deny::run(progress));
    check("workflows", check_workflows(world));
    check("features", check_features());
    for build in Build::ALL {
        check(build.name(), check_lints(world, build));
    }
    for (name, generator) in [("generated protocol", "protogen"), ("generated CRD", "crdgen")] {
        check(name, progress.step(name, || check_generated(world, generator)));
    }
    world.interrupt.check()?;
    match failed.as_slice() {
        [] => Ok(()),
        names => bail!("failed checks: {}; the details are above", names.join(", ")),
    }
}

fn check_workflows(world: &World<'_>) -> Result<()> {
    let mut actionlint = Command::new(conda::ensure(ACTIONLINT, world.progress)?.join("actionlint"));
    // Named explicitly, because actionlint finds them only in a Git checkout.
    let files =
        std::fs::read_dir(host::workspace().join(".github/workflows"))?.collect::<Result<Vec<_>, _>>()?;
    // Other linters that happen to be installed would make the result depend on the machine.
    actionlint.args(["-shellcheck=", "-pyflakes="]).args(files.iter().map(std::fs::DirEntry::path));
    world.run(actionlint.current_dir(host::workspace()))
}

fn check_lints(world: &mut World<'_>, build: Build) -> Result<()> {
    let warnings = world.compiled(build)?.warnings;
    ensure!(warnings == 0 || !world.is_pinned_compiler, "{warnings} warnings");
    Ok(())
}

/// Runs a generator, which compares the committed files with what it would write.
fn check_generated(world: &mut World<'_>, generator: &str) -> Result<()> {
    let mut command = Command::new(world.compiled(Build::Main)?.program(generator)?);
    world.run(command.current_dir(host::workspace()).arg("--check")).context("the committed files are stale")
}

/// Checks that the other crates enable no further feature in the dependencies of the default members. If they did, CI
/// would compile most of the workspace twice.
fn check_features() -> Result<()> {
    let default = dependencies("")?;
    let main = dependencies(MAIN_PACKAGES)?;
    let differing: Vec<&str> = default.difference(&main).map(String::as_str).collect();
    ensure!(
        differing.is_empty(),
        "these have more features in the whole workspace; enable them in xtask/workspace-hack/Cargo.toml:\n{}",
        differing.join("\n")
    );
    Ok(())
}

/// The dependencies of the selected packages, each with its features.
fn dependencies(packages: &str) -> Result<BTreeSet<String>> {
    let mut tree = cargo::command();
    tree.args(["tree", "--locked", "--prefix=none", "--format={p} {f}"]).args(packages.split_whitespace());
    Ok(run::output(&mut tree)?.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}
