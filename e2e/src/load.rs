//! Runs `groupcachectl load` in a pod or as a process, and reads its report.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::child_process::ChildProcess;
use crate::client_secret;
use crate::cluster_network::ClusterNetwork;
use crate::kubectl::Kubectl;
use crate::scenario::format_count;
use crate::settings;
use crate::wait;

/// The timeout for the start of a pod. Its image is on the host already.
const START_LIMIT: Duration = Duration::from_secs(60);
/// The timeout for the load generator to exit. Each Get ends by its deadline of 5 s, and the report follows quickly.
const END_LIMIT: Duration = Duration::from_secs(120);

/// A rate that leaves CPU time for the rest of the scenario, including all of Kubernetes.
pub const RATE: &str = "--rate=400";

/// The usual load: 32 callers that ask for popular and rare keys until they are stopped.
pub const CALLERS: [&str; 7] =
    ["--group", "unicode", "--keys-from", "unicode", "--callers", "32", "--until-signal"];
/// The same callers with that rate.
pub const LIMITED_CALLERS: [&str; 8] =
    ["--group", "unicode", "--keys-from", "unicode", "--callers", "32", RATE, "--until-signal"];
/// Fewer callers and few keys, for scenarios that measure something else.
pub const FEW_CALLERS: [&str; 7] =
    ["--group", "unicode", "--keys", "1000", "--callers=16", RATE, "--until-signal"];

/// The report of `groupcachectl load`.
#[derive(Clone, Debug)]
pub struct Report(Value);

impl Report {
    /// Gets that were sent.
    #[must_use]
    pub fn gets(&self) -> u64 {
        self.number("/gets")
    }

    /// Gets that failed with the documented client configuration: one retry at another node.
    #[must_use]
    pub fn errors(&self) -> u64 {
        self.number("/errors")
    }

    /// Gets that were answered with a value.
    #[must_use]
    pub fn with_value(&self) -> u64 {
        self.number("/found")
    }

    /// The average throughput, in requests/s.
    #[must_use]
    pub fn per_second(&self) -> f64 {
        self.0["gets_per_second"].as_f64().unwrap_or_default()
    }

    /// The 99th percentile of Get latency.
    #[must_use]
    pub fn p99(&self) -> Duration {
        Duration::from_micros(self.number("/latency_us/p99"))
    }

    /// The errors by kind, with an example of each.
    #[must_use]
    pub fn error_summary(&self) -> String {
        format!("{} {}", self.0["errors_by_kind"], self.0["error_examples"])
    }

    /// A summary of individual attempts. A failed attempt does not fail its Get if the retry succeeds.
    #[must_use]
    pub fn attempts(&self) -> String {
        let failed = self.number("/raw_failed");
        let all = self.number("/raw_attempts");
        format!("{} of {} attempts failed", format_count(failed), format_count(all))
    }

    /// A summary of Gets, failed Gets and failed attempts.
    #[must_use]
    pub fn summary(&self) -> String {
        format!(
            "{} Gets, {} failed ({})",
            format_count(self.gets()),
            format_count(self.errors()),
            self.attempts()
        )
    }

    /// Fails the scenario if a Get failed, or if none was sent.
    ///
    /// # Errors
    /// With the errors by kind.
    pub fn ensure_no_errors(&self, when: &str) -> Result<()> {
        ensure!(self.gets() > 0 && self.0["errors"].is_u64(), "{when}: the load checked nothing: {}", self.0);
        if self.errors() > 0 {
            bail!("{when}: {}: {}", self.summary(), self.error_summary());
        }
        Ok(())
    }

    /// Gets that failed after this second of the load.
    #[must_use]
    pub fn errors_after(&self, second: u64) -> u64 {
        let timeline = self.0["timeline"].as_array().into_iter().flatten();
        let later = timeline.filter(|entry| entry["second"].as_u64().is_some_and(|at| at > second));
        later.filter_map(|entry| entry["errors"].as_u64()).sum()
    }

    fn number(&self, pointer: &str) -> u64 {
        self.0.pointer(pointer).and_then(Value::as_u64).unwrap_or_default()
    }
}

