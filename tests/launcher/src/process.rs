//! A child process that does not outlive its test.

use std::process::{Child, Command};

use anyhow::{Context, Result};

/// A process that is killed when this is dropped.
#[derive(Debug)]
pub struct Process {
    /// Its pipes, id and exit status.
    pub child: Child,
}

impl Process {
    /// Starts a process.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn start(command: &mut Command) -> Result<Self> {
        let child =
            command.spawn().with_context(|| format!("starting {}", command.get_program().display()))?;
        Ok(Self { child })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        self.child.kill().ok();
        self.child.wait().ok();
    }
}
