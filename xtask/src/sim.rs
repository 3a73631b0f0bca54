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

/// The options of `cargo xtask sim`.
#[derive(Args)]
pub(crate) struct SimCommand {
    /// Options of the simulation, such as --seed, --hours, --journal, --mutations or --wire; `-- --help` lists all
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

/// Runs the simulation.
///
/// # Errors
/// When the simulation does not build, a promise was broken, or a rule was switched off and nothing was noticed.
pub(crate) fn run(command: &SimCommand) -> Result<()> {
    run::inherit_output(&mut build()?)?;
    run::inherit_terminal(simulation()?.args(&command.options))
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
