//! Explores interleavings of reads and scans with the writes that move records.

use shuttle::thread::{JoinHandle, spawn};

use super::*;

const SCHEDULES: usize = 1_000;

/// Enough for several records in each shard.
const KEYS: u8 = 32;

/// Stores a value that consists of its key's number.
fn set(cache: &Cache, n: u8, bytes: usize) {
    let entry = Entry { outcome: Outcome::Value(vec![n; bytes].into()), ..entry(0) };
    assert!(keep(cache, &key(&n.to_string()), &entry));
}

fn first_byte(cache: &Cache, n: u8) -> Option<u8> {
    Some(get(cache, &n.to_string(), 0, Instant::now())?.value()?[0])
}

fn filled() -> Arc<Caches> {
    let caches = Arc::new(caches(limits(MIB)));
    (0..KEYS).for_each(|n| set(&caches.main, n, 10));
    caches
}

fn on_thread(caches: &Arc<Caches>, work: impl FnOnce(&Caches) + Send + 'static) -> JoinHandle<()> {
    let caches = caches.clone();
    spawn(move || work(&caches))
}

#[test]
fn a_key_that_changes_its_class_is_never_missing() {
    let test = || {
        let caches = filled();
        let writer = on_thread(&caches, |caches| {
            [100, 20_000, 10].into_iter().for_each(|bytes| set(&caches.main, 0, bytes));
        });
        (0..12).for_each(|_| assert_eq!(first_byte(&caches.main, 0), Some(0)));
        writer.join().unwrap();
    };
    shuttle::check_random(test, SCHEDULES);
}

#[test]
fn a_scan_visits_each_remaining_key_once_while_records_move_and_tables_split() {
    let test = || {
        let caches = filled();
        let threads = [
            on_thread(&caches, |caches| (0..8).for_each(|n| caches.remove(n.to_string().as_bytes()))),
            on_thread(&caches, |caches| (8..16).for_each(|n| set(&caches.main, n, 100))),
            on_thread(&caches, |caches| (KEYS..KEYS + 16).for_each(|n| set(&caches.main, n, 10))),
        ];
        let mut visited = Vec::new();
        caches.main.for_each(&mut |record| {
            visited.push(record.stored_value()[0]);
            shuttle::thread::yield_now();
        });
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        visited.retain(|n| (8..KEYS).contains(n));
        visited.sort_unstable();
        assert_eq!(visited, Vec::from_iter(8..KEYS));
    };
    shuttle::check_random(test, SCHEDULES);
}

#[test]
fn evictions_undo_no_removal_and_mix_up_no_values() {
    let test = || {
        let caches = filled();
        let shrinker = on_thread(&caches, |caches| {
            caches.set_limits(Limits { max_keys: Some(20), ..limits(MIB) });
            while caches.maintain(0, Instant::now()) {}
        });
        let remover =
            on_thread(&caches, |caches| (24..KEYS).for_each(|n| caches.remove(n.to_string().as_bytes())));
        (0..KEYS).rev().for_each(|n| assert!(first_byte(&caches.main, n).is_none_or(|byte| byte == n)));
        remover.join().unwrap();
        assert!((24..KEYS).all(|n| first_byte(&caches.main, n).is_none()));
        shrinker.join().unwrap();
        let present = (0..KEYS).filter_map(|n| first_byte(&caches.main, n)).count();
        assert_eq!(caches.main.entries(), present as u64);
    };
    shuttle::check_random(test, SCHEDULES);
}

#[test]
fn one_of_several_callers_claims_a_refresh() {
    let test = || {
        let caches = Arc::new(caches(limits(MIB)));
        let minute = Duration::from_secs(60);
        let now = Instant::now();
        let item = Entry { expires: Some(now), ..entry(1) }.into();
        let policy = AgingPolicy { stale: minute, early_percent: 0 };
        caches.main.insert(caches.main.prepare(&key("a"), &item, policy, 0, now).unwrap(), now);
        let callers = [caches.clone(), caches.clone(), caches].map(|caches| {
            spawn(move || {
                caches.main.claim_refresh_of(&caches.main.describe(b"a", now).unwrap(), minute, now)
            })
        });
        let claims = callers.map(|caller| caller.join().unwrap());
        assert_eq!(claims.iter().filter(|claimed| **claimed).count(), 1);
    };
    shuttle::check_random(test, SCHEDULES);
}
