//! Lints and tests the Node.js client, installs it from Git in the tier `package`, and builds its driver.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{panic, thread};

use anyhow::Result;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, run};

use crate::package::npm::NodePackage;
use crate::test::fresh_repository;

/// Builds the package and its tests, once in each process.
fn build(progress: &Progress) -> Result<&'static NodePackage> {
    static BUILT: OnceLock<NodePackage> = OnceLock::new();
    if let Some(package) = BUILT.get() {
        return Ok(package);
    }
    let package = NodePackage::build(progress)?;
    run::output(package.command("npm").args(["run", "pretest"]))?;
    Ok(BUILT.get_or_init(|| package))
}

/// Returns the settings for the driver.
pub(super) fn build_driver(progress: &Progress) -> Result<[(&'static str, PathBuf); 2]> {
    let node = run::output(build(progress)?.command("node").args(["--print", "process.execPath"]))?;
    let driver = host::workspace().join("client/node/build/driver.js");
    Ok([("NODE_JS", node.trim().into()), ("NODE_DRIVER", driver)])
}

/// The tests include an installation from a tarball.
pub(super) fn check(node: &Path, progress: &Progress) -> Result<()> {
    let package = build(progress)?;
    progress.step("the tests and lints of the Node.js client", || {
        thread::scope(|scope| {
            // The tests start by waiting for the leases of their nodes.
            let linting = scope.spawn(|| {
                host::use_only_idle_cpu()?;
                run::output(package.command("npm").args(["run", "lint"])).map(drop)
            });
            let tested = run::inherit_output(package.command("npm").arg("test").env("GROUPCACHE_NODE", node));
            tested.and(linting.join().unwrap_or_else(|payload| panic::resume_unwind(payload)))
        })
    })
}

/// Installs the package from the tarball of a release, and from a Git URL.
pub(super) fn check_installed(node: &Path, progress: &Progress) -> Result<()> {
    let package = build(progress)?;
    let folder = tempfile::tempdir()?;
    let tarball = package.pack(folder.path())?;
    let repository = fresh_repository::create()?;
    for source in [tarball.display().to_string(), format!("git+file://{}", repository.path().display())] {
        let mut test = package.command("node");
        test.args(["--test", "build/install.test.js"]);
        test.env("GROUPCACHE_PACKAGE", &source).env("GROUPCACHE_NODE", node);
        progress.step(&format!("the Node.js client from {source}"), || run::inherit_output(&mut test))?;
    }
    Ok(())
}
