//! Repeats why tests have failed at the end of a run, because a CI log is long and often cut.

use std::fs;
use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::{Context, Result};
use groupcache_tools::host;
use roxmltree::Document;

/// How much of a panic's message is repeated.
const MAX_LINES: usize = 4;
const MAX_CHARACTERS: usize = 500;
/// From this share of stolen CPU time, it may explain a timeout.
const NOTABLE_STEAL_PERCENT: u64 = 5;

/// Watches one run of cargo-nextest.
pub(crate) struct Failures {
    report: PathBuf,
    started: SystemTime,
    cpu_time: Option<CpuTime>,
}

impl Failures {
    pub(crate) fn watch(profile: &str) -> Self {
        let report = host::workspace().join("target/nextest").join(profile).join("junit.xml");
        Self { report, started: SystemTime::now(), cpu_time: CpuTime::now() }
    }

    /// The failed tests with their messages, and whether the host was short of CPU time.
    pub(crate) fn describe(&self) -> Result<String> {
        // If nextest could not start, the report is that of an earlier run.
        let is_current = fs::metadata(&self.report)?.modified()? >= self.started;
        let mut lines =
            if is_current { failed_tests(&fs::read_to_string(&self.report)?)? } else { Vec::new() };
        if let (Some(before), Some(after)) = (self.cpu_time, CpuTime::now()) {
            let percent = after.stolen_percent_since(before);
            if percent >= NOTABLE_STEAL_PERCENT {
                lines.push(format!(
                    "Meanwhile, the hypervisor withheld {percent}% of this machine's CPU time."
                ));
            }
        }
        Ok(lines.join("\n"))
    }
}

fn failed_tests(report: &str) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for failure in Document::parse(report)?.descendants().filter(|node| node.has_tag_name("failure")) {
        let test =
            failure.parent().and_then(|test| test.attribute("name")).context("a failure has no test")?;
        lines.push(format!("{test}:"));
        let message = failure.text().or(failure.attribute("type")).unwrap_or_default();
        let before_backtrace =
            message.lines().take_while(|line| !line.eq_ignore_ascii_case("stack backtrace:"));
        for line in before_backtrace.filter(|line| !line.is_empty()).take(MAX_LINES) {
            lines.push(format!("  {}", line.chars().take(MAX_CHARACTERS).collect::<String>()));
        }
    }
    Ok(lines)
}

/// The time of all CPUs since the boot, in ticks.
#[derive(Clone, Copy)]
struct CpuTime {
    total: u64,
    stolen: u64,
}

impl CpuTime {
    /// `None` on other systems than Linux.
    fn now() -> Option<Self> {
        Self::parse(&fs::read_to_string("/proc/stat").ok()?)
    }

    /// Steal is the eighth count. Those after it are included in the first two.
    fn parse(stat: &str) -> Option<Self> {
        let counts: Vec<u64> = stat.split_whitespace().skip(1).take(8).flat_map(str::parse).collect();
        Some(Self { total: counts.iter().sum(), stolen: *counts.get(7)? })
    }

    fn stolen_percent_since(self, earlier: Self) -> u64 {
        100 * self.stolen.saturating_sub(earlier.stolen) / self.total.saturating_sub(earlier.total).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_tests_are_listed_without_their_backtraces() {
        let report = r#"<testsuites><testsuite name="suite">
            <testcase name="passes"/>
            <testcase name="flaky"><flakyFailure type="test failure">once</flakyFailure></testcase>
            <testcase name="hangs"><failure type="test timeout"/></testcase>
            <testcase name="fails"><failure type="test failure">panicked at a.rs:1:
1 &lt; 2

Stack backtrace:
   0: main</failure></testcase>
        </testsuite></testsuites>"#;

        let lines = failed_tests(report).unwrap();

        assert_eq!(lines, ["hangs:", "  test timeout", "fails:", "  panicked at a.rs:1:", "  1 < 2"]);
    }

    #[test]
    fn steal_is_a_share_of_the_time_between_two_readings() {
        let before = CpuTime::parse("cpu  100 0 0 100 0 0 0 50 7 0\ncpu0 1 1").unwrap();
        let after = CpuTime::parse("cpu  130 0 5 105 0 0 0 110 9 0\ncpu0 1 1").unwrap();

        assert_eq!(after.stolen_percent_since(before), 60);
    }
}
