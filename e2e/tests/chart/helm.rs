//! Renders the chart.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use groupcache_e2e::settings;
use groupcache_local_kubernetes::api_server::Release;
use groupcache_local_kubernetes::install;
use groupcache_tools::distribution::Distribution;
use groupcache_tools::progress::Progress;
use groupcache_tools::{programs, run};

use crate::values::NAMESPACES;

/// The Kubernetes of the test cluster. Only the long tests can afford to build the newest supported release.
pub(crate) fn newest() -> Release {
    Release::Newest(if settings::is_set("LONG") { Distribution::Source } else { Distribution::quickest() })
}

/// A Helm command without a cluster.
pub(crate) fn command() -> Result<Command> {
    let mut helm =
        Command::new(programs::ensure_clients(Distribution::quickest(), &Progress::default())?.helm);
    helm.env("KUBECONFIG", "/dev/null");
    Ok(helm)
}

pub(crate) fn template(values: &[&str]) -> Result<String> {
    template_of(newest(), &install::chart(), values)
}

pub(crate) fn template_of(release: Release, chart: &Path, values: &[&str]) -> Result<String> {
    let mut helm = command()?;
    // The pod of `helm test` needs an existing service account. A test on Kubernetes runs it.
    helm.args(["template", install::RELEASE, "--skip-tests", "--kube-version", release.version()]);
    helm.arg(chart).args(["--namespace", NAMESPACES[0]]);
    for value in values {
        helm.args(["--set", value]);
    }
    run::output(&mut helm)
}
