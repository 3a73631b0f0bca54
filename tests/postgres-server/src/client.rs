//! Runs PostgreSQL's binaries with a server's address and credentials.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Context, Result, ensure};

/// The name of the superuser, and of the first database.
pub const USER: &str = "postgres";

/// Debian installs the server binaries outside PATH, in one directory per version.
const DEBIAN: &str = "/usr/lib/postgresql";

/// The environment variable that selects a version by the directory of its binaries.
pub const PROGRAMS_VARIABLE: &str = "GROUPCACHE_TEST_POSTGRES";

/// How to reach a server.
#[derive(Clone, Debug)]
pub struct Client {
    /// The address of the server.
    pub address: SocketAddr,
    /// The password of [`USER`].
    pub password: String,
    /// The directory of PostgreSQL's binaries. Any that it lacks are looked up in PATH.
    pub programs: PathBuf,
    /// A prefix for each command, for example to enter a network namespace.
    pub launcher: Vec<OsString>,
}

impl Client {
    /// A client with the PostgreSQL in [`PROGRAMS_VARIABLE`], or else the newest one of this host.
    #[must_use]
    pub fn new(address: SocketAddr, password: &str) -> Self {
        let folders = fs::read_dir(DEBIAN).into_iter().flatten().flatten().map(|version| version.path());
        let newest = folders.map(|folder| folder.join("bin")).filter(|bin| bin.join("initdb").exists()).max();
        let programs =
            env::var_os(PROGRAMS_VARIABLE).map(PathBuf::from).or(newest).unwrap_or_else(|| DEBIAN.into());
        Client { address, password: password.to_owned(), programs, launcher: Vec::new() }
    }

    /// A command that uses the server, such as `psql`.
    #[must_use]
    pub fn command(&self, program: &str) -> Command {
        self.command_after(&[], program)
    }

    /// Like [`Client::command`], with an additional prefix.
    pub(crate) fn command_after(&self, words: &[&str], program: &str) -> Command {
        let own = Some(self.programs.join(program)).filter(|path| path.exists());
        let mut all = self.launcher.clone();
        all.extend(words.iter().map(OsString::from));
        all.push(own.map_or_else(|| program.into(), OsString::from));
        let mut command = Command::new(&all[0]);
        command.args(&all[1..]).env("PGUSER", USER).env("PGPASSWORD", &self.password);
        command.env("PGHOST", self.address.ip().to_string()).env("PGPORT", self.address.port().to_string());
        // The user's own settings could lead to another server.
        for variable in ["PGHOSTADDR", "PGSERVICE", "PGDATABASE", "PGSSLMODE"] {
            command.env_remove(variable);
        }
        command
    }

    /// Runs SQL statements in one transaction, and returns the rows as text.
    ///
    /// # Errors
    /// If a statement fails or the server is unreachable.
    pub fn run(&self, statements: &str) -> Result<String> {
        self.run_in(USER, statements)
    }

    /// Like [`Client::run`], in another database.
    ///
    /// # Errors
    /// If a statement fails or the server is unreachable.
    pub fn run_in(&self, database: &str, statements: &str) -> Result<String> {
        let mut psql = self.command("psql");
        psql.args(["--dbname", database]);
        output(psql.args(["--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--command", statements]))
    }
}

/// Runs a binary that must succeed, and returns its output.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("{program} did not start: is PostgreSQL installed?"))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
