//! The tier `simulation`: runs clusters in virtual time, and checks that broken promises are noticed.

use std::process::Command;

use anyhow::{Context, Result};

use crate::sim;
use crate::test::compiled::Build;
use crate::test::world::World;

/// The number of seeds without `--all`. Most faults show in the first ones.
const SEEDS: u64 = 10;
/// The number of seeds that run over the node's real transport, without `--all`.
const WIRE_SEEDS: u64 = 3;

/// Runs seeds with all rules of the cache, some over the real transport. With `--all`, also switches off one rule at a
/// time, and expects the simulation to notice a broken promise.
///
/// # Errors
/// When a promise was broken, or a rule that was switched off went unnoticed. The simulation prints the command that
/// repeats the failure.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    if world.all {
        return optimised(world);
    }
    let compiled = world.compiled(Build::Simulations)?;
    for tests in &compiled.tests {
        world.run(&mut tests.command())?;
    }
    let simulation = || Ok(Command::new(compiled.program("sim")?));
    // The tests above have switched off some rules. Switching off all of them takes minutes without optimisations.
    run_seeds(world, simulation, Some((SEEDS, WIRE_SEEDS)))
}

/// Runs the simulation's own number of seeds, and switches off every rule. The simulation is built with optimisations
/// for that.
fn optimised(world: &World<'_>) -> Result<()> {
    world.run(&mut sim::tests()?)?;
    world.run(&mut sim::build()?)?;
    run_seeds(world, sim::simulation, None)?;
    for flag in [None, Some(sim::REPLICATED), Some(sim::OWNED)] {
        world
            .run(sim::simulation()?.arg("--mutations").args(flag))
            .context("a rule was switched off, and the simulation did not notice")?;
    }
    Ok(())
}

/// Runs seeds over simulated messages, with a group without a loader, and over the real transport. `counts` limits the
/// seeds of the first and the last run; without it the simulation chooses the numbers.
fn run_seeds(
    world: &World<'_>,
    simulation: impl Fn() -> Result<Command>,
    counts: Option<(u64, u64)>,
) -> Result<()> {
    let flag = |seeds: u64| format!("--seeds={seeds}");
    world.run(simulation()?.args(counts.map(|(seeds, _)| flag(seeds)))).context("a seed broke a promise")?;
    for kind in [sim::REPLICATED, sim::OWNED] {
        world
            .run(simulation()?.arg(kind).args(counts.map(|(seeds, _)| flag(seeds / 2))))
            .context("a seed broke a promise to a group without a loader")?;
    }
    let mut over_the_wire = simulation()?;
    over_the_wire.arg(sim::WIRE).args(counts.map(|(_, seeds)| flag(seeds)));
    world.run(&mut over_the_wire).context("a seed broke a promise over the real transport")
}
