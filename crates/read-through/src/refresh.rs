//! Refreshes cached entries in the background: from the source if this node owns the key, otherwise from the owner.
//!
//! Each entry has at most one refresh at a time. A refresh from the source is an ordinary load, with the same
//! generation check, and Gets may join it. A refresh from the owner is a separate fetch without fallback: a node never
//! calls the loader to refresh a key that it does not own, even if the owner is gone.
//!
//! An audit is an early refresh that no Get needs. So it waits while the source is busy, and a failure ends it.
//!
//! The owner sees no hits on a zone copy. So a copy that is due is fetched again: the first fetch starts the owner's
//! early refresh, and a later one brings the result.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::{Origin, Served, Source};
use groupcache_cluster::expiry::after;
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_cluster::stats::Count;
use groupcache_store::value::Key;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::audit_schedule;
use crate::cache::LocalCache;
use crate::fetch::Fetches;
use crate::fetch::context::{FETCH_MARGIN, FetchContext};
use crate::flight::{JoinPolicy, Waiter};
use crate::flight_outcome::FlightOutcome;
use crate::load::Loads;
use crate::miss::{join_or_start, key_request};
use crate::owners::is_mine;
use crate::stale::{FoundEntry, stale_while_revalidate};
use crate::state::GroupState;

/// The limit on concurrent refreshes per group and node: half of a loader's default concurrency, which leaves capacity
/// for loads that callers are waiting for.
const MAX_REFRESHES: usize = 32;

/// The delay after a refresh from the source that failed or found no permit.
const SOURCE_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The delay before the owner is asked again if it had nothing newer. It is short, because asking costs no load.
const OWNER_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A zone replica asks again after this fraction of its copy's remaining time. It thus reaches the owner early in that
/// node's time for a refresh, without fetching the value at a fixed rate while the source fails.
const ZONE_RETRY_SHARE: u32 = 4;

/// Whether an expired entry is served during its refresh.
pub(crate) fn may_serve_stale(state: &GroupState, key: &Key, found: &FoundEntry, now: Instant) -> bool {
    let is_mine = state.view().is_some_and(|view| is_mine(view, key));
    let main = found.source == Source::Main;
    // A stale entry in main is not used if the key has moved away: its new owner refreshes it. A Get with a
    // getter has to reach the owner, which answers at once and needs the getter for its refresh.
    let usable = is_mine || ((!main || state.is_zone_replica(key)) && !state.getters.is_offered(key));
    let limit = stale_while_revalidate(&state.settings, found.entry.stale_while_revalidate);
    usable && found.entry.freshness.is_stale_within(limit, now)
}

/// True if the entry is this zone's copy of another node's key.
fn is_zone_copy(state: &GroupState, key: &Key, found: &FoundEntry) -> bool {
    found.source == Source::Main
        && state.is_zone_replica(key)
        && state.view().is_some_and(|view| !is_mine(view, key))
        && !is_off(Rule::RefreshZoneCopies)
}

fn zone_retry_pause(copy: &FoundEntry, now: Instant) -> Duration {
    OWNER_RETRY_PAUSE.max(copy.time_left(now) / ZONE_RETRY_SHARE)
}

/// Serves the entries that the fast path skips, and refreshes them.
pub(crate) struct Refreshes {
    cache: Arc<LocalCache>,
    loads: Arc<Loads>,
    fetches: Arc<Fetches>,
    permits: Arc<Semaphore>,
}

impl Refreshes {
    pub(crate) fn new(cache: Arc<LocalCache>, loads: Arc<Loads>, fetches: Arc<Fetches>) -> Arc<Self> {
        Arc::new(Refreshes { cache, loads, fetches, permits: Arc::new(Semaphore::new(MAX_REFRESHES)) })
    }

    /// Answers with an entry that is due for a refresh, or is stale but still usable, and starts its refresh.
    pub(crate) fn answer_and_refresh(
        self: &Arc<Self>,
        key: &Key,
        origin: Origin,
        now: Instant,
    ) -> Option<Served> {
        let state = self.cache.state.load_full();
        let found = state.find(key.as_bytes(), origin, now)?;
        if !found.is_fresh(now) && !may_serve_stale(&state, key, &found, now) {
            return None;
        }
        let answer = state.answer(&found, now)?;
        if found.is_fresh(now) {
            if found.source == Source::Main && state.view().is_some_and(|view| is_mine(view, key)) {
                self.refresh(key, &found, now);
            } else if !is_zone_copy(&state, key, &found) {
                // Another node refreshes this entry. Until it expires, its hits are answered on the fast path.
                state.cache_of(&found).claim_refresh_of(&found.entry, found.time_left(now), now);
            } else if state.getters.loader().is_none() {
                self.refresh(key, &found, now);
            } else if origin == Origin::Client
                && state.getters.is_offered(key)
                && state.caches.main.claim_refresh_of(&found.entry, zone_retry_pause(&found, now), now)
            {
                // The getter is on offer only until this Get returns, so the Get itself goes to the owner.
                return None;
            }
        } else {
            self.refresh(key, &found, now);
        }
        Some(answer)
    }

