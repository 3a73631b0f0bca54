//! Complete runs: they are reproducible, the guarantees hold, and the checker detects violations.

mod compression;
mod exemption;
mod healing;
mod near;
mod wire;
mod writes;
mod zones;

use groupcache_cluster::simulation::Rule;
use groupcache_sim::world::{Options, Outcome};
use groupcache_sim::{messages, mutations};

/// A few seeds; `cargo xtask sim` runs hundreds.
const SEEDS: std::ops::Range<u64> = 1..5;

fn run(seed: u64) -> Outcome {
    messages::run(seed, &Options::default())
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let runs = [11, 11, 12].map(run);
    assert!(runs[0].stats.events > 10_000);
    assert_eq!(runs[0].digest, runs[1].digest);
    assert_eq!(runs[0].stats, runs[1].stats);
    assert_ne!(runs[0].digest, runs[2].digest);
}

#[test]
fn earlier_runs_in_the_same_process_do_not_change_a_run() {
    // In this run pods are lost and processes crash while calls are running.
    let seed = 13;
    let first = run(seed);
    for _ in 0..3 {
        // tokio numbers tasks per process, and a runtime that shuts down drops its tasks in an order that depends on
        // these numbers.
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async { tokio::spawn(async {}).await }).expect("a task");
        assert_eq!(run(seed).digest, first.digest);
    }
}

#[test]
fn every_guarantee_holds_with_and_without_faults() {
    for seed in SEEDS {
        let outcome = run(seed);
        assert!(outcome.violations.is_empty(), "seed {seed}: {:?}", outcome.violations);
        let stats = outcome.stats;
        assert!(stats.succeeded > 100 && stats.hot_hits > 100 && stats.across > 20, "{stats}");
        assert_eq!(stats.steady.0, stats.steady.1, "a Remove failed without a fault");
        assert!(stats.faults.values().sum::<u64>() > 2, "{stats}");
    }
}

#[test]
fn disabling_a_rule_violates_its_guarantee() {
    for (rule, guarantee) in [
        (Rule::GenerationCheck, "P1"),
        (Rule::PeersReadMainCache, "K6"),
        (Rule::OwnDeadline, "flight"),
        (Rule::OneLoad, "P4"),
        (Rule::SecondOwner, "P4"),
    ] {
        let result = mutations::run_without(messages::run, rule, 1, 10);
        let violated = result.outcome.map(|outcome| outcome.violations[0].guarantee);
        assert_eq!(violated, Some(guarantee), "{rule:?}");
    }
}
