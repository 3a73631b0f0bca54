//! Prepares the tests of what users take away: the clients, the chart and the packages.

use anyhow::Result;
use groupcache_local_kubernetes::api_server::Release;
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::images::archive::host_architecture;
use groupcache_tools::builds::Build;
use groupcache_tools::conda::{self, COMPOSE, SHELLCHECK, STATICCHECK};
use groupcache_tools::distribution::Distribution;
use groupcache_tools::progress::Progress;
use groupcache_tools::{grpc_examples, java_modules, node_package, programs, python};

use crate::test::selection::{NO_LONG_TESTS, Selection};
use crate::test::world::World;

const NODE: &str = "groupcache-node";
/// Not the cluster of the scenarios, which has images and an operator.
const PACKAGE_CLUSTER: &str = "groupcache-pkg";

/// Installs and builds what several tests of the clients share.
pub(crate) fn install_tools(progress: &Progress) -> Result<()> {
    for package in [COMPOSE, SHELLCHECK, STATICCHECK] {
        conda::ensure(package, progress)?;
    }
    programs::ensure_test_tools(progress)?;
    programs::ensure_java(progress)?;
    programs::ensure_redis(progress)?;
    python::ensure_test_libraries(progress)?;
    node_package::build_with_tests(progress)?;
    java_modules::prepare(progress)?;
    grpc_examples::ensure_built(progress).map(drop)
}

pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    let mut tests = Selection::new(Build::Main, "binary(=clients)", world)?;
    install_tools(world.progress)?;
    set_node(&mut tests, world)?;
    tests.set("PYTHON_PATH", python::assemble_client(&*world.compiled(Build::Main)?, world.progress)?);
    if world.all && tests.has("api_servers") {
        // Building it would exceed the timeout of a test.
        Release::Newest(Distribution::Source).ensure(world.progress)?;
    }
    tests.run(world)
}

pub(crate) fn chart(world: &mut World<'_>) -> Result<()> {
    let mut tests = Selection::new(Build::Main, NO_LONG_TESTS, world)?;
    tests.set_programs(&world.programs()?);
    if world.all {
        Release::Newest(Distribution::Source).ensure(world.progress)?;
    }
    tests.run(world)
}

pub(crate) fn package(world: &mut World<'_>) -> Result<()> {
    let mut tests = Selection::new(Build::Main, NO_LONG_TESTS, world)?;
    programs::ensure_test_tools(world.progress)?;
    if tests.has("libraries::the_npm") || tests.has("libraries::the_python") {
        set_node(&mut tests, world)?;
    }
    if let Some(folder) = &world.options.binaries {
        tests.set("BINARIES", folder);
    }
    if world.options.keep {
        tests.set("KEEP", "1");
    }
    tests.set("CLUSTER", PACKAGE_CLUSTER);
    let result = tests.run(world);
    // A test that was interrupted has left its cluster.
    if Cluster::exists(PACKAGE_CLUSTER) {
        Cluster::down(PACKAGE_CLUSTER, true, world.progress)?;
    }
    result
}

/// Sets the node that clients are tested with.
fn set_node(tests: &mut Selection, world: &mut World<'_>) -> Result<()> {
    match &world.options.binaries {
        Some(folder) => tests.set("GROUPCACHE_NODE", folder.join(host_architecture()).join(NODE)),
        None => tests.set_programs(&world.programs()?),
    }
    Ok(())
}
