//! The result of a test run: tables of the steps and the tiers, and a list of the failures.

use std::fmt::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Error;
use groupcache_local_kubernetes::progress::StepTime;

use crate::test::tier::Tier;

/// Shorter steps are left out of the table.
const LONG_STEP: Duration = Duration::from_secs(5);

/// The result of one tier.
pub(crate) struct Row {
    pub(crate) tier: Tier,
    pub(crate) elapsed: Duration,
    pub(crate) outcome: Outcome,
}

/// Whether a tier passed.
pub(crate) enum Outcome {
    Passed,
    Failed(Error),
    /// The tier was skipped after a failure. The run as a whole then fails, too.
    DidNotRun,
}

impl Outcome {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed(_) => "FAILED",
            Self::DidNotRun => "did not run",
        }
    }
}

/// The table of the long steps.
pub(crate) fn steps(steps: &[StepTime]) -> String {
    let mut text = String::from("\n start  seconds  step\n");
    for StepTime { title, start, duration } in steps.iter().filter(|step| step.duration >= LONG_STEP) {
        let start = start.as_secs();
        // Writing to a string cannot fail.
        writeln!(text, "{:>3}:{:02}  {:>7}  {title}", start / 60, start % 60, duration.as_secs()).ok();
    }
    text
}

/// The table of the tiers.
pub(crate) fn table(rows: &[Row]) -> String {
    let mut text = String::from("\ntier         minutes  result\n");
    let mut line = |name: &str, elapsed: Duration, outcome: &str| {
        // Writing to a string cannot fail.
        writeln!(text, "{name:<13}{:>7.1}  {outcome}", elapsed.as_secs_f64() / 60.0).ok();
    };
    for row in rows {
        line(&row.tier.name(), row.elapsed, row.outcome.name());
    }
    line(
        "all",
        rows.iter().map(|row| row.elapsed).sum(),
        if failures(rows).is_none() { "passed" } else { "FAILED" },
    );
    text
}

/// The lines below the table that describe what `--all` would add; empty if it adds nothing to these tiers.
pub(crate) fn added_by_all(tiers: impl Iterator<Item = (String, String)>) -> String {
    let mut text = String::new();
    for (tier, added) in tiers.filter(|(_, added)| !added.is_empty()) {
        if text.is_empty() {
            text.push_str("\n--all would add\n");
        }
        // Writing to a string cannot fail.
        writeln!(text, "{tier:<12} {added}").ok();
    }
    text
}

/// The last lines of a run, which name the scenarios that failed and then passed; empty if there are none.
pub(crate) fn flaky(scenarios: &[(String, PathBuf)]) -> String {
    let mut text = String::new();
    for (name, output) in scenarios {
        // Writing to a string cannot fail.
        writeln!(
            text,
            "\nFLAKY: {name} failed, and passed on a retry. Output of the first run: {}",
            output.display()
        )
        .ok();
    }
    text
}

/// The tiers that failed or did not run, with the reasons; `None` if all passed.
pub(crate) fn failures(rows: &[Row]) -> Option<String> {
    let lines: Vec<String> = rows
        .iter()
        .filter_map(|row| match &row.outcome {
            Outcome::Passed => None,
            Outcome::Failed(error) => {
                let causes: Vec<String> = error.chain().map(ToString::to_string).collect();
                Some(causes.join(": "))
            }
            Outcome::DidNotRun => Some(format!("tier {} did not run", row.tier.name())),
        })
        .collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    fn row(tier: Tier, outcome: Outcome) -> Row {
        Row { tier, elapsed: Duration::from_secs(90), outcome }
    }

    #[test]
    fn a_tier_that_did_not_run_is_a_failure() {
        let text = failures(&[row(Tier::Unit, Outcome::Passed), row(Tier::Docs, Outcome::DidNotRun)]);

        assert_eq!(text.as_deref(), Some("tier docs did not run"));
    }

    #[test]
    fn a_flaky_scenario_is_named_with_its_first_output() {
        let text = flaky(&[("drain::sigterm".to_owned(), "logs/together.txt".into())]);

        assert!(text.contains("drain::sigterm failed") && text.contains("logs/together.txt"), "{text}");
        assert_eq!(flaky(&[]), "");
    }

    #[test]
    fn tiers_to_which_all_adds_nothing_are_left_out() {
        let tiers =
            [("unit", ""), ("docs", "pages")].map(|(tier, added)| (tier.to_owned(), added.to_owned()));

        assert_eq!(added_by_all(tiers.into_iter()), "\n--all would add\ndocs         pages\n");
        assert_eq!(added_by_all([("unit".to_owned(), String::new())].into_iter()), "");
    }

    #[test]
    fn only_long_steps_are_listed() {
        let step = |title: &str, seconds| StepTime {
            title: title.to_owned(),
            start: Duration::from_secs(65),
            duration: Duration::from_secs(seconds),
        };

        assert_eq!(
            steps(&[step("long", 90), step("short", 1)]),
            "\n start  seconds  step\n  1:05       90  long\n"
        );
    }

    #[test]
    fn the_table_shows_minutes_and_results() {
        let rows = [
            row(Tier::Unit, Outcome::Passed),
            row(Tier::Docs, Outcome::Failed(anyhow!("red").context("tier docs"))),
        ];

        assert_eq!(
            table(&rows),
            "\ntier         minutes  result\n\
             unit             1.5  passed\n\
             docs             1.5  FAILED\n\
             all              3.0  FAILED\n"
        );
        assert_eq!(failures(&rows).as_deref(), Some("tier docs: red"));
    }
}
