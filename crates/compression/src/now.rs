//! The time, as the caches of a node count it.

use tokio::time::Instant;

/// One reading of the node's clock.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// For expiry and the load times of entries.
    pub instant: Instant,
    /// For their usage.
    pub second: u32,
}
