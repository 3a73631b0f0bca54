//! Installs a release from its files and its registry on a new Kubernetes cluster, with kubectl and with Helm.

use std::path::Path;

use anyhow::Result;
use groupcache_e2e::registry::Registry;
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::install::{self, NAMESPACE, RELEASE};
use groupcache_tools::progress::Progress;
use groupcache_tools::run;

use crate::cluster::{self, check_value};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const INSTALL: &str = "install.yaml";
const QUICKSTART: &str = "quickstart.yaml";
/// Pods start within seconds, and later on a busy machine.
const TIMEOUT: &str = "--timeout=300s";

/// `storage` is the directory of the registry, to which the package has been pushed.
pub(crate) fn check(package: &Path, registry: &Registry, storage: &Path, progress: &Progress) -> Result<()> {
    cluster::with(progress, |cluster| {
        let _mirror = registry.mirror(storage, cluster, &cluster.nodes()[0])?;
        progress.step("from kubectl apply to a served key", || with_kubectl(cluster, package))?;
        progress.step("from helm install to a served key", || with_helm(cluster, package, registry))?;
        let image = package.join(format!("groupcachectl-{VERSION}.oci.tar"));
        progress.step("preloading an image", || cluster.import_file(&image))
    })
}

fn with_kubectl(cluster: &Cluster, package: &Path) -> Result<()> {
    let install = package.join(INSTALL);
    run::output(cluster.kubectl().args(["apply", "-f"]).arg(&install))?;
    run::output(cluster.kubectl().args([
        "rollout",
        "status",
        "deployment",
        RELEASE,
        "-n",
        NAMESPACE,
        TIMEOUT,
    ]))?;
    serve_key(cluster, package)?;
    run::output(cluster.kubectl().args(["delete", TIMEOUT, "-f"]).arg(&install)).map(drop)
}

fn with_helm(cluster: &Cluster, package: &Path, registry: &Registry) -> Result<()> {
    let chart = format!("oci://{}/team/charts/{RELEASE}", registry.address);
    let mut helm = cluster.helm();
    helm.args(["install", RELEASE, &chart, "--version", VERSION, "--plain-http"]);
    run::output(helm.args(["--namespace", NAMESPACE, "--create-namespace", "--wait", TIMEOUT]))?;
    serve_key(cluster, package)?;
    install::uninstall(cluster.helm(), || cluster.kubectl())
}

/// Applies the quickstart, reads a key, and deletes the quickstart with its pods.
fn serve_key(cluster: &Cluster, package: &Path) -> Result<()> {
    let kubectl = |arguments: &[&str]| run::output(cluster.kubectl().args(arguments).current_dir(package));
    kubectl(&["apply", "--server-side", "-f", QUICKSTART])?;
    kubectl(&["wait", "deployment/unicode-loader", "--for=condition=Available", TIMEOUT])?;
    kubectl(&["wait", "cachecluster/quickstart", "--for=condition=Available", TIMEOUT])?;
    check_value(cluster)?;
    kubectl(&["delete", "--cascade=foreground", TIMEOUT, "-f", QUICKSTART]).map(drop)
}
