//! The settings of a group: a key space with its own loader, memory and expiry.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::faults::{Faults, entry, is_plain};
use crate::quantity::{self, Quantity};
use crate::seconds::Seconds;

/// Longest name of a group, in bytes.
const MAX_NAME_BYTES: usize = 63;
/// Longest key that any group may have, in bytes.
pub const MAX_KEY_BYTES: u32 = 8 << 10;
/// Largest value that any group may keep, in bytes: twice the default limit of gRPC clients.
pub const MAX_VALUE_BYTES: u32 = 8 << 20;
/// Largest share of a group's memory for copies of keys that other nodes own, in percent.
const MAX_HOT_CACHE_PERCENT: i32 = 50;
/// Largest part of a ttl in which a Get refreshes the value, in percent. A larger part would have the effect of a
/// shorter ttl.
const MAX_EARLY_REFRESH_PERCENT: i32 = 50;
/// Largest limit on the entries of a group: more than fit into a machine.
const MAX_KEYS: i64 = 1 << 40;
/// Longest lag of a source. Purges are recorded for this time, and a new process keeps no values until it has passed.
const MAX_SOURCE_LAG_SECONDS: u32 = 300;

/// Most nodes that hold an entry of an Owned group without a loader.
const MAX_COPIES: i32 = 2;

/// Default of [`Group::hot_cache_percent`]: a ninth of the memory. A copy of a value that another node also has is
/// worth less than a value that only this node has.
pub const DEFAULT_HOT_CACHE_PERCENT: i32 = 11;

/// A key space with its own loader, memory and expiry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "quantity(string(self.maxBytes)).isGreaterThan(quantity('0'))",
        "message": "maxBytes must be greater than 0: a group with no memory keeps nothing",
        "fieldPath": ".maxBytes",
    },
    {
        "rule": "quantity(string(self.maxValueBytes)).isGreaterThan(quantity('0')) && !quantity(string(self.maxValueBytes)).isGreaterThan(quantity('8Mi'))",
        "message": "maxValueBytes must be greater than 0 and at most 8Mi",
        "fieldPath": ".maxValueBytes",
    },
    {
        "rule": "!quantity(string(self.maxBytes)).isGreaterThan(quantity('0')) || !quantity(string(self.maxValueBytes)).isGreaterThan(quantity(string(self.maxBytes)))",
        "message": "maxValueBytes must not be greater than maxBytes: such a value could never be kept (maxValueBytes is 1Mi unless set)",
        "fieldPath": ".maxValueBytes",
    },
    {
        "rule": "self.mode == oldSelf.mode && (self.mode != 'Replicated' || has(self.loaderName) == has(oldSelf.loaderName))",
        "message": "mode must not change, nor whether a Replicated group has a loaderName: its nodes would misread each other's entries; remove the group, or add one with another name",
        "fieldPath": ".mode",
    },
    {
        "rule": "self.mode != 'Owned' || (has(self.loader) == has(oldSelf.loader) && (has(self.copies) ? self.copies : 1) == (has(oldSelf.copies) ? oldSelf.copies : 1))",
        "message": "loader and copies must not change: the nodes would misread each other's entries; remove the group, or add one with another name",
        "fieldPath": ".loader",
    },
    {
        "rule": "!has(self.loader) || !has(self.loaderName)",
        "message": "a group with loader: None must have no loaderName",
        "fieldPath": ".loader",
    },
    {
        "rule": "!has(self.copies) || (has(self.loader) && self.mode == 'Owned')",
        "message": "copies must be set only with mode: Owned and loader: None: other groups load a lost value again, or have it at every node",
        "fieldPath": ".copies",
    },
    {
        "rule": "(self.mode != 'Replicated' && !has(self.loader)) || has(self.loaderName) || (!has(self.staleWhileRevalidateSeconds) && !has(self.staleIfErrorSeconds) && !has(self.sourceLagSeconds) && !has(self.negativeTtlSeconds) && self.earlyRefreshPercent == 0)",
        "message": "a group without a loader must have none of negativeTtlSeconds, staleWhileRevalidateSeconds, staleIfErrorSeconds, earlyRefreshPercent and sourceLagSeconds: they only affect loads",
        "fieldPath": ".mode",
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
]))]
pub struct Group {
    /// The name that applications use: 1 to 63 letters, digits, `.`, `_` and `-`.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[A-Za-z0-9._-]+$"))]
    pub name: String,

