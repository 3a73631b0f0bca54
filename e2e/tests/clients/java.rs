//! Lints and tests the Java client and its starter.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::server::{self, curl};
use groupcache_e2e::settings;
use groupcache_tools::java_modules::{CLIENT, jar, maven};
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, run};

const PAGE: &str = "docs/java.md";

/// One test, because Maven replaces the jar that the example uses.
#[test]
fn the_suites_pass_and_the_first_example_of_the_page_works() -> Result<()> {
    let node = &settings::program("groupcache-node")?;
    run::inherit_output(maven(&Progress::default())?.arg("verify").env("GROUPCACHE_NODE", node))?;
    check_example(node)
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
