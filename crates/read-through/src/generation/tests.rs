//! Tests of generations, windows, lags and versions.

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const BOUNDS: PurgeEffect = PurgeEffect {
    window: SECOND,
    lag: Duration::ZERO,
    min_version: None,
    store_follows: false,
    at: Timestamp::MIN,
};
const OF_A_SET: PurgeEffect = PurgeEffect { store_follows: true, ..BOUNDS };

fn after_the_first_window() -> (Generations, Instant) {
    let born = Instant::now();
    (Generations::new(born, BOUNDS, Scale::FULL, &TableBudget::unlimited()), born + SECOND)
}

fn is_current(generations: &Generations, hash: u64, start: PurgeState) -> bool {
    generations.if_current(hash, start.generation, None, || ()).is_some()
}

fn accepts_version(generations: &Generations, hash: u64, version: Option<u64>, now: Instant) -> bool {
    let start = generations.purge_state(hash, now);
    generations.if_current(hash, start.generation, version, || ()).is_some()
}

/// Catches: a small group that forgets windows or versions sooner than a large one, or keeps records of no use.
#[test]
fn a_table_with_few_stripes_keeps_as_many_windows_and_versions() {
    let born = Instant::now();
    let now = born + SECOND;
    let keys = (STRIPES * MAX_RECORDS) as u64;
    let versioned = PurgeEffect { min_version: Some(7), ..PurgeEffect::default() };
    for (effect, kept) in [(BOUNDS, keys), (versioned, keys), (PurgeEffect::default(), keys / 16)] {
        let generations = Generations::new(born, BOUNDS, Scale::of_group(0, 64), &TableBudget::unlimited());
        for hash in 0..keys {
            generations.purge(hash, now, effect, || ());
        }
        let records: usize = generations.stripes.iter().map(|stripe| stripe.0.lock().records.len()).sum();
        assert_eq!((records as u64, generations.overflows()), (kept, 0));
    }
}

#[test]
fn a_process_begins_with_an_open_window() {
    let born = Instant::now();
    let generations = Generations::new(born, BOUNDS, Scale::FULL, &TableBudget::unlimited());
    assert!(generations.purge_state(7, born).in_window);
    assert!(!generations.purge_state(7, born + SECOND).in_window);
}

#[test]
fn a_result_is_kept_only_if_its_load_started_after_the_purge() {
    let (generations, now) = after_the_first_window();
    let before = generations.purge_state(7, now);
    generations.purge(7, now, BOUNDS, || ());
    let after = generations.purge_state(7, now);
    assert!(!is_current(&generations, 7, before));
    assert!(before.generation < after.last_purge, "so its flight must not be joined");
    assert!(is_current(&generations, 7, after));
    assert!(after.generation >= after.last_purge);
    assert!(after.in_window);
    assert!(!generations.purge_state(7, now + SECOND).in_window);
}

/// If the lock were released before the action, another thread could come in between.
#[test]
fn entries_are_kept_and_dropped_inside_the_lock() {
    let (generations, now) = after_the_first_window();
    let start = generations.purge_state(7, now);
    let locked = || generations.stripe(7).is_locked();
    assert_eq!(generations.if_current(7, start.generation, None, locked), Some(true));
    generations.purge(7, now, BOUNDS, || assert!(locked()));
    assert!(!locked());
}

#[test]
fn a_purge_does_not_affect_other_keys_of_its_stripe() {
    let (generations, now) = after_the_first_window();
    let neighbour = 7 + STRIPES as u64;
    let before = generations.purge_state(neighbour, now);
    generations.purge(7, now, BOUNDS, || ());
    assert!(is_current(&generations, neighbour, before));
    assert!(!generations.purge_state(neighbour, now).in_window);
}

/// Purges that many other keys of the stripe of key 0.
fn purge_neighbours(generations: &Generations, count: usize, now: Instant, effect: PurgeEffect) {
    for other in 1..=count as u64 {
        generations.purge(other * STRIPES as u64, now, effect, || ());
    }
}

#[test]
fn a_set_is_stored_however_many_neighbours_are_purged() {
    let (generations, now) = after_the_first_window();
    let before = generations.purge_state(0, now);
    let purged = generations.purge(0, now, OF_A_SET, || ());
    purge_neighbours(&generations, 10 * MAX_RECORDS, now, BOUNDS);
    assert!(!is_current(&generations, 0, before));
    assert_eq!(generations.store(0, purged, None, now, || ()), Ok(true));
    // From then on its record is dropped like others, and the value of an older Set is still rejected.
    purge_neighbours(&generations, 10 * MAX_RECORDS, now, BOUNDS);
    assert_eq!(generations.store(0, purged, None, now, || ()), Err(TooManyChanges));
}

