//! Settings of a group: a keyspace with its own loader, memory budget and TTL.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::quantity::{self, Quantity};
use crate::seconds::Seconds;
use crate::validation::{ValidationErrors, entry, is_plain};

/// Maximum length of a group name, in bytes.
const MAX_NAME_BYTES: usize = 63;
/// Upper limit of any group's key length, in bytes.
pub const MAX_KEY_BYTES: u32 = 8 << 10;
/// Upper limit of any group's value size, in bytes: twice the default message limit of gRPC clients.
pub const MAX_VALUE_BYTES: u32 = 8 << 20;
/// Upper limit of the hot cache, as a percentage of the group's memory.
const MAX_HOT_CACHE_PERCENT: i32 = 50;
/// Upper limit of the refresh-ahead window, as a percentage of the TTL. A larger one would act like a shorter TTL.
const MAX_EARLY_REFRESH_PERCENT: i32 = 50;
/// Upper limit of `maxKeys`: more entries than fit in any host's memory.
const MAX_KEYS: i64 = 1 << 40;
/// Upper limit of the source lag. Purges are recorded for this long, and a new process caches nothing until it has
/// passed.
const MAX_SOURCE_LAG_SECONDS: u32 = 300;

/// Maximum replication factor of an Owned key-value group.
const MAX_COPIES: i32 = 2;

/// Default of [`Group::hot_cache_percent`]: 1/9 of the memory. A hot copy duplicates another node's entry, so it is
/// worth less than an entry in the main cache.
pub const DEFAULT_HOT_CACHE_PERCENT: i32 = 11;

/// Default of [`Group::load_timeout_milliseconds`].
pub const DEFAULT_LOAD_TIMEOUT_MILLISECONDS: i32 = 5000;
/// Limits of [`Group::load_timeout_milliseconds`], the same as for a loader's timeout.
const MIN_LOAD_TIMEOUT_MILLISECONDS: i32 = 10;
const MAX_LOAD_TIMEOUT_MILLISECONDS: i32 = 60_000;

/// [`Group::is_key_value`] in CEL, after and before an update.
const IS_KEY_VALUE: &str =
    "(has(self.loader) ? self.loader == 'None' : self.mode == 'Replicated' && !has(self.loaderName))";
const WAS_KEY_VALUE: &str = "(has(oldSelf.loader) ? oldSelf.loader == 'None' : oldSelf.mode == 'Replicated' && !has(oldSelf.loaderName))";

/// Whether the group existed before an update, in CEL, for rules with `optionalOldSelf`.
pub const IS_STORED: &str = "oldSelf.hasValue()";

