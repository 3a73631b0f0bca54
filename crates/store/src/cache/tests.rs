//! Tests of the caches and the bytes that they count.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use tokio::time::Instant;

use super::*;
use crate::metadata::Metadata;

mod evictions;
mod full;
mod manual;
mod model;
#[cfg(feature = "shuttle")]
mod schedules;

const MIB: u64 = 1 << 20;

fn limits(max_bytes: u64) -> Limits {
    Limits { max_bytes, ..Limits::default() }
}

/// Caches as a node has them, with a fixed hash function.
fn caches(limits: Limits) -> Caches {
    pack_medium_entries();
    Caches::new(limits, || RandomState::with_seeds(1, 2, 3, 4))
}

/// A main cache alone.
fn new_cache(max_bytes: u64, largest_entry: usize, max_keys: Option<u64>) -> Cache {
    let caches = caches(Limits { largest_entry, max_keys, ..limits(max_bytes) });
    Cache {
        shares_content_types: AtomicBool::new(false),
        store: caches.main.store.clone(),
        limit: caches.main.limit.clone(),
        hiding: Hiding::default(),
        role: Role::Main { hot: caches.hot.store.clone(), hot_limit: caches.hot.limit.clone() },
    }
}

fn key(text: &str) -> Key {
    Key::new(text.to_owned(), 1024).unwrap()
}

fn entry(bytes: usize) -> Entry {
    let outcome = Outcome::Value(vec![7; bytes].into());
    Entry { outcome, loaded: Instant::now(), expires: None, source_version: None }
}

fn keep(cache: &Cache, key: &Key, entry: &Entry) -> bool {
    let item = entry.clone().into();
    let prepared = cache.prepare(key, &item, AgingPolicy::default(), 0, Instant::now());
    prepared.is_some_and(|prepared| cache.insert(prepared, Instant::now()))
}

fn get(cache: &Cache, key: &str, second: u32, now: Instant) -> Option<Entry> {
    cache.get(key.as_bytes(), second, || Timestamp::of(now)).map(Hit::entry)
}

#[test]
fn a_hot_cache_that_borrows_uses_all_free_memory_and_gives_it_back() {
    let caches = caches(Limits { hot_percent: 50, ..limits(MIB) });
    caches.let_hot_borrow();
    for (cache, percent) in [(&caches.hot, 95), (&caches.main, 45)] {
        for number in 0..2000 {
            keep(cache, &key(&number.to_string()), &entry(1000));
            assert!(caches.main.bytes() + caches.hot.bytes() <= MIB);
        }
        assert!(cache.bytes() > MIB * percent / 100, "{}", cache.bytes());
    }
    assert!(caches.hot.bytes() > MIB * 45 / 100);
}

#[test]
fn bytes_are_counted_when_entries_are_inserted_and_removed() {
    let cache = new_cache(MIB, 0, None);
    assert!(keep(&cache, &key("a"), &entry(100)));
    assert!(keep(&cache, &key("bb"), &entry(200)));
    assert_eq!((cache.bytes(), cache.entries()), (Cache::charge(1, 0, 100) + Cache::charge(2, 0, 200), 2));
    assert!(keep(&cache, &key("a"), &entry(50)), "in place of the former one");
    assert_eq!(cache.entries(), 2);
    assert_eq!(cache.bytes(), Cache::charge(1, 0, 50) + Cache::charge(2, 0, 200));
    cache.remove(b"a");
    cache.remove(b"bb");
    cache.remove(b"cc");
    assert_eq!(cache.entries(), 0);
    assert_eq!(cache.bytes(), 0);
    assert_eq!(cache.evictions(), 0);
}

#[test]
fn metadata_is_stored_and_charged_only_with_the_entries_that_have_it() {
    let key = key("a");
    let mut metadata = Metadata::default();
    metadata.set_content_type("text/plain").unwrap();
    let now = Instant::now();
    let absent = Entry { outcome: Outcome::NotFound, ..entry(0) };
    for entry in [entry(0), entry(100), entry(10_000), absent] {
        for (metadata, extra) in [(Metadata::NONE, 0), (metadata.clone(), 14)] {
            let cache = new_cache(MIB, 0, None);
            let item = Item { entry: entry.clone(), metadata };
            let prepared = cache.prepare(&key, &item, AgingPolicy::default(), 0, now);
            assert!(cache.insert(prepared.unwrap(), now));
            assert_eq!(cache.bytes(), Cache::charge(1, 0, entry.value_bytes() + extra));
            assert_eq!(get(&cache, "a", 0, now).unwrap().outcome, entry.outcome);
            assert_eq!(cache.peek(b"a", now).unwrap().metadata, item.metadata);
            cache.remove(b"a");
            assert_eq!(cache.bytes(), 0);
        }
    }
}

#[test]
fn an_entry_that_is_prepared_but_not_inserted_is_not_charged() {
    let cache = new_cache(MIB, 0, None);
    assert!(
        cache.prepare(&key("a"), &entry(100).into(), AgingPolicy::default(), 0, Instant::now()).is_some()
    );
    assert_eq!((cache.bytes(), cache.entries(), cache.evictions()), (0, 0, 0));
}

#[test]
fn an_entry_over_an_eighth_of_the_cache_is_rejected() {
    let cache = new_cache(MIB, 0, None);
    assert!(!keep(&cache, &key("a"), &entry(128 * 1024)));
    assert!(keep(&cache, &key("a"), &entry(127 * 1024)));
}

