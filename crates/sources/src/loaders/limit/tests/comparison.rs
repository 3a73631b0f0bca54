//! Compares the callers that the adaptive limit and a fixed one serve, with seeded arrivals and latencies.

use std::ops::Range;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

pub(super) const SEEDS: Range<u64> = 0..2;
const DEADLINE: Duration = Duration::from_secs(2);

const MIXED: Cost = |random| if random < 14 { 600 } else { 200 };

/// Sources that run all loads in parallel, so that a limit can only do harm.
const PARALLEL_SOURCES: [(&str, Cost); 5] = [
    ("fast", |_| 20),
    ("slow", |_| 500),
    ("very slow", |random| 650 + random),
    ("mixed", MIXED),
    ("uneven", |random| 1 + random * 8),
];

/// Callers of new keys, who arrive independently of each other.
pub(super) struct Callers {
    pub(super) nodes: Nodes,
    random: Mutex<StdRng>,
}

impl Callers {
    pub(super) fn new(seed: u64, limit: Limit, count: usize, source: SimulatedSource) -> Self {
        let nodes = Nodes::with_limit(limit, count, source, AbandonedLoads::Finish);
        nodes.next_key.store(seed << 32, Ordering::Relaxed);
        Callers { nodes, random: Mutex::new(StdRng::seed_from_u64(seed)) }
    }

    pub(super) async fn arrive(&self, per_second: u32, time: Duration) -> Vec<JoinHandle<bool>> {
        let mut next = Instant::now();
        let end = next + time;
        let mut gets = Vec::new();
        while next < end {
            gets.push(self.nodes.miss(DEADLINE));
            let gap = -self.random.lock().random_range(f64::EPSILON..1.0).ln();
            next += (SECOND / per_second).mul_f64(gap);
            sleep_until(next).await;
        }
        gets
    }

    pub(super) async fn served(&self, per_second: u32, time: Duration) -> usize {
        let results = join_all(self.arrive(per_second, time).await).await;
        results.iter().filter(|result| matches!(result, Ok(true))).count()
    }

    async fn get_slow_keys(&self, count: usize) {
        let next_key = || FIRST_SLOW_KEY + self.nodes.next_key.fetch_add(1, Ordering::Relaxed);
        join_all((0..count).map(|_| self.nodes.get(next_key(), LONG))).await;
    }

    async fn arrive_during_hang(&self, per_second: u32, time: Duration) {
        self.nodes.source.lock().hangs_until = Instant::now() + time;
        self.arrive(per_second, time).await;
    }

    /// Returns the former cost.
    fn replace_cost(&self, cost: Cost) -> Cost {
        std::mem::replace(&mut self.nodes.source.lock().cost, cost)
    }
}

/// Requires 90% of what a fixed limit serves, with each parallel source and seed.
async fn assert_harmless(scenario: impl AsyncFn(&Callers) -> usize) {
    let mut harmed = Vec::new();
    for (name, cost) in PARALLEL_SOURCES {
        for seed in SEEDS {
            let callers = |limit| Callers::new(seed, limit, 1, SimulatedSource::new(0, cost));
            let fixed = scenario(&callers(Limit::Fixed)).await;
            let adaptive = scenario(&callers(Limit::Adaptive)).await;
            assert!(fixed > 250, "{name}, seed {seed}: a fixed limit serves only {fixed}");
            if adaptive * 10 < fixed * 9 {
                harmed.push(format!("{name}, seed {seed}: {adaptive} of {fixed}"));
            }
        }
    }
    assert!(harmed.is_empty(), "{harmed:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_timeouts_does_no_harm_at_a_source_that_once_was_faster() {
    assert_harmless(async |callers| {
        let cost = callers.replace_cost(|_| 5);
        callers.nodes.warm(64).await;
        callers.replace_cost(cost);
        callers.served(32, SECOND * 4).await;
        callers.get_slow_keys(19).await;
        callers.served(40, SECOND * 10).await
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_job_whose_keys_time_out_does_not_harm_other_keys() {
    assert_harmless(async |callers| {
        callers.arrive(60, SECOND * 2).await;
        let job = async {
            for _ in 0..8 {
                callers.get_slow_keys(16).await;
            }
        };
        tokio::join!(callers.served(60, SECOND * 8), job).0
    })
    .await;
}

/// Catches: a limit of one that the rest of the batch takes for a timeout each, while other keys wait behind it.
#[tokio::test(start_paused = true)]
async fn a_batch_of_slow_keys_beyond_the_limit_does_not_starve_later_keys() {
    for seed in SEEDS {
        let callers = Callers::new(seed, Limit::Adaptive, 1, SimulatedSource::new(0, |_| 20));
        callers.served(50, SECOND * 4).await;
        let (served, ()) = tokio::join!(callers.served(50, SECOND * 20), callers.get_slow_keys(100));
        assert!(served >= 850, "seed {seed}: {served} of about 1,000");
    }
}

#[tokio::test(start_paused = true)]
async fn after_each_hang_callers_are_served_as_before() {
    assert_harmless(async |callers| {
        callers.arrive(40, SECOND * 4).await;
        callers.arrive_during_hang(40, SECOND * 3 / 2).await;
        let after_first = callers.served(40, SECOND * 10).await;
        callers.arrive_during_hang(40, SECOND * 3 / 2).await;
        after_first.min(callers.served(40, SECOND * 10).await)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_source_that_is_slower_for_good_after_a_hang_is_soon_used_in_full() {
    assert_harmless(async |callers| {
        let cost = callers.replace_cost(|_| 5);
        callers.arrive(40, SECOND * 2).await;
        callers.replace_cost(cost);
        callers.arrive_during_hang(40, SECOND * 2).await;
        callers.arrive(40, SECOND * 12).await;
        callers.served(40, SECOND * 8).await
    })
    .await;
}

/// Each source can answer 40 loads a second, and is asked for 80 from a cold start. A fixed limit serves about 400
/// callers, and sends about 800 loads in vain.
#[tokio::test(start_paused = true)]
async fn a_small_source_serves_nearly_its_capacity_and_works_little_in_vain() {
    // The last two numbers are the callers served and the loads in vain of the baseline, on average over the seeds.
    let cases: [(usize, usize, Cost, usize, usize); 5] = [
        (1, 1, |_| 25, 1_200, 73),
        (3, 4, |_| 100, 1_141, 125),
        (10, 4, |_| 100, 1_007, 209),
        (3, 4, |random| 1 + random * 2, 1_031, 129),
        (3, 16, |_| 400, 972, 130),
    ];
    for (case, (count, workers, cost, served_before, in_vain_before)) in cases.into_iter().enumerate() {
        let mut served = 0;
        let mut in_vain = 0;
        for seed in SEEDS {
            let callers = Callers::new(seed, Limit::Adaptive, count, SimulatedSource::new(workers, cost));
            served += callers.served(80, SECOND * 30).await / SEEDS.count();
            let (asked, answered) = callers.nodes.take_counts();
            in_vain += (asked - answered) / SEEDS.count();
        }
        assert!(served * 100 >= served_before * 95, "case {case}: {served} served");
        assert!(in_vain * 100 <= in_vain_before * 110, "case {case}: {in_vain} in vain");
    }
}
