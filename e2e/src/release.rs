//! Installs the current or the previous release of the operator with Helm, and charts like those of users.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::kubectl::Kubectl;
use crate::program::{self, ProgramOutput};
use crate::settings;

/// The name of the CRD. Helm does not delete it.
const DEFINITION: &str = "cacheclusters.groupcache.dev";

/// A chart and its images.
#[derive(Clone, Debug)]
pub struct Release {
    chart: PathBuf,
    operator: String,
    node: String,
}

impl Release {
    /// The release under test.
    ///
    /// # Errors
    /// When the scenario has no settings for it.
    pub fn current() -> Result<Self> {
        Self::from_settings("")
    }

    /// The previous release, from which upgrades start.
    ///
    /// # Errors
    /// When the scenario has no settings for it.
    pub fn previous() -> Result<Self> {
        Self::from_settings("PREVIOUS_RELEASE_")
    }

    fn from_settings(prefix: &str) -> Result<Self> {
        let image = |name: &str| settings::text(&format!("{prefix}{name}_IMAGE"));
        let chart = settings::path(&format!("{prefix}CHART"))?;
        Ok(Self { chart, operator: image("OPERATOR")?, node: image("NODE")? })
    }

    /// The same release with another default image of the nodes.
    #[must_use]
    pub fn with_node_image(self, image: &str) -> Self {
        Self { node: image.to_owned(), ..self }
    }

    /// Installs the release, or upgrades to it, and waits until the operator is ready.
    ///
    /// # Errors
    /// When Helm fails.
    pub fn install(&self) -> Result<()> {
        self.install_with(&[])
    }

    /// Like [`Release::install`], with further flags of Helm.
    ///
    /// # Errors
    /// When Helm fails.
    pub fn install_with(&self, flags: &[&str]) -> Result<()> {
        let mut command = self.helm("upgrade")?;
        command.args(["--install", "--create-namespace", "--wait", "--timeout=180s"]).args(flags);
        program::output(&mut command, None).map(drop)
    }

    /// Applies the chart's objects with kubectl, like the `install.yaml` of a package, and waits for the operator.
    ///
    /// # Errors
    /// When Helm or kubectl fails.
    pub fn apply(&self) -> Result<()> {
        let objects =
            program::output(self.helm("template")?.args(["--no-hooks", "--kube-version=1.30.0"]), None)?;
        let kubectl = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        kubectl.apply(&objects)?;
        let deployment = settings::text("OPERATOR_DEPLOYMENT")?;
        kubectl.run(&["rollout", "status", "deployment", &deployment, "--timeout=180s"]).map(drop)
    }

    /// A command of Helm for this chart and its images.
    fn helm(&self, verb: &str) -> Result<Command> {
        let mut command = helm(verb, &settings::text("OPERATOR_NAMESPACE")?)?;
        command.arg(settings::text("OPERATOR_DEPLOYMENT")?).arg(&self.chart);
        for (value, image) in [("image", &self.operator), ("nodeImage", &self.node)] {
            let (repository, tag) = image.rsplit_once(':').context("an image has a tag")?;
            command.arg("--set-string").arg(format!("{value}.repository={repository},{value}.tag={tag}"));
        }
        Ok(command)
    }

    /// Runs `helm test` on the installed release.
    ///
    /// # Errors
    /// When the test fails.
    pub fn test() -> Result<()> {
        let mut command = helm("test", &settings::text("OPERATOR_NAMESPACE")?)?;
        program::output(command.arg(settings::text("OPERATOR_DEPLOYMENT")?).arg("--logs"), None).map(drop)
    }

    /// Returns to the release that was installed before.
    ///
    /// # Errors
    /// When Helm fails.
    pub fn roll_back() -> Result<()> {
        let mut command = helm("rollback", &settings::text("OPERATOR_NAMESPACE")?)?;
        command.arg(settings::text("OPERATOR_DEPLOYMENT")?).args(["--wait", "--timeout=180s"]);
        program::output(&mut command, None).map(drop)
    }

    /// Removes the installed release and the CRD. Kubernetes deletes all CacheClusters with the CRD.
    ///
    /// # Errors
    /// When Helm or kubectl fails.
    pub fn uninstall(kubectl: &Kubectl) -> Result<()> {
        let mut command = helm("uninstall", &settings::text("OPERATOR_NAMESPACE")?)?;
        command.arg(settings::text("OPERATOR_DEPLOYMENT")?).args(["--wait", "--timeout=180s"]);
        program::output(&mut command, None)?;
        kubectl.run(&["delete", "crd", DEFINITION, "--timeout=60s"]).map(drop)
    }
}

/// Installs a chart with these objects, or upgrades it, and waits for as long as `timeout` until they are ready.
///
/// # Errors
/// When Helm cannot be started.
pub fn install_objects(kubectl: &Kubectl, yaml: &str, timeout: &str) -> Result<ProgramOutput> {
    let chart = tempfile::tempdir()?;
    fs::write(chart.path().join("Chart.yaml"), "{apiVersion: v2, name: objects, version: 1.0.0}")?;
    fs::create_dir(chart.path().join("templates"))?;
    fs::write(chart.path().join("templates/objects.yaml"), yaml)?;
    let mut command = helm("upgrade", kubectl.namespace())?;
    command.args(["objects", "--install", "--wait", "--timeout", timeout]).arg(chart.path());
    program::run(&mut command, None)
}

fn helm(verb: &str, namespace: &str) -> Result<Command> {
    let mut command = Command::new(settings::path("HELM")?);
    command.env("KUBECONFIG", settings::path("KUBECONFIG")?).arg(verb);
    command.args(["--namespace", namespace]);
    Ok(command)
}
