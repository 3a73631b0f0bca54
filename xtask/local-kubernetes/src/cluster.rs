//! A local multi-node Kubernetes cluster, with each node in its own network namespace.

mod api_proxy;
mod boot;
pub(crate) mod certificates;
mod cgroup;
pub mod command;
mod control_plane;
mod daemon;
mod kernel;
mod network;
mod network_policies;
mod node;
pub mod plan;
mod registry;
mod status;
mod teardown;

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use groupcache_tools::distribution::Distribution;
use groupcache_tools::programs::KubernetesTools;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, programs};

use crate::cluster::plan::{NodePlan, Plan};
use crate::images::archive::Archive;

/// The default name of clusters.
pub const DEFAULT_NAME: &str = "groupcache";
/// The default number of nodes.
pub const DEFAULT_NODES: u8 = 2;

/// A running local cluster.
#[derive(Debug)]
pub struct Cluster {
    plan: Plan,
    tools: KubernetesTools,
}

impl Cluster {
    /// Starts a cluster unless it is already running, with any distribution. Leftovers of a crashed cluster are
    /// removed first.
    ///
    /// # Errors
    /// When this machine cannot run a cluster, a running cluster has a different number of nodes, or a component fails
    /// to start. In the last case, everything except the logs is removed.
    pub fn up(
        name: &str,
        nodes: Option<u8>,
        distribution: Distribution,
        progress: &Progress,
    ) -> Result<Self> {
        plan::check_name(name)?;
        // Checks the number of nodes before the tools are built, which may take minutes.
        Plan::new(name, 0, nodes.unwrap_or(DEFAULT_NODES))?;
        host::require_root_on_linux()?;
        let _lock = registry::lock(name, progress)?;
        if let Some(plan) = registry::find(name)?.filter(status::all_components_running) {
            if let Some(requested) = nodes.filter(|requested| *requested != plan.nodes) {
                bail!(
                    "cluster {name} runs with {} nodes, not {requested}: remove it first with \
                     `cargo xtask cluster down --name {name}`",
                    plan.nodes
                );
            }
            let tools = programs::ensure_cluster_tools(plan.distribution, progress)?;
            progress.set_logs(&plan.paths().logs);
            boot::make_ready(&plan, &tools, progress)?;
            return Ok(Self { plan, tools });
        }
        if teardown::exists(name) {
            progress.say(&format!("some components of cluster {name} have exited: recreating the cluster"));
            teardown::stop(name, progress)?;
        }
        Self::boot(name, nodes.unwrap_or(DEFAULT_NODES), distribution, progress)
    }

    fn boot(name: &str, nodes: u8, distribution: Distribution, progress: &Progress) -> Result<Self> {
        let tools = programs::ensure_cluster_tools(distribution, progress)?;
        let (plan, listener) = registry::register(name, nodes, distribution)?;
        let paths = plan.paths();
        progress.set_logs(&paths.logs);
        let booted = rotate_logs(&paths)
            .and_then(|()| kernel::save(name))
            .and_then(|()| boot::start(&plan, listener, &tools, progress));
        if let Err(error) = booted {
            // A partially started cluster is useless. Its logs are kept.
            teardown::stop(name, progress)
                .context(format!("the cluster did not start ({error:#}), and could not be removed"))?;
            return Err(error);
        }
        Ok(Self { plan, tools })
    }

    /// Restarts the components that have exited, and returns their names. The others keep running.
    ///
    /// # Errors
    /// When there is no such cluster, or a component does not start.
    pub fn repair(name: &str, progress: &Progress) -> Result<Vec<String>> {
        plan::check_name(name)?;
        let plan = registry::find(name)?.with_context(|| {
            format!("there is no cluster {name}: start it with `cargo xtask cluster up --name {name}`")
        })?;
        let tools = programs::ensure_cluster_tools(plan.distribution, progress)?;
        let _lock = registry::lock(name, progress)?;
        boot::repair(&plan, &tools, progress)
    }

    /// Enforces NetworkPolicies from now on, until the cluster is removed.
    ///
    /// # Errors
    /// When the controller cannot be built or does not start.
    pub fn enforce_network_policies(&self, progress: &Progress) -> Result<()> {
        network_policies::enforce(&self.plan, &self.inner_kubeconfig(), progress)
    }

    /// Finds a running cluster.
    ///
    /// # Errors
    /// When no cluster with this name is running; the message has the command that starts one.
    pub fn find(name: &str, progress: &Progress) -> Result<Self> {
        plan::check_name(name)?;
        let start = format!("start it with `cargo xtask cluster up --name {name}`");
        let plan = registry::find(name)?.with_context(|| format!("there is no cluster {name}: {start}"))?;
        if !status::all_components_running(&plan) {
            bail!("some components of cluster {name} have exited: {start}");
        }
        let cluster = Self { tools: programs::ensure_kubernetes(plan.distribution, progress)?, plan };
        progress.set_logs(&cluster.logs());
        Ok(cluster)
    }

    /// Whether any part of the cluster exists on this machine, running or not.
    pub fn exists(name: &str) -> bool {
        teardown::exists(name)
    }

