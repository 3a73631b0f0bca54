//! Compares what groups really allocate with what they count. It is a binary of its own, because it replaces the
//! allocator.
//!
//! Guarantee: P6.
#![allow(clippy::unwrap_used, reason = "a test should stop at the first unexpected result")]

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use groupcache_cluster::answer::Origin;
use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::loader::{FnLoader, LoadRequest, Loaded, Loader};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::NoPeers;
use groupcache_cluster::selector::Selector;
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_group::memory;
use groupcache_memory::account::MemoryAccount;
use groupcache_memory::budget::{GroupId, Reservation};
use groupcache_memory::table_budget::Table;
use groupcache_memory::working_memory::Purpose;
use groupcache_store::cache::Dictionary;
use groupcache_store::value::Key;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep};

const MIB: u64 = 1 << 20;

/// The budgets of the node.
const GROUPS_BYTES: u64 = 64 * MIB;
const TABLES_BYTES: u64 = MIB;
const CONNECTIONS_BYTES: u64 = 16 * MIB;
const CLASS_BYTES: u64 = 2 * MIB;

/// What may be allocated but not counted, once nothing is about to be freed.
const MAX_UNCOUNTED_BYTES: u64 = 2 * MIB;

/// The same within a step: the values of one call, and a table while it moves to a larger allocation.
const MAX_UNCOUNTED_PEAK_BYTES: u64 = 7 * MIB;

/// What a port charges for a waiting Get.
const CALL_BYTES: usize = 8 << 10;

const LARGE_BYTES: usize = 100_000;
const RATIOS: [usize; 3] = [1, 5, 100];
const TTL: Duration = Duration::from_secs(20);
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Compresses a value by the ratio in its first byte.
struct FixedRatio;

impl Dictionary for FixedRatio {
    fn compress(&self, value: &[u8], output: &mut Vec<u8>) -> bool {
        output.extend_from_slice(&value[..value.len() / usize::from(value[0])]);
        true
    }

    fn decompress(&self, compressed: &[u8], length: usize) -> Option<Vec<u8>> {
        Some(vec![*compressed.first()?; length])
    }

    fn memory(&self) -> u64 {
        0
    }
}

/// The values of one call, as a port reserves them.
struct ReservedValues(Reservation);

impl ValueBudget for ReservedValues {
    fn holds(&mut self, bytes: usize) -> bool {
        bytes as u64 <= CLASS_BYTES && self.0.try_grow(bytes as u64)
    }
}

/// The key of a value that has this size and compresses by this ratio.
fn key(bytes: usize, ratio: usize, number: usize) -> Key {
    Key::new(format!("{bytes}-{ratio}-{number}"), 100).unwrap()
}

fn value_of(key: &Key) -> Vec<u8> {
    let mut parts = str::from_utf8(key.as_bytes()).unwrap().split('-');
    let bytes = parts.next().unwrap().parse().unwrap();
    vec![parts.next().unwrap().parse().unwrap(); bytes]
}

fn deadline() -> Instant {
    Instant::now() + 2 * LOAD_TIMEOUT
}

/// A node without ports. Only the allocations of this thread are counted, so it runs on no other.
struct Node {
    runtime: Runtime,
    groups: Arc<Groups>,
    is_hanging: Arc<AtomicBool>,
    /// The single Gets that have ended with a value.
    answered: Arc<AtomicUsize>,
    next_key: usize,
    allocated: i64,
}

impl Node {
    /// The groups share the memory equally.
    fn start(count: u64) -> Self {
        groupcache_store::cache::pack_medium_entries();
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let is_hanging = Arc::<AtomicBool>::default();
        let mut groups = None;
        let allocated = allocation_counter::measure(|| {
            let _context = runtime.enter();
            groups = Some(start_groups(count, &is_hanging));
        });
        let groups = groups.unwrap();
        let answered = Arc::default();
        Node { runtime, groups, is_hanging, answered, next_key: 0, allocated: allocated.bytes_current }
    }

    fn counted(&self) -> u64 {
        memory::usage(&self.groups).into_iter().map(|(_, bytes)| bytes).sum()
    }

    /// Runs some work and lets a second pass. Fails if more was allocated than counted, or counted than the node has.
    fn step(&mut self, name: &str, work: impl Future<Output = ()>) {
        let counted_before = self.counted();
        let step = allocation_counter::measure(|| {
            self.runtime.block_on(async {
                work.await;
                sleep(Duration::from_millis(1_100)).await;
            });
        });
        let peak = u64::try_from(self.allocated).unwrap() + step.bytes_max;
        self.allocated += step.bytes_current;
        let allocated = u64::try_from(self.allocated).unwrap();
        let counted = self.counted();
        let usage = memory::usage(&self.groups);
        assert!(
            allocated <= counted + MAX_UNCOUNTED_BYTES,
            "{name}: {allocated} bytes are allocated: {usage:?}"
        );
        let most = counted.max(counted_before) + MAX_UNCOUNTED_PEAK_BYTES;
        assert!(peak <= most, "{name}: {peak} bytes were allocated at the peak: {usage:?}");
        let limit = GROUPS_BYTES + TABLES_BYTES + CONNECTIONS_BYTES + CLASS_BYTES;
        assert!(counted <= limit, "{name}: {counted} bytes are counted: {usage:?}");
    }

