//! The groups of every cluster, and their keys and values.

use std::fmt::Write;
use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;
use rand::random_range;
use serde_json::{Value, json};

/// The keys of a group. Each key has its value's size in its name, so the source needs no table.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) name: &'static str,
    keys: usize,
    value_bytes: Range<usize>,
}

pub(crate) const POPULAR: Group = Group { name: "popular", keys: 500, value_bytes: 20..1_500 };
pub(crate) const ROWS: Group = Group { name: "rows", keys: 3_000, value_bytes: 20..600 };
pub(crate) const PAGES: Group = Group { name: "pages", keys: 200_000, value_bytes: 200..9_000 };
pub(crate) const PRICES: Group = Group { name: "prices", keys: 5_000, value_bytes: 10..300 };
pub(crate) const FILES: Group = Group { name: "files", keys: 100, value_bytes: 10_000..600_000 };
pub(crate) const FUNCTIONS: Group = Group { name: "functions", keys: 10_000, value_bytes: 20..2_000 };
pub(crate) const SESSIONS: Group = Group { name: "sessions", keys: 3_000, value_bytes: 20..800 };
pub(crate) const RESULTS: Group = Group { name: "results", keys: 5_000, value_bytes: 10..400 };
pub(crate) const FRAGMENTS: Group = Group { name: "fragments", keys: 200_000, value_bytes: 100..12_000 };
pub(crate) const UPLOADS: Group = Group { name: "uploads", keys: 40, value_bytes: 10_000..900_000 };
pub(crate) const FLAGS: Group = Group { name: "flags", keys: 200, value_bytes: 1..100 };

/// `spec.groups`.
pub(crate) fn settings() -> Value {
    json!([
        {"name": POPULAR.name, "loaderName": "http", "maxBytes": "16Mi", "ttlSeconds": 3600,
         "negativeTtlSeconds": 600},
        {"name": ROWS.name, "loaderName": "grpc", "maxBytes": "16Mi", "hotCachePercent": 0,
         "negativeTtlSeconds": 600},
        {"name": PAGES.name, "loaderName": "http", "maxBytes": "4Mi", "ttlSeconds": 3600},
        {"name": PRICES.name, "loaderName": "grpc", "maxBytes": "16Mi", "ttlSeconds": 1,
         "staleWhileRevalidateSeconds": 1, "earlyRefreshPercent": 20, "zoneCopies": "Enabled"},
        {"name": FILES.name, "loaderName": "http", "maxBytes": "64Mi"},
        {"name": FUNCTIONS.name, "loader": "Caller", "maxBytes": "16Mi", "ttlSeconds": 60, "nearCache": "Leased"},
        {"name": SESSIONS.name, "loader": "None", "maxBytes": "16Mi", "copies": 2, "eviction": "Allowed"},
        {"name": RESULTS.name, "loader": "None", "copies": 1, "eviction": "Allowed", "maxBytes": "16Mi"},
        {"name": FRAGMENTS.name, "loader": "None", "copies": 1, "eviction": "Allowed", "maxBytes": "4Mi", "hotCachePercent": 0},
        {"name": UPLOADS.name, "loader": "None", "copies": 1, "eviction": "Allowed", "maxBytes": "64Mi", "hotCachePercent": 0},
        {"name": FLAGS.name, "loader": "None", "eviction": "Allowed", "maxBytes": "4Mi", "mode": "Replicated"},
    ])
}

/// JSON rows, of which every value is a part. They compress about as well as real ones.
static TEXT: LazyLock<Bytes> = LazyLock::new(|| {
    let mut text = String::new();
    while text.len() < 4 << 20 {
        let id = random_range(0..10_000_000);
        let state = ["open", "paid", "shipped", "returned"][id % 4];
        let cents = random_range(0..100_000);
        write!(text, r#"{{"order":{id},"state":"{state}","total":{{"cents":{cents},"currency":"EUR"}}}},"#)
            .ok();
    }
    text.into()
});

/// The keys of a group are spread over this many tags, and as many prefixes.
const SHELVES: usize = 400;

impl Group {
    /// A random key. Low numbers are more likely, so some keys are hot.
    pub(crate) fn key(&self) -> String {
        let limit = random_range(0..self.keys);
        let number = random_range(0..=limit);
        let bytes = self.value_bytes.start + number * 7_919 % self.value_bytes.len();
        format!("shelf-{}:{number}:{bytes}", number % SHELVES)
    }
}

/// The tag of a key, which is also its prefix.
pub(crate) fn tag(key: &str) -> &str {
    key.split(':').next().unwrap_or(key)
}

/// The value that callers write for a key.
pub(crate) fn value(key: &str) -> Bytes {
    let mut numbers = key.split(':').skip(1).map(|part| part.parse().unwrap_or(0));
    let number: usize = numbers.next().unwrap_or(0);
    let bytes = numbers.next().unwrap_or(0);
    let start = number * 104_729 % (TEXT.len() - bytes);
    TEXT.slice(start..start + bytes)
}

/// The value of a key at the source, which lacks one key in a hundred.
pub(crate) fn loaded_value(key: &str) -> Option<Bytes> {
    (!tag(key).ends_with("99")).then(|| value(key))
}
