//! `cargo xtask test`: runs the tests in tiers. `--ci` adds the system tests, and `--all` the long tests too.

mod batch;
pub(crate) mod build;
mod chart;
mod checks;
mod clients;
mod compatibility;
pub(crate) mod compiled;
mod empty_objects;
mod examples;
mod go_client;
mod instructions;
mod kubernetes;
mod load_tokens;
mod minutes;
mod packaged;
mod process;
mod python_client;
mod rbac;
mod refusals;
mod registry;
mod release;
mod repeat;
mod report;
mod rust;
mod scenario_list;
mod scenarios;
mod server;
mod simulation;
mod tier;
mod world;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use clap::Args;
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::interrupt::Interrupt;

use crate::test::repeat::Repeat;
use crate::test::report::{Outcome, Row};
use crate::test::tier::{Level, Tier};
use crate::test::world::World;

/// The options of `cargo xtask test`.
#[derive(Args)]
pub(crate) struct TestCommand {
    /// The tiers to run [default: unit, docs and simulation, which need only Rust, make and a C compiler]
    #[arg(value_enum)]
    tiers: Vec<Tier>,
    /// Run the system tests instead. Needs Debian, root, Go and micromamba, and installs the other tools
    #[arg(long, conflicts_with_all = ["tiers", "all"])]
    system: bool,
    /// Run the default tiers and the system tests, as CI does
    #[arg(long, conflicts_with_all = ["tiers", "system", "all", "only"])]
    ci: bool,
    /// Run every tier, and the long tests: more seeds and every scenario, with release binaries
    #[arg(long)]
    all: bool,
    /// Continue with the next tier after a failure
    #[arg(long)]
    keep_going: bool,
    /// Keep the test cluster running; `cargo xtask cluster down --name groupcache-test` removes it
    #[arg(long)]
    keep: bool,
    /// Run only the tests whose name contains this word, including those of --all
    #[arg(long, value_name = "WORD")]
    only: Option<String>,
    /// In the tiers clients and package, use the static binaries in FOLDER/amd64 and FOLDER/arm64
    #[arg(long, value_name = "FOLDER")]
    binaries: Option<PathBuf>,
    #[command(flatten)]
    repeat: Repeat,
}

fn run_tier(tier: Tier, world: &mut World<'_>) -> Result<()> {
    match tier {
        Tier::Build => build::run(world),
        Tier::Unit => rust::unit(world),
        Tier::Docs => rust::docs(world),
        Tier::Simulation => simulation::run(world),
        Tier::Checks => checks::run(world),
        Tier::Services => rust::services(world),
        Tier::Schedules => rust::schedules(world),
        Tier::Transport => simulation::transport(world),
        Tier::Instructions => instructions::run(world),
        Tier::Process => process::run(world),
        Tier::Clients => clients::run(world),
        Tier::Chart => chart::run(world),
        Tier::Kubernetes => kubernetes::run(world),
        Tier::Model => rust::model(world),
        Tier::Compatibility => compatibility::run(world),
        Tier::Package => packaged::run(world),
    }
}

/// Runs the tiers and prints a table of the results.
///
/// # Errors
/// When a tier failed or did not run.
pub(crate) fn run(command: &TestCommand, progress: &Progress) -> Result<()> {
    let level = match command {
        TestCommand { all: true, .. } => Level::All,
        TestCommand { ci: true, .. } => Level::Ci,
        TestCommand { system: true, .. } => Level::System,
        _ => Level::Quick,
    };
    let tiers = Tier::selected(&command.tiers, level);
    ensure!(
        !command.repeat.is_wanted() || tiers.iter().all(|tier| tier.has_named_tests()),
        "only the tiers unit, services, schedules, model, process and kubernetes can be repeated: name one of them"
    );
    let interrupt = Interrupt::listen()?;
    let lints = tiers.iter().any(|tier| tier.level() != Level::Quick);
    let mut world = World::new(progress, interrupt.clone(), command, lints)?;
    let rows = run_tiers(&tiers, command.keep_going, |tier| {
        interrupt.check()?;
        progress.step(&format!("tier {}", tier.name()), || run_tier(tier, &mut world))
    });
    // Also runs after a failure or an interrupt, so that no test cluster is left behind.
    let cleaned = if command.keep { Ok(()) } else { world.clean_up() };
    print!("{}", report::steps(&progress.step_times()));
    print!("{}", report::table(&rows));
    if !command.all {
        let added = rows.iter().map(|row| (row.tier.name(), row.tier.added_by_all()));
        print!("{}", report::added_by_all(added));
    }
    if level == Level::Quick && command.tiers.is_empty() {
        println!(
            "\nCI also runs the tiers of `cargo xtask test --system`, which needs root and installs more tools."
        );
    }
    print!("{}", report::flaky(&world.flaky));
    cleaned?;
    match report::failures(&rows) {
        None => Ok(()),
        Some(text) => bail!("{text}"),
    }
}

fn run_tiers(tiers: &[Tier], keep_going: bool, mut run: impl FnMut(Tier) -> Result<()>) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for tier in tiers {
        let failed_before = rows.iter().any(|row| matches!(row.outcome, Outcome::Failed(_)));
        let started = Instant::now();
        let outcome = if failed_before && !keep_going {
            Outcome::DidNotRun
        } else {
            match run(*tier) {
                Ok(()) => Outcome::Passed,
                Err(error) => Outcome::Failed(error),
            }
        };
        rows.push(Row { tier: *tier, elapsed: started.elapsed(), outcome });
    }
    rows
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    fn outcomes(keep_going: bool) -> Vec<&'static str> {
        let fails = |tier| if tier == Tier::Unit { Err(anyhow!("red")) } else { Ok(()) };
        let rows = run_tiers(&[Tier::Checks, Tier::Unit, Tier::Docs], keep_going, fails);
        rows.iter().map(|row| row.outcome.name()).collect()
    }

    #[test]
    fn after_a_failure_the_next_tiers_run_only_with_keep_going() {
        assert_eq!(outcomes(false), ["passed", "FAILED", "did not run"]);
        assert_eq!(outcomes(true), ["passed", "FAILED", "passed"]);
    }
}