/// A named keyspace with its own loader, memory budget and TTL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": format!("self.mode == oldSelf.mode && (self.mode != 'Replicated' || {IS_KEY_VALUE} == {WAS_KEY_VALUE})"),
        "message": "mode must not change, nor whether a Replicated group has a loader: its nodes would misread each other's entries; remove the group, or add one with another name",
        "fieldPath": ".mode",
    },
    {
        "rule": format!("self.mode != 'Owned' || oldSelf.mode != 'Owned' || ({IS_KEY_VALUE} == {WAS_KEY_VALUE} && (has(self.copies) ? self.copies : 1) == (has(oldSelf.copies) ? oldSelf.copies : 1))"),
        "message": "loader: None and copies must not change: the nodes would misread each other's entries; remove the group, or add one with another name",
        "fieldPath": ".loader",
    },
    {
        "rule": "!has(self.loader) || !has(self.loaderName)",
        "message": "a group with loader: None or Caller must have no loaderName",
        "fieldPath": ".loader",
    },
    {
        "rule": format!("has(self.maxBytes) || !{IS_KEY_VALUE}"),
        "message": "a key-value group must have maxBytes: only groups that can reload their entries share memory",
        "fieldPath": ".maxBytes",
    },
    // Stored groups are exempt, because releases up to 0.8 did not require these fields. Ratcheting is not enough: it
    // would reject an edit of any other field of such a group.
    {
        "rule": format!("self.mode != 'Owned' || !{IS_KEY_VALUE} || (has(self.eviction) && has(self.copies)) || {IS_STORED}"),
        "optionalOldSelf": true,
        "message": "a key-value group must state whether it may lose data: write eviction: Allowed and copies: 1 for a cache, or eviction: Forbidden and copies: 2 for sessions, counters and locks",
        "fieldPath": ".loader",
    },
    {
        "rule": format!("self.mode != 'Replicated' || !{IS_KEY_VALUE} || has(self.eviction) || {IS_STORED}"),
        "optionalOldSelf": true,
        "message": "a Replicated group without a loader must state whether it may lose data: write eviction: Allowed for a cache, or eviction: Forbidden for sessions, counters and locks",
        "fieldPath": ".mode",
    },
    {
        "rule": "has(self.eviction) || !has(oldSelf.eviction) || oldSelf.eviction != 'Forbidden'",
        "message": "eviction: Forbidden must not be removed: to let the group evict entries, write eviction: Allowed",
        "fieldPath": ".eviction",
    },
    {
        "rule": "!has(self.copies) || (has(self.loader) && self.loader == 'None' && self.mode == 'Owned')",
        "message": "copies must be set only with mode: Owned and loader: None: other groups reload lost values or replicate them to every node",
        "fieldPath": ".copies",
    },
    {
        "rule": format!("!{IS_KEY_VALUE} || (!has(self.staleWhileRevalidateSeconds) && !has(self.staleIfErrorSeconds) && !has(self.sourceLagSeconds) && !has(self.negativeTtlSeconds) && self.earlyRefreshPercent == 0)"),
        "message": "a key-value group must have none of negativeTtlSeconds, staleWhileRevalidateSeconds, staleIfErrorSeconds, earlyRefreshPercent and sourceLagSeconds: they only affect loads",
        "fieldPath": ".mode",
    },
    {
        "rule": format!("!has(self.eviction) || self.eviction != 'Forbidden' || {IS_KEY_VALUE}"),
        "message": "eviction: Forbidden must be set only in a key-value group: other groups reload what they evict",
        "fieldPath": ".eviction",
    },
    {
        "rule": format!("!has(self.nearCache) || self.nearCache != 'Leased' || !{IS_KEY_VALUE}"),
        "message": "nearCache: Leased must be set only in a read-through group: writes to a key-value group do not wait for clients",
        "fieldPath": ".nearCache",
    },
    {
        "rule": format!("!has(self.zoneCopies) || self.zoneCopies == 'Disabled' || (self.mode == 'Owned' && !{IS_KEY_VALUE})"),
        "message": "zoneCopies must be Enabled only in an Owned read-through group: other groups place their copies by mode and copies",
        "fieldPath": ".zoneCopies",
    },
    {
        "rule": format!("!has(self.compression) || self.compression == 'Disabled' || !{IS_KEY_VALUE}"),
        "message": "compression must not be Enabled in a key-value group: its replicas must agree on the size of an entry",
        "fieldPath": ".compression",
    },
    {
        "rule": "!has(self.loadTimeoutMilliseconds) || (has(self.loader) && self.loader == 'Caller')",
        "message": "loadTimeoutMilliseconds must be set only with loader: Caller: an entry of loaders has its own timeoutMilliseconds",
        "fieldPath": ".loadTimeoutMilliseconds",
    },
    {
        "rule": "!has(self.negativeTtlSeconds) || !has(self.ttlSeconds) || self.negativeTtlSeconds <= self.ttlSeconds",
        "message": "negativeTtlSeconds must not be greater than ttlSeconds: \"no such key\" must not outlive values",
        "fieldPath": ".negativeTtlSeconds",
    },
    {
        "rule": "!has(self.staleWhileRevalidateSeconds) || has(self.ttlSeconds)",
        "message": "staleWhileRevalidateSeconds must be set together with ttlSeconds: a value that does not expire is never stale",
        "fieldPath": ".staleWhileRevalidateSeconds",
    },
    {
        "rule": "!has(self.staleIfErrorSeconds) || has(self.ttlSeconds)",
        "message": "staleIfErrorSeconds must be set together with ttlSeconds: a value that does not expire is never stale",
        "fieldPath": ".staleIfErrorSeconds",
    },
    {
        "rule": "self.earlyRefreshPercent == 0 || has(self.ttlSeconds)",
        "message": "earlyRefreshPercent must be set together with ttlSeconds: a value that does not expire is never refreshed",
        "fieldPath": ".earlyRefreshPercent",
    },
    {
        "rule": format!("!has(self.auditPercent) || self.auditPercent == 0 || (has(self.ttlSeconds) && !{IS_KEY_VALUE})"),
        "message": "auditPercent must be set only in a read-through group with ttlSeconds: an audit reloads a value within its TTL",
        "fieldPath": ".auditPercent",
    },
]))]
pub struct Group {
    /// Name by which clients address the group: 1 to 63 letters, digits, `.`, `_` and `-`.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[A-Za-z0-9._-]+$"))]
    pub name: String,

