//! A node is cut off from most others, and writes directly while its lease lasts. Another reads the keys (D2, D4).
//!
//! Random faults and calls seldom meet in that short time.

use crate::faults::Fault;
use crate::network::Network;
use crate::workload::{CallSpec, Operation};
use crate::world::World;

/// The least used keys, which seldom have a mark.
const KEYS: usize = 30;

/// In milliseconds: for a new process to cache, for Gets to fail over, and for a direct write.
const START_TIME: u64 = 450;
const FAILOVER_TIME: u64 = 350;
const WRITE_TIME: u64 = 50;

/// Returns false if there is a violation. The faults end like random ones.
pub(super) fn run<N: Network>(world: &mut World<N>) -> bool {
    let mut nodes = world.running.clone();
    let [writer, replica, reader] = [(); 3].map(|()| nodes.remove(world.faults.rng().index(nodes.len())));
    let mut faults = Vec::new();
    if world.faults.rng().permille(500) {
        faults.push(Fault::Partition(1 << writer | 1 << replica));
    } else {
        // The writer does not learn that the voters have met an unrestricted process.
        faults.extend(nodes.iter().map(|node| Fault::OneWayCut(writer, *node)));
        world.crash(reader);
        world.start(reader);
    }
    for fault in faults {
        world.faults.add_until(fault, world.shared.now() + world.shared.plan.bound);
        world.begin_fault(fault);
    }
    let steps = [
        (START_TIME, Operation::Get, reader),
        // The second Get makes a key hot.
        (0, Operation::Get, reader),
        (FAILOVER_TIME, Operation::Remove, writer),
        (WRITE_TIME, Operation::Get, reader),
    ];
    for (wait, operation, node) in steps {
        if !world.run_for(wait, false) {
            return false;
        }
        for key in (0..world.shared.plan.keys).rev().take(KEYS) {
            world.call(CallSpec {
                operation,
                keys: vec![key],
                node,
                timeout: 1000,
                cancels_after: None,
                retries: false,
            });
        }
    }
    true
}
