//! Runs `groupcachectl` in a new pod, as in `docs/operations/inspect.md`.

use std::time::Duration;

use anyhow::Result;
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::program::{self, ProgramOutput};
use crate::{client_secret, settings, wait};

const LIMIT: Duration = Duration::from_secs(60);

/// Runs it with these arguments, separated by spaces, and with the client Secret if the namespace has one.
///
/// # Errors
/// When kubectl cannot be started.
pub fn run(kubectl: &Kubectl, arguments: &str) -> Result<ProgramOutput> {
    // That pod has no security context.
    kubectl.run(&["label", "namespace", kubectl.namespace(), "pod-security.kubernetes.io/enforce-"])?;
    wait::until("the namespace's service account", LIMIT, || kubectl.get("serviceaccount", "default"))?;
    let image = format!("--image={}", settings::text("CTL_IMAGE")?);
    let pod = json!({"spec": {"containers": [{"name": "ctl", "envFrom": client_secret::env_from()}]}});
    let mut run = kubectl.command(&["run", "ctl", "--quiet", "--rm", "--attach", "--restart=Never", &image]);
    run.args(["--override-type=strategic", &format!("--overrides={pod}"), "--"]);
    program::run(run.args(arguments.split(' ')), None)
}
