//! Checks the format, the dependencies, the workflows and the generated files.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_e2e::settings;
use groupcache_tools::builds::MAIN_PACKAGES;
use groupcache_tools::conda::{self, ACTIONLINT};
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, host, run};

#[test]
fn the_code_is_formatted() -> Result<()> {
    run::inherit_output(cargo::command().args(["fmt", "--all", "--check"]))
}

#[test]
fn the_dependencies_pass_cargo_deny() -> Result<()> {
    run_program("groupcache-xtask", "deny")
}

#[test]
fn the_generated_protocol_is_current() -> Result<()> {
    run_program("protogen", "--check")
}

#[test]
fn the_generated_crd_is_current() -> Result<()> {
    run_program("crdgen", "--check")
}

fn run_program(name: &str, argument: &str) -> Result<()> {
    run::inherit_output(cargo::in_workspace(settings::program(name)?).arg(argument))
}

#[test]
fn the_workflows_pass_actionlint() -> Result<()> {
    let mut actionlint = Command::new(conda::ensure(ACTIONLINT, &Progress::default())?.join("actionlint"));
    // Named explicitly, because actionlint finds them only in a Git checkout.
    let files = fs::read_dir(host::workspace().join(".github/workflows"))?.collect::<Result<Vec<_>, _>>()?;
    // Other linters that happen to be installed would make the result depend on the machine.
    actionlint.args(["-shellcheck=", "-pyflakes="]).args(files.iter().map(fs::DirEntry::path));
    run::inherit_output(actionlint.current_dir(host::workspace()))
}

/// Otherwise CI would compile most of the workspace twice.
#[test]
fn the_other_crates_enable_no_feature_in_the_dependencies_of_the_default_members() -> Result<()> {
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
