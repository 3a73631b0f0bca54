//! The phases of the training, and the metrics that show that each has done its work.
//!
//! A phase is a number of calls, not a duration, so that its weight in the profile is the same on every machine.

use std::time::Duration;

use crate::call::Operation::{
    self, Add, Fill, Get, GetMany, Load, Lock, Remove, RemovePrefix, RemoveTag, Script, Set,
};
use crate::connection::Protocol::{self, Grpc, Http, Library, Pipeline, Redis};
use crate::groups::{
    FILES, FLAGS, FRAGMENTS, FUNCTIONS, Group, PAGES, POPULAR, PRICES, RESULTS, ROWS, SESSIONS, UPLOADS,
};

pub(crate) struct Phase {
    pub(crate) name: &'static str,
    pub(crate) groups: &'static [Group],
    /// The operations and their weights.
    pub(crate) mix: &'static [(Operation, u32)],
    /// One that is listed twice has twice the weight.
    pub(crate) protocols: &'static [Protocol],
    /// The numbers of concurrent callers. Few wake a node for every call, and many fill its batches.
    pub(crate) callers: &'static [usize],
    /// For each protocol and number of callers.
    pub(crate) calls: usize,
    pub(crate) timeout: Duration,
    /// The share of the calls that may fail.
    pub(crate) max_failures: f64,
    /// The metrics that must rise, each as a name and some label values: `groupcache_gets_total rows main`.
    pub(crate) rising: &'static [&'static str],
    /// The same, if the cluster has several nodes.
    pub(crate) rising_with_peers: &'static [&'static str],
}

const DEFAULT: Phase = Phase {
    name: "",
    groups: &[],
    mix: &[(Get, 1)],
    protocols: &[Redis, Pipeline, Http, Grpc, Library],
    callers: &[4, 48],
    calls: 2_000,
    timeout: Duration::from_secs(5),
    // A busy machine makes nodes shed some reads.
    max_failures: 0.1,
    rising: &[],
    rising_with_peers: &[],
};

