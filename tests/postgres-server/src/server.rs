//! Creates a server with logical replication enabled, and starts, stops and pauses its processes.

use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::{OpenOptionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;

use crate::client::{Client, USER, output};

/// PostgreSQL refuses to run as root. This user exists everywhere.
const NOBODY: u32 = 65534;
const AS_NOBODY: [&str; 4] = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"];

/// How long the server may take to start or to stop, and the time between two checks.
pub(crate) const LIMIT: Duration = Duration::from_secs(120);
pub(crate) const PAUSE: Duration = Duration::from_millis(20);

/// The settings of every server.
const SETTINGS: &str = "wal_level = logical\nfsync = off\nunix_socket_directories = ''\n";

/// The name of a standby at its primary server, and of its replication slot.
pub const STANDBY: &str = "standby";

/// The options of a server.
#[derive(Clone, Debug, Default)]
pub struct Options<'a> {
    /// More lines of `postgresql.conf`.
    pub settings: &'a str,
    /// More files in the server's directory, with their contents.
    pub files: &'a [(&'a str, &'a str)],
    /// Whether to skip passwords on loopback. Authentication is slow in an unoptimized node.
    pub trusts_loopback: bool,
    /// The log file. With `None`, a temporary file is used.
    pub log: Option<PathBuf>,
}

/// A running server. Dropping it stops the server and deletes its data.
#[derive(Debug)]
pub struct Server {
    /// Runs binaries that use it.
    pub client: Client,
    /// Its log file.
    pub log: PathBuf,
    process: Option<Child>,
    folder: TempDir,
}

impl Server {
    /// Creates and starts a server with the address and the password of this client.
    ///
    /// # Errors
    /// When PostgreSQL is not installed, or does not start.
    pub fn start(client: Client, options: &Options<'_>) -> Result<Self> {
        Self::create(client, options, |server| {
            write_private(&server.folder.path().join("password"), &server.client.password)?;
            let mut initdb = server.command(&server.client, "initdb");
            initdb.args(["--username", USER, "--pwfile=password", "--pgdata=data"]);
            initdb.arg(if options.trusts_loopback { "--auth=trust" } else { "--auth=scram-sha-256" });
            output(initdb.args(["--encoding=UTF8", "--locale=C", "--no-sync"]))?;
            // Pods do not connect from loopback.
            server.append("pg_hba.conf", "host all all all scram-sha-256\n")
        })
    }

    /// Starts a standby of this server at another address, under the name [`STANDBY`].
    ///
    /// # Errors
    /// If the base backup fails or the standby does not start.
    pub fn start_standby(&self, address: SocketAddr, options: &Options<'_>) -> Result<Self> {
        Self::create(Client { address, ..self.client.clone() }, options, |standby| {
            let mut copy = standby.command(&self.client, "pg_basebackup");
            copy.args(["--pgdata=data", "--write-recovery-conf", "--checkpoint=fast", "--no-sync"]);
            let connection = format!("dbname={USER} application_name={STANDBY}");
            output(copy.args(["--create-slot", "--slot", STANDBY, "--dbname", &connection])).map(drop)
        })
    }

    fn create(client: Client, options: &Options<'_>, fill: impl FnOnce(&Self) -> Result<()>) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("groupcache-postgres-").tempdir()?;
        chown_to_server_user(folder.path())?;
        let log = options.log.clone().unwrap_or_else(|| folder.path().join("log"));
        let mut server = Server { client, log, process: None, folder };
        fill(&server).context("creating a PostgreSQL database")?;
        server.append("postgresql.conf", &format!("{SETTINGS}{}\n", options.settings))?;
        for (name, content) in options.files {
            write_private(&server.folder.path().join("data").join(name), content)?;
        }
        server.launch()?;
        Ok(server)
    }

