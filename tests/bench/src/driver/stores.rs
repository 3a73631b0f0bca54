//! The stores quick_cache and moka, with the budget, the weights and the hasher of this cache.

use ahash::RandomState;
use bytes::Bytes;
use moka::policy::EvictionPolicy;
use quick_cache::sync::DefaultLifecycle;

/// The budget of each cache, in bytes.
pub(super) const MAX_BYTES: u64 = 256 << 20;

/// The weight of an entry: the length of its key and value.
#[derive(Clone, Debug)]
pub(super) struct ByBytes;

impl quick_cache::Weighter<Bytes, Bytes> for ByBytes {
    fn weight(&self, key: &Bytes, value: &Bytes) -> u64 {
        (key.len() + value.len()) as u64
    }
}

/// An empty quick_cache for a number of entries.
pub(super) fn quick(entries: usize) -> quick_cache::sync::Cache<Bytes, Bytes, ByBytes, RandomState> {
    quick_cache::sync::Cache::with(
        entries,
        MAX_BYTES,
        ByBytes,
        RandomState::new(),
        DefaultLifecycle::default(),
    )
}

/// An empty moka cache that evicts as this cache does.
pub(super) fn moka() -> moka::sync::Cache<Bytes, Bytes, RandomState> {
    moka::sync::Cache::builder()
        .max_capacity(MAX_BYTES)
        .weigher(|key: &Bytes, value: &Bytes| u32::try_from(key.len() + value.len()).unwrap_or(u32::MAX))
        .eviction_policy(EvictionPolicy::lru())
        .build_with_hasher(RandomState::new())
}