    /// Stops and removes a cluster in any state. Its logs are removed, too, unless `keep_logs` is set.
    ///
    /// # Errors
    /// When a part of the cluster could not be removed.
    pub fn down(name: &str, keep_logs: bool, progress: &Progress) -> Result<()> {
        plan::check_name(name)?;
        host::require_root_on_linux()?;
        let _lock = registry::lock(name, progress)?;
        if teardown::exists(name) {
            teardown::stop(name, progress)?;
        } else {
            progress.say(&format!("there is no cluster {name}"));
        }
        if keep_logs { Ok(()) } else { teardown::remove_logs(name) }
    }

    /// A kubectl command for this cluster.
    pub fn kubectl(&self) -> Command {
        let mut command = Command::new(&self.tools.kubectl);
        command.arg("--kubeconfig").arg(self.kubeconfig());
        command
    }

    /// A Helm command for this cluster, which writes nothing into the user's home.
    pub fn helm(&self) -> Command {
        let home = self.plan.paths().state.join("helm");
        let mut command = Command::new(&self.tools.helm);
        command.env("KUBECONFIG", self.kubeconfig());
        for (variable, folder) in
            [("HELM_CACHE_HOME", "cache"), ("HELM_CONFIG_HOME", "config"), ("HELM_DATA_HOME", "data")]
        {
            command.env(variable, home.join(folder));
        }
        command
    }

    /// A command that runs in the control plane's network namespace, from which pods and Services are reachable.
    pub fn inside(&self, program: impl AsRef<OsStr>) -> Command {
        network::enter(&self.network(), program)
    }

    /// The network namespace from which pods, Services and nodes can be reached.
    pub fn network(&self) -> String {
        self.plan.control_plane_namespace()
    }

    /// The directory of pid files, each with a component's pid and start time.
    pub fn pids(&self) -> PathBuf {
        daemon::pids(&self.plan.paths())
    }

    /// The kubeconfig for commands on the host. The user's `~/.kube/config` is not changed.
    pub fn kubeconfig(&self) -> PathBuf {
        self.plan.paths().kubeconfig()
    }

    /// The kubeconfig for commands that run [inside](Self::inside), with the same permissions as [`Self::kubeconfig`].
    pub fn inner_kubeconfig(&self) -> PathBuf {
        self.plan.paths().state.join("admin.kubeconfig")
    }

    /// A shell command that puts kubectl and helm on PATH and points them at this cluster.
    pub fn shell_setup(&self) -> String {
        // Helm is in the same directory as kubectl.
        let clients = self.tools.kubectl.parent().unwrap_or(&self.tools.kubectl);
        format!("export KUBECONFIG={} PATH={}:$PATH", self.kubeconfig().display(), clients.display())
    }

    /// The directory with one log for each component, and `audit.log` with all requests to the API server.
    pub fn logs(&self) -> PathBuf {
        self.plan.paths().logs
    }

    /// Names of the nodes.
    pub fn nodes(&self) -> Vec<String> {
        self.plan.all_nodes().map(|node| node.name).collect()
    }

    /// Disconnects a node from the network. Its pods keep running, but are unreachable.
    ///
    /// # Errors
    /// When there is no such node.
    pub fn cut_off(&self, node: &str) -> Result<()> {
        network::set_link(&self.plan, &self.node(node)?.name, false)
    }

    /// Reconnects a node to the network.
    ///
    /// # Errors
    /// When there is no such node.
    pub(crate) fn reconnect(&self, node: &str) -> Result<()> {
        network::set_link(&self.plan, &self.node(node)?.name, true)
    }

    /// Imports an image into every node that does not have it.
    ///
    /// # Errors
    /// When the containerd of a node rejects the image.
    pub fn import(&self, archive: &Archive) -> Result<()> {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), &archive.bytes)?;
        for node in self.plan.all_nodes() {
            if !node::has_image(&self.plan, &node, archive)? {
                node::import_image(&self.plan, &node, file.path())
                    .with_context(|| format!("{} rejected the image {}", node.name, archive.reference))?;
            }
        }
        Ok(())
    }

    /// Imports an image from a file into every node, as `ctr images import` does.
    ///
    /// # Errors
    /// When a node rejects the image.
    pub fn import_file(&self, archive: &Path) -> Result<()> {
        self.plan.all_nodes().try_for_each(|node| node::import_image(&self.plan, &node, archive))
    }

    /// A command that runs in the network namespace of a node.
    ///
    /// # Errors
    /// When there is no such node.
    pub fn inside_node(&self, node: &str, program: impl AsRef<OsStr>) -> Result<Command> {
        Ok(network::enter(&self.node(node)?.namespace, program))
    }

    fn node(&self, name: &str) -> Result<NodePlan> {
        let found = self.plan.all_nodes().find(|node| node.name == name);
        found.with_context(|| format!("unknown node {name:?}: the nodes are {}", self.nodes().join(", ")))
    }
}

/// Renames the logs of the previous cluster with this name, so that one generation of old logs is kept.
fn rotate_logs(paths: &plan::Paths) -> Result<()> {
    let logs: &Path = &paths.logs;
    let previous: &Path = &paths.previous_logs;
    if logs.exists() {
        if previous.exists() {
            fs::remove_dir_all(previous)?;
        }
        fs::rename(logs, previous).with_context(|| format!("renaming {}", logs.display()))?;
    }
    Ok(())
}
