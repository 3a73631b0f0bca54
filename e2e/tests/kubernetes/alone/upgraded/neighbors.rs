//! Two more clusters of the previous release, whose owners have restricted them. No upgrade may open them.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, LABEL, NAME};
use groupcache_e2e::client_secret::{self, TOKEN_KEY};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::load::PodLoad;
use groupcache_e2e::namespace::Namespace;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::watch::Watch;
use groupcache_e2e::{background, http, settings};
use serde_json::{Value, json};

pub(super) const NODES: u32 = 2;
const TOKEN: &str = "the-token-of-the-shop";
const LOAD: [&str; 5] = ["--group=unicode", "--keys=20", "--callers=2", "--rate=20", "--until-signal"];
const PROBE_INTERVAL: Duration = Duration::from_millis(100);
const PROBE_LIMIT: Duration = Duration::from_secs(2);

/// The namespaces of the two clusters.
pub(super) struct Neighbors {
    /// With `spec.access`.
    pub(super) guarded: Namespace,
    /// With `dataFrom`, and with the image of the previous release in its spec.
    pub(super) pinned: Namespace,
}

impl Neighbors {
    pub(super) fn create(sources: &Sources) -> Result<Self> {
        // With a smaller share of a busy CPU than the main cluster has, they would shed calls.
        let spec = ClusterSpec { replicas: NODES, bound_seconds: 2, cpu: "100m", ..sources.spec() };
        let guarded = Namespace::create("upgraded_guarded")?;
        guarded.kubectl.apply(&secret("tokens", "shop").to_string())?;
        // The application's Secret has the name that the operator would choose.
        guarded.kubectl.apply(&secret(client_secret::NAME, TOKEN_KEY).to_string())?;
        let access = "  access: {secretName: tokens, tokens: [{name: shop, verbs: [Get]}]}\n";
        guarded.kubectl.apply(&(spec.yaml() + access))?;

        let pinned = Namespace::create("upgraded_pinned")?;
        let spec = ClusterSpec { image: Some(pinned_image()?), ..spec };
        let policy = "  networkPolicy: {dataFrom: [{podSelector: {matchLabels: {app: load}}}]}\n";
        pinned.kubectl.apply(&(spec.yaml() + policy))?;

        let neighbors = Self { guarded, pinned };
        for cluster in neighbors.clusters() {
            cluster.wait_complete(NODES)?;
        }
        Ok(neighbors)
    }

    pub(super) fn clusters(&self) -> [CacheCluster<'_>; 2] {
        [&self.guarded, &self.pinned].map(|namespace| CacheCluster::existing(&namespace.kubectl))
    }

    /// Runs the steps, and checks that both clusters served their clients meanwhile, and admitted no others.
    pub(super) fn check_during(
        &self,
        network: &ClusterNetwork,
        steps: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let loads = [start_load(&self.guarded.kubectl)?, start_load(&self.pinned.kubectl)?];
        let policy =
            Watch::begin(&self.pinned.kubectl, "policy", &["networkpolicy", NAME], "{.spec.ingress[0]}")?;
        let [guarded, _] = self.clusters();
        let service = guarded.load_balancer()?;
        let at_host = network.at_host(&guarded.pods()?[0].host);
        background::during(|is_over| at_host.run_inside(|| call_without_access(service, is_over)), steps)?;

        for load in loads {
            load.stop()?.ensure_no_errors("in a restricted cluster")?;
        }
        let rules = policy.log_text();
        let rules: Vec<Value> = rules.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        ensure!(!rules.is_empty(), "the policy was not read: {}", policy.log_text());
        for rule in rules {
            let listed = json!([{"podSelector": {"matchLabels": {"app": "load"}}}]);
            ensure!(rule["ports"][0]["port"] == 8080 && rule["from"] == listed, "dataFrom became {rule}");
        }
        Ok(())
    }

    pub(super) fn ensure_still_pinned(&self) -> Result<()> {
        for pod in self.pinned.kubectl.list("pods", &format!("{LABEL}={NAME}"))? {
            let image = pod["spec"]["containers"][0]["image"].as_str().context("a pod has no image")?;
            ensure!(image == pinned_image()?, "the pinned cluster runs {image}");
        }
        Ok(())
    }
}

fn pinned_image() -> Result<String> {
    settings::text("PREVIOUS_RELEASE_NODE_IMAGE")
}

fn secret(name: &str, key: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {key: TOKEN}})
}

fn start_load(kubectl: &Kubectl) -> Result<PodLoad<'_>> {
    PodLoad::start(kubectl, "callers", &CacheCluster::existing(kubectl).address(), &LOAD)
}

/// The calls have no token, or that of another cluster. A connection may fail while pods are replaced.
fn call_without_access(service: SocketAddr, is_over: &AtomicBool) -> Result<()> {
    let mut refusals = 0;
    while !is_over.load(Ordering::Relaxed) {
        if let Ok(response) = http::get_within(service, "/v1/groups/unicode/keys/key-1", PROBE_LIMIT) {
            ensure!(matches!(response.status, 401 | 503), "a cluster with spec.access answered {response:?}");
            refusals += u64::from(response.status == 401);
        }
        thread::sleep(PROBE_INTERVAL);
    }
    ensure!(refusals > 0, "no call has reached the cluster with spec.access");
    Ok(())
}