    /// How entries are distributed across the nodes. Immutable.
    #[serde(default)]
    pub mode: Mode,

    /// Memory budget of the group on each node, covering both the main and the hot cache, for example `64Mi` or
    /// `1.5Gi`. That much is reserved, and the group takes no more. The sum over all groups must not exceed
    /// `memory.cachePercent` of `resources.limits.memory`. Read-through groups that omit it share the rest, which moves
    /// to where it saves the most loads. Key-value groups require it. A change keeps the entries that still fit.
    #[serde(default = "Quantity::unset", skip_serializing_if = "Quantity::is_unset")]
    #[schemars(schema_with = "quantity::bytes_schema")]
    pub max_bytes: Quantity,

    /// Maximum number of entries on each node. When this limit or the memory budget is reached, the least used entries
    /// are evicted, unless `eviction` forbids that. If unset, only the memory budget applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_KEYS))]
    pub max_keys: Option<i64>,

    /// What a key-value group does when it is full. Required for a new one. In a stored one, unset means `Allowed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eviction: Option<Eviction>,

    /// Maximum percentage of the group's memory for the hot cache, which holds copies of popular keys that other nodes
    /// own. The main cache uses what it leaves. 0 disables the hot cache. Ignored for Replicated groups.
    #[serde(default = "default_hot_cache_percent")]
    #[schemars(range(min = 0, max = MAX_HOT_CACHE_PERCENT))]
    pub hot_cache_percent: i32,

    /// Time to live (TTL) of a value, in seconds. The loader can shorten it per value. If unset, values do not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 31_536_000))]
    pub ttl_seconds: Option<Seconds>,

    /// How long a "not found" result is cached, in seconds. If unset, negative caching is disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3600))]
    pub negative_ttl_seconds: Option<Seconds>,

    /// How long after expiry a stale value is still served while its owner refreshes it in the background, in seconds.
    /// If unset, a Get of an expired value waits for the loader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86_400))]
    pub stale_while_revalidate_seconds: Option<Seconds>,

    /// How long after expiry a stale value is still served if the loader fails, in seconds. If unset, the Get fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86_400))]
    pub stale_if_error_seconds: Option<Seconds>,

    /// Refresh-ahead window, as a percentage of the TTL. A Get in this final part of a value's TTL triggers a
    /// background refresh, so frequently read keys do not wait for the loader. Loads increase by about the same
    /// percentage. 0 disables early refresh.
    #[serde(default)]
    #[schemars(range(min = 0, max = MAX_EARLY_REFRESH_PERCENT))]
    pub early_refresh_percent: i32,

    /// Percentage of entries that are loaded again early and compared, to find values that have changed without a
    /// Remove. Each adds one or two loads. A cached function in Python, Node.js or Spring runs in a caller, who waits.
    /// Requires `ttlSeconds`. Defaults to 0, which disables the audit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 100))]
    pub audit_percent: Option<i32>,

    /// Maximum replication lag of the data source, in seconds. For this long after a Remove or a node's start, loaded
    /// values are returned but not cached. Set it if the loader reads from read replicas. Defaults to 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_SOURCE_LAG_SECONDS))]
    pub source_lag_seconds: Option<Seconds>,

