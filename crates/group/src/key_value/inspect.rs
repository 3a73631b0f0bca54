//! The statistics of a key-value group.

use bytes::Bytes;
use groupcache_cluster::activity::recent::{KeyRates, MAX_KEY_BYTES};
use groupcache_cluster::explanation::{Explanation, HotKey};
use groupcache_cluster::stats::Sizes;
use groupcache_store::cache::Caches;
use groupcache_store::value::Key;

pub(super) fn sizes(caches: &Caches) -> Sizes {
    let mut sizes = Sizes::default();
    sizes.main_entries = caches.main.entries();
    sizes.main_bytes = caches.main.bytes();
    sizes.hot_entries = caches.hot.entries();
    sizes.hot_bytes = caches.hot.bytes();
    sizes
}

pub(super) fn hot_key(
    KeyRates { key, gets, waits, loads }: KeyRates,
    explain: impl Fn(&Key) -> Explanation,
) -> HotKey {
    let mut key = Bytes::from(key);
    let is_cut = key.len() > MAX_KEY_BYTES;
    let known = Key::new(key.clone(), MAX_KEY_BYTES).ok().map(|key| explain(&key));
    let owner = known.as_ref().and_then(|known| known.owners.first().cloned());
    let value_bytes = known.and_then(|known| known.copy?.value().map(<[u8]>::len));
    key.truncate(MAX_KEY_BYTES);
    let mut hot = HotKey::default();
    (hot.key, hot.is_cut, hot.owner, hot.value_bytes) = (key, is_cut, owner, value_bytes);
    hot.gets = gets;
    hot.waits = waits;
    hot.loads = loads;
    hot
}
