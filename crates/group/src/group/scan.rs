//! Lists the keys of a group without a loader.

use std::collections::BinaryHeap;
use std::sync::Arc;

use bytes::Bytes;
use groupcache_ring::hash::xxh64;

use crate::cache::StoredEntry;
use crate::group::{Group, Origin};
use crate::simulation::WORKS_ASIDE;
use crate::value::Key;

impl Group {
    /// At most `limit` keys that `is_wanted` accepts, in the order of their hashes, beginning with the hash `from`. The
    /// order is the same at every node, and does not change, so that a list can be continued anywhere.
    /// Each wanted key begins with one of the `prefixes`, so that other nodes need not send the rest.
    ///
    /// `None` if this node cannot learn of all keys now, or if the group has a loader.
    pub async fn keys(
        self: &Arc<Self>,
        from: u64,
        limit: usize,
        prefixes: Vec<Bytes>,
        is_wanted: impl Fn(&[u8]) -> bool + Send + 'static,
    ) -> Option<Vec<(u64, Key)>> {
        match self.copies() {
            Some(_) => self.keys_of_all(from, limit, prefixes, is_wanted).await,
            None => self.own_keys(from, limit, is_wanted).await,
        }
    }

    /// The same for the keys at this node. Visits all entries on a thread that may block, while Gets continue.
    pub(super) async fn own_keys(
        self: &Arc<Self>,
        from: u64,
        limit: usize,
        is_wanted: impl Fn(&[u8]) -> bool + Send + 'static,
    ) -> Option<Vec<(u64, Key)>> {
        let permit = self.list_permits.clone().acquire_owned().await.ok()?;
        let (state, now) = (self.state.load_full(), self.grants.clock().now());
        let holds_all =
            self.whole.is_some() && state.answers_whole(self) && state.may_serve_to(Origin::Client, now);
        if !holds_all {
            return None;
        }
        let list = move || {
            let _permit = permit;
            // The last key is on top, and is replaced first.
            let mut first: BinaryHeap<(u64, Key)> = BinaryHeap::new();
            state.caches.main.for_each(&mut |entry: StoredEntry| {
                let hash = xxh64(entry.key_bytes());
                let is_late = first.len() >= limit && first.peek().is_none_or(|(last, _)| hash >= *last);
                if hash < from || is_late || entry.freshness.is_expired(now) || !is_wanted(entry.key_bytes())
                {
                    return;
                }
                if first.len() >= limit {
                    first.pop();
                }
                first.push((hash, entry.key()));
            });
            first.into_sorted_vec().into_iter().map(|(hash, key)| (hash, key.compact())).collect()
        };
        if WORKS_ASIDE { tokio::task::spawn_blocking(list).await.ok() } else { Some(list()) }
    }
}