    /// Which nodes hold an entry. It cannot be changed later.
    #[serde(default)]
    pub mode: Mode,

    /// Memory for this group on each node, main and hot cache together, for example `64Mi`. All groups together must
    /// fit into `memory.cachePercent` of `resources.limits.memory`.
    #[schemars(schema_with = "quantity::bytes_schema")]
    pub max_bytes: Quantity,

    /// Most entries of this group on each node. When this limit or `maxBytes` is reached, expired entries are evicted
    /// first, then those that are used least. Unset: only `maxBytes` limits them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_KEYS))]
    pub max_keys: Option<i64>,

    /// Share of `maxBytes` for copies of keys that other nodes own; 0 turns the hot cache off. A Replicated group does
    /// not use it.
    #[serde(default = "default_hot_cache_percent")]
    #[schemars(range(min = 0, max = MAX_HOT_CACHE_PERCENT))]
    pub hot_cache_percent: i32,

    /// Seconds for which a value may be used. The loader can set a shorter time for each value. Unset: values do not
    /// expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 31_536_000))]
    pub ttl_seconds: Option<Seconds>,

    /// Seconds for which "no such key" is kept. Unset: it is not kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3600))]
    pub negative_ttl_seconds: Option<Seconds>,

    /// Seconds after its expiry in which a value is still returned at once, while its owner refreshes it. Unset:
    /// Gets of an expired value wait for the loader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86_400))]
    pub stale_while_revalidate_seconds: Option<Seconds>,

    /// Seconds after its expiry in which a value is still returned if the loader fails. Unset: the Get fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86_400))]
    pub stale_if_error_seconds: Option<Seconds>,

    /// The last part of a value's ttl, in percent, in which a Get also refreshes the value in the background. Gets of
    /// keys in use then never wait for the loader, and the number of loads grows by about this percentage. 0: no value
    /// is refreshed before it expires.
    #[serde(default)]
    #[schemars(range(min = 0, max = MAX_EARLY_REFRESH_PERCENT))]
    pub early_refresh_percent: i32,

    /// Seconds after a Remove, and after a node's start, in which loaded values are returned but not kept. Set it if
    /// the loader reads from replicas that lag behind. Unset: 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_SOURCE_LAG_SECONDS))]
    pub source_lag_seconds: Option<Seconds>,

    /// Whether a load continues after its last caller has stopped waiting.
    #[serde(default)]
    pub abandoned_loads: AbandonedLoads,

    /// Longest key, in bytes.
    #[serde(default = "default_max_key_bytes")]
    #[schemars(range(min = 1, max = MAX_KEY_BYTES))]
    pub max_key_bytes: i32,

    /// Largest value that is kept. Larger values are returned but not kept. At most `8Mi`.
    #[serde(default = "default_max_value_bytes")]
    #[schemars(schema_with = "quantity::bytes_schema")]
    pub max_value_bytes: Quantity,

    /// The name of the entry of `loaders` that loads this group's values. It may be left out if there is exactly one
    /// loader. A Replicated group without it has no loader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub loader_name: Option<String>,

    /// Set for a group without a loader. It cannot be changed later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loader: Option<WithoutLoader>,

    /// How many nodes hold each entry of an Owned group with `loader: None`. With 2 a value survives the loss of one
    /// node, and takes twice the memory. It cannot be changed later. Unset: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_COPIES))]
    pub copies: Option<i32>,

    /// How a node answers while it is cut off from the others, so that Removes cannot reach it.
    #[serde(default)]
    pub on_quorum_loss: OnQuorumLoss,

    /// Other names that applications can use for the group; any text.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(min = 1, max = 253)))]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub aliases: Vec<String>,
}

