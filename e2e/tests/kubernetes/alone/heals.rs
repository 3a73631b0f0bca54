//! A cluster with every kind of group recovers by itself from a random series of crashes, back-offs, evictions, resizes
//! and scalings.
//!
//! All nodes are ready within two minutes of the last of 30 faults.
//!
//! `GROUPCACHE_E2E_SEED` selects another series.
//!
//! Guarantee: P1.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME, Pod};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::entries::Entries;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::{settings, signal, stopped, wait};
use serde_json::json;

const GROUPS: [&str; 4] = [
    "{name: replicated-counters, maxBytes: 8Mi, mode: Replicated, loaderName: counters}",
    "{name: single, maxBytes: 8Mi, loader: None, copies: 1, eviction: Allowed}",
    "{name: sessions, maxBytes: 8Mi, loader: None, copies: 2, eviction: Allowed}",
    "{name: flags, maxBytes: 8Mi, mode: Replicated, eviction: Allowed}",
];
const KEY_VALUE_GROUPS: [&str; 3] = ["single", "sessions", "flags"];
const FAULTS: usize = 30;
/// The longest pause after a fault. Most faults hit a cluster that has not recovered from the previous ones.
const MAX_PAUSE_MILLIS: usize = 6000;
const RECOVERY_LIMIT: Duration = Duration::from_secs(120);
/// Each restart doubles the kubelet's back-off. With more restarts, that alone would exceed the time for recovery.
const MAX_RESTARTS: u64 = 3;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Crash,
    /// Two crashes in a row, after which the kubelet delays the next start.
    BackOff,
    Eviction,
    Resize,
    Scaling,
}

/// A linear congruential generator with Knuth's constants, so that a seed gives the same series in every build.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % limit
    }
}

/// Catches: a circular wait between readiness, membership and leases.
#[test]
fn a_cluster_recovers_from_a_random_series_of_faults() {
    scenario("heals", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let mut spec = ClusterSpec { extra_groups: &GROUPS, memory: "256Mi", ..sources.spec() };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        let fleet = Fleet::follow(kubectl, 3)?;
        let nodes = fleet.data();
        network.run_inside(|| Entries::of_groups(&KEY_VALUE_GROUPS).write_batch(&nodes))?;
        let check = sources.check_slowly(&fleet)?;

        let seed = settings::number("SEED").unwrap_or(1);
        let mut random = Random(seed);
        let mut series = Vec::new();
        let kinds = [Fault::Crash, Fault::BackOff, Fault::Eviction, Fault::Resize, Fault::Scaling];
        while series.len() < FAULTS {
            sleep(Duration::from_millis(random.below(MAX_PAUSE_MILLIS) as u64));
            let fault = kinds[random.below(kinds.len())];
            let target = wait::until(&format!("a target for {fault:?}"), RECOVERY_LIMIT, || {
                inject(fault, kubectl, &mut spec, &mut random)
            });
            series.push(format!("{fault:?} {}", target.with_context(|| format!("seed {seed}: {series:?}"))?));
        }
        let last = Instant::now();
        let story = format!("seed {seed}: {series:?}");
        // The status may be older than the last fault, but the pods' conditions follow within a probe's period.
        sleep(Duration::from_secs(10));
        cluster.wait_converged(spec.replicas).context(story.clone())?;
        let took = last.elapsed();
        ensure!(took <= RECOVERY_LIMIT, "recovery took {}; {story}", format_time(took));

        let mut entries = Entries::of_groups(&KEY_VALUE_GROUPS);
        network.run_inside(|| entries.write_batch(&nodes))?;
        network.run_inside(|| entries.ensure_readable(&nodes, "after the recovery"))?;
        let verdict = check.end();
        verdict.ensure_none_stale()?;
        Ok(format!(
            "seed {seed}: all {} nodes ready {} after the last of {FAULTS} faults; {}",
            spec.replicas,
            format_time(took),
            verdict.summary()
        ))
    });
}

/// Injects a fault, and returns its target. Fails if the chosen pod is in no state for it.
fn inject(fault: Fault, kubectl: &Kubectl, spec: &mut ClusterSpec, random: &mut Random) -> Result<String> {
    let cluster = CacheCluster::existing(kubectl);
    let pods = cluster.pods()?;
    ensure!(!pods.is_empty(), "there are no pods");
    let pod = &pods[random.below(pods.len())];
    let restarts = match fault {
        Fault::Crash | Fault::Resize => 1,
        Fault::BackOff => 2,
        Fault::Eviction | Fault::Scaling => 0,
    };
    if pod.restarts + restarts > MAX_RESTARTS {
        kubectl.run(&["delete", "pod", &pod.name, "--wait=false"])?;
        anyhow::bail!("{} has restarted too often, and is being replaced", pod.name);
    }
    match fault {
        Fault::Crash => kill(pod)?,
        Fault::BackOff => {
            kill(pod)?;
            wait::until("the container to restart", Duration::from_secs(15), || kill(pod))?;
        }
        // As under node pressure, no disruption budget applies.
        Fault::Eviction => drop(kubectl.run(&["delete", "pod", &pod.name, "--wait=false"])?),
        Fault::Resize => {
            let limits = json!({"memory": format!("{}Mi", 257 + random.below(256))});
            let patch = json!({"spec": {"containers": [{"name": "cache", "resources": {"limits": limits}}]}});
            kubectl.run(&["patch", "pod", &pod.name, "--subresource=resize", "-p", &patch.to_string()])?;
        }
        Fault::Scaling => {
            // Another size from 3 to 5.
            spec.replicas = 3 + (spec.replicas + 1 + u32::try_from(random.below(2))?) % 3;
            kubectl.run(&["scale", "cc", NAME, &format!("--replicas={}", spec.replicas)])?;
            return Ok(spec.replicas.to_string());
        }
    }
    Ok(pod.name.clone())
}

/// Kills the pod's process, and waits until it is gone.
pub(super) fn kill(pod: &Pod) -> Result<()> {
    let find = || stopped::pid_in_container(&format!("POD_UID={}", pod.uid));
    let pid = find()?;
    signal::send("KILL", &pid)?;
    wait::until("the process to exit", Duration::from_secs(15), || {
        ensure!(!find().is_ok_and(|found| found == pid), "process {pid} is running");
        Ok(())
    })
}
