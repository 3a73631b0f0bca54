//! Tests the eviction order: expired entries go first, and live entries stay while there is space.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// A cache with a clock of its own.
struct Timed {
    cache: Cache,
    now: Instant,
}

impl Timed {
    fn new(capacity: u64, max_keys: Option<u64>) -> Self {
        Timed { cache: new_cache(capacity, 0, max_keys), now: Instant::now() }
    }

    fn keep(&self, name: u32, bytes: usize, ttl: Option<Duration>) -> bool {
        let expires = ttl.map(|ttl| self.now + ttl);
        let entry = Entry { loaded: self.now, expires, ..entry(bytes) };
        let key = key(&name.to_string());
        let item = entry.into();
        let prepared = self.cache.prepare(&key, &item, AgingPolicy::default(), 0, self.now);
        prepared.is_some_and(|prepared| self.cache.insert(prepared, self.now))
    }

    fn get(&self, name: u32) -> bool {
        get(&self.cache, &name.to_string(), 0, self.now).is_some()
    }

    /// Gets the key, and loads it if it is missing. Returns whether it was a hit.
    fn load(&self, name: u32, ttl: Option<Duration>) -> bool {
        let hit = self.get(name);
        assert!(hit || self.keep(name, 800, ttl));
        hit
    }
}

/// Bytes for 1,000 entries of [`Timed::load`].
fn thousand() -> u64 {
    pack_medium_entries();
    1_000 * Cache::charge(7, 0, 800)
}

#[test]
fn sessions_stay_until_they_expire_while_within_budget() {
    let mut timed = Timed::new(32 * MIB, None);
    // 12.5 MiB are alive at any time. Without evictions the cache would be full after ten seconds.
    for n in 0..4_000_u32 {
        timed.now += SECOND / 100;
        assert!(timed.keep(n, 32 << 10, Some(SECOND * 4)));
        assert!(n < 390 || timed.get(n - 390), "session {} is gone 100 ms early", n - 390);
    }
    assert!(timed.cache.expirations() > 2_900 && timed.cache.bytes() <= 32 * MIB);
    assert_eq!(timed.cache.evictions(), 0);
}

#[test]
fn large_values_fill_the_whole_budget() {
    let timed = Timed::new(64 * MIB, None);
    assert!((0..63).all(|n| timed.keep(n, MIB as usize, None)));
    assert_eq!((0..63).filter(|n| timed.get(*n)).count(), 63);
    assert_eq!(timed.cache.evictions(), 0);
}

#[test]
fn a_few_large_values_do_not_lower_the_number_of_keys() {
    let timed = Timed::new(MIB, Some(100));
    assert!(timed.keep(0, 100_000, None) && (1..100).all(|n| timed.keep(n, 10, None)));
    assert_eq!((timed.cache.entries(), timed.cache.evictions()), (100, 0));
    assert!(timed.keep(100, 10, None));
    assert_eq!((timed.cache.entries(), timed.cache.evictions()), (100, 1));
}

/// Each key is asked for twice, three seconds apart. These keys are a third of the cache, which is full of others.
#[test]
fn keys_that_are_asked_for_again_after_a_while_are_hits() {
    for ttl in [None, Some(SECOND * 4)] {
        let mut timed = Timed::new(thousand(), None);
        for n in 0..4_000 {
            timed.load(1_000_000 + n % 1_000, ttl);
        }
        let mut hits = 0;
        for n in 0..3_000_u32 {
            timed.now += SECOND / 100;
            timed.load(n, ttl);
            let again = n >= 300 && timed.load(n - 300, ttl);
            // From one turnover of the cache on.
            hits += u32::from(again && n >= 1_000);
        }
        assert!(hits >= 1_950, "{hits} of 2000 with {ttl:?}");
    }
}

#[test]
fn a_new_working_set_replaces_the_old_one_within_one_turnover() {
    let timed = Timed::new(thousand(), None);
    for n in 0..5_000 {
        timed.load(1_000_000 + n % 1_000, None);
    }
    let hits = |_| (0..500).filter(|n| timed.load(*n, None)).count();
    let rounds: Vec<usize> = (0..4).map(hits).collect();
    assert!(rounds[2] >= 450 && rounds[3] >= 490, "{rounds:?}");
}

