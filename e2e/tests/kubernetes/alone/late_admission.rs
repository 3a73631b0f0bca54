//! The network admits the addresses of new pods late, or not at all.
//!
//! Guarantees: P1, P18.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME, condition_holds};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::load::PodLoad;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::peer_firewall::{EVERYWHERE, PeerFirewall};
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::wait;
use groupcache_e2e::watch::Watch;

const KEYS: usize = 400;
const LOAD: [&str; 7] = [
    "--group=unicode",
    "--keys=400",
    "--zipf=0",
    "--callers=8",
    "--rate=100",
    "--until-signal",
    "--deadline=5s",
];
const ROLLOUT_LIMIT: Duration = Duration::from_secs(600);

/// Catches: a cluster that is Ready although it caches nothing; pods that wait for each other for ever.
#[test]
fn a_first_install_whose_nodes_do_not_reach_each_other_serves_but_is_never_ready() {
    scenario("never_admitted", |kubectl| {
        let sources = Sources::start(&ClusterNetwork::from_settings()?)?;
        let firewall = PeerFirewall::close(kubectl, EVERYWHERE)?;
        kubectl.apply(&sources.spec().yaml())?;
        let cluster = CacheCluster::existing(kubectl);
        let ready = watch_condition(kubectl, "Ready")?;

        let message = cluster.wait_condition("Degraded", "True", "PeersUnreachable")?;

        ensure!(message.contains("port 8081") && message.contains("NetworkPolicies"), "{message}");
        ensure!(!ready.log_text().contains("True"), "it was Ready");
        let gets = ["--group=unicode", "--keys=20", "--gets=100", "--callers=4"];
        let report = PodLoad::start(kubectl, "callers", &cluster.address(), &gets)?.finish()?;
        report.ensure_no_errors("without peers")?;

        drop(firewall);
        cluster.wait_condition("Ready", "True", "Complete")?;
        let removes = remove_beside_a_held_pod(kubectl, &sources)?;
        Ok(format!("{}; {message}; {removes}", report.summary()))
    });
}

/// Forbids all new connections, starts a rollout, and removes keys at each old node. They must fence the new pod,
/// although they could open no connection when they started.
fn remove_beside_a_held_pod(kubectl: &Kubectl, sources: &Sources) -> Result<String> {
    let old_nodes = Fleet::follow(kubectl, 3)?;
    let _firewall = PeerFirewall::close(kubectl, EVERYWHERE)?;
    let check = sources.check_slowly(&old_nodes)?;
    kubectl.run(&["annotate", "cc", NAME, "groupcache.dev/restartedAt=now"])?;
    CacheCluster::existing(kubectl).wait_condition("Degraded", "True", "PeersUnreachable")?;
    let verdict = check.end();
    verdict.ensure_none_stale()?;
    ensure!(verdict.failed_removes == 0, "{}", verdict.summary());
    Ok(verdict.summary())
}

/// Catches: a new node that owns keys, or gets calls, before it reaches its peers; a condition that flaps.
#[test]
fn a_rolling_restart_fails_no_call_and_keeps_the_entries_if_pods_are_admitted_late() {
    scenario("late_admission", |kubectl| {
        let sources = Sources::start(&ClusterNetwork::from_settings()?)?;
        let cluster = CacheCluster::create(kubectl, &ClusterSpec { drain_seconds: 10, ..sources.spec() })?;
        let fleet = Fleet::follow(kubectl, 3)?;
        sources.fill_until_all_hit(&fleet.data(), KEYS)?;
        let degraded = watch_condition(kubectl, "Degraded")?;
        let mut lines = Vec::new();
        for seconds in [0, 15, 30] {
            let load = PodLoad::start(kubectl, &format!("callers-{seconds}"), &cluster.address(), &LOAD)?;
            let check = sources.check_at(cluster.load_balancer()?)?;
            let loads = sources.keys.loads();

            let took = restart(kubectl, &fleet, Duration::from_secs(seconds))?;

            let added = sources.keys.loads() - loads;
            let verdict = check.end();
            let report = load.stop()?;
            let line = format!(
                "{seconds} s late: {added} loads of {KEYS} keys in {}, {}, {}",
                format_time(took),
                report.summary(),
                verdict.summary()
            );
            report.ensure_no_errors(&line)?;
            verdict.ensure_none_stale()?;
            ensure!(verdict.failed_removes + verdict.failed_reads == 0, "{line}: {verdict:?}");
            ensure!(added * 100 <= 3 * KEYS as u64, "{line}");
            ensure!(!degraded.log_text().contains("True"), "it was Degraded: {line}");
            lines.push(line);
        }
        Ok(lines.join("; "))
    });
}

/// Restarts all pods, and admits each new one this long after it has got its address. Returns the duration.
fn restart(kubectl: &Kubectl, fleet: &Fleet, delay: Duration) -> Result<Duration> {
    let cluster = CacheCluster::existing(kubectl);
    let old = cluster.pods()?;
    let firewall = PeerFirewall::close(kubectl, EVERYWHERE)?;
    // When each pod is to be admitted, or `None` once it is.
    let mut due = HashMap::new();
    for pod in fleet.pod_addresses().newest() {
        firewall.admit(pod.address)?;
        due.insert(pod.uid, None);
    }
    let began = Instant::now();
    let annotation = format!("groupcache.dev/restartedAt={}", delay.as_secs());
    kubectl.run(&["annotate", "--overwrite", "cc", NAME, &annotation])?;
    wait::until("the end of the rollout", ROLLOUT_LIMIT, || {
        for pod in fleet.pod_addresses().newest() {
            let time = due.entry(pod.uid).or_insert_with(|| Some(Instant::now() + delay));
            if time.take_if(|time| *time <= Instant::now()).is_some() {
                firewall.admit(pod.address)?;
            }
        }
        ensure!(condition_holds(&kubectl.get("cc", NAME)?, "Ready"), "it is not Ready");
        let pods = cluster.pods()?;
        ensure!(pods.iter().all(|pod| old.iter().all(|old| old.uid != pod.uid)), "{pods:?}");
        Ok(began.elapsed())
    })
}

/// Logs each status of a condition.
fn watch_condition(kubectl: &Kubectl, kind: &str) -> Result<Watch> {
    let status = format!("{{.status.conditions[?(@.type=='{kind}')].status}}");
    let watch = Watch::begin(kubectl, kind, &["cc", NAME], &status)?;
    wait::until("the first status", Duration::from_secs(60), || {
        let log = watch.log_text();
        ensure!(log.contains("False"), "{log}");
        Ok(())
    })?;
    Ok(watch)
}
