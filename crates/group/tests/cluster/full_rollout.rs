//! P12: rolling restarts of three nodes with full caches, under Gets and Removes.

use std::time::Duration;

use groupcache_cluster::settings::Settings;
use groupcache_group::handoff;
use groupcache_ring::State;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

use crate::network::{Cluster, key, member, settings};
use crate::random::{random_below, seed_random};
use crate::source::counter;

const NODES: usize = 3;
/// The index of the additional node.
const SURGE: usize = NODES;
/// About 1,800 entries.
const MAX_BYTES: u64 = 128 << 10;
const HOT_PERCENT: u32 = 11;
/// The traffic after each change of the membership lasts for this many ticks.
const TICKS: usize = 60;
const TICK: Duration = Duration::from_millis(100);
const GETS_PER_TICK: usize = 20;

/// A cluster with its clients.
struct Rollout {
    cluster: Cluster,
    settings: Settings,
    sequence: u64,
    states: [Option<State>; NODES + 1],
    /// The cumulative weights of the keys that the clients read.
    popularity: Vec<u64>,
    ticks: usize,
}

fn nth_key(index: usize) -> Key {
    key(&format!("key-{index:06}"))
}

impl Rollout {
    async fn start() -> Self {
        seed_random(1);
        let settings = Settings { max_bytes: MAX_BYTES, hot_percent: HOT_PERCENT, ..settings() };
        let cluster = Cluster::with_settings(NODES + 1, settings.clone()).await;
        let states = [Some(State::Active); NODES + 1];
        let mut rollout =
            Rollout { cluster, settings, sequence: 1, states, popularity: Vec::new(), ticks: 0 };
        rollout.adopt(SURGE, None).await;
        // The first ring is forgotten by then.
        sleep(Duration::from_secs(70)).await;
        rollout
    }

    /// Loads keys until the main caches are this full beside full hot caches, and returns their number.
    async fn fill(&self, percent: u64) -> usize {
        self.get(&nth_key(0)).await;
        let entry_bytes: u64 = (0..NODES).map(|at| self.cluster.group(at).sizes().main_bytes).sum();
        let main_bytes = MAX_BYTES * u64::from(100 - HOT_PERCENT) / 100;
        let count = (main_bytes / entry_bytes * percent / 100) as usize * NODES;
        for index in 1..count {
            self.get(&nth_key(index)).await;
        }
        count
    }

    fn read_with_weights(&mut self, weights: impl Iterator<Item = u64>) {
        let mut sum = 0;
        for weight in weights {
            sum += weight;
            self.popularity.push(sum);
        }
    }

    fn any_owner(&self) -> usize {
        let owners: Vec<usize> = (0..=SURGE).filter(|at| self.states[*at] == Some(State::Active)).collect();
        owners[random_below(owners.len() as u64) as usize]
    }

    async fn get(&self, key: &Key) -> u64 {
        counter(&self.cluster.get(self.any_owner(), key).await.unwrap())
    }

    /// Reads keys, and checks that others are not stale after a Remove.
    async fn serve(&mut self, ticks: usize) {
        for _ in 0..ticks {
            for _ in 0..GETS_PER_TICK {
                let point = random_below(*self.popularity.last().unwrap());
                self.get(&nth_key(self.popularity.partition_point(|sum| *sum <= point))).await;
            }
            let changing = key(&format!("changing-{}", self.ticks % 16));
            let latest = self.cluster.source.bump(&changing);
            self.cluster.remove(self.any_owner(), &changing).await.unwrap();
            sleep(TICK).await;
            assert_eq!(self.get(&changing).await, latest);
            for sizes in (0..=SURGE).map(|at| self.cluster.group(at).sizes()) {
                assert!(sizes.main_bytes + sizes.hot_bytes <= MAX_BYTES, "{sizes:?}");
            }
            self.ticks += 1;
        }
    }

    async fn adopt(&mut self, at: usize, state: Option<State>) {
        self.states[at] = state;
        self.sequence += 1;
        let members = (0..=SURGE).filter_map(|at| Some(member(at, self.states[at]?)));
        self.cluster.adopt(self.sequence, members.collect());
        self.cluster.wait_until_serving().await;
    }

