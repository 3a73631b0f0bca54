//! The settings of a group.

use std::sync::Arc;
use std::time::Duration;

/// Settings that have the same values in a `CacheCluster`.
pub use groupcache_settings::group::{AbandonedLoads, Eviction, Mode, NearCache, OnQuorumLoss as QuorumLoss};
use groupcache_settings::group::{DEFAULT_HOT_CACHE_PERCENT, Group};
use groupcache_settings::quantity::Quantity;
use groupcache_settings::seconds::Seconds;
use groupcache_store::cache::{Caches, Limits};

use crate::named::GroupName;
use crate::simulation::random_state;

/// The hot cache's share of the memory in a full Replicated group, where every node keeps copies of most keys.
const REPLICATED_HOT_PERCENT: u32 = 50;

/// The settings of a group. Sizes are in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// 1 to 63 of `[A-Za-z0-9._-]`.
    pub name: Arc<str>,
    /// Other names that clients may use for the group; any string.
    pub aliases: Vec<String>,
    /// Which nodes hold an entry. The mode of a group never changes.
    pub mode: Mode,
    /// The replica count of an Owned key-value group. Immutable.
    pub copies: usize,
    /// The memory budget for the group's entries on this node, main and hot cache together. An entry may take 1/8 of
    /// its cache, or half if the limits below allow it. In a group that shares the node's memory, this is its current
    /// share.
    pub max_bytes: u64,
    /// The maximum number of entries on this node; `None`: only `max_bytes` limits them.
    pub max_keys: Option<u64>,
    /// Percent of `max_bytes` for copies of keys that other nodes own, 0 to 50; 0: no copies are cached.
    pub hot_percent: u32,
    /// The TTL of values; `None`: they do not expire. Per-key jitter shortens it by up to 10 %.
    pub ttl: Option<Duration>,
    /// The TTL of "no such key" results; `None` disables negative caching.
    pub negative_ttl: Option<Duration>,
    /// How long an expired value is still served while the owner refreshes it; zero disables this.
    pub stale_while_revalidate: Duration,
    /// How long an expired value is still served if the loader fails; zero disables this.
    pub stale_if_error: Duration,
    /// A hit on the owner within this last percentage of the TTL, 0 to 50, refreshes the entry; 0 disables early
    /// refresh.
    pub early_refresh_percent: u32,
    /// The source's replication lag: for this long after a purge or process start, loaded values are served but not
    /// cached.
    pub source_lag: Duration,
    /// What happens to a running load when its last caller cancels.
    pub abandoned_loads: AbandonedLoads,
    /// The longest allowed key.
    pub max_key_bytes: usize,
    /// The largest value that is cached.
    pub max_value_bytes: usize,
    /// The timeout of a load, from when the loader has admitted it.
    pub load_timeout: Duration,
    /// How long a purge may take, and how long it keeps a key's window open.
    pub purge_timeout: Duration,
    /// What a node does while it has no read lease.
    pub on_quorum_loss: QuorumLoss,
    /// What a key-value group does when it is full. Read-through groups always evict.
    pub eviction: Eviction,
    /// Whether a read-through group lends values to the near caches of a node's clients.
    pub near_cache: NearCache,
    /// Whether an Owned read-through group keeps a copy of each key in every zone that reads it.
    pub zone_copies: bool,
    /// Whether a Remove or Set of a read-through group may go only to the key's replicas, instead of all nodes.
    pub direct_writes: bool,
    /// Whether a node compresses the values of a read-through group. The embedded library never does.
    pub compression: bool,
    /// The percentage of a read-through group's entries that are compared with the source, to find missed Removes.
    /// Entries without a TTL never are.
    pub audit_percent: u32,
}

