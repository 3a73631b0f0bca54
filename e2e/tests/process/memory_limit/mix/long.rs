//! The scenario `memory_mix` on three nodes, with 256 MiB and 1 GiB, and with 1, 8 and 64 groups.
//!
//! Guarantee: P6.

use anyhow::Result;
use groupcache_e2e::scenario::Scenario;

use super::{Setup, run};

fn run_with_limit(name: &'static str, limit_mib: u64) -> Result<()> {
    let scenario = Scenario::begin(name);
    let mut summaries = Vec::new();
    for groups in [1, 8, 64] {
        summaries.push(run(name, Setup { nodes: 3, limit_mib, groups, rounds: 4 })?);
    }
    scenario.end(&summaries.join("; "));
    Ok(())
}

/// Catches: the same between nodes, and memory that grows with the number of groups.
#[test]
fn three_small_nodes_count_their_memory() {
    run_with_limit("memory_mix_small", 256).unwrap();
}

/// Catches: bounds that follow the limit, and together exceed it.
#[test]
fn three_large_nodes_count_their_memory() {
    run_with_limit("memory_mix_large", 1024).unwrap();
}
