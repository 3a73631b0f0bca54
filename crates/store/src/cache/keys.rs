//! Lists the keys of both caches in steps, with what an operator wants to know of their entries.

use std::time::Duration;

use tokio::time::Instant;

use crate::cache::Caches;
use crate::cache::record::Record;
use crate::cache::usage::Usage;
use crate::value::Key;

/// This bit of a cursor selects the hot cache. The others are a position in that cache.
const HOT: u64 = 1 << 63;

/// An entry without its value.
#[derive(Debug)]
pub struct ListedKey {
    /// Its key.
    pub key: Key,
    /// The length of its value; `None` for "no such key".
    pub value_bytes: Option<usize>,
    /// The bytes that it is charged with.
    pub charge: u64,
    /// The time until it expires, which is zero if it is stale; `None` if it never does.
    pub ttl: Option<Duration>,
    /// How much it is used.
    pub usage: Usage,
}

/// A scan of the main cache and then the hot cache.
#[derive(Clone, Copy, Debug)]
pub struct KeyScan<'a> {
    /// Only keys that start with it are listed.
    pub prefix: &'a [u8],
    /// Where the next step begins; 0 at the start.
    pub cursor: u64,
    /// The time from which TTLs count.
    pub now: Instant,
}

impl KeyScan<'_> {
    /// One [step](crate::cache::Cache::scan), without the entries that are hidden or too old for any use. Returns the
    /// next cursor; `None` at the end. `second` is the time by the clock of uses. `is_valid` is also told whether the
    /// entry is in the hot cache.
    pub fn step(
        self,
        caches: &Caches,
        second: u32,
        is_valid: impl Fn(&Record<'_>, bool) -> bool,
    ) -> (Vec<ListedKey>, Option<u64>) {
        let is_hot = self.cursor & HOT != 0;
        let cache = if is_hot { &caches.hot } else { &caches.main };
        let mut keys = Vec::new();
        let next = cache.scan((self.cursor & !HOT).into(), &mut |entry| {
            if entry.key_bytes().starts_with(self.prefix)
                && !entry.freshness().is_dead(self.now)
                && !cache.hiding.hides(entry)
                && is_valid(entry, is_hot)
            {
                let expires = entry.freshness().stated_expiry().unless_never();
                keys.push(ListedKey {
                    key: entry.key(),
                    value_bytes: entry.value_len(),
                    charge: entry.charge(),
                    ttl: expires.map(|at| at.saturating_duration_since(self.now)),
                    usage: entry.usage(second),
                });
            }
        });
        let next = match next {
            Some(position) => Some(self.cursor & HOT | u64::from(position)),
            None if is_hot => None,
            None => Some(HOT),
        };
        (keys, next)
    }
}
