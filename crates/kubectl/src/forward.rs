//! Port forwarding: one loopback port per pod, tunneled through the API server to the data port.

use std::collections::BTreeMap;
use std::io::{Write, stderr};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use groupcache_client::target::DATA_PORT;
use groupcache_crds::CacheCluster;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::api::may_create;
use crate::cluster;

/// How often the pods are listed again.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);

/// The port-forwards of one command. They end with the process.
#[derive(Clone, Default)]
pub(crate) struct Forwards {
    /// The pod behind each port.
    pub(crate) nodes: watch::Sender<BTreeMap<SocketAddr, String>>,
    /// The first failure. The command itself sees only that its connection was closed.
    failure: Arc<OnceLock<String>>,
}

impl Forwards {
    /// Opens a port for each pod.
    pub(crate) async fn open(&self, client: &Client, pods: Vec<String>) -> anyhow::Result<()> {
        let namespace = client.default_namespace();
        ensure!(
            may_create(client, "pods/portforward", Some(namespace)).await?,
            "you may not create pods/portforward in the namespace {namespace}; request that permission, or use --address"
        );
        self.add(client, pods).await
    }

    /// Keeps opening ports for new pods, such as the surge pod of a rollout.
    pub(crate) async fn follow(self, client: Client, cluster: CacheCluster) {
        loop {
            sleep(FOLLOW_INTERVAL).await;
            // The command names the members that it cannot reach.
            if let Ok((running, _)) = cluster::pods(&client, &cluster).await {
                let _ = self.add(&client, running).await;
            }
        }
    }

    async fn add(&self, client: &Client, mut pods: Vec<String>) -> anyhow::Result<()> {
        pods.retain(|pod| self.nodes.borrow().values().all(|known| known != pod));
        for pod in pods {
            let listener =
                TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.context("opening a port on loopback")?;
            let address = listener.local_addr()?;
            self.nodes.send_modify(|nodes| drop(nodes.insert(address, pod.clone())));
            tokio::spawn(serve(
                listener,
                Api::default_namespaced(client.clone()),
                pod,
                Arc::clone(&self.failure),
            ));
        }
        Ok(())
    }

    pub(crate) fn report_failures(&self) {
        if let Some(failure) = self.failure.get() {
            // If stderr is closed, the exit code still reports the failure.
            let _ = writeln!(stderr(), "kubectl groupcache: {failure}");
        }
    }
}

/// Opens a new port-forward for each connection, so that a replaced pod is reachable again.
async fn serve(listener: TcpListener, pods: Api<Pod>, pod: String, failure: Arc<OnceLock<String>>) {
    while let Ok((mut local, _)) = listener.accept().await {
        let pods = pods.clone();
        let pod = pod.clone();
        let failure = Arc::clone(&failure);
        tokio::spawn(async move {
            if let Err(error) = carry(&mut local, &pods, &pod).await {
                failure.get_or_init(|| format!("the port-forward to {pod} failed: {}", error.root_cause()));
            }
        });
    }
}

async fn carry(local: &mut TcpStream, pods: &Api<Pod>, pod: &str) -> anyhow::Result<()> {
    local.set_nodelay(true)?;
    let mut forward = pods.portforward(pod, &[DATA_PORT]).await?;
    let (mut remote, refusal) =
        forward.take_stream(DATA_PORT).zip(forward.take_error(DATA_PORT)).context("it has no stream")?;
    let refusal = tokio::select! {
        biased;
        Some(refusal) = refusal => Some(refusal),
        // The command reports a connection that ends.
        _ = copy_bidirectional(local, &mut remote) => None,
    };
    forward.abort();
    if let Some(refusal) = refusal {
        bail!(refusal);
    }
    Ok(())
}
