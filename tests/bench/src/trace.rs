//! Compares hit ratios on a recorded trace: this cache, other stores, and an exact LRU, which this cache should match.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ahash::RandomState;
use anyhow::{Context, ensure};
use bytes::Bytes;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::settings::Settings;
use groupcache_group::group::Group;
use groupcache_store::value::Key;
use moka::policy::EvictionPolicy;
use quick_cache::sync::DefaultLifecycle;
use quick_cache::{OptionsBuilder, UnitWeighter};
use serde::Serialize;
use tokio::runtime::Builder;
use tokio::time::Instant;

/// The sizes of the cache, in percent of the keys in the trace.
pub const PERCENT: [usize; 4] = [1, 5, 10, 25];

/// The fraction of quick_cache reserved for reused keys, at which it beats LRU on such traces.
const HOT: f64 = 0.9;

/// More memory than a trace's keys take, so that only their number is limited.
const MAX_BYTES: u64 = 1 << 36;

/// The size of a key in a trace: a big-endian word.
const WORD: usize = 4;

/// The hit ratios of one policy for the whole trace, at each size in [`PERCENT`].
#[derive(Clone, Debug, Serialize)]
pub struct HitRatios {
    /// The policy.
    pub name: String,
    /// The percentage of hits, including the cold start.
    pub percent: Vec<f64>,
}

/// A cache with a fixed capacity in keys. It returns whether the key was cached, and adds it.
type Access = Box<dyn FnMut(u32) -> bool>;

/// Runs the trace in `file` with each policy and size.
///
/// # Errors
/// If the file cannot be read or is not a trace.
pub fn run(file: &Path) -> anyhow::Result<Vec<HitRatios>> {
    let trace = read(file)?;
    let keys = trace.iter().collect::<HashSet<_>>().len();
    eprintln!("{} accesses of {keys} keys", trace.len());

    let ratios = |name: &str, cache: &dyn Fn(usize) -> anyhow::Result<Access>| {
        let percent = PERCENT.iter().map(|percent| {
            let mut access = cache((keys * percent / 100).max(1))?;
            let hits = trace.iter().filter(|key| access(**key)).count();
            Ok(hits as f64 * 100.0 / trace.len() as f64)
        });
        Ok(HitRatios { name: name.to_owned(), percent: percent.collect::<anyhow::Result<_>>()? })
    };
    [
        ratios("this cache", &ours),
        ratios("LRU, exact", &|size| Ok(lru(size))),
        ratios("moka, LRU", &|size| Ok(moka(size, EvictionPolicy::lru()))),
        ratios("moka, TinyLFU", &|size| Ok(moka(size, EvictionPolicy::tiny_lfu()))),
        ratios("quick_cache, default settings", &|size| quick(size, None)),
        ratios("quick_cache, 10 % for new keys", &|size| quick(size, Some(HOT))),
    ]
    .into_iter()
    .collect()
}

/// The keys of a trace, in the order of their accesses.
pub(crate) fn read(file: &Path) -> anyhow::Result<Vec<u32>> {
    let bytes = std::fs::read(file).with_context(|| format!("reading {}", file.display()))?;
    let (words, rest) = bytes.as_chunks::<WORD>();
    ensure!(rest.is_empty() && !words.is_empty(), "{} is not a sequence of 4-byte keys", file.display());
    Ok(words.iter().map(|word| u32::from_be_bytes(*word)).collect())
}

/// The size that a key's value is given, because a trace has none: 3 to 12 KiB.
pub(crate) fn value_bytes(key: u32) -> usize {
    (3 << 10) + (key.wrapping_mul(0x9E37_79B9) >> 8) as usize % (9 << 10)
}

fn ours(size: usize) -> anyhow::Result<Access> {
    let runtime = Builder::new_current_thread().enable_time().build()?;
    let loader = FnLoader::new("trace", |_| async { Ok(Loaded::value(Bytes::new())) });
    let settings =
        Settings { hot_percent: 0, max_keys: Some(size as u64), ..Settings::new("trace", MAX_BYTES) };
    let group = Group::alone(settings, Arc::new(loader));
    let deadline = Instant::now() + Duration::from_secs(3_600);
    Ok(Box::new(move |number| {
        let number = number.to_be_bytes();
        group.cached(&number, Origin::Client).is_some() || {
            let key = Key::new(number.to_vec(), WORD);
            if let Ok(key) = key {
                // A load that fails keeps nothing, so the next access misses, too.
                let _ = runtime.block_on(group.get_uncached(key, Origin::Client, deadline));
            }
            false
        }
    }))
}

fn lru(size: usize) -> Access {
    let mut used = HashMap::new();
    let mut order = BTreeMap::new();
    let mut now = 0_u64;
    Box::new(move |key| {
        now += 1;
        let before = used.insert(key, now);
        if let Some(before) = before {
            order.remove(&before);
        } else if used.len() > size
            && let Some((_, oldest)) = order.pop_first()
        {
            used.remove(&oldest);
        }
        order.insert(now, key);
        before.is_some()
    })
}

fn moka(size: usize, policy: EvictionPolicy) -> Access {
    let cache = moka::sync::Cache::builder()
        .max_capacity(size as u64)
        .eviction_policy(policy)
        .build_with_hasher(RandomState::new());
    Box::new(move |key| {
        let hit = cache.get(&key).is_some();
        if !hit {
            cache.insert(key, ());
            cache.run_pending_tasks();
        }
        hit
    })
}

fn quick(size: usize, hot: Option<f64>) -> anyhow::Result<Access> {
    let mut options = OptionsBuilder::new();
    options.estimated_items_capacity(size).weight_capacity(size as u64).shards(1);
    if let Some(hot) = hot {
        options.hot_allocation(hot);
    }
    let options = options.build().context("quick_cache refuses this size")?;
    let hasher = RandomState::new();
    let lifecycle = DefaultLifecycle::default();
    let cache = quick_cache::sync::Cache::with_options(options, UnitWeighter, hasher, lifecycle);
    Ok(Box::new(move |key| {
        let hit = cache.get(&key).is_some();
        if !hit {
            cache.insert(key, ());
        }
        hit
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exact_lru_evicts_the_least_recently_used_key() {
        let mut access = lru(2);
        let hits: Vec<bool> = [1, 2, 1, 3, 1, 2].map(&mut access).to_vec();
        assert_eq!(hits, [false, false, true, false, true, false]);
    }
}
