//! `cargo xtask sim`: builds the simulation with optimisations and runs it.

use std::process::Command;

use anyhow::Result;
use clap::Args;
use groupcache_local_kubernetes::images::build::IMAGES;
use groupcache_local_kubernetes::tools::{cargo, run};

/// The simulation's flag to run over the node's real transport.
pub(crate) const WIRE: &str = "--wire";

/// The simulation's flag to run with a group that has no loader.
pub(crate) const REPLICATED: &str = "--replicated";

/// The same for an Owned group.
pub(crate) const OWNED: &str = "--owned";

/// The options of `cargo xtask sim`, which the simulation accepts, too.
#[derive(Args)]
pub(crate) struct SimCommand {
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of seeds to run [default: 200, or 10 with --wire]
    #[arg(long, conflicts_with = "hours")]
    seeds: Option<u64>,
    /// Run seeds until this many cluster-hours have been simulated
    #[arg(long)]
    hours: Option<f64>,
    /// Number of seeds to run at the same time [default: the number of processors]
    #[arg(long)]
    jobs: Option<usize>,
    /// Print the events of the last minute before a promise was broken
    #[arg(long)]
    journal: bool,
    /// Switch off one rule of the cache at a time, and fail unless the simulation notices a broken promise
    #[arg(long)]
    mutations: bool,
    /// Run over the node's real transport, on a simulated network
    #[arg(long, conflicts_with = "mutations")]
    wire: bool,
    /// Run with a group without a loader, of which every node holds all entries
    #[arg(long, conflicts_with = "wire")]
    replicated: bool,
    /// Run with an Owned group without a loader, in which one or two nodes hold each entry
    #[arg(long, conflicts_with_all = ["wire", "replicated"])]
    owned: bool,
}

/// Runs the simulation.
///
/// # Errors
/// When the simulation does not build, a promise was broken, or a rule was switched off and nothing was noticed.
pub(crate) fn run(command: &SimCommand) -> Result<()> {
    run::inherit_output(&mut build()?)?;
    let mut sim = simulation()?;
    sim.args(["--seed", &command.seed.to_string()]);
    if let Some(seeds) = command.seeds {
        sim.args(["--seeds", &seeds.to_string()]);
    }
    if let Some(hours) = command.hours {
        sim.args(["--hours", &hours.to_string()]);
    }
    if let Some(jobs) = command.jobs {
        sim.args(["--jobs", &jobs.to_string()]);
    }
    let flags = [
        (command.journal, "--journal"),
        (command.mutations, "--mutations"),
        (command.wire, WIRE),
        (command.replicated, REPLICATED),
        (command.owned, OWNED),
    ];
    for (is_set, flag) in flags {
        if is_set {
            sim.arg(flag);
        }
    }
    run::inherit_terminal(&mut sim)
}

/// The cargo command that builds the simulation.
///
/// # Errors
/// When cargo does not report the target of this machine.
pub(crate) fn build() -> Result<Command> {
    let mut command = packages("build")?;
    command.args(["--bin", "sim"]);
    Ok(command)
}

/// The cargo command that runs the tests of the simulation.
///
/// # Errors
/// As [`build`].
pub(crate) fn tests() -> Result<Command> {
    let mut command = packages("test")?;
    command.args(["--test", "runs"]);
    Ok(command)
}

/// Cargo selects the features of shared crates by the packages on the command line. Naming the packages of the images,
/// too, although none of their programs is built here, lets cargo reuse what it has compiled for them.
fn packages(subcommand: &str) -> Result<Command> {
    let mut command = cargo::optimised(subcommand)?;
    let images = IMAGES.iter().map(|definition| definition.package);
    for package in ["groupcache-sim"].into_iter().chain(images) {
        command.args(["--package", package]);
    }
    Ok(command)
}

/// The command that runs the simulation, after [`build`].
///
/// # Errors
/// When cargo does not report its target folder.
pub(crate) fn simulation() -> Result<Command> {
    Ok(Command::new(cargo::programs_folder()?.join("sim")))
}
