//! The manifests of `docs/zones.md` keep reads in their zone. The cluster of this scenario has three hosts.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, NAME, Pod};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scraper::MetricsScraper;
use groupcache_e2e::undo::Undo;
use groupcache_e2e::{client_secret, http, load, settings, wait};
use serde_json::{Value, json};

const PAGE: &str = include_str!("../../../../docs/zones.md");
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const NODES: u32 = 6;
const KEYS: usize = 20;
const GETS: u64 = 1000;
const LIMIT: Duration = Duration::from_secs(120);

/// From this minor version on, Kubernetes copies the zone of a host to its pods.
const LABELS_PODS_FROM: u32 = 35;

/// Catches: a manifest that is refused; a zone that does not reach the application; a Service that ignores zones.
#[test]
fn the_documented_application_and_service_read_in_their_zone() {
    scenario("zones", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let _zones = give_each_host_a_zone(kubectl)?;
        let block = PAGE.split("```").find_map(|block| block.strip_prefix("yaml"));
        let (cache, application) = block.and_then(|yaml| yaml.split_once("---")).context("two manifests")?;
        kubectl.apply(&cache.replace("name: cache", &format!("name: {NAME}")))?;
        let cluster = CacheCluster::existing(kubectl);
        cluster.wait_converged(NODES)?;
        let pods = cluster.pods()?;
        let fleet = Fleet::follow(kubectl, pods.len())?;
        network.run_inside(|| call_all_keys("PUT", fleet.data()[0].now()))?;
        let scraper = MetricsScraper::watch(kubectl, &network, &fleet)?;
        let service = cluster.load_balancer()?;

        let mut shares = Vec::new();
        for host in settings::text("MACHINES")?.split(' ') {
            let call_service = || network.at_host(host).run_inside(|| call_all_keys("GET", service));
            shares.push(percent_in_other_zones(&scraper, &pods, host, call_service)?);
            deploy(kubectl, application, host)?;
            shares.push(percent_in_other_zones(&scraper, &pods, host, || Ok(()))?);
            kubectl.run(&["delete", "deployment", "shop", "--cascade=foreground"])?;
        }
        ensure!(
            shares.len() == 6 && shares.iter().all(|percent| *percent < 5),
            "{shares:?} % in other zones"
        );
        Ok(format!("Gets in other zones, through the Service and from the client in each zone: {shares:?} %"))
    });
}

pub(super) fn give_each_host_a_zone(kubectl: &Kubectl) -> Result<Undo<'_>> {
    let undo = Undo::later("the hosts keep their zones", || {
        kubectl.run(&["label", "nodes", "--all", &format!("{ZONE_LABEL}-")]).map(drop)
    });
    for host in settings::text("MACHINES")?.split(' ') {
        kubectl.run(&["label", "node", host, &format!("{ZONE_LABEL}={}", zone_of(host))])?;
    }
    Ok(undo)
}

fn zone_of(host: &str) -> String {
    format!("zone-of-{host}")
}

fn call_all_keys(method: &str, address: SocketAddr) -> Result<()> {
    for key in 0..KEYS {
        let response = http::send(method, address, &format!("/v1/groups/users/keys/key-{key}"))?;
        ensure!(response.status < 300, "{method}: {}", response.body);
    }
    Ok(())
}

/// Runs the load generator as the documented application.
fn deploy(kubectl: &Kubectl, manifest: &str, host: &str) -> Result<()> {
    let manifest = manifest.replace("cache-client", client_secret::NAME);
    // Its image does not exist, so no pod starts before the patch.
    kubectl.apply(&manifest.replacen("spec:\n", "spec:\n  replicas: 0\n", 1))?;
    let mut template = json!({"spec": {
        "nodeSelector": {ZONE_LABEL: zone_of(host)},
        "securityContext": {"runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [{
            "name": "shop",
            "image": settings::text("CTL_IMAGE")?,
            "imagePullPolicy": "IfNotPresent",
            "args": ["load", "--group=users", format!("--keys={KEYS}"), load::RATE, "--until-signal"],
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        }],
    }});
    if minor_version(kubectl)? < LABELS_PODS_FROM {
        template["metadata"] = json!({"labels": {ZONE_LABEL: zone_of(host)}});
    }
    let patch = json!({"spec": {"replicas": 1, "template": template}});
    kubectl.run(&["patch", "deployment", "shop", "--patch", &patch.to_string()]).map(drop)
}

fn minor_version(kubectl: &Kubectl) -> Result<u32> {
    let version: Value = serde_json::from_str(&kubectl.raw("/version")?)?;
    let minor = version["gitVersion"].as_str().and_then(|version| version.split('.').nth(1));
    Ok(minor.with_context(|| format!("no version in {version}"))?.parse()?)
}

/// The share of the Gets, from callers and from peers, that nodes on other hosts answer after a warm-up.
fn percent_in_other_zones(
    scraper: &MetricsScraper,
    pods: &[Pod],
    host: &str,
    read: impl Fn() -> Result<()>,
) -> Result<u64> {
    const METRIC: &str = "groupcache_gets_total";
    let mut percent = 0;
    for phase in ["the warm-up", "the Gets"] {
        let elsewhere =
            || pods.iter().filter(|pod| pod.host != host).map(|pod| scraper.of(&pod.uid, METRIC, &[]));
        let elsewhere_before: u64 = elsewhere().sum();
        let before = scraper.sum(METRIC, &[]);
        percent = wait::until(phase, LIMIT, || {
            read()?;
            let gets = scraper.sum(METRIC, &[]) - before;
            ensure!(gets >= GETS, "{gets} Gets");
            Ok((elsewhere().sum::<u64>() - elsewhere_before) * 100 / gets)
        })?;
    }
    Ok(percent)
}
