//! A change of a group without a loader, at each node that it reaches.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::peer::{PurgeAck, PurgeTarget};
use groupcache_cluster::replica::{Change, Step};
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::View;
use groupcache_ring::hash::xxh64;
use groupcache_store::cache::PreparedEntry;
use groupcache_store::freshness::AgingPolicy;
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::legacy::changes::{ChangeLog, Verdict};
use crate::legacy::state::{GroupState, cache_of};
use crate::legacy::{CacheKind, KeyValueEngine, KeyValueGroup};

/// The result of a change at this node, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Applied {
    /// It is refused: because of an atomic change, or because it came too late to tell.
    Refused,
    /// It holds here, but may not be the key's latest change.
    Holds,
    Latest,
}

impl KeyValueGroup {
    /// Like [`Self::apply_change`]. Also says whether this node counts as a holder of a value in an Owned group. A
    /// node that is not whole does not, because it may be about to drop all its entries.
    pub(crate) fn receive_change(&self, what: &PurgeTarget, change: &Change) -> PurgeAck {
        let is_for_holders = self.share().is_some() && matches!(change.step, Step::Store(_));
        if is_for_holders && !self.engine.may_answer() {
            let highest = self.engine.changes.lock().note_highest(change.number);
            return PurgeAck { highest, ..PurgeAck::default() };
        }
        PurgeAck { holds: is_for_holders, ..self.apply_change(what, change) }
    }

    /// Makes a change at this node, for this or another coordinator.
    pub(in crate::legacy) fn apply_change(&self, what: &PurgeTarget, change: &Change) -> PurgeAck {
        let whole = &self.engine;
        let now = self.leases.clock().now();
        if change.step == Step::Announce {
            return PurgeAck { highest: self.announce_here(whole, what, change, now), ..PurgeAck::default() };
        }
        let (applied, keys) = match what {
            PurgeTarget::Group if self.apply_flush(whole, change.number) => (Applied::Holds, 0),
            PurgeTarget::Group | PurgeTarget::Matching(_) => (Applied::Refused, 0),
            PurgeTarget::Keys(keys) => {
                let apply = |worst: Applied, key| match worst {
                    Applied::Refused => worst,
                    _ => worst.min(self.apply_to_key(whole, key, change, now)),
                };
                (keys.iter().fold(Applied::Latest, apply), keys.len() as u64)
            }
        };
        if applied == Applied::Refused {
            return PurgeAck::default();
        }
        let is_latest = applied == Applied::Latest;
        // The holders of a value get the last step, too.
        if !whole.has_shares() || !matches!(change.step, Step::Store(_)) {
            self.counters.add_many(Count::PurgedKeys, keys);
            // Only a Get that another node answers may still bring the former value.
            self.notify_listeners(what, if whole.has_shares() { self.window() } else { Duration::ZERO });
        }
        // Without other nodes, there is no coordinator that could die and leave a change unfinished.
        if !self.leases.is_standalone() {
            whole.unfinished.note(change.number, what, &change.step, now);
        }
        PurgeAck {
            highest: whole.changes.lock().note_highest(change.number),
            is_latest,
            ..PurgeAck::default()
        }
    }

    /// Notes the number of a change. Returns the highest known one, or 0 if the change is atomic and cannot be made.
    fn announce_here(
        &self,
        whole: &KeyValueEngine,
        what: &PurgeTarget,
        change: &Change,
        now: Instant,
    ) -> u64 {
        let mut changes = whole.changes.lock();
        // Also if it is refused: the next try needs a higher number, or a late announcement would hinder it.
        let highest = changes.note_highest(change.number);
        if let (Some(basis), PurgeTarget::Keys(keys)) = (change.basis, what) {
            let caches = &self.state.load().caches;
            let is_possible = keys.iter().all(|key| {
                let has_other_value = || {
                    let entry = caches.peek(key.as_bytes(), now);
                    entry.is_some_and(|entry| entry.source_version != Some(change.number))
                };
                let present = caches.version(key.as_bytes());
                !(basis.is_missing && has_other_value())
                    && changes.announce(self.change_hash(key.as_bytes()), present, change.number, basis, now)
            });
            if !is_possible {
                return 0;
            }
        }
        highest
    }

    /// See [`Change::as_of`].
    pub(in crate::legacy) fn latest_as_of(&self, what: &PurgeTarget, number: u64) -> u64 {
        let PurgeTarget::Keys(keys) = what else { return 0 };
        let changes = self.engine.changes.lock();
        let caches = &self.state.load().caches;
        let as_of = |key: &Key| {
            changes.latest_as_of(self.change_hash(key.as_bytes()), caches.version(key.as_bytes()), number)
        };
        keys.iter().map(as_of).min().unwrap_or(0)
    }

    /// The hash by which the changes of a key are remembered. In an Owned group nodes send it to each other (S6).
    pub(super) fn change_hash(&self, key: &[u8]) -> u64 {
        if self.share().is_some() { xxh64(key) } else { self.hasher.hash_one(key) }
    }

    /// Notes a number that another node knows.
    pub(in crate::legacy) fn note_number(&self, number: u64) {
        self.engine.changes.lock().note_highest(number);
    }

    /// True if this node may announce and make changes: it is whole, and has grants. A node that may have missed
    /// changes would choose too low a number, and would undo later changes.
    pub(in crate::legacy) fn may_change(&self) -> bool {
        self.engine.may_answer() && self.leases.serves_now()
    }

