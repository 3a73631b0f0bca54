//! A main cache whose owner chooses the victims.

use super::*;

fn manual(limits: Limits) -> Caches {
    let caches = caches(limits);
    caches.set_manual(true);
    caches
}

fn insert(caches: &Caches, name: &str, bytes: usize, used: u32) {
    let item = Entry { source_version: Some(1), ..entry(bytes) }.into();
    caches.manual().insert(&key(name), &item, used, Instant::now());
}

#[test]
fn hot_copies_give_way_and_no_entry_is_evicted() {
    let caches = manual(Limits { hot_percent: 50, ..limits(MIB) });
    for n in 0..2_000 {
        keep(&caches.hot, &key(&format!("copy{n}")), &entry(1_000));
        insert(&caches, &format!("{n:04}"), 1_000, 0);
        assert!(caches.hot.bytes() <= MIB.saturating_sub(caches.main.bytes()), "after {n}");
    }
    while caches.maintain(0, Instant::now()) {}
    assert_eq!(caches.main.entries(), 2_000);
    assert_eq!(caches.manual().size_of(b"0000", Instant::now()), Some(ManualCache::entry_size(4, 0, 1_000)));
}

#[test]
fn victims_are_among_the_least_recently_used_in_any_order_of_insertion() {
    // The clock wraps around between the oldest and the newest use.
    for now in [500_u32, (1 << 28) + 500] {
        let caches = manual(limits(64 * MIB));
        for n in 0..10_000 {
            insert(&caches, &n.to_string(), 10 << (n % 7), now.wrapping_sub(n * 7_919 % 1_000));
        }
        for _ in 0..2_000 {
            let victim = caches.manual().victim(now, &|key| !key.ends_with(b"0")).unwrap();
            assert!(victim.idle > 500 && !victim.key.as_bytes().ends_with(b"0"), "{victim:?}");
            caches.main.remove(victim.key.as_bytes());
        }
        assert!(caches.manual().victim(now, &|_| false).is_none());
    }
}

#[test]
fn a_few_large_idle_entries_go_before_many_small_ones_in_use() {
    let caches = manual(limits(64 * MIB));
    (0..5_000).for_each(|n| insert(&caches, &format!("lock{n}"), 10, 100));
    (0..50).for_each(|n| insert(&caches, &format!("page{n}"), 100_000, n));
    for _ in 0..40 {
        let victim = caches.manual().victim(100, &|_| true).unwrap();
        assert!(victim.key.as_bytes().starts_with(b"page"), "{victim:?}");
        caches.main.remove(victim.key.as_bytes());
    }
}
