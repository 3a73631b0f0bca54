//! Installs the operator with Helm and the project's chart, as users do.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, run};

use crate::images::archive::ImageRef;

/// The name of the Helm release, of the chart and of the operator's Deployment.
pub const RELEASE: &str = "groupcache-operator";
/// The operator's namespace.
pub const NAMESPACE: &str = "groupcache-system";
/// The operator starts within seconds, unless its image is slow to pull or the machine is busy.
const TIMEOUT: &str = "180s";

/// The CustomResourceDefinition of CacheClusters.
const DEFINITION: &str = "cacheclusters.groupcache.dev";

/// Whether the CacheCluster CRD is installed. Without it, kubectl commands for CacheClusters fail.
///
/// # Errors
/// When the API server does not respond.
pub fn is_defined(mut kubectl: Command) -> Result<bool> {
    kubectl.args(["get", "crd", DEFINITION, "--ignore-not-found", "--output", "name"]);
    Ok(!run::output(&mut kubectl)?.trim().is_empty())
}

/// The chart's directory.
pub fn chart() -> PathBuf {
    host::workspace().join("charts").join(RELEASE)
}

/// Installs or upgrades the operator, and waits until it is ready.
///
/// # Errors
/// When Helm fails; the error contains its message.
pub fn operator(helm: Command, operator: &ImageRef, node: &ImageRef, progress: &Progress) -> Result<()> {
    progress.step("installing the operator with Helm", || operator_from(&chart(), helm, operator, node, &[]))
}

/// Installs or upgrades the operator from a chart, with additional values.
///
/// # Errors
/// As [`operator`].
pub fn operator_from(
    chart: &Path,
    helm: Command,
    operator: &ImageRef,
    node: &ImageRef,
    values: &[(&str, &str)],
) -> Result<()> {
    run::output(&mut upgrade_command(chart, helm, operator, node, values)).map(drop)
}

/// The command that [`operator_from`] runs.
#[must_use]
pub fn upgrade_command(
    chart: &Path,
    mut helm: Command,
    operator: &ImageRef,
    node: &ImageRef,
    values: &[(&str, &str)],
) -> Command {
    helm.args(["upgrade", "--install", RELEASE]).arg(chart);
    helm.args(["--namespace", NAMESPACE, "--create-namespace", "--wait", "--timeout", TIMEOUT]);
    let images = [
        ("image.repository", operator.repository.as_str()),
        ("image.tag", &operator.tag),
        ("nodeImage.repository", &node.repository),
        ("nodeImage.tag", &node.tag),
    ];
    for (value, text) in images.iter().chain(values) {
        helm.arg("--set-string").arg(format!("{value}={text}"));
    }
    helm
}

/// Installs the chart without the operator's pods: only the CRD, the service account and its roles.
///
/// # Errors
/// When Helm fails; the error contains its message.
pub fn without_operator(helm: Command, progress: &Progress) -> Result<()> {
    progress.step("installing the chart without the operator", || {
        let mut helm = helm;
        helm.args(["upgrade", "--install", RELEASE]).arg(chart()).args(["--set", "replicas=0"]);
        helm.args(["--namespace", NAMESPACE, "--create-namespace", "--wait", "--timeout", TIMEOUT]);
        run::output(&mut helm).map(drop)
    })
}

/// Removes the operator and its CustomResourceDefinition, which `helm uninstall` keeps.
///
/// # Errors
/// When a CacheCluster still exists, which needs both, or when Helm or kubectl fails.
pub fn uninstall(mut helm: Command, kubectl: impl Fn() -> Command) -> Result<()> {
    if is_defined(kubectl())? {
        let mut others = kubectl();
        let format = "jsonpath={range .items[*]}{.metadata.namespace}/{.metadata.name} {end}";
        others.args(["get", "cacheclusters", "--all-namespaces", "--output", format]);
        let others = run::output(&mut others)?;
        if !others.trim().is_empty() {
            bail!("the operator was not removed, because other CacheClusters need it: {}", others.trim());
        }
    }
    helm.args([
        "uninstall",
        RELEASE,
        "--namespace",
        NAMESPACE,
        "--ignore-not-found",
        "--wait",
        "--timeout",
        TIMEOUT,
    ]);
    run::output(&mut helm)?;
    run::output(kubectl().args(["delete", "crd", DEFINITION, "--ignore-not-found"]))
        .context("removing the CustomResourceDefinition")?;
    run::output(kubectl().args(["delete", "namespace", NAMESPACE, "--ignore-not-found"])).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake kubectl. `cases` are the branches of a shell's `case` over its arguments.
    fn kubectl(cases: &str) -> Command {
        let mut kubectl = Command::new("sh");
        kubectl.args(["-c", &format!("case \"$*\" in {cases} esac"), "kubectl"]);
        kubectl
    }

    #[test]
    fn the_operator_stays_while_others_have_a_cache_cluster() {
        let others = || kubectl("*'get crd'*) echo crd;; *'get cacheclusters'*) echo team/orders;;");

        // `false` in place of Helm would cause another error if it were called.
        let error = uninstall(Command::new("false"), others).unwrap_err().to_string();

        assert!(error.contains("team/orders"), "{error}");
    }

    #[test]
    fn uninstalling_works_without_the_definition() {
        uninstall(Command::new("true"), || kubectl("*'get cacheclusters'*) exit 1;;")).unwrap();
    }
}
