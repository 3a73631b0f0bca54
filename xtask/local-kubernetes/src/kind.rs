//! A local Kubernetes cluster that `kind` runs in Docker containers.

use std::process::Command;

use anyhow::{Result, bail};
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, run};
use serde_json::{Value, json};

use crate::cluster::{DEFAULT_NAME, DEFAULT_NODES};

/// The name that kind gives to our cluster's context in the user's kubeconfig.
pub const CONTEXT: &str = "kind-groupcache";

/// Whether kind can be used on this machine. It is preferred, because many engineers know it, and it needs no root.
/// Without it, the demo uses our own [cluster](crate::cluster), which needs Linux and root, but no Docker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// kind and Docker are installed, and Docker responds.
    Available,
    /// Docker does not respond. It may have a stopped cluster.
    Unresponsive,
    /// kind or Docker is not installed.
    NotInstalled,
}

/// Looks for kind and Docker, and checks that Docker responds.
#[must_use]
pub fn availability() -> Availability {
    let are_installed = ["kind", "docker"].iter().all(|program| host::find_program(program).is_some());
    classify(are_installed, || run::output(Command::new("docker").arg("info")).is_ok())
}

fn classify(are_installed: bool, docker_answers: impl FnOnce() -> bool) -> Availability {
    match are_installed {
        false => Availability::NotInstalled,
        true if docker_answers() => Availability::Available,
        true => Availability::Unresponsive,
    }
}

/// Starts the cluster unless it is running.
///
/// # Errors
/// When the cluster runs with a different number of nodes, or kind fails; the error contains its message.
pub fn up(nodes: Option<u8>, progress: &Progress) -> Result<()> {
    let clusters = run::output(Command::new("kind").args(["get", "clusters"]))?;
    if clusters.lines().any(|name| name == DEFAULT_NAME) {
        let existing = run::output(Command::new("kind").args(["get", "nodes", "--name", DEFAULT_NAME]))?;
        return check_size(&existing, nodes);
    }
    let nodes = nodes.unwrap_or(DEFAULT_NODES);
    let file = tempfile::NamedTempFile::new()?;
    serde_json::to_writer(&file, &config(nodes))?;
    progress.step(&format!("starting a kind cluster of {nodes} nodes"), || {
        let mut kind = Command::new("kind");
        kind.args(["create", "cluster", "--name", DEFAULT_NAME, "--wait", "180s", "--config"])
            .arg(file.path());
        run::output(&mut kind).map(drop)
    })
}

/// Checks that a running cluster, given by the names of its nodes, has the requested size.
fn check_size(existing: &str, requested: Option<u8>) -> Result<()> {
    let workers = existing.lines().filter(|name| name.contains("-worker")).count();
    match requested.filter(|requested| usize::from(*requested) != workers) {
        Some(requested) => bail!(
            "the kind cluster {DEFAULT_NAME} runs with {workers} nodes, not {requested}: remove it first with \
             `cargo xtask demo --down`"
        ),
        None => Ok(()),
    }
}

/// Removes the cluster, if it exists.
///
/// # Errors
/// When kind fails; the error contains its message.
pub fn down(progress: &Progress) -> Result<()> {
    progress.step("removing the kind cluster", || {
        run::output(Command::new("kind").args(["delete", "cluster", "--name", DEFAULT_NAME])).map(drop)
    })
}

/// Pods run only on the workers. The control plane is an additional node.
fn config(nodes: u8) -> Value {
    let workers = (0..nodes).map(|_| json!({"role": "worker"}));
    let nodes: Vec<Value> = std::iter::once(json!({"role": "control-plane"})).chain(workers).collect();
    json!({"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4", "nodes": nodes})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_is_available_if_it_is_installed_and_docker_answers() {
        assert_eq!(classify(true, || true), Availability::Available);
        assert_eq!(classify(true, || false), Availability::Unresponsive);
        assert_eq!(classify(false, || unreachable!("Docker is not asked")), Availability::NotInstalled);
    }

    #[test]
    fn a_running_cluster_is_used_unless_it_has_another_size() {
        let existing = "groupcache-control-plane\ngroupcache-worker\ngroupcache-worker2\n";
        assert!(check_size(existing, None).is_ok() && check_size(existing, Some(2)).is_ok());
        assert!(check_size(existing, Some(5)).unwrap_err().to_string().contains("with 2 nodes, not 5"));
    }

    #[test]
    fn the_context_has_the_name_that_kind_gives_and_each_node_is_a_worker() {
        assert_eq!(CONTEXT, format!("kind-{DEFAULT_NAME}"));
        assert_eq!(config(2)["nodes"].as_array().map(Vec::len), Some(3));
    }
}
