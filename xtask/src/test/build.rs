//! The profile `build`: compiles what the tests in real time need, and meanwhile installs the tools of CI.
//!
//! Downloads leave the cores idle, and so does the end of each cargo command. Side by side they keep both busy.

use std::{panic, thread};

use anyhow::Result;
use groupcache_local_kubernetes::api_server::Release;
use groupcache_tools::builds::Build;
use groupcache_tools::conda::{self, ACTIONLINT, BUF};
use groupcache_tools::distribution::Distribution;
use groupcache_tools::previous_release::PREVIOUS;
use groupcache_tools::progress::Progress;
use groupcache_tools::{go_programs, host, nextest, programs};

use crate::deny;
use crate::test::world::World;
use crate::test::{clients, process};

/// The modules of CI's scenarios that need tools. Until the build has ended, nextest cannot list them.
const SCENARIOS_WITH_TOOLS: [&str; 8] = [
    "alerts",
    "clients::stale_reads",
    "existing_api",
    "frameworks",
    "go_fleet",
    "ordinary_work",
    "overload",
    "traces",
];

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
        world.list_binaries(build)?;
    }
    PREVIOUS.ensure_built(&["groupcache-node"], world.progress).map(drop)
}

/// Installs the tools of CI. Each profile also installs what it lacks, so a tool that is missing here only costs time.
///
/// # Errors
/// When a tool cannot be installed.
pub(crate) fn install_tools(progress: &Progress) -> Result<()> {
    let runs_in_ci = |module: &str| SCENARIOS_WITH_TOOLS.iter().any(|listed| listed.starts_with(module));
    progress.step("installing the tools of CI", || {
        nextest::install(progress)?;
        conda::ensure(ACTIONLINT, progress)?;
        conda::ensure(BUF, progress)?;
        deny::install(progress)?;
        go_programs::build_apidiff(progress)?;
        programs::ensure_valgrind(progress)?;
        // First, because it also builds the drivers of Java and Spring for the scenarios.
        clients::install_tools(progress)?;
        process::install_tools(runs_in_ci, progress)?;
        Release::Oldest.ensure(progress)?;
        programs::ensure_cluster_tools(Distribution::quickest(), progress).map(drop)
    })
}
