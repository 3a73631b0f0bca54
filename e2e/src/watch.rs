//! Runs `kubectl get --watch`, and restarts it when it exits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::Result;

use crate::child_process::ChildProcess;
use crate::kubectl::Kubectl;
use crate::log::Log;

/// The time between two checks that kubectl runs, and before it is restarted.
const PAUSE: Duration = Duration::from_millis(100);

/// A running watch, until it is dropped.
#[derive(Debug)]
pub struct Watch {
    log: Log,
    stopped: Arc<AtomicBool>,
    supervisor: Option<JoinHandle<()>>,
}

impl Watch {
    /// Watches these objects (the arguments of `get`). `line` is a JSONPath template that is printed for each object
    /// now and after every change.
    ///
    /// # Errors
    /// When kubectl cannot be started.
    pub fn begin(kubectl: &Kubectl, name: &str, objects: &[&str], line: &str) -> Result<Self> {
        let format = format!("jsonpath={line}{{\"\\n\"}}");
        let mut command = kubectl.command(&[&["get"], objects, &["--watch", "--output", &format]].concat());
        let name = format!("{}-{name}", kubectl.namespace());
        let mut process = ChildProcess::start(&name, &mut command)?;
        let log = process.log().clone();
        let stopped = Arc::new(AtomicBool::new(false));
        let supervisor_stopped = Arc::clone(&stopped);
        let supervisor = thread::spawn(move || {
            while !supervisor_stopped.load(Ordering::Relaxed) {
                thread::sleep(PAUSE);
                if !process.is_running().unwrap_or(true)
                    && let Ok(next) = ChildProcess::start(&name, &mut command)
                {
                    process = next;
                }
            }
        });
        Ok(Self { log, stopped, supervisor: Some(supervisor) })
    }

    /// The output so far, including errors of kubectl.
    #[must_use]
    pub fn log_text(&self) -> String {
        self.log.text()
    }

    /// The numbers in the output, in order; an empty value counts as 0.
    #[must_use]
    pub fn numbers(&self) -> Vec<u64> {
        let output = self.log_text();
        let number = |line: &str| if line.is_empty() { Some(0) } else { line.parse().ok() };
        output.lines().filter_map(number).collect()
    }

    /// The log with the output.
    #[must_use]
    pub fn log(&self) -> &Log {
        &self.log
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
        if let Some(supervisor) = self.supervisor.take() {
            supervisor.join().ok();
        }
    }
}
