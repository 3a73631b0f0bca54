//! The tier `compatibility`: compares the Rust API, the Go API and the `.proto` files with the previous release.

mod crates;
mod deleted_calls;
mod exports;
mod facts;
mod go_api;
mod rust;
mod rustdoc;
mod signature;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use groupcache_tools::previous_release::PREVIOUS;
use groupcache_tools::progress::Progress;
use groupcache_tools::{conda, host};

use crate::test::world::World;

const BUF: &str = "buf=1.66.0";

/// buf's strictest rules: they also protect code that applications have generated from the files.
const BUF_CONFIG: &str = r#"{"version": "v2", "breaking": {"use": ["FILE"]}}"#;

/// Runs all comparisons, even after a failure.
///
/// # Errors
/// When a change breaks code that was written against the previous release. Each such change is printed.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    let progress = world.progress;
    let previous = tempfile::tempdir()?;
    PREVIOUS.extract(previous.path())?;
    let results = [
        progress.step("the .proto files", || check_protocol(previous.path(), world)),
        progress.step("the Go API", || go_api::check(previous.path(), host::workspace(), progress)),
        progress.step("the Rust API", || rust::check(world)),
    ];
    let errors: Vec<String> =
        results.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

pub(crate) fn install_tools(progress: &Progress) -> Result<()> {
    conda::ensure(BUF, progress)?;
    go_api::build_apidiff(progress).map(drop)
}

fn check_protocol(previous: &Path, world: &World<'_>) -> Result<()> {
    deleted_calls::remove_from(&previous.join("proto/proto"))?;
    let mut buf = Command::new(conda::ensure(BUF, world.progress)?.join("buf"));
    buf.args(["breaking", "--config", BUF_CONFIG, "--against-config", BUF_CONFIG]);
    buf.current_dir(host::workspace().join("proto/proto")).arg("--against").arg(previous.join("proto/proto"));
    world.run(&mut buf).context("the .proto files are incompatible with the previous release")
}
