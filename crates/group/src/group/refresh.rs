//! Refreshes cached entries in the background: from the source if this node owns the key, otherwise from the owner.
//!
//! Each entry has at most one refresh at a time. A refresh from the source is an ordinary load, with the same
//! generation check, and Gets may join it. A refresh from the owner is a separate fetch without fallback: a node never
//! calls the loader to refresh a key that it does not own, even if the owner is gone.

use std::sync::Arc;
use std::time::Duration;

use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::flight::{JoinPolicy, Waiter, spawn_flights};
use crate::group::fetch::{FETCH_MARGIN, FetchContext};
use crate::group::miss::Miss;
use crate::group::stale::FoundEntry;
use crate::group::state::GroupState;
use crate::group::{FlightResult, Group, Origin, Source, is_mine};
use groupcache_cluster::expiry::after;
use groupcache_cluster::stats::Count;

/// The limit on concurrent refreshes per group and node: half of a loader's default concurrency, which leaves capacity
/// for loads that callers are waiting for.
pub(super) const MAX_REFRESHES: usize = 32;

/// The delay after a refresh from the source that failed or found no permit.
const SOURCE_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The delay before the owner is asked again if it had nothing newer. It is short, because asking costs no load.
const OWNER_RETRY_PAUSE: Duration = Duration::from_millis(100);

impl Group {
    /// Starts a refresh of a cached entry if one is due.
    pub(super) fn refresh(self: &Arc<Self>, key: &Key, found: &FoundEntry, now: Instant) {
        let time = self.settings().load_timeout.saturating_add(FETCH_MARGIN);
        let claim = |state: &GroupState| {
            state.cache_of(found).is_some_and(|cache| cache.claim_refresh(&found.entry, time, now))
        };
        if !claim(&self.state.load()) {
            return;
        }
        let Ok(permit) = self.refresh_permits.clone().try_acquire_owned() else {
            self.counters.add(Count::LoadsShed);
            self.postpone_refresh(found, SOURCE_RETRY_PAUSE, now);
            return;
        };
        let mine = self.view().is_some_and(|view| is_mine(&view, key));
        let pause = if mine { SOURCE_RETRY_PAUSE } else { OWNER_RETRY_PAUSE };
        let deadline = after(Instant::now(), time);
        let Some(waiter) = self.start_refresh(key, found, mine, now, deadline) else {
            self.postpone_refresh(found, pause, now);
            return;
        };
        // A refresh that joins a running load is not counted as one.
        let started_here = !waiter.joined;
        if started_here {
            self.counters.add(Count::Refreshes);
        }
        let (group, found) = (self.clone(), found.clone());
        tokio::spawn(async move {
            let result = waiter.wait(deadline).await;
            let failed = match &result {
                // A stale answer of the owner is not a failure: the owner is refreshing the entry itself.
                Ok(Ok(answer)) => mine && answer.source == Source::Stale,
                Ok(Err(error)) => !error.status.is_about_key,
                Err(_) => true,
            };
            if failed && started_here {
                group.counters.add(Count::RefreshFailures);
            }
            group.postpone_refresh(&found, pause, group.leases.clock().now());
            drop(permit);
        });
    }

    /// Lets the next refresh of the entry start only after a pause.
    fn postpone_refresh(&self, found: &FoundEntry, pause: Duration, now: Instant) {
        if let Some(cache) = self.state.load().cache_of(found) {
            cache.postpone_refresh(&found.entry, pause, now);
        }
    }

    /// Starts the refresh's flight, or joins a load; `None` if that is not possible now.
    fn start_refresh(
        self: &Arc<Self>,
        key: &Key,
        found: &FoundEntry,
        mine: bool,
        now: Instant,
        deadline: Instant,
    ) -> Option<Waiter<FlightResult>> {
        // The generation is read before the view: see `load_conditions`.
        let request = self.key_requests([key.clone()]).pop()?;
        let state = self.state.load_full();
        let view = state.view.clone().filter(|_| state.serves(now))?;
        let older = Some(found.entry.freshness.loaded().instant());
        if mine {
            let (waiter, miss) = self.join_or_start_load(&request, &state, Origin::Client, older).ok()?;
            waiter.extend_deadline(deadline);
            // Previous owners are not asked, because their copies may be older than this node's own.
            miss.into_iter().for_each(|miss| spawn_flights(self.clone().load(vec![miss])));
            return Some(waiter);
        }
        // No Get may join this fetch: it does not fall back to a load, which a Get needs.
        let joined =
            self.join_or_start(&self.fetches, &request, JoinPolicy::Exclusive, Origin::Client, older);
        let (waiter, miss) = joined.ok()?;
        // A stale answer instead of the error would hide the failure.
        let misses = miss.into_iter().map(|miss| Miss { stale: None, ..miss }).collect();
        let mut context = FetchContext::new(&state, view, true);
        context.refresh = true;
        self.spawn_fetches(misses, &context);
        Some(waiter)
    }
}