    fn new_keys(&mut self, count: usize, bytes: usize, ratio: usize) -> Vec<Key> {
        self.next_key += count;
        (self.next_key - count..self.next_key).map(|number| key(bytes, ratio, number)).collect()
    }

    /// Loads the keys, one at a time.
    fn load(&mut self, group: &Arc<Group>, keys: &[Key]) {
        self.step("loads", async {
            for key in keys {
                group.get(key, Origin::Client, deadline()).await.unwrap();
            }
        });
    }

    /// Loads more than fits, in values of all sizes and ratios.
    fn fill(&mut self, group: &Arc<Group>) {
        let part = usize::try_from(group.settings().max_bytes).unwrap() / 8;
        while group.stats().evictions == 0 {
            for ratio in RATIOS {
                let mut keys = self.new_keys(part / 8_000, 500, ratio);
                keys.extend(self.new_keys(part / LARGE_BYTES + 1, LARGE_BYTES, ratio));
                self.load(group, &keys);
            }
        }
    }

    /// Starts a Get for each key, as far as a port would admit them.
    fn start_gets(&mut self, group: &Arc<Group>, keys: &[Key]) {
        let connections = self.groups.memory().working.clone();
        let answered = self.answered.clone();
        self.step("Gets", async {
            for key in keys {
                let Some(charge) = connections.try_charge(Purpose::Call, CALL_BYTES) else { return };
                let group = group.clone();
                let key = key.clone();
                let answered = answered.clone();
                tokio::spawn(async move {
                    let result = group.get(key, Origin::Client, deadline()).await;
                    answered.fetch_add(usize::from(result.is_ok()), Ordering::Relaxed);
                    drop(charge);
                });
            }
        });
    }

    /// Starts several GetMany calls for the same keys.
    fn start_batches(&mut self, group: &Arc<Group>, keys: &[Key], calls: usize) {
        let values = self.groups.memory().waiting_values.clone();
        let keys = Arc::<[Key]>::from(keys);
        self.step("GetMany", async {
            for _ in 0..calls {
                let group = group.clone();
                let keys = keys.clone();
                let budget = ReservedValues(values.empty_reservation(GroupId::default()));
                tokio::spawn(async move {
                    let results = group.get_many(&keys, Origin::Client, deadline(), budget).await;
                    assert!(!results.is_empty());
                });
            }
        });
    }

    fn remove_keys(&mut self, group: &Arc<Group>, count: usize, source_version: Option<u64>) {
        let keys = self.new_keys(count, 0, 1);
        self.step("Removes", async {
            for keys in keys.chunks(1_000) {
                group.remove(keys.to_vec(), source_version, deadline()).await.unwrap();
            }
        });
    }

    fn remove_tags(&mut self, group: &Arc<Group>, count: usize) {
        let keys = self.new_keys(count, 0, 1);
        self.step("removals by tag and prefix", async {
            for keys in keys.chunks(500) {
                let prefixes: Vec<_> = keys.iter().map(Key::to_bytes).collect();
                let tags = prefixes.iter().map(|name| String::from_utf8(name.to_vec()).unwrap()).collect();
                group.remove_matching(Selector::new(tags, prefixes).unwrap(), deadline()).await.unwrap();
            }
        });
    }

    fn wait(&mut self, time: Duration) {
        for _ in 0..time.as_secs() {
            self.step("waiting", async {});
        }
    }

    fn set_hanging(&self, is_hanging: bool) {
        self.is_hanging.store(is_hanging, Ordering::Relaxed);
    }
}

fn start_groups(count: u64, is_hanging: &Arc<AtomicBool>) -> Arc<Groups> {
    let account = MemoryAccount::new(CLASS_BYTES);
    account.working.set_limit(CONNECTIONS_BYTES);
    account.tables.set_guaranteed(TABLES_BYTES);
    let groups = Arc::new(Groups::new(Arc::new(NoPeers), Leases::standalone()).with_memory(account));
    let is_hanging = is_hanging.clone();
    let loader: Arc<dyn Loader> = Arc::new(FnLoader::new("source", move |request: LoadRequest| {
        let is_hanging = is_hanging.load(Ordering::Relaxed);
        async move {
            if is_hanging {
                pending::<()>().await;
            }
            Ok(Loaded::value(value_of(&request.key)))
        }
    }));
    let mut configured = Vec::new();
    for number in 0..count {
        let mut settings = Settings::new(&format!("g{number}"), GROUPS_BYTES / count);
        settings.ttl = Some(TTL);
        settings.stale_if_error = Duration::from_secs(3_600);
        settings.load_timeout = LOAD_TIMEOUT;
        configured.push((settings, Loading::ByLoader(loader.clone())));
    }
    groups.configure(configured);
    groups.adopt(Arc::new(View::alone("a").unwrap()));
    for group in groups.all() {
        assert!(group.caches().compression().adopt(Arc::new(FixedRatio)));
    }
    tokio::spawn(memory::make_room_forever(groups.clone()));
    groups
}