    async fn add(&mut self, at: usize) {
        self.cluster.replace_process(at, self.sequence, &self.settings);
        self.adopt(at, Some(State::Joining)).await;
        // A Joining member becomes Active only after a staleness bound.
        sleep(Duration::from_secs(6)).await;
        self.adopt(at, Some(State::Active)).await;
        self.serve(TICKS).await;
        assert!(!self.cluster.nodes[at].are_taking_over());
    }

    /// The node leaves as soon as it considers its handoff complete.
    async fn stop(&mut self, at: usize) {
        self.adopt(at, Some(State::Draining)).await;
        let node = self.cluster.nodes[at].clone();
        tokio::join!(handoff::wait_for_receivers(&node, Instant::now() + TICK * 100), self.serve(1));
        self.adopt(at, None).await;
        self.serve(TICKS).await;
    }

    async fn restart_all(&mut self) {
        for at in 0..NODES {
            self.stop(at).await;
            self.add(at).await;
        }
    }

    async fn restart_all_with_surge(&mut self) {
        self.add(SURGE).await;
        self.restart_all().await;
        self.stop(SURGE).await;
    }

    /// The percentage of these keys that were loaded again, or that no node has.
    fn lost_percent(&self, indexes: impl ExactSizeIterator<Item = usize>) -> f64 {
        let count = indexes.len();
        let is_held = |key: &Key| (0..NODES).any(|at| self.cluster.group(at).held(key.as_bytes()).is_some());
        let lost = indexes.map(nth_key).filter(|key| self.cluster.source.loads_of(key) > 1 || !is_held(key));
        lost.count() as f64 * 100.0 / count as f64
    }

    /// The loads so far, without the one after each Remove.
    fn loads(&self) -> usize {
        self.cluster.source.loads() - self.ticks
    }
}

/// Fails if entries that a node has handed off, and that its clients still read, take the memory of those that arrive.
#[tokio::test(start_paused = true)]
async fn p12_a_rollout_with_a_surge_node_keeps_a_full_cache() {
    for (percent, max_lost) in [(80, 1.0), (100, 5.0)] {
        let mut rollout = Rollout::start().await;
        let count = rollout.fill(percent).await;
        rollout.read_with_weights((0..count).map(|_| 1));
        rollout.restart_all_with_surge().await;
        let lost = rollout.lost_percent(0..count);
        println!("{percent}% full, with surge: {lost:.2}% of {count} keys are lost");
        assert!(lost <= max_lost);
    }
}

/// Two nodes can hold 83% of these keys. Fails if usage does not travel with the entries.
#[tokio::test(start_paused = true)]
async fn p12_a_rollout_without_a_surge_node_keeps_the_most_used_entries() {
    let mut rollout = Rollout::start().await;
    let count = rollout.fill(80).await;
    rollout.read_with_weights((0..count).map(|index| u64::from(index % 10 == 0)));
    rollout.serve(5 * TICKS).await;
    rollout.restart_all().await;
    let lost = rollout.lost_percent(0..count);
    let most_used = rollout.lost_percent((0..count).step_by(10));
    println!(
        "80% full, without surge: {lost:.2}% of {count} keys are lost, and {most_used:.2}% of the most used tenth"
    );
    assert!(lost <= 25.0 && most_used < 1.0);
}

#[tokio::test(start_paused = true)]
async fn p12_a_rollout_adds_few_loads_to_zipf_reads_over_four_times_the_cache() {
    let mut rollout = Rollout::start().await;
    let count = 4 * rollout.fill(100).await;
    rollout.read_with_weights((1..=count).map(|rank| (1e9 / (rank as f64).powf(0.9)) as u64));
    rollout.serve(16 * TICKS).await;
    let warm = rollout.loads();
    // As long as the rollout, which adds and stops four nodes.
    rollout.serve(4 * (2 * TICKS + 1)).await;
    let quiet = rollout.loads() - warm;
    rollout.restart_all_with_surge().await;
    let during = rollout.loads() - warm - quiet;
    println!("Zipf: {during} loads during a rollout, {quiet} in a quiet period");
    assert!(during * 10 <= quiet * 11);
}
