//! The tier `process`: the scenarios of `e2e/tests/process`, which run the binaries as local processes.

use anyhow::{Context, Result};
use groupcache_local_kubernetes::images::build::{self, IMAGES};
use groupcache_local_kubernetes::tools::{self, cargo, go, go_fleet, host, previous_release, run};

use crate::go_module;
use crate::test::compiled::Build;
use crate::test::scenarios::Scenarios;
use crate::test::world::World;

/// The scenarios that create network namespaces.
const WITH_NAMESPACES: &[&str] = &[
    "clients",
    "connections",
    "cut_off",
    "joined",
    "key_value",
    "linearizable",
    "rolling_writes",
    "upgrade",
];

/// Installs the tools that the selected scenarios need, and runs them. Each prints its result in one line.
///
/// # Errors
/// When a binary does not build or a scenario fails; the message names the directory of the logs.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    if world.only.is_none() {
        // Only the scenarios that create network namespaces need root. With `--only`, they may not be selected.
        host::require_root_on_linux()?;
    }
    // Before the build, which takes minutes, so that a misspelled `--only` fails immediately.
    let mut scenarios = Scenarios::find("process", world)?;
    tools::ensure_test_tools(world.progress)?;
    if WITH_NAMESPACES.iter().any(|module| scenarios.has(module)) {
        tools::ensure_network_tools(world.progress)?;
    }
    if ["alerts", "dashboard", "metrics"].iter().any(|module| scenarios.has(module)) {
        tools::ensure_promtool(world.progress)?;
    }
    if scenarios.has("browser") {
        tools::ensure_chromium(world.progress)?;
    }
    if scenarios.has("clients") {
        scenarios.set("RUST_DRIVER", world.compiled(Build::Main)?.program("driver")?);
        let driver = cargo::target_folder()?.join("go-driver");
        let mut go = go::command(&go_module::folder())?;
        run::output(go.args(["build", "-buildvcs=false", "-o"]).arg(&driver).arg("./internal/driver"))?;
        scenarios.set("GO_DRIVER", driver);
    }
    if scenarios.has("connections") || scenarios.has("traces::from_go") {
        scenarios.set("LANGUAGES", tools::ensure_languages(world.progress)?);
    }
    if scenarios.has("existing_api") {
        tools::ensure_nginx(world.progress)?;
    }
    if scenarios.has("frameworks") || scenarios.has("existing_api") {
        scenarios.set("FRAMEWORKS", tools::ensure_frameworks(world.progress)?);
    }
    if scenarios.has("rails_and_laravel") {
        tools::ensure_rails_and_laravel(world.progress)?;
    }
    if scenarios.has("redis_clients") {
        scenarios.set("REDIS_CLIENTS", tools::ensure_redis_clients(world.progress)?);
    }
    if scenarios.has("traces") {
        scenarios.set("TRACES", tools::ensure_opentelemetry(world.progress)?);
    }
    if scenarios.has("go_fleet") {
        scenarios.set("GO_FLEET", go_fleet::ensure_built(world.progress)?);
    }
    for (module, variable, release) in [
        ("upgrade", "PREVIOUS_RELEASE_NODE", previous_release::PREVIOUS),
        ("upgrade::first_release", "FIRST_RELEASE_NODE", previous_release::FIRST),
    ] {
        if scenarios.has(module) {
            let node = "groupcache-node";
            scenarios.set(variable, release.ensure_built(&[node], world.progress)?.join(node));
        }
    }
    // `memory::mixed` needs a release build, as in the images. The code of a debug build adds about 16 MiB to a node's
    // resident memory, which is more than the scenario's margin. `many_near_caches` also measures CPU time.
    let binaries = if scenarios.has("memory::mixed") || scenarios.has("many_near_caches") {
        build::programs(&IMAGES, world.progress)?
    } else {
        world.programs()?
    };
    for (name, path) in binaries {
        scenarios.set(&name.to_uppercase().replace('-', "_"), path);
    }
    scenarios
        .run(world)
        .with_context(|| format!("the logs of the scenarios are in {}", scenarios.logs().display()))
}
