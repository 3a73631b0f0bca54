//! Health check results and their output.

use std::io::{self, Write, stdout};

use serde::Serialize;
use serde_json::json;

use crate::cli::output::{Outcome, Output};
use crate::cli::screen::Screen;

/// The maximum number of findings shown per check in text output.
const SHOWN_FINDINGS: usize = 5;

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// Nothing is wrong.
    Ok,
    /// The cache works, but something needs attention.
    Warning,
    /// Callers are affected. The exit code of `check` is 1.
    Failed,
}

/// One check.
#[derive(Clone, Debug, Serialize)]
pub struct Check {
    /// The condition that the check verifies.
    pub name: &'static str,
    /// Describes a failure. Text output shows it instead of the name.
    #[serde(skip)]
    pub problem: &'static str,
    /// The result.
    pub result: Verdict,
    /// What is wrong.
    pub findings: Vec<String>,
    /// The suggested fix, or `None` if the check passes.
    pub remedy: Option<String>,
}

impl Check {
    /// Creates a check that passes if there are no findings, and has the result `otherwise` if there are.
    pub fn new(
        [name, problem]: [&'static str; 2],
        otherwise: Verdict,
        findings: impl IntoIterator<Item = String>,
        remedy: impl Into<String>,
    ) -> Self {
        let findings: Vec<String> = findings.into_iter().collect();
        let (result, remedy) =
            if findings.is_empty() { (Verdict::Ok, None) } else { (otherwise, Some(remedy.into())) };
        Check { name, problem, result, findings, remedy }
    }

    pub(crate) fn show(&self, screen: &mut Screen) {
        let mark = match self.result {
            Verdict::Ok => "ok    ",
            Verdict::Warning => "WARN  ",
            Verdict::Failed => "FAIL  ",
        };
        screen.item(mark, if self.result == Verdict::Ok { self.name } else { self.problem });
        self.findings.iter().take(SHOWN_FINDINGS).for_each(|finding| screen.item("      - ", finding));
        if self.findings.len() > SHOWN_FINDINGS {
            screen.item("      - ", &format!("and {} more", self.findings.len() - SHOWN_FINDINGS));
        }
        self.remedy.iter().for_each(|remedy| screen.item("      > ", remedy));
    }
}

/// Prints all checks. The outcome is a failure if one has failed.
pub(crate) fn print(checks: &[Check], output: Output) -> io::Result<Outcome> {
    let ok = count(checks, Verdict::Ok);
    let warnings = count(checks, Verdict::Warning);
    let failed = count(checks, Verdict::Failed);
    if output == Output::Json {
        writeln!(stdout(), "{}", json!({ "passed": failed == 0, "checks": checks }))?;
    } else {
        let mut screen = Screen::new();
        checks.iter().for_each(|check| check.show(&mut screen));
        screen.heading(&format!("{ok} ok, {warnings} with a warning, {failed} failed"));
        screen.print()?;
    }
    Ok(if failed == 0 { Outcome::Done } else { Outcome::Failed })
}

fn count(checks: &[Check], result: Verdict) -> usize {
    checks.iter().filter(|check| check.result == result).count()
}
