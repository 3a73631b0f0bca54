//! Runs a PgBouncer in front of a server.

use std::env;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use rustix::process::geteuid;
use tempfile::TempDir;

use crate::client::{Client, USER};
use crate::server::{LIMIT, PAUSE, chown_to_server_user, write_private};

/// The environment variable that selects a version by the path of its binary.
pub const PROGRAM_VARIABLE: &str = "GROUPCACHE_TEST_PGBOUNCER";

/// Debian installs the binary outside the PATH of most users.
const DEBIAN: &str = "/usr/sbin/pgbouncer";

/// For how long a client keeps a backend.
#[derive(Clone, Copy, Debug)]
pub enum Mode {
    /// Until it disconnects. This is PgBouncer's default.
    Session,
    /// Until its transaction ends.
    Transaction,
}

/// A running PgBouncer. Dropping it stops it.
#[derive(Debug)]
pub struct Pooler {
    /// Runs binaries that use it.
    pub client: Client,
    process: Child,
    _folder: TempDir,
}

impl Pooler {
    /// Starts a pooler at `address` that shares `backends` connections to the server in turn.
    ///
    /// # Errors
    /// When PgBouncer is not installed, or does not start.
    pub fn start(server: &Client, address: SocketAddr, backends: usize) -> Result<Self> {
        Self::start_in(Mode::Transaction, server, address, backends)
    }

    /// Like [`Pooler::start`], in any mode.
    ///
    /// # Errors
    /// When PgBouncer is not installed, or does not start.
    pub fn start_in(mode: Mode, server: &Client, address: SocketAddr, backends: usize) -> Result<Self> {
        let settings = match mode {
            Mode::Session => "pool_mode = session",
            Mode::Transaction => "pool_mode = transaction",
        };
        Self::start_with(server, address, backends, settings, &[])
    }

    /// Like [`Pooler::start`], with more lines of `pgbouncer.ini`, and with files that they name. Unless they say
    /// otherwise, the mode is session, and clients need no password.
    ///
    /// # Errors
    /// When PgBouncer is not installed, or does not start.
    pub fn start_with(
        server: &Client,
        address: SocketAddr,
        backends: usize,
        settings: &str,
        files: &[(&str, &str)],
    ) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("groupcache-pgbouncer-").tempdir()?;
        chown_to_server_user(folder.path())?;
        let settings = format!(
            "[databases]\n* = host={} port={}\n[pgbouncer]\nlisten_addr = {}\nlisten_port = {}\n\
             unix_socket_dir =\nauth_type = trust\nauth_file = users\n\
             default_pool_size = {backends}\nserver_round_robin = 1\n{settings}\n",
            server.address.ip(),
            server.address.port(),
            address.ip(),
            address.port(),
        );
        write_private(&folder.path().join("pgbouncer.ini"), &settings)?;
        write_private(&folder.path().join("users"), &format!("\"{USER}\" \"{}\"\n", server.password))?;
        for (name, content) in files {
            write_private(&folder.path().join(name), content)?;
        }
        let default = if Path::new(DEBIAN).exists() { DEBIAN } else { "pgbouncer" };
        let mut command = Command::new(env::var_os(PROGRAM_VARIABLE).map_or(default.into(), PathBuf::from));
        // It refuses to run as root.
        command.args(geteuid().is_root().then_some("--user=nobody")).arg("pgbouncer.ini");
        let log = folder.path().join("log");
        command.current_dir(&folder).stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log)?);
        let process = command.spawn().context("pgbouncer did not start: is it installed?")?;
        let mut pooler = Pooler { client: Client { address, ..server.clone() }, process, _folder: folder };
        let began = Instant::now();
        while let Err(error) = pooler.client.run("select") {
            ensure!(
                pooler.process.try_wait()?.is_none() && began.elapsed() < LIMIT,
                "PgBouncer did not start: {error}\n{}",
                fs::read_to_string(&log)?
            );
            sleep(PAUSE);
        }
        Ok(pooler)
    }
}

impl Drop for Pooler {
    fn drop(&mut self) {
        // They fail only if the process has ended already.
        self.process.kill().ok();
        self.process.wait().ok();
    }
}
