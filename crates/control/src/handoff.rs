//! The time that a stopping node gets for its handoff. The node and its pod's grace period must agree on it.

use std::time::Duration;

/// The time for a ring change to reach all nodes, and for a retry.
const BASE_SECONDS: u64 = 30;

/// About half of the rate at which the smallest entries move.
const BYTES_PER_SECOND: u64 = 8 << 20;

/// Cluster autoscalers wait ten minutes for a pod by default, and a node pool upgrade should not take hours.
const MAX_SECONDS: u64 = 600;

/// For a pod without a memory limit. It is short, because the deletion of a namespace waits for half a grace period.
const DEFAULT_SECONDS: u64 = 60;

/// The longest that a node with this memory limit waits for the new owners of its entries, after its drain delay.
#[must_use]
pub fn handoff_time(memory_limit: Option<u64>) -> Duration {
    let seconds = memory_limit.map_or(DEFAULT_SECONDS, |bytes| BASE_SECONDS + bytes / BYTES_PER_SECOND);
    Duration::from_secs(seconds.min(MAX_SECONDS))
}
