//! Rolls out an operator with an unknown flag, as after a mistake in the chart's `extraArgs`.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::operator::SELECTOR;
use crate::settings;
use crate::undo::Undo;
use crate::wait;

const FLAG: &str = "--no-such-flag";
/// The exit code of binaries that reject their flags.
const USAGE_ERROR: u64 = 2;
const LIMIT: Duration = Duration::from_secs(60);

/// Adds the flag to the operator's Deployment until the result is dropped. Waits until a new pod has exited because of
/// the flag, while all old pods run.
///
/// # Errors
/// When no new pod ends, or an old pod was removed.
pub fn begin() -> Result<Undo<'static>> {
    let kubectl = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
    let name = settings::text("OPERATOR_DEPLOYMENT")?;
    let last = "/spec/template/spec/containers/0/args/-";
    let patch = json!([{"op": "add", "path": last, "value": FLAG}]).to_string();
    kubectl.run(&["patch", "deployment", &name, "--type=json", "--patch", &patch])?;
    let operator = kubectl.clone();
    let deployment = format!("deployment/{name}");
    let undo = Undo::later("the operator still has a wrong flag", move || {
        operator.run(&["rollout", "undo", &deployment])?;
        operator.run(&["rollout", "status", &deployment, "--timeout=120s"])?;
        release_fields(&operator, &deployment)
    });
    wait::until("a new operator to reject the flag while all old ones run", LIMIT, || {
        let now = kubectl.get("deployment", &name)?;
        let available = now["status"]["availableReplicas"] == now["spec"]["replicas"];
        let ended = kubectl.list("pods", SELECTOR)?.iter().any(ended_because_of_flag);
        ensure!(available && ended, "one has ended: {ended}; {}", now["status"]);
        Ok(())
    })?;
    Ok(undo)
}

/// Ends kubectl's ownership of the flags. Helm would otherwise refuse to change them in a later scenario.
fn release_fields(kubectl: &Kubectl, deployment: &str) -> Result<()> {
    let text = kubectl.run(&["get", deployment, "--output=jsonpath={.metadata.managedFields}"])?;
    let mut owners: Vec<Value> = serde_json::from_str(&text)?;
    owners.retain(|owner| !owner["manager"].as_str().is_some_and(|name| name.starts_with("kubectl")));
    let patch = json!({"metadata": {"managedFields": owners}}).to_string();
    kubectl.run(&["patch", deployment, "--type=merge", "--patch", &patch]).map(drop)
}

fn ended_because_of_flag(pod: &Value) -> bool {
    let status = &pod["status"]["containerStatuses"][0];
    ["state", "lastState"].iter().any(|state| status[state]["terminated"]["exitCode"] == USAGE_ERROR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_that_was_started_again_has_ended_too() {
        let of = |status: Value| ended_because_of_flag(&json!({"status": {"containerStatuses": [status]}}));

        assert!(of(json!({"state": {"terminated": {"exitCode": 2}}})));
        assert!(of(json!({"state": {"waiting": {}}, "lastState": {"terminated": {"exitCode": 2}}})));
        assert!(!of(json!({"state": {"running": {}}, "lastState": {"terminated": {"exitCode": 1}}})));
        assert!(!ended_because_of_flag(&json!({"status": {}})));
    }
}
