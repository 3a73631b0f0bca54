//! Tests of full caches: their real memory, changes of their limits, and entries from other nodes.

use std::ops::Range;

use super::*;
use crate::cache::writer::UNCOUNTED_BYTES;

fn name(n: u32) -> String {
    format!("{n:020}")
}

fn fill(cache: &Cache, names: Range<u32>, bytes: usize) {
    let entry = entry(bytes);
    names.for_each(|n| assert!(keep(cache, &key(&name(n)), &entry)));
}

/// Reads the keys, and returns the number of hits.
fn read(cache: &Cache, names: impl Iterator<Item = u32>) -> usize {
    names.filter(|n| get(cache, &name(*n), 0, Instant::now()).is_some()).count()
}

fn receive(cache: &Cache, n: u32, usage: u8) -> bool {
    let key = key(&name(n));
    let item = entry(100).into();
    let prepared = cache.prepare(&key, &item, AgingPolicy::default(), 0, Instant::now()).unwrap();
    cache.insert(prepared.with_usage(usage.into()), Instant::now())
}

/// Caches that are full with the keys from 0 to `entries`.
fn full(entries: u32) -> Caches {
    let caches = caches(limits(Cache::charge(20, 0, 100) * u64::from(entries)));
    fill(&caches.main, 0..entries, 100);
    assert_eq!(caches.main.evictions(), 0);
    caches
}

#[test]
fn memory_stays_within_the_limit_while_value_sizes_shift_around_popular_entries() {
    const LIMIT: u64 = 8 * MIB;
    let memory = allocation_counter::measure(|| {
        let cache = new_cache(LIMIT, 0, None);
        let mut first = 0;
        for bytes in [200, 2_000, 5_000, 50_000] {
            for _ in 0..16 {
                let count = (LIMIT as usize / 8 / bytes) as u32;
                fill(&cache, first..first + count, bytes);
                first += count;
                read(&cache, (0..5_000).step_by(10));
            }
            assert!(cache.bytes() <= LIMIT);
            let mut stored = 0;
            cache.for_each(&mut |record| stored += record.size() as u64);
            assert!(stored > LIMIT * 3 / 4, "{stored} bytes of keys and values with values of {bytes}");
        }
        assert_eq!(read(&cache, (0..5_000).step_by(10)), 500);
    });
    // The rest is for the value that is being inserted, and for the many small tables that the index has in tests.
    assert!(memory.bytes_max < LIMIT + 3 * UNCOUNTED_BYTES as u64, "{memory:?}");
}

#[test]
fn the_copy_of_a_large_value_does_not_take_a_full_cache_over_its_limit() {
    const LIMIT: u64 = 40 * MIB;
    let large = entry(4 * MIB as usize);
    let cache = new_cache(LIMIT, 0, None);
    let memory = allocation_counter::measure(|| {
        fill(&cache, 0..1_000, 50_000);
        assert!(keep(&cache, &key("large"), &large));
    });
    assert!(memory.bytes_max < LIMIT + MIB, "{memory:?}");
    let evictions = cache.evictions();
    assert!(keep(&cache, &key("large"), &large));
    assert_eq!(cache.evictions(), evictions, "a replacement needs no room");
}

#[test]
fn a_large_value_that_is_being_sent_does_not_take_a_full_cache_over_its_limit() {
    const LIMIT: u64 = 40 * MIB;
    let large = entry(4 * MIB as usize);
    let cache = new_cache(LIMIT, 0, None);
    let now = Instant::now();
    let memory = allocation_counter::measure(|| {
        assert!(keep(&cache, &key("large"), &large));
        let being_sent = cache.peek(b"large", now).unwrap();
        fill(&cache, 0..3_000, 50_000);
        drop(being_sent);
    });
    assert!(memory.bytes_max < LIMIT + MIB, "{memory:?}");
    // It goes like any other entry once it has been sent.
    for n in 3_000..6_000 {
        fill(&cache, n..n + 1, 50_000);
        read(&cache, n..n + 1);
    }
    assert!(cache.peek(b"large", now).is_none());
}

#[test]
fn a_small_entry_takes_about_fifty_bytes_beside_its_key_and_value() {
    assert_eq!(Cache::charge(20, 0, 44), 64 + 47);
}

