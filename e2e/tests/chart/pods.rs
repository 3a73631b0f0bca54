//! Checks the operator's pods in the chart: their placement, their user, and the namespaces they watch.

use anyhow::{Result, bail};

use crate::helm::template;

/// Chart values, with strings that the rendered objects must and must not contain.
const EXPECTED: [(&[&str], &[&str], &[&str]); 6] = [
    (
        &[],
        &["kubernetes.io/os: linux", "runAsUser: 65532", "runAsGroup: 65532"],
        &["--pod-user=", "--namespace=", "--cluster-defaults=", "--cluster-label="],
    ),
    (
        &["clusterDefaults.nodeSelector.pool=memory"],
        &["--cluster-defaults=", r#"{\"pool\":\"memory\"}"#],
        &["pool: memory"],
    ),
    (&["clusterDefaults.networkPolicy.meshTunnels=Allowed"], &[r#"\"meshTunnels\":\"Allowed\""#], &[]),
    (&["nodeSelector.disk=fast"], &["kubernetes.io/os: linux", "disk: fast"], &[]),
    (
        &["podUser=Assigned"],
        &["runAsNonRoot: true", "--pod-user=Assigned"],
        &["runAsUser", "runAsGroup", "fsGroup"],
    ),
    (
        &["watch.namespaces={shop,team}"],
        &["--namespace=shop,team", "namespace: shop", "namespace: team"],
        &[],
    ),
];

/// Compares the rendered text, because an API server would also accept the wrong values.
#[test]
fn the_operators_pods_run_on_the_right_nodes_as_the_right_user() -> Result<()> {
    for (values, present, absent) in EXPECTED {
        let objects = template(values)?;
        if let Some(part) = present.iter().find(|part| !objects.contains(**part)) {
            bail!("with {values:?}, {part} is missing");
        }
        if let Some(part) = absent.iter().find(|part| objects.contains(**part)) {
            bail!("with {values:?}, {part} must be absent");
        }
    }
    Ok(())
}
