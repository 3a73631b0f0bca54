//! The TTL-only near cache: a short-lived, in-process cache of results.
//!
//! Nodes do not send invalidations to it, so a stale entry can be served until it expires. Only writes through
//! this client invalidate it immediately.
//!
//! The client does not know which group names are aliases of each other, so a write invalidates the key in every group.
//! In unrelated groups this costs one extra miss.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use moka::sync::Cache;
use parking_lot::RwLock;
use tokio::time::Instant;

use crate::answer::{Lookup, Source};

/// The largest staleness bound that a cluster can have. No node serves a removed value for longer, so the near cache
/// should not either.
const MAX_AGE: Duration = Duration::from_secs(60);

/// The approximate size of an entry without its key and value, in bytes.
const ENTRY_OVERHEAD: usize = 500;

/// The number of partitions with their own write counter. A result is not cached if its partition was written to while
/// the request was in flight.
const PARTITIONS: usize = 256;

/// The maximum number of new entries that moka buffers before it counts them toward the capacity.
const MAX_UNCOUNTED: u64 = 384;

/// The limits of the near cache.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) max_bytes: u64,
    pub(crate) max_age: Duration,
}

/// Cached results, by group and key.
pub(crate) struct NearCache {
    entries: Cache<Vec<u8>, Entry>,
    max_age: Duration,
    /// Values of at least this size are counted immediately, because a few hundred of them would exceed the capacity.
    large_bytes: u64,
    /// Every group name that has had an entry, with the hits that no node has heard of yet.
    groups: RwLock<BTreeMap<String, Arc<AtomicU32>>>,
    hasher: RandomState,
    /// The number of writes through this client, per partition.
    write_counts: Box<[AtomicU64]>,
}

#[derive(Clone)]
struct Entry {
    lookup: Lookup,
    stored_at: Instant,
    expires_at: Instant,
    group_hits: Arc<AtomicU32>,
}

/// A cache miss, with the write count of the key's partition at the time of the lookup.
pub(crate) struct Miss {
    name: Vec<u8>,
    partition: usize,
    write_count: u64,
}

/// Invalidates the written keys when dropped, whether or not the write succeeded.
pub(crate) struct InvalidateOnDrop<'a> {
    near: &'a NearCache,
    /// `None`: all keys.
    keys: Option<Vec<Bytes>>,
}

impl std::fmt::Debug for NearCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NearCache").field("max_age", &self.max_age).finish_non_exhaustive()
    }
}

impl NearCache {
    pub(crate) fn new(bounds: Bounds) -> Self {
        let max_age = bounds.max_age.min(MAX_AGE);
        let weight = |name: &Vec<u8>, entry: &Entry| entry_weight(&entry.lookup, name.len());
        let entries = Cache::builder().max_capacity(bounds.max_bytes).weigher(weight).time_to_live(max_age);
        let write_counts = (0..PARTITIONS).map(|_| AtomicU64::new(0)).collect();
        NearCache {
            entries: entries.build(),
            max_age,
            large_bytes: large_entry_bytes(bounds.max_bytes),
            groups: RwLock::default(),
            hasher: RandomState::new(),
            write_counts,
        }
    }

    /// Returns the cached result for a key, with its age and TTL updated.
    ///
    /// # Errors
    /// Returns a [`Miss`], to be passed to [`NearCache::store`] with the node's response.
    pub(crate) fn look_up(&self, group: &str, key: &[u8]) -> Result<Lookup, Miss> {
        // Read the counter before the lookup, to detect a write that completes during it.
        let miss = self.miss(group, key);
        let now = Instant::now();
        match self.entries.get(&miss.name).filter(|entry| now < entry.expires_at) {
            Some(entry) => {
                entry.group_hits.fetch_add(1, Ordering::Relaxed);
                Ok(entry.lookup.aged(now.duration_since(entry.stored_at)))
            }
            None => Err(miss),
        }
    }

    /// The hits in a group since the last call.
    pub(crate) fn take_hits(&self, group: &str) -> u32 {
        self.groups.read().get(group).map_or(0, |hits| hits.swap(0, Ordering::Relaxed))
    }

