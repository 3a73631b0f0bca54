//! A namespace for one scenario. It is deleted afterwards; if the scenario fails, its state is logged first.

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::diagnostics;
use crate::kubectl::Kubectl;
use crate::scenario::Scenario;
use crate::wait;

/// How long the pods of a deleted namespace may take to terminate.
const DELETION_LIMIT: Duration = Duration::from_secs(120);

/// The namespace of a scenario. It is deleted when this is dropped. If the scenario fails, its objects are written to
/// the logs first.
#[derive(Debug)]
pub struct Namespace {
    /// kubectl in this namespace.
    pub kubectl: Kubectl,
    scenario: &'static str,
}

impl Namespace {
    /// Creates the namespace of a scenario. First removes the one of an earlier run that was killed.
    ///
    /// # Errors
    /// When the API server rejects the request.
    pub fn create(scenario: &'static str) -> Result<Self> {
        let name = format!("e2e-{}", scenario.replace('_', "-"));
        let kubectl = Kubectl::in_namespace(&name)?;
        kubectl.run(&[
            "delete",
            "namespace",
            &name,
            "--ignore-not-found",
            "--wait=true",
            "--timeout=120s",
        ])?;
        // Enforces the strictest profile of Kubernetes, which all of our pods must satisfy.
        kubectl.apply(&format!(
            "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {name}\n  labels:\n    pod-security.kubernetes.io/enforce: restricted\n"
        ))?;
        Ok(Self { kubectl, scenario })
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.kubectl.namespace()
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        if thread::panicking() {
            match diagnostics::write(&self.kubectl, self.scenario) {
                Ok(folder) => eprintln!(
                    "scenario {}: its state at the failure is in {}",
                    self.scenario,
                    folder.display()
                ),
                Err(error) => {
                    eprintln!("scenario {}: its state could not be written: {error:#}", self.scenario);
                }
            }
        }
        let name = self.name().to_owned();
        if let Err(error) =
            self.kubectl.run(&["delete", "namespace", &name, "--wait=false", "--ignore-not-found"])
        {
            eprintln!("warning: namespace {name} was not deleted: {error:#}");
        }
    }
}

/// Waits until the pods of earlier scenarios are gone. Until then they take CPU time, and a node that gets none for
/// long counts as unreachable. Their empty namespaces can stay for much longer.
///
/// # Errors
/// When they are not deleted in time.
pub fn wait_until_alone(kubectl: &Kubectl) -> Result<()> {
    wait::until("the end of earlier scenarios", DELETION_LIMIT, || {
        let format = "jsonpath={.items[*].metadata.namespace}";
        let namespaces = kubectl.run(&["get", "pods", "--all-namespaces", "--output", format])?;
        let is_other = |name: &&str| name.starts_with("e2e-") && *name != kubectl.namespace();
        let others: Vec<&str> = namespaces.split_whitespace().filter(is_other).collect();
        ensure!(others.is_empty(), "pods are left in {others:?}");
        Ok(())
    })
}

/// Runs one scenario in a namespace of its own, and prints the summary that it returns.
///
/// # Panics
/// When the scenario fails. The state of the namespace is written to the logs first.
pub fn scenario(name: &'static str, run: impl FnOnce(&Kubectl) -> Result<String>) {
    let scenario = Scenario::begin(name);
    let outcome = Namespace::create(name).map(|namespace| match run(&namespace.kubectl) {
        Ok(summary) => scenario.end(&summary),
        // The panic must happen here, while the namespace still exists and can be logged.
        Err(error) => panic!("scenario {name} failed: {error:#}"),
    });
    if let Err(error) = outcome {
        panic!("scenario {name} could not start: {error:#}");
    }
}
