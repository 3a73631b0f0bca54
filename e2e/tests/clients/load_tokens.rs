//! Lints the example for load tokens in Java, and runs it against a ring of three nodes.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_e2e::server::{self, Node, curl};
use groupcache_e2e::settings;
use groupcache_tools::{host, run};

use crate::checkstyle;

const EXAMPLES: &str = "examples/load-tokens";
const TESTS: &str = "e2e/load-tokens";

#[test]
fn the_example_caches_and_removes_values_and_survives_a_killed_node() -> Result<()> {
    let node = &settings::program("groupcache-node")?;
    let scratch = tempfile::tempdir()?;
    let (mut nodes, groups) = start_ring(node)?;
    lint_and_compile_java(scratch.path())?;
    check_example(&["java", "-cp", &scratch.path().to_string_lossy(), "Cache"], &groups)?;
    run::output(command("java").arg("-cp").arg(scratch.path()).args(["Values", &groups[0]]))?;
    // The tokens of a node that is killed pass on before they expire.
    take_tokens(&groups[2])?;
    drop(nodes.pop());
    take_tokens(&groups[0])
}

/// Takes enough tokens that some are for keys of other nodes. They are valid until their loads time out.
fn take_tokens(group: &str) -> Result<()> {
    for key in 0..6 {
        let url = format!("{group}/keys/held-{key}");
        let status = curl(&["--header", "groupcache-load-ms: 60000", "--write-out", "%{http_code}", &url])?;
        ensure!(status == "202", "{url} was answered with {status} instead of a token");
    }
    Ok(())
}

fn command(program: impl AsRef<Path>) -> Command {
    let mut command = Command::new(program.as_ref());
    command.current_dir(host::workspace());
    command
}

fn lint_and_compile_java(classes: &Path) -> Result<()> {
    let files = [format!("{EXAMPLES}/Cache.java"), format!("{TESTS}/Values.java")];
    checkstyle::check(&files)?;
    run::output(
        command("javac").args(&files).args(["--release=11", "-Xlint:all", "-Werror", "-d"]).arg(classes),
    )
    .map(drop)
}

/// Also returns the group's URL at each node.
fn start_ring(program: &Path) -> Result<(Vec<Node>, Vec<String>)> {
    // A node that lost its lease on a busy host would load a key again.
    let example = fs::read_to_string(host::workspace().join(EXAMPLES).join("cache.yaml"))?;
    let config = example + "  invalidation: { stalenessBoundSeconds: 10 }\n";
    let mut nodes = server::start_ring(&mut [program; 3].map(Command::new), &config)?;
    let groups: Vec<String> =
        nodes.iter().map(|node| format!("http://{}/v1/groups/files", node.ports.data)).collect();
    for (node, group) in nodes.iter_mut().zip(&groups) {
        let url = format!("{group}/keys/first");
        node.server.wait_until("the ring to cache a value", || {
            curl(&["--request", "PUT", "--data", "1", &url])?;
            curl(&[&url])
        })?;
    }
    Ok((nodes, groups))
}

/// Checks that the program caches values and "not found", removes them, and reports a failure of its source.
fn check_example(program: &[&str], groups: &[String]) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("a file+?");
    let mut groups = groups.iter().cycle();
    let mut call = |verb: &str, file: &Path| {
        run::output(command(program[0]).args(&program[1..]).args(groups.next()).arg(verb).arg(file))
    };
    for (expected, next) in [("not found", "first"), ("first", "second")] {
        let loaded = call("get", &file)?;
        fs::write(&file, next)?;
        let cached = call("get", &file)?;
        ensure!(
            loaded.trim() == expected && cached == loaded,
            "{program:?} printed {loaded:?}, and then {cached:?}"
        );
        call("remove", &file)?;
    }
    let failure = call("get", folder.path()).unwrap_or_else(|error| format!("{error:#}"));
    ensure!(
        failure.contains("a directory") && !failure.contains("not cached"),
        "{program:?} reported: {failure}"
    );
    Ok(())
}
