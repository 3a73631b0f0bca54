//! How the flight of a missing key starts and ends, whether it loads or fetches. `get` has the whole path.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::{Answer, GetError, Origin, Source};
use groupcache_cluster::expiry::after;
use groupcache_cluster::loader::LoadError;
use groupcache_cluster::rules;
use groupcache_cluster::stats::Count;
use groupcache_memory::budget::Reservation;
use groupcache_memory::refusals::Reason;
use groupcache_store::metadata::StoredTags;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::{Entry, Key, Outcome};
use smallvec::SmallVec;
use tokio::time::Instant;

use crate::cache::flight_outcome::FlightOutcome;
use crate::cache::stale::FoundEntry;
use crate::cache::{LocalCache, MAX_FLIGHTS};
use crate::flight::{FlightLeader, Flights, JoinPolicy, LateJoin, TooManyFlights, Waiter};
use crate::generation::PurgeState;
use crate::state::GroupState;

/// The retry delay for callers that were rejected because of too many flights.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// What a key of a batch takes while it is loaded or fetched: its flight, its miss, and the future that waits for it.
pub(crate) const FLIGHT_BYTES: usize = 2 << 10;

/// One item for each key of a call. Most calls have one key, and then need no allocation.
pub(crate) type PerKey<T> = SmallVec<[T; 1]>;

/// A key that a Get asks for, and the state of its purges at that moment.
#[derive(Clone)]
pub(crate) struct KeyRequest {
    pub(crate) key: Key,
    pub(crate) hash: u64,
    pub(crate) purge_state: PurgeState,
    /// Covers the keys of a GetMany until the last of their flights has ended. A single Get has the charge of its call.
    pub(crate) memory: Option<Arc<Reservation>>,
    /// True once the key's answer was private. The Get then shares no flight, or such Gets would be answered in turn.
    pub(crate) is_exclusive: bool,
}

/// A key whose load or fetch this node has started. End it with [`finish_miss`]: if it is dropped, the Gets that
/// wait for it fail.
pub(crate) struct Miss {
    pub(crate) request: KeyRequest,
    pub(crate) flight: FlightLeader<FlightOutcome>,
    /// The entry that was cached when the flight began.
    pub(crate) stale: Option<FoundEntry>,
    /// Set if that entry may replace an error: then the Gets do not wait in a queue beyond this time.
    pub(crate) wait_limit: Option<Instant>,
    /// For a fetch: which writes of the key reach this node.
    pub(crate) coverage: Coverage,
}

/// Which writes of a key reach this node, and so for how long it may use the result of a fetch (D2).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coverage {
    /// All: it is a replica, or has no restriction.
    Always,
    /// Those until this time, because the fetch marks the key at a replica.
    Grant(Timestamp),
    /// Perhaps none. The result is only for Gets that started before the fetch was sent.
    None,
}

impl Miss {
    /// Until when a result is of use. A Get that joins may move it later.
    pub(crate) fn deadline(&self) -> Instant {
        let deadline = self.flight.deadline();
        self.wait_limit.map_or(deadline, |limit| limit.min(deadline))
    }

    /// True if the main cache has a fresh entry that has arrived since the flight began.
    pub(crate) fn has_newer_entry(&self, state: &GroupState, now: Instant) -> bool {
        let older = self.stale.as_ref().map(|stale| stale.entry.freshness.loaded().instant());
        let found = state.find(self.request.key.as_bytes(), Origin::Peer, now);
        found.is_some_and(|found| found.is_fresh_after(older, now))
    }
}

/// A Get that waits for a flight; and the miss, if the Get has started the flight.
pub(crate) type JoinedFlight = (Waiter<FlightOutcome>, Option<Miss>);

/// The flights of these misses.
pub(crate) fn flights(misses: &[Miss]) -> impl ExactSizeIterator<Item = &FlightLeader<FlightOutcome>> {
    misses.iter().map(|miss| &miss.flight)
}

/// The latest of the deadlines of these misses.
pub(crate) fn latest_deadline(misses: &[Miss]) -> Instant {
    misses.iter().map(Miss::deadline).max().unwrap_or_else(Instant::now)
}

