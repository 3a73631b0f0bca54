//! Starts the clients and loaders in Go, Python and Java of `e2e/languages/`.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::child_process::ChildProcess;
use crate::lan::LanHost;
use crate::page::workspace;
use crate::settings;
use crate::wait;

/// The timeout for a start. Java compiles the program each time.
const START_LIMIT: Duration = Duration::from_secs(60);

/// A language with its usual libraries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// net/http and grpc-go.
    Go,
    /// urllib3, http.server and grpcio.
    Python,
    /// java.net.http, com.sun.net.httpserver and grpc-java.
    Java,
}

/// The protocol that a program uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.1 with keep-alive connections.
    Http,
    /// gRPC, configured as documented.
    Grpc,
}

impl Language {
    /// All of them.
    pub const ALL: [Language; 3] = [Language::Go, Language::Python, Language::Java];

    /// The command of a client or loader. `start` creates it in the right network namespace.
    fn command(
        self,
        start: impl Fn(&Path) -> Command,
        role: &str,
        protocol: Protocol,
        address: &str,
    ) -> Result<Command> {
        let libraries = settings::path("LANGUAGES")?;
        let sources = workspace().join("e2e/languages");
        let mut command = match self {
            Language::Go => start(&libraries.join("go")),
            Language::Python => {
                let mut python = start(Path::new("python3"));
                python.env("PYTHONPATH", libraries.join("python")).arg(sources.join("python/languages.py"));
                python
            }
            Language::Java => {
                let mut java = start(Path::new("java"));
                java.arg("--class-path").arg(libraries.join("java/*"));
                java.arg(sources.join("java/Languages.java"));
                java
            }
        };
        let protocol = if protocol == Protocol::Http { "http" } else { "grpc" };
        command
            .env("DESCRIPTORS", workspace().join("proto/src/generated/descriptors.bin"))
            .env("SERVICE_CONFIG", workspace().join("client/service-config.json"))
            .args([format!("{role}-{protocol}").as_str(), address]);
        Ok(command)
    }

    /// The command of a role on this machine.
    ///
    /// # Errors
    /// When the libraries are not installed.
    pub fn local_command(self, role: &str, protocol: Protocol, address: &str) -> Result<Command> {
        self.command(|program| Command::new(program), role, protocol, address)
    }

    /// Starts a loader that returns each key as its value, in a namespace or on this machine, and waits until it
    /// listens.
    ///
    /// # Errors
    /// When it does not start; the error names its log.
    pub fn loader(
        self,
        scenario: &str,
        protocol: Protocol,
        host: Option<&LanHost>,
        address: SocketAddr,
    ) -> Result<ChildProcess> {
        let name = format!("{scenario}-{self:?}-{protocol:?}-loader");
        let start = |program: &Path| match host {
            Some(host) => host.command(program),
            None => Command::new(program),
        };
        let mut command = self.command(start, "load", protocol, &address.to_string())?;
        let mut loader = ChildProcess::start(&name, &mut command)?;
        wait::until(&format!("{name} to listen"), START_LIMIT, || {
            ensure!(loader.is_running()?, "it has exited: {}", loader.log_text());
            Ok(TcpStream::connect(address)?)
        })?;
        Ok(loader)
    }

    /// Starts clients that call these addresses until [`Clients::end`], and waits until they do.
    ///
    /// # Errors
    /// When they do not start.
    pub fn clients(self, scenario: &str, protocol: Protocol, addresses: &str) -> Result<Clients> {
        let name = format!("{self:?} over {protocol:?}");
        let log = settings::path("LOGS")?.join(format!("{scenario}-{self:?}-{protocol:?}-clients.log"));
        let mut command = self.local_command("call", protocol, addresses)?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(File::create(&log)?);
        let child = command.spawn().with_context(|| format!("could not start {name}"))?;
        let clients = Clients { name, child: Some(child), log };
        // Otherwise a slow start would let them miss the faults that they are to be tested with.
        wait::until(&format!("{} to call", clients.name), START_LIMIT, || {
            let text = fs::read_to_string(&clients.log)?;
            ensure!(text.lines().any(|line| line == "calling"), "its log has {text:?}");
            Ok(())
        })?;
        Ok(clients)
    }
}

/// Running clients; killed when dropped.
#[derive(Debug)]
pub struct Clients {
    name: String,
    child: Option<Child>,
    log: PathBuf,
}

/// The result of the calls of one client program.
#[derive(Clone, Debug)]
pub struct CallReport {
    /// The client program.
    pub name: String,
    /// The number of calls.
    pub calls: u64,
    /// The number of failed calls.
    pub failed: u64,
    /// The first errors.
    pub errors: String,
}

impl Clients {
    /// Stops the clients; returns the result of their calls.
    ///
    /// # Errors
    /// When they print no result.
    pub fn end(mut self) -> Result<CallReport> {
        let child = self.child.take().context("they run")?;
        // The program ends when its standard input is closed.
        let output = child.wait_with_output()?;
        let output = String::from_utf8_lossy(&output.stdout).into_owned();
        let report: Value = serde_json::from_str(&output)
            .with_context(|| format!("{} printed {output:?}; see {}", self.name, self.log.display()))?;
        let number = |name: &str| report[name].as_u64().with_context(|| format!("no {name} in {output}"));
        Ok(CallReport {
            name: self.name.clone(),
            calls: number("calls")?,
            failed: number("failed")?,
            errors: report["why"].to_string(),
        })
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Both fail only if the process has already exited and been reaped.
            child.kill().ok();
            child.wait().ok();
        }
    }
}
