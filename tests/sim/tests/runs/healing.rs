//! Liveness of the operator's decisions against real nodes, whose readiness follows from their leases and groups.
//!
//! The network is reliable here. The faults are those of a platform: crashes, back-offs, evictions, in-place resizes,
//! pods that cannot be created, and scalings.

mod kubernetes;
mod process;

use std::time::Duration;

use groupcache_cluster::simulation;
use groupcache_sim::rng::SeededRng;

use self::kubernetes::Kubernetes;

const FAULTS: usize = 12;
/// How soon the cluster must have recovered, once the last delayed process has started.
const RECOVERY_LIMIT: Duration = Duration::from_secs(120);

/// Injects a random fault, and describes it.
fn inject(cluster: &mut Kubernetes, rng: &mut SeededRng) -> String {
    let ordinal = rng.index(cluster.replicas);
    let delay = Duration::from_secs([0, 10, 40, 80][rng.index(4)]);
    match rng.index(8) {
        0..=2 => {
            cluster.crash(ordinal, delay);
            format!("pod {ordinal} crashes for {delay:?}")
        }
        3 | 4 => {
            cluster.evict(ordinal, delay);
            format!("pod {ordinal} is evicted, and replaced after {delay:?}")
        }
        5 => {
            cluster.resize(ordinal);
            format!("pod {ordinal} is resized")
        }
        _ => {
            cluster.replicas = 1 + rng.index(5);
            format!("scaled to {}", cluster.replicas)
        }
    }
}

async fn run(seed: u64) {
    let mut rng = SeededRng::new(seed, 0);
    let mut cluster = Kubernetes::new(3);
    let mut story = vec![format!("seed {seed}")];
    for round in 0..2 {
        if let Err(state) = cluster.run_until_available(RECOVERY_LIMIT).await {
            panic!("no recovery: {story:#?}\n{state}");
        }
        cluster.write_everywhere().await.unwrap_or_else(|error| panic!("{error}: {story:#?}"));
        for _ in (0..FAULTS).filter(|_| round == 0) {
            let pause = Duration::from_millis([300, 2_000, 6_000, 35_000][rng.index(4)]);
            story.push(format!("{}; {pause:?} pass", inject(&mut cluster, &mut rng)));
            cluster.run_for(pause).await;
        }
    }
}

/// Catches: a circular wait between readiness, membership and leases.
#[test]
fn a_cluster_with_every_kind_of_group_heals() {
    let seeds = std::env::var("GROUPCACHE_HEALING_SEEDS").map_or(4, |seeds| seeds.parse().expect("a number"));
    for seed in 0..seeds {
        simulation::begin(seed, &[]);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.expect("a runtime").block_on(run(seed));
    }
}
