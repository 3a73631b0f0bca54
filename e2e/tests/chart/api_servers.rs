//! Validates the chart's objects and the examples with the oldest supported Kubernetes, and with a recent one.

use std::fs;

use anyhow::{Context, Result};
use groupcache_e2e::settings;
use groupcache_local_kubernetes::api_server::{ApiServer, Release};
use groupcache_local_kubernetes::install;
use groupcache_tools::progress::Progress;
use groupcache_tools::run;
use serde_json::json;

use crate::values::{NAMESPACES, RENDERED};
use crate::{examples, helm};

#[test]
fn the_oldest_kubernetes_accepts_the_valid_objects_and_no_others() -> Result<()> {
    check(Release::Oldest)
}

#[test]
fn a_recent_kubernetes_accepts_the_valid_objects_and_no_others() -> Result<()> {
    check(helm::newest())
}

fn check(release: Release) -> Result<()> {
    let progress = &Progress::default();
    let server = &ApiServer::start(release, progress)?;
    create_namespaces(server)?;
    for (title, values) in RENDERED {
        let objects = helm::template_of(release, &install::chart(), values)?;
        dry_run(server, &objects).with_context(|| format!("{title}: {}", values.join(",")))?;
    }
    examples::run(server, NAMESPACES[0], &settings::program("groupcache-node")?, progress)
}

/// Validates the objects with a server-side dry run.
fn dry_run(server: &ApiServer, objects: &str) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(file.path(), objects)?;
    let mut kubectl = server.kubectl();
    kubectl.args(["apply", "--server-side", "--dry-run=server", "--validate=strict", "--filename"]);
    run::output(kubectl.arg(file.path())).map(drop)
}

/// Creates the namespaces, which must exist even for a dry run.
fn create_namespaces(server: &ApiServer) -> Result<()> {
    for name in NAMESPACES {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), namespace.to_string())?;
        run::output(server.kubectl().args(["apply", "--filename"]).arg(file.path()))?;
    }
    Ok(())
}
