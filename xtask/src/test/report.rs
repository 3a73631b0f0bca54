//! The result of a test run: tables of the steps and the profiles, and a list of the failures.

use std::fmt::Write;
use std::time::Duration;

use anyhow::Error;
use groupcache_tools::progress::StepTime;

/// Shorter steps are left out of the table.
const LONG_STEP: Duration = Duration::from_secs(5);

/// The result of one profile.
pub(crate) struct Row {
    pub(crate) profile: &'static str,
    pub(crate) elapsed: Duration,
    pub(crate) outcome: Outcome,
}

/// Whether a profile passed.
pub(crate) enum Outcome {
    Passed,
    Failed(Error),
    /// The profile was skipped after a failure. The run as a whole then fails, too.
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

/// The table of the profiles. The total can be less than their sum, because some run at the same time.
pub(crate) fn table(rows: &[Row], total: Duration) -> String {
    let mut text = String::from("\nprofile                    minutes  result\n");
    let mut line = |name: &str, elapsed: Duration, outcome: &str| {
        // Writing to a string cannot fail.
        writeln!(text, "{name:<27}{:>7.1}  {outcome}", elapsed.as_secs_f64() / 60.0).ok();
    };
    for row in rows {
        line(row.profile, row.elapsed, row.outcome.name());
    }
    line("all", total, if failures(rows).is_none() { "passed" } else { "FAILED" });
    text
}

/// The profiles that failed or did not run, with the reasons; `None` if all passed.
pub(crate) fn failures(rows: &[Row]) -> Option<String> {
    let lines: Vec<String> = rows
        .iter()
        .filter_map(|row| match &row.outcome {
            Outcome::Passed => None,
            Outcome::Failed(error) => {
                let causes: Vec<String> = error.chain().map(ToString::to_string).collect();
                Some(causes.join(": "))
            }
            Outcome::DidNotRun => Some(format!("profile {} did not run", row.profile)),
        })
        .collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    fn row(profile: &'static str, outcome: Outcome) -> Row {
        Row { profile, elapsed: Duration::from_secs(90), outcome }
    }

    #[test]
    fn a_profile_that_did_not_run_is_a_failure() {
        let text = failures(&[row("unit", Outcome::Passed), row("docs", Outcome::DidNotRun)]);

        assert_eq!(text.as_deref(), Some("profile docs did not run"));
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
            row("unit", Outcome::Passed),
            row("docs", Outcome::Failed(anyhow!("red").context("profile docs"))),
        ];

        assert_eq!(
            table(&rows, Duration::from_secs(180)),
            "\nprofile                    minutes  result\n\
             unit                           1.5  passed\n\
             docs                           1.5  FAILED\n\
             all                            3.0  FAILED\n"
        );
        assert_eq!(failures(&rows).as_deref(), Some("profile docs: red"));
    }
}