#[test]
fn a_higher_limit_keeps_all_entries_and_makes_room_for_more() {
    let caches = full(5_000);
    caches.set_limits(limits(caches.main.bytes() * 2));
    assert!(!caches.maintain(0, Instant::now()));
    fill(&caches.main, 5_000..10_000, 100);
    assert_eq!(read(&caches.main, 0..10_000), 10_000);
}

#[test]
fn a_halved_limit_evicts_the_least_used_entries_in_small_steps() {
    let caches = full(10_000);
    let cache = &caches.main;
    read(cache, 0..10_000);
    for _ in 0..4 {
        read(cache, 0..3_000);
    }
    let half = cache.bytes() / 2;
    caches.set_limits(limits(half));
    let mut steps = 0;
    while caches.maintain(0, Instant::now()) {
        steps += 1;
    }
    assert!(steps > 30, "{steps}");
    assert_eq!(cache.bytes(), half);
    assert_eq!(read(cache, 0..3_000), 3_000);
}

#[test]
fn an_insert_does_not_pay_for_a_lowered_limit() {
    let caches = full(5_000);
    caches.set_limits(Limits { max_keys: Some(100), ..limits(100_000) });
    fill(&caches.main, 5_000..5_001, 100);
    assert_eq!(caches.main.evictions(), 2);
}

#[test]
fn the_first_eviction_does_not_pay_for_the_ghost_entries() {
    let cache = new_cache(24 * MIB, 0, None);
    let mut next = 0;
    while cache.evictions() == 0 {
        fill(&cache, next..next + 1, 4);
        next += 1;
    }
    assert!(cache.evictions() < 500, "{} of {next} entries", cache.evictions());
}

#[test]
fn the_hot_cache_takes_only_what_it_uses_of_its_share() {
    let caches = caches(Limits { hot_percent: 10, ..limits(MIB) });
    fill(&caches.main, 0..10_000, 100);
    assert!(caches.main.bytes() > MIB * 99 / 100);
    fill(&caches.hot, 0..10_000, 100);
    assert!((MIB * 9 / 100..=MIB / 10).contains(&caches.hot.bytes()));
    assert!((MIB * 99 / 100..=MIB).contains(&(caches.main.bytes() + caches.hot.bytes())));

    caches.set_limits(limits(MIB));
    assert!(!caches.hot.is_enabled() && !keep(&caches.hot, &key("a"), &entry(0)));
    let entries = caches.main.entries();
    while caches.maintain(0, Instant::now()) {}
    assert_eq!(caches.hot.entries(), 0);
    assert_eq!(caches.main.entries(), entries);
}

#[test]
fn a_received_entry_displaces_only_less_used_ones() {
    let caches = full(1_000);
    let cache = &caches.main;
    assert!(!receive(cache, 1_000, 0));
    for _ in 0..4 {
        read(cache, 0..500);
    }
    assert!((1_000..1_300).all(|n| receive(cache, n, 2)));
    let more = (1_300..3_000).filter(|n| receive(cache, *n, 2)).count();
    assert_eq!(more, 200);
    assert_eq!(cache.read(name(1_000).as_bytes(), |record| Some(record.usage(0))), Some(2.into()));
    assert_eq!(read(cache, (0..500).chain(1_000..1_300)), 800);
}

#[test]
fn demoted_entries_go_first_unless_they_are_used_or_taken_back() {
    let caches = full(1_000);
    let cache = &caches.main;
    read(cache, 500..800);
    (500..800).for_each(|n| cache.demote(name(n).as_bytes()));
    read(cache, 500..550);
    (550..600).for_each(|n| cache.raise_usage(name(n).as_bytes(), Usage::MIN, 0));
    assert!((1_000..1_100).all(|n| receive(cache, n, 0)));
    fill(cache, 1_100..1_200, 100);
    assert_eq!(read(cache, (0..600).chain(800..1_200)), 1_000);
}

#[test]
fn a_simulated_entry_is_charged_what_it_states() {
    let cache = new_cache(MIB, 0, None);
    let item = Entry { source_version: Some(3), ..entry(0) }.into();
    for key in (0..100).map(|n| key(&name(n))) {
        let prepared = cache.prepare(&key, &item, AgingPolicy::default(), 0, Instant::now()).unwrap();
        cache.insert(prepared.with_charge(MIB / 16), Instant::now());
        assert_eq!(cache.version(key.as_bytes()), Some(3));
    }
    assert_eq!((cache.entries(), cache.bytes()), (16, MIB));
}
