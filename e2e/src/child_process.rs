//! A child process of a scenario. Its output goes to a log file, and it is killed when the scenario ends.

use std::fs;
use std::io::{PipeReader, PipeWriter};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use groupcache_launcher::process::Process;

use crate::log::Log;
use crate::settings;
use crate::signal;
use crate::wait;

/// A running process. It is killed when this is dropped.
#[derive(Debug)]
pub struct ChildProcess {
    name: String,
    process: Process,
    log: Log,
}

impl ChildProcess {
    /// Starts a program; its output and errors go to `<folder of logs>/<name>.log`.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn start(name: &str, command: &mut Command) -> Result<Self> {
        Self::spawn(name, command.stdin(Stdio::null()), None)
    }

    /// Like [`ChildProcess::start`], but only its errors go to the log.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn start_piped(
        name: &str,
        mut command: Command,
        stdin: PipeReader,
        stdout: PipeWriter,
    ) -> Result<Self> {
        Self::spawn(name, command.stdin(stdin), Some(stdout.into()))
    }

    fn spawn(name: &str, command: &mut Command, stdout: Option<Stdio>) -> Result<Self> {
        let folder = settings::path("LOGS")?;
        fs::create_dir_all(&folder)?;
        let (log, out) = Log::append(folder.join(format!("{name}.log")))?;
        command.stdout(stdout.unwrap_or(out.try_clone()?.into())).stderr(out);
        let process = Process::start(command).with_context(|| format!("could not start {name}"))?;
        Ok(Self { name: name.to_owned(), process, log })
    }

    /// Its output so far.
    #[must_use]
    pub fn log_text(&self) -> String {
        self.log.text()
    }

    /// Its process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.process.child.id()
    }

    /// Its log.
    #[must_use]
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Whether it runs.
    ///
    /// # Errors
    /// When its status cannot be read.
    pub fn is_running(&mut self) -> Result<bool> {
        Ok(self.process.child.try_wait()?.is_none())
    }

    /// Sends a signal by its name, as [`signal::send`] does.
    ///
    /// # Errors
    /// When the process has exited.
    pub fn signal(&mut self, signal: &str) -> Result<()> {
        if !self.is_running()? {
            bail!("{} has already exited; its output is in {}", self.name, self.log.path().display());
        }
        // The process has not been reaped yet, so its PID cannot have been reused.
        signal::send(signal, &self.id().to_string())
    }

    /// Waits until it exits.
    ///
    /// # Errors
    /// When it still runs after `limit`.
    pub fn wait(&mut self, limit: Duration) -> Result<ExitStatus> {
        let what = format!("the end of {}", self.name);
        wait::until(&what, limit, || self.process.child.try_wait()?.context("it runs"))
    }
}
