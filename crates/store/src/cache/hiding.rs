//! Lazy removal: hides a set of entries at once, without visiting them. A later sweep frees them.

use std::ops::RangeInclusive;
use std::panic::UnwindSafe;
use std::sync::{Arc, OnceLock};

use crate::cache::record::{PreparedEntry, Record};
use crate::metadata::StoredTags;
use crate::timestamp::{AtomicTimestamp, Timestamp};

/// Knows when entries were invalidated.
pub trait Invalidations: Send + Sync {
    /// When entries with this key or these tags were last invalidated; [`Timestamp::MIN`] if never. It is called under
    /// the store's locks, so it must not use the store.
    fn last_invalidated(&self, key: &[u8], tags: StoredTags<'_>) -> Timestamp;
}

/// The invalidations whose entries may still be in one cache: those from `oldest` to `newest`. Each hides the entries
/// that it matches and that were loaded no later.
#[derive(Default)]
pub(super) struct Hiding {
    /// [`Timestamp::MIN`] if there are none, so that a hit costs one comparison.
    newest: AtomicTimestamp,
    oldest: AtomicTimestamp,
    invalidations: OnceLock<Arc<dyn Invalidations>>,
}

/// Keeps `Cache` unwind safe, which is part of its API. The invalidations are only read here.
impl UnwindSafe for Hiding {}

impl Hiding {
    /// Call it under the lock of the entry's shard, so that no sweep can end between the lookup and this check.
    #[inline]
    pub(super) fn hides(&self, record: &Record<'_>) -> bool {
        record.loaded() <= self.newest.load() && self.matches(*record)
    }

    #[cold]
    #[inline(never)]
    fn matches(&self, record: Record<'_>) -> bool {
        self.hidden_by(record.key_bytes(), record.tags(), record.loaded()).is_some()
    }

    /// Keeps the invalidations so far from hiding a new entry. Its load may have started before this node learned of
    /// them, on another node. It then counts as loaded just after them.
    pub(super) fn exempt(&self, entry: &mut PreparedEntry<'_>) {
        let loaded = entry.freshness.loaded();
        if loaded <= self.newest.load()
            && let Some(last) = self.hidden_by(entry.key, entry.item.metadata.stored_tags(), loaded)
        {
            entry.freshness.set_loaded(last.next());
        }
    }

    /// The time of the last invalidation that hides the entry.
    fn hidden_by(&self, key: &[u8], tags: StoredTags<'_>, loaded: Timestamp) -> Option<Timestamp> {
        let last = self.invalidations.get()?.last_invalidated(key, tags);
        (last >= loaded.max(self.oldest.load())).then_some(last)
    }

    pub(super) fn unswept(&self) -> Option<RangeInclusive<Timestamp>> {
        let newest = self.newest.load();
        (newest != Timestamp::MIN).then(|| self.oldest.load()..=newest)
    }

    pub(super) fn add(&self, at: Timestamp, invalidations: &Arc<impl Invalidations + 'static>) {
        self.invalidations.get_or_init(|| invalidations.clone());
        if self.unswept().is_none() {
            self.oldest.store(at);
        }
        self.newest.store(at);
    }

    pub(super) fn end_sweep(&self, up_to: Timestamp) {
        self.oldest.store(up_to.next());
        if self.newest.load() <= up_to {
            self.newest.store(Timestamp::MIN);
        }
    }
}
