//! The tier `compatibility`: compares the Rust API, the Go API and the `.proto` files with the previous release.

mod crates;
mod exports;
mod facts;
mod rust;
mod rustdoc;
mod signature;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::previous_release::PREVIOUS;
use groupcache_local_kubernetes::tools::{conda, go, host, run};

use crate::go_module;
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
        progress.step("the Go API", || check_go(previous.path(), progress)),
        progress.step("the Rust API", || rust::check(world)),
    ];
    let errors: Vec<String> =
        results.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

pub(crate) fn install_tools(progress: &Progress) -> Result<()> {
    conda::ensure(BUF, progress)?;
    build_apidiff(progress).map(drop)
}

fn check_protocol(previous: &Path, world: &World<'_>) -> Result<()> {
    let mut buf = Command::new(conda::ensure(BUF, world.progress)?.join("buf"));
    buf.args(["breaking", "--config", BUF_CONFIG, "--against-config", BUF_CONFIG]);
    buf.current_dir(host::workspace().join("proto/proto")).arg("--against").arg(previous.join("proto/proto"));
    world.run(&mut buf).context("the .proto files are incompatible with the previous release")
}

/// Returns the path of the binary in Go's build cache.
fn build_apidiff(progress: &Progress) -> Result<PathBuf> {
    let mut go = go::command(&host::workspace().join("xtask/apidiff"))?;
    let path = progress.step("building apidiff", || run::output(go.args(["tool", "-n", "apidiff"])))?;
    Ok(path.trim().into())
}

fn check_go(previous: &Path, progress: &Progress) -> Result<()> {
    let apidiff = build_apidiff(progress)?;
    let old = previous.join("previous.api");
    let new = previous.join("current.api");
    for (root, file) in [(previous, &old), (host::workspace(), &new)] {
        let folder = root.join(go_module::FOLDER);
        let mut export = Command::new(&apidiff);
        // With the same settings, it uses the packages that Go has compiled for the tests.
        export.envs(go::command(&folder)?.get_envs().filter_map(|(name, value)| Some((name, value?))));
        run::output(
            export.current_dir(folder).args(["-m", "-w"]).arg(file).arg(go_module::declared_path(root)?),
        )?;
    }
    // It succeeds whatever it finds.
    let changes = run::output(Command::new(apidiff).args(["-m", "-incompatible"]).arg(old).arg(new))?;
    ensure!(changes.trim().is_empty(), "breaking changes:\n{changes}");
    Ok(())
}
