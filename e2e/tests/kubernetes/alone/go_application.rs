//! A Go application with its own getter and near caches runs in a pod while the nodes restart one by one.
//!
//! No call fails, and no read is stale.
//!
//! It is `client/go/internal/traffic`, built outside the checkout with the client from a Git repository.
//!
//! Guarantee: P13.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, NAME};
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::settings;
use groupcache_e2e::wait;
use serde_json::Value;

const NODES: u32 = 3;
const POD: &str = "application";
const LIMIT: Duration = Duration::from_secs(120);

/// Catches: a client that does not follow the headless Service; a load that is lost with its node; a near cache that
/// misses an invalidation during a restart, or is not used again afterwards.
#[test]
fn no_call_of_a_go_application_fails_during_a_rolling_restart() {
    scenario("go_application", |kubectl| -> Result<String> {
        kubectl.apply(&cluster_manifest())?;
        let cluster = CacheCluster::existing(kubectl);
        cluster.wait_converged(NODES)?;
        let before = cluster.pods()?;
        kubectl.apply(&pod_manifest(&settings::text("GO_APPLICATION_IMAGE")?))?;
        wait_for_traffic(kubectl)?;

        kubectl.run(&["annotate", "cc", NAME, "groupcache.dev/restartedAt=now"])?;
        cluster.wait_all_replaced(&before)?;
        cluster.wait_complete(NODES)?;

        let totals = wait_for_traffic(kubectl)?;
        ensure!(totals["failures"] == 0, "calls failed or were stale: {totals}");
        Ok(format!("{NODES} nodes restarted: {totals}"))
    });
}

/// Waits until every kind of call has been made another 100 times, and returns the totals.
fn wait_for_traffic(kubectl: &Kubectl) -> Result<Value> {
    let before = wait::until("the application's output", LIMIT, || totals(kubectl))?;
    wait::until("near hits, loads and writes", LIMIT, || {
        let now = totals(kubectl)?;
        for counter in ["near_hits", "loads", "writes"] {
            let count = |totals: &Value| totals[counter].as_u64().unwrap_or_default();
            ensure!(count(&now) >= count(&before) + 100, "{now}");
        }
        Ok(now)
    })
}

fn totals(kubectl: &Kubectl) -> Result<Value> {
    let line = kubectl.run(&["logs", "--tail=1", POD])?;
    serde_json::from_str(&line).with_context(|| format!("the application printed {line:?}"))
}

fn cluster_manifest() -> String {
    format!(
        r"apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata: {{name: {NAME}}}
spec:
  replicas: {NODES}
  drainSeconds: 10
  resources: {{limits: {{memory: 128Mi}}, requests: {{cpu: 50m, memory: 64Mi}}}}
  groups:
    - {{name: rows, maxBytes: 16Mi, loader: Caller, nearCache: Leased}}
"
    )
}

fn pod_manifest(image: &str) -> String {
    format!(
        r"apiVersion: v1
kind: Pod
metadata: {{name: {POD}}}
spec:
  restartPolicy: Never
  securityContext: {{runAsNonRoot: true, runAsUser: 65532, seccompProfile: {{type: RuntimeDefault}}}}
  containers:
    - name: application
      image: {image}
      imagePullPolicy: IfNotPresent
      args: ['-cache=$(GROUPCACHE_ADDRESS)']
      envFrom: [{{secretRef: {{name: {NAME}-client}}}}]
      securityContext: {{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {{drop: [ALL]}}}}
"
    )
}
