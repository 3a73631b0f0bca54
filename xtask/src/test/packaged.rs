//! Checks that the artifacts of `cargo xtask package` are self-contained, locally and on Kubernetes.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;

use anyhow::{Context, Result, bail};
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::install::{self, NAMESPACE, RELEASE};
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::run;
use serde_json::Value;

use crate::package::{self, Package};
use crate::quickstart::{self, CLUSTER_FILE};

/// Pods start within seconds, and later on a busy machine.
const READY_TIMEOUT: &str = "--timeout=180s";
const KEY_PATH: &str = "/v1/groups/unicode/keys/U+1F980";

/// Writes a package, and uses it without the other files of the workspace.
///
/// # Errors
/// When a file is missing in the package, or does not work.
pub(crate) fn run(cluster: &Cluster, progress: &Progress) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let package = package::write(folder.path(), progress)?;
    progress
        .step("the packaged binaries serve a Get from an empty directory", || check_binaries(&package))?;
    progress.step("the packaged chart and images work on a cluster", || {
        let result = check_chart(cluster, &package);
        result.and(uninstall(cluster))
    })
}

fn check_binaries(package: &Package) -> Result<()> {
    let folder = tempfile::tempdir()?;
    run::output(Command::new("tar").arg("xzf").arg(&package.binaries).current_dir(&folder))?;
    let binaries = folder.path().join(format!("groupcache-{}", package::version()));
    run::output(Command::new(binaries.join("kubectl-groupcache")).arg("--help"))?;
    let mut nodes = Command::new(binaries.join("groupcache-node"));
    // Not the default ports, on which a demo may be running.
    nodes.args(["dev", "--output=json", "--port=18080", "--admin-port=19090"]).current_dir(&folder);
    let mut nodes = nodes.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(nodes.stdout.take().context("standard output is not a pipe")?).lines();
    let ready = lines
        .by_ref()
        .map_while(Result::ok)
        .any(|line| serde_json::from_str::<Value>(&line).is_ok_and(|event| event["event"] == "ready"));
    // The process would exit if it wrote to a closed pipe.
    thread::spawn(move || lines.for_each(drop));
    let get = ["--address=127.0.0.1:18080", "get", "unicode", "U+1F980"];
    let value = run::output(Command::new(binaries.join("groupcachectl")).args(get));
    nodes.kill()?;
    nodes.wait()?;
    let value = value?;
    if ready && value.trim() == "CRAB" { Ok(()) } else { bail!("the Get returned {value:?}") }
}

fn check_chart(cluster: &Cluster, package: &Package) -> Result<()> {
    package.images.iter().try_for_each(|image| cluster.import_file(image))?;
    let mut helm = cluster.helm();
    helm.arg("install").arg(RELEASE).arg(&package.chart);
    run::output(helm.args(["--namespace", NAMESPACE, "--create-namespace", "--wait", "--timeout", "180s"]))?;
    for file in ["loader.yaml", CLUSTER_FILE] {
        let text = fs::read_to_string(quickstart::path(file))?;
        let image = format!("groupcache-unicode-loader:{}", package::version());
        let file_with_image = tempfile::NamedTempFile::new()?;
        fs::write(file_with_image.path(), text.replace("groupcache.dev/unicode-loader:latest", &image))?;
        quickstart::apply(cluster.kubectl(), file_with_image.path())?;
    }
    run::output(cluster.kubectl().args([
        "wait",
        "cachecluster/quickstart",
        "--for=condition=Available",
        READY_TIMEOUT,
    ]))?;
    let path = format!("/api/v1/namespaces/default/services/quickstart-lb:8080/proxy{KEY_PATH}");
    let value = run::output(cluster.kubectl().args(["get", "--raw", &path]))?;
    if value == "CRAB" { Ok(()) } else { bail!("the cluster returned {value:?}") }
}

fn uninstall(cluster: &Cluster) -> Result<()> {
    for file in [CLUSTER_FILE, "loader.yaml"] {
        delete(cluster, &quickstart::path(file))?;
    }
    install::uninstall(cluster.helm(), || cluster.kubectl())
}

fn delete(cluster: &Cluster, file: &Path) -> Result<()> {
    run::output(cluster.kubectl().args(["delete", "--ignore-not-found", "--filename"]).arg(file)).map(drop)
}
