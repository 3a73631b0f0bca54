//! Runs the commands for a laptop in `docs/install.md`, with a real Docker engine and without Rust on `PATH`.
//!
//! kind would pull its node image, so a local cluster takes its place, and imports the output of `docker save`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::server::Server;
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_tools::distribution::Distribution;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, markdown, programs};

use crate::docker::{self, Docker};
use crate::{cluster, compose, fresh_repository};

const PAGE: &str = "docs/install.md";
const HEADING: &str = "\n## On a laptop\n";
/// The beginning of the command that sets a variable.
const ASSIGNMENT: &str = "token=$(";

/// The commands of the section, in order.
fn commands() -> Result<Vec<String>> {
    let page = fs::read_to_string(host::workspace().join(PAGE))?;
    let (_, rest) = page.split_once(HEADING).with_context(|| format!("{PAGE} lacks {}", HEADING.trim()))?;
    let section = rest.split("\n## ").next().unwrap_or(rest);
    let blocks = markdown::blocks(section);
    let shell = blocks.iter().filter(|block| block.language == "sh");
    Ok(shell.flat_map(|block| block.text.lines()).map(str::to_owned).collect())
}

/// One test, because Compose must reuse what the page's commands have compiled.
#[test]
fn the_commands_for_a_laptop_and_compose_lead_to_a_value() -> Result<()> {
    let progress = &Progress::default();
    let source = fresh_repository::create()?;
    docker::with(progress, |docker| {
        cluster::with(progress, |cluster| run_commands(docker, cluster, source.path(), progress))?;
        compose::check(docker, source.path(), progress)
    })
}

/// `source` is a copy of the repository.
fn run_commands(docker: &Docker, cluster: &Cluster, source: &Path, progress: &Progress) -> Result<()> {
    let commands = commands()?;
    let (first, commands) = commands.split_first().context("there are no commands")?;
    ensure!(first == "kind create cluster", "the first command is {first}");
    let home = tempfile::tempdir()?;
    let clients = programs::ensure_clients(Distribution::quickest(), progress)?.kubectl.with_file_name("");
    let shell = |line: &str| {
        // In the cluster's network namespace, the port that the page forwards is free.
        let mut bash = cluster.inside("bash");
        bash.args(["-c", line]).current_dir(source).env_clear();
        bash.env("PATH", format!("{}:{}:/usr/bin:/bin", docker.programs().display(), clients.display()));
        docker.configure(bash.env("HOME", home.path()).env("KUBECONFIG", cluster.inner_kubeconfig()));
        bash
    };

    let mut forwards = Vec::new();
    let mut outputs = Vec::new();
    // Each command has a shell of its own.
    let mut variables = String::new();
    for line in commands {
        progress.step(line, || {
            if let Some(images) = line.strip_prefix("kind load docker-image ") {
                load(docker, images, cluster)?;
            } else if line.starts_with("kubectl port-forward ") {
                forwards.push(Server::start(&mut shell(line))?);
            } else if line.starts_with(ASSIGNMENT) {
                variables = format!("{line}\n");
            } else {
                outputs.push(docker.run(&mut shell(&format!("{variables}{line}")))?);
            }
            Ok(())
        })?;
    }
    let compilations = outputs.iter().filter(|output| output.contains("Finished `dev` profile")).count();
    ensure!(compilations == 1, "cargo ran {compilations} times");
    let value = outputs.last().and_then(|output| output.lines().last());
    ensure!(value == Some("CRAB"), "the last command printed {value:?}");
    Ok(())
}

fn load(docker: &Docker, images: &str, cluster: &Cluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let archive = folder.path().join("images.tar");
    let mut save = docker.command(&["save", "--output"]);
    docker.run(save.arg(&archive).args(images.split(' ')))?;
    cluster.import_file(&archive)
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION: &str = env!("CARGO_PKG_VERSION");

    #[test]
    fn there_are_at_most_eleven_commands_and_none_is_chained() {
        let commands = commands().unwrap();
        assert!((1..=11).contains(&commands.len()), "{commands:?}");
        for command in commands {
            let rest = command.replace(ASSIGNMENT, "").replace(" | base64 -d)", "").replace("$token", "");
            assert!(!rest.contains(['&', ';', '|', '$']) && !rest.ends_with('\\'), "{command}");
        }
    }

    #[test]
    fn the_images_are_built_and_loaded_under_the_names_that_the_manifests_use() {
        let commands = commands().unwrap();
        let node = format!("localhost/groupcache-node:{VERSION}");
        let operator = format!("localhost/groupcache-operator:{VERSION}");
        for image in [&node, &operator, "localhost/unicode-loader"] {
            let naming = commands.iter().filter(|command| command.split(' ').any(|word| word == image));
            let programs: Vec<_> = naming.filter_map(|command| command.split(' ').next()).collect();
            assert_eq!(programs, ["docker", "kind"], "{image}");
        }
    }
}