    /// What happens to a load when all of its callers have canceled or timed out.
    #[serde(default)]
    pub abandoned_loads: AbandonedLoads,

    /// Maximum key length, in bytes.
    #[serde(default = "default_max_key_bytes")]
    #[schemars(range(min = 1, max = MAX_KEY_BYTES))]
    pub max_key_bytes: i32,

    /// Maximum size of a cached value, up to `8Mi`. Larger loaded values are returned but not cached.
    #[serde(default = "default_max_value_bytes")]
    #[schemars(schema_with = "quantity::bytes_schema")]
    pub max_value_bytes: Quantity,

    /// Name of the entry in `loaders` that loads this group's values. Optional if there is exactly one loader. A
    /// Replicated group that omits both it and `loader` is a key-value group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub loader_name: Option<String>,

    /// Where values come from, if not from an entry of `loaders`. It cannot change to or from `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loader: Option<GroupLoader>,

    /// Timeout of a load with `loader: Caller`, in milliseconds. Defaults to 5000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = MIN_LOAD_TIMEOUT_MILLISECONDS, max = MAX_LOAD_TIMEOUT_MILLISECONDS))]
    pub load_timeout_milliseconds: Option<i32>,

    /// Whether a read-through group lends values to the near caches of clients. Defaults to `Unleased`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub near_cache: Option<NearCache>,

    /// Whether an Owned read-through group keeps a copy of each key in every zone that reads it. Defaults to
    /// `Disabled`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone_copies: Option<ZoneCopies>,

    /// Whether a read-through group compresses its values once they no longer fit. Defaults to `Enabled`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compression: Option<Compression>,

    /// Replication factor of an Owned key-value group (`loader: None`). With 2, entries survive the loss of one node
    /// and use twice the memory. Required for a new group. In a stored one, unset means 1. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_COPIES))]
    pub copies: Option<i32>,

    /// How a node behaves when it is partitioned from the quorum and loses its read lease, so that invalidations cannot
    /// reach it.
    #[serde(default)]
    pub on_quorum_loss: OnQuorumLoss,

    /// Whether clients may flush the group: `Flush` over HTTP or gRPC, and `FLUSHDB` or `FLUSHALL`. A flush sends all
    /// traffic to the source. Change feeds flush the group in any case. Defaults to `Allowed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flush: Option<Flush>,

    /// Alternative names by which clients can address the group. Any characters are allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(min = 1, max = 253)))]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub aliases: Vec<String>,
}

impl Group {
    /// Clamps the maximum value size to the group's memory budget. Earlier releases accepted a higher limit, although
    /// such values were never cached.
    pub fn keep_values_within_budget(&mut self) {
        if self.max_bytes.whole().is_some_and(|budget| {
            budget > 0 && self.max_value_bytes.whole().is_some_and(|limit| limit > budget)
        }) {
            self.max_value_bytes = self.max_bytes.clone();
        }
    }

    /// Whether this is a key-value group: applications write the values, and there is no loader.
    #[must_use]
    pub fn is_key_value(&self) -> bool {
        match self.loader {
            Some(GroupLoader::None) => true,
            Some(GroupLoader::Caller) => false,
            None => self.mode == Mode::Replicated && self.loader_name.is_none(),
        }
    }

    /// Whether the applications that get a missing key also load it.
    #[must_use]
    pub fn is_loaded_by_callers(&self) -> bool {
        self.loader == Some(GroupLoader::Caller)
    }

    /// Whether the values come from an entry of `loaders`.
    #[must_use]
    pub fn needs_named_loader(&self) -> bool {
        !self.is_key_value() && !self.is_loaded_by_callers()
    }

    /// Whether the group rejects writes instead of evicting entries.
    #[must_use]
    pub fn forbids_eviction(&self) -> bool {
        self.eviction == Some(Eviction::Forbidden)
    }

    /// Whether the group lends values to near caches.
    #[must_use]
    pub fn lends(&self) -> bool {
        self.near_cache == Some(NearCache::Leased)
    }

