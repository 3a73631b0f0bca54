//! `cargo xtask sim`: builds the simulation with optimizations and runs it.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use clap::Args;
use groupcache_local_kubernetes::images::build::release_packages;
use groupcache_tools::{cargo, run};

/// The simulation's flag to run over the node's real transport.
pub(crate) const WIRE: &str = "--wire";

/// The additional flag to read through clients with near caches.
pub(crate) const NEAR: &str = "--near";

/// The additional flag to write through clients, over routes that deliver late.
pub(crate) const WRITES: &str = "--writes";

/// The simulation's flag to remove by tag and by key prefix.
pub(crate) const TAGS: &str = "--tags";

/// The simulation's flag to keep a node away for longer than its lease.
pub(crate) const ABSENCE: &str = "--absence";

/// The simulation's flag to use direct writes and zone copies.
pub(crate) const DIRECT: &str = "--direct";

/// The simulation's flag to run with a Replicated key-value group.
pub(crate) const REPLICATED: &str = "--replicated";

/// The same for an Owned group.
pub(crate) const OWNED: &str = "--owned";

/// The flag for the linearizability of key-value groups.
pub(crate) const LINEARIZABLE: &str = "--linearizable";

/// The same in groups that evict all the time.
pub(crate) const EVICTING: &str = "--evicting";

/// The same in full groups that forbid eviction.
pub(crate) const NO_EVICTION: &str = "--no-eviction";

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
/// When the simulation does not build, a guarantee was violated, or a disabled rule went unnoticed.
pub(crate) fn run(command: &SimCommand) -> Result<()> {
    run::inherit_output(&mut build()?)?;
    run::inherit_terminal(Command::new(program()?).args(&command.options))
}

/// The cargo command that builds the simulation, with the real transport.
///
/// # Errors
/// When cargo does not report the host target.
pub(crate) fn build() -> Result<Command> {
    let mut command = cargo::optimised("build")?;
    command.args(["--bin", "sim", "--package", "groupcache-sim"]);
    command.args(["--features", "groupcache-sim/wire,groupcache-sim/hooks"]);
    command.args(release_packages());
    Ok(command)
}

/// The path of the binary, after [`build`].
///
/// # Errors
/// When cargo does not report its target directory.
pub(crate) fn program() -> Result<PathBuf> {
    Ok(cargo::programs_folder()?.join("sim"))
}
