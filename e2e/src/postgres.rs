//! The PostgreSQL servers of scenarios: on a free port, with their logs in the scenario's log folder.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_launcher::ports;
use groupcache_postgres_server::client::Client;
use groupcache_postgres_server::server::{Options, Server};
use tempfile::TempDir;

use crate::program;
use crate::settings;

/// The password of the superuser.
pub const PASSWORD: &str = "the password of scenarios";

/// Starts the PostgreSQL of this machine on loopback. `name` is the name of its log.
///
/// # Errors
/// When it is not installed, or does not start.
pub fn start(name: &str) -> Result<Server> {
    Server::start(Client::new(ports::free(1)?[0], PASSWORD), &options(name)?)
}

/// The options of a server whose log has this name.
///
/// # Errors
/// When there is no folder for logs.
pub fn options(name: &str) -> Result<Options<'static>> {
    let folder = settings::path("LOGS")?;
    fs::create_dir_all(&folder)?;
    Ok(Options { trusts_loopback: true, log: Some(folder.join(format!("{name}.log"))), ..Options::default() })
}

/// Installs a version that the system does not have, from conda-forge. Returns the temporary folder that has it, and a
/// client with its programs. micromamba keeps what it downloads.
///
/// # Errors
/// When micromamba is missing or fails.
pub fn install(version: u32) -> Result<(TempDir, Client)> {
    // Not in the user's cache, which the user that runs the server may not read.
    let folder = tempfile::Builder::new().permissions(PermissionsExt::from_mode(0o755)).tempdir()?;
    let prefix = folder.path().join("postgresql");
    let mut micromamba = Command::new("micromamba");
    micromamba.args(["create", "-y", "-p"]).arg(&prefix).args(["-c", "conda-forge"]);
    program::output(micromamba.arg(format!("postgresql={version}")), None).with_context(|| {
        format!(
            "this scenario installs PostgreSQL {version} from conda-forge, and needs micromamba on the PATH"
        )
    })?;
    Ok((folder, Client { programs: prefix.join("bin"), ..Client::new(ports::free(1)?[0], PASSWORD) }))
}
