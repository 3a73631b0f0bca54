//! Reads the settings of the scenarios from environment variables that start with `GROUPCACHE_E2E_`.

use std::env;
use std::path::PathBuf;

use anyhow::{Context, Result};

/// The value of `GROUPCACHE_E2E_<name>`.
///
/// # Errors
/// When it is not set; the error says how to run the scenarios.
pub fn text(name: &str) -> Result<String> {
    let variable = format!("GROUPCACHE_E2E_{name}");
    env::var(&variable)
        .with_context(|| format!("{variable} is not set: run this test with `cargo xtask test`"))
}

/// The path in `GROUPCACHE_E2E_<name>`.
///
/// # Errors
/// When it is not set.
pub fn path(name: &str) -> Result<PathBuf> {
    text(name).map(PathBuf::from)
}

/// The path of one of the project's binaries, such as `groupcache-node`.
///
/// # Errors
/// When it is not set.
pub fn program(name: &str) -> Result<PathBuf> {
    path(&name.to_uppercase().replace('-', "_"))
}

/// Whether `GROUPCACHE_E2E_<name>` is set.
#[must_use]
pub fn is_set(name: &str) -> bool {
    text(name).is_ok()
}

/// The number in `GROUPCACHE_E2E_<name>`, if it is set.
#[must_use]
pub fn number(name: &str) -> Option<u64> {
    text(name).ok()?.parse().ok()
}
