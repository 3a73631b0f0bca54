//! Runs servers in the background for the length of a test.

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use groupcache_launcher::node::{Ports, member_flags};
use groupcache_launcher::process::Process;
use groupcache_launcher::wait::Wait;
use groupcache_tools::run;
use tempfile::NamedTempFile;

use crate::signal;

/// Long enough for an emulated process on a busy machine.
const WAIT: Wait = Wait { limit: Duration::from_secs(120), pause: Duration::from_millis(200) };

/// A running process, killed on drop.
pub struct Server {
    process: Process,
    log: NamedTempFile,
}

impl Server {
    /// Starts the command, with its output in a temporary file.
    pub fn start(command: &mut Command) -> Result<Self> {
        let log = NamedTempFile::new()?;
        command.stdin(Stdio::null()).stdout(log.as_file().try_clone()?).stderr(log.as_file().try_clone()?);
        Ok(Self { process: Process::start(command)?, log })
    }

    /// The id of the process.
    pub fn id(&self) -> u32 {
        self.process.child.id()
    }

    /// Stops the process, which leaves its connections open. It is still killed on drop.
    pub fn freeze(&self) -> Result<()> {
        signal::send("STOP", &self.id().to_string())
    }

    /// Repeats `attempt` until it succeeds. Fails with the end of the server's log if it exits or time runs out.
    pub fn wait_until<T>(&mut self, what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        let outcome = WAIT.until(what, || {
            let result = attempt();
            match self.process.child.try_wait()? {
                Some(status) => {
                    Ok(result.with_context(|| format!("waiting for {what}: the server ended ({status})")))
                }
                None => result.map(Ok),
            }
        });
        outcome.and_then(|result| result).map_err(|error| {
            anyhow!("{error:#}\nThe server's log:\n{}", run::last_lines(self.log.path(), 20))
        })
    }
}

/// A node of [`start_ring`].
pub struct Node {
    /// Its process.
    pub server: Server,
    /// Its addresses.
    pub ports: Ports,
}

/// Starts a ring with one node for each command, and waits until all are ready.
pub fn start_ring(commands: &mut [Command], config: &str) -> Result<Vec<Node>> {
    let file = NamedTempFile::new()?;
    fs::write(&file, config)?;
    let ring = commands.iter().map(|_| Ports::free()).collect::<Result<Vec<_>>>()?;
    let mut nodes = Vec::new();
    for (index, command) in commands.iter_mut().enumerate() {
        let server = Server::start(command.args(member_flags(&ring, index, file.path())))?;
        nodes.push(Node { server, ports: ring[index] });
    }
    for Node { server, ports } in &mut nodes {
        server.wait_until("a node to be ready", || curl(&[&format!("http://{}/readyz", ports.admin)]))?;
    }
    Ok(nodes)
}

/// Makes an HTTP request. The error for a status of 400 or above contains the body.
pub fn curl(arguments: &[&str]) -> Result<String> {
    run::output(Command::new("curl").args(["--silent", "--fail-with-body", "--noproxy", "*"]).args(arguments))
}