/// A load generator in a pod. Like applications, it uses the name of the headless Service, and the client Secret.
#[derive(Debug)]
pub struct PodLoad<'a> {
    kubectl: &'a Kubectl,
    pod: String,
    /// The output of the pod. It is read while the pod exists, because it is deleted with the pod.
    output: ChildProcess,
}

impl<'a> PodLoad<'a> {
    /// Starts `groupcachectl --address <address> load <arguments>` in a pod of this name.
    ///
    /// # Errors
    /// When the pod does not start.
    pub fn start(kubectl: &'a Kubectl, pod: &str, address: &str, arguments: &[&str]) -> Result<Self> {
        Self::start_on(kubectl, pod, "", address, arguments)
    }

    /// Like [`PodLoad::start`], on a given host; an empty name means any host.
    ///
    /// # Errors
    /// When the pod does not start.
    pub fn start_on(
        kubectl: &'a Kubectl,
        pod: &str,
        host: &str,
        address: &str,
        arguments: &[&str],
    ) -> Result<Self> {
        kubectl.apply(&manifest(pod, host, address, arguments)?)?;
        kubectl.wait(
            ("pod", pod),
            "started",
            START_LIMIT,
            |pod| pod["status"]["phase"] != "Pending",
            |pod| pod["status"].to_string(),
        )?;
        let output = follow(kubectl, pod, "")?;
        Ok(Self { kubectl, pod: pod.to_owned(), output })
    }

    /// The duration of the load in seconds, from its own output.
    #[must_use]
    pub fn seconds(&self) -> u64 {
        seconds(&self.output.log_text())
    }

    /// Stops a load that runs until it is stopped.
    ///
    /// # Errors
    /// When there is no report.
    pub fn stop(mut self) -> Result<Report> {
        if !self.output.is_running()? {
            // If the kubelet was down, the last output arrives later.
            self.output = follow(self.kubectl, &self.pod, "-again")?;
            wait::until("the pod's output", START_LIMIT, || {
                let output = self.output.log_text();
                ensure!(!output.is_empty(), "{output}");
                Ok(())
            })?;
        }
        self.kubectl.run(&["delete", "pod", &self.pod, "--wait=true", "--timeout=60s"])?;
        self.report()
    }

    /// Waits for a load that ends by itself.
    ///
    /// # Errors
    /// When it does not end, or there is no report.
    pub fn finish(mut self) -> Result<Report> {
        self.report()
    }

    fn report(&mut self) -> Result<Report> {
        self.output.wait(END_LIMIT)?;
        report(&self.output.log_text())
    }
}

/// Writes all output of a pod into a log with this suffix.
fn follow(kubectl: &Kubectl, pod: &str, ending: &str) -> Result<ChildProcess> {
    let name = format!("{}-{pod}{ending}", kubectl.namespace());
    ChildProcess::start(&name, &mut kubectl.command(&["logs", "--follow", pod]))
}

/// Starts `groupcachectl --address <address> load <arguments>` as a process.
///
/// # Errors
/// When it cannot be started.
pub fn start_process(name: &str, address: &str, arguments: &[&str]) -> Result<ChildProcess> {
    let mut command = Command::new(settings::path("GROUPCACHECTL")?);
    command.args(["--address", address, "--output", "json", "load", "--quiet"]).args(arguments);
    ChildProcess::start(name, &mut command)
}

/// Like [`start_process`], inside the cluster's network, where it reaches the nodes without passing through another
/// host.
///
/// # Errors
/// When it cannot be started.
pub fn start_inside(
    network: &ClusterNetwork,
    name: &str,
    address: &str,
    arguments: &[&str],
) -> Result<ChildProcess> {
    let mut command = network.inside(settings::path("GROUPCACHECTL")?);
    command.env(client_secret::TOKEN_KEY, client_secret::token().unwrap_or_default());
    command.args(["--address", address, "--output", "json", "load", "--quiet"]).args(arguments);
    ChildProcess::start(name, &mut command)
}

/// Waits for a load that was started as a process.
///
/// # Errors
/// When it does not end, or there is no report.
pub fn finish_process(load: ChildProcess) -> Result<Report> {
    finish_within(load, END_LIMIT)
}

