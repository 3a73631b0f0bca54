//! Starts a cluster: writes files, creates the network, starts the components, and waits until the nodes are Ready.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use groupcache_tools::programs::KubernetesTools;
use groupcache_tools::progress::Progress;
use groupcache_tools::run;
use serde_json::Value;

use crate::cluster::cgroup::Cgroups;
use crate::cluster::daemon::{self, Component, Daemon};
use crate::cluster::plan::{NodePlan, Plan};
use crate::cluster::{certificates, control_plane, network, node};
use crate::images::archive::{self, Archive, Content};

/// How long the API server, a containerd or the nodes may take to start. They need up to a third of this on a busy
/// machine with two cores.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A cluster that is starting, and the components started so far.
struct Boot<'a> {
    plan: &'a Plan,
    tools: &'a KubernetesTools,
    cgroups: Cgroups,
    daemons: Vec<Daemon>,
}

/// Starts everything and waits until the nodes are Ready and DNS responds.
///
/// # Errors
/// When a component exits, or a part is not ready in time. The caller has to stop the started components.
pub(crate) fn start(
    plan: &Plan,
    listener: TcpListener,
    tools: &KubernetesTools,
    progress: &Progress,
) -> Result<()> {
    let mut boot = Boot { plan, tools, cgroups: Cgroups::detect()?, daemons: Vec::new() };
    let pause = pause_image(tools)?;
    progress.step("writing certificates and configurations, creating network namespaces", || {
        boot.prepare(&pause)
    })?;
    progress.step("starting etcd and the API server", || boot.start_api_server(listener))?;
    progress.step("starting controllers, scheduler, DNS and the nodes", || boot.start_others(&pause))?;
    progress.step("waiting until the nodes are Ready and DNS responds", || boot.wait_until_ready())
}

/// Waits until a running cluster is Ready, after reconnecting disconnected nodes and resuming stopped components.
///
/// # Errors
/// When the cluster is not Ready in time.
pub(crate) fn make_ready(plan: &Plan, tools: &KubernetesTools, progress: &Progress) -> Result<()> {
    let daemons = daemon::all(&plan.paths());
    let boot = Boot { plan, tools, cgroups: Cgroups::detect()?, daemons };
    progress.step(&format!("cluster {} is running: waiting until it is Ready", plan.name), || {
        for node in plan.all_nodes() {
            network::set_link(plan, &node.name, true)?;
        }
        boot.daemons.iter().for_each(Daemon::resume);
        boot.wait_until_ready()
    })
}

/// Restarts the components of a cluster that have exited, waits until all nodes are Ready, and returns the components'
/// names.
///
/// # Errors
/// When a component does not start, or the cluster is not Ready in time.
pub(crate) fn repair(plan: &Plan, tools: &KubernetesTools, progress: &Progress) -> Result<Vec<String>> {
    let daemons = daemon::all(&plan.paths());
    let mut boot = Boot { plan, tools, cgroups: Cgroups::detect()?, daemons };
    let mut restarted = Vec::new();
    for component in components(plan, tools)? {
        if boot.daemons.iter().any(|daemon| daemon.name == component.name && daemon.is_running()) {
            continue;
        }
        boot.daemons.retain(|daemon| daemon.name != component.name);
        restarted.push(component.name.clone());
        boot.start(component)?;
    }
    if let Some(ended) = boot.daemons.iter().find(|daemon| !daemon.is_running()) {
        bail!(
            "{} has exited and cannot be restarted alone: start a new cluster with `cargo xtask cluster up`",
            ended.name
        );
    }
    progress.step("waiting until the nodes are Ready and DNS responds", || boot.wait_until_ready())?;
    Ok(restarted)
}

/// Starts a further component unless it is running, and waits until `is_ready` succeeds.
///
/// # Errors
/// When the component exits, or is not ready in time.
pub(crate) fn add(plan: &Plan, component: Component, is_ready: impl Fn() -> Result<()>) -> Result<()> {
    let paths = plan.paths();
    let name = component.name.clone();
    if !daemon::all(&paths).iter().any(|daemon| daemon.name == name && daemon.is_running()) {
        daemon::start(component, &paths, &Cgroups::detect()?)?;
    }
    wait(plan, &daemon::all(&paths), &name, is_ready)
}

