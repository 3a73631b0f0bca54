//! The operator of the scenarios, and ways to stop, kill and move it.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cachecluster::condition_holds;
use crate::child_process::ChildProcess;
use crate::kubectl::Kubectl;
use crate::settings;
use crate::wait;

/// The labels of the operator's pods.
pub(crate) const SELECTOR: &str = "app.kubernetes.io/name=groupcache-operator";
const LIMIT: Duration = Duration::from_secs(120);

/// A stopped operator. It is restarted when this is dropped, even if the scenario fails, because other scenarios need
/// it.
#[derive(Debug)]
pub struct Operator {
    kubectl: Kubectl,
    deployment: String,
    /// The number of replicas before.
    replicas: u64,
}

impl Operator {
    /// Stops all operators.
    ///
    /// # Errors
    /// When its pods do not end.
    pub fn stop_all() -> Result<Self> {
        let kubectl = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        let name = settings::text("OPERATOR_DEPLOYMENT")?;
        let replicas = kubectl.get("deployment", &name)?["spec"]["replicas"].as_u64().unwrap_or(1);
        let operator = Self { deployment: format!("deployment/{name}"), kubectl, replicas };
        operator.scale(0)?;
        wait::until("the end of the operator's pods", LIMIT, || {
            let pods = operator.kubectl.list("pods", SELECTOR)?;
            ensure!(pods.is_empty(), "{} pods", pods.len());
            Ok(())
        })?;
        Ok(operator)
    }

    /// The number of replicas before the stop.
    #[must_use]
    pub fn replicas(&self) -> u64 {
        self.replicas
    }

    /// Kills the operator's pods without SIGTERM; the Deployment replaces them.
    ///
    /// # Errors
    /// When there is no pod.
    pub fn kill() -> Result<()> {
        let kubectl = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        let output =
            kubectl.run(&["delete", "pod", "--force", "--grace-period=0", "--selector", SELECTOR])?;
        ensure!(output.contains("deleted"), "no operator was running: {output:?}");
        Ok(())
    }

    /// Moves the operator to another host, if it runs on this one.
    ///
    /// # Errors
    /// When it does not start on another host.
    pub fn move_off(host: &str) -> Result<()> {
        let kubectl = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        let pods = || kubectl.list("pods", SELECTOR);
        if pods()?.iter().all(|pod| pod["spec"]["nodeName"] != host) {
            return Ok(());
        }
        kubectl.run(&["cordon", host])?;
        let moved = kubectl.run(&["delete", "pod", "--selector", SELECTOR]).and_then(|_| {
            wait::until(&format!("an operator off {host}"), LIMIT, || {
                let pods = pods()?;
                let there = pods.iter().any(|pod| pod["spec"]["nodeName"] == host);
                let ready = pods.iter().any(|pod| condition_holds(pod, "Ready"));
                ensure!(ready && !there, "{pods:?}");
                Ok(())
            })
        });
        kubectl.run(&["uncordon", host])?;
        moved
    }

    /// The pod that holds the Lease, once all replicas are ready.
    ///
    /// # Errors
    /// When no pod leads, or a replica is missing.
    pub fn leader() -> Result<String> {
        let kubectl = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        let name = settings::text("OPERATOR_DEPLOYMENT")?;
        let all_ready = |deployment: &Value| {
            let replicas = &deployment["spec"]["replicas"];
            let status = &deployment["status"];
            status["readyReplicas"] == *replicas && status["replicas"] == *replicas
        };
        kubectl.wait(("deployment", &name), "all replicas ready", LIMIT, all_ready, |it| {
            it["status"].to_string()
        })?;
        wait::until("a leader whose pod exists", LIMIT, || {
            let holder = lease_holder(&kubectl)?;
            let exists = kubectl.try_run(&["get", "pod", &holder])?.success;
            ensure!(exists, "{holder:?} leads");
            Ok(holder)
        })
    }

    /// The metrics of the leading pod.
    ///
    /// # Errors
    /// When no pod leads, or the leader does not respond.
    pub fn metrics() -> Result<String> {
        let kubectl = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        let pod = Self::leader()?;
        kubectl.raw(&format!("/api/v1/namespaces/{}/pods/{pod}:9090/proxy/metrics", kubectl.namespace()))
    }

    /// Waits until a different pod is the leader; returns its name.
    ///
    /// # Errors
    /// When the leader does not change.
    pub fn wait_successor(of: &str) -> Result<String> {
        let kubectl = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        wait::until(&format!("a leader other than {of}"), LIMIT, || {
            let holder = lease_holder(&kubectl)?;
            let is_new = !holder.is_empty() && holder != of;
            ensure!(is_new, "{holder:?} leads");
            Ok(holder)
        })
    }

    /// Writes the log of an operator's pod to a file until the pod's process ends. Kubelets do not always keep the log
    /// of an ended process.
    ///
    /// # Errors
    /// When kubectl cannot be started.
    pub fn follow_log(pod: &str) -> Result<ChildProcess> {
        let kubectl = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        ChildProcess::start(
            &format!("{pod}-end"),
            &mut kubectl.command(&["logs", "--follow", "--tail=20", pod]),
        )
    }

    /// Waits until the process of an operator's pod has exited and is ready again.
    ///
    /// # Errors
    /// When it does not end.
    pub fn wait_restarted(pod: &str, restarts: u64) -> Result<()> {
        let kubectl = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        let ended = |it: &Value| restarts_of(it) > restarts && condition_holds(it, "Ready");
        kubectl.wait(("pod", pod), "started again", LIMIT, ended, |it| it["status"].to_string()).map(drop)
    }

    /// How often the process of an operator's pod was restarted.
    ///
    /// # Errors
    /// When the pod does not exist.
    pub fn restarts(pod: &str) -> Result<u64> {
        let kubectl = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        Ok(restarts_of(&kubectl.get("pod", pod)?))
    }

    /// The host and the address of an operator's pod.
    ///
    /// # Errors
    /// When the pod does not exist.
    pub fn location(pod: &str) -> Result<(String, IpAddr)> {
        let kubectl = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        let pod = kubectl.get("pod", pod)?;
        let text = |pointer: &str| pod.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let address = text("/status/podIP").parse().context("the pod has no address")?;
        Ok((text("/spec/nodeName").to_owned(), address))
    }

    fn scale(&self, replicas: u64) -> Result<()> {
        self.kubectl.run(&["scale", &self.deployment, &format!("--replicas={replicas}")]).map(drop)
    }
}

/// The pod that holds the Lease; empty if there is none.
fn lease_holder(kubectl: &Kubectl) -> Result<String> {
    let lease = kubectl.get("lease", &settings::text("OPERATOR_DEPLOYMENT")?)?;
    let identity = lease["spec"]["holderIdentity"].as_str().unwrap_or_default();
    // The holder is the pod's name and a number that identifies its process.
    Ok(identity.rsplit_once('_').map_or("", |(pod, _)| pod).to_owned())
}

fn restarts_of(pod: &Value) -> u64 {
    pod.pointer("/status/containerStatuses/0/restartCount").and_then(Value::as_u64).unwrap_or(0)
}

impl Drop for Operator {
    fn drop(&mut self) {
        if let Err(error) = self.scale(self.replicas) {
            eprintln!("warning: the operator was not restarted ({error:#}); other scenarios need it");
        }
    }
}