#[test]
fn a_later_purge_of_the_key_or_of_all_keys_prevails_over_a_set() {
    let (generations, now) = after_the_first_window();
    let purged = generations.purge(0, now, OF_A_SET, || ());
    generations.purge(0, now, BOUNDS, || ());
    assert_eq!(generations.store(0, purged, None, now, || ()), Ok(false));
    let purged = generations.purge(0, now, OF_A_SET, || ());
    generations.purge_all(now, BOUNDS);
    assert_eq!(generations.store(0, purged, None, now, || ()), Ok(false));
}

#[test]
fn a_set_fails_if_too_many_wait_for_their_values() {
    let (generations, now) = after_the_first_window();
    let purged = generations.purge(0, now, OF_A_SET, || ());
    purge_neighbours(&generations, MAX_AWAITED - 1, now, OF_A_SET);
    assert_eq!(generations.store(0, purged, None, now, || ()), Ok(true));
    let purged = generations.purge(0, now, OF_A_SET, || ());
    purge_neighbours(&generations, 2 * MAX_AWAITED, now, OF_A_SET);
    assert_eq!(generations.store(0, purged, None, now, || ()), Err(TooManyChanges));
    let log = generations.stripe(0).lock();
    assert_eq!(log.records.len(), MAX_AWAITED);
}

#[test]
fn an_evicted_record_still_invalidates_older_results() {
    let (generations, now) = after_the_first_window();
    let before = generations.purge_state(0, now);
    generations.purge(0, now, BOUNDS, || ());
    let later = now + SECOND;
    let after = generations.purge_state(0, later);
    for other in 1..=MAX_RECORDS as u64 {
        generations.purge(other * STRIPES as u64, later, BOUNDS, || ());
    }
    assert_eq!(generations.overflows(), 0, "records with closed windows are replaced");
    assert!(!is_current(&generations, 0, before));
    assert!(is_current(&generations, 0, after));
}

#[test]
fn a_full_stripe_opens_a_window_for_all_its_keys() {
    let (generations, now) = after_the_first_window();
    let bystander = 5_000 * STRIPES as u64;
    let before = generations.purge_state(bystander, now);
    for key in 0..=MAX_RECORDS as u64 {
        generations.purge(key * STRIPES as u64, now, BOUNDS, || ());
    }
    assert_eq!(generations.overflows(), 1);
    assert!(generations.purge_state(bystander, now).in_window);
    assert!(!is_current(&generations, bystander, before));
    assert!(!generations.purge_state(1, now).in_window, "other stripes are untouched");
}

#[test]
fn raising_all_generations_invalidates_all_running_loads() {
    let (generations, now) = after_the_first_window();
    let starts: Vec<_> = (0..100).map(|key| generations.purge_state(key, now)).collect();
    generations.raise_all();
    assert!((0..100).zip(starts).all(|(key, start)| !is_current(&generations, key, start)));
    assert!(is_current(&generations, 3, generations.purge_state(3, now)));
}

#[test]
fn a_source_lags_after_a_purge_and_after_the_start() {
    let lag = PurgeEffect { lag: SECOND * 5, ..BOUNDS };
    let born = Instant::now();
    let generations = Generations::new(born, lag, Scale::FULL, &TableBudget::unlimited());
    assert!(
        generations.purge_state(7, born + SECOND * 4).in_lag,
        "a process begins as if all keys had been purged"
    );
    let now = born + SECOND * 5;
    assert!(!generations.purge_state(7, now).in_lag);
    generations.purge(7, now, lag, || ());
    let start = generations.purge_state(7, now + SECOND * 4);
    assert!(start.in_lag && !start.in_window && is_current(&generations, 7, start));
    assert!(!generations.purge_state(7 + STRIPES as u64, now).in_lag, "other keys are not affected");
    // A record stays until its window and its lag have ended.
    for other in 1..=MAX_RECORDS as u64 {
        generations.purge(7 + other * STRIPES as u64, now + SECOND * 4, BOUNDS, || ());
    }
    assert!(generations.purge_state(7, now + SECOND * 4).in_lag);
    assert!(!generations.purge_state(7, now + SECOND * 5).in_lag);
}

#[test]
fn a_full_stripe_lags_as_a_whole() {
    let (generations, now) = after_the_first_window();
    for key in 0..=MAX_RECORDS as u64 {
        generations.purge(key * STRIPES as u64, now, PurgeEffect { lag: SECOND * 5, ..BOUNDS }, || ());
    }
    for key in [0, MAX_RECORDS as u64, 5_000] {
        assert!(generations.purge_state(key * STRIPES as u64, now + SECOND * 4).in_lag);
    }
}

