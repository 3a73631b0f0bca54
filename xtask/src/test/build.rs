//! The tier `build`: compiles what the tests in real time need, and meanwhile installs the tools of CI.
//!
//! Downloads leave the cores idle, and so does the end of each cargo command. Side by side they keep both busy.

use std::{panic, thread};

use anyhow::Result;
use groupcache_local_kubernetes::api_server::Release;
use groupcache_tools::distribution::Distribution;
use groupcache_tools::previous_release::PREVIOUS;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, programs};

use crate::test::compiled::Build;
use crate::test::world::World;
use crate::test::{checks, clients, compatibility, nextest, part, process, scenario_files};

/// # Errors
/// When something does not compile, or a tool cannot be installed.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    host::require_root_on_linux()?;
    let progress = world.progress.in_background();
    thread::scope(|scope| {
        let background = scope.spawn(|| install_tools(&progress));
        let compiled = compile(world);
        let wait = || background.join().unwrap_or_else(|payload| panic::resume_unwind(payload));
        compiled.and(world.progress.step("waiting for the background", wait))
    })
}

fn compile(world: &mut World<'_>) -> Result<()> {
    world.compiled(Build::Unit)?;
    for build in [Build::Main, Build::Postgres] {
        nextest::list_binaries(build, world)?;
    }
    PREVIOUS.ensure_built(&["groupcache-node"], world.progress).map(drop)
}

/// Installs the tools of CI. Each tier also installs what it lacks, so a tool that is missing here only costs time.
///
/// # Errors
/// When a tool cannot be installed.
pub(crate) fn install_tools(progress: &Progress) -> Result<()> {
    let mut scenarios = scenario_files::read("process")?;
    scenarios.retain(|file| part::runs_in_ci(&file.module));
    let runs_in_ci = |module: &str| scenarios.iter().any(|file| file.module.starts_with(module));
    progress.step("installing the tools of CI", || {
        nextest::install(progress)?;
        checks::install_tools(progress)?;
        compatibility::install_tools(progress)?;
        programs::ensure_valgrind(progress)?;
        // First, because it also builds the drivers of Java and Spring for the scenarios.
        clients::install_tools(progress)?;
        process::install_tools(runs_in_ci, progress)?;
        Release::Oldest.ensure(progress)?;
        programs::ensure_cluster_tools(Distribution::quickest(), progress).map(drop)
    })
}
