//! Starts and stops the node processes of one cluster.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_launcher::metrics::Metrics;
use groupcache_launcher::node::{Ports, member_flags};
use groupcache_launcher::process::Process;
use groupcache_launcher::wait::Wait;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tempfile::TempDir;

use crate::groups;
use crate::security::{Security, TOKEN_NAME};
use crate::source::Source;

/// How long anything may take to happen, on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(300);
/// It blocks only the main thread, on which no other task runs.
const WAIT: Wait = Wait { limit: PATIENCE, pause: Duration::from_millis(200) };

pub(crate) const ZONES: [&str; 3] = ["east", "west", "north"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Setup {
    /// A static membership, without TLS.
    Plain,
    /// Gossip, zones, TLS on all ports, tokens and traces.
    Secure,
}

pub(crate) struct Cluster {
    /// The nodes that clients call: those that the cluster has started with.
    pub(crate) ports: Vec<Ports>,
    pub(crate) security: Option<Security>,
    nodes: Vec<(Ports, Process)>,
    binary: PathBuf,
    collector: String,
    folder: TempDir,
}

impl Cluster {
    /// Starts the nodes, and waits until they serve.
    pub(crate) fn start(binary: &Path, setup: Setup, size: usize, source: &Source) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut spec = json!({
            "resources": {"limits": {"memory": "512Mi"}},
            "groups": groups::settings(),
            "loaders": [
                {"name": "http", "http": {"url": format!("http://{}/{{key}}", source.http)}},
                {"name": "grpc", "grpc": {"target": source.grpc.to_string()}},
            ],
        });
        let mut security = None;
        if setup == Setup::Secure {
            let tokens = json!([{"name": TOKEN_NAME, "verbs": ["Get", "Set", "Remove"]}]);
            spec["access"] = json!({"secretName": "tokens", "tokens": tokens});
            security = Some(Security::create(folder.path())?);
            fs::write(folder.path().join("key"), format!("{:032x}", rand::random::<u128>()))?;
        }
        fs::write(folder.path().join("spec.json"), spec.to_string())?;
        let mut cluster = Self {
            ports: (0..size).map(|_| Ports::free()).collect::<Result<_>>()?,
            security,
            nodes: Vec::new(),
            binary: std::path::absolute(binary)?,
            collector: format!("http://{}", source.http),
            folder,
        };
        for ports in cluster.ports.clone() {
            cluster.start_node(ports)?;
        }
        cluster.wait_for("groupcache_ready")?;
        cluster.wait_for("groupcache_serving_copies")?;
        Ok(cluster)
    }

    /// Starts one more node, which joins a secure cluster.
    pub(crate) fn add_node(&mut self) -> Result<()> {
        self.start_node(Ports::free()?)
    }

    fn start_node(&mut self, ports: Ports) -> Result<()> {
        let index = self.nodes.len();
        let config = Path::new("spec.json");
        let mut command = Command::new(&self.binary);
        // A fixed number of workers makes the profile depend less on the machine.
        command.current_dir(&self.folder).args(["--workers=2", "--drain-delay=0s", "--log=error"]);
        if self.security.is_some() {
            command.args(ports.flags(&format!("node-{index}"), config));
            command.arg(format!("--join={}", self.ports[0].cluster));
            command.args(["--key-file=key", "--data-tls-dir=tls", "--token-dir=tokens"]);
            command.args(["--zone", ZONES[index % ZONES.len()], "--otlp-endpoint", &self.collector]);
        } else {
            command.args(member_flags(&self.ports, index, config));
        }
        let mut process = Process::start(&mut command)?;
        let exit = WAIT.until("a node to listen", || match process.child.try_wait()? {
            Some(status) => Ok(Some(status)),
            None => Metrics::read([ports.admin]).map(|_| None),
        })?;
        ensure!(exit.is_none(), "a node has exited; its error is above");
        self.nodes.push((ports, process));
        Ok(())
    }

    pub(crate) fn metrics(&self) -> Result<Metrics> {
        Metrics::read(self.nodes.iter().map(|(ports, _)| ports.admin))
    }

    /// Waits until a gauge is 1 on every node.
    pub(crate) fn wait_for(&self, gauge: &str) -> Result<()> {
        WAIT.until(gauge, || {
            let sum = self.metrics()?.sum(gauge, &[]).unwrap_or_default();
            ensure!(sum >= self.nodes.len() as f64, "it is 1 on {sum} nodes");
            Ok(())
        })
    }

    /// Shuts the nodes down gracefully, because a killed process writes no profile.
    pub(crate) fn stop(mut self) -> Result<()> {
        for (_, process) in &self.nodes {
            kill_process(Pid::from_child(&process.child), Signal::TERM)?;
        }
        for (_, process) in &mut self.nodes {
            let status = WAIT.until("a node to exit", || process.child.try_wait()?.context("it runs"))?;
            ensure!(status.success(), "a node has not shut down gracefully: {status}");
        }
        Ok(())
    }
}
