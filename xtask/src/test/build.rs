//! The tier `build`: compiles everything for CI, and meanwhile installs its tools.
//!
//! Downloads leave the cores idle, and so does the end of each cargo command. Side by side they keep both busy. No test
//! starts before all of this has ended, because the load would disturb those that run in real time.

use std::{panic, thread};

use anyhow::Result;
use groupcache_local_kubernetes::api_server::Release;
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::distribution::Distribution;
use groupcache_local_kubernetes::tools::previous_release::PREVIOUS;
use groupcache_local_kubernetes::tools::{self, host};

use crate::test::compiled::Build;
use crate::test::world::World;
use crate::test::{checks, clients, compatibility, instructions, process, scenario_list};

/// # Errors
/// When something does not compile, or a tool cannot be installed.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    host::require_root_on_linux()?;
    let progress = world.progress.in_background();
    let interrupt = world.interrupt.clone();
    thread::scope(|scope| {
        let background = scope.spawn(|| {
            install_tools(&progress)?;
            // Cargo locks each profile by itself, so this release build does not wait for the others.
            instructions::build_optimized(&interrupt, &progress).map(drop)
        });
        let compiled = compile(world);
        let wait = || background.join().unwrap_or_else(|payload| panic::resume_unwind(payload));
        compiled.and(world.progress.step("waiting for the background", wait))
    })
}

fn compile(world: &mut World<'_>) -> Result<()> {
    for build in Build::ALL {
        world.compiled(build)?;
    }
    PREVIOUS.ensure_built(&["groupcache-node"], world.progress)?;
    compatibility::rust::document_previous_release(world).map(drop)
}

/// Installs the tools of CI. Each tier also installs what it lacks, so a tool that is missing here only costs time.
///
/// # Errors
/// When a tool cannot be installed.
pub(crate) fn install_tools(progress: &Progress) -> Result<()> {
    let scenarios = scenario_list::scenarios("process")?;
    let runs_in_ci =
        |module: &str| scenarios.iter().any(|scenario| scenario.always && scenario.name.starts_with(module));
    progress.step("installing the tools of CI", || {
        checks::install_tools(progress)?;
        compatibility::install_tools(progress)?;
        tools::ensure_valgrind(progress)?;
        process::install_tools(runs_in_ci, progress)?;
        clients::install_tools(progress)?;
        Release::Oldest.ensure(progress)?;
        tools::ensure_cluster_tools(Distribution::quickest(), progress).map(drop)
    })
}