/// Like [`finish_process`], with another timeout.
///
/// # Errors
/// When it does not end, or there is no report.
pub fn finish_within(mut load: ChildProcess, limit: Duration) -> Result<Report> {
    load.wait(limit)?;
    report(&load.log_text())
}

/// Stops a load that was started as a process.
///
/// # Errors
/// When it has exited already, or there is no report.
pub fn stop_process(mut load: ChildProcess) -> Result<Report> {
    load.signal("TERM")?;
    finish_process(load)
}

/// Waits until Gets are answered, so that the next steps happen under load. `count_answers` returns the number of
/// answers so far.
///
/// # Errors
/// When no Get is answered.
pub fn wait_running(count_answers: impl Fn() -> Result<u64>) -> Result<()> {
    /// More than the first Get of each connection.
    const MIN_ANSWERS: u64 = 100;
    let before = count_answers()?;
    wait::until("answers to the load", START_LIMIT, || {
        let now = count_answers()?;
        ensure!(now >= before + MIN_ANSWERS, "{}", now - before);
        Ok(())
    })
}

/// The report is the last line that is JSON. Warnings may come before it.
fn report(output: &str) -> Result<Report> {
    let report = output.lines().rev().find_map(|line| serde_json::from_str::<Value>(line).ok());
    report
        .filter(|report| report["gets"].is_u64())
        .map(Report)
        .with_context(|| format!("no report of the load in: {output}"))
}

/// Reads `  12 s     340 Gets ...`, one line per second.
fn seconds(output: &str) -> u64 {
    let last = output.lines().rev().find_map(|line| line.split_once(" s  ")?.0.trim().parse().ok());
    last.unwrap_or_default()
}

fn manifest(pod: &str, host: &str, address: &str, arguments: &[&str]) -> Result<String> {
    let all = [&["--address", address, "--output", "json", "load"], arguments].concat();
    let list: Vec<String> = all.iter().map(|argument| format!("{argument:?}")).collect();
    Ok(format!(
        r"apiVersion: v1
kind: Pod
metadata: {{name: {pod}, labels: {{app: load}}}}
spec:
  restartPolicy: Never
  nodeName: {host:?}
  terminationGracePeriodSeconds: 15
  securityContext: {{runAsNonRoot: true, runAsUser: 65532, seccompProfile: {{type: RuntimeDefault}}}}
  containers:
    - name: load
      image: {}
      imagePullPolicy: IfNotPresent
      args: [{}]
      securityContext: {{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {{drop: [ALL]}}}}
      envFrom: {}
",
        settings::text("CTL_IMAGE")?,
        list.join(", "),
        client_secret::env_from()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_is_found_after_warnings() {
        let output = "warning: slow\n{\"gets\":1000,\"errors\":2,\"raw_attempts\":1001,\"raw_failed\":3,\
            \"latency_us\":{\"p99\":12000}}\n";

        let report = report(output).unwrap();

        assert_eq!((report.gets(), report.errors(), report.p99()), (1000, 2, Duration::from_millis(12)));
        assert_eq!(report.summary(), "1,000 Gets, 2 failed (3 of 1,001 attempts failed)");
        assert!(report.ensure_no_errors("now").is_err());
    }

    #[test]
    fn the_summary_counts_attempts_even_if_none_failed() {
        let report = report("{\"gets\":1000,\"errors\":0,\"raw_attempts\":1000,\"raw_failed\":0}").unwrap();

        assert_eq!(report.summary(), "1,000 Gets, 0 failed (0 of 1,000 attempts failed)");
    }

    #[test]
    fn errors_after_a_given_second_are_counted() {
        let output = "   1 s  5 Gets  2 failed\n   2 s  5 Gets  1 failed\n{\"gets\":10,\"timeline\":[\
            {\"second\":1,\"errors\":2},{\"second\":2,\"errors\":1}]}\n";

        assert_eq!(seconds(output), 2);
        let report = report(output).unwrap();

        assert_eq!((report.errors_after(0), report.errors_after(1), report.errors_after(2)), (3, 1, 0));
    }

    #[test]
    fn output_without_a_report_is_an_error_that_quotes_it() {
        assert!(report("cannot reach").unwrap_err().to_string().contains("cannot reach"));
    }
}
