//! The plan of a run, derived from its seed: cluster size, settings, load and faults.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::settings::{Eviction, Mode, QuorumLoss, Settings};
use groupcache_cluster::simulation::Rule;
use groupcache_group::direct::DirectTiming;
use groupcache_store::value::Key;

use crate::rng::SeededRng;

/// The name of the only group.
pub const GROUP: &str = "g";

/// The maximum cluster size, and thus the number of slots. A node is addressed by its slot.
pub const MAX_NODES: usize = 7;

/// The operator's index in tables of nodes.
pub const OPERATOR: usize = MAX_NODES;

/// The budget of a node's entries: large enough that nothing is evicted. Only purges and time remove entries.
const BYTES: u64 = 512 << 10;

/// The same for a key-value group, which must evict nothing.
const KEY_VALUE_BYTES: u64 = 16 << 20;

/// The limits of a full key-value group at each node.
#[derive(Clone, Copy, Debug)]
pub struct FullGroup {
    /// The budget of its entries.
    pub max_bytes: u64,
    /// The most entries, if that limit is reached first.
    pub max_keys: Option<u64>,
    /// Whether it evicts, or refuses writes.
    pub eviction: Eviction,
}

/// The plan of a run. Times are in milliseconds.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed, from which all other random decisions follow, too.
    pub seed: u64,
    /// The number of nodes at the beginning.
    pub nodes: usize,
    /// The maximum number of nodes at any time.
    pub slots: usize,
    /// The number of keys.
    pub keys: usize,
    /// The staleness bound.
    pub bound: u64,
    /// The purge timeout.
    pub window: u64,
    /// The time after which a value expires.
    pub ttl: Option<u64>,
    /// How long an expired value is served while it is refreshed or the source fails.
    pub stale: u64,
    /// The final percentage of the TTL, during which a hit refreshes the value.
    pub early_refresh_percent: u32,
    /// The probability of a Get in each millisecond, per mille.
    pub gets: u64,
    /// The probability of a Remove or Set in each millisecond, per mille.
    pub removes: u64,
    /// The average time between two faults.
    pub between_faults: u64,
    /// The maximum number of faults at a time.
    pub max_faults: usize,
    /// How long the cluster runs without faults, at the start and at the end.
    pub steady_time: u64,
    /// How long it runs with faults in between.
    pub fault_time: u64,
    /// Whether isolated nodes keep serving their copies.
    pub serve_stale: bool,
    /// The fraction (per mille) of purges that later messages overtake.
    pub late_purges: u64,
    /// A change whose counter is a multiple of this deletes the key, until the next change; 0 for no deletions.
    pub deletes: u64,
    /// How long "no such key" is cached; `None` if it is not.
    pub negative_ttl: Option<u64>,
    /// `None` unless applications have leased near caches.
    pub near: Option<NearPlan>,
    /// Whether values have tags, and most Removes name a tag or a prefix.
    pub has_tags: bool,
    /// Whether the long absence of a node takes the place of random faults.
    pub has_absence: bool,
    /// Whether the group is a key-value group.
    pub is_key_value: bool,
    /// The number of replicas of each entry in a key-value group; `None` for all nodes.
    pub copies: Option<usize>,
    /// `None` if the group has room for all entries.
    pub full: Option<FullGroup>,
    /// `None` if all writes are broadcast.
    pub direct: Option<DirectTiming>,
    /// The number of zones; 0 if the nodes have none.
    pub zones: usize,
    /// Whether zone copies stay on, and the run begins with early refreshes of keys that are read in one zone.
    pub has_zone_refreshes: bool,
    /// Whether values are longer, and nodes compress them.
    pub compresses: bool,
}