    /// Starts a stopped server and waits until it responds.
    ///
    /// # Errors
    /// If it does not respond. The error includes its log.
    pub fn launch(&mut self) -> Result<()> {
        let log = File::options().append(true).create(true).open(&self.log)?;
        let mut command = self.command(&self.client, "postgres");
        command.args(["-D", "data", "-h", &self.client.address.ip().to_string()]);
        // The name distinguishes it from another server that has taken the port.
        let name = self.folder.path().display().to_string();
        command.arg(format!("--cluster_name={name}"));
        let is_ready = || {
            ensure!(self.client.run("show cluster_name")? == name, "the port is in use");
            Ok(())
        };
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let process = self.process.insert(command.spawn()?);
        let began = Instant::now();
        while let Err(error) = is_ready() {
            ensure!(
                process.try_wait()?.is_none() && began.elapsed() < LIMIT,
                "PostgreSQL did not start: {error}\n{}",
                fs::read_to_string(&self.log)?
            );
            sleep(PAUSE);
        }
        Ok(())
    }

    /// Shuts the server down gracefully and starts it again. The shutdown waits until all WAL readers have confirmed
    /// everything or disconnected.
    ///
    /// # Errors
    /// If it does not stop or does not start.
    pub fn restart(&mut self) -> Result<()> {
        self.stop()?;
        self.launch()
    }

    /// Restarts the server, and copies its files meanwhile, like a snapshot of its volume.
    ///
    /// # Errors
    /// If it does not stop or does not start, or the copy fails.
    pub fn take_snapshot(&mut self) -> Result<()> {
        self.stop()?;
        output(Command::new("cp").args(["-a", "data", "snapshot"]).current_dir(self.folder.path()))?;
        self.launch()
    }

    /// Restarts the server with the files of [`Server::take_snapshot`], which include its replication slots.
    ///
    /// # Errors
    /// If there is no snapshot, or the server does not start.
    pub fn restore_snapshot(&mut self) -> Result<()> {
        self.crash();
        let [data, snapshot] = ["data", "snapshot"].map(|name| self.folder.path().join(name));
        fs::remove_dir_all(&data)?;
        fs::rename(snapshot, data)?;
        self.launch()
    }

    fn stop(&mut self) -> Result<()> {
        let process = self.process.as_mut().context("PostgreSQL does not run")?;
        let began = Instant::now();
        kill_process(Pid::from_child(process), Signal::INT)?;
        while process.try_wait()?.is_none() {
            ensure!(began.elapsed() < LIMIT, "PostgreSQL does not stop");
            sleep(PAUSE);
        }
        Ok(())
    }

    /// Stops all server processes immediately, without closing connections gracefully.
    pub fn crash(&mut self) {
        self.signal(Signal::QUIT);
        self.thaw();
        if let Some(mut process) = self.process.take() {
            // It fails only if the process was waited for already.
            process.wait().ok();
        }
    }

    /// Pauses all server processes.
    pub fn freeze(&mut self) {
        self.signal(Signal::STOP);
    }

    /// Resumes the paused processes.
    pub fn thaw(&mut self) {
        self.signal(Signal::CONT);
    }

    /// Sends a signal to the postmaster and its children.
    fn signal(&mut self, signal: Signal) {
        let Some(process) = &mut self.process else { return };
        if !matches!(process.try_wait(), Ok(None)) {
            // Its id may belong to another process by now.
            return;
        }
        let first = Pid::from_child(process);
        let id = process.id();
        let children = fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap_or_default();
        let children = children.split_whitespace().filter_map(|child| Pid::from_raw(child.parse().ok()?));
        for process in [first].into_iter().chain(children) {
            // It fails only if the process has ended already.
            kill_process(process, signal).ok();
        }
    }

    /// A command that runs in this server's directory, as its owner.
    fn command(&self, client: &Client, program: &str) -> Command {
        let mut command = client.command_after(if geteuid().is_root() { &AS_NOBODY } else { &[] }, program);
        command.current_dir(self.folder.path());
        command
    }

    fn append(&self, name: &str, lines: &str) -> Result<()> {
        let mut file = File::options().append(true).open(self.folder.path().join("data").join(name))?;
        Ok(file.write_all(lines.as_bytes())?)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.crash();
    }
}

/// Writes a file that only the server can read.
pub(crate) fn write_private(path: &Path, content: &str) -> Result<()> {
    File::options().write(true).create_new(true).mode(0o600).open(path)?.write_all(content.as_bytes())?;
    chown_to_server_user(path)
}

pub(crate) fn chown_to_server_user(path: &Path) -> Result<()> {
    if geteuid().is_root() {
        chown(path, Some(NOBODY), Some(NOBODY))?;
    }
    Ok(())
}
