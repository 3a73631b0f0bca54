//! Shuts a long command down gracefully on Ctrl-C or SIGTERM: stops the child process and lets the command clean up.

use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::run;

/// The exit code that shells expect after an interrupt.
const EXIT_CODE: i32 = 130;

/// Whether the user has interrupted the command. Clones share their state.
#[derive(Clone, Default)]
pub struct Interrupt {
    state: Arc<Mutex<InterruptState>>,
}

#[derive(Default)]
struct InterruptState {
    interrupted: bool,
    /// The process groups of the running child processes.
    running: Vec<Pid>,
}

impl Interrupt {
    /// Installs the signal handler. The first signal stops the running children; the second exits immediately.
    ///
    /// # Errors
    /// When another part of the process already handles the signals.
    pub fn listen() -> Result<Self> {
        let interrupt = Self::default();
        let handler = interrupt.clone();
        ctrlc::set_handler(move || handler.interrupt()).context("listening for Ctrl-C")?;
        Ok(interrupt)
    }

    /// Fails after an interrupt. Commands call this between their steps.
    ///
    /// # Errors
    /// When the user has interrupted the command.
    pub fn check(&self) -> Result<()> {
        if self.state().interrupted {
            bail!("interrupted");
        }
        Ok(())
    }

    /// Runs a child process and shows its output. An interrupt stops the child process and all processes that it has
    /// started.
    ///
    /// # Errors
    /// When the child process cannot start, fails, or is interrupted.
    pub fn run(&self, command: &mut Command) -> Result<()> {
        use std::os::unix::process::CommandExt;

        self.check()?;
        let command_line = run::command_line(command);
        // A separate process group, so that signals also reach the processes that the child process starts.
        command.process_group(0).stdin(std::process::Stdio::null());
        let mut child = command.spawn().with_context(|| format!("starting `{command_line}`"))?;
        let group = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
        self.state().running.extend(group);
        if let (Err(_), Some(group)) = (self.check(), group) {
            // The signal came between the first check and the start.
            stop(group);
        }
        let status = child.wait();
        self.state().running.retain(|running| Some(*running) != group);
        if let (Err(_), Some(group)) = (self.check(), group) {
            // Other processes of the group may take long to stop, or be frozen by a test.
            kill_process_group(group, Signal::KILL).ok();
        }
        let status = status.with_context(|| format!("waiting for `{command_line}`"))?;
        self.check()?;
        if !status.success() {
            bail!("`{command_line}` failed ({status}); its output is above");
        }
        Ok(())
    }

    fn interrupt(&self) {
        let mut state = self.state();
        if state.interrupted {
            eprintln!("\ninterrupted twice: exiting without cleaning up");
            std::process::exit(EXIT_CODE);
        }
        state.interrupted = true;
        eprintln!(
            "\ninterrupted: stopping the child process; interrupt again to exit immediately, without cleaning up"
        );
        state.running.iter().copied().for_each(stop);
    }

    fn state(&self) -> MutexGuard<'_, InterruptState> {
        // No code panics while it holds the lock.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Asks a process group to terminate. An error means that it has already exited.
fn stop(group: Pid) {
    kill_process_group(group, Signal::TERM).ok();
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use rustix::process::test_kill_process_group;

    use super::*;

    #[test]
    fn an_interrupt_stops_the_program_and_its_children() {
        let interrupt = Interrupt::default();
        let other = interrupt.clone();
        let started = Instant::now();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                while other.state().running.is_empty() {
                    std::thread::yield_now();
                }
                other.interrupt();
            });
            let result = interrupt.run(Command::new("sh").args(["-c", "sleep 60 & wait"]));
            assert_eq!(result.unwrap_err().to_string(), "interrupted");
        });
        assert!(started.elapsed().as_secs() < 30);
    }

    /// Catches: groups that get only SIGTERM. Nodes that a test had frozen would stay.
    #[test]
    fn a_process_that_ignores_the_interrupt_is_killed() {
        let interrupt = Interrupt::default();
        let other = interrupt.clone();
        let folder = tempfile::tempdir().unwrap();
        let ready = folder.path().join("ready");
        let script = format!("(trap '' TERM; touch {}; sleep 60) & wait", ready.display());
        let group = std::thread::scope(|scope| {
            let interrupting = scope.spawn(move || {
                // The child process may be ready before `run` has stored its group.
                let group = loop {
                    let running = other.state().running.first().copied();
                    match running {
                        Some(group) if ready.exists() => break group,
                        _ => std::thread::yield_now(),
                    }
                };
                other.interrupt();
                group
            });
            interrupt.run(Command::new("sh").args(["-c", &script])).unwrap_err();
            interrupting.join().unwrap()
        });
        let started = Instant::now();
        while test_kill_process_group(group).is_ok() {
            assert!(started.elapsed().as_secs() < 30, "the group is still alive");
            std::thread::yield_now();
        }
    }

    #[test]
    fn after_an_interrupt_no_program_is_started() {
        let interrupt = Interrupt::default();
        interrupt.interrupt();

        assert!(interrupt.run(&mut Command::new("true")).is_err());
    }

    #[test]
    fn the_error_names_the_failed_program() {
        let text =
            Interrupt::default().run(Command::new("sh").args(["-c", "exit 3"])).unwrap_err().to_string();

        assert!(text.contains("sh -c exit 3") && text.contains("exit status: 3"), "{text}");
    }
}
