//! The checks that `cargo xtask install` makes before it compiles. They change nothing in the cluster.

use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use groupcache_local_kubernetes::images::archive::{self, Content};
use groupcache_local_kubernetes::images::build::ImageDefinition;
use groupcache_local_kubernetes::images::push;
use groupcache_local_kubernetes::install::{NAMESPACE, RELEASE};
use groupcache_tools::programs::KubernetesClients;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, programs, run};
use serde_json::{Value, json};

use crate::package::location::Location;

/// Finds the tools. Cargo and a C compiler have already built xtask.
pub(super) fn tools(progress: &Progress) -> Result<KubernetesClients> {
    ensure!(
        cfg!(target_os = "linux"),
        "this command needs Linux, and this is {}: docs/images.md has the steps with Docker",
        env::consts::OS
    );
    let clients = programs::installed_clients(host::find_program)?;
    host::find_program("make").context("`make` is not on PATH: install it and try again")?;
    programs::ensure_skopeo(progress)?;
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

/// The flags with which Helm overwrites fields that kubectl has changed. Helm 3 needs none.
pub(super) fn overwrite_flags(clients: &KubernetesClients) -> Result<&'static [&'static str]> {
    let version = run::output(Command::new(&clients.helm).args(["version", "--short"]))?;
    // Helm 4 forces conflicts only with server-side apply, which is not its default for a release from Helm 3.
    Ok(if version.starts_with("v3.") { &[] } else { &["--server-side=true", "--force-conflicts"] })
}

/// What Helm would install.
pub(super) struct DryRun {
    pub(super) manifests: Vec<String>,
    /// The values of this run and of earlier ones, without the chart's defaults.
    pub(super) values: Value,
}

/// Makes a dry run of the Helm command, which checks the values, the Kubernetes version and conflicts with existing
/// objects.
pub(super) fn chart(mut helm: Command) -> Result<DryRun> {
    let release = run::output(helm.args(["--dry-run=server", "--output=json"]))
        .context("Helm cannot install the chart")?;
    let release: Value = serde_json::from_str(&release).context("reading Helm's output")?;
    let manifest = release["manifest"].as_str().context("Helm's output has no manifest")?;
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}});
    // Helm stores the release in a Secret.
    let metadata = json!({"name": RELEASE, "namespace": NAMESPACE});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata});
    let manifests = vec![manifest.to_owned(), namespace.to_string(), secret.to_string()];
    Ok(DryRun { manifests, values: release["config"].clone() })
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
