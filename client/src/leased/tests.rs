//! Tests which copies are stored and served, on a clock that the test sets.

use bytes::Bytes;

use super::invalidations::MAX_TOMBSTONES;
use super::*;
use crate::answer::{Answer, Source};

const MAX_BYTES: u64 = 1 << 20;
const LEASE: Duration = Duration::from_secs(2);

/// A valid lease, and the time in milliseconds.
fn lease() -> (Lease, Arc<AtomicU64>) {
    let time = Arc::new(AtomicU64::new(0));
    let read = time.clone();
    let clock = Arc::new(move || Duration::from_millis(read.load(Ordering::Relaxed)));
    let lease = Lease::new(Arc::new(LeasedCache::new(MAX_BYTES, clock)));
    lease.identify(b"id");
    lease.renew(LEASE);
    (lease, time)
}

fn value(bytes: Bytes) -> Lookup {
    Answer { bytes: Some(bytes), source: Source::Main, age: Duration::ZERO, ttl: None, source_version: None }
        .into()
}

fn store(lease: &Lease, key: &str, sequence: u64) {
    let loan = wire::Loan { sequence, tags: vec![format!("tag-{key}")], ..Default::default() };
    lease.store("g", key.as_bytes(), &value("v".into()), loan, lease.now());
}

fn has(lease: &Lease, key: &str) -> bool {
    lease.cache.look_up("g", key.as_bytes()).is_some()
}

fn invalidation(sequence: u64) -> wire::Invalidation {
    wire::Invalidation { sequence, group: "g".into(), ..Default::default() }
}

#[test]
fn an_invalidation_covers_stored_copies_and_overtaken_answers_but_not_later_loans() {
    for (invalidation, spares_others) in [
        (wire::Invalidation { keys: vec!["ada".into()], ..invalidation(5) }, true),
        (wire::Invalidation { tags: vec!["tag-ada".into()], ..invalidation(5) }, true),
        (wire::Invalidation { prefixes: vec!["ad".into(), "bobby".into()], ..invalidation(5) }, true),
        (wire::Invalidation { whole_group: true, ..invalidation(5) }, false),
        (wire::Invalidation { recall_below: 5, ..invalidation(5) }, false),
    ] {
        let (lease, _) = lease();
        store(&lease, "ada", 3);
        store(&lease, "bob", 3);
        let other_group = wire::Invalidation {
            group: "other".into(),
            sequence: 4,
            recall_below: 0,
            ..invalidation.clone()
        };
        lease.invalidate(&other_group);
        assert!(has(&lease, "ada"), "{other_group:?}");
        lease.invalidate(&invalidation);
        assert!(!has(&lease, "ada"), "{invalidation:?}");
        assert_eq!(has(&lease, "bob"), spares_others, "{invalidation:?}");
        store(&lease, "ada", 4);
        assert!(!has(&lease, "ada"), "overtaken by {invalidation:?}");
        store(&lease, "ada", 5);
        assert!(has(&lease, "ada"), "{invalidation:?}");
    }
}

#[test]
fn a_renewal_never_shortens_a_lease() {
    let (lease, time) = lease();
    store(&lease, "read", 1);
    lease.renew(LEASE * 2);
    lease.renew(LEASE);
    time.store(3_999, Ordering::Relaxed);
    assert!(has(&lease, "read"));
    time.store(4_000, Ordering::Relaxed);
    assert!(!has(&lease, "read"));
}

#[test]
fn the_end_of_a_lease_is_final_and_spares_the_copies_of_other_streams() {
    let (ended, _) = lease();
    let other = Lease::new(ended.cache.clone());
    other.renew(LEASE);
    store(&ended, "ada", 1);
    store(&other, "bob", 1);
    ended.end();
    ended.renew(LEASE);
    store(&ended, "eve", 1);
    assert_eq!(["ada", "bob", "eve"].map(|key| has(&other, key)), [false, true, false]);
}

#[test]
fn a_ttl_counts_from_the_request() {
    let (lease, time) = lease();
    time.store(99, Ordering::Relaxed);
    lease.store(
        "g",
        b"ada",
        &value("v".into()),
        wire::Loan { ttl_ms: 100, ..Default::default() },
        Duration::ZERO,
    );
    assert!(has(&lease, "ada"));
    time.store(100, Ordering::Relaxed);
    assert!(!has(&lease, "ada"));
}

#[test]
fn forgotten_invalidations_still_apply_and_spare_copies_that_are_in_use() {
    let (lease, _) = lease();
    store(&lease, "removed", 0);
    store(&lease, "used", 0);
    lease.invalidate(&wire::Invalidation {
        tags: vec!["tag-removed".into()],
        keys: vec!["late".into()],
        ..invalidation(1)
    });
    for sequence in 2..2 * MAX_TOMBSTONES as u64 {
        let name = sequence.to_string();
        lease.invalidate(&wire::Invalidation {
            keys: vec![name.clone().into()],
            tags: vec![name],
            ..invalidation(sequence)
        });
        assert!(sequence % 1_000 != 0 || has(&lease, "used"));
    }
    lease.store("g", b"late", &value("v".into()), wire::Loan::default(), Duration::ZERO);
    assert!(!has(&lease, "removed") && !has(&lease, "late"));
}

