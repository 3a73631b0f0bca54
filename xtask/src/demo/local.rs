//! The demo without Kubernetes.
//!
//! `groupcache-node dev` runs the nodes and the loader, `groupcachectl` sends the Gets.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use groupcache_launcher::process::Process;
use groupcache_tools::run;
use minreq::Method;
use serde_json::Value;
use tempfile::TempDir;

use crate::demo::cache::{COLD_KEY, DemoCache, Traffic};
use crate::demo::http;
use crate::demo::results::Report;
use crate::demo::steps::NODES;

/// The default ports of `groupcache-node dev` for data and metrics. The demo uses them if they are free.
const PORTS: (u16, u16) = (8080, 9090);

/// Duration of the Zipf workload: long enough to cache the hot keys and to continue after a node is killed.
const ZIPF_SECONDS: u64 = 3;

/// A separate constant, so that the test that validates printed commands can parse it.
const KUBERNETES_DEMO: &str = "cargo xtask demo --kubernetes";

/// How long Gets run before a node is killed.
const BEFORE_KILL: Duration = Duration::from_millis(800);

/// The timeout of [`wait_for`]: longer than the audit's grace period, and shorter than the TTL of the PostgreSQL demo.
const WAIT_LIMIT: Duration = Duration::from_secs(60);

/// The `groupcache-node dev` process, which runs all nodes and the loader. Killed on drop.
pub(crate) struct LocalNodes {
    process: Process,
    /// The temporary files of the process, which cannot delete them when it is killed.
    _files: TempDir,
    /// Accepts commands such as `kill 2`.
    stdin: Mutex<ChildStdin>,
    groupcachectl: PathBuf,
    /// The address of each node's data port.
    pub(crate) data_addresses: Vec<String>,
    /// The address of each node's metrics.
    pub(crate) admin_addresses: Vec<String>,
    loader_address: String,
}

impl LocalNodes {
    /// Starts `groupcache-node dev` with additional arguments, and waits until the nodes are ready.
    ///
    /// # Errors
    /// When the nodes do not become ready. The process prints the reason.
    pub(crate) fn start(node: &Path, groupcachectl: &Path, arguments: &[&str]) -> Result<Self> {
        let (data, admin) = free_ports()?;
        let files = tempfile::tempdir()?;
        let mut command = Command::new(node);
        command
            .args(["dev", "--output=json", &format!("--port={data}"), &format!("--admin-port={admin}")])
            .args(arguments)
            .env("TMPDIR", files.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = Process::start(&mut command)?;
        let stdin = process.child.stdin.take().context("standard input is not a pipe")?;
        let stdout = process.child.stdout.take().context("standard output is not a pipe")?;
        let mut nodes = Self {
            process,
            _files: files,
            stdin: Mutex::new(stdin),
            groupcachectl: groupcachectl.to_owned(),
            data_addresses: Vec::new(),
            admin_addresses: Vec::new(),
            loader_address: String::new(),
        };
        let mut lines = BufReader::new(stdout).lines();
        let ready = lines
            .by_ref()
            .map_while(Result::ok)
            .filter_map(|line| serde_json::from_str::<Value>(&line).ok())
            .find(|event| event["event"] == "ready")
            .context("groupcache-node dev exited before its nodes were ready")?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let addresses = |port: &str| {
            ready["nodes"].as_array().into_iter().flatten().map(|node| text(&node[port])).collect()
        };
        nodes.data_addresses = addresses("data");
        nodes.admin_addresses = addresses("admin");
        nodes.loader_address = text(&ready["names"]);
        if nodes.data_addresses.len() != NODES {
            bail!("{} nodes are ready, expected {NODES}: {ready}", nodes.data_addresses.len());
        }
        // The process would block if nothing read its output.
        thread::spawn(move || lines.for_each(drop));
        Ok(nodes)
    }

    /// A `groupcachectl` that calls these nodes, and prints JSON.
    pub(crate) fn groupcachectl(&self) -> Command {
        let mut command = Command::new(&self.groupcachectl);
        command.args(["--address", &self.data_addresses.join(","), "--output=json"]);
        command
    }

    fn path(key: &str) -> String {
        format!("/v1/groups/unicode/keys/{key}")
    }
}

impl DemoCache for LocalNodes {
    fn send_gets(&self, traffic: Traffic, meanwhile: &mut dyn FnMut() -> Result<()>) -> Result<Report> {
        let mut command = self.groupcachectl();
        command.args(["load", "--quiet", "--group=unicode"]);
        match traffic {
            Traffic::Herd => command.args(["--cold-key", COLD_KEY, "--concurrent=1000"]),
            Traffic::Zipf => command.args(["--keys-from=unicode", "--keys=10000", "--callers=32"]),
        };
        if traffic == Traffic::Zipf {
            command.arg(format!("--duration={ZIPF_SECONDS}s"));
        }
        let command_line = run::command_line(&command);
        let running = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
        let running = running.with_context(|| format!("starting `{command_line}`"))?;
        if traffic == Traffic::Zipf {
            // Let some Gets complete before `meanwhile` runs.
            thread::sleep(BEFORE_KILL);
        }
        meanwhile()?;
        // Ignore the exit status: it is non-zero if any Get failed, and the report counts those.
        let output = running.wait_with_output()?;
        Report::from_log(&String::from_utf8_lossy(&output.stdout))
    }

