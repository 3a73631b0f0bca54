//! The mutable state of a group: view, settings, loader and caches.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use groupcache_cluster::answer::{Answer, Origin, Source};
use groupcache_cluster::leases::Leases;
use groupcache_cluster::loader::Loader;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::rules;
use groupcache_cluster::settings::{QuorumLoss, Settings};
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_cluster::view::{Place, View};
use groupcache_store::cache::{Cache, Caches, Hit};
use groupcache_store::freshness::AgingPolicy;
use groupcache_store::metadata::Metadata;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::cache::getters::Getters;
use crate::cache::previous_rings::PreviousRings;
use crate::cache::replica_set::{ReplicaSet, Replication};
use crate::cache::stale::{FoundEntry, stale_if_error, stale_while_revalidate};
use crate::flight::JoinPolicy;
use crate::owners::is_mine;

/// One of a group's two caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CacheKind {
    Main,
    Hot,
}

/// The parts of a group that may change while it serves. They are replaced together, so that a hit reads them once.
#[derive(Clone)]
pub(crate) struct GroupState {
    /// See [`Settings::named`].
    pub(crate) named: GroupName,
    pub(crate) settings: Arc<Settings>,
    pub(crate) loader: Arc<dyn Loader>,
    /// Those of `loader`.
    pub(crate) getters: Getters,
    /// Values that were loaded earlier may come from another loader, to which their validators belong.
    pub(crate) revalidates_since: Instant,
    pub(crate) view: Option<Arc<View>>,
    pub(crate) caches: Arc<Caches>,
    pub(crate) leases: Arc<Leases>,
    /// The rings before that of the current view.
    pub(crate) previous_rings: PreviousRings,
    /// Set when the lease expires, and never cleared: the state after the suspension has a new flag. A Get that has
    /// loaded its state earlier, and checks the lease later, thus cannot use caches that were replaced in between.
    pub(crate) suspended: Arc<AtomicBool>,
    /// True during a suspension in which the entries are served stale. Removes may have missed them.
    pub(crate) cut_off: bool,
    /// Set while direct writes may skip this node for the keys of other replicas (D2).
    pub(crate) restriction: Option<Arc<ReplicaSet>>,
    /// The last change of this state or start of a lease. Removes may have skipped this node before it.
    pub(crate) since: Instant,
}

/// The time at which keys are looked up.
#[derive(Clone, Copy)]
pub(crate) struct LookupTime {
    /// `None` in a standalone process, which reads the clock only for entries with a TTL.
    now: Option<Timestamp>,
    second: u32,
}

impl GroupState {
    pub(crate) fn view(&self) -> Option<&View> {
        self.view.as_deref()
    }

    /// True if this node may keep and answer copies at `now` (G1, K3, G6).
    pub(crate) fn serves(&self, now: Instant) -> bool {
        self.may_serve_to(Origin::Client, now)
    }

    /// Like [`GroupState::serves`], for Gets of this origin. A node that is partitioned serves stale copies only to its
    /// own clients: a peer that is not partitioned would pass them on as fresh.
    pub(crate) fn may_serve_to(&self, origin: Origin, now: Instant) -> bool {
        (self.has_lease(now) || (origin == Origin::Client && self.serves_stale()))
            && self.view.as_ref().is_some_and(|view| view.may_keep())
    }

    /// True if every write of the key reaches this node, so that it needs no grant to cache or share a result (D2).
    /// Read the key's generation first: a restriction that begins in between then invalidates the flight.
    pub(crate) fn may_hold(&self, key: &[u8]) -> bool {
        self.restriction.as_ref().is_none_or(|replicas| replicas.contains_me(key))
    }

    /// The same for a load.
    pub(crate) fn may_hold_load(&self, key: &Key) -> bool {
        self.may_hold(key.as_bytes()) || is_off(Rule::RestrictLoads)
    }

    pub(crate) fn has_zone_copies(&self) -> bool {
        self.settings.zone_copies && !self.settings.is_replicated()
    }

    /// True if this node keeps the key's copy for its zone.
    pub(crate) fn is_zone_replica(&self, key: &Key) -> bool {
        self.has_zone_copies()
            && self.view().is_some_and(|view| view.zone_replica(key.as_bytes()) == Some(Place::Me))
    }

    /// True if peers ask this node for the key: as its owner, a failover node or a zone replica. What it loads for them
    /// may be the cluster's only copy, and stays useful after the ring changes.
    pub(crate) fn is_asked_by_peers(&self, key: &Key) -> bool {
        self.view().is_some_and(|view| {
            is_mine(view, key) || view.replicas(key.as_bytes(), self.has_zone_copies()).contains(&Place::Me)
        })
    }

