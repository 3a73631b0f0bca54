//! Tests the limit with sources that refuse loads: those of one tenant, or those beyond their capacity.

use super::comparison::{Callers, SEEDS};
use super::*;

/// Which loads a source refuses.
#[derive(Clone, Copy, Debug)]
pub(super) enum Refuses {
    Nothing,
    /// This percentage of the keys.
    Tenant(u64),
    /// Those beyond this many in progress.
    BeyondConcurrency(usize),
    /// Those beyond 40 a second, after a burst of this many.
    BeyondRate(u32),
}

/// Decides which loads are refused.
pub(super) struct Gate {
    pub(super) refuses: Refuses,
    /// When the loads in progress end.
    ends: Vec<Instant>,
    /// When the token bucket is full again.
    refilled: Instant,
}

impl Gate {
    pub(super) fn new() -> Self {
        Gate { refuses: Refuses::Nothing, ends: Vec::new(), refilled: Instant::now() }
    }

    /// Whether the source takes a load that would end at `end`.
    pub(super) fn admits(&mut self, key: u64, end: Instant) -> bool {
        let now = Instant::now();
        match self.refuses {
            Refuses::Nothing => true,
            Refuses::Tenant(percent) => xxh64(&key.to_be_bytes()) % 100 >= percent,
            Refuses::BeyondConcurrency(most) => {
                self.ends.retain(|end| *end > now);
                let has_room = self.ends.len() < most;
                self.ends.extend(has_room.then_some(end));
                has_room
            }
            Refuses::BeyondRate(burst) => {
                let interval = SECOND / 40;
                let has_token = self.refilled < now + interval * burst;
                if has_token {
                    self.refilled = self.refilled.max(now) + interval;
                }
                has_token
            }
        }
    }
}

fn callers(seed: u64, count: usize, cost: Cost, refuses: Refuses) -> Callers {
    let mut source = SimulatedSource::new(0, cost);
    source.gate.refuses = refuses;
    Callers::new(seed, Limit::Adaptive, count, source)
}

/// Also covers the circuit breaker, which sees the refusals of a slow source before its first answers.
#[tokio::test(start_paused = true)]
async fn a_tenant_that_is_refused_does_not_harm_other_keys() {
    let cases: [(usize, Cost, u64); 6] = [
        (1, |_| 20, 33),
        (1, |_| 100, 33),
        (1, |random| 50 + random, 25),
        (1, |random| 400 + 2 * random, 33),
        (3, |random| 50 + random, 33),
        (3, |random| 200 + 2 * random, 25),
    ];
    let mut harmed = Vec::new();
    for (case, (count, cost, percent)) in cases.into_iter().enumerate() {
        for seed in SEEDS {
            let callers = callers(seed, count, cost, Refuses::Tenant(percent));
            let served = callers.served(75, SECOND * 25).await;
            let others = 75 * 25 * (100 - percent as usize) / 100;
            if served * 10 < others * 9 {
                harmed.push(format!("case {case}, seed {seed}: {served} of about {others}"));
            }
        }
    }
    assert!(harmed.is_empty(), "{harmed:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_is_refused_after_an_overload_does_not_harm_other_keys() {
    for seed in SEEDS {
        let callers = callers(seed, 1, |random| 50 + random, Refuses::BeyondConcurrency(4));
        callers.arrive(75, SECOND * 10).await;
        callers.nodes.source.lock().gate.refuses = Refuses::Tenant(33);
        callers.arrive(75, SECOND * 10).await;
        let served = callers.served(75, SECOND * 20).await;
        assert!(served >= 900, "seed {seed}: {served} of about 1000");
    }
}

/// The source can answer 40 loads a second, and is asked for 80.
#[tokio::test(start_paused = true)]
async fn timeouts_lower_the_limit_while_a_tenant_is_refused() {
    for seed in SEEDS {
        let callers = Callers::new(seed, Limit::Adaptive, 1, SimulatedSource::new(1, |_| 25));
        callers.nodes.source.lock().gate.refuses = Refuses::Tenant(33);
        callers.arrive(120, SECOND * 10).await;
        let served = callers.served(120, SECOND * 20).await;
        assert!(served * 10 >= 20 * 40 * 8, "seed {seed}: {served} served");
    }
}

/// Each source can answer 40 loads a second, and is asked for 80 from a cold start.
#[tokio::test(start_paused = true)]
async fn overloaded_sources_refuse_no_more_loads_in_total_than_if_every_refusal_counted() {
    // The last two numbers are the callers served and the loads refused if every refusal lowers the limit, on
    // average over the seeds.
    let cases: [(usize, Cost, Refuses, usize, usize); 6] = [
        (1, |random| 50 + random, Refuses::BeyondConcurrency(4), 2_200, 971),
        (1, |random| 350 + random, Refuses::BeyondConcurrency(16), 2_440, 380),
        (1, |random| 50 + random, Refuses::BeyondRate(40), 2_360, 1_013),
        (3, |random| 350 + random, Refuses::BeyondConcurrency(16), 2_418, 550),
        (3, |random| 350 + random, Refuses::BeyondRate(5), 2_403, 617),
        (10, |random| 350 + random, Refuses::BeyondConcurrency(16), 2_401, 1_271),
    ];
    let mut all_refused = 0;
    let mut all_refused_before = 0;
    for (case, (count, cost, refuses, served_before, refused_before)) in cases.into_iter().enumerate() {
        let mut served = 0;
        let mut refused = 0;
        for seed in SEEDS {
            let callers = callers(seed, count, cost, refuses);
            served += callers.served(80, SECOND * 60).await / SEEDS.count();
            let (asked, answered) = callers.nodes.take_counts();
            refused += (asked - answered) / SEEDS.count();
        }
        // Trials cost some loads, and their results vary. If refusals never counted, twice as many would be refused.
        assert!(served * 100 >= served_before * 85, "case {case}: {served} served");
        assert!(refused * 100 <= refused_before * 150, "case {case}: {refused} refused");
        all_refused += refused;
        all_refused_before += refused_before;
    }
    assert!(all_refused <= all_refused_before, "{all_refused} refused instead of {all_refused_before}");
}
