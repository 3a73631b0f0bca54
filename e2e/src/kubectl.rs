//! Runs kubectl against the cluster of the scenarios.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use groupcache_local_kubernetes::forward::PortForward;
use serde_json::Value;

use crate::program::{self, ProgramOutput};
use crate::settings;
use crate::wait;

/// kubectl in one namespace.
#[derive(Clone, Debug)]
pub struct Kubectl {
    program: String,
    kubeconfig: String,
    namespace: String,
}

impl Kubectl {
    /// kubectl as configured by `cargo xtask test`, in a namespace.
    ///
    /// # Errors
    /// When `cargo xtask test` did not start the scenarios.
    pub fn in_namespace(namespace: &str) -> Result<Self> {
        let program = settings::text("KUBECTL")?;
        let kubeconfig = settings::text("KUBECONFIG")?;
        Ok(Self { program, kubeconfig, namespace: namespace.to_owned() })
    }

    /// The namespace.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// A command with these arguments.
    #[must_use]
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(["--kubeconfig", &self.kubeconfig, "--namespace", &self.namespace]).args(arguments);
        command
    }

    /// Runs kubectl, which must succeed; returns its output.
    ///
    /// # Errors
    /// When it fails.
    pub fn run(&self, arguments: &[&str]) -> Result<String> {
        program::output(&mut self.command(arguments), None)
    }

    /// Runs kubectl, whether it succeeds or not.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn try_run(&self, arguments: &[&str]) -> Result<ProgramOutput> {
        program::run(&mut self.command(arguments), None)
    }

    /// Applies objects written in YAML.
    ///
    /// # Errors
    /// When the API server rejects one.
    pub fn apply(&self, yaml: &str) -> Result<()> {
        program::output(&mut self.command(&["apply", "--filename", "-"]), Some(yaml)).map(drop)
    }

    /// Applies an object that must be rejected; returns kubectl's error.
    ///
    /// # Errors
    /// When it is accepted.
    pub fn apply_rejected(&self, yaml: &str) -> Result<String> {
        let output = program::run(&mut self.command(&["apply", "--filename", "-"]), Some(yaml))?;
        if output.success {
            bail!("the API server accepted an object that it should reject:\n{yaml}");
        }
        Ok(output.stderr)
    }

    /// One object.
    ///
    /// # Errors
    /// When it does not exist.
    pub fn get(&self, kind: &str, name: &str) -> Result<Value> {
        parse(&self.run(&["get", kind, name, "--output", "json"])?)
    }

    /// The objects of a kind with some labels.
    ///
    /// # Errors
    /// When the API server does not respond.
    pub fn list(&self, kind: &str, selector: &str) -> Result<Vec<Value>> {
        let list = parse(&self.run(&["get", kind, "--selector", selector, "--output", "json"])?)?;
        Ok(list["items"].as_array().cloned().unwrap_or_default())
    }

    /// The response of the API server to a GET of this path. The API server also proxies to pods and Services.
    ///
    /// # Errors
    /// When the response is an error.
    pub fn raw(&self, path: &str) -> Result<String> {
        self.run(&["get", "--raw", path])
    }

    /// Makes the data port of a pod available on this machine.
    ///
    /// # Errors
    /// When the pod is not running.
    pub fn forward(&self, pod: &str) -> Result<PortForward> {
        PortForward::open(self.command(&[]), &format!("pod/{pod}"), 8080)
    }

    /// Waits until an object satisfies `reached`. The error contains `describe` of the last state.
    ///
    /// # Errors
    /// After `limit`.
    pub fn wait(
        &self,
        (kind, name): (&str, &str),
        what: &str,
        limit: Duration,
        reached: impl Fn(&Value) -> bool,
        describe: impl Fn(&Value) -> String,
    ) -> Result<Value> {
        wait::until(&format!("{kind} {name}: {what}"), limit, || {
            let object = self.get(kind, name)?;
            ensure!(reached(&object), "{}", describe(&object));
            Ok(object)
        })
    }
}

fn parse(text: &str) -> Result<Value> {
    serde_json::from_str(text).context("kubectl did not print valid JSON")
}