/// One random kind of traffic for one group.
fn random_calls(node: &mut Node, group: &Arc<Group>, random: &mut SmallRng) {
    let ratio = RATIOS[random.random_range(0..RATIOS.len())];
    match random.random_range(0..5) {
        0 => node.remove_keys(group, 20_000, random.random_bool(0.5).then_some(7)),
        1 => node.remove_tags(group, 20_000),
        2 => {
            // A miss, and then many hits.
            let cached = node.new_keys(1, LARGE_BYTES, ratio);
            node.load(group, &cached);
            let mut keys = node.new_keys(1, 500, ratio);
            keys.extend(vec![cached[0].clone(); 999]);
            node.start_batches(group, &keys, 8);
        }
        3 => {
            let keys = node.new_keys(1_000, 500, ratio);
            node.set_hanging(true);
            node.start_batches(group, &keys, 16);
            node.set_hanging(false);
            node.wait(LOAD_TIMEOUT);
        }
        _ => {
            let keys = node.new_keys(200, LARGE_BYTES, ratio);
            node.load(group, &keys);
            node.wait(TTL);
            node.set_hanging(true);
            node.start_gets(group, &keys);
            node.start_batches(group, &keys, 2);
            node.set_hanging(false);
            node.wait(LOAD_TIMEOUT);
        }
    }
}

/// Catches: a table or a copy that grows with traffic, and holds no charge.
#[test]
fn full_groups_count_what_they_allocate_under_any_calls() {
    for count in [1, 8, 64] {
        let mut node = Node::start(count);
        let groups = node.groups.all();
        for group in &groups {
            node.fill(group);
        }
        let mut random = SmallRng::seed_from_u64(count);
        for _ in 0..30 {
            let group = &groups[random.random_range(0..groups.len())];
            random_calls(&mut node, group, &mut random);
        }
    }
}

/// Catches: no room for the gaps that many small stores leave in the heap, which no allocation shows.
#[test]
fn many_full_groups_count_more_than_they_allocate() {
    let mut node = Node::start(64);
    for group in &node.groups.all() {
        node.fill(group);
    }
    let for_gaps = node.counted().saturating_sub(node.allocated.try_into().unwrap());
    assert!(for_gaps / 64 > 80 << 10, "{for_gaps}");
}

/// Catches: a table that each group allocates at its full size, before it is used.
#[test]
fn an_unused_group_among_many_takes_little() {
    let node = Node::start(64);
    // Up to 32 KiB of it are counters for each core.
    assert!(node.allocated / 64 < 112 << 10, "{}", node.allocated);
}

/// Catches: loads that each keep a plain copy of their expired value, and stale values that are lost without it.
#[test]
fn stale_values_are_served_when_many_loads_time_out() {
    let mut node = Node::start(1);
    let group = node.groups.get("g0").unwrap();
    let keys = node.new_keys(1_200, LARGE_BYTES, 5);
    node.load(&group, &keys);
    node.wait(TTL);
    node.set_hanging(true);
    node.start_gets(&group, &keys);
    node.wait(LOAD_TIMEOUT);
    assert_eq!(node.answered.load(Ordering::Relaxed), keys.len());
}

/// Catches: tables without a ceiling, entries that make no room for them, and records that are never freed.
#[test]
fn entries_make_room_for_invalidations_and_get_it_back() {
    let mut node = Node::start(8);
    let groups = node.groups.all();
    for group in &groups {
        node.fill(group);
    }
    for group in &groups {
        node.remove_keys(group, 50_000, None);
        node.remove_tags(group, 50_000);
        let invalidations = node.groups.memory().tables.bytes(Table::Invalidations) as u64;
        assert!((MIB..GROUPS_BYTES / 4).contains(&invalidations), "{invalidations}");
        assert!(node.counted() <= GROUPS_BYTES + TABLES_BYTES + MIB, "{:?}", memory::usage(&node.groups));
    }
    node.wait(Duration::from_secs(80));
    assert_eq!(node.groups.memory().tables.bytes(Table::Invalidations), 0);
}

#[test]
fn entries_leave_the_extra_room_free_and_get_it_back() {
    let mut node = Node::start(1);
    let group = node.groups.get("g0").unwrap();
    node.fill(&group);
    let full = node.counted();
    node.groups.memory().tables.request_room(GROUPS_BYTES / 4);
    node.wait(Duration::from_secs(1));
    assert!(node.counted() < full - GROUPS_BYTES / 5, "{:?}", memory::usage(&node.groups));
    assert_eq!(node.groups.memory().working.taken(), 0);
    node.wait(Duration::from_secs(60));
    let keys = node.new_keys(usize::try_from(GROUPS_BYTES).unwrap() / 2 / LARGE_BYTES, LARGE_BYTES, 1);
    node.load(&group, &keys);
    assert!(node.counted() > full - GROUPS_BYTES / 10, "{:?}", memory::usage(&node.groups));
}
