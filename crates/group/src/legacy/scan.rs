//! Lists and counts the keys of a key-value group.

use std::collections::BinaryHeap;
use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use groupcache_cluster::answer::Origin;
use groupcache_cluster::simulation::USES_BLOCKING_THREADS;
use groupcache_ring::hash::xxh64;
use groupcache_store::cache::StoredEntry;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep_until};

use crate::legacy::KeyValueGroup;

/// The values that are read at the same time while keys are counted may have this size together.
const COUNTING_BYTES: usize = 8 << 20;

/// The maximum number of keys that are read at the same time for that.
const COUNTING_KEYS: usize = 32;

impl KeyValueGroup {
    /// How many of these keys have a value.
    pub(crate) async fn count_present(&self, keys: Vec<Key>, deadline: Instant) -> usize {
        let engine = &self.engine;
        let (held, others): (Vec<Key>, Vec<Key>) =
            keys.into_iter().partition(|key| self.held_item(key.as_bytes()).is_some());
        if !engine.has_shares() {
            return held.len();
        }
        let at_once = (COUNTING_BYTES / self.settings().max_value_bytes.max(1)).clamp(1, COUNTING_KEYS);
        let is_present = |key: Key| async move {
            self.read_from_holders(engine, &key, false).await.is_some_and(|reading| reading.entry.is_some())
        };
        let answers =
            stream::iter(others).map(is_present).buffer_unordered(at_once).take_until(sleep_until(deadline));
        answers.fold(held.len(), |count, is_present| ready(count + usize::from(is_present))).await
    }

    /// Lists keys in hash order; `None` if this node cannot currently list all keys.
    pub(crate) async fn keys(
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

    /// Like [`KeyValueGroup::keys`], for this node's keys. Scans all entries on a blocking thread, while Gets continue.
    pub(super) async fn own_keys(
        self: &Arc<Self>,
        from: u64,
        limit: usize,
        is_wanted: impl Fn(&[u8]) -> bool + Send + 'static,
    ) -> Option<Vec<(u64, Key)>> {
        let permit = self.list_permits.clone().acquire_owned().await.ok()?;
        let (state, now) = (self.state.load_full(), self.leases.clock().now());
        let holds_all = state.answers_whole(self) && state.may_serve_to(Origin::Client, now);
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
        if USES_BLOCKING_THREADS { tokio::task::spawn_blocking(list).await.ok() } else { Some(list()) }
    }
}
