//! A new Kubernetes cluster without images or an operator.

use anyhow::{Result, ensure};
use groupcache_e2e::settings;
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, run};

const KEY: &str =
    "/api/v1/namespaces/default/services/quickstart-lb:8080/proxy/v1/groups/unicode/keys/U+1F980";

/// Runs `check` with a cluster of one host, and removes it.
pub(crate) fn with(progress: &Progress, check: impl FnOnce(&Cluster) -> Result<()>) -> Result<()> {
    let name = settings::text("CLUSTER")?;
    // Only xtask can start one, because it is also the proxy to the API server.
    let mut xtask = cargo::in_workspace(settings::program("groupcache-xtask")?);
    run::inherit_output(xtask.args(["cluster", "up", "--nodes=1", "--name", &name]))?;
    let checked = check(&Cluster::find(&name, progress)?);
    checked.and(Cluster::down(&name, true, progress))
}

/// Reads a key from the quickstart.
pub(crate) fn check_value(cluster: &Cluster) -> Result<()> {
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