    /// To be called before the key is requested from a node.
    pub(crate) fn miss(&self, group: &str, key: &[u8]) -> Miss {
        let partition = self.partition(key);
        let write_count = self.write_counts[partition].load(Ordering::Acquire);
        Miss { name: entry_name(group, key), partition, write_count }
    }

    /// Caches a result, unless this client has written to the same partition since the miss.
    pub(crate) fn store(&self, group: &str, miss: &Miss, lookup: &Lookup) {
        let answer = &lookup.answer;
        // Stale results are not cached, nor is "not found" without a TTL.
        let default_ttl = if answer.bytes.is_some() { self.max_age } else { Duration::ZERO };
        let ttl = answer.ttl.unwrap_or(default_ttl).min(self.max_age);
        let is_unchanged = || self.write_counts[miss.partition].load(Ordering::Acquire) == miss.write_count;
        if ttl.is_zero() || answer.source == Source::Stale || !is_unchanged() {
            return;
        }
        let known = self.groups.read().get(group).cloned();
        let group_hits =
            known.unwrap_or_else(|| self.groups.write().entry(group.to_owned()).or_default().clone());
        let stored_at = Instant::now();
        let lookup = lookup.detached();
        let is_large = lookup.bytes.as_ref().is_some_and(|bytes| bytes.len() as u64 >= self.large_bytes);
        self.entries
            .insert(miss.name.clone(), Entry { lookup, stored_at, expires_at: stored_at + ttl, group_hits });
        if is_large {
            self.entries.run_pending_tasks();
        }
        // A write that completed between the check above and the insertion did not invalidate this entry.
        if !is_unchanged() {
            self.entries.invalidate(&miss.name);
        }
    }

    /// Starts a write to these keys. Drop the guard when the write completes.
    pub(crate) fn start_write(&self, keys: &[Bytes]) -> InvalidateOnDrop<'_> {
        InvalidateOnDrop { near: self, keys: Some(keys.to_vec()) }
    }

    /// Starts a Flush. Drop the guard when it completes.
    pub(crate) fn start_flush(&self) -> InvalidateOnDrop<'_> {
        InvalidateOnDrop { near: self, keys: None }
    }

    /// The partition of a key, the same in all groups.
    fn partition(&self, key: &[u8]) -> usize {
        self.hasher.hash_one(key) as usize % PARTITIONS
    }
}

impl Drop for InvalidateOnDrop<'_> {
    fn drop(&mut self) {
        match &self.keys {
            Some(keys) => {
                for key in keys {
                    self.near.write_counts[self.near.partition(key)].fetch_add(1, Ordering::AcqRel);
                }
                for group in self.near.groups.read().keys() {
                    keys.iter().for_each(|key| self.near.entries.invalidate(&entry_name(group, key)));
                }
            }
            None => {
                for count in &self.near.write_counts {
                    count.fetch_add(1, Ordering::AcqRel);
                }
                self.near.entries.invalidate_all();
            }
        }
    }
}

/// The memory that an entry takes, given the size of what it has besides its result.
pub(crate) fn entry_weight(lookup: &Lookup, other_bytes: usize) -> u32 {
    let bytes =
        lookup.bytes.as_ref().map_or(0, Bytes::len) + lookup.content_type.as_ref().map_or(0, String::len);
    u32::try_from(bytes + other_bytes + ENTRY_OVERHEAD).unwrap_or(u32::MAX)
}

/// The size from which an entry must be counted immediately, so that uncounted ones take at most a tenth of the limit.
pub(crate) fn large_entry_bytes(max_bytes: u64) -> u64 {
    max_bytes / MAX_UNCOUNTED / 10
}

