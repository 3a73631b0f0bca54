//! Flushes the groups of a large transaction as soon as it commits, while the feed is still receiving its rows.
//!
//! Streaming a transaction takes about as long as running it, and all later commits queue behind it. Its groups must be
//! flushed anyway, so they are flushed early and repeatedly until the feed reaches the commit.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::peer::PurgeTarget;
use groupcache_group::groups::Groups;
use groupcache_postgres::feed::observer::Observer;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::feeds::removing::remove_from;
use crate::feeds::state::{Failures, POLL_INTERVAL};

/// The interval between early Flushes. Later commits are delayed by this plus one poll interval.
const PAUSE: Duration = Duration::from_secs(3);

/// Transaction IDs, each with the groups that it will flush.
pub(super) type PendingFlushes = Mutex<Vec<(u32, Vec<Arc<str>>)>>;

/// Runs until the server stops responding or a Flush fails. Early Flushes are not counted in the metrics.
pub(super) async fn flush_early(
    pending: &PendingFlushes,
    observer: &Observer,
    groups: &Groups,
) -> Result<Infallible, Failures> {
    loop {
        sleep(POLL_INTERVAL).await;
        let pending = pending.lock().clone();
        let mut outdated = BTreeSet::new();
        for (transaction, names) in pending {
            if observer.has_committed(transaction).await? {
                outdated.extend(names);
            }
        }
        for name in &outdated {
            if let Some(group) = groups.get(&**name) {
                remove_from(groups, &group, PurgeTarget::Group).await?;
            }
        }
        if !outdated.is_empty() {
            sleep(PAUSE).await;
        }
    }
}
