//! Cache misses: each missing key joins its flight or starts one.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::{GetError, Origin, ServeError, Source};
use groupcache_cluster::expiry::after;
use groupcache_cluster::loader::LoadError;
use groupcache_cluster::rules;
use groupcache_cluster::stats::Count;
use groupcache_store::metadata::StoredTags;
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::Instant;

use crate::cache::{LocalCache, MAX_FLIGHTS};
use crate::flight::{FlightLeader, Flights, JoinPolicy, LateJoin, TooManyFlights, WaitError, Waiter};
use crate::generation::PurgeState;
use crate::recorder::{FlightResult, count_for_result};
use crate::stale::FoundEntry;

/// The retry delay for callers that were rejected because of too many flights.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A key that a Get asks for, and the state of its purges at that moment.
#[derive(Clone)]
pub(crate) struct KeyRequest {
    pub(crate) key: Key,
    pub(crate) hash: u64,
    pub(crate) purge_state: PurgeState,
}

/// A key whose load or fetch this node has started. End it with [`finish_miss`]: if it is dropped, the Gets that
/// wait for it fail.
pub(crate) struct Miss {
    pub(crate) request: KeyRequest,
    pub(crate) flight: FlightLeader<FlightResult>,
    /// The cached entry, which may be answered if the flight fails.
    pub(crate) stale: Option<FoundEntry>,
    /// Set if that entry may replace an error: then the Gets do not wait in a queue beyond this time.
    pub(crate) wait_limit: Option<Instant>,
}

impl Miss {
    /// Until when a result is of use. A Get that joins may move it later.
    pub(crate) fn deadline(&self) -> Instant {
        let deadline = self.flight.deadline();
        self.wait_limit.map_or(deadline, |limit| limit.min(deadline))
    }
}

/// A Get that waits for a flight; and the miss, if the Get has started the flight.
pub(crate) type JoinedFlight = (Waiter<FlightResult>, Option<Miss>);

/// A Get that has missed the cache.
pub(crate) enum PendingGet {
    Waiting(Waiter<FlightResult>),
    /// No flight could be started. The result is an error, or a stale entry in its place.
    Rejected(Box<FlightResult>),
}

impl PendingGet {
    pub(crate) fn waiter(&self) -> Option<&Waiter<FlightResult>> {
        match self {
            PendingGet::Waiting(waiter) => Some(waiter),
            PendingGet::Rejected(_) => None,
        }
    }
}

/// The flights of these misses.
pub(crate) fn flights(misses: &[Miss]) -> impl ExactSizeIterator<Item = &FlightLeader<FlightResult>> {
    misses.iter().map(|miss| &miss.flight)
}

/// The latest of the deadlines of these misses.
pub(crate) fn latest_deadline(misses: &[Miss]) -> Instant {
    misses.iter().map(Miss::deadline).max().unwrap_or_else(Instant::now)
}

/// Records the state of the keys' purges for flights that start now.
pub(crate) fn key_requests(cache: &LocalCache, keys: impl IntoIterator<Item = Key>) -> Vec<KeyRequest> {
    let now = cache.leases.clock().now();
    let request = |key: Key| {
        let hash = cache.hasher.hash_one(&key);
        KeyRequest { purge_state: cache.purge_state(hash, now), hash, key }
    };
    keys.into_iter().map(request).collect()
}

/// Joins the key's flight or starts one. `older`: for a refresh, when the load of the current entry started; only a
/// newer entry answers the flight immediately.
pub(crate) fn join_or_start(
    cache: &LocalCache,
    flights: &Arc<Flights<FlightResult>>,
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
    // The third lookup: the key's previous flight may have ended since the second one, and the key would be loaded
    // twice.
    let now = cache.leases.clock().now();
    let found = cache.state.load().find(request.key.as_bytes(), origin, now);
    if let Some(answer) = found.as_ref().and_then(|found| found.fresh_answer(older, now)) {
        flight.finish(Ok(answer));
        return Ok((waiter, None));
    }
    let wait_limit = found.as_ref().and_then(|found| {
        let settings = cache.settings();
        found.may_replace_error(&settings, now).then(|| after(Instant::now(), settings.load_timeout))
    });
    Ok((waiter, Some(Miss { request: request.clone(), flight, stale: found, wait_limit })))
}

/// Waits for a Get's flight until the Get's own deadline. Also returns how the Get is counted.
pub(crate) async fn wait(
    cache: &LocalCache,
    pending: PendingGet,
    deadline: Instant,
) -> (FlightResult, Count) {
    let waiter = match pending {
        PendingGet::Waiting(waiter) => waiter,
        PendingGet::Rejected(result) => {
            let end = count_for_result(&result);
            return (*result, end);
        }
    };
    let joined = waiter.joined;
    let result = match waiter.wait(deadline).await {
        Ok(result) => result,
        Err(WaitError::FlightLost) => Err(GetError::lost(&cache.name).into()),
        Err(WaitError::Deadline) => {
            return (Err(GetError::DeadlineExceeded.into()), Count::DeadlineExceeded);
        }
    };
    let end = if joined { Count::Joined } else { count_for_result(&result) };
    (result, end)
}

