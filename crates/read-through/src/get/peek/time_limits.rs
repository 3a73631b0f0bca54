//! How long peeks may delay a load.

use std::time::Duration;

/// The usual time for all previous owners of a key, and the least in any case.
const MIN_TIME: Duration = Duration::from_millis(50);

/// The time for one zone replica. After a crash, the peek also opens a connection to a busy node.
const ZONE_REPLICA_TIME: Duration = Duration::from_millis(200);

/// So many zone replicas may time out for one key.
const ZONE_TIMEOUTS: u32 = 2;

pub(super) struct TimeLimits {
    pub(super) per_node: Duration,
    pub(super) total: Duration,
}

impl TimeLimits {
    /// `extension` is for nodes that are short of CPU. A quota pauses them for up to 100 ms at a time, most of all
    /// during a handoff.
    pub(super) fn new(has_zone_copies: bool, extension: Duration, available: Duration) -> Self {
        let (usual, timeouts) =
            if has_zone_copies { (ZONE_REPLICA_TIME, ZONE_TIMEOUTS) } else { (MIN_TIME, 1) };
        let total = usual.saturating_add(extension).saturating_mul(timeouts).min(available);
        TimeLimits { per_node: (total / timeouts).max(MIN_TIME), total: total.max(MIN_TIME) }
    }
}