impl Group {
    /// Lowers the limit on values to the group's memory. Earlier releases accepted a higher limit, although such values
    /// were never kept.
    pub fn keep_values_within_budget(&mut self) {
        if self.max_bytes.whole().is_some_and(|budget| {
            budget > 0 && self.max_value_bytes.whole().is_some_and(|limit| limit > budget)
        }) {
            self.max_value_bytes = self.max_bytes.clone();
        }
    }

    /// True if applications store the values, and no loader loads them.
    #[must_use]
    pub fn is_key_value(&self) -> bool {
        self.loader.is_some() || (self.mode == Mode::Replicated && self.loader_name.is_none())
    }

    /// Adds the faults that would keep nodes from serving this group.
    pub(crate) fn check(&self, faults: &mut Faults) {
        let path = &entry("groups", &self.name);
        faults.require(is_group_name(&self.name), || {
            format!("{path}.name must be 1 to {MAX_NAME_BYTES} of [A-Za-z0-9._-]")
        });
        faults.require(self.aliases.iter().all(|alias| !alias.is_empty()), || {
            format!("{path}.aliases must have no empty name")
        });
        let (budget, largest) = (self.max_bytes.whole(), self.max_value_bytes.whole());
        for (field, text, bytes) in
            [("maxBytes", &self.max_bytes, budget), ("maxValueBytes", &self.max_value_bytes, largest)]
        {
            faults.require(bytes.is_some_and(|bytes| bytes > 0), || {
                format!("{path}.{field} is {text}; it must be a whole number of bytes greater than 0")
            });
        }
        faults.require(largest.is_none_or(|bytes| bytes <= u64::from(MAX_VALUE_BYTES)), || {
            format!("{path}.maxValueBytes is {}; it must be at most {MAX_VALUE_BYTES}", self.max_value_bytes)
        });
        faults.require(largest <= budget, || {
            format!("{path}.maxValueBytes must not be greater than {path}.maxBytes")
        });
        faults.require_range(
            path,
            "maxKeyBytes",
            i64::from(self.max_key_bytes),
            (1, i64::from(MAX_KEY_BYTES)),
        );
        faults.require_range(path, "hotCachePercent", self.hot_cache_percent, (0, MAX_HOT_CACHE_PERCENT));
        faults.require_range(
            path,
            "earlyRefreshPercent",
            self.early_refresh_percent,
            (0, MAX_EARLY_REFRESH_PERCENT),
        );
        faults.require_range(path, "maxKeys", self.max_keys.unwrap_or(1), (1, MAX_KEYS));
        faults.require(self.loader.is_none() || self.loader_name.is_none(), || {
            format!("{path} has loader: None, so it must have no loaderName")
        });
        faults.require(self.copies.is_none() || (self.loader.is_some() && self.mode == Mode::Owned), || {
            format!("{path}.copies must be set only with mode: Owned and loader: None")
        });
        faults.require_range(path, "copies", self.copies.unwrap_or(1), (1, MAX_COPIES));
        let lag = self.source_lag_seconds.unwrap_or_default();
        faults.require_range(
            path,
            "sourceLagSeconds",
            lag,
            (Seconds::default(), MAX_SOURCE_LAG_SECONDS.into()),
        );
    }
}

/// True for 1 to 63 of `[A-Za-z0-9._-]`.
#[must_use]
pub fn is_group_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len()) && is_plain(name)
}

/// Which nodes hold an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Mode {
    /// The key's owner holds it. Other nodes hold copies of keys that are requested often.
    #[default]
    Owned,
    /// Every node holds it, and answers without asking others.
    Replicated,
}

/// Set for a group without a loader. It cannot be changed later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum WithoutLoader {
    /// Applications store the values.
    None,
}

/// How a node answers while it is cut off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum OnQuorumLoss {
    /// It loads for every Get and keeps nothing, so that no Get returns a removed value.
    #[default]
    PassThrough,
    /// It continues to serve its copies. A Get may return a removed value.
    ServeStale,
}

/// Whether a load continues after its last caller has stopped waiting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AbandonedLoads {
    /// It continues, and its value is kept. Otherwise a key whose load takes longer than callers wait would never be
    /// cached.
    #[default]
    Finish,
    /// It is cancelled.
    Cancel,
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
