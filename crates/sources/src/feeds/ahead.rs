//! Empties the groups of a large transaction as soon as it has committed, although the feed is still within its rows.
//!
//! The server needs about as long again to send a transaction as to make it, and all later commits wait behind it. Its
//! groups have to be emptied anyway. So that is done ahead, and repeated until the feed has reached the commit.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use groupcache_group::groups::Groups;
use groupcache_postgres::feed::observer::Observer;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::feeds::removing::remove_from;
use crate::feeds::state::{Failures, POLL_INTERVAL};

/// The pause between two such Flushes. Later commits wait this long, and one poll more.
const PAUSE: Duration = Duration::from_secs(3);

/// The numbers of transactions, each with the groups that it will empty.
pub(super) type PendingFlushes = Mutex<Vec<(u32, Vec<Arc<str>>)>>;

/// Runs until the server does not answer, or a Flush fails. The feed counts only the Flush for the commit itself.
pub(super) async fn empty_ahead(
    pending: &PendingFlushes,
    observer: &Observer,
    groups: &Groups,
) -> Result<Infallible, Failures> {
    loop {
        sleep(POLL_INTERVAL).await;
        let (pending, mut outdated) = (pending.lock().clone(), BTreeSet::new());
        for (transaction, names) in pending {
            if observer.has_committed(transaction).await? {
                outdated.extend(names);
            }
        }
        for name in &outdated {
            if let Some(group) = groups.get(&**name) {
                remove_from(groups, &group, None).await?;
            }
        }
        if !outdated.is_empty() {
            sleep(PAUSE).await;
        }
    }
}
