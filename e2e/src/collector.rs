//! Runs `e2e/traces/python/traces.py`, a trace collector and loader in one, and reads the spans that it receives.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_launcher::ports;
use serde_json::Value;

use crate::child_process::ChildProcess;
use crate::page::workspace;
use crate::{settings, wait};

/// The timeout for the start, and for spans to arrive. Nodes send them every 5 s.
const LIMIT: Duration = Duration::from_secs(60);

/// The collector and loader; killed when dropped.
#[derive(Debug)]
pub struct Collector {
    /// The address for HTTP.
    pub http: SocketAddr,
    /// The address for gRPC.
    pub grpc: SocketAddr,
    /// The program.
    pub process: ChildProcess,
}

impl Collector {
    /// Starts it. `tls`: none, or the files of a certificate and its key.
    ///
    /// # Errors
    /// When it does not listen.
    pub fn start(name: &str, tls: &[&Path]) -> Result<Self> {
        let addresses = ports::free(2)?;
        let http = addresses[0];
        let grpc = addresses[1];
        let mut python = Command::new("python3");
        python.env("PYTHONPATH", settings::path("TRACES")?.join("python"));
        python.arg(workspace().join("e2e/traces/python/traces.py"));
        python.args([http.to_string(), grpc.to_string()]).args(tls);
        let mut process = ChildProcess::start(&format!("{name}-collector"), &mut python)?;
        wait::until("the collector to listen", LIMIT, || {
            ensure!(process.is_running()?, "it has exited: {}", process.log_text());
            Ok(TcpStream::connect(http)?)
        })?;
        Ok(Collector { http, grpc, process })
    }

    /// All spans so far.
    #[must_use]
    pub fn spans(&self) -> Vec<Value> {
        self.process.log_text().lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    }

    /// Waits until the spans so far pass a check.
    ///
    /// # Errors
    /// When they do not.
    pub fn wait_for<T>(&self, what: &str, check: impl Fn(&[Value]) -> Result<T>) -> Result<T> {
        wait::until(what, LIMIT, || check(&self.spans()))
    }

    /// Waits for a span of this trace and name, and all spans above it up to the child of `root`. Returns them from the
    /// top down.
    ///
    /// # Errors
    /// When one is missing, or begins before its parent.
    pub fn path_to(&self, trace: &str, root: &str, name: &str) -> Result<Vec<Value>> {
        let path = self.wait_for(&format!("the spans down to {name}"), |spans| {
            let find = |field: &str, text: &str| {
                let found = spans.iter().find(|span| span["trace"] == trace && span[field] == text);
                found.cloned().with_context(|| format!("no span has the {field} {text}"))
            };
            let mut path = vec![find("name", name)?];
            while let Some(parent) = path[0]["parent"].as_str().filter(|parent| *parent != root) {
                path.insert(0, find("id", parent)?);
            }
            Ok(path)
        })?;
        ensure!(path.is_sorted_by_key(|span| span["start"].as_u64()), "not in order: {path:#?}");
        Ok(path)
    }
}

/// The names of spans.
#[must_use]
pub fn names(spans: &[Value]) -> Vec<&str> {
    spans.iter().filter_map(|span| span["name"].as_str()).collect()
}
