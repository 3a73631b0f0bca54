//! Every value that is read is the one that was stored, while dictionaries are replaced.

use groupcache_sim::world::{Options, RunSeed};
use groupcache_sim::{messages, wire};

#[test]
fn values_stay_intact_while_dictionaries_are_replaced() {
    let runs: [(RunSeed, u64); 4] =
        [(messages::run, 7), (messages::run_tagged, 14), (messages::run_direct, 21), (wire::run_near, 7)];
    for (run, seed) in runs {
        let outcome = run(seed, &Options::default());
        assert!(outcome.violations.is_empty(), "seed {seed}: {:?}", outcome.violations);
        let stats = outcome.stats;
        assert!(stats.dictionaries > 20 && stats.decompressed > 20, "seed {seed}: {stats}");
    }
}
