//! The report of a round, as text and as JSON, and the check of its limits.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::time::Duration;

use anyhow::{Result, bail};
use jiff::Timestamp;
use serde::Serialize;

use crate::arguments::Arguments;
use crate::audit::{self, Request};
use crate::operator::ResourceUsage;

/// The most memory that the operator may use.
const MAX_BYTES: u64 = 256 << 20;
const MEBIBYTE: f64 = (1 << 20) as f64;

/// The steps of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum RoundStep {
    #[serde(rename = "made")]
    Created,
    #[serde(rename = "idle")]
    Idle,
    #[serde(rename = "one changed")]
    OneChanged,
    #[serde(rename = "all changed")]
    AllChanged,
    #[serde(rename = "pod replaced")]
    PodReplaced,
}

impl fmt::Display for RoundStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A measured step of a round.
#[derive(Clone, Debug)]
pub(crate) struct Phase {
    pub(crate) what: RoundStep,
    /// The cluster that the step changes; `None`: all of them.
    pub(crate) about: Option<String>,
    pub(crate) began: Timestamp,
    /// The end of the step: a little after its state was reached.
    pub(crate) ended: Timestamp,
    /// The time until the state was reached.
    pub(crate) took: Duration,
    pub(crate) cpu: Duration,
    pub(crate) resident_bytes: u64,
}

/// A step with its requests to the API server, without those for the Lease.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct StepStats {
    what: RoundStep,
    seconds: f64,
    cpu_seconds: f64,
    resident_mib: f64,
    reads: usize,
    writes: usize,
    requests: BTreeMap<String, usize>,
}

/// The report of a round.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Report {
    clusters: usize,
    members: usize,
    light: bool,
    parts: Vec<StepStats>,
    peak_mib: f64,
    /// The memory of this process, divided by its nodes.
    node_mib: f64,
    promises_kept: bool,
    #[serde(skip)]
    peak_bytes: u64,
}

impl Report {
    pub(crate) fn new(
        arguments: &Arguments,
        usage: ResourceUsage,
        nodes_bytes: u64,
        nodes: usize,
        phases: &[Phase],
        requests: &[Request],
    ) -> Self {
        let parts = phases.iter().map(|phase| StepStats::new(phase, requests)).collect();
        let mut report = Self {
            clusters: arguments.clusters,
            members: arguments.members,
            light: arguments.light,
            parts,
            peak_mib: usage.peak_bytes as f64 / MEBIBYTE,
            node_mib: nodes_bytes as f64 / MEBIBYTE / nodes.max(1) as f64,
            promises_kept: true,
            peak_bytes: usage.peak_bytes,
        };
        report.promises_kept = report.check_limits().is_ok();
        report
    }

    /// The report as text.
    pub(crate) fn table(&self) -> String {
        let mut text = format!(
            "{} clusters of {} {}nodes: the operator used {:.0} MiB at most; a node in this process {:.1} MiB\n",
            self.clusters,
            self.members,
            if self.light { "stub " } else { "" },
            self.peak_mib,
            self.node_mib
        );
        let headers = ["", "seconds", "CPU s", "RSS MiB", "reads", "writes"];
        let mut line = |columns: [String; 6]| {
            let [what, rest @ ..] = columns;
            let rest: String = rest.iter().map(|column| format!("{column:>10}")).collect();
            // Writing to a string cannot fail.
            writeln!(text, "  {what:<16}{rest}").unwrap_or_default();
        };
        line(headers.map(str::to_owned));
        for part in &self.parts {
            line([
                part.what.to_string(),
                format!("{:.1}", part.seconds),
                format!("{:.2}", part.cpu_seconds),
                format!("{:.0}", part.resident_mib),
                part.reads.to_string(),
                part.writes.to_string(),
            ]);
        }
        text
    }

    /// Checks the results against their limits.
    ///
    /// # Errors
    /// If a limit is exceeded. The error names the limit and the measured value.
    pub(crate) fn check_limits(&self) -> Result<()> {
        if self.peak_bytes > MAX_BYTES {
            let limit = MAX_BYTES as f64 / MEBIBYTE;
            bail!("the operator used {:.0} MiB, more than {limit:.0} MiB", self.peak_mib);
        }
        let idle = self.parts.iter().find(|part| part.what == RoundStep::Idle);
        if let Some(idle) = idle.filter(|idle| idle.writes > 0) {
            bail!("the operator wrote while the clusters were idle: {:?}", idle.requests);
        }
        Ok(())
    }
}

impl StepStats {
    fn new(phase: &Phase, requests: &[Request]) -> Self {
        let is_in_phase = |request: &&Request| {
            let about = phase.about.as_ref().is_none_or(|name| request.uri.contains(name));
            about && !request.is_of_lease() && (phase.began..phase.ended).contains(&request.at)
        };
        let counted: Vec<&Request> = requests.iter().filter(is_in_phase).collect();
        let reads = counted.iter().filter(|request| request.is_read()).count();
        StepStats {
            what: phase.what,
            seconds: phase.took.as_secs_f64(),
            cpu_seconds: phase.cpu.as_secs_f64(),
            resident_mib: phase.resident_bytes as f64 / MEBIBYTE,
            reads,
            writes: counted.len() - reads,
            requests: audit::by_kind(counted.into_iter()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(requests: &[(&str, &str, &str)], peak_bytes: u64) -> Report {
        let at = |text: &str| text.parse::<Timestamp>().unwrap();
        let phase = Phase {
            what: RoundStep::Idle,
            about: None,
            began: at("2026-01-01T00:00:00Z"),
            ended: at("2026-01-01T00:05:00Z"),
            took: Duration::from_secs(300),
            cpu: Duration::ZERO,
            resident_bytes: 0,
        };
        let request = |(verb, resource, minute): &(&str, &str, &str)| Request {
            at: at(&format!("2026-01-01T00:{minute}:00Z")),
            verb: (*verb).to_owned(),
            resource: (*resource).to_owned(),
            uri: "/x".to_owned(),
        };
        let requests: Vec<Request> = requests.iter().map(request).collect();
        let arguments = Arguments { clusters: 1, members: 1, ..Arguments::empty() };
        Report::new(
            &arguments,
            ResourceUsage { peak_bytes, ..ResourceUsage::default() },
            0,
            0,
            &[phase],
            &requests,
        )
    }

    #[test]
    fn a_write_while_idle_fails_the_round_except_for_the_lease() {
        let lease = ("update", "leases", "01");
        assert!(report(&[lease, ("get", "pods", "02")], 0).check_limits().is_ok());
        assert!(report(&[lease, ("patch", "pods", "06")], 0).check_limits().is_ok(), "that was later");
        assert!(report(&[lease, ("patch", "cacheclusters/status", "02")], 0).check_limits().is_err());
    }

    #[test]
    fn too_much_memory_fails_the_round() {
        assert!(report(&[], 256 << 20).check_limits().is_ok());
        assert!(report(&[], (256 << 20) + 1).check_limits().is_err());
    }

    #[test]
    fn the_table_has_reads_and_writes_separately() {
        let table =
            report(&[("list", "pods", "01"), ("get", "secrets", "01"), ("create", "events", "01")], 0);
        assert!(table.table().contains("         2         1\n"), "{}", table.table());
    }
}
