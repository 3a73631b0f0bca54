//! The Kubernetes Jobs of `examples/quickstart`, which send Gets from inside the cluster.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use groupcache_local_kubernetes::images::build::Images;
use serde_json::Value;

use crate::demo::results::Report;
use crate::demo::target::Target;

/// A Job takes ten seconds, and longer on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A running Job that sends Gets.
pub(crate) struct Job<'a> {
    target: &'a Target,
    /// The name of the Job, and of its file in `examples/quickstart`.
    name: &'static str,
    started: Instant,
}

impl<'a> Job<'a> {
    /// Deletes any Job left by an earlier demo, starts a new one, and waits until its pod is running.
    ///
    /// # Errors
    /// When the pod does not run in time.
    pub(crate) fn start(target: &'a Target, name: &'static str, images: &Images) -> Result<Self> {
        let job = Self { target, name, started: Instant::now() };
        target.kubectl(&["delete", &job.object(), "--ignore-not-found", "--wait=true"])?;
        target.apply(&format!("{name}.yaml"), images)?;
        // A short Job may end before it is seen running.
        job.wait_until(|status| status["ready"].as_u64() >= Some(1) || has_ended(status))?;
        Ok(job)
    }

    /// Waits for the Job to finish and reads its report, even if Gets failed.
    ///
    /// # Errors
    /// When the Job does not end, or prints no report.
    pub(crate) fn report(&self) -> Result<Report> {
        self.wait_until(has_ended)?;
        Report::from_log(&self.target.kubectl(&["logs", &self.object()])?)
    }

    fn object(&self) -> String {
        format!("job/{}", self.name)
    }

    fn wait_until(&self, condition: impl Fn(&Value) -> bool) -> Result<()> {
        let job = self.object();
        loop {
            let status = self.target.kubectl(&["get", &job, "--output", "jsonpath={.status}"])?;
            if condition(&serde_json::from_str(&status).unwrap_or_default()) {
                return Ok(());
            }
            if self.started.elapsed() >= TIMEOUT {
                let selector = format!("job-name={}", self.name);
                let pods = self.target.kubectl(&["describe", "pods", "--selector", &selector]);
                let timeout = TIMEOUT.as_secs();
                let pods = pods.unwrap_or_default();
                bail!("{job} did not finish within {timeout} s: {status}\n{pods}");
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

fn has_ended(status: &Value) -> bool {
    ["succeeded", "failed"].iter().any(|end| status[end].as_u64() >= Some(1))
}
