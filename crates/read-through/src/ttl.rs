//! Applies a group's TTLs to entries that were loaded under longer ones, here or on another node.

use std::borrow::Cow;
use std::time::Duration;

use groupcache_cluster::settings::Settings;
use groupcache_store::metadata::Item;
use tokio::time::Instant;

pub(crate) mod change;

/// The TTLs of a group. [`Duration::MAX`] stands for no limit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ttls {
    value: Duration,
    not_found: Duration,
}

impl Ttls {
    pub(crate) fn of(settings: &Settings) -> Self {
        Ttls {
            value: settings.ttl.unwrap_or(Duration::MAX),
            not_found: settings.negative_ttl.unwrap_or_default(),
        }
    }

    pub(crate) fn any_shorter_than(self, other: Ttls) -> bool {
        self.value < other.value || self.not_found < other.not_found
    }

    /// The TTL for an entry with or without a value, if it has more time left than that.
    pub(crate) fn exceeded_by(
        self,
        has_value: bool,
        expires: Option<Instant>,
        now: Instant,
    ) -> Option<Duration> {
        let ttl = if has_value { self.value } else { self.not_found };
        let left = expires.map_or(Duration::MAX, |expires| expires.saturating_duration_since(now));
        (left > ttl).then_some(ttl)
    }

    /// The entry as if it had been loaded under these TTLs.
    pub(crate) fn cap(self, item: &Item, now: Instant) -> Cow<'_, Item> {
        let mut item = Cow::Borrowed(item);
        if let Some(ttl) = self.exceeded_by(item.value().is_some(), item.expires, now) {
            let entry = &mut item.to_mut().entry;
            entry.expires = entry.loaded.checked_add(ttl);
        }
        item
    }
}
