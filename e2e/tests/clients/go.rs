//! Tests the Go client, and programs that use it.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_e2e::settings;
use groupcache_tools::{go, go_module, go_programs, host, run};

use crate::single_node::start_node;

#[test]
fn the_suite_passes_with_the_race_detector() -> Result<()> {
    let mut go = test_command()?;
    go.env("GROUPCACHE_NODE", settings::program("groupcache-node")?);
    // The parallel tests mostly wait.
    run::inherit_output(go.args(["-count=1", "-parallel=8", "./..."]))
}

pub(crate) fn test_command() -> Result<Command> {
    let mut go = go::command(&go_module::folder())?;
    // Only the race detector needs cgo. It has all dependencies compiled again, which is faster without inlining, debug
    // information and a second run of vet.
    go.env("CGO_ENABLED", "1").args(["test", "-race", "-gcflags=all=-l -dwarf=false", "-vet=off"]);
    Ok(go)
}

/// The benchmark fails if a value is wrong, or the function runs too often or too seldom.
#[test]
fn the_benchmark_of_cached_functions_has_its_rows_and_the_mix() -> Result<()> {
    let mut go = go::command(&host::workspace().join("tests/bench/functions"))?;
    go.args(["run", ".", "-languages=go", "-rows=hit-32,batch,near,miss-32,removal-32", "-sizes=1"]);
    go.args(["-direct=false", "-rounds=1", "-quick", "-node"]);
    let table = run::output(go.arg(settings::program("groupcache-node")?))?;
    ensure!(table.matches("| 1 | Go |").count() == 6 && !table.contains("NaN"), "{table}");
    Ok(())
}

/// Runs the programs of the migration guide, with the guide's configuration.
#[test]
fn programs_work_with_the_client_from_a_git_repository() -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let programs = go_programs::build_from_git(scratch.path(), &["example", "example/mailgun"])?;
    let config = fs::read_to_string(host::workspace().join("examples/cacheclusters/from-go.yaml"))?;
    let (_node, data) = start_node(&config)?;
    for name in ["example", "mailgun"] {
        let printed = run::output(Command::new(programs.join(name)).args(["-cache", &data.to_string()]))?;
        ensure!(printed.trim() == "the user 7", "{name} printed {printed:?}");
    }
    Ok(())
}