/// Repeats `check` until it succeeds. Fails when one of these components has exited, or after the timeout.
fn wait(plan: &Plan, daemons: &[Daemon], what: &str, check: impl Fn() -> Result<()>) -> Result<()> {
    let started = Instant::now();
    loop {
        let Err(error) = check() else { return Ok(()) };
        for daemon in daemons {
            daemon.check(&plan.paths())?;
        }
        if started.elapsed() > TIMEOUT {
            return Err(error).with_context(|| format!("waited {} s for {what}", TIMEOUT.as_secs()));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// All restartable components, in start order. Excludes the API proxy (`host-door`), whose listener closes when it
/// exits.
fn components(plan: &Plan, tools: &KubernetesTools) -> Result<Vec<Component>> {
    let mut components = vec![control_plane::etcd(plan)?, control_plane::api_server(plan, tools)];
    for node in plan.all_nodes() {
        components.push(node::containerd(plan, &node)?);
    }
    components.push(control_plane::controller_manager(plan, tools));
    components.push(control_plane::scheduler(plan, tools));
    components.push(control_plane::coredns(plan, tools));
    for node in plan.all_nodes() {
        components.extend([node::kubelet(plan, &node, tools), node::proxy(plan, &node, tools)]);
    }
    Ok(components)
}

impl Boot<'_> {
    fn prepare(&self, pause: &Archive) -> Result<()> {
        daemon::create_folders(&self.plan.paths())?;
        certificates::write_all(self.plan)?;
        control_plane::write_files(self.plan)?;
        fs::write(self.pause_path(), &pause.bytes)?;
        for node in self.plan.all_nodes() {
            node::write_files(self.plan, &node, &pause.reference.to_string())?;
            self.cgroups.create(&self.plan.paths().cgroup.join(&node.name))?;
        }
        network::create(self.plan)
    }

    fn start_api_server(&mut self, listener: TcpListener) -> Result<()> {
        self.start(control_plane::etcd(self.plan)?)?;
        self.start(control_plane::api_server(self.plan, self.tools))?;
        self.start(control_plane::api_proxy(self.plan, listener)?)?;
        for node in self.plan.all_nodes() {
            self.start(node::containerd(self.plan, &node)?)?;
        }
        self.wait("the API server", |boot| boot.kubectl(["get", "--raw", "/readyz"]).map(|_| ()))
    }

    fn start_others(&mut self, pause: &Archive) -> Result<()> {
        self.start(control_plane::controller_manager(self.plan, self.tools))?;
        self.start(control_plane::scheduler(self.plan, self.tools))?;
        self.start(control_plane::coredns(self.plan, self.tools))?;
        for node in self.plan.all_nodes() {
            self.start_node(&node, pause)?;
        }
        Ok(())
    }

    fn start_node(&mut self, node: &NodePlan, pause: &Archive) -> Result<()> {
        let archive = self.pause_path();
        self.wait(&format!("containerd of {}", node.name), |boot| {
            node::import_image(boot.plan, node, Path::new(&archive))
        })?;
        if !node::has_image(self.plan, node, pause)? {
            bail!(
                "{} does not have the image {} after importing it; pods need it to start",
                node.name,
                pause.reference
            );
        }
        self.start(node::kubelet(self.plan, node, self.tools))?;
        self.start(node::proxy(self.plan, node, self.tools))
    }

    fn wait_until_ready(&self) -> Result<()> {
        let objects = self.plan.paths().state.join("dns.json");
        self.wait("the API server to accept the DNS Service", |boot| {
            boot.kubectl(["apply", "--filename", &objects.display().to_string()]).map(|_| ())
        })?;
        self.wait("CoreDNS", Self::probe_dns)?;
        self.wait("the nodes to be Ready", |boot| {
            let nodes: Value = serde_json::from_str(&boot.kubectl(["get", "nodes", "--output", "json"])?)?;
            let ready = ready_nodes(&nodes).len();
            let total = usize::from(boot.plan.nodes);
            if ready < total { bail!("{ready} of {total} nodes are Ready") } else { Ok(()) }
        })?;
        // Pods cannot be created before their namespace has this account.
        self.wait("the default service account", |boot| {
            boot.kubectl(["get", "serviceaccount", "default", "--namespace", "default"]).map(|_| ())
        })
    }

    /// Probes CoreDNS for readiness. Uses kubectl as the HTTP client because it is always available.
    fn probe_dns(&self) -> Result<()> {
        let server = format!("--server=http://{}:8181", self.plan.control_plane());
        let mut command = network::enter(&self.plan.control_plane_namespace(), &self.tools.kubectl);
        command.env("KUBECONFIG", "/dev/null").args([
            &server,
            "--request-timeout=5s",
            "get",
            "--raw",
            "/ready",
        ]);
        run::output(&mut command).map(|_| ())
    }

    fn start(&mut self, component: Component) -> Result<()> {
        self.daemons.push(daemon::start(component, &self.plan.paths(), &self.cgroups)?);
        Ok(())
    }

    fn wait(&self, what: &str, check: impl Fn(&Self) -> Result<()>) -> Result<()> {
        wait(self.plan, &self.daemons, what, || check(self))
    }

    fn kubectl<const N: usize>(&self, arguments: [&str; N]) -> Result<String> {
        let mut command = Command::new(&self.tools.kubectl);
        command.arg("--kubeconfig").arg(self.plan.paths().kubeconfig()).arg("--request-timeout=10s");
        run::output(command.args(arguments))
    }

    fn pause_path(&self) -> std::path::PathBuf {
        self.plan.paths().state.join("pause.tar")
    }
}

/// The names of the nodes in a `NodeList` whose condition Ready is True.
pub(crate) fn ready_nodes(list: &Value) -> Vec<String> {
    let items = list["items"].as_array().map(Vec::as_slice).unwrap_or_default();
    let is_ready = |node: &&Value| {
        let conditions = node["status"]["conditions"].as_array().map(Vec::as_slice).unwrap_or_default();
        conditions.iter().any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
    };
    items
        .iter()
        .filter(is_ready)
        .filter_map(|node| node["metadata"]["name"].as_str().map(str::to_owned))
        .collect()
}

/// The pause image, whose container holds a pod's namespaces: one static binary that sleeps.
fn pause_image(tools: &KubernetesTools) -> Result<Archive> {
    let mut content = Content::new(&["/pause"]);
    content.add_file("/pause", &tools.pause, 0o755)?;
    archive::pack("pause", &content)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_nodes_whose_condition_is_true_are_ready() {
        let node = |name: &str, status: &str| {
            json!({"metadata": {"name": name}, "status": {"conditions": [
                {"type": "DiskPressure", "status": "True"}, {"type": "Ready", "status": status}]}})
        };
        let list = json!({"items": [node("a", "True"), node("b", "Unknown"), {"metadata": {"name": "c"}}]});

        assert_eq!(ready_nodes(&list), ["a"]);
    }
}