impl Settings {
    /// Settings with this name and memory budget, and defaults for the rest: values up to 1 MiB, no TTL, no negative
    /// caching, no stale serving, no early refresh, 1/9 of the memory for hot copies, a load timeout of 5 s and a purge
    /// timeout of 1 s.
    #[must_use]
    pub fn new(name: &str, max_bytes: u64) -> Self {
        Settings {
            name: name.into(),
            aliases: Vec::new(),
            mode: Mode::default(),
            copies: 1,
            max_bytes,
            max_keys: None,
            hot_percent: DEFAULT_HOT_CACHE_PERCENT.unsigned_abs(),
            ttl: None,
            negative_ttl: None,
            stale_while_revalidate: Duration::ZERO,
            stale_if_error: Duration::ZERO,
            early_refresh_percent: 0,
            source_lag: Duration::ZERO,
            abandoned_loads: AbandonedLoads::Finish,
            max_key_bytes: 1024,
            max_value_bytes: 1024 * 1024,
            load_timeout: Duration::from_secs(5),
            purge_timeout: Duration::from_secs(1),
            on_quorum_loss: QuorumLoss::default(),
            eviction: Eviction::default(),
            near_cache: NearCache::default(),
            zone_copies: false,
            direct_writes: true,
            compression: false,
            audit_percent: 0,
        }
    }

    /// The settings of a group in a `CacheCluster`, with the default times for a load and a purge.
    #[must_use]
    pub fn of(group: &Group) -> Self {
        let time = |seconds: Option<Seconds>| seconds.map(Seconds::duration);
        let bytes = |written: &Quantity| written.whole().unwrap_or_default();
        Settings {
            aliases: group.aliases.clone(),
            mode: group.mode,
            copies: group.copies.and_then(|copies| usize::try_from(copies).ok()).unwrap_or(1),
            max_keys: group.max_keys.map(i64::unsigned_abs),
            hot_percent: group.hot_cache_percent.unsigned_abs(),
            ttl: time(group.ttl_seconds),
            negative_ttl: time(group.negative_ttl_seconds),
            stale_while_revalidate: time(group.stale_while_revalidate_seconds).unwrap_or_default(),
            stale_if_error: time(group.stale_if_error_seconds).unwrap_or_default(),
            early_refresh_percent: group.early_refresh_percent.unsigned_abs(),
            source_lag: time(group.source_lag_seconds).unwrap_or_default(),
            abandoned_loads: group.abandoned_loads,
            max_key_bytes: usize::try_from(group.max_key_bytes).unwrap_or_default(),
            max_value_bytes: usize::try_from(bytes(&group.max_value_bytes)).unwrap_or_default(),
            on_quorum_loss: group.on_quorum_loss,
            eviction: group.eviction.unwrap_or_default(),
            near_cache: group.near_cache.unwrap_or_default(),
            zone_copies: group.has_zone_copies(),
            compression: group.compresses(),
            audit_percent: group.audit_percent.unwrap_or_default().unsigned_abs(),
            ..Settings::new(&group.name, group.required_bytes())
        }
    }

    /// The name by which nodes refer to the group in requests to each other. A group with another mode, or with a
    /// loader where this one has none, counts as another group.
    #[must_use]
    pub fn named(&self, has_loader: bool) -> GroupName {
        let kind = match self.mode {
            Mode::Owned if has_loader => "",
            Mode::Owned => &format!("owned, without a loader, {} copies", self.copies),
            Mode::Replicated if has_loader => "replicated",
            Mode::Replicated => "replicated, without a loader",
        };
        GroupName::of_kind(self.name.clone(), &self.aliases, kind)
    }

    /// Bytes of the largest key and value together.
    #[must_use]
    pub fn largest_entry(&self) -> usize {
        self.max_key_bytes.saturating_add(self.max_value_bytes)
    }

    /// True if every node keeps copies of whatever it is asked for.
    #[must_use]
    pub fn is_replicated(&self) -> bool {
        self.mode == Mode::Replicated
    }

    /// Creates empty caches.
    #[must_use]
    pub fn new_caches(&self, is_key_value: bool) -> Caches {
        let caches = Caches::new(self.limits(is_key_value), random_state);
        if !is_key_value {
            caches.share_content_types();
        }
        if self.is_replicated() && !is_key_value {
            caches.let_hot_borrow();
        }
        caches
    }

    /// The limits of the caches.
    #[must_use]
    pub fn limits(&self, is_key_value: bool) -> Limits {
        let hot_percent = match self.mode {
            // Every entry is in main.
            Mode::Replicated if is_key_value => 0,
            // Most keys belong to other nodes, and copies of them are as useful as entries in main.
            Mode::Replicated => REPLICATED_HOT_PERCENT,
            Mode::Owned => self.hot_percent,
        };
        Limits {
            max_bytes: self.max_bytes,
            hot_percent,
            largest_entry: self.largest_entry(),
            max_keys: self.max_keys,
        }
    }
}
