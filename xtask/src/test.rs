//! `cargo xtask test`: runs the tests in tiers. `--ci` adds the system tests, and `--all` the long tests too.

pub(crate) mod build;
mod chart;
mod checks;
mod checkstyle;
mod clients;
mod compatibility;
pub(crate) mod compiled;
mod empty_objects;
mod examples;
mod fresh_repository;
mod go_client;
mod hung_node;
mod instructions;
mod java_client;
mod kubernetes;
mod load_tokens;
mod nextest;
mod node_client;
mod packaged;
mod part;
mod process;
mod python_client;
mod rbac;
mod refusals;
mod registry;
mod release;
mod repeat;
mod report;
mod rust;
mod scenario_files;
mod scenarios;
mod schedule;
mod server;
mod simulation;
mod tier;
mod world;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use clap::Args;
use groupcache_tools::interrupt::Interrupt;
use groupcache_tools::progress::Progress;

use crate::test::part::Part;
use crate::test::repeat::Repeat;
use crate::test::schedule::Schedule;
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
    /// Run one part of what --all adds to --ci
    #[arg(long, value_enum, conflicts_with_all = ["tiers", "system", "ci", "all"])]
    part: Option<Part>,
    /// With --system, --ci or --all, continue with the next tier after a failure, as other runs do
    #[arg(long)]
    keep_going: bool,
    /// Keep Docker's build cache and the test cluster; `cargo xtask cluster down --name groupcache-test`
    /// removes the cluster
    #[arg(long)]
    keep: bool,
    /// Run only the tests whose name contains this word, including those of --all
    #[arg(long, value_name = "WORD")]
    only: Option<String>,
    /// In the tiers clients and package, use the static binaries in FOLDER/amd64 and FOLDER/arm64
    #[arg(long, value_name = "FOLDER")]
    binaries: Option<PathBuf>,
    /// In the tiers process, clients and kubernetes, test this node, such as that of `cargo xtask optimize`. The other
    /// binaries are then test builds
    #[arg(long, value_name = "PROGRAM", conflicts_with = "binaries")]
    node: Option<PathBuf>,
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
        Tier::Tooling => rust::tooling(world),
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
    let named = match command.part {
        Some(part) => part.tiers(),
        None => &command.tiers,
    };
    let tiers = Tier::selected(named, level);
    ensure!(
        !command.repeat.is_wanted() || tiers.iter().all(|tier| tier.has_named_tests()),
        "only the tiers unit, services, tooling, schedules, model, process and kubernetes can be repeated: name one of them"
    );
    let is_default_run = level == Level::Quick && named.is_empty();
    if is_default_run {
        progress.say("On two cores, this takes about 20 minutes the first time, and 7 afterwards.");
    }
    let interrupt = Interrupt::listen()?;
    let lints = tiers.iter().any(|tier| tier.level() != Level::Quick);
    let mut world = World::new(progress, interrupt.clone(), command, lints)?;
    let started = Instant::now();
    let schedule = Schedule::new(run_tier, command.keep_going || level == Level::Quick);
    let rows = if level == Level::Ci {
        schedule.run_overlapped(&tiers, &mut world)
    } else {
        schedule.run_in_order(&tiers, &mut world)
    };
    // Also runs after a failure or an interrupt, so that no test cluster is left behind.
    let cleaned = if command.keep { Ok(()) } else { world.clean_up() };
    print!("{}", report::steps(&progress.step_times()));
    print!("{}", report::table(&rows, started.elapsed()));
    if is_default_run {
        println!(
            "\nCI also runs the tiers of `cargo xtask test --system`, which needs root and installs more tools."
        );
    }
    cleaned?;
    match report::failures(&rows) {
        None => Ok(()),
        Some(text) => bail!("{text}"),
    }
}