/// The phases that run in every cluster.
pub(crate) const EVERYWHERE: &[Phase] = &[
    Phase {
        name: "hits",
        groups: &[POPULAR],
        calls: 8_000,
        rising: &["groupcache_gets_total popular main", "groupcache_not_found_total popular"],
        rising_with_peers: &["groupcache_gets_total popular hot"],
        ..DEFAULT
    },
    Phase {
        name: "Gets without hot copies",
        groups: &[ROWS],
        protocols: &[Redis, Redis, Pipeline, Http, Grpc, Library],
        calls: 6_000,
        rising: &["groupcache_gets_total rows main"],
        rising_with_peers: &["groupcache_gets_total rows peer"],
        ..DEFAULT
    },
    Phase {
        name: "Gets of many keys",
        groups: &[POPULAR, ROWS, PRICES, RESULTS],
        mix: &[(GetMany, 1)],
        protocols: &[Redis, Grpc, Library],
        calls: 500,
        rising: &["groupcache_get_many_total", "groupcache_load_many_total"],
        rising_with_peers: &["groupcache_peer_requests_total fetch_cached ok"],
        ..DEFAULT
    },
    Phase {
        name: "misses in a full, compressed group",
        groups: &[PAGES],
        rising: &["groupcache_evictions_total pages", "groupcache_compressed_stored_bytes pages"],
        ..DEFAULT
    },
    Phase {
        name: "expiry and refreshes",
        groups: &[PRICES],
        calls: 1_000,
        rising: &["groupcache_refreshes_total prices", "groupcache_expirations_total prices"],
        ..DEFAULT
    },
    Phase {
        name: "large values",
        groups: &[FILES, UPLOADS],
        mix: &[(Get, 10), (Set, 1)],
        protocols: &[Redis, Http, Grpc, Library],
        callers: &[8],
        calls: 800,
        rising: &["groupcache_gets_total files main", "groupcache_gets_total uploads main"],
        ..DEFAULT
    },
    Phase {
        name: "Removes and Sets",
        groups: &[ROWS, POPULAR],
        mix: &[(Get, 2), (Set, 1), (Remove, 1)],
        rising: &["groupcache_removes_total rows ok", "groupcache_sets_total rows ok"],
        ..DEFAULT
    },
    Phase {
        name: "tags and prefixes",
        groups: &[POPULAR, PAGES],
        mix: &[(Get, 30), (RemoveTag, 3), (RemovePrefix, 1)],
        protocols: &[Http, Library],
        rising: &["groupcache_purged_tags_total pages"],
        ..DEFAULT
    },
    Phase {
        name: "getters and near caches",
        groups: &[FUNCTIONS],
        mix: &[(Load, 90), (Remove, 5), (Set, 4), (RemoveTag, 1)],
        protocols: &[Library],
        calls: 5_000,
        rising: &["groupcache_loads_total functions", "groupcache_near_cache_invalidations_total"],
        ..DEFAULT
    },
    Phase {
        name: "key-value writes",
        groups: &[RESULTS],
        mix: &[(Set, 1)],
        protocols: &[Redis, Pipeline, Pipeline, Pipeline, Library],
        calls: 6_000,
        rising: &["groupcache_sets_total results ok"],
        ..DEFAULT
    },
    Phase {
        name: "key-value reads",
        groups: &[RESULTS, FLAGS],
        mix: &[(Get, 30), (Set, 1)],
        calls: 3_000,
        rising: &["groupcache_gets_total results main", "groupcache_gets_total flags main"],
        ..DEFAULT
    },
    Phase {
        name: "sessions, counters and locks with two copies",
        groups: &[SESSIONS],
        mix: &[(Get, 3), (Set, 4), (Remove, 2), (Add, 3), (Lock, 1)],
        calls: 3_000,
        rising: &["groupcache_gets_total sessions main", "groupcache_sets_total sessions ok"],
        ..DEFAULT
    },
    Phase {
        name: "scripts",
        groups: &[SESSIONS],
        mix: &[(Script, 1)],
        protocols: &[Redis],
        rising: &["groupcache_sets_total sessions ok"],
        ..DEFAULT
    },
    Phase {
        name: "fill locks",
        groups: &[FRAGMENTS],
        mix: &[(Fill, 1)],
        protocols: &[Library],
        calls: 1_000,
        rising: &["groupcache_cache_entries fragments"],
        ..DEFAULT
    },
    Phase {
        name: "a full key-value group",
        groups: &[FRAGMENTS],
        mix: &[(Get, 1), (Set, 1)],
        protocols: &[Redis, Pipeline, Library],
        rising: &["groupcache_evictions_total fragments"],
        ..DEFAULT
    },
];

pub(crate) const DIRECT_WRITES: Phase = Phase {
    name: "direct writes",
    groups: &[ROWS],
    mix: &[(Set, 1), (Remove, 1)],
    protocols: &[Library, Library, Library, Redis],
    calls: 8_000,
    rising: &["groupcache_direct_write_calls_total rows"],
    ..DEFAULT
};

pub(crate) const HANDOFF: Phase = Phase {
    name: "a handoff",
    groups: &[POPULAR, ROWS, PAGES, SESSIONS],
    mix: &[(Get, 10), (Set, 1)],
    protocols: &[Redis, Library],
    callers: &[4],
    rising: &["groupcache_taken_over_total pages", "groupcache_key_value_migrations_total sessions"],
    ..DEFAULT
};

pub(crate) const OVERLOAD: Phase = Phase {
    name: "overload",
    groups: &[PAGES],
    protocols: &[Http],
    callers: &[600],
    calls: 30_000,
    timeout: Duration::from_millis(10),
    max_failures: 1.0,
    rising: &["groupcache_calls_shed_total pages"],
    ..DEFAULT
};
