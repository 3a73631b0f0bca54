//! Checks the Java client and its starter, as part of the tier `clients`, and builds the drivers for the scenarios.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use groupcache_tools::previous_release::FIFTH;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, host, run};

use crate::java_modules::{self, CLIENT, STARTER, jar, maven};
use crate::test::server::{self, curl};
use crate::test::world::World;

const PAGE: &str = "docs/java.md";

/// The goal that writes the libraries of each module into its `target/class-path`.
const WRITE_CLASS_PATH: [&str; 3] = [
    "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:build-classpath",
    "-Dmdep.outputFile=target/class-path",
    "-DincludeScope=runtime",
];

/// Whether this process has built the client's jars. Maven would relocate their libraries again in each build.
static IS_BUILT: AtomicBool = AtomicBool::new(false);

/// Downloads and compiles what [`check`] needs, so that this is done before the tests in real time.
pub(super) fn prepare(progress: &Progress) -> Result<()> {
    let build =
        || run::output(maven(progress)?.args(["--quiet", "verify", "-DskipTests"]).args(WRITE_CLASS_PATH));
    progress.step("building the Java libraries", build)?;
    IS_BUILT.store(true, Ordering::Relaxed);
    Ok(())
}

/// Builds, lints and tests all modules, and runs the page's first example. With `--all`, also tests them with the
/// oldest supported nodes.
pub(super) fn check(node: &Path, world: &World<'_>) -> Result<()> {
    let progress = world.progress;
    let mut verify = maven(progress)?;
    verify.arg("verify").env("GROUPCACHE_NODE", node);
    if world.all {
        let name = "groupcache-node";
        verify.env("OLDEST_RELEASE_NODE", FIFTH.ensure_built(&[name], progress)?.join(name));
    }
    progress.step("linting and testing the Java libraries", || run::inherit_output(&mut verify))?;
    progress.step(&format!("the first example of {PAGE}"), || check_example(node))
}

/// Returns the settings for the drivers of Java and Spring.
pub(super) fn build_drivers(progress: &Progress) -> Result<[(&'static str, PathBuf); 2]> {
    if !IS_BUILT.load(Ordering::Relaxed) {
        let mut package = maven(progress)?;
        package.args(["--quiet", "--projects", STARTER, "--also-make", "package", "-DskipTests"]);
        progress.step("building the drivers of Java and Spring", || {
            run::output(package.args(WRITE_CLASS_PATH))
        })?;
    }
    let folder = cargo::target_folder()?.join("java-driver");
    fs::create_dir_all(&folder)?;
    fs::copy(jar(CLIENT, ""), folder.join("client.jar"))?;
    fs::copy(jar(CLIENT, "-tests"), folder.join("driver.jar"))?;
    let starter = java_modules::folder().join(STARTER).join("target");
    let libraries = fs::read_to_string(starter.join("class-path"))?;
    let own = [starter.join("test-classes"), jar(STARTER, "")];
    let class_path = env::join_paths(own.into_iter().chain(env::split_paths(&libraries)))?;
    Ok([("JAVA_DRIVER", folder), ("SPRING_CLASS_PATH", class_path.into())])
}

/// Runs it outside the workspace, with the page's configuration and nothing but the jar.
fn check_example(node: &Path) -> Result<()> {
    let page = fs::read_to_string(host::workspace().join(PAGE))?;
    let scratch = tempfile::tempdir()?;
    fs::write(scratch.path().join("Example.java"), first_block(&page, "java")?)?;
    fs::copy(jar(CLIENT, ""), scratch.path().join("client.jar"))?;
    let config = format!("resources: {{ limits: {{ memory: 256Mi }} }}\n{}", first_block(&page, "yaml")?);
    let mut node = server::start_ring(&mut [Command::new(node)], &config)?.remove(0);
    let address = node.ports.data.to_string();
    let url = format!("http://{address}/v1/groups/users/keys/42");
    node.server.wait_until("the node to accept writes", || curl(&["--request", "DELETE", &url]))?;
    let mut java = Command::new("java");
    java.args(["--class-path", "client.jar", "Example.java", &address]).current_dir(&scratch);
    // On a busy host, the JVM's first call may time out.
    node.server.wait_until("the example to cache its value", || {
        let printed = run::output(&mut java)?;
        let cached = curl(&[&url])?;
        ensure!(printed.trim() == cached, "it printed {printed:?}, and the node has {cached:?}");
        Ok(())
    })
}

fn first_block<'a>(page: &'a str, language: &str) -> Result<&'a str> {
    let block = page.split_once(&format!("```{language}\n")).and_then(|(_, rest)| rest.split_once("```"));
    Ok(block.with_context(|| format!("{PAGE} has no block of {language}"))?.0)
}
