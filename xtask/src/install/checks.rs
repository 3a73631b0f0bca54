//! The checks that `cargo xtask install` makes before it compiles. They change nothing in the cluster.

use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use groupcache_local_kubernetes::images::archive::{self, Content};
use groupcache_local_kubernetes::images::build::ImageDefinition;
use groupcache_local_kubernetes::images::push;
use groupcache_local_kubernetes::install::{NAMESPACE, RELEASE};
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::{self, KubernetesClients, host, run};
use serde_json::{Value, json};

use crate::package::binaries::Architecture;
use crate::package::location::Location;

/// Finds the tools. Cargo and a C compiler have already built xtask.
pub(super) fn tools(progress: &Progress) -> Result<KubernetesClients> {
    ensure!(
        cfg!(target_os = "linux"),
        "this command needs Linux, and this is {}: docs/install.md has the steps with Docker and Helm",
        env::consts::OS
    );
    let clients = tools::installed_clients(host::find_program)?;
    host::find_program("make").context("`make` is not on PATH: install it and try again")?;
    tools::ensure_skopeo(progress)?;
    Ok(clients)
}

pub(super) fn current_context(clients: &KubernetesClients) -> Result<String> {
    let name = run::output(Command::new(&clients.kubectl).args(["config", "current-context"]))
        .context("kubectl has no current context: name one with --context, or set KUBECONFIG")?;
    Ok(name.trim().to_owned())
}

/// Returns the URL of the API server, if it responds.
pub(super) fn api_server(kubectl: impl Fn() -> Command) -> Result<String> {
    let url = run::output(kubectl().args(["config", "view", "--minify", "--output=jsonpath={..server}"]))?;
    run::output(kubectl().args(["version", "--request-timeout=20s"]))
        .with_context(|| format!("cannot connect to the API server at {url}"))?;
    Ok(url)
}

/// Makes a dry run of the Helm command, which checks the values, the Kubernetes version and conflicts with existing
/// objects. Returns the manifests of what it would write.
pub(super) fn chart(mut helm: Command) -> Result<Vec<String>> {
    let release = run::output(helm.args(["--dry-run=server", "--output=json"]))
        .context("Helm cannot install the chart")?;
    let release: Value = serde_json::from_str(&release).context("reading Helm's output")?;
    let manifest = release["manifest"].as_str().context("Helm's output has no manifest")?;
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}});
    // Helm stores the release in a Secret.
    let metadata = json!({"name": RELEASE, "namespace": NAMESPACE});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata});
    Ok(vec![manifest.to_owned(), namespace.to_string(), secret.to_string()])
}

/// Applies manifests as a dry run. Unlike `kubectl auth can-i`, that also finds roles that the user may not grant.
pub(super) fn permissions(mut kubectl: Command, manifests: &[String]) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, manifests.join("\n---\n"))?;
    kubectl.args(["apply", "--server-side", "--force-conflicts", "--dry-run=server", "--filename"]);
    let output = kubectl.arg(file.path()).output().context("starting kubectl")?;
    // Other errors are expected, because a dry run creates neither the namespace nor the CRD.
    let errors = String::from_utf8_lossy(&output.stderr);
    let forbidden: Vec<&str> =
        errors.lines().filter_map(|line| line.strip_prefix("Error from server (Forbidden): ")).collect();
    ensure!(
        forbidden.is_empty(),
        "you lack permissions: ask a cluster administrator for them, or to run this command\n{}",
        forbidden.join("\n")
    );
    Ok(())
}

/// The architectures of the cluster's Linux nodes.
pub(super) fn architectures(mut kubectl: Command) -> Result<Vec<Architecture>> {
    kubectl.args(["get", "nodes", "--selector=kubernetes.io/os=linux"]);
    let names = run::output(kubectl.arg("--output=jsonpath={.items[*].status.nodeInfo.architecture}"))
        .context("cannot list the cluster's nodes: name their architectures with --arch")?;
    parse_architectures(&names)
}

fn parse_architectures(names: &str) -> Result<Vec<Architecture>> {
    let mut found = Vec::new();
    for name in names.split_whitespace() {
        let Ok(architecture) = Architecture::from_str(name, false) else {
            bail!(
                "the cluster has a node with the unsupported architecture {name}: name the others with --arch, and \
                 set the chart's nodeSelector and clusterDefaults.nodeSelector"
            );
        };
        if !found.contains(&architecture) {
            found.push(architecture);
        }
    }
    ensure!(!found.is_empty(), "the cluster has no Linux nodes: name their architectures with --arch");
    Ok(found)
}

/// Pushes an empty image without a tag to each repository, because being able to read one says nothing about writing.
pub(super) fn registry(location: &Location, definitions: &[ImageDefinition]) -> Result<()> {
    for definition in definitions {
        let empty = [(archive::host_architecture(), Content::new(&[]))];
        let image = archive::pack_index(location.image(definition.image), &empty)?;
        let repository = &image.reference.repository;
        push::with_skopeo(&image, &format!("{repository}@{}", image.digest)).with_context(|| {
            format!("cannot push to {repository}: check the name, and log in with `skopeo login` or `docker login`")
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::package::binaries::Architecture::{Amd64, Arm64};

    #[test]
    fn each_architecture_of_the_nodes_is_built_once() {
        assert_eq!(parse_architectures("arm64 arm64").unwrap(), [Arm64]);
        assert_eq!(parse_architectures("amd64 arm64 amd64").unwrap(), [Amd64, Arm64]);
    }

    #[test]
    fn a_cluster_with_other_nodes_or_none_needs_the_flag() {
        for (names, cause) in [("amd64 s390x", "architecture s390x"), ("", "no Linux nodes")] {
            let error = parse_architectures(names).unwrap_err().to_string();
            assert!(error.contains(cause) && error.contains("--arch"), "{error}");
        }
    }
}