#[test]
fn a_lower_version_than_a_purge_has_stated_is_not_kept() {
    let (generations, now) = after_the_first_window();
    let from = |version| PurgeEffect { min_version: Some(version), ..BOUNDS };
    generations.purge(7, now, from(5), || ());
    generations.purge(7, now, from(3), || ());
    assert!(!accepts_version(&generations, 7, Some(4), now));
    assert!(accepts_version(&generations, 7, Some(5), now) && accepts_version(&generations, 7, None, now));
    assert!(accepts_version(&generations, 7 + STRIPES as u64, Some(1), now), "other keys are not affected");
    // The version survives later purges of other keys, which evict records without versions first.
    for round in 1..=4u32 {
        for other in 1..=MAX_RECORDS as u64 - 1 {
            generations.purge(7 + other * STRIPES as u64, now + SECOND * (round * 2), BOUNDS, || ());
        }
        let last = 7 + (90 + u64::from(round)) * STRIPES as u64;
        generations.purge(last, now + SECOND * (round * 2 + 1), BOUNDS, || ());
    }
    assert!(!accepts_version(&generations, 7, Some(4), now + SECOND * 60));
}

#[test]
fn a_full_stripe_still_records_a_version() {
    let (generations, now) = after_the_first_window();
    let before = generations.purge_state(0, now);
    for key in 0..MAX_RECORDS as u64 {
        generations.purge(key * STRIPES as u64, now, BOUNDS, || ());
    }
    let late = 99 * STRIPES as u64;
    generations.purge(late, now, PurgeEffect { min_version: Some(5), ..BOUNDS }, || ());
    assert_eq!(generations.overflows(), 1);
    assert!(
        !accepts_version(&generations, late, Some(4), now)
            && accepts_version(&generations, late, Some(5), now)
    );
    assert!(
        generations.purge_state(0, now).in_window,
        "the key whose record was replaced is still in its window"
    );
    assert!(!is_current(&generations, 0, before), "and still invalidated");
}

/// Fails if the stated version can only rise.
#[test]
fn a_purge_without_a_version_forgets_the_stated_version() {
    let (generations, now) = after_the_first_window();
    let from_5 = PurgeEffect { min_version: Some(5), ..BOUNDS };
    let one = || {
        generations.purge(7, now, BOUNDS, || ());
    };
    let all = || generations.purge_all(now, BOUNDS);
    let purges: [&dyn Fn(); 2] = [&one, &all];
    for purge in purges {
        let generation = generations.purge(7, now, from_5, || ());
        assert!(generations.is_outdated(7, Some(4)) && !generations.is_outdated(7, Some(5)));
        assert_eq!(generations.store(7, generation, Some(5), now, || ()), Ok(true));
        assert!(!accepts_version(&generations, 7, Some(4), now), "a Set does not change the stated version");
        generations.raise_all();
        assert!(!accepts_version(&generations, 7, Some(4), now), "nor does lease expiry");
        purge();
        assert!(accepts_version(&generations, 7, Some(1), now) && !generations.is_outdated(7, Some(1)));
    }
}

/// Catches: a table that grows beyond the ceiling, forgets a purge for that, or makes a Set fail.
#[test]
fn at_the_ceiling_purges_are_merged_but_sets_keep_their_records() {
    let tables = TableBudget::unlimited();
    tables.set_guaranteed(0);
    tables.set_ceiling(0, 1);
    let now = Instant::now();
    let generations = Generations::new(now, BOUNDS, Scale::FULL, &tables);
    let same_stripe = |number: u64| number * STRIPES as u64;
    let start = generations.purge_state(0, now);
    let sets: Vec<_> = (0..6).map(|n| generations.purge(same_stripe(n), now, OF_A_SET, || ())).collect();
    for number in 6..100 {
        generations.purge(same_stripe(number), now, BOUNDS, || ());
    }
    assert_eq!(tables.bytes(Table::Invalidations), 8 * RECORD_BYTES);
    assert!((0..100).all(|number| !is_current(&generations, same_stripe(number), start)));
    for (number, generation) in (0..).zip(sets) {
        assert_eq!(generations.store(same_stripe(number), generation, None, now, || ()), Ok(true));
    }
}

/// Catches: a trim that lets a load from before a purge be cached, or that drops a version or an open window.
#[test]
fn a_trim_frees_only_closed_records_without_a_version() {
    let (generations, now) = after_the_first_window();
    let start = generations.purge_state(1, now);
    generations.purge(1, now, BOUNDS, || ());
    generations.purge(2, now, PurgeEffect { min_version: Some(7), ..BOUNDS }, || ());
    generations.purge(3, now + SECOND, BOUNDS, || ());
    generations.trim(now + SECOND);
    assert_eq!(generations.charge.bytes(), 2 * RECORD_BYTES);
    assert!(!is_current(&generations, 1, start));
    assert!(!accepts_version(&generations, 2, Some(6), now + SECOND));
    assert!(generations.purge_state(3, now + SECOND).in_window);
}
