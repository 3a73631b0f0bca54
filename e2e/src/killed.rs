//! Kills a component of the local cluster and restarts it with `cargo xtask cluster`.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::program;
use crate::settings;
use crate::signal;
use crate::wait;

const LIMIT: Duration = Duration::from_secs(10);

/// A killed component. It is restarted when this is dropped, even if the scenario fails, because other scenarios need
/// it.
#[derive(Debug)]
pub struct KilledProgram {
    name: String,
    restarted: bool,
}

impl KilledProgram {
    /// Kills the kubelet of a host, and waits until it exits.
    ///
    /// # Errors
    /// When the host does not exist, or its kubelet has exited already.
    pub fn kubelet(host: &str) -> Result<Self> {
        let name = format!("kubelet-{host}");
        let pid = pid_of(&name)?;
        ensure!(signal::is_running(&pid), "{name} has ended before it was killed");
        signal::send("KILL", &pid)?;
        let killed = Self { name, restarted: false };
        wait::until(&format!("the end of {}", killed.name), LIMIT, || {
            ensure!(!signal::is_running(&pid), "it runs");
            Ok(())
        })?;
        Ok(killed)
    }

    /// Restarts the component, and waits until the cluster is ready.
    ///
    /// # Errors
    /// When it does not start.
    pub fn start_again(mut self) -> Result<()> {
        self.restore()?;
        ensure!(signal::is_running(&pid_of(&self.name)?), "{} was started again, but has ended", self.name);
        Ok(())
    }

    fn restore(&mut self) -> Result<()> {
        // `drop` must not try again: a second attempt would fail as well.
        self.restarted = true;
        let mut command = Command::new(settings::program("groupcache-xtask")?);
        let output =
            program::run(command.args(["cluster", "mend", "--name", &settings::text("CLUSTER")?]), None)?;
        ensure!(output.success, "{} was not restarted: {}{}", self.name, output.stdout, output.stderr);
        Ok(())
    }
}

impl Drop for KilledProgram {
    fn drop(&mut self) {
        if self.restarted {
            return;
        }
        if let Err(error) = self.restore() {
            eprintln!("warning: {error:#}; other scenarios need it");
        }
    }
}

/// The PID of one of the local cluster's components, such as `kube-apiserver` or `kubelet-node-1`.
///
/// # Errors
/// When no component has that name.
pub fn pid_of(program: &str) -> Result<String> {
    let file = settings::path("CLUSTER_PIDS")?.join(program);
    let note = fs::read_to_string(&file).with_context(|| format!("reading {}", file.display()))?;
    let pid = note.split_whitespace().next().with_context(|| format!("{} is empty", file.display()))?;
    Ok(pid.to_owned())
}
