//! One, two and all of three nodes pause for a minute, while the kubelet probes them and the operator reacts.
//!
//! They keep their entries.
//!
//! Guarantee: P14.

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::cachecluster::CacheCluster;
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::scraper::MetricsScraper;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::{stopped, wait};

const KEYS: usize = 1000;
/// Longer than an unready member keeps its keys.
const PAUSE: Duration = Duration::from_secs(60);
/// Longer than the period of the liveness probe. Unless one succeeds in between, the kubelet sees two pauses as one.
/// It reports no such success, so there is no condition to wait for.
const BETWEEN_PAUSES: Duration = Duration::from_secs(15);
const LIMIT: Duration = Duration::from_secs(120);

/// Catches: a liveness probe that restarts a paused node; a member that drops its entries when it is demoted.
#[test]
fn nodes_keep_their_entries_through_a_pause_of_a_minute() {
    scenario("long_pauses", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let cluster = CacheCluster::create(kubectl, &sources.spec())?;
        let fleet = Fleet::follow(kubectl, 3)?;
        let scraper = MetricsScraper::watch(kubectl, &network, &fleet)?;
        wait::until("a full cache", LIMIT, || {
            ensure!(read_all(&sources, &fleet)? == 0, "some keys were loaded");
            Ok(())
        })?;
        let check = sources.check_slowly(&fleet)?;
        let pods = cluster.pods()?;
        let mut losses = Vec::new();
        for count in 1..=pods.len() {
            thread::sleep(BETWEEN_PAUSES);
            let suspensions = scraper.sum("groupcache_suspensions_total", &[]);
            let mut paused = Vec::new();
            for pod in &pods[..count] {
                paused.push(stopped::container(&format!("POD_UID={}", pod.uid))?);
            }
            thread::sleep(PAUSE);
            drop(paused);
            cluster.wait_converged(3)?;
            wait::until("all nodes to regain their leases", LIMIT, || {
                ensure!(scraper.sum("groupcache_suspensions_total", &[]) >= suspensions + count as u64);
                ensure!(scraper.sum("groupcache_serving_copies", &[]) == 3);
                Ok(())
            })?;
            let lost = read_all(&sources, &fleet)?;
            ensure!(
                lost * 100 < KEYS as u64,
                "{lost} of {KEYS} entries were lost in a pause of {count} nodes"
            );
            losses.push(lost);
        }
        let verdict = check.end();
        verdict.ensure_none_stale()?;
        Ok(format!("pauses of 1, 2 and 3 nodes lost {losses:?} of {KEYS} entries; {}", verdict.summary()))
    });
}

/// Reads every key, and returns the number of loads.
fn read_all(sources: &Sources, fleet: &Fleet) -> Result<u64> {
    let before = sources.keys.loads();
    sources.fill(fleet, KEYS)?;
    Ok(sources.keys.loads() - before)
}