#[test]
fn a_kept_value_does_not_keep_a_larger_buffer_alive() {
    let cache = new_cache(MIB, 0, None);
    let message = Bytes::from(vec![1; 100_000]);
    let value = message.slice(10..20_000);
    let entry = Entry { outcome: Outcome::Value(value.clone()), ..entry(0) };
    keep(&cache, &key("a"), &entry);
    let Outcome::Value(kept) = get(&cache, "a", 0, Instant::now()).unwrap().outcome else {
        panic!("a value")
    };
    assert_eq!(kept, value);
    assert_ne!(kept.as_ptr(), value.as_ptr());
}

#[test]
fn entries_displaced_by_others_count_as_evictions() {
    let cache = new_cache(MIB, 0, None);
    let kept = (0..10_000).filter(|n| keep(&cache, &key(&format!("{n}")), &entry(1_000))).count() as u64;
    assert!(cache.bytes() <= MIB);
    assert_eq!(cache.entries() + cache.evictions(), kept);
    assert!(
        cache.bytes() > MIB * 7 / 8,
        "no more entries are evicted than necessary: {} bytes stay",
        cache.bytes()
    );
    assert!(keep(&cache, &key("new"), &entry(1_000)));
    assert!(get(&cache, "new", 0, Instant::now()).is_some(), "the newest is not rejected");
}

#[test]
fn big_values_from_many_writers_stay_within_their_bound() {
    let cache = new_cache(64 * MIB, 0, None);
    let peak = AtomicU64::new(0);
    let kept = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for writer in 0..8 {
            let cache = &cache;
            let peak = &peak;
            let kept = &kept;
            scope.spawn(move || {
                for n in 0..200 {
                    let new = keep(cache, &key(&format!("{writer}-{n}")), &entry(MIB as usize));
                    kept.fetch_add(new.into(), Ordering::Relaxed);
                    peak.fetch_max(cache.bytes(), Ordering::Relaxed);
                }
            });
        }
    });
    let peak = peak.into_inner();
    let kept = kept.into_inner();
    println!("peak {:.2} of the capacity, {kept} of 1600 kept", peak as f64 / (64 * MIB) as f64);
    assert!(peak <= 64 * MIB, "{peak}");
    assert_eq!(kept, 1_600);
    assert!(cache.bytes() <= 64 * MIB);
    assert!(cache.entries() >= 40, "{} entries", cache.entries());
}

/// Guards against a mix of inserts and removals with reused keys stopping all evictions.
#[test]
fn removed_and_reused_keys_do_not_stop_evictions() {
    let cache = new_cache(4 * MIB, 0, None);
    for n in 0..60_000_u64 {
        let at = key(&format!("{}", n.wrapping_mul(0x9E37_79B1) % 12_000));
        keep(&cache, &at, &entry(500));
        if n % 3 == 0 {
            cache.remove(key(&format!("{}", n % 12_000)).as_bytes());
        }
    }
    assert!(cache.bytes() <= 4 * MIB);
    assert!(cache.evictions() > 10_000, "{} evictions", cache.evictions());
    assert!(keep(&cache, &key("new"), &entry(500)) && get(&cache, "new", 0, Instant::now()).is_some());
}

#[test]
fn an_older_version_does_not_replace_a_usable_newer_one() {
    let now = Instant::now();
    let minute = std::time::Duration::from_secs(60);
    let of = |version, expires| Entry { source_version: version, expires, ..entry(1) };
    let policy = AgingPolicy { stale: minute, early_percent: 0 };
    let cache = new_cache(MIB, 0, None);
    let put = |entry: &Entry, now| {
        cache.insert(cache.prepare(&key("a"), &entry.clone().into(), policy, 0, now).unwrap(), now)
    };
    assert!(put(&of(Some(7), Some(now + minute)), now));
    assert!(
        !put(&of(Some(6), None), now) && !put(&of(Some(6), None), now + minute),
        "a stale entry is still usable"
    );
    assert_eq!((get(&cache, "a", 0, now).unwrap().source_version, cache.entries()), (Some(7), 1));
    assert!(put(&of(Some(7), Some(now + minute)), now), "the same again");
    assert!(
        put(&of(Some(6), None), now + minute * 2),
        "the source went back, and the newer entry is too old"
    );
    assert!(put(&of(None, None), now), "an entry without a version cannot be compared");
    assert!(put(&of(Some(1), None), now));
}

#[test]
fn all_entries_are_visited_with_the_time_of_their_last_use() {
    let cache = new_cache(MIB, 0, None);
    for name in ["a", "b", "c"] {
        let now = Instant::now();
        cache.insert(
            cache.prepare(&key(name), &entry(10).into(), AgingPolicy::default(), 3, now).unwrap(),
            now,
        );
    }
    get(&cache, "b", 7, Instant::now()).unwrap();
    cache.peek(b"c", Instant::now()).unwrap();
    let mut seen = Vec::new();
    cache.for_each(&mut |held| seen.push((held.key(), held.used())));
    seen.sort();
    assert_eq!(seen, [(key("a"), 3), (key("b"), 7), (key("c"), 3)]);
}

/// Fails if the limit for one entry ignores what the group allows.
#[test]
fn an_allowed_value_may_take_half_of_the_cache() {
    for capacity in [MIB, 2 * MIB, 4 * MIB, 10 * MIB, 64 * MIB, 256 * MIB] {
        for allowed in [100_000, MIB as usize, 8 * MIB as usize] {
            let cache = new_cache(capacity, allowed, None);
            let longest = cache.max_value_bytes_for(1);
            assert!(longest >= allowed.min(capacity as usize / 2 - 2_000) - 1, "{capacity} {allowed}");
            for name in ["a", "b", "c", "d", "e"] {
                assert!(keep(&cache, &key(name), &entry(longest)), "{capacity} {allowed}");
                assert!(get(&cache, name, 0, Instant::now()).is_some());
            }
            assert!(!keep(&cache, &key("a"), &entry(longest + 1)));
            assert!(cache.bytes() <= capacity);
        }
    }
}
