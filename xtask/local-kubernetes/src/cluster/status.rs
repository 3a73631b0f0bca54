//! The state of a cluster: its components, its nodes, and the paths of its kubeconfig and logs.

use std::fmt::Write;
use std::path::PathBuf;

use anyhow::Result;
use groupcache_tools::progress::Progress;
use groupcache_tools::run;
use serde::Serialize;
use serde_json::Value;

use crate::cluster::boot;
use crate::cluster::daemon;
use crate::cluster::plan::Plan;
use crate::cluster::{Cluster, network_policies, registry, teardown};

/// etcd, the API server and its proxy, the controller manager, the scheduler and CoreDNS: see `boot`.
const CONTROL_PLANE_COMPONENTS: usize = 6;
/// containerd, kubelet and kube-proxy.
const NODE_COMPONENTS: usize = 3;

/// The state of a cluster.
#[derive(Debug, Serialize)]
pub(crate) struct Status {
    name: String,
    state: ClusterState,
    nodes: Vec<Node>,
    /// The names of components that were started and have exited.
    ended_programs: Vec<String>,
    kubeconfig: Option<PathBuf>,
    logs: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum ClusterState {
    /// Every component runs and every node is Ready.
    Ready,
    /// Every component runs, but a node is not Ready, or the API server does not respond.
    Unready,
    /// Some components have exited.
    Broken,
    Absent,
}

#[derive(Debug, Serialize)]
struct Node {
    name: String,
    ready: bool,
    version: String,
    pods: usize,
}

/// Whether all components of a cluster were started and are running.
pub(crate) fn all_components_running(plan: &Plan) -> bool {
    let daemons = daemon::all(&plan.paths());
    let required = daemons.iter().filter(|daemon| !daemon.name.starts_with(network_policies::PREFIX));
    required.count() == CONTROL_PLANE_COMPONENTS + NODE_COMPONENTS * usize::from(plan.nodes)
        && daemons.iter().all(daemon::Daemon::is_running)
}

/// Reads the state of a cluster.
///
/// # Errors
/// When the plan of the cluster cannot be read.
pub(crate) fn read(name: &str, progress: &Progress) -> Result<Status> {
    let Some(plan) = registry::find(name)? else {
        let state = if teardown::exists(name) { ClusterState::Broken } else { ClusterState::Absent };
        return Ok(Status {
            name: name.to_owned(),
            state,
            nodes: Vec::new(),
            ended_programs: Vec::new(),
            kubeconfig: None,
            logs: None,
        });
    };
    let daemons = daemon::all(&plan.paths());
    let ended_programs =
        daemons.into_iter().filter(|daemon| !daemon.is_running()).map(|daemon| daemon.name).collect();
    let nodes = if all_components_running(&plan) {
        nodes(&Cluster::find(name, progress)?).unwrap_or_default()
    } else {
        Vec::new()
    };
    let all_ready = nodes.len() == usize::from(plan.nodes) && nodes.iter().all(|node| node.ready);
    let state = if !all_components_running(&plan) {
        ClusterState::Broken
    } else if all_ready {
        ClusterState::Ready
    } else {
        ClusterState::Unready
    };
    let paths = plan.paths();
    Ok(Status {
        name: name.to_owned(),
        state,
        nodes,
        ended_programs,
        kubeconfig: Some(paths.kubeconfig()),
        logs: Some(paths.logs),
    })
}

fn nodes(cluster: &Cluster) -> Result<Vec<Node>> {
    let get = |what: &str| -> Result<Value> {
        let mut kubectl = cluster.kubectl();
        kubectl.args(["--request-timeout=10s", "get", what, "--all-namespaces", "--output", "json"]);
        Ok(serde_json::from_str(&run::output(&mut kubectl)?)?)
    };
    let list = get("nodes")?;
    let pods = get("pods")?;
    let ready = boot::ready_nodes(&list);
    let items = |list: &Value| list["items"].as_array().cloned().unwrap_or_default();
    let nodes = items(&list).into_iter().map(|node| {
        let name = node["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        Node {
            ready: ready.contains(&name),
            version: node["status"]["nodeInfo"]["kubeletVersion"].as_str().unwrap_or_default().to_owned(),
            pods: items(&pods).iter().filter(|pod| pod["spec"]["nodeName"] == name.as_str()).count(),
            name,
        }
    });
    Ok(nodes.collect())
}

impl Status {
    pub(crate) fn is_ready(&self) -> bool {
        self.state == ClusterState::Ready
    }

    pub(crate) fn json(&self) -> Result<String> {
        Ok(serde_json::to_string_pretty(self)?)
    }

    /// The state as text.
    ///
    /// # Errors
    /// Never, because writing to a `String` does not fail.
    pub(crate) fn text(&self) -> Result<String> {
        let mut text = String::new();
        let state = match self.state {
            ClusterState::Ready => "ready",
            ClusterState::Unready => "running, but not every node is Ready",
            ClusterState::Broken => {
                "broken, because components have exited: `cluster mend` restarts them, `cluster up` starts a new cluster, \
                 `cluster down` removes this one"
            }
            ClusterState::Absent => "does not exist: `cluster up` starts it",
        };
        writeln!(text, "cluster {}: {state}", self.name)?;
        for node in &self.nodes {
            let ready = if node.ready { "Ready" } else { "NotReady" };
            writeln!(text, "  {:<8} {ready:<9} {}  {} pods", node.name, node.version, node.pods)?;
        }
        if !self.ended_programs.is_empty() {
            writeln!(text, "  exited:     {}", self.ended_programs.join(", "))?;
        }
        if let Some(kubeconfig) = &self.kubeconfig {
            writeln!(text, "  kubeconfig: {}", kubeconfig.display())?;
        }
        if let Some(logs) = &self.logs {
            writeln!(text, "  logs:       {}", logs.display())?;
        }
        Ok(text)
    }
}
