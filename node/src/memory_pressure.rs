//! Makes cached entries give up memory while the process is close to its container's limit.
//!
//! A node counts what it allocates, but not the gaps in its heap. They grow when a full cache changes its mix of sizes,
//! and can then fill the margin that a large value needs to overdraw its budget. Nor does it count all buffers of its
//! sockets, which cgroup v2 charges to the container.

use std::time::Duration;

use groupcache_member::memory::{Memory, cgroup};
use groupcache_memory::table_budget::TableBudget;
use groupcache_process::process_metrics::resident_bytes;
use tokio::time::sleep;

/// The time between two readings, and the same while the process is below half of the threshold.
const INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Entries give up memory once less than 1/3 is free of what the groups leave: at 90% of the limit, if they have 70%.
const FREE_DIVISOR: u64 = 3;

/// They give up at most 1/8 of the limit, which is more than the gaps take.
const MAX_ROOM_DIVISOR: u64 = 8;

/// When entries must leave memory free, and how much at most.
struct Room {
    threshold: u64,
    max_bytes: u64,
}

impl Room {
    fn new(memory: Memory) -> Self {
        let threshold = memory.limit - (memory.limit - memory.groups) / FREE_DIVISOR;
        Room { threshold, max_bytes: memory.limit / MAX_ROOM_DIVISOR }
    }

    /// The room to request if the process uses this much, although entries already leave some.
    fn needed(&self, used: u64, left: u64) -> u64 {
        if used > self.threshold { (left + used - self.threshold).min(self.max_bytes) } else { 0 }
    }
}

/// Watches the resident memory and the sockets, until this is dropped. It is only right for a node that has its process
/// to itself.
pub(crate) async fn relieve_forever(memory: Memory, tables: TableBudget) {
    if resident_bytes().is_none() {
        tracing::warn!("the resident memory cannot be read, so no entries are evicted near the memory limit");
    }
    let room = Room::new(memory);
    loop {
        // A reading fails while the process has no free file descriptor.
        let Some(resident) = resident_bytes() else {
            sleep(INTERVAL).await;
            continue;
        };
        let sockets = cgroup::socket_bytes().unwrap_or(0);
        let left = tables.extra_room();
        let needed = room.needed(resident + sockets, left);
        if needed > 0 && left == 0 {
            tracing::info!(
                resident,
                sockets,
                limit = memory.limit,
                "evicting entries to stay within the memory limit"
            );
        }
        tables.request_room(needed);
        let is_idle = resident + sockets < room.threshold / 2;
        sleep(if is_idle { IDLE_INTERVAL } else { INTERVAL }).await;
    }
}

#[cfg(test)]
mod tests {
    use groupcache_member::memory::Origin;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn room(groups_mib: u64) -> Room {
        Room::new(Memory { limit: 1_000 * MIB, groups: groups_mib * MIB, origin: Origin::ControlGroup })
    }

    #[test]
    fn entries_stay_below_the_threshold_whatever_the_share_of_the_groups() {
        for (groups_mib, resident_mib) in [(700, 900), (880, 960)] {
            let room = room(groups_mib);
            assert_eq!(room.needed(resident_mib * MIB, MIB), 0);
            assert_eq!(room.needed((resident_mib + 1) * MIB, MIB), 2 * MIB);
        }
    }

    #[test]
    fn the_room_is_bounded() {
        assert_eq!(room(700).needed(950 * MIB, 100 * MIB), 125 * MIB);
    }
}