#[test]
fn keys_that_are_used_survive_a_scan() {
    let timed = Timed::new(thousand(), None);
    for n in 0..2_000 {
        timed.load(n % 500, None);
    }
    for n in 0..20_000 {
        timed.load(1_000_000 + n, None);
        timed.load(n * 7 % 500, None);
    }
    assert_eq!((0..500).filter(|n| timed.get(*n)).count(), 500);
}

#[derive(Clone, Debug)]
enum CacheOperation {
    Keep { name: u32, bytes: usize, ttl: Option<u32> },
    Get(u32),
    Remove(u32),
    Wait(u32),
}

fn step() -> impl Strategy<Value = CacheOperation> {
    let name = || 0..60_u32;
    let ttl = prop::option::of(0..50_u32);
    let bytes = prop_oneof![3 => 0..1_000_usize, 1 => 0..12_000_usize];
    prop_oneof![
        6 => (name(), bytes, ttl).prop_map(|(name, bytes, ttl)| CacheOperation::Keep { name, bytes, ttl }),
        3 => name().prop_map(CacheOperation::Get),
        1 => name().prop_map(CacheOperation::Remove),
        1 => (0..20_u32).prop_map(CacheOperation::Wait),
    ]
}

/// What the cache would hold without evictions: the size of each key's value, and when it expires.
type Reference = BTreeMap<u32, (usize, Option<Instant>)>;

/// Compares the cache with the reference, and takes from this what was evicted.
fn check(
    timed: &Timed,
    capacity: u64,
    max_keys: u64,
    reference: &mut Reference,
) -> Result<(), TestCaseError> {
    let mut present = BTreeMap::new();
    timed.cache.for_each(&mut |held| {
        let name: u32 = std::str::from_utf8(held.key_bytes()).unwrap().parse().unwrap();
        present.insert(name, (held.value_len().unwrap_or(0), held.hit().entry().expires, held.charge()));
    });
    let bytes: u64 = present.values().map(|(_, _, charge)| charge).sum();
    prop_assert_eq!((timed.cache.bytes(), timed.cache.entries()), (bytes, present.len() as u64));
    prop_assert!(bytes <= capacity && present.len() as u64 <= max_keys);
    let is_alive = |expires: &Option<Instant>| expires.is_none_or(|at| timed.now < at);
    let alive = |(name, (bytes, expires)): (&u32, &(usize, Option<Instant>))| {
        let charge = Cache::charge(name.to_string().len(), 0, *bytes);
        (!present.contains_key(name) && is_alive(expires)).then_some(charge)
    };
    if let Some(largest) = reference.iter().filter_map(alive).max() {
        prop_assert!(present.values().all(|(_, expires, _)| is_alive(expires)), "expired entries go first");
        prop_assert!(bytes + largest > capacity || present.len() as u64 == max_keys, "there was room");
    }
    reference.retain(|name, _| present.contains_key(name));
    let held: Reference = present.into_iter().map(|(name, (bytes, at, _))| (name, (bytes, at))).collect();
    prop_assert_eq!(&held, reference);
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_live_entry_is_evicted_while_space_or_expired_entries_remain(
        steps in prop::collection::vec(step(), 1..300), max_keys in prop::option::of(1..40_u64)
    ) {
        let capacity = 100_000;
        let mut timed = Timed::new(capacity, max_keys);
        let mut reference = Reference::new();
        for step in steps {
            match step {
                CacheOperation::Keep { name, bytes, ttl } => {
                    let ttl = ttl.map(|ttl| SECOND * ttl);
                    prop_assert!(timed.keep(name, bytes, ttl));
                    reference.insert(name, (bytes, ttl.map(|ttl| timed.now + ttl)));
                }
                CacheOperation::Get(name) => {
                    let expected = reference.get(&name).is_some_and(|(_, at)| at.is_none_or(|at| timed.now < at));
                    prop_assert_eq!(timed.get(name), expected);
                }
                CacheOperation::Remove(name) => {
                    timed.cache.remove(name.to_string().as_bytes());
                    reference.remove(&name);
                }
                CacheOperation::Wait(seconds) => timed.now += SECOND * seconds,
            }
            check(&timed, capacity, max_keys.unwrap_or(u64::MAX), &mut reference)?;
        }
    }
}
