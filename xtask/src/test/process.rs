//! Prepares the scenarios of `e2e/tests/process`, which run the binaries as local processes.

use std::path::PathBuf;

use anyhow::{Context, Result};
use groupcache_tools::builds::{Build, Compiled};
use groupcache_tools::progress::Progress;
use groupcache_tools::{
    cargo, conda, go_fleet, go_programs, host, java_modules, node_package, previous_release, programs, python,
};

use crate::bench::overload;
use crate::site;
use crate::test::selection::Selection;
use crate::test::world::World;

const TRAEFIK: &str = "traefik=3.7";

/// The scenarios that use the drivers of the client libraries.
const WITH_DRIVERS: &[&str] = &["clients", "ordinary_work::long"];

/// The scenarios that create network namespaces.
const WITH_NAMESPACES: &[&str] = &[
    "clients",
    "connections",
    "cut_off",
    "joined",
    "key_value",
    "linearizable",
    "overload::latency",
    "pauses",
    "rolling_writes",
    "upgrade",
];

/// Installs the tools that the selected scenarios need, and runs them. Each prints its result in one line.
///
/// # Errors
/// When a binary does not build or a scenario fails; the message names the directory of the logs.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    if world.options.only.is_none() {
        // Only the scenarios that create network namespaces need root. With `--only`, they may not be selected.
        host::require_root_on_linux()?;
    }
    let mut scenarios = Selection::new(Build::Main, "binary(=process)", world)?;
    for (variable, path) in install_tools(|module| scenarios.has(module), world.progress)? {
        scenarios.set(variable, path);
    }
    if WITH_DRIVERS.iter().any(|module| scenarios.has(module)) {
        let compiled = world.compiled(Build::Main)?;
        scenarios.set("RUST_DRIVER", compiled.program("driver")?);
        scenarios.set("PYTHON_DRIVER", host::workspace().join("client/python/tests/driver.py"));
        scenarios.set("PYTHON_PATH", python::assemble_client(&compiled, world.progress)?);
        if world.all {
            scenarios.set("CLIENTS", "all");
        }
    }
    if scenarios.has("clients::direct_writes")
        || scenarios.has("clients::failed_removals::long")
        || scenarios.has("clients::stale_reads::releases")
        || scenarios.has("compression::long")
        || scenarios.has("upgrade")
    {
        let node = "groupcache-node";
        let folder = previous_release::PREVIOUS.ensure_built(&[node], world.progress)?;
        scenarios.set("PREVIOUS_RELEASE_NODE", folder.join(node));
    }
    if scenarios.has("memory_limit::large_pages") {
        scenarios.set("LARGE_PAGE_NODE", build_large_page_node(world)?);
    }
    // `memory::mixed` needs a release build, as in the images. The code of a debug build adds about 16 MiB to a node's
    // resident memory, which is more than the scenario's margin. The others depend on CPU time.
    let optimized = [
        "memory::mixed",
        "memory_limit::slow_clients::long",
        "many_near_caches",
        "clients::cpu_quota",
        "compression::long",
        "ordinary_work::long",
        "overload::latency",
    ];
    let binaries = if optimized.iter().any(|module| scenarios.has(module)) {
        world.release_programs()?
    } else {
        world.programs()?
    };
    scenarios.set_programs(&binaries);
    let logs = scenarios.set_logs(world.profile)?;
    scenarios.run(world).with_context(|| format!("the logs of the scenarios are in {}", logs.display()))
}

/// Installs the tools of the modules that are to run. Returns the settings that tell the scenarios where they are.
///
/// # Errors
/// When a tool cannot be installed or built.
pub(crate) fn install_tools(
    runs: impl Fn(&str) -> bool,
    progress: &Progress,
) -> Result<Vec<(&'static str, PathBuf)>> {
    let mut settings = Vec::new();
    programs::ensure_test_tools(progress)?;
    if WITH_NAMESPACES.iter().any(|module| runs(module)) {
        programs::ensure_network_tools(progress)?;
    }
    if runs("alerts") || runs("dashboard") || runs("metrics") {
        programs::ensure_promtool(progress)?;
    }
    if runs("browser") || runs("site") {
        programs::ensure_chromium(progress)?;
    }
    if WITH_DRIVERS.iter().any(|module| runs(module)) {
        let title = "building the driver of the Go client";
        settings.push(("GO_DRIVER", progress.step(title, go_programs::build_driver)?));
        settings.extend(java_modules::build_drivers(progress)?);
        settings.extend(node_package::build_driver(progress)?);
    }
    if runs("clients::proxies::traefik") {
        settings.push(("TRAEFIK", conda::ensure(TRAEFIK, progress)?.join("traefik")));
    }
    if runs("connections") || runs("traces::from_go") {
        settings.push(("LANGUAGES", programs::ensure_languages(progress)?));
    }
    if runs("existing_api") || runs("clients::proxies") {
        programs::ensure_nginx(progress)?;
    }
    if runs("frameworks") || runs("existing_api") {
        settings.push(("FRAMEWORKS", programs::ensure_frameworks(progress)?));
    }
    if runs("ordinary_work") {
        let title = "building the callers of ordinary workloads";
        settings.push(("ORDINARY_WORK", progress.step(title, go_programs::build_ordinary_work)?));
    }
    if runs("overload") {
        settings.push(("OVERLOAD_BENCH", overload::build(progress)?));
    }
    if runs("rails_and_laravel") {
        programs::ensure_rails_and_laravel(progress)?;
    }
    if runs("redis_clients") {
        settings.push(("REDIS_CLIENTS", programs::ensure_redis_clients(progress)?));
    }
    if runs("site") {
        settings.push(("SITE", site::build(progress)?));
    }
    if runs("traces") {
        settings.push(("TRACES", programs::ensure_opentelemetry(progress)?));
    }
    if runs("go_fleet") {
        settings.push(("GO_FLEET", go_fleet::ensure_built(progress)?));
    }
    Ok(settings)
}

/// Builds a node whose allocator has the page size of arm64, which works on any kernel.
fn build_large_page_node(world: &World<'_>) -> Result<PathBuf> {
    let mut command = cargo::command();
    command.args(["build", "--profile=test", "--package=groupcache-node", "--bin=groupcache-node"]);
    // In the usual directory, it would replace the node of the other scenarios.
    command.arg("--target-dir").arg(cargo::target_folder()?.join("large-pages"));
    command.env("JEMALLOC_SYS_WITH_LG_PAGE", "16");
    let title = "compiling a node with pages of 64 KiB";
    let compiled = world.progress.step(title, || Compiled::run(&mut command, &world.interrupt))?;
    compiled.program("groupcache-node").cloned()
}