/// Encodes a group and key as one unambiguous cache key.
pub(crate) fn entry_name(group: &str, key: &[u8]) -> Vec<u8> {
    [&group.len().to_le_bytes()[..], group.as_bytes(), key].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::answer::Answer;

    const SECOND: Duration = Duration::from_secs(1);

    fn near() -> NearCache {
        NearCache::new(Bounds { max_bytes: 1 << 20, max_age: SECOND * 5 })
    }

    fn answer(bytes: Option<&'static str>, ttl: Option<Duration>) -> Lookup {
        let bytes = bytes.map(Bytes::from);
        Answer { bytes, source: Source::Main, age: SECOND, ttl, source_version: None }.into()
    }

    fn put(near: &NearCache, group: &str, key: &str, answer: &Lookup) {
        near.store(group, &near.look_up(group, key.as_bytes()).expect_err("it is not there"), answer);
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_expires_after_its_ttl_or_the_maximum_age() {
        let near = near();
        put(&near, "g", "short", &answer(Some("a"), Some(SECOND * 2)));
        put(&near, "g", "long", &answer(Some("b"), None));
        put(&near, "g", "nothing", &answer(None, Some(SECOND * 2)));
        put(&near, "g", "unkept", &answer(None, None));
        tokio::time::advance(SECOND).await;
        let aged = near.look_up("g", b"short").ok().expect("a hit");
        assert_eq!((aged.age, aged.ttl), (SECOND * 2, Some(SECOND)));
        assert_eq!(near.look_up("g", b"nothing").ok().expect("a hit").bytes, None);
        assert!(near.look_up("g", b"unkept").is_err() && near.look_up("gs", b"hort").is_err());
        tokio::time::advance(SECOND).await;
        assert!(near.look_up("g", b"short").is_err() && near.look_up("g", b"nothing").is_err());
        tokio::time::advance(SECOND * 3).await;
        assert!(near.look_up("g", b"long").is_err());
    }

    /// Catches: an answer that is stored although a Remove has ended since the Get was sent.
    #[test]
    fn the_result_of_a_get_from_before_a_write_is_not_cached() {
        let near = near();
        put(&near, "g", "a", &answer(Some("old"), None));
        put(&near, "g", "b", &answer(Some("old"), None));
        let change = near.start_write(&[Bytes::from("a")]);
        assert!(near.look_up("g", b"a").is_ok(), "it has not succeeded yet");
        drop(change);
        let miss = near.look_up("g", b"a").expect_err("it is forgotten");
        drop(near.start_write(&[Bytes::from("a")]));
        near.store("g", &miss, &answer(Some("old"), None));
        assert!(near.look_up("g", b"a").is_err());
        assert!(near.look_up("g", b"b").is_ok());
        drop(near.start_flush());
        assert!(near.look_up("g", b"b").is_err());
    }

    /// Fails if a write under one group name leaves the old value cached under an alias, or lets an in-flight Get under
    /// the alias cache it.
    #[test]
    fn a_write_invalidates_the_key_under_every_alias_of_its_group() {
        let near = near();
        put(&near, "users", "a", &answer(Some("old"), None));
        put(&near, "people", "a", &answer(Some("old"), None));
        put(&near, "people", "b", &answer(Some("other"), None));
        let miss = near.look_up("persons", b"a").expect_err("it is not there");
        drop(near.start_write(&[Bytes::from("a")]));
        near.store("persons", &miss, &answer(Some("old"), None));
        assert!(["users", "people", "persons"].iter().all(|name| near.look_up(name, b"a").is_err()));
        assert!(near.look_up("people", b"b").is_ok());
    }

    /// Fails if an entry keeps the message that contained its value, or if new entries are not counted for some time.
    #[test]
    fn the_values_take_no_more_memory_than_the_limit() {
        let near = near();
        let message = Bytes::from(vec![b'v'; 64 << 10]);
        for n in 0..100 {
            let part = Answer { bytes: Some(message.slice(..32 << 10)), ..answer(None, None).answer }.into();
            put(&near, "g", &n.to_string(), &part);
            let kept = near
                .entries
                .iter()
                .map(|(_, entry)| entry.lookup.answer.bytes.map_or(0, |bytes| bytes.len()));
            assert!(kept.sum::<usize>() <= 1 << 20);
        }
        assert!(message.is_unique(), "an entry shares the message");
    }
}
