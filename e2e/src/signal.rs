//! Sends signals to processes of this machine, and reads their states.

use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Result, ensure};

use crate::program;

const STOP_LIMIT: Duration = Duration::from_secs(30);
/// Short, because scenarios measure times from the return of [`send`].
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Sends a signal by its name, such as `TERM`. After `STOP`, waits until the process has stopped.
///
/// # Errors
/// When there is no such process, or it does not stop.
pub fn send(signal: &str, pid: &str) -> Result<()> {
    program::output(Command::new("kill").args(["-s", signal, pid]), None)?;
    if signal == "STOP" { wait_until_stopped(pid) } else { Ok(()) }
}

/// A process stops only when one of its threads is scheduled to take the signal. On a busy machine, its other threads
/// can still serve a request until then.
fn wait_until_stopped(pid: &str) -> Result<()> {
    let started = Instant::now();
    while state_of(pid) != Some('T') {
        ensure!(is_running(pid), "process {pid} has ended instead of stopping");
        ensure!(started.elapsed() < STOP_LIMIT, "process {pid} has not stopped");
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Whether a process runs. A zombie does not.
pub(crate) fn is_running(pid: &str) -> bool {
    !matches!(state_of(pid), None | Some('Z' | 'X'))
}

/// The letter that `ps` shows, if the process exists.
fn state_of(pid: &str) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, after_name) = stat.rsplit_once(')')?;
    after_name.trim_start().chars().next()
}
