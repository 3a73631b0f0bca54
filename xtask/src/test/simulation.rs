//! Runs clusters in virtual time, and checks the guarantees. The default run has no nextest, so these are commands.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_tools::builds::Build;

use crate::sim;
use crate::test::selection::{NO_LONG_TESTS, Selection};
use crate::test::world::World;

/// The number of seeds without `--all`. Most bugs show up in the first few.
const SEEDS: u64 = 10;
/// The number of seeds in full groups, without `--all`: one for each number of copies.
const FULL_SEEDS: u64 = 4;
/// The number of seeds over the node's real transport, without `--all`.
const WIRE_SEEDS: u64 = 3;

/// The flag for each kind of read-through group, with its number of seeds: by key, by tag, with an absent node and with
/// direct writes.
const READ_THROUGH: [(Option<&str>, u64); 4] =
    [(None, SEEDS), (Some(sim::TAGS), SEEDS / 4), (Some(sim::ABSENCE), SEEDS), (Some(sim::DIRECT), SEEDS)];

/// The same for the two kinds of key-value group, and their linearizability with free memory and without.
const KEY_VALUE: [(Option<&str>, u64); 5] = [
    (Some(sim::REPLICATED), SEEDS / 2),
    (Some(sim::OWNED), SEEDS / 2),
    (Some(sim::LINEARIZABLE), SEEDS * 2),
    (Some(sim::EVICTING), FULL_SEEDS),
    (Some(sim::NO_EVICTION), FULL_SEEDS),
];

/// Runs seeds over simulated messages. With `--all`, also disables one rule at a time, and expects a violation.
///
/// # Errors
/// When a guarantee was violated, or a disabled rule went unnoticed. The simulation prints the command that reproduces
/// the failure.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    read_through(world)?;
    key_value(world)
}

pub(crate) fn read_through(world: &mut World<'_>) -> Result<()> {
    run_kinds(&READ_THROUGH, world)
}

pub(crate) fn key_value(world: &mut World<'_>) -> Result<()> {
    run_kinds(&KEY_VALUE, world)
}

fn run_kinds(kinds: &[(Option<&str>, u64)], world: &mut World<'_>) -> Result<()> {
    // The build with the real transport can do everything, but takes longer. The system tests need it anyway.
    let build = if world.lints { Build::Transport } else { Build::Simulation };
    let program = program(world, build)?;
    for &(kind, seeds) in kinds {
        world
            .run(Command::new(&program).args(kind).args(limit(world, seeds)))
            .context("a seed violated a guarantee")?;
        if world.all {
            world
                .run(Command::new(&program).arg("--mutations").args(kind))
                .context("a rule was disabled, and the simulation did not notice")?;
        }
    }
    Ok(())
}

/// Runs the simulation's own tests, and seeds over the node's real transport.
///
/// # Errors
/// When a test fails, or a guarantee was violated.
pub(crate) fn transport(world: &mut World<'_>) -> Result<()> {
    Selection::new(Build::Transport, NO_LONG_TESTS, world)?.run(world)?;
    transport_seeds(world)?;
    if world.all { direct_seeds(world) } else { Ok(()) }
}

pub(crate) fn transport_seeds(world: &mut World<'_>) -> Result<()> {
    let program = program(world, Build::Transport)?;
    world
        .run(Command::new(&program).arg(sim::WIRE).args(limit(world, WIRE_SEEDS)))
        .context("a seed violated a guarantee over the real transport")?;
    // Without `--all`, the simulation's own tests cover near caches and late writes.
    if !world.all {
        return Ok(());
    }
    for flag in ["--seeds=1000", "--mutations"] {
        world
            .run(Command::new(&program).args([sim::WIRE, sim::NEAR, flag]))
            .context("the simulation of near caches failed")?;
        world
            .run(Command::new(&program).args([sim::WIRE, sim::WRITES, flag]))
            .context("the simulation of late writes failed")?;
    }
    Ok(())
}

pub(crate) fn direct_seeds(world: &mut World<'_>) -> Result<()> {
    let program = program(world, Build::Transport)?;
    world
        .run(Command::new(program).args([sim::WIRE, sim::NEAR, sim::DIRECT, "--seeds=1000"]))
        .context("the simulation of near caches with direct writes failed")
}

/// The simulation's binary. The long runs of `--all` need an optimized one.
fn program(world: &mut World<'_>, build: Build) -> Result<PathBuf> {
    if world.all {
        world.run(&mut sim::build()?)?;
        return sim::program();
    }
    world.compiled(build)?.program("sim").cloned()
}

/// The flag that limits the seeds. With `--all`, the simulation's default applies.
fn limit(world: &World<'_>, seeds: u64) -> Option<String> {
    (!world.all).then(|| format!("--seeds={seeds}"))
}
