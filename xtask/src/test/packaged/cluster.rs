//! Installs a release from its files and its registry on a new Kubernetes cluster, with kubectl and with Helm.

use std::path::Path;

use anyhow::{Result, ensure};
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::install::{self, NAMESPACE, RELEASE};
use groupcache_tools::distribution::Distribution;
use groupcache_tools::progress::Progress;
use groupcache_tools::run;

use crate::package::output::{self, INSTALL, QUICKSTART, VERSION};
use crate::test::registry::Registry;

/// Not the cluster of the other tiers, which has images and an operator.
pub(super) const CLUSTER: &str = "groupcache-pkg";
/// Pods start within seconds, and later on a busy machine.
const TIMEOUT: &str = "--timeout=300s";
const KEY: &str =
    "/api/v1/namespaces/default/services/quickstart-lb:8080/proxy/v1/groups/unicode/keys/U+1F980";

/// `storage` is the directory of the registry, to which the package has been pushed.
pub(super) fn check(package: &Path, registry: &Registry, storage: &Path, progress: &Progress) -> Result<()> {
    let checked = Cluster::up(CLUSTER, Some(1), Distribution::quickest(), progress).and_then(|cluster| {
        let _mirror = registry.mirror(storage, &cluster, &cluster.nodes()[0])?;
        progress.step("from kubectl apply to a served key", || with_kubectl(&cluster, package))?;
        progress.step("from helm install to a served key", || with_helm(&cluster, package, registry))?;
        let image = package.join(output::image_file("groupcachectl"));
        progress.step("preloading an image", || cluster.import_file(&image))
    });
    checked.and(Cluster::down(CLUSTER, true, progress))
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

/// Reads a key from the quickstart.
pub(super) fn check_value(cluster: &Cluster) -> Result<()> {
    let kubectl = |arguments: &[&str]| run::output(cluster.kubectl().args(arguments));
    // The Service's endpoints and the loader's DNS name follow the pods with a delay.
    let value = (0..60).find_map(|attempt| {
        std::thread::sleep(std::time::Duration::from_secs(attempt.min(1)));
        kubectl(&["get", "--raw", KEY]).ok()
    });
    let value = value.map_or_else(|| kubectl(&["get", "--raw", KEY]), Ok)?;
    ensure!(value == "CRAB", "the cluster returned {value:?}");
    Ok(())
}
