//! Runs the node of one pod in this process, and reports the pod's status as a kubelet does.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Parser;
use groupcache_member::config as member;
use groupcache_node::node::Node;
use groupcache_node::start::config::Config;
use groupcache_node::start::flags::Args;
use groupcache_process::readiness::Readiness;
use groupcache_process::shutdown::Shutdown;
use k8s_openapi::api::core::v1::{Container, Pod, Secret};
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::{Api, Client, ResourceExt};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::light::LightNode;
use crate::pod_status;

/// The ports of every node, at the pod's own address.
const PORTS: [u16; 3] = [8080, 8081, 9090];
/// The pause before a missing Secret is looked up again. Kubelets take longer.
const SECRET_PAUSE: Duration = Duration::from_millis(500);

/// A pod and its node.
pub(crate) struct PodTask {
    pub(crate) client: Client,
    pub(crate) pod: Pod,
    pub(crate) address: Ipv4Addr,
    /// The directory of this pod, which is created here.
    pub(crate) folder: PathBuf,
    /// Whether to start a stub node.
    pub(crate) light: bool,
    pub(crate) shutdown: Shutdown,
    /// Updated whenever the node becomes ready or not ready.
    pub(crate) ready: watch::Sender<bool>,
}

impl PodTask {
    /// Starts the node, reports its status, and removes the pod once the node has drained.
    ///
    /// # Errors
    /// When the node does not start, or the API server rejects the status.
    pub(crate) async fn run(self) -> Result<()> {
        self.mount_secrets().await?;
        let config = self.config()?;
        let (readiness, mut task) = self.start(config).await?;
        self.report(false).await?;
        let mut changes = readiness.follow();
        loop {
            tokio::select! {
                change = changes.next() => match change {
                    Some(unmet) => self.report(unmet.is_empty()).await?,
                    None => break,
                },
                _ = &mut task => break,
            }
        }
        self.ready.send_replace(false);
        let _ = fs::remove_dir_all(&self.folder);
        remove(&self.client, &self.pod).await
    }

    async fn start(&self, config: Config) -> Result<(Readiness, JoinHandle<()>)> {
        if self.light {
            let node = LightNode::start(&config, self.shutdown.clone()).await?;
            return Ok((node.readiness().clone(), tokio::spawn(node.run())));
        }
        let node = Node::start(config, self.shutdown.clone(), None).await?;
        let readiness = node.readiness().clone();
        Ok((
            readiness,
            tokio::spawn(async move {
                let _ = node.run().await;
            }),
        ))
    }

    async fn report(&self, ready: bool) -> Result<()> {
        let status = pod_status::running(&self.address.to_string(), ready);
        let result = api(&self.client, &self.pod)
            .patch_status(&self.pod.name_any(), &PatchParams::default(), &Patch::Strategic(status))
            .await;
        self.ready.send_replace(ready);
        match result {
            Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
            result => result.map(drop).context("updating the pod's status"),
        }
    }

    /// Writes the pod's Secrets into files, as a kubelet would.
    async fn mount_secrets(&self) -> Result<()> {
        let secrets: Api<Secret> =
            Api::namespaced(self.client.clone(), &self.pod.namespace().unwrap_or_default());
        let volumes = self.pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
        for volume in volumes {
            let Some(source) = &volume.secret else { continue };
            let name = source.secret_name.as_deref().context("a volume names no Secret")?;
            let mounts = self.container()?.volume_mounts.as_deref().unwrap_or_default();
            let mount = mounts.iter().find(|mount| mount.name == volume.name);
            let folder = self.inside(mount.context("a Secret is not mounted")?.mount_path.as_ref());
            let secret = loop {
                match secrets.get_opt(name).await? {
                    Some(secret) => break secret,
                    None => tokio::time::sleep(SECRET_PAUSE).await,
                }
            };
            fs::create_dir_all(&folder)?;
            for (key, content) in secret.data.into_iter().flatten() {
                if source.items.as_ref().is_none_or(|items| items.iter().any(|item| item.key == key)) {
                    fs::write(folder.join(key), content.0)?;
                }
            }
        }
        Ok(())
    }

    fn container(&self) -> Result<&Container> {
        self.pod.spec.as_ref().and_then(|spec| spec.containers.first()).context("a pod without a container")
    }

    /// Where a path of the container is on this machine.
    fn inside(&self, path: &Path) -> PathBuf {
        self.folder.join(path.strip_prefix("/").unwrap_or(path))
    }

    /// The configuration from the pod's flags, with the pod's own address.
    fn config(&self) -> Result<Config> {
        let flags = self.container()?.args.iter().flatten().map(|flag| self.expanded(flag));
        let args = Args::try_parse_from(std::iter::once("groupcache-node".to_owned()).chain(flags))?;
        let config = args.into_config()?;
        let [data, cluster, admin] = PORTS.map(|port| SocketAddr::from((self.address, port)));
        let tls_dir = config.member.tls_dir.as_deref().map(|path| self.inside(path));
        let token_dir = config.token_dir.as_deref().map(|path| self.inside(path));
        let member = member::Config {
            cluster_address: cluster,
            snapshot_dir: Some(self.folder.join("snapshot")),
            // The ledger is not mounted: without it a starting node only waits for its first push.
            ledger: None,
            tls_dir,
            ..config.member
        };
        Ok(Config { member, data_address: data, admin_address: admin, token_dir, ..config })
    }

    /// Replaces the variables in a flag, as a kubelet does.
    fn expanded(&self, flag: &str) -> String {
        flag.replace("$(POD_NAME)", &self.pod.name_any())
            .replace("$(POD_UID)", &self.pod.uid().unwrap_or_default())
            .replace("$(POD_IP)", &self.address.to_string())
    }
}

/// Deletes a pod whose process has ended.
///
/// # Errors
/// When the API server does not answer.
pub(crate) async fn remove(client: &Client, pod: &Pod) -> Result<()> {
    let params = DeleteParams {
        grace_period_seconds: Some(0),
        preconditions: Some(Preconditions { uid: pod.uid(), resource_version: None }),
        ..DeleteParams::default()
    };
    match api(client, pod).delete(&pod.name_any(), &params).await {
        Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => Ok(()),
        result => result.map(drop).with_context(|| format!("removing the pod {}", pod.name_any())),
    }
}

fn api(client: &Client, pod: &Pod) -> Api<Pod> {
    Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default())
}

/// The directory with the files of a pod.
pub(crate) fn folder(all: &Path, pod: &Pod) -> PathBuf {
    all.join(pod.uid().unwrap_or_default())
}
