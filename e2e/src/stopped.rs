//! Pauses a process with SIGSTOP, as if its host hung: its connections stay open.

use std::fs;

use anyhow::{Context, Result};

use crate::killed;
use crate::signal;
use crate::undo::Undo;

/// Pauses the API server until the result is dropped.
///
/// # Errors
/// When it has exited.
pub fn api_server() -> Result<Undo<'static>> {
    stop("the API server", killed::pid_of("kube-apiserver")?)
}

/// Pauses the process of the container with this environment variable, such as `POD_NAME=operator-1`, until the result
/// is dropped.
///
/// # Errors
/// When there is none on this machine.
pub fn container(variable: &str) -> Result<Undo<'static>> {
    stop(&format!("the process with {variable}"), pid_in_container(variable)?)
}

fn stop(name: &str, pid: String) -> Result<Undo<'static>> {
    signal::send("STOP", &pid)?;
    Ok(Undo::later(format!("{name} is still stopped"), move || signal::send("CONT", &pid)))
}

/// The process of the container with this environment variable. The hosts of the local cluster are namespaces of this
/// machine.
///
/// # Errors
/// When there is none.
pub fn pid_in_container(variable: &str) -> Result<String> {
    let processes = fs::read_dir("/proc").context("looking for processes")?.flatten();
    let found = processes.filter_map(|process| process.file_name().into_string().ok()).find(|id| {
        let environment = fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
        environment.split(|byte| *byte == 0).any(|entry| entry == variable.as_bytes())
    });
    found.with_context(|| {
        format!("no process here has {variable} in its environment: this scenario needs the local cluster")
    })
}
