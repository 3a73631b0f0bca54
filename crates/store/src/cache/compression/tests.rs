//! Every value that is read is the one that was stored, whatever happens to the dictionaries.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use ahash::RandomState;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::cache::{Caches, DICTIONARY_SLOTS, Limits, Usage, pack_medium_entries};
use crate::freshness::AgingPolicy;
use crate::metadata::{Item, Metadata};
use crate::value::{Entry, Outcome};

const DICTIONARY_BYTES: u64 = 1_000;

/// Run-length encoding, masked with a byte. Another mask decodes it without an error, but to other bytes.
struct RunLengths {
    mask: u8,
    is_broken: AtomicBool,
}

fn dictionary(mask: u8) -> Arc<RunLengths> {
    Arc::new(RunLengths { mask, is_broken: AtomicBool::new(false) })
}

impl Dictionary for RunLengths {
    fn compress(&self, value: &[u8], output: &mut Vec<u8>) -> bool {
        for run in value.chunk_by(|a, b| a == b).flat_map(|run| run.chunks(255)) {
            output.extend([run.len() as u8, run[0] ^ self.mask]);
        }
        true
    }

    fn decompress(&self, compressed: &[u8], _: usize) -> Option<Vec<u8>> {
        let runs = compressed.chunks(2).flat_map(|run| vec![run[1] ^ self.mask; usize::from(run[0])]);
        (!self.is_broken.load(Ordering::Relaxed)).then(|| runs.collect())
    }

    fn memory(&self) -> u64 {
        DICTIONARY_BYTES
    }
}

fn caches(max_bytes: u64) -> Caches {
    // As in a node. Otherwise another test would turn it on for the process while this one runs.
    pack_medium_entries();
    let limits = Limits { max_bytes, largest_entry: 1 << 20, ..Limits::default() };
    let caches = Caches::new(limits, || RandomState::with_seeds(1, 2, 3, 4));
    caches.share_content_types();
    caches
}

fn key(number: u16) -> Key {
    Key::new(format!("key-{number}"), 100).unwrap()
}

fn item(outcome: Outcome, now: Instant) -> Item {
    Entry { outcome, loaded: now, expires: Some(now + Duration::from_secs(600)), source_version: None }.into()
}

fn repeated(byte: u8, length: usize, now: Instant) -> Item {
    item(Outcome::Value(vec![byte; length].into()), now)
}

fn insert(caches: &Caches, key: &Key, item: &Item, now: Instant) {
    let prepared = caches.main.prepare(key, item, AgingPolicy::default(), 0, now).unwrap();
    let compressed = caches.main.compress(&prepared);
    assert!(caches.main.replace(prepared.with_compressed(compressed.as_ref()), now));
}

fn get(caches: &Caches, key: &Key, now: Instant) -> Option<Item> {
    #[allow(
        clippy::redundant_closure_for_method_calls,
        reason = "the method is not generic over the lifetime"
    )]
    let (hit, metadata) =
        caches.main.get_hashed(caches.main.hash(key.as_bytes()), key.as_bytes(), 0, || Timestamp::of(now))?;
    Some(Item { entry: hit.entry(), metadata })
}

#[derive(Clone, Debug)]
enum Step {
    Insert { key: u16, length: Option<usize>, run: usize, metadata: u8 },
    Remove(u16),
    Recode(u16, Form),
    Adopt,
    Pause,
    FreeUnused,
}

fn step() -> impl Strategy<Value = Step> {
    let length =
        prop::option::weighted(0.9, prop_oneof![0..300_usize, 0..40_000_usize, 131_071..131_074_usize]);
    prop_oneof![
        6 => (0..6_u16, length, prop_oneof![Just(1), 2..400_usize], 0..4_u8)
            .prop_map(|(key, length, run, metadata)| Step::Insert { key, length, run, metadata }),
        2 => (0..6_u16).prop_map(Step::Remove),
        2 => (0..6_u16).prop_map(|key| Step::Recode(key, Form::Compressed)),
        1 => (0..6_u16).prop_map(|key| Step::Recode(key, Form::Plain)),
        3 => Just(Step::Adopt),
        1 => Just(Step::Pause),
        3 => Just(Step::FreeUnused),
    ]
}