    /// Starts a refresh of a cached entry if one is due.
    fn refresh(self: &Arc<Self>, key: &Key, found: &FoundEntry, now: Instant) {
        let mine = self.cache.view().is_some_and(|view| is_mine(&view, key));
        // A refresh that must fail would postpone that of the next caller with a getter.
        if mine && self.cache.state.load().getters.is_missing(key) {
            return;
        }
        let time = self.cache.settings().load_timeout.saturating_add(FETCH_MARGIN);
        if !self.cache.state.load().cache_of(found).claim_refresh_of(&found.entry, time, now) {
            return;
        }
        let audit_ahead =
            if mine { audit_schedule::time_ahead(&self.cache.state.load(), found, now) } else { None };
        if audit_ahead.is_some() && !self.has_room_for_audit() {
            self.postpone_refresh(found, SOURCE_RETRY_PAUSE, now);
            return;
        }
        let Ok(permit) = self.permits.clone().try_acquire_owned() else {
            self.cache.count(Count::LoadsShed);
            self.postpone_refresh(found, SOURCE_RETRY_PAUSE, now);
            return;
        };
        let pause = if mine { SOURCE_RETRY_PAUSE } else { OWNER_RETRY_PAUSE };
        let deadline = after(Instant::now(), time);
        let Some(waiter) = self.start_refresh(key, found, mine, now, deadline) else {
            self.postpone_refresh(found, pause, now);
            return;
        };
        // A refresh that joins a running load is not counted as one.
        let started_here = !waiter.joined;
        if started_here {
            self.cache.count(Count::Refreshes);
        }
        let refreshes = self.clone();
        let key = key.clone();
        let found = found.clone();
        let started = now;
        tokio::spawn(async move {
            let result = waiter.wait(deadline).await;
            let failed = match &result {
                // Even a stale answer of the owner is not a failure: the owner is refreshing the entry itself.
                Ok(FlightOutcome::Answered(_)) => false,
                Ok(FlightOutcome::Failed(error)) => !error.status.is_about_key,
                Ok(FlightOutcome::NoGetter) | Err(_) => true,
            };
            if failed && started_here {
                refreshes.cache.count(Count::RefreshFailures);
            }
            let now = refreshes.cache.leases.clock().now();
            // Callers decline for reasons of their own, so the next one may still run the audit.
            let is_declined = matches!(result, Ok(FlightOutcome::NoGetter));
            match audit_ahead {
                Some(ahead) if !is_declined => refreshes.postpone_refresh(&found, ahead, started),
                _ => refreshes.postpone_refresh(&found, pause, now),
            }
            refreshes.postpone_zone_refresh(&key, now);
            drop(permit);
        });
    }

    /// True if an audit leaves half of the capacity to ordinary loads and refreshes.
    fn has_room_for_audit(&self) -> bool {
        self.permits.available_permits() > MAX_REFRESHES / 2
            && self.cache.load_flights.running() < self.cache.state.load().loader.capacity().div_ceil(2)
    }

    /// Lets the next refresh of the entry start only after a pause.
    fn postpone_refresh(&self, found: &FoundEntry, pause: Duration, now: Instant) {
        self.cache.state.load().cache_of(found).postpone_refresh_of(&found.entry, pause, now);
    }

    /// Sets when the owner is asked again, if the zone copy is still an old one. It is looked up anew, because the
    /// fetch may have replaced it with the same value.
    fn postpone_zone_refresh(&self, key: &Key, now: Instant) {
        let state = self.cache.state.load();
        let Some(copy) = state.find(key.as_bytes(), Origin::Peer, now) else { return };
        let age = now.saturating_duration_since(copy.entry.freshness.loaded().instant());
        // No early refresh begins in the first half of a TTL.
        if copy.is_fresh(now) && age >= copy.time_left(now) && is_zone_copy(&state, key, &copy) {
            self.postpone_refresh(&copy, zone_retry_pause(&copy, now), now);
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
    ) -> Option<Waiter<FlightOutcome>> {
        // The generation is read before the view: see `load_conditions`.
        let request = key_request(&self.cache, key.clone(), self.cache.leases.clock().now());
        let state = self.cache.state.load_full();
        if !state.serves(now) || !state.may_hold(key.as_bytes()) {
            return None;
        }
        let view = state.view.clone()?;
        let older = Some(found.entry.freshness.loaded().instant());
        if mine {
            let (waiter, miss) =
                self.loads.join_or_start_load(&request, &state, Origin::Client, older).ok()?;
            waiter.extend_deadline(deadline);
            if let Some(miss) = miss {
                self.loads.spawn_refresh(miss, &state);
            }
            return Some(waiter);
        }
        // No Get may join this fetch: it does not fall back to a load, which a Get needs.
        let joined = join_or_start(
            &self.cache,
            &self.cache.fetch_flights,
            &request,
            JoinPolicy::Exclusive,
            Origin::Client,
            older,
        );
        let (waiter, mut miss) = joined.ok()?;
        if let Some(miss) = &mut miss {
            // No Get waits for it, so its failure must not count as a stale answer.
            miss.stale.take_if(|cached| !cached.is_fresh(now));
        }
        let mut context = FetchContext::new(&state, view, true);
        context.refresh = true;
        self.fetches.spawn_fetches(Vec::from_iter(miss), &context);
        Some(waiter)
    }
}
