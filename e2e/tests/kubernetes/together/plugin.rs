//! `kubectl groupcache` stores values in an Owned group without a loader, and finds them after all pods were replaced.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, NAME};
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::{program, settings, wait};

const KEYS: usize = 30;
const LIMIT: Duration = Duration::from_secs(60);

/// The cluster, with a token that the plugin has to find. `env`: the variables of its nodes.
fn objects(env: &str) -> String {
    format!(
        "apiVersion: v1
kind: Secret
metadata: {{name: tokens}}
stringData: {{shop: a-token-of-this-scenario}}
---
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata: {{name: {NAME}}}
spec:
  replicas: 3
  drainSeconds: 3
  invalidation: {{stalenessBoundSeconds: 2}}
  resources: {{limits: {{memory: 128Mi}}, requests: {{cpu: 50m, memory: 64Mi}}}}
  access: {{secretName: tokens, tokens: [{{name: shop, verbs: [Get, Set]}}]}}
  groups: [{{name: sessions, maxBytes: 16Mi, loader: None, copies: 1, eviction: Allowed}}]
  podOverrides: {{containers: [{{name: cache, env: [{env}]}}]}}
"
    )
}

/// Runs `kubectl groupcache`, which finds the plugin in the PATH.
fn plugin(kubectl: &Kubectl, arguments: &[&str]) -> Result<String> {
    let folder = settings::path("KUBECTL_GROUPCACHE")?.parent().context("a program has a folder")?.to_owned();
    let mut command = Command::new(settings::path("KUBECTL")?);
    command.env("PATH", folder).env("KUBECONFIG", settings::path("KUBECONFIG")?);
    program::output(command.args(["groupcache", "-n", kubectl.namespace()]).args(arguments), None)
}

/// Catches: port-forwards or Secrets that only a fake API server accepts; a rollout that ends a pod before its entries
/// have moved; nodes that do not start without their collector.
#[test]
fn the_plugin_finds_the_nodes_and_their_values_survive_a_rollout() {
    scenario("plugin", |kubectl| -> Result<String> {
        kubectl.apply(&objects("{name: TZ, value: UTC}"))?;
        let cluster = CacheCluster::existing(kubectl);
        cluster.wait_converged(3)?;
        wait::until("all checks to pass", LIMIT, || plugin(kubectl, &["check"]))?;
        let keys: Vec<String> = (0..KEYS).map(|number| format!("user-{number}")).collect();
        for key in &keys {
            plugin(kubectl, &["set", "sessions", key, &format!("value of {key}")])?;
        }

        // As in docs/operations/traces.md. No collector listens there.
        let before = cluster.pods()?;
        kubectl.apply(&objects("{name: OTEL_EXPORTER_OTLP_ENDPOINT, value: 'http://127.0.0.1:4318'}"))?;
        cluster.wait_all_replaced(&before)?;
        cluster.wait_complete(3)?;

        for key in &keys {
            let value = plugin(kubectl, &["get", "sessions", key])?;
            ensure!(value.trim() == format!("value of {key}"), "{key} is {value:?}");
        }
        let status = plugin(kubectl, &["status"])?;
        let hot = plugin(kubectl, &["hot", "sessions"])?;
        ensure!(
            before.iter().all(|pod| status.contains(&pod.name)) && hot.contains("user-"),
            "{status}{hot}"
        );
        let log = kubectl.run(&["logs", &before[0].name])?;
        ensure!(log.contains("sending traces"), "{log}");
        Ok(format!(
            "{KEYS} values with one replica each were set and found by the plugin, before and after a rollout"
        ))
    });
}