    fn ask_loader(&self, path: &str) -> Result<String> {
        http::send(Method::Get, &self.loader_address, path, "")
    }

    fn rename(&self, key: &str, name: &str) -> Result<()> {
        http::send(Method::Put, &self.loader_address, &format!("/names/{key}"), name).map(drop)
    }

    fn get(&self, node: usize, key: &str) -> Result<String> {
        http::send(Method::Get, &self.data_addresses[node], &Self::path(key), "")
    }

    fn remove(&self, node: usize, key: &str) -> Result<()> {
        http::send(Method::Delete, &self.data_addresses[node], &Self::path(key), "").map(drop)
    }

    fn kill(&self, node: usize) -> Result<()> {
        let mut stdin = self.stdin.lock().unwrap_or_else(PoisonError::into_inner);
        writeln!(stdin, "kill {node}").context("writing a command to groupcache-node dev")
    }

    fn can_pause(&self) -> bool {
        cfg!(unix)
    }

    fn pause(&self, time: Duration) -> Result<()> {
        let pid = self.process.child.id().to_string();
        run::output(Command::new("kill").args(["-s", "STOP", &pid]))?;
        thread::sleep(time);
        run::output(Command::new("kill").args(["-s", "CONT", &pid]))?;
        Ok(())
    }

    fn removes(&self) -> usize {
        100
    }
}

/// Repeats a check, with this pause, until the nodes have done something.
///
/// # Errors
/// When the check fails, or they do not do it in time.
pub(crate) fn wait_for(
    action: &str,
    pause: Duration,
    mut is_done: impl FnMut() -> Result<bool>,
) -> Result<()> {
    let began = Instant::now();
    while !is_done()? {
        ensure!(began.elapsed() < WAIT_LIMIT, "the nodes did not {action} within {} s", WAIT_LIMIT.as_secs());
        thread::sleep(pause);
    }
    Ok(())
}

/// The first data port and the first metrics port of ranges that are free for all nodes.
fn free_ports() -> Result<(u16, u16)> {
    let is_free = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let all_free = |first: u16| (0..NODES as u16).all(|n| is_free(first + n));
    let offsets = (0..100).map(|n| n * 10);
    let free = |first: u16| offsets.clone().map(|offset| first + offset).find(|first| all_free(*first));
    free(PORTS.0).zip(free(PORTS.1)).context("no free ports above 8080 or above 9090")
}

/// Suggested next steps.
pub(crate) fn next_commands(node: &Path) -> String {
    let node = node.display();
    format!(
        "Next:\n\n  \
         # Start the same nodes and loader, and print commands to try.\n  \
         {node} dev\n  \
         # Write an example configuration, which you can edit while the nodes run.\n  \
         {node} dev --example > cache.yaml\n  \
         # Run the demo on Kubernetes, with the operator.\n  \
         {KUBERNETES_DEMO}\n\n\
         To write your own loader: docs/your-own-loader.md"
    )
}
