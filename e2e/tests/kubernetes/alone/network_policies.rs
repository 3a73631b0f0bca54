//! The quickstart and the manual's commands in a cluster that enforces NetworkPolicies, also with all traffic denied by
//! default.
//!
//! Guarantee: P18.

use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, NAME};
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::load::PodLoad;
use groupcache_e2e::loader::PodLoader;
use groupcache_e2e::namespace::{Namespace, scenario};
use groupcache_e2e::operator::Operator;
use groupcache_e2e::release::Release;
use groupcache_e2e::undo::Undo;
use groupcache_e2e::{client_secret, ctl_pod, page, settings, wait};
use serde_json::json;

const CACHE_POLICIES: &str = "examples/network-policies/cache.yaml";
const OPERATOR_POLICIES: &str = "examples/network-policies/operator.yaml";
const LIMIT: Duration = Duration::from_secs(60);
/// Few keys, because the quickstart's loader has a timeout of one second.
const LOAD: [&str; 6] =
    ["--group=unicode", "--keys-from=unicode", "--keys=50", "--callers=4", "--rate=50", "--until-signal"];
/// The policy of the example that lets the nodes connect to each other, and to their loader.
const NODE_EGRESS: &str = "quickstart-nodes";

/// Catches: a policy of the operator that blocks what it should admit, or the reverse; commands that give up before the
/// network has admitted their pod.
#[test]
fn the_quickstart_admits_only_its_namespace_until_another_is_listed() {
    scenario("quickstart_policy", |kubectl| {
        let cluster = install_quickstart(kubectl)?;
        run_commands(kubectl)?;

        let other = Namespace::create("stranger")?;
        let address = format!("dns:///{NAME}-members.{}", kubectl.namespace());
        let ensure_blocked = |port: u16| {
            let output = ctl_pod::run(&other.kubectl, &format!("--address {address}:{port} describe"))?;
            // The kernel limits the rate of rejections, so some connections time out instead.
            let is_blocked = |line: &&str| line.contains("refused") || line.contains("deadline has elapsed");
            ensure!(output.stdout.lines().filter(is_blocked).count() == 3, "port {port}: {output:?}");
            Ok(())
        };
        ensure_blocked(8080)?;

        let selector = json!({"matchLabels": {"kubernetes.io/metadata.name": other.name()}});
        cluster.patch(&json!({"networkPolicy": {"dataFrom": [{"namespaceSelector": selector}]}}))?;
        wait::until("the listed namespace to be asked for the token", LIMIT, || {
            let output =
                ctl_pod::run(&other.kubectl, &format!("--address {address}:8080 get unicode U+1F980"))?;
            ensure!(!output.success && format!("{output:?}").contains(client_secret::NAME), "{output:?}");
            Ok(())
        })?;
        let mut copy = kubectl.get("secret", client_secret::NAME)?;
        copy["metadata"] = json!({"name": client_secret::NAME});
        other.kubectl.apply(&copy.to_string())?;
        let output = ctl_pod::run(&other.kubectl, "get unicode U+1F980")?;
        ensure!(output.success && output.stdout.contains("CRAB"), "with a copy of the Secret: {output:?}");
        ensure_blocked(8081)?;
        Ok("the commands work in a new pod, and in another namespace once it is listed".to_owned())
    });
}

/// Catches: examples that lack a rule; a rollout that replaces working pods after a rule was removed.
#[test]
fn the_examples_admit_all_that_is_needed_where_traffic_is_denied_by_default() {
    scenario("default_deny", |kubectl| {
        let operator = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        let _allow = Undo::later("the operator's namespace still denies traffic", || {
            operator.run(&["delete", "networkpolicy", "--all"]).map(drop)
        });
        operator.apply(&page::file(OPERATOR_POLICIES)?)?;
        // Its open connections would hide a missing rule.
        Operator::kill()?;
        kubectl.apply(&page::file(CACHE_POLICIES)?)?;
        let cluster = install_quickstart(kubectl)?;
        Release::test()?;
        run_commands(kubectl)?;

        let load = PodLoad::start(kubectl, "callers", &cluster.address(), &LOAD)?;
        for replicas in [4, 3] {
            kubectl.run(&["scale", "gcache", NAME, &format!("--replicas={replicas}")])?;
            cluster.wait_complete(replicas)?;
        }
        let report = load.stop()?;
        report.ensure_no_errors("while the cluster was scaled")?;

        let old = cluster.pods()?;
        kubectl.run(&["delete", "networkpolicy", NODE_EGRESS])?;
        kubectl.run(&["annotate", "gcache", NAME, "groupcache.dev/restartedAt=now"])?;
        let message = cluster.wait_condition("Degraded", "True", "PeersUnreachable")?;
        ensure!(message.contains("quickstart-3") && message.contains("8081"), "{message}");
        let pods = cluster.pods()?;
        ensure!(pods.len() == 4 && pods[..3] == old && !pods[3].ready, "{pods:?}");
        for command in ["get unicode U+1F980", "remove unicode U+1F980"] {
            let output = ctl_pod::run(kubectl, command)?;
            ensure!(output.success, "{command} beside the held pod: {output:?}");
        }

        kubectl.apply(&page::file(CACHE_POLICIES)?)?;
        cluster.wait_all_replaced(&old)?;
        cluster.wait_complete(3)?;
        run_commands(kubectl)?;
        Ok(format!("scaled with {}; without {NODE_EGRESS}: {message}", report.summary()))
    });
}

fn install_quickstart(kubectl: &Kubectl) -> Result<CacheCluster<'_>> {
    PodLoader::deploy(kubectl)?;
    kubectl.apply(&page::file("examples/quickstart/cachecluster.yaml")?)?;
    let cluster = CacheCluster::existing(kubectl);
    cluster.wait_condition("Ready", "True", "Complete")?;
    Ok(cluster)
}

/// Runs each command once in a new pod.
fn run_commands(kubectl: &Kubectl) -> Result<()> {
    for (command, expected) in [
        ("describe", "holds a read lease"),
        ("remove unicode U+1F980", ""),
        ("get unicode U+1F980", "CRAB"),
        ("check", "0 failed"),
    ] {
        let output = ctl_pod::run(kubectl, &format!("--address dns:///{NAME}-members:8080 {command}"))?;
        ensure!(output.success && output.stdout.contains(expected), "{command}: {output:?}");
    }
    Ok(())
}
