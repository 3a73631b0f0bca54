//! Three nodes with a full cache stay warm through planned changes.
//!
//! They are restarted at 80% and 100% full, also under a quota and under Zipf reads, and scaled, and a pod ends at
//! short notice. No Get fails, and few keys are reloaded.
//!
//! Guarantees: P1, P12.

use std::thread;
use std::time::Instant;

use anyhow::ensure;
use groupcache_e2e::cachecluster::{CacheCluster, NAME};
use groupcache_e2e::full_cache::FullCache;
use groupcache_e2e::namespace::scenario;

fn restart(name: &'static str, percent_full: u64, max_percent: f64) {
    scenario(name, |kubectl| {
        let cache = FullCache::create(kubectl, 3, percent_full)?;
        let reloads = cache.reloads(|| cache.restart())?;
        ensure!(reloads.percent <= max_percent, "{}", reloads.summary);
        Ok(reloads.summary)
    });
}

#[test]
fn a_restart_at_80_percent_reloads_at_most_1_percent() {
    restart("full_cache_80", 80, 1.0);
}

#[test]
fn a_restart_at_100_percent_reloads_at_most_5_percent() {
    restart("full_cache_100", 100, 5.0);
}

/// Two nodes cannot hold 17 % of these entries. A quota forbids the surge pod.
#[test]
fn a_restart_without_a_surge_pod_keeps_the_most_used_entries() {
    scenario("full_cache_no_surge", |kubectl| {
        let cache = FullCache::create(kubectl, 3, 80)?;
        let reloads = cache.reloads(|| {
            // The nodes and the callers.
            kubectl.run(&["create", "quota", "tight", "--hard=pods=4"])?;
            kubectl.run(&["wait", "quota/tight", "--for=jsonpath={.status.used.pods}=4"])?;
            cache.restart()
        })?;
        let events = kubectl.run(&["get", "events", "--field-selector=reason=SurgeSkipped"])?;
        ensure!(events.contains("exceeded quota: tight"), "no event names the quota: {events}");
        ensure!(reloads.percent <= 25.0 && reloads.most_used_percent < 1.0, "{}", reloads.summary);
        Ok(reloads.summary)
    });
}

#[test]
fn a_restart_adds_few_loads_to_zipf_reads_over_four_times_the_cache() {
    scenario("full_cache_zipf", |kubectl| {
        let cache = FullCache::create(kubectl, 3, 100)?;
        let keys = format!("--keys={}", 4 * cache.keys);
        cache.read(&[&keys, "--seed=2"], 8 * cache.keys)?;
        let loads = || cache.sources.keys.loads();
        let mut during = 0;
        let mut quiet = 0;
        let traffic = cache.under_load(&[&keys], || {
            let before = loads();
            let started = Instant::now();
            cache.restart()?;
            during = loads() - before;
            thread::sleep(started.elapsed());
            quiet = loads() - before - during;
            Ok(())
        })?;
        let ratio = during as f64 / quiet as f64;
        let line =
            format!("{during} loads in the rollout, {ratio:.2} times those of a quiet period; {traffic}");
        ensure!(ratio <= 1.1, "{line}");
        Ok(line)
    });
}

#[test]
fn scaling_up_and_back_reloads_at_most_1_percent() {
    scenario("full_cache_scaled", |kubectl| {
        let cache = FullCache::create(kubectl, 3, 80)?;
        let reloads = cache.reloads(|| {
            for replicas in [5, 3] {
                kubectl.run(&["scale", "cc", NAME, &format!("--replicas={replicas}")])?;
                CacheCluster::existing(kubectl).wait_complete(replicas)?;
            }
            Ok(())
        })?;
        ensure!(reloads.percent <= 1.0, "{}", reloads.summary);
        Ok(reloads.summary)
    });
}

/// As on a spot instance that is reclaimed, the pod gets 15 s and no surge pod.
#[test]
fn a_pod_that_ends_at_short_notice_hands_off_the_most_used_entries() {
    scenario("full_cache_notice", |kubectl| {
        let cache = FullCache::create(kubectl, 3, 80)?;
        let cluster = CacheCluster::existing(kubectl);
        let pod = cluster.pods()?.remove(1);
        let reloads = cache.reloads(|| {
            kubectl.run(&["delete", "pod", &pod.name, "--grace-period=15"])?;
            cluster.wait_replaced(&pod)?;
            cluster.wait_complete(3)
        })?;
        ensure!(reloads.percent <= 25.0 && reloads.most_used_percent < 1.0, "{}", reloads.summary);
        Ok(reloads.summary)
    });
}
