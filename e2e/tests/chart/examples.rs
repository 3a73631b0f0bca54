//! Validates the user-facing examples against a real API server: no unknown fields and no warnings.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use groupcache_local_kubernetes::api_server::ApiServer;
use groupcache_local_kubernetes::quickstart;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, markdown, run};
use walkdir::WalkDir;

use crate::{empty_objects, refusals, stored_groups};

/// The CacheCluster CRD, relative to the repository root.
const DEFINITION: &str = "crds/cacheclusters.yaml";
/// An example that adds a group to the CacheCluster of the quickstart, and is incomplete by itself.
const ADDITION: &str = "examples/python-loader/group.yaml";
/// The flags with which [`ADDITION`] tells users to apply it.
const ADDITION_FLAGS: [&str; 2] = ["--server-side", "--field-manager=users"];
/// Pages whose YAML users paste. The YAML of other pages is a copy of a file in `examples/`, which `cargo xtask tidy`
/// checks.
const PAGES: [&str; 1] = ["docs/install.md"];
/// The objects that the operator creates, as its tests record them.
const GOLDEN: [&str; 2] =
    ["operator/src/decide/plan/golden/smallest.yaml", "operator/src/decide/plan/golden/full.yaml"];
/// How long the API server may take to start serving a new CRD.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Applies every example in this namespace, as a dry run where that is enough, and checks that invalid objects are
/// rejected.
///
/// # Errors
/// When the API server rejects an example, or accepts an invalid object; the message names it.
pub(crate) fn run(server: &ApiServer, namespace: &str, node: &Path, progress: &Progress) -> Result<()> {
    install_definition(server)?;
    check_all(server, namespace, progress)?;
    for file in GOLDEN {
        progress.step(&format!("the API server accepts: {file}"), || check_golden(server, file))?;
    }
    progress.step("an empty object turns no feature off", || empty_objects::run(server, namespace))?;
    progress.step("stored key-value groups stay editable", || stored_groups::run(server, namespace))?;
    refusals::run(server, namespace, node, progress)
}

fn definition() -> PathBuf {
    host::workspace().join(DEFINITION)
}

/// A kubectl command whose next argument is a file path.
fn kubectl_file(server: &ApiServer, verb: &str) -> Command {
    let mut kubectl = server.kubectl();
    kubectl.args([verb, "--filename"]);
    kubectl
}

/// Installs the CRD and waits until the API server serves it.
fn install_definition(server: &ApiServer) -> Result<()> {
    let mut apply = kubectl_file(server, "apply");
    run::output(apply.arg(definition()).arg("--server-side"))?;
    let started = Instant::now();
    while let Err(error) = run::output(server.kubectl().args(["get", "cacheclusters"])) {
        if started.elapsed() > TIMEOUT {
            return Err(error).context("the API server has the CacheCluster CRD, but does not serve it");
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn check_all(server: &ApiServer, namespace: &str, progress: &Progress) -> Result<()> {
    for file in files(host::workspace())? {
        progress.step(&format!("the API server accepts: {file}"), || {
            let path = host::workspace().join(&file);
            if file == ADDITION {
                check_addition(server, namespace, &path)
            } else {
                check(server, namespace, &path)
            }
        })?;
    }
    for page in PAGES {
        let text = fs::read_to_string(host::workspace().join(page))?;
        for block in markdown::blocks(&text).iter().filter(|block| block.language == "yaml") {
            progress.step(&format!("the API server accepts: {page}, line {}", block.line), || {
                let file = tempfile::Builder::new().suffix(".yaml").tempfile()?;
                fs::write(file.path(), &block.text)?;
                check(server, namespace, file.path())
            })?;
        }
    }
    Ok(())
}

/// Applies a file as a dry run. An unknown or duplicate field is an error, and so is a warning.
fn check(server: &ApiServer, namespace: &str, file: &Path) -> Result<()> {
    let mut apply = kubectl_file(server, "apply");
    apply.arg(file).args(["--namespace", namespace, "--server-side", "--dry-run=server"]);
    // The field manager is not that of the quickstart, which may be installed already, and may own the same fields.
    apply.args([
        "--field-manager=examples",
        "--force-conflicts",
        "--validate=strict",
        "--warnings-as-errors",
    ]);
    run::output(&mut apply).map(drop)
}

/// Applies the operator's objects as a dry run, except the PodMonitor, whose CRD is not installed.
fn check_golden(server: &ApiServer, file: &str) -> Result<()> {
    let text = fs::read_to_string(host::workspace().join(file))?;
    let objects: Vec<&str> =
        text.split("---\n").filter(|one| !one.contains("\nkind: PodMonitor\n")).collect();
    let known = tempfile::Builder::new().suffix(".yaml").tempfile()?;
    fs::write(known.path(), objects.join("---\n"))?;
    let flags = ["--server-side", "--dry-run=server", "--validate=strict"];
    run::output(kubectl_file(server, "apply").arg(known.path()).args(flags)).map(drop)
}

/// Applies the addition to the CacheCluster of the quickstart, twice and without a dry run: if the first apply took
/// over fields of the quickstart, the second one would remove them and fail.
fn check_addition(server: &ApiServer, namespace: &str, file: &Path) -> Result<()> {
    let base = quickstart::path(quickstart::CLUSTER_FILE);
    let mut kubectl = server.kubectl();
    kubectl.args(["--namespace", namespace]);
    quickstart::apply(kubectl, &base)?;
    let apply = || {
        let mut apply = kubectl_file(server, "apply");
        run::output(apply.arg(file).args(["--namespace", namespace]).args(ADDITION_FLAGS)).map(drop)
    };
    let result = apply().and_then(|()| apply()).and_then(|()| check(server, namespace, file));
    let delete =
        run::output(kubectl_file(server, "delete").arg(&base).args(["--namespace", namespace])).map(drop);
    result.and(delete)
}

/// The YAML files below `examples/`, relative to the repository root, sorted.
fn files(root: &Path) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for entry in WalkDir::new(root.join("examples")).sort_by_file_name() {
        let entry = entry?;
        if entry.path().extension().is_some_and(|extension| extension == "yaml") {
            found.push(entry.path().strip_prefix(root)?.display().to_string());
        }
    }
    // If the file had moved, it would be checked as a complete object.
    if !found.iter().any(|file| file == ADDITION) {
        bail!("{ADDITION} is missing: update its path in e2e/tests/chart/examples.rs");
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_example_is_found_and_every_page_has_yaml() {
        let files = files(host::workspace()).unwrap();

        assert!(files.contains(&"examples/cacheclusters/production.yaml".to_owned()), "{files:?}");
        let text = fs::read_to_string(host::workspace().join(ADDITION)).unwrap();
        assert!(text.contains(&ADDITION_FLAGS.join(" ")), "{ADDITION} shows another command");
        for page in PAGES {
            let text = fs::read_to_string(host::workspace().join(page)).unwrap();
            assert!(markdown::blocks(&text).iter().any(|block| block.language == "yaml"), "{page}");
        }
    }
}