    /// Whether every zone keeps a copy of the keys that it reads.
    #[must_use]
    pub fn has_zone_copies(&self) -> bool {
        self.zone_copies == Some(ZoneCopies::Enabled)
    }

    /// Whether the group compresses its values when memory is short.
    #[must_use]
    pub fn compresses(&self) -> bool {
        self.compression != Some(Compression::Disabled) && !self.is_key_value()
    }

    /// Whether the group has no `maxBytes`, and takes its memory from the pool that the other groups leave.
    #[must_use]
    pub fn is_pooled(&self) -> bool {
        self.max_bytes.is_unset()
    }

    /// The memory that a node must have for the group: its `maxBytes`, or else the size of its largest value.
    #[must_use]
    pub fn required_bytes(&self) -> u64 {
        let required = if self.is_pooled() { &self.max_value_bytes } else { &self.max_bytes };
        required.whole().unwrap_or_default()
    }

    /// Validates the group settings.
    pub(crate) fn check(&self, errors: &mut ValidationErrors) {
        let path = &entry("groups", &self.name);
        errors.require(is_group_name(&self.name), || {
            format!("{path}.name must be 1 to {MAX_NAME_BYTES} of [A-Za-z0-9._-]")
        });
        errors.require(self.aliases.iter().all(|alias| !alias.is_empty()), || {
            format!("{path}.aliases must have no empty name")
        });
        errors.require(!self.is_pooled() || !self.is_key_value(), || {
            format!("{path}.maxBytes must be set: only groups that can reload their entries share memory")
        });
        let budget = if self.is_pooled() { Some(u64::MAX) } else { self.max_bytes.whole() };
        let largest = self.max_value_bytes.whole();
        for (field, text, bytes) in
            [("maxBytes", &self.max_bytes, budget), ("maxValueBytes", &self.max_value_bytes, largest)]
        {
            errors.require(bytes.is_some_and(|bytes| bytes > 0), || {
                format!("{path}.{field} is {text}; it must be a whole number of bytes greater than 0")
            });
        }
        errors.require(largest.is_none_or(|bytes| bytes <= u64::from(MAX_VALUE_BYTES)), || {
            format!("{path}.maxValueBytes is {}; it must be at most {MAX_VALUE_BYTES}", self.max_value_bytes)
        });
        errors.require(largest <= budget, || {
            format!("{path}.maxValueBytes must not be greater than {path}.maxBytes")
        });
        errors.require_range(
            path,
            "maxKeyBytes",
            i64::from(self.max_key_bytes),
            (1, i64::from(MAX_KEY_BYTES)),
        );
        errors.require_range(path, "hotCachePercent", self.hot_cache_percent, (0, MAX_HOT_CACHE_PERCENT));
        errors.require_range(
            path,
            "earlyRefreshPercent",
            self.early_refresh_percent,
            (0, MAX_EARLY_REFRESH_PERCENT),
        );
        errors.require_range(path, "maxKeys", self.max_keys.unwrap_or(1), (1, MAX_KEYS));
        self.check_kind(path, errors);
        errors.require_range(path, "copies", self.copies.unwrap_or(1), (1, MAX_COPIES));
        let lag = self.source_lag_seconds.unwrap_or_default();
        errors.require_range(
            path,
            "sourceLagSeconds",
            lag,
            (Seconds::default(), MAX_SOURCE_LAG_SECONDS.into()),
        );
    }

