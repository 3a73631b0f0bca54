//! Lints the examples in Java with Checkstyle and Google's rules.

use std::ffi::OsStr;
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_tools::{host, run};

/// Lints files and directories. A relative path starts at the repository root.
pub(crate) fn check(paths: &[impl AsRef<OsStr>]) -> Result<()> {
    let mut checkstyle = Command::new("checkstyle");
    checkstyle.args(["-c", "/google_checks.xml"]).args(paths).current_dir(host::workspace());
    // This configuration reports only warnings, which do not change the exit code.
    let report = run::output(&mut checkstyle)?;
    ensure!(!report.contains("[WARN]"), "{report}");
    Ok(())
}
