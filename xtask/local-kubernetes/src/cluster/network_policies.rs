//! Enforces NetworkPolicies in a running cluster, with one controller on each node.

use std::path::Path;

use anyhow::Result;
use groupcache_tools::progress::Progress;
use groupcache_tools::{network_policies, run};

use crate::cluster::daemon::Component;
use crate::cluster::plan::{NodePlan, Plan};
use crate::cluster::{boot, network};

/// The beginning of the controllers' names.
pub(crate) const PREFIX: &str = "kube-router-";

/// Starts the controllers that are not running, and waits for their rules.
///
/// # Errors
/// When the controller cannot be built or does not start.
pub(crate) fn enforce(plan: &Plan, kubeconfig: &Path, progress: &Progress) -> Result<()> {
    let program = network_policies::ensure_built(progress)?;
    progress.step("starting the controllers of NetworkPolicies", || {
        for node in plan.all_nodes() {
            let component =
                Component::new(format!("{PREFIX}{}", node.name), &node.namespace, program.clone())
                    .argument(format!("--kubeconfig={}", kubeconfig.display()))
                    .argument(format!("--host={}", node.name))
                    .argument(format!("--services={}", plan.services()));
            boot::add(plan, component, || has_rules(&node))?;
        }
        Ok(())
    })
}

fn has_rules(node: &NodePlan) -> Result<()> {
    run::output(network::enter(&node.namespace, "iptables").args(["--list-rules", "KUBE-ROUTER-FORWARD"]))
        .map(drop)
}
