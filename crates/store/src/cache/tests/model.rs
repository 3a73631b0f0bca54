//! Compares a cache with a map under random operations, between the steps of a scan.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// What decides the layout of a record.
#[derive(Clone, Debug)]
struct Shape {
    value_bytes: Option<usize>,
    source_version: Option<u64>,
    ttl: Option<u32>,
    stale: u32,
    has_etag: bool,
}

#[derive(Clone, Debug)]
enum Operation {
    Set(u32, Shape),
    Get(u32),
    Remove(u32),
    Demote(u32),
    RaiseUsage(u32, u8),
    SetLimit(u64),
    WaitAndMaintain,
    Scan,
}

fn operation() -> impl Strategy<Value = Operation> {
    let name = || 0..300_u32;
    // Most records share a class with few cells per page, so that they move within pages and between them.
    let bytes =
        prop_oneof![3 => 0..20_usize, 6 => Just(16_000), 1 => 16_340..16_400_usize, 1 => 0..40_000_usize];
    let fields = (
        prop::option::weighted(0.95, bytes),
        any::<Option<u64>>(),
        prop::option::of(1..9_u32),
        0..2_u32,
        any::<bool>(),
    );
    let shape = fields.prop_map(|(value_bytes, source_version, ttl, stale, has_etag)| Shape {
        value_bytes,
        source_version,
        ttl,
        stale,
        has_etag,
    });
    prop_oneof![
        40 => (name(), shape).prop_map(|(name, shape)| Operation::Set(name, shape)),
        10 => name().prop_map(Operation::Get),
        10 => name().prop_map(Operation::Remove),
        3 => name().prop_map(Operation::Demote),
        3 => (name(), 0..7_u8).prop_map(|(name, usage)| Operation::RaiseUsage(name, usage)),
        1 => (MIB / 2..4 * MIB).prop_map(Operation::SetLimit),
        2 => Just(Operation::WaitAndMaintain),
        15 => Just(Operation::Scan),
    ]
}

struct Expected {
    item: Item,
    useless_at: Option<Instant>,
}

struct Model {
    caches: Caches,
    now: Instant,
    entries: BTreeMap<Key, Expected>,
    writes: u8,
    position: Position,
    /// The keys that have been present since the scan began.
    stable: BTreeSet<Key>,
    visited: BTreeSet<Key>,
}

impl Model {
    fn apply(&mut self, operation: Operation) {
        let before = self.departures();
        let named = |name: u32| key(&name.to_string());
        let cache = &self.caches.main;
        match operation {
            Operation::Set(name, shape) => self.set(named(name), &shape),
            Operation::Get(name) => {
                let expected = self.entries.get(&named(name)).map(|expected| expected.item.entry.clone());
                let found = get(cache, &name.to_string(), 0, self.now);
                assert!(found == expected.filter(|entry| !entry.is_expired(self.now)), "key {name}");
            }
            Operation::Remove(name) => {
                cache.remove(named(name).as_bytes());
                self.entries.remove(&named(name));
                self.stable.remove(&named(name));
            }
            Operation::Demote(name) => cache.demote(named(name).as_bytes()),
            Operation::RaiseUsage(name, usage) => cache.raise_usage(named(name).as_bytes(), usage.into(), 0),
            Operation::SetLimit(bytes) => self.caches.set_limits(limits(bytes)),
            Operation::WaitAndMaintain => self.wait_and_maintain(),
            Operation::Scan => self.scan(),
        }
        let cache = &self.caches.main;
        let expected = self.entries.len() as u64 - (self.departures() - before);
        if self.departures() > before {
            self.entries.retain(|key, _| cache.store.matches(key.as_bytes(), |_| true));
            self.stable.retain(|key| self.entries.contains_key(key));
        }
        assert_eq!(self.entries.len() as u64, expected, "each entry that leaves is counted");
        assert_eq!(cache.entries(), expected);
    }

    fn departures(&self) -> u64 {
        self.caches.main.evictions() + self.caches.main.expirations()
    }

    fn set(&mut self, key: Key, shape: &Shape) {
        self.writes = self.writes.wrapping_add(1);
        let value = shape.value_bytes.map(|bytes| Bytes::from(vec![self.writes; bytes]));
        let mut item = Item::from(Entry {
            outcome: value.map_or(Outcome::NotFound, Outcome::Value),
            loaded: self.now,
            expires: shape.ttl.map(|ttl| self.now + SECOND * ttl),
            source_version: shape.source_version,
        });
        if shape.has_etag {
            item.metadata.set_etag(self.writes.to_string()).unwrap();
        }
        let cache = &self.caches.main;
        let bound = cache.bytes().max(cache.capacity().bytes);
        let policy = AgingPolicy { stale: SECOND * shape.stale, early_percent: 0 };
        assert!(cache.replace(cache.prepare(&key, &item, policy, 0, self.now).unwrap(), self.now));
        assert!(cache.peek(key.as_bytes(), self.now).as_ref() == Some(&item), "the newest entry stays");
        assert!(cache.bytes() <= bound);
        let stale = item.value().map_or(Duration::ZERO, |_| policy.stale);
        let useless_at = item.expires.filter(|_| !shape.has_etag).map(|at| at + stale);
        self.entries.insert(key, Expected { item, useless_at });
    }

    fn wait_and_maintain(&mut self) {
        self.now += SECOND;
        let cache = &self.caches.main;
        let fits = cache.bytes() <= cache.capacity().bytes;
        while self.caches.maintain(0, self.now) {}
        assert!(cache.bytes() <= cache.capacity().bytes);
        for (key, expected) in &self.entries {
            let is_present = cache.store.matches(key.as_bytes(), |_| true);
            if expected.useless_at.is_some_and(|at| at <= self.now) {
                assert!(!is_present, "{key:?} is of no use");
            } else {
                assert!(is_present || !fits, "{key:?} is still of use");
            }
        }
    }

    fn scan(&mut self) {
        let next = self.caches.main.scan(self.position, &mut |record| {
            assert!(
                record.plain_item().unwrap() == self.entries[record.key_bytes()].item,
                "{:?}",
                record.key()
            );
            assert!(self.visited.insert(record.key()), "{:?} is visited twice", record.key());
        });
        self.position = next.unwrap_or_default();
        if next.is_none() {
            assert_eq!(self.stable.difference(&self.visited).next(), None, "the scan missed it");
            self.visited.clear();
            self.stable = self.entries.keys().cloned().collect();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 24,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn reads_and_scans_agree_with_a_map_while_records_move(operations in prop::collection::vec(operation(), 1..1_500)) {
        let mut model = Model {
            caches: caches(limits(2 * MIB)),
            now: Instant::now(),
            entries: BTreeMap::new(),
            writes: 0,
            position: Position::default(),
            stable: BTreeSet::new(),
            visited: BTreeSet::new(),
        };
        for operation in operations {
            model.apply(operation);
        }
        // Only entries that are still linked into a queue can be evicted.
        model.apply(Operation::SetLimit(0));
        model.apply(Operation::WaitAndMaintain);
        prop_assert_eq!(model.caches.main.entries(), 0);
    }
}
