//! Runs the gRPC examples, and compares the OpenAPI description and the Compose file with the node.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::server::{Server, curl};
use groupcache_e2e::{compose, settings};
use groupcache_launcher::ports::free_port;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, run};

use crate::built_examples::{Examples, OPENAPI_CHECK};
use crate::single_node::start_node;

#[test]
fn the_client_and_the_loader_in_go_work() -> Result<()> {
    check_example("go")
}

#[test]
fn the_client_and_the_loader_in_python_work() -> Result<()> {
    check_example("python")
}

#[test]
fn the_client_and_the_loader_in_node_js_work() -> Result<()> {
    check_example("node")
}

#[test]
fn the_client_and_the_loader_in_java_work() -> Result<()> {
    check_example("java")
}

/// Checks that the client gets the loader's values, and that its Remove removes the key that it has read.
fn check_example(language: &str) -> Result<()> {
    let examples = Examples::find()?;
    let address = free_port();
    let mut loader = Server::start(examples.program(language, "loader").arg(address.to_string()))?;
    loader.wait_until("the loader to listen", || Ok(std::net::TcpStream::connect(address)?))?;
    let config = format!(
        "resources: {{ limits: {{ memory: 256Mi }} }}\ngroups: [{{ name: users, maxBytes: 16Mi }}]\n\
         loaders: [{{ name: users, timeoutMilliseconds: 5000, grpc: {{ target: '{address}' }} }}]\n"
    );
    let (_node, data) = start_node(&config)?;
    let client = |key: &str| run::output(examples.program(language, "client").args([&data.to_string(), key]));
    for (key, path, value) in [("ada", "ada", "Ada Lovelace"), ("jürgen/1", "j%C3%BCrgen%2F1", "Jürgen")] {
        let url = format!("http://{data}/v1/groups/users/keys/{path}");
        let cached = || curl(&["--header", "Cache-Control: only-if-cached", &url]);
        loader.wait_until("the key to be cached", || curl(&[&url]).and_then(|_| cached()))?;
        let printed = client(key)?;
        ensure!(printed.trim() == value, "the client printed {printed:?} for {key}");
        let after = cached().unwrap_or_else(|error| error.to_string());
        ensure!(after.contains("not-cached"), "the client did not remove {key}: {after}");
    }
    let printed = client("nobody")?;
    ensure!(printed.trim() == "not found", "the client printed {printed:?} for a missing key");
    Ok(())
}

#[test]
fn the_openapi_description_matches_the_node() -> Result<()> {
    let examples = Examples::find()?;
    let config = fs::read_to_string(host::workspace().join("e2e/openapi/cache.yaml"))?;
    let (mut node, data) = start_node(&config.replace("LOADER", &free_port().to_string()))?;
    let url = format!("http://{data}/v1/groups/notes/keys/first");
    node.wait_until("the node to accept writes", || curl(&["--request", "PUT", "--data", "1", &url]))?;
    let files = [OPENAPI_CHECK, "docs/reference/openapi.yaml"].map(|file| host::workspace().join(file));
    run::inherit_output(examples.python().args(files).arg(data.to_string()))
}

/// Validates the file without a Docker engine, and has the node check the command and the file that it would get.
#[test]
fn the_node_accepts_what_the_compose_file_gives_it() -> Result<()> {
    let node = &settings::program("groupcache-node")?;
    let services = compose::services(host::workspace(), &Progress::default())?;
    let source = |service: &str| services[service]["volumes"][0]["source"].as_str().unwrap_or_default();
    ensure!(
        Path::new(source("loader")).is_file(),
        "the loader mounts {:?}, which is no file",
        source("loader")
    );
    let words = services["cache"]["command"].as_array().context("the cache has no command")?;
    let mounted = &services["cache"]["volumes"][0]["target"];
    let words = words
        .iter()
        .map(|word| if word == mounted { source("cache") } else { word.as_str().unwrap_or_default() });
    run::output(Command::new(node).args(words).arg("--check")).map(drop)
}