    /// The entry that a change stores at this node, if any.
    fn entry_of(&self, key: &Key, change: &Change, now: Instant) -> Option<Item> {
        let Step::Store(entry) = &change.step else { return None };
        let former = change.basis.filter(|basis| basis.keeps_expiry).and_then(|basis| {
            let former = self.state.load().caches.main.peek(key.as_bytes(), now);
            former.filter(|former| former.source_version == Some(basis.change))
        });
        let expires = former.map_or(entry.expires, |former| former.expires);
        let mut entry = entry.clone();
        (entry.source_version, entry.expires) = (Some(change.number), expires);
        Some(entry)
    }

    /// Makes a change of one key.
    fn apply_to_key(&self, whole: &KeyValueEngine, key: &Key, change: &Change, now: Instant) -> Applied {
        let &Change { number, as_of, basis, .. } = change;
        let (hash, entry) = (self.change_hash(key.as_bytes()), self.entry_of(key, change, now));
        let apply = |changes: &mut ChangeLog, state: &GroupState, prepared: Option<PreparedEntry>| {
            let present = state.caches.version(key.as_bytes());
            if changes.refuses(hash, present, change) {
                return Applied::Refused;
            }
            let verdict = changes.compare(hash, present, number, as_of);
            match verdict {
                Verdict::Superseded if !whole.has_shares() => return Applied::Holds,
                // Other nodes may ask for it (S6), and the later change may never reach them.
                Verdict::Superseded => {
                    changes.note(hash, number, now, state.settings.purge_timeout);
                    return Applied::Holds;
                }
                // A node that holds the whole group, but not this key, has nothing to remove.
                Verdict::TooLate if !whole.has_shares() => {
                    return if entry.is_none() && whole.may_answer() {
                        Applied::Holds
                    } else {
                        Applied::Refused
                    };
                }
                Verdict::TooLate if entry.is_some() => return Applied::Refused,
                // There is nothing to remove, but an older entry may be on its way from another node.
                Verdict::TooLate => changes.note_unremembered(now),
                Verdict::Newest => {
                    if let Some(basis) = basis {
                        changes.announce(hash, present, number, basis, now);
                    }
                    changes.note(hash, number, now, state.settings.purge_timeout);
                }
            }
            // The entry is replaced in one step, so that no Get misses it in between.
            if let Some(prepared) = prepared {
                state.caches.main.insert(prepared, now);
            }
            state.caches.remove_before(key.as_bytes(), number);
            if let Some(share) = &whole.share {
                share.note_change(state.view(), &state.caches.main, key, change, whole.may_answer());
            }
            if verdict == Verdict::Newest { Applied::Latest } else { Applied::Holds }
        };
        self.update_in_order(whole, CacheKind::Main, key, entry.as_ref(), now, apply)
            .unwrap_or(Applied::Holds)
    }

    /// Runs `change` on a key, in order with all other changes and on the present caches. It gets the `entry` prepared
    /// for insertion, unless there is no room for it. Returns `None` if this node may keep nothing.
    pub(super) fn update_in_order<T>(
        &self,
        whole: &KeyValueEngine,
        kind: CacheKind,
        key: &Key,
        entry: Option<&Item>,
        now: Instant,
        change: impl FnOnce(&mut ChangeLog, &GroupState, Option<PreparedEntry>) -> T,
    ) -> Option<T> {
        let second = self.leases.second(now);
        let mut state = self.state.load_full();
        loop {
            // Prepared before the lock is taken, because this copies the value.
            let cache = cache_of(&state.caches, kind)?;
            let prepared =
                entry.and_then(|entry| cache.prepare(key, entry, AgingPolicy::default(), second, now));
            let mut changes = whole.changes.lock();
            let present = self.state.load_full();
            if Arc::ptr_eq(&present.caches, &state.caches) {
                let keeps = present.view().is_some_and(View::may_keep);
                let no_room = keeps && entry.is_some() && prepared.is_none();
                self.counters.add_many(Count::NoRoom, u64::from(no_room));
                return keeps.then(|| change(&mut changes, &present, prepared));
            }
            state = present;
        }
    }

    /// Removes all entries except those of later changes.
    fn apply_flush(&self, whole: &KeyValueEngine, number: u64) -> bool {
        let mut changes = whole.changes.lock();
        if changes.refuses_flush(number) {
            return false;
        }
        changes.flush(number);
        self.state.load().caches.remove_up_to(number);
        self.counters.add(Count::Flushes);
        true
    }
}

#[cfg(test)]
mod tests {
    use groupcache_cluster::settings::{Mode, Settings};
    use groupcache_store::value::{Entry, Outcome};

    use super::*;

    /// Fails if a removed value comes back, or if a change can never be completed.
    #[test]
    fn after_a_copy_an_earlier_change_of_an_absent_key_stores_nothing() {
        let settings = Settings { mode: Mode::Replicated, ..Settings::new("g", 1 << 20) };
        let group = KeyValueGroup::alone(settings);
        let whole = &group.engine;
        {
            let mut changes = whole.changes.lock();
            changes.note_highest(9);
            changes.forget();
        }
        let what = PurgeTarget::Keys(Arc::from([Key::new("k", 9).unwrap()]));
        let applied = |number, step| group.apply_change(&what, &Change::new(number, step)).highest > 0;
        let outcome = Outcome::Value("v".into());
        let entry =
            Item::from(Entry { outcome, loaded: Instant::now(), expires: None, source_version: None });
        assert!(!applied(5, Step::Store(entry.clone())) && applied(5, Step::Remove));
        assert!(!applied(5, Step::Store(entry.clone())), "it is as unknown as before");
        whole.lapse();
        assert!(!applied(5, Step::Remove), "a copy may still bring the key");
        assert!(applied(10, Step::Store(entry)));
    }
}
