//! `cargo xtask test`: installs the tools of each profile, builds it, and runs its tests.

pub(crate) mod build;
mod clients;
mod failures;
mod kubernetes;
mod options;
mod process;
mod profile;
mod repeat;
mod report;
mod rust;
mod schedule;
mod selection;
mod simulation;
mod unit;
mod world;

use std::time::Instant;

use anyhow::{Result, bail, ensure};
use clap::Args;
use groupcache_tools::builds::Build;
use groupcache_tools::progress::Progress;

use crate::test::options::Options;
use crate::test::profile::{Kind, Profile};
use crate::test::schedule::Schedule;
use crate::test::world::World;

/// Parts of the names of the profiles that nextest does not run as a whole, so that it cannot repeat them.
const NOT_REPEATABLE: [&str; 5] = ["build", "docs", "simulation", "transport", "workspace"];

/// The arguments of `cargo xtask test`.
#[derive(Args)]
pub(crate) struct TestCommand {
    /// The profiles to run [default: unit, docs and simulation, which need only Rust, make and a C compiler]
    #[arg(value_parser = profile::by_name())]
    profiles: Vec<&'static Profile>,
    /// Run the system tests instead. Needs Debian, root, Go and micromamba, and installs the other tools
    #[arg(long, conflicts_with_all = ["profiles", "all"])]
    system: bool,
    /// Run the default profiles and the system tests, as CI does
    #[arg(long, conflicts_with_all = ["profiles", "system", "all", "only"])]
    ci: bool,
    /// Also run the long profiles. With named profiles, add their long tests, and use release binaries
    #[arg(long)]
    all: bool,
    /// With --system, --ci or --all, continue with the next profile after a failure, as other runs do
    #[arg(long)]
    keep_going: bool,
    #[command(flatten)]
    options: Options,
}

impl TestCommand {
    /// The kinds of profile that run if none is named.
    fn kinds(&self) -> &'static [Kind] {
        match self {
            Self { all: true, .. } => &[Kind::Default, Kind::System, Kind::Long],
            Self { ci: true, .. } => &[Kind::Build, Kind::Default, Kind::System],
            Self { system: true, .. } => &[Kind::System],
            _ => &[Kind::Default],
        }
    }
}

/// Runs the profiles and prints a table of the results.
///
/// # Errors
/// When a profile failed or did not run.
pub(crate) fn run(command: &TestCommand, progress: &Progress) -> Result<()> {
    let named = &command.profiles;
    let profiles = profile::selected(named, command.kinds());
    for Profile { name, .. } in &profiles {
        let is_repeatable = !NOT_REPEATABLE.iter().any(|part| name.contains(part));
        ensure!(
            is_repeatable || !command.options.repeat.is_wanted(),
            "the profile {name} cannot be repeated"
        );
    }
    let has_level = command.all || command.ci || command.system;
    let is_default_run = !has_level && named.is_empty();
    if is_default_run {
        progress.say("On two cores, this takes 10 to 20 minutes the first time, and about 5 afterwards.");
    }
    let lints = profiles.iter().any(|profile| profile.kind != Kind::Default);
    let mut world = World::new(progress, &command.options, lints)?;
    let started = Instant::now();
    if is_default_run {
        // Before the simulation's build takes cargo's lock. In CI, the profile `build` does this.
        world.compiled(Build::Unit)?;
    }
    let schedule = Schedule::new(command.keep_going || !has_level, command.all && !named.is_empty());
    let rows = if command.ci || is_default_run {
        schedule.run_overlapped(&profiles, &mut world)
    } else {
        schedule.run_in_order(&profiles, &mut world)
    };
    print!("{}", report::steps(&progress.step_times()));
    print!("{}", report::table(&rows, started.elapsed()));
    if is_default_run {
        println!("\nCI also runs `cargo xtask test --system`, which needs root and installs more tools.");
    }
    match report::failures(&rows) {
        None => Ok(()),
        Some(text) => bail!("{text}"),
    }
}
