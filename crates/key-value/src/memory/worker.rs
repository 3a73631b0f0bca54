//! The background task that advances the clock of uses, reports them, deletes expired entries and continues evictions.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::{Instant, timeout};

use crate::node::Node;

const TICK: Duration = Duration::from_secs(1);

/// The longest delay of a report to other nodes.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// Runs until it is dropped.
pub(crate) async fn run(node: Arc<Node>) {
    let recency = &node.table.recency;
    let interval = if node.leases.is_standalone() { TICK } else { REPORT_INTERVAL };
    let mut ticked = Instant::now();
    loop {
        if timeout(interval, recency.has_work.notified()).await.is_ok() {
            yield_now().await;
        }
        if ticked.elapsed() >= TICK {
            ticked = Instant::now();
            recency.advance(1);
        }
        node.replica.maintain_memory();
    }
}
