//! A rule violation: its location, the problem and the suggested fix.

use std::fmt;

/// Prints as `path:line: problem; remedy`, which editors turn into a link.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Violation {
    path: String,
    line: usize,
    problem: String,
    remedy: String,
}

impl Violation {
    /// Line numbers start at 1.
    pub(crate) fn new(
        path: &str,
        line: usize,
        problem: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self { path: path.to_owned(), line, problem: problem.into(), remedy: remedy.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}; {}", self.path, self.line, self.problem, self.remedy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_violation_prints_like_a_compiler_error() {
        let violation = Violation::new("crates/ring/src/hash.rs", 7, "too long", "split it");

        assert_eq!(violation.to_string(), "crates/ring/src/hash.rs:7: too long; split it");
    }
}