impl Plan {
    /// The plan of a seed.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let mut rng = SeededRng::new(seed, 1);
        let bound = rng.one_of(&[1000, 1000, 2000, 5000]);
        let nodes = rng.number(3, 6) as usize;
        Plan {
            seed,
            nodes,
            slots: MAX_NODES,
            keys: rng.number(6, 25) as usize,
            bound,
            window: rng.one_of(&[200, 400, 1000]),
            ttl: rng.one_of(&[None, None, Some(2000), Some(10_000)]),
            stale: rng.one_of(&[0, 0, 2000, 6000]),
            early_refresh_percent: rng.one_of(&[0, 0, 30]),
            gets: rng.number(150, 500),
            removes: rng.number(8, 30),
            between_faults: rng.number(300, 3000),
            max_faults: rng.number(1, 4) as usize,
            steady_time: 10_000,
            fault_time: 40_000,
            serve_stale: rng.permille(250),
            late_purges: rng.one_of(&[0, 0, 150, 400]),
            deletes: rng.one_of(&[0, 3, 5]),
            negative_ttl: rng.one_of(&[None, None, Some(2000)]),
            near: None,
            has_tags: false,
            has_absence: false,
            is_key_value: false,
            copies: None,
            full: None,
            direct: None,
            zones: 0,
            has_zone_refreshes: false,
            compresses: false,
        }
    }

    /// The plan for removal by tag and by prefix. There are fewer Removes, because each affects several keys.
    #[must_use]
    pub fn tagged(seed: u64) -> Self {
        let plan = Plan::of(seed);
        Plan { has_tags: true, removes: plan.removes / 3, ..plan }
    }

    /// The plan for the long absence of a node. There are many keys and they do not expire, so that a value whose
    /// Remove the node has missed stays until it is read.
    #[must_use]
    pub fn with_absence(seed: u64) -> Self {
        let plan = Plan::of(seed);
        Plan {
            has_absence: true,
            bound: plan.bound.min(2000),
            keys: plan.keys * 10,
            ttl: None,
            gets: plan.gets / 4,
            removes: plan.removes / 2,
            steady_time: 2000,
            ..plan
        }
    }

    /// This plan with direct writes, which start again soon after each change. There are many keys, so that most writes
    /// find no mark. Two of three seeds have zones.
    #[must_use]
    pub fn with_direct_writes(self) -> Self {
        let mut rng = SeededRng::new(self.seed, 21);
        let grant = Duration::from_millis(rng.one_of(&[300, 1200]));
        let nodes = (self.nodes + 1).max(4);
        Plan {
            direct: Some(DirectTiming { grant, stable_after: Duration::from_millis(1500) }),
            zones: rng.one_of(&[0, 2, 3]),
            nodes,
            slots: self.slots.max(nodes),
            bound: self.bound.min(2000),
            keys: self.keys.max(rng.one_of(&[30, 100, 300])),
            gets: self.gets.min(rng.number(30, 200)),
            between_faults: self.between_faults * 2,
            steady_time: self.steady_time.max(5000),
            serve_stale: false,
            ..self
        }
    }

    /// This plan with zone copies and early refreshes. A refresh has time for several loads, and "no such key" expires
    /// long before the copies of the deleted value.
    #[must_use]
    pub fn with_zone_refreshes(self) -> Self {
        Plan {
            has_zone_refreshes: true,
            zones: self.zones.max(2),
            ttl: Some(6000),
            early_refresh_percent: 50,
            negative_ttl: Some(500),
            deletes: 3,
            ..self
        }
    }

    /// This plan with compression in every seventh seed of a read-through group. No other choice depends on that
    /// divisor. A deliberate bug gets none, so that the seeds that detect it stay the same.
    #[must_use]
    pub fn with_some_compression(self, rule_off: Option<Rule>) -> Self {
        let has_bug = rule_off.is_some() || self.near.is_some_and(|near| near.mutation.is_some());
        Plan { compresses: self.seed.is_multiple_of(7) && !self.is_key_value && !has_bug, ..self }
    }

    /// True if the group has the Caller loader.
    #[must_use]
    pub fn has_getters(&self) -> bool {
        self.near.is_some_and(|near| near.has_getters)
    }

    /// The zone of a slot.
    #[must_use]
    pub fn zone(&self, slot: usize) -> String {
        slot.checked_rem(self.zones).map(|zone| format!("z{zone}")).unwrap_or_default()
    }

    /// The plan for a replicated key-value group. Such a group does not survive the loss of a majority, so there is one
    /// fault at a time, with enough time to sync before the next.
    #[must_use]
    pub fn key_value(seed: u64) -> Self {
        let plan = Plan::of(seed);
        Plan {
            bound: plan.bound.min(2000),
            ttl: None,
            stale: 0,
            early_refresh_percent: 0,
            removes: plan.removes * 3,
            between_faults: 12_000,
            max_faults: 1,
            fault_time: 80_000,
            serve_stale: false,
            deletes: 0,
            negative_ttl: None,
            is_key_value: true,
            ..plan
        }
    }

    /// The plan for a partitioned key-value group. Every fourth seed has a single replica, which may be lost. Keys are
    /// written less often, so that many keep their values across a fault or a ring change.
    #[must_use]
    pub fn owned_key_value(seed: u64) -> Self {
        let plan = Plan::key_value(seed);
        let keys = plan.keys * if seed.is_multiple_of(2) { 12 } else { 2 };
        Plan { copies: Some(if seed.is_multiple_of(4) { 1 } else { 2 }), keys, ..plan }
    }

    /// The staleness bound as a duration.
    #[must_use]
    pub fn staleness(&self) -> Duration {
        Duration::from_millis(self.bound)
    }

    /// The settings of the group at every node.
    #[must_use]
    pub fn settings(&self) -> Settings {
        let enough = if self.is_key_value { KEY_VALUE_BYTES } else { BYTES };
        Settings {
            max_keys: self.full.and_then(|full| full.max_keys),
            mode: if self.is_key_value && self.copies.is_none() { Mode::Replicated } else { Mode::Owned },
            copies: self.copies.unwrap_or(1),
            hot_percent: 40,
            ttl: self.ttl.map(Duration::from_millis),
            negative_ttl: self.negative_ttl.map(Duration::from_millis),
            stale_while_revalidate: Duration::from_millis(self.stale),
            stale_if_error: Duration::from_millis(self.stale),
            early_refresh_percent: self.early_refresh_percent,
            purge_timeout: Duration::from_millis(self.window),
            load_timeout: Duration::from_secs(3),
            on_quorum_loss: if self.serve_stale { QuorumLoss::ServeStale } else { QuorumLoss::PassThrough },
            ..Settings::new(GROUP, self.full.map_or(enough, |full| full.max_bytes))
        }
    }

    /// True if the change with this counter deleted the key.
    #[must_use]
    pub fn is_absent(&self, counter: u64) -> bool {
        counter > 0 && self.deletes > 0 && counter.is_multiple_of(self.deletes)
    }

    /// The names of the keys.
    #[must_use]
    pub fn all_keys(&self) -> Arc<[Key]> {
        (0..self.keys).filter_map(|at| Key::new(format!("key-{at}"), 64).ok()).collect()
    }
}

/// The part of a plan that concerns applications with near caches.
#[derive(Clone, Copy, Debug)]
pub struct NearPlan {
    /// Whether the group has the Caller loader.
    pub has_getters: bool,
    /// A deliberate bug, which must cause a violation.
    pub mutation: Option<NearMutation>,
}

/// A deliberate bug in leased near caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NearMutation {
    /// Nodes ignore this rule.
    Node(Rule),
    /// A client's clock stops while its host is suspended.
    ClockStops,
    /// The age of a late result counts from the end of its function, not from its start.
    ViewBeginsLate,
}