#[test]
fn copies_and_their_tags_take_no_more_memory_than_the_limit() {
    let (lease, _) = lease();
    let message = Bytes::from(vec![b'v'; 64 << 10]);
    for key in 0..100 {
        let loan = wire::Loan { tags: vec!["t".repeat(16 << 10)], ..Default::default() };
        lease.store("g", &[key], &value(message.slice(..16 << 10)), loan, Duration::ZERO);
        assert!((1..=MAX_BYTES / (32 << 10)).contains(&(lease.cache.copies.iter().count() as u64)));
    }
    assert!(message.is_unique(), "a copy shares the message");
}

#[test]
fn an_expired_lease_suspends_its_copies_and_revives_those_that_were_not_invalidated() {
    let (lease, time) = lease();
    store(&lease, "kept", 1);
    store(&lease, "removed", 1);
    time.store(2_000, Ordering::Relaxed);
    assert!(!has(&lease, "kept"));
    assert!(lease.take_used());
    store(&lease, "late", 1);
    lease.invalidate(&wire::Invalidation { tags: vec!["tag-removed".into()], ..invalidation(2) });
    lease.renew(LEASE * 2);
    assert_eq!(["kept", "removed", "late"].map(|key| has(&lease, key)), [true, false, true]);
}

#[test]
fn a_renewal_does_not_revive_a_removed_copy_that_a_get_has_already_found() {
    // A Get reads the clock between finding its copy and checking the lease.
    let resuming = Arc::new(parking_lot::Mutex::new(None::<Lease>));
    let to_resume = Arc::clone(&resuming);
    let clock = Arc::new(move || {
        let lease = to_resume.lock().take();
        if let Some(lease) = lease {
            lease.invalidate(&wire::Invalidation { keys: vec!["removed".into()], ..invalidation(2) });
            lease.renew(LEASE);
        }
        Duration::ZERO
    });
    for key in ["removed", "kept"] {
        let lease = Lease::new(Arc::new(LeasedCache::new(MAX_BYTES, clock.clone())));
        lease.identify(b"id");
        store(&lease, key, 1);
        *resuming.lock() = Some(lease.clone());
        assert_eq!(has(&lease, key), key == "kept");
    }
}

#[test]
fn a_moved_lease_ignores_its_old_stream_and_keeps_its_copies_only_under_the_same_id() {
    for id in ["id", "another", ""] {
        let (old, _) = lease();
        old.invalidate(&wire::Invalidation { recall_below: 5, ..invalidation(5) });
        store(&old, "ada", 5);
        let (new, resume) = old.move_to(Arc::default());
        assert_eq!(resume, Some(wire::Resume { lease_id: "id".into(), attempt: 1 }));
        old.renew(LEASE);
        assert!(!has(&new, "ada"));
        new.identify(id.as_bytes());
        new.renew(LEASE);
        store(&old, "bob", 5);
        old.end();
        store(&new, "eve", 1);
        assert_eq!(["ada", "bob", "eve"].map(|key| has(&new, key)), [id == "id", false, id != "id"]);
    }
}

#[test]
fn a_repeated_invalidation_does_not_hide_a_later_one() {
    let (lease, _) = lease();
    store(&lease, "ada", 2);
    for sequence in [1, 3, 1] {
        lease.invalidate(&wire::Invalidation { tags: vec!["tag-ada".into()], ..invalidation(sequence) });
    }
    assert!(!has(&lease, "ada"));
}

#[test]
fn new_keys_displace_invalid_copies_that_were_popular() {
    let (lease, _) = lease();
    let read = |prefix: &str, keys: usize, sequence: u64| {
        let mut hits = 0;
        for key in (0..keys).map(|number| format!("{prefix}{number}")) {
            if has(&lease, &key) {
                hits += 1;
            } else {
                store(&lease, &key, sequence);
            }
        }
        hits
    };
    for _ in 0..5 {
        read("old", 2_000, 0);
    }
    lease.invalidate(&wire::Invalidation { whole_group: true, ..invalidation(1) });
    read("new", 1_000, 1);
    assert_eq!(read("new", 1_000, 1), 1_000);
}

#[test]
fn each_hit_is_reported_once_and_the_sample_moves_on_to_other_keys() {
    let (lease, time) = lease();
    lease.renew(LEASE * 10);
    let keys: Vec<String> = (0..100).map(|number| number.to_string()).collect();
    keys.iter().for_each(|key| store(&lease, key, 1));
    assert_eq!(lease.take_hits(), []);
    for (millis, sampled) in [(0, 0..64), (300, 64..100), (9_999, 0..0), (10_000, 0..64)] {
        time.store(millis, Ordering::Relaxed);
        assert!(keys.iter().chain(&keys).all(|key| has(&lease, key)) && !has(&lease, "missing"));
        let keys = keys[sampled].iter().cloned().map(Bytes::from).collect();
        assert_eq!(lease.take_hits(), [wire::NearHits { group: "g".into(), hits: 200, keys }]);
    }
}

#[test]
fn long_keys_do_not_fill_a_heartbeat() {
    let (lease, _) = lease();
    for number in 0..64 {
        let key = format!("{number:4096}");
        store(&lease, &key, 1);
        assert!(has(&lease, &key));
    }
    let report = lease.take_hits().remove(0);
    assert_eq!((report.hits, report.keys.len()), (64, 2));
}