    /// The setting because of which all writes of the group go to all members, if there is one.
    pub(crate) fn broadcast_setting(&self) -> Option<&'static str> {
        // A partitioned node that serves stale copies needs any key, and a future owner must know of recent purges
        // if the source lags.
        if !self.settings.direct_writes {
            Some("invalidation.directWrites: Disabled")
        } else if self.settings.is_replicated() {
            Some("mode: Replicated")
        } else if self.settings.on_quorum_loss == QuorumLoss::ServeStale {
            Some("onQuorumLoss: ServeStale")
        } else if !self.settings.source_lag.is_zero() {
            Some("sourceLagSeconds")
        } else {
            None
        }
    }

    pub(crate) fn replication(&self) -> Replication {
        if self.broadcast_setting().is_some() {
            Replication::Everywhere
        } else if self.settings.zone_copies {
            Replication::Zones
        } else {
            Replication::Owners
        }
    }

    /// Which flights a Get of this origin may join. At a node that is partitioned, peers do not join the loads of its
    /// clients, which may be answered with stale copies.
    pub(crate) fn join_policy(&self, key: &Key, origin: Origin, now: Instant) -> JoinPolicy {
        if self.may_serve_to(origin, now) && self.may_hold_load(key) {
            JoinPolicy::Shared
        } else {
            JoinPolicy::UntilSent
        }
    }

    /// The origin for which a load looks up the cache again: a peer, unless only clients can join the load.
    pub(crate) fn lookup_origin(&self, shared: bool, now: Instant) -> Origin {
        if shared && self.serves_stale() && !self.has_lease(now) { Origin::Client } else { Origin::Peer }
    }

    /// True if this state's entries are covered by a lease. The flag is read second, because it is set first.
    #[inline(always)]
    fn has_lease(&self, now: Instant) -> bool {
        self.leases.serves(now) && rules::may_serve(!self.is_suspended())
    }

    /// True if Removes may have missed this state's entries (S1).
    #[inline(always)]
    pub(crate) fn is_suspended(&self) -> bool {
        self.suspended.load(Ordering::Relaxed)
    }

    pub(crate) fn serves_stale(&self) -> bool {
        self.cut_off && self.settings.on_quorum_loss == QuorumLoss::ServeStale
    }

    /// The time of a lookup, for a Get or all keys of one call; `None` if no copy may be served.
    #[inline(always)]
    pub(crate) fn lookup_time(&self, origin: Origin) -> Option<LookupTime> {
        if self.leases.is_standalone() {
            return Some(LookupTime { now: None, second: 0 });
        }
        let now = self.leases.clock().now();
        if !self.may_serve_to(origin, now) {
            return None;
        }
        Some(LookupTime { now: Some(Timestamp::of(now)), second: self.leases.second(now) })
    }

    /// The key's entry in one of the caches, if it is a fast-path hit. `hash` is the key's hash in that cache.
    #[inline(always)]
    pub(crate) fn look_up(
        &self,
        cache: &Cache,
        hash: u64,
        key: &[u8],
        at: LookupTime,
    ) -> Option<(Hit, Metadata)> {
        let now = || at.now.unwrap_or_else(|| Timestamp::of(self.leases.clock().now()));
        cache.get_hashed(hash, key, at.second, now)
    }

    /// The key's entry if it is of any use: fresh ones before stale ones, and hot copies only for clients (K6).
    pub(crate) fn find(&self, key: &[u8], origin: Origin, now: Instant) -> Option<FoundEntry> {
        if !self.may_serve_to(origin, now) {
            return None;
        }
        let main =
            self.caches.main.describe(key, now).map(|entry| FoundEntry { entry, source: Source::Main });
        if origin == Origin::Peer || main.as_ref().is_some_and(|found| found.is_fresh(now)) {
            return main;
        }
        let hot = self.caches.hot.describe(key, now).map(|entry| FoundEntry { entry, source: Source::Hot });
        match (main, hot) {
            (Some(main), Some(hot)) if main.entry.freshness.loaded() >= hot.entry.freshness.loaded() => {
                Some(main)
            }
            (main, hot) => hot.or(main),
        }
    }

    /// The answer with the value of an entry that this state has just found; `None` if it has gone since. A peer that
    /// gets a stale one may answer with it, but keeps no copy, because it has expired.
    pub(crate) fn answer(&self, found: &FoundEntry, now: Instant) -> Option<Answer> {
        let present = self.cache_of(found).find(found.entry.key.as_bytes(), now)?;
        if !present.freshness.is_expired(now) {
            return Some(Answer::new(present.item(), found.source, true));
        }
        // The caller has decided that a stale entry will do, but only for the one that it has seen.
        let is_same = present.freshness.loaded() == found.entry.freshness.loaded();
        (is_same && !found.is_fresh(now)).then(|| Answer::new(present.item(), Source::Stale, true))
    }

    /// The key's answer if it is fresh, also if it is due for a refresh.
    pub(crate) fn fresh_answer(&self, key: &[u8], origin: Origin, now: Instant) -> Option<Answer> {
        let found = self.find(key, origin, now)?;
        if found.is_fresh(now) { self.answer(&found, now) } else { None }
    }

    /// The cache in which the entry was found.
    pub(crate) fn cache_of(&self, found: &FoundEntry) -> &Cache {
        if found.source == Source::Hot { &self.caches.hot } else { &self.caches.main }
    }

    /// The policy for an entry that is cached now. A node that is not asked for the key by others keeps what it loads
    /// only for a short time, and never uses it as stale.
    pub(crate) fn aging_policy(&self, kind: CacheKind, key: &Key, metadata: &Metadata) -> AgingPolicy {
        let policy = AgingPolicy {
            stale: stale_while_revalidate(&self.settings, metadata.stale_while_revalidate())
                .max(stale_if_error(&self.settings, metadata.stale_if_error())),
            early_percent: self.settings.early_refresh_percent,
        };
        if policy == AgingPolicy::default() {
            return policy;
        }
        match kind {
            // Only the owner refreshes early.
            CacheKind::Hot => AgingPolicy { early_percent: 0, ..policy },
            CacheKind::Main if self.is_asked_by_peers(key) => policy,
            CacheKind::Main => AgingPolicy::default(),
        }
    }
}