fn metadata(kind: u8) -> Metadata {
    let mut metadata = Metadata::default();
    if kind & 1 != 0 {
        metadata.set_content_type("application/json").unwrap();
    }
    if kind & 2 != 0 {
        metadata.set_etag("\"7\"").unwrap();
        metadata.set_tags(["tag"]).unwrap();
    }
    metadata
}

fn assert_holds(caches: &Caches, key: &Key, expected: Option<&Item>, now: Instant) {
    let bytes = key.as_bytes();
    assert_eq!(get(caches, key, now).as_ref(), expected);
    assert_eq!(caches.main.peek(bytes, now).as_ref(), expected);
    assert_eq!(caches.main.find(bytes, now).map(|found| found.item()).as_ref(), expected);
    let Some(item) = expected else { return };
    assert!(caches.holds_outcome(bytes, &item.outcome));
    let other = Outcome::Value(vec![0xff; item.value_bytes().max(1)].into());
    assert!(!caches.holds_outcome(bytes, &other));
    assert_eq!(caches.main.read(bytes, |entry| Some(entry.value_len())), Some(item.value().map(<[u8]>::len)));
    let has_validators = item.metadata.has_validators() && item.value().is_some();
    assert_eq!(caches.main.with_validators(bytes).as_ref(), expected.filter(|_| has_validators));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, rng_seed: RngSeed::Fixed(92), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_read_returns_what_was_stored(steps in prop::collection::vec(step(), 1..50)) {
        let now = Instant::now();
        let caches = caches(64 << 20);
        let compression = caches.compression();
        let mut stored = HashMap::new();
        for (number, step) in (0_u8..).zip(steps) {
            match step {
                Step::Insert { key: name, length, run, metadata: kind } => {
                    let value = |length| (0..length).map(|at| (at / run % 100) as u8 + number).collect();
                    let mut item = item(length.map(value).map_or(Outcome::NotFound, Outcome::Value), now);
                    item.metadata = metadata(kind);
                    item.source_version = (kind == 3).then_some(u64::from(number));
                    insert(&caches, &key(name), &item, now);
                    stored.insert(name, item);
                }
                Step::Remove(name) => {
                    caches.remove(key(name).as_bytes());
                    stored.remove(&name);
                }
                Step::Recode(name, form) => compression.recode(&key(name), form, 0, now),
                Step::Adopt => drop(compression.adopt(dictionary(number))),
                Step::Pause => compression.pause(),
                Step::FreeUnused => compression.free_unused(),
            }
            for name in 0..6 {
                assert_holds(&caches, &key(name), stored.get(&name), now);
            }
        }
        for name in 0..6 {
            caches.remove(key(name).as_bytes());
        }
        compression.pause();
        compression.free_unused();
        prop_assert_eq!(compression.status().totals, CompressedTotals::default());
        prop_assert_eq!(caches.main.bytes(), 0);
    }
}

#[test]
fn a_value_whose_slot_was_reused_before_its_insert_is_stored_plain() {
    let now = Instant::now();
    let caches = caches(1 << 20);
    let compression = caches.compression();
    let key = key(1);
    let item = repeated(7, 1_000, now);
    compression.adopt(dictionary(1));
    let prepared = caches.main.prepare(&key, &item, AgingPolicy::default(), 0, now).unwrap();
    let compressed = caches.main.compress(&prepared).unwrap();
    let prepared = prepared.with_compressed(Some(&compressed));
    compression.pause();
    compression.free_unused();
    compression.adopt(dictionary(2));
    assert!(caches.main.insert(prepared, now));
    assert_eq!(get(&caches, &key, now), Some(item));
}

/// Replaces an entry while its old value is being compressed.
struct Interferes(std::panic::AssertUnwindSafe<std::sync::Weak<Caches>>, Instant);

impl Dictionary for Interferes {
    fn compress(&self, value: &[u8], output: &mut Vec<u8>) -> bool {
        let is_old = value[0] == 1;
        if is_old {
            insert(&self.0.upgrade().unwrap(), &key(1), &repeated(2, value.len(), self.1), self.1);
        }
        is_old && dictionary(0).compress(value, output)
    }

