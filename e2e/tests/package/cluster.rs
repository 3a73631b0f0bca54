//! A new Kubernetes cluster without images or an operator.

use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::server::curl;
use groupcache_e2e::{settings, wait};
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::forward::PortForward;
use groupcache_local_kubernetes::quickstart;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, run};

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
    let login = format!(":{}", quickstart::token(cluster.kubectl())?);
    // The Service's endpoints and the loader's DNS name follow the pods with a delay.
    let value = wait::until("a value", Duration::from_secs(60), || {
        let forward = PortForward::open(cluster.kubectl(), "service/quickstart-lb", 8080)?;
        curl(&["--user", &login, &format!("http://{}/v1/groups/unicode/keys/U+1F980", forward.address)])
    })?;
    ensure!(value == "CRAB", "the cluster returned {value:?}");
    Ok(())
}