/// Records the state of the keys' purges for flights that start now.
pub(crate) fn key_requests(
    cache: &LocalCache,
    keys: impl IntoIterator<Item = Key>,
    memory: Option<&Arc<Reservation>>,
) -> PerKey<KeyRequest> {
    let now = cache.leases.clock().now();
    let request = |key| KeyRequest { memory: memory.cloned(), ..key_request(cache, key, now) };
    keys.into_iter().map(request).collect()
}

/// The same for one key.
pub(crate) fn key_request(cache: &LocalCache, key: Key, now: Instant) -> KeyRequest {
    let hash = cache.hasher.hash_one(&key);
    KeyRequest { purge_state: cache.purge_state(hash, now), hash, key, memory: None, is_exclusive: false }
}

/// Joins the key's flight or starts one. `older`: for a refresh, when the load of the current entry started; only a
/// newer entry answers the flight immediately.
pub(crate) fn join_or_start(
    cache: &LocalCache,
    flights: &Arc<Flights<FlightOutcome>>,
    request: &KeyRequest,
    policy: JoinPolicy,
    origin: Origin,
    older: Option<Instant>,
) -> Result<JoinedFlight, GetError> {
    let joined = flights.join_or_start(&request.key, request.hash, request.purge_state, policy);
    let (waiter, flight) = joined.map_err(|TooManyFlights| {
        overloaded(cache, if Arc::ptr_eq(flights, &cache.load_flights) { "loads" } else { "fetches" })
    })?;
    let Some(flight) = flight else { return Ok((waiter, None)) };
    if let JoinPolicy::Until(end) = policy {
        // No lookup: a copy from an earlier grant would answer Gets that join after that grant has ended.
        let coverage = Coverage::Grant(end);
        return Ok((
            waiter,
            Some(Miss { request: request.clone(), flight, stale: None, wait_limit: None, coverage }),
        ));
    }
    // The third lookup: the key's previous flight may have ended since the second one, and the key would be loaded
    // twice.
    let now = cache.leases.clock().now();
    let state = cache.state.load();
    let found = state.find(request.key.as_bytes(), origin, now);
    if let Some(found) = found.as_ref().filter(|found| found.is_fresh_after(older, now))
        && let Some(answer) = state.answer(found, now)
    {
        flight.finish(FlightOutcome::Answered(answer));
        return Ok((waiter, None));
    }
    let mut wait_limit = None;
    if found.as_ref().is_some_and(|found| found.may_replace_error(&state.settings, now)) {
        wait_limit = Some(after(Instant::now(), state.settings.load_timeout));
    }
    Ok((
        waiter,
        Some(Miss { request: request.clone(), flight, stale: found, wait_limit, coverage: Coverage::Always }),
    ))
}

/// True if a Get must not use the result of the flight that it joined: before the Get started, a tag or prefix of the
/// result was purged, and the flight may be older than that purge (T3).
pub(crate) fn is_outdated(cache: &LocalCache, join: &LateJoin, outcome: &FlightOutcome) -> bool {
    let (tags, is_loaded) = match outcome {
        FlightOutcome::Answered(answer) => (answer.metadata.stored_tags(), answer.source == Source::Loader),
        // An answer such as "forbidden" has no tags, but depends on the source's data like a value.
        FlightOutcome::Failed(error) if error.status.is_about_key => (StoredTags::UNKNOWN, false),
        FlightOutcome::Failed(_) | FlightOutcome::NoGetter => return false,
    };
    let purge = cache.tombstones.matching_before(join.key.as_bytes(), tags, join.get);
    rules::must_start_over(if is_loaded {
        purge.is_after(join.flight)
    } else {
        purge.is_in_window(join.flight)
    })
}

/// The error for a flight that would exceed the limit. Counts it.
fn overloaded(cache: &LocalCache, what: &str) -> GetError {
    cache.count(Count::LoadsShed);
    cache.memory.working.refusals().count(Reason::LoadQueue);
    let message = format!("group {}: {MAX_FLIGHTS} {what} are in flight at this node", cache.name);
    GetError::Load(LoadError::Overloaded { message: message.into(), retry_after: RETRY_AFTER })
}

