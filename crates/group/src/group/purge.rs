//! The per-node step of an invalidation: increments generations, drops copies, opens windows and detaches flights.

use std::sync::Arc;
use std::time::Duration;

use groupcache_store::metadata::Item;
use groupcache_store::value::{Entry, Key};
use tokio::time::Instant;

use crate::generation::{Generation, Generations, PurgeEffect, TooManyChanges};
use crate::group::{CacheKind, Group};
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::purges::{Purge, PurgeNotifier};
use groupcache_cluster::rules;
use groupcache_cluster::stats::Count;

impl Group {
    /// Drops keys on this node and opens their windows, for a purge of this or another node (K1, K2).
    ///
    /// Returns the key's new generation, for [`Group::store`], if a single key was purged. Returns 0 for several keys,
    /// and if an earlier purge of the key has specified a higher version: then a value of this version must not be
    /// stored.
    ///
    /// `store_follows`: the purge belongs to a Set.
    pub fn purge(
        self: &Arc<Self>,
        what: &PurgeTarget,
        window: Duration,
        source_version: Option<u64>,
        store_follows: bool,
    ) -> u64 {
        let now = self.leases.clock().now();
        let lag = self.settings().source_lag;
        let effect = PurgeEffect { window, lag, min_version: source_version, store_follows };
        let answer = self.purge_here(what, now, effect, source_version);
        self.notify_listeners(what, window);
        answer
    }

    /// Tells listeners of a purge, after this node has dropped its copies.
    pub(super) fn notify_listeners(&self, what: &PurgeTarget, window: Duration) {
        let Some(notifier) = self.purge_notifier.get() else { return };
        notifier.notify(|| {
            let settings = self.settings();
            let aliases = settings.aliases.iter().map(|alias| Arc::from(&**alias));
            Purge {
                names: [self.name.clone()].into_iter().chain(aliases).collect(),
                what: what.clone(),
                window,
            }
        });
    }

    /// Sets the notifier for later purges.
    pub(crate) fn set_notifier(&self, notifier: PurgeNotifier) {
        // Only the `Groups` that this group belongs to set it, once.
        let _ = self.purge_notifier.set(notifier);
    }

    fn purge_here(
        self: &Arc<Self>,
        what: &PurgeTarget,
        now: Instant,
        effect: PurgeEffect,
        source_version: Option<u64>,
    ) -> u64 {
        match what {
            PurgeTarget::Group => {
                self.purge_all(now, effect);
                0
            }
            PurgeTarget::Keys(keys) => {
                let last = keys.iter().map(|key| self.purge_key(key, now, effect)).last();
                self.counters.add_many(Count::PurgedKeys, keys.len() as u64);
                match &keys[..] {
                    [key] if !self.generations.is_outdated(self.hasher.hash_one(key), source_version) => {
                        last.map_or(0, Generation::to_number)
                    }
                    _ => 0,
                }
            }
        }
    }

    fn purge_key(self: &Arc<Self>, key: &Key, now: Instant, effect: PurgeEffect) -> Generation {
        let hash = self.hasher.hash_one(key);
        let drop_copies = || self.state.load().caches.remove(key.as_bytes());
        if !rules::raises_generation_first() {
            drop_copies();
            return self.raise_generation_late(key, now, effect);
        }
        let generation = self.generations.purge(hash, now, effect, drop_copies);
        self.note_purge(hash);
        self.loads.forget(key, hash);
        self.fetches.forget(key, hash);
        generation
    }

    /// The mistake that [`rules::raises_generation_first`] prevents, for the simulation: a result that arrives between
    /// the drop and the late raise is cached.
    fn raise_generation_late(self: &Arc<Self>, key: &Key, now: Instant, effect: PurgeEffect) -> Generation {
        let (group, key) = (self.clone(), key.clone());
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(1)).await;
            let hash = group.hasher.hash_one(&key);
            group.generations.purge(hash, now, effect, || ());
            group.loads.forget(&key, hash);
            group.fetches.forget(&key, hash);
        });
        Generation::from_number(u64::MAX)
    }

    /// Purges all keys: the caches are replaced by empty ones, and the old ones are freed in the background.
    fn purge_all(&self, now: Instant, effect: PurgeEffect) {
        let _guard = self.update_lock.lock();
        self.drop_everything(|generations: &Generations| generations.purge_all(now, effect));
        self.counters.add(Count::Flushes);
    }

    /// Stores the value of a client's Set in the main cache. Returns false if the key has been purged since
    /// `generation`, in which case the later Remove or Set wins.
    ///
    /// Earlier loads can no longer be cached. A node that has no lease or is joining stores nothing, which is not an
    /// error, because the source has the value.
    ///
    /// # Errors
    /// If it is unknown whether the key has been purged since.
    pub fn store(&self, key: &Key, entry: &Entry, generation: u64) -> Result<bool, TooManyChanges> {
        self.store_item(key, &entry.clone().into(), generation)
    }

    /// Like [`Group::store`], with the value's metadata.
    pub(crate) fn store_item(
        &self,
        key: &Key,
        entry: &Item,
        generation: u64,
    ) -> Result<bool, TooManyChanges> {
        let hash = self.hasher.hash_one(key);
        let now = self.leases.clock().now();
        let state = self.state.load_full();
        let (policy, second) =
            (state.aging_policy(CacheKind::Main, key, &entry.metadata), self.leases.second(now));
        let Some(prepared) = state.caches.main.prepare(key, entry, policy, second, now) else {
            self.counters.add(Count::NoRoom);
            return Ok(true);
        };
        let put = || {
            // The current entry is dropped in any case, because it is older.
            let present = self.state.load();
            present.caches.remove(key.as_bytes());
            if present.serves(now) && Arc::ptr_eq(&present.caches, &state.caches) {
                present.caches.main.insert(prepared, now);
            }
        };
        let stored = self.generations.store(
            hash,
            Generation::from_number(generation),
            entry.source_version,
            now,
            put,
        )?;
        if stored {
            self.loads.forget(key, hash);
            self.fetches.forget(key, hash);
        }
        Ok(stored)
    }
}