/// True if a Get must not use the result of the flight that it joined: before the Get started, a tag or prefix of the
/// result was purged, and the flight may be older than that purge (T3).
pub(crate) fn is_outdated(cache: &LocalCache, join: &LateJoin, result: &FlightResult) -> bool {
    let tags = match result {
        Ok(answer) => answer.metadata.stored_tags(),
        // An answer such as "forbidden" has no tags, but depends on the source's data like a value.
        Err(error) if error.status.is_about_key => StoredTags::UNKNOWN,
        Err(_) => return false,
    };
    let purge = cache.tombstones.matching_before(join.key.as_bytes(), tags, join.get);
    let is_loaded = result.as_ref().is_ok_and(|answer| answer.source == Source::Loader);
    rules::must_start_over(if is_loaded {
        purge.is_after(join.flight)
    } else {
        purge.is_in_window(join.flight)
    })
}

/// True if a flight has ended because no caller has loaded its key.
pub(crate) fn lacks_getter(cache: &LocalCache, result: &FlightResult) -> bool {
    matches!(result, Err(ServeError { error: GetError::Load(error), .. }) if cache.state.load().is_no_getter(error))
}

/// The error for a flight that would exceed the limit. Counts it.
pub(crate) fn overloaded(cache: &LocalCache, what: &str) -> GetError {
    cache.count(Count::LoadsShed);
    let message = format!("group {}: {MAX_FLIGHTS} {what} are in flight at this node", cache.name);
    GetError::Load(LoadError::Overloaded { message: message.into(), retry_after: RETRY_AFTER })
}

/// Answers a Get for which no flight could start: with a stale entry if that is allowed, else with the error.
pub(crate) fn answer_rejected(
    cache: &LocalCache,
    request: &KeyRequest,
    origin: Origin,
    error: GetError,
) -> FlightResult {
    let now = cache.leases.clock().now();
    let found = cache.state.load().find(request.key.as_bytes(), origin, now);
    stale_or_error(cache, request, found.as_ref(), error.into(), now)
}

/// Ends a miss. All Gets that wait for its flight get the result, or a stale entry in place of a failure.
pub(crate) fn finish_miss(
    cache: &LocalCache,
    Miss { request, flight, stale, .. }: Miss,
    result: FlightResult,
) {
    // A stale entry would keep a Get that has just joined from running its getter.
    if lacks_getter(cache, &result) {
        return flight.finish(result);
    }
    let now = || cache.leases.clock().now();
    flight.finish(result.or_else(|error| {
        if !error.status.is_about_key {
            return stale_or_error(cache, &request, stale.as_ref(), error, now());
        }
        withdraw(cache, &request, now());
        Err(error)
    }));
}

/// Drops the value of a key that the source no longer gives out, as if it had answered "no such key".
fn withdraw(cache: &LocalCache, KeyRequest { key, hash, purge_state }: &KeyRequest, now: Instant) {
    // A previous owner's copy is withdrawn, too.
    cache.note_loaded(*hash, now);
    // The answer of a source that lags may be older than a value that was Set.
    if !purge_state.in_lag {
        let absent = Entry { outcome: Outcome::NotFound, loaded: now, expires: None, source_version: None };
        cache.remove_older(key, *hash, &absent, purge_state.generation);
    }
}

/// Answers the stale entry that was found as the flight began in place of a failure, if the settings and the
/// source allow it and the key was not purged since (P1).
fn stale_or_error(
    cache: &LocalCache,
    request: &KeyRequest,
    found: Option<&FoundEntry>,
    error: ServeError,
    now: Instant,
) -> FlightResult {
    let Some(found) = found else { return Err(error) };
    if !found.may_replace_error(&cache.settings(), now) {
        return Err(error);
    }
    let generation = request.purge_state.generation;
    let version = found.entry.source_version();
    let purge = cache.tombstones.matching(request.key.as_bytes(), found.entry.tags());
    let serves = || cache.state.load().serves(now) && !purge.is_after(request.purge_state.checkpoint.at);
    if !cache.generations.if_current(request.hash, generation, version, serves).unwrap_or(false) {
        return Err(error);
    }
    tracing::debug!(group = %cache.name, %error, "answered a stale value instead of an error");
    cache.count(Count::StaleOnError);
    Ok(found.answer(now))
}