/// The error for missing keys that have no memory to wait in. Counts it.
pub(crate) fn no_memory(cache: &LocalCache, keys: usize) -> GetError {
    cache.count_many(Count::LoadsShed, keys as u64);
    cache.memory.working.refusals().count(Reason::Memory);
    let message = format!("group {}: no memory is free for more missing keys at this node", cache.name);
    GetError::Load(LoadError::Overloaded { message: message.into(), retry_after: RETRY_AFTER })
}

/// The key's entry, if the settings and the source allow it in place of an error. Each Get looks it up when it is about
/// to answer, so a purged entry is gone (P1), and many failed flights do not hold their values at once.
pub(crate) fn answer_in_place_of_error(cache: &LocalCache, key: &Key, origin: Origin) -> Option<Answer> {
    let state = cache.state.load();
    if state.settings.stale_if_error.is_zero() {
        return None;
    }
    let now = cache.leases.clock().now();
    let found = state.find(key.as_bytes(), origin, now)?;
    let is_usable = found.is_fresh(now) || found.may_replace_error(&state.settings, now);
    if is_usable { state.answer(&found, now) } else { None }
}

/// Ends a miss. All Gets that wait for its flight get the outcome.
pub(crate) fn finish_miss(cache: &LocalCache, miss: Miss, outcome: FlightOutcome) {
    let Miss { request, flight, stale, .. } = miss;
    if let Some(cached) = &stale {
        note_if_withdrawn(cache, request.hash, cached, &outcome);
    }
    if let FlightOutcome::Failed(failed) = &outcome {
        let now = cache.leases.clock().now();
        if failed.status.is_about_key {
            withdraw(cache, &request, now);
        } else if stale.is_some() && has_stale_entry(cache, &request.key, now) {
            tracing::debug!(group = %cache.name, error = %failed.error, "answering a stale value instead of an error");
            cache.count(Count::StaleOnError);
        }
    }
    flight.finish(outcome);
}

pub(crate) fn has_stale_entry(cache: &LocalCache, key: &Key, now: Instant) -> bool {
    let state = cache.state.load();
    let found = state.find(key.as_bytes(), Origin::Client, now);
    found.is_some_and(|found| found.may_replace_error(&state.settings, now))
}

/// Records it if a refresh has found that a value which other zones may have copied is gone, or may not be cached.
fn note_if_withdrawn(cache: &LocalCache, hash: u64, cached: &FoundEntry, outcome: &FlightOutcome) {
    let is_withdrawn = match outcome {
        FlightOutcome::Answered(answer) => answer.entry.outcome == Outcome::NotFound || !answer.keep,
        FlightOutcome::Failed(failed) => failed.status.is_about_key,
        FlightOutcome::NoGetter => false,
    };
    let state = cache.state.load();
    if !is_withdrawn || !state.has_zone_copies() || !cached.entry.has_value {
        return;
    }
    let now = cache.leases.clock().now();
    if cached.is_fresh(now) {
        // A copy of an earlier value may have a longer TTL than this one.
        let time = state.settings.ttl.unwrap_or(cached.time_left(now));
        cache.withdrawals.note(hash, after(now, time), &cache.leases);
    }
}

/// Drops the value of a key that the source no longer gives out, as if it had answered "no such key".
fn withdraw(cache: &LocalCache, KeyRequest { key, hash, purge_state, .. }: &KeyRequest, now: Instant) {
    // A previous owner's copy is withdrawn, too.
    cache.note_loaded(*hash, now);
    cache.note_withdrawn(*hash, now);
    // The answer of a source that lags may be older than a value that was Set.
    if !purge_state.in_lag {
        let absent = Entry { outcome: Outcome::NotFound, loaded: now, expires: None, source_version: None };
        cache.remove_older(key, *hash, &absent, purge_state.generation);
    }
}