    fn decompress(&self, compressed: &[u8], length: usize) -> Option<Vec<u8>> {
        dictionary(0).decompress(compressed, length)
    }

    fn memory(&self) -> u64 {
        0
    }
}

#[test]
fn recoding_does_not_undo_a_concurrent_write() {
    let now = Instant::now();
    let caches = Arc::new(caches(1 << 20));
    insert(&caches, &key(1), &repeated(1, 1_000, now), now);
    caches
        .compression()
        .adopt(Arc::new(Interferes(std::panic::AssertUnwindSafe(Arc::downgrade(&caches)), now)));
    caches.compression().recode(&key(1), Form::Compressed, 0, now);
    assert_eq!(get(&caches, &key(1), now), Some(repeated(2, 1_000, now)));
}

#[test]
fn recoding_keeps_the_usage_and_the_refresh_of_an_entry() {
    let now = Instant::now();
    let caches = caches(1 << 20);
    let key = key(1);
    let item = repeated(1, 1_000, now);
    let policy = AgingPolicy { stale: Duration::from_secs(60), early_percent: 10 };
    let prepared = caches.main.prepare(&key, &item, policy, 5, now).unwrap();
    let compressed = caches.main.compress(&prepared);
    caches.main.insert(prepared.with_compressed(compressed.as_ref()).with_usage(Usage::from(3)), now);
    let state = || {
        caches.main.read(key.as_bytes(), |entry| {
            Some(format!("{:?}", (entry.usage(5), entry.used(), entry.freshness())))
        })
    };
    let before = state();
    caches.compression().adopt(dictionary(1));
    caches.compression().recode(&key, Form::Compressed, 0, now);
    assert_eq!(caches.compression().status().totals.plain_bytes, 1_000);
    assert_eq!(state(), before);
}

#[test]
fn a_value_that_cannot_be_decompressed_is_a_counted_miss_and_is_dropped() {
    let now = Instant::now();
    let caches = caches(1 << 20);
    let dictionary = dictionary(1);
    caches.compression().adopt(dictionary.clone());
    insert(&caches, &key(1), &repeated(1, 1_000, now), now);
    dictionary.is_broken.store(true, Ordering::Relaxed);
    assert_eq!(get(&caches, &key(1), now), None);
    assert_eq!(caches.compression().status().failures, 1);
    assert_eq!(caches.main.entries(), 0);
}

#[test]
fn dictionaries_and_reservations_count_against_the_limit() {
    const LIMIT: u64 = 200_000;
    let now = Instant::now();
    let caches = caches(LIMIT);
    let compression = caches.compression();
    for mask in 0..DICTIONARY_SLOTS as u8 {
        assert!(compression.adopt(dictionary(mask)));
    }
    assert!(!compression.adopt(dictionary(9)));
    assert_eq!(caches.main.bytes(), DICTIONARY_BYTES * DICTIONARY_SLOTS as u64);
    for number in 0..4_000 {
        insert(&caches, &key(number), &repeated(1, 1_000, now), now);
    }
    let full = caches.main.entries();
    assert!(full > LIMIT / 100, "{full}");
    compression.reserve(LIMIT / 2);
    while caches.maintain(0, now) {}
    assert!(caches.main.bytes() <= LIMIT && caches.main.entries() <= full / 2);
    for number in 0..4_000 {
        compression.recode(&key(number), Form::Plain, 0, now);
        assert!(caches.main.bytes() <= LIMIT);
    }
}

#[test]
fn a_content_type_is_stored_once() {
    let now = Instant::now();
    let caches = caches(1 << 20);
    let mut item = repeated(1, 10, now);
    item.metadata.set_content_type("application/vnd.example.order+json; charset=utf-8").unwrap();
    insert(&caches, &key(1), &item, now);
    assert_eq!(caches.main.bytes(), crate::cache::Cache::charge(5, 3, 10));
    assert_eq!(get(&caches, &key(1), now), Some(item));
}
