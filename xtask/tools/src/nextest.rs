//! Installs cargo-nextest, and reads its lists of tests.

use std::path::PathBuf;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::progress::Progress;
use crate::{conda, host};

const PACKAGE: &str = "cargo-nextest=0.9.132";
const PROGRAM: &str = "cargo-nextest";

/// Returns the path of cargo-nextest: the pinned version, or without micromamba the user's own.
///
/// # Errors
/// When it cannot be installed.
pub fn install(progress: &Progress) -> Result<PathBuf> {
    if host::find_program("micromamba").is_none()
        && let Some(own) = host::find_program(PROGRAM)
    {
        return Ok(own);
    }
    let folder = conda::ensure(PACKAGE, progress)
        .context("these tests need cargo-nextest, in PATH or from conda-forge")?;
    Ok(folder.join(PROGRAM))
}

/// A test in one of cargo-nextest's lists.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Test {
    /// The package, and for an integration test `::` and the name of its binary.
    pub binary: String,
    /// The name, with its modules.
    pub name: String,
}

/// The tests that match the filters, in the output of `nextest list --message-format=json`.
///
/// # Errors
/// When it has another format.
pub fn matching_tests(list: &str) -> Result<Vec<Test>> {
    let list: Value = serde_json::from_str(list)?;
    let mut tests = Vec::new();
    for (binary, suite) in list["rust-suites"].as_object().context("nextest has listed no binaries")? {
        for (name, test) in suite["testcases"].as_object().into_iter().flatten() {
            if test["filter-match"]["status"] == "matches" {
                tests.push(Test { binary: binary.clone(), name: name.clone() });
            }
        }
    }
    Ok(tests)
}