    /// Validates the settings that only some kinds of group have.
    fn check_kind(&self, path: &str, errors: &mut ValidationErrors) {
        if let Some(loader) = self.loader {
            errors.require(self.loader_name.is_none(), || {
                format!("{path} has loader: {loader:?}, so it must have no loaderName")
            });
        }
        errors.require(self.copies.is_none() || (self.is_key_value() && self.mode == Mode::Owned), || {
            format!("{path}.copies must be set only with mode: Owned and loader: None")
        });
        errors.require(!self.forbids_eviction() || self.is_key_value(), || {
            format!("{path}.eviction may be Forbidden only in a key-value group")
        });
        errors.require(!self.lends() || !self.is_key_value(), || {
            format!("{path}.nearCache may be Leased only in a read-through group")
        });
        errors.require(self.compression != Some(Compression::Enabled) || !self.is_key_value(), || {
            format!("{path}.compression may be Enabled only in a read-through group")
        });
        errors.require(!self.has_zone_copies() || (self.mode == Mode::Owned && !self.is_key_value()), || {
            format!("{path}.zoneCopies may be Enabled only in an Owned read-through group")
        });
        let audit_percent = self.audit_percent.unwrap_or_default();
        errors.require_range(path, "auditPercent", audit_percent, (0, 100));
        errors.require(audit_percent == 0 || (self.ttl_seconds.is_some() && !self.is_key_value()), || {
            format!("{path}.auditPercent must be set only in a read-through group with ttlSeconds")
        });
        if let Some(timeout) = self.load_timeout_milliseconds {
            errors.require(self.is_loaded_by_callers(), || {
                format!("{path}.loadTimeoutMilliseconds must be set only with loader: Caller")
            });
            let range = (MIN_LOAD_TIMEOUT_MILLISECONDS, MAX_LOAD_TIMEOUT_MILLISECONDS);
            errors.require_range(path, "loadTimeoutMilliseconds", timeout, range);
        }
    }
}

/// True for 1 to 63 of `[A-Za-z0-9._-]`.
#[must_use]
pub fn is_group_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len()) && is_plain(name)
}

/// How entries are distributed across the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Mode {
    /// Keys are partitioned across the nodes by consistent hashing. Other nodes may hold hot copies of popular keys.
    #[default]
    Owned,
    /// Every node holds a replica and serves reads locally.
    Replicated,
}

/// Where values come from, if not from an entry of `loaders`. It cannot change to or from `None`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum GroupLoader {
    /// A key-value group: applications write the values.
    None,
    /// A read-through group: one of the applications that wait for a missing key loads it with its own function.
    Caller,
}

/// What a key-value group does when it is full. Required for a new one. In a stored one, unset means `Allowed`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Eviction {
    /// Evict the least used entries. For caches.
    #[default]
    Allowed,
    /// Reject writes that need more memory, like `noeviction` in Redis. For sessions, counters and locks.
    Forbidden,
}

/// Whether a read-through group lends values to the near caches of clients. Defaults to `Unleased`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum NearCache {
    /// Nothing is lent, and a Remove waits for no client.
    #[default]
    Unleased,
    /// Clients may keep values under a lease. A Remove waits until they have dropped the value, or their lease expires.
    Leased,
}

/// Whether an Owned read-through group keeps a copy of each key in every zone that reads it. Defaults to `Disabled`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ZoneCopies {
    /// A key is read from its owner, in whichever zone that is.
    Disabled,
    /// Reads stay in their zone, and a crash causes no loads. Each zone needs memory for all the keys that it reads.
    Enabled,
}

/// Whether a read-through group compresses its values once they no longer fit. Defaults to `Enabled`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Compression {
    /// From the first eviction on, values that resemble each other are compressed with a dictionary.
    Enabled,
    /// Values are stored as they are.
    Disabled,
}

/// How a node behaves while it has no read lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum OnQuorumLoss {
    /// Bypass the cache and load on every Get, so that an invalidated value is never returned.
    #[default]
    PassThrough,
    /// Keep serving from the cache. A Get may return an invalidated value.
    ServeStale,
}

/// What happens to a load when all of its callers have canceled or timed out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AbandonedLoads {
    /// Finish the load and cache the value, so that a key is cached even if it loads more slowly than callers time out.
    #[default]
    Finish,
    /// Cancel the load.
    Cancel,
}

/// Whether clients may flush a group, over HTTP, gRPC or the Redis port. Defaults to `Allowed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Flush {
    /// Every client that may remove keys may also flush the group.
    Allowed,
    /// No client may flush the group.
    Forbidden,
}

fn default_hot_cache_percent() -> i32 {
    DEFAULT_HOT_CACHE_PERCENT
}

fn default_max_key_bytes() -> i32 {
    1024
}

fn default_max_value_bytes() -> Quantity {
    Quantity::from("1Mi")
}
