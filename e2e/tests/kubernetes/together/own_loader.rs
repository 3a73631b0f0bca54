//! Runs the commands in `docs/your-own-loader.md` with its Python loader, as a new user would.
//!
//! Guarantee: P1.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::CacheCluster;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::loader::PodLoader;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::page;
use groupcache_e2e::ports;
use groupcache_e2e::program;
use groupcache_e2e::settings;

const FOLDER: &str = "examples/python-loader";
const IMAGE: &str = "docker.io/library/python:3.13-slim";

/// Catches: a step that is missing on the page; a key that is encoded differently than the page says; a DELETE that
/// does not reach every node.
#[test]
fn the_loader_tutorial_works_as_documented() {
    scenario("own_loader", |kubectl| -> Result<String> {
        PodLoader::deploy(kubectl)?;
        kubectl.apply(&page::file("examples/quickstart/cachecluster.yaml")?)?;
        CacheCluster::existing(kubectl).wait_converged(3)?;

        let script = with_free_ports(&page::script(&page::file("docs/your-own-loader.md")?, "sh cluster")?)?;
        let clone = clone_example(kubectl)?;
        let mut bash = Command::new("bash");
        bash.args(["-c", &script])
            .current_dir(clone.path())
            .env("KUBECONFIG", clone.path().join("kubeconfig"));
        bash.env("PATH", path_with_kubectl()?);
        let output = program::run(&mut bash, None)?;
        ensure!(output.success, "the page's commands failed: {}{}", output.stdout, output.stderr);
        let commands = script.lines().count();
        Ok(format!(
            "the {commands} commands of docs/your-own-loader.md ran as written, a Python loader serves"
        ))
    });
}

/// A copy of the repository, as far as the page needs it. The cluster reaches no registry, so the image of the page is
/// replaced by a local one, as the page explains.
fn clone_example(kubectl: &Kubectl) -> Result<tempfile::TempDir> {
    let python = settings::text("PYTHON_IMAGE")?;
    let replacement = format!("s|{IMAGE}|{python}|");
    ensure!(
        page::file("docs/your-own-loader.md")?.contains(&replacement),
        "the page does not say {replacement}"
    );
    let clone = tempfile::tempdir()?;
    let folder = clone.path().join(FOLDER);
    fs::create_dir_all(&folder)?;
    for file in ["loader.py", "loader.yaml", "group.yaml"] {
        let text = page::file(&format!("{FOLDER}/{file}"))?;
        fs::write(folder.join(file), text.replace(IMAGE, &python))?;
    }
    // On the page the kubeconfig of the reader sets the namespace.
    let kubeconfig = clone.path().join("kubeconfig");
    fs::copy(settings::path("KUBECONFIG")?, &kubeconfig)?;
    let namespace = format!("--namespace={}", kubectl.namespace());
    let mut set = Command::new(settings::path("KUBECTL")?);
    program::output(
        set.arg("--kubeconfig").arg(&kubeconfig).args(["config", "set-context", "--current", &namespace]),
        None,
    )?;
    Ok(clone)
}

/// Replaces the ports of the page, which may be in use on this machine.
fn with_free_ports(script: &str) -> Result<String> {
    let mut script = script.to_owned();
    for (port, forwarded) in [("8080", "8080"), ("8000", "80")] {
        let free = ports::free(1)?[0].port();
        for (old, new) in [
            (format!(" {port}:{forwarded}"), format!(" {free}:{forwarded}")),
            (format!("127.0.0.1:{port}"), format!("127.0.0.1:{free}")),
        ] {
            ensure!(script.contains(&old), "the page does not use {old}");
            script = script.replace(&old, &new);
        }
    }
    Ok(script)
}

fn path_with_kubectl() -> Result<String> {
    let kubectl = settings::path("KUBECTL")?;
    let folder = kubectl.parent().context("kubectl is in a folder")?;
    Ok(format!("{}:{}", folder.display(), std::env::var("PATH").unwrap_or_default()))
}
