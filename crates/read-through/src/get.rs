//! A Get that the fast path has not answered, from start to end.
//!
//! 1. [`Gets::serve`] answers with an entry that is stale or due for a refresh, if there is one.
//! 2. [`Gets::join_flights`] joins the key's flight, or starts it: a load at the owner, and a fetch elsewhere.
//! 3. The flight runs in its own task (`load`, `fetch`). It caches its result, and ends with a [`FlightOutcome`].
//! 4. [`Gets::wait`] turns that outcome into the Get's result, or returns to step 2: if the outcome is outdated, or
//!    was meant only for the Get that started the flight.

use std::sync::Arc;

use groupcache_cluster::activity::recent::Event;
use groupcache_cluster::answer::{Answer, GetError, GetFailure, Origin};
use groupcache_cluster::stats::Count;
use groupcache_cluster::{caller, rules, simulation};
use groupcache_memory::budget::{Budget, Reservation};
use groupcache_store::value::Key;
use smallvec::smallvec;
use tokio::time::Instant;

use crate::audit::Audit;
use crate::cache::LocalCache;
use crate::cache::flight_outcome::FlightOutcome;
use crate::cache::waiting_gets::GET_BYTES;
use crate::flight::{WaitError, Waiter};
use crate::get::fetch::Fetches;
use crate::get::fetch::context::FetchContext;
use crate::get::load::Loads;
use crate::get::miss::{
    KeyRequest, PerKey, answer_in_place_of_error, is_outdated, key_request, key_requests, no_memory,
};
use crate::get::refresh::Refreshes;
use crate::owners::{Forwarding, is_mine};
use crate::recorder::{GetResult, count_for_answer, count_for_result};

pub(crate) mod fetch;
pub(crate) mod history;
pub(crate) mod load;
pub(crate) mod many;
pub(crate) mod miss;
pub(crate) mod peek;
pub(crate) mod refresh;
pub(crate) mod without_loading;

/// How often a Get starts over for a getter. Once is normally enough; the limit is for an owner that ignores getters.
const MAX_GETTER_RESTARTS: usize = 8;

/// A Get that has missed the cache.
pub(crate) enum PendingGet {
    Waiting(Waiter<FlightOutcome>),
    /// No flight could be started. The result is this error, or a stale entry in its place.
    Rejected(Key, Box<GetError>),
}

/// Decides whether a key is served stale, loaded or fetched.
#[derive(Clone)]
pub(crate) struct Gets {
    pub(crate) cache: Arc<LocalCache>,
    pub(crate) loads: Arc<Loads>,
    pub(crate) fetches: Arc<Fetches>,
    pub(crate) refreshes: Arc<Refreshes>,
    forwarding: Forwarding,
}

impl Gets {
    pub(crate) fn new(cache: Arc<LocalCache>, audit: Audit) -> Self {
        let loads = Loads::new(cache.clone(), audit);
        let fetches = Fetches::new(cache.clone(), loads.clone());
        let refreshes = Refreshes::new(cache.clone(), loads.clone(), fetches.clone());
        Gets { cache, loads, fetches, refreshes, forwarding: Forwarding::Never }
    }

    /// The same for the Gets of peers that ask this node as a zone replica.
    pub(crate) fn as_zone_replica(&self) -> Self {
        Gets { forwarding: Forwarding::ToOwner, ..self.clone() }
    }

    /// Serves and counts a Get that the fast path has not answered.
    pub(crate) async fn serve(&self, key: Key, origin: Origin, deadline: Instant) -> GetResult {
        if self.cache.wait_for_new_leases(&key, origin, deadline).await
            && let Some(answer) = self.cache.cached(key.as_bytes(), origin)
        {
            return Ok(answer);
        }
        let get = self.cache.recorder.begin_get(&key, origin);
        let (result, end) = self.miss(key, origin, deadline).await;
        self.cache.recorder.count_result(get, &result, end);
        result
    }

    /// Serves a client's call that is no read of the application. It is neither a Get nor a use of the entry.
    pub(crate) async fn serve_uncounted(&self, key: Key, deadline: Instant) -> GetResult {
        self.cache.wait_for_new_leases(&key, Origin::Client, deadline).await;
        let (result, end) = self.miss(key, Origin::Client, deadline).await;
        if matches!(end, Count::Loaded | Count::Fetches)
            && result.as_ref().is_ok_and(|answer| !answer.lacks_getter)
        {
            self.cache.count(Count::UncountedCalls);
        }
        result
    }

    /// The result of a miss, and how it is counted.
    async fn miss(&self, key: Key, origin: Origin, deadline: Instant) -> (GetResult, Count) {
        if deadline <= Instant::now() {
            return deadline_exceeded();
        }
        // The second lookup finds what the first one skips: stale entries, and entries that are due for a refresh.
        let now = self.cache.leases.clock().now();
        if let Some(answer) = self.refreshes.answer_and_refresh(&key, origin, now) {
            return with_count(Ok(answer));
        }
        let waiting = self.cache.waiting_gets.admit(GET_BYTES, &self.cache.memory.working);
        // A getter may be waiting for a Get of its own group.
        if waiting.is_none() && self.cache.state.load().getters.loader().is_none() {
            return self.reject(&key, origin, no_memory(&self.cache, 1));
        }
        simulation::set_leader_deadline(deadline);
        let pending = self.join_flight(key, origin, deadline);
        self.wait(pending, origin, deadline).await
    }

    /// The memory for the flights of a GetMany. Each step from a client to the owner has its own, because a call holds
    /// that of one step while it waits for the next.
    pub(crate) fn batch_budget(&self, origin: Origin) -> &Budget {
        let memory = &self.cache.memory;
        match (origin, self.forwarding) {
            (Origin::Client, _) => &memory.batches,
            (Origin::Peer, Forwarding::ToOwner) => &memory.zone_batches,
            (Origin::Peer, Forwarding::Never) => &memory.peer_batches,
        }
    }

    fn join_flight(&self, key: Key, origin: Origin, deadline: Instant) -> PendingGet {
        only_one(self.join_flights([key], origin, deadline, None, &[]))
    }

    /// Starts a flight that no other Get joins, for a key whose answers are private.
    pub(crate) fn start_exclusive_flight(&self, key: Key, origin: Origin, deadline: Instant) -> PendingGet {
        let request = key_request(&self.cache, key, self.cache.leases.clock().now());
        let request = KeyRequest { is_exclusive: true, ..request };
        only_one(self.join_requested(smallvec![request], origin, deadline, &[]))
    }

    /// Joins or starts a flight for each key: a load if this node is responsible, otherwise a fetch. A peer's Get is
    /// forwarded only by a zone replica, and only to nodes that load it, so requests cannot loop.
    ///
    /// Loads that start together are batched into loader calls, and fetches are batched by owner. They skip the
    /// peers that the caller has just found `unreachable`.
    pub(crate) fn join_flights(
        &self,
        keys: impl IntoIterator<Item = Key>,
        origin: Origin,
        deadline: Instant,
        memory: Option<&Arc<Reservation>>,
        unreachable: &[String],
    ) -> PerKey<PendingGet> {
        self.join_requested(key_requests(&self.cache, keys, memory), origin, deadline, unreachable)
    }

    fn join_requested(
        &self,
        requests: PerKey<KeyRequest>,
        origin: Origin,
        deadline: Instant,
        unreachable: &[String],
    ) -> PerKey<PendingGet> {
        // The generations in the requests were read before the view: see `load_conditions`.
        let state = self.cache.state.load_full();
        let Some(view) = &state.view else {
            return requests
                .into_iter()
                .map(|request| PendingGet::Rejected(request.key, Box::new(GetError::NotReady)))
                .collect();
        };
        let now = self.cache.leases.clock().now();
        let serves = state.may_serve_to(origin, now);
        if !serves {
            self.cache.count_many(Count::PassedThrough, requests.len() as u64);
        }
        let mut pending = PerKey::with_capacity(requests.len());
        let mut new_loads = Vec::new();
        let mut new_fetches = Vec::new();
        for request in &requests {
            self.cache.recorder.note(Event::Wait, &request.key, origin, now);
            let mine =
                rules::must_answer_locally(origin == Origin::Peer && self.forwarding == Forwarding::Never)
                    || is_mine(view, &request.key);
            let joined = if mine {
                self.loads.join_or_start_load(request, &state, origin, None)
            } else {
                self.fetches.join_or_start_fetch(request, &state, origin, serves, now)
            };
            match joined {
                Ok((waiter, started)) => {
                    waiter.extend_deadline(deadline);
                    if waiter.joined {
                        state.getters.note_joined(&request.key);
                    }
                    pending.push(PendingGet::Waiting(waiter));
                    if let Some(miss) = started {
                        let misses = if mine { &mut new_loads } else { &mut new_fetches };
                        // A miss is large, and a vector would begin with room for four.
                        if requests.len() == 1 {
                            misses.reserve_exact(1);
                        }
                        misses.push(miss);
                    }
                }
                Err(error) => pending.push(PendingGet::Rejected(request.key.clone(), Box::new(error))),
            }
        }
        self.loads.spawn_loads(new_loads);
        if !new_fetches.is_empty() {
            let mut context = FetchContext::new(&state, view.clone(), serves);
            context.asks_zone_replica &= origin == Origin::Client;
            context.unreachable.extend_from_slice(unreachable);
            self.fetches.spawn_fetches(new_fetches, &context);
        }
        pending
    }

    /// Waits for a Get's flight until the Get's own deadline. Also returns how the Get is counted.
    pub(crate) async fn wait(
        &self,
        pending: PendingGet,
        origin: Origin,
        deadline: Instant,
    ) -> (GetResult, Count) {
        let mut waiter = match pending {
            PendingGet::Waiting(waiter) => waiter,
            PendingGet::Rejected(key, error) => return self.reject(&key, origin, *error),
        };
        let key = waiter.key().clone();
        let started = waiter.checkpoint;
        let mut getter_restarts = 0;
        loop {
            let joined = waiter.joined;
            let late_join = waiter.late_join(started);
            let outcome = match waiter.wait(deadline).await {
                Ok(outcome) => outcome,
                Err(WaitError::FlightLost) => GetError::lost(&self.cache.name).into(),
                Err(WaitError::Deadline) => return deadline_exceeded(),
            };
            let is_outdated = late_join.is_some_and(|join| is_outdated(&self.cache, &join, &outcome));
            let is_for_another = joined && outcome.is_private();
            match outcome {
                // The next flight starts after this Get, so further purges cannot starve it.
                _ if is_outdated || is_for_another => {}
                FlightOutcome::Answered(answer) if joined => return (Ok(answer), Count::Joined),
                FlightOutcome::Answered(answer) => return with_count(Ok(answer)),
                FlightOutcome::Failed(error) => {
                    let result = self.stale_or(error, &key, origin);
                    return if joined { (result, Count::Joined) } else { with_count(result) };
                }
                FlightOutcome::NoGetter => {
                    // A getter may have been offered just after the flight has looked for one.
                    let has_getter = self.cache.state.load().getters.is_offered(&key);
                    if !has_getter || getter_restarts == MAX_GETTER_RESTARTS {
                        return self.miss_without_getter(&key, origin);
                    }
                    getter_restarts += 1;
                }
            }
            let next = if is_for_another {
                self.start_exclusive_flight(key.clone(), origin, deadline)
            } else {
                self.join_flight(key.clone(), origin, deadline)
            };
            waiter = match next {
                PendingGet::Waiting(waiter) => waiter,
                PendingGet::Rejected(key, error) => return self.reject(&key, origin, *error),
            };
        }
    }

    /// Answers a Get for which no flight could start.
    fn reject(&self, key: &Key, origin: Origin, error: GetError) -> (GetResult, Count) {
        let result = self.stale_or(error.into(), key, origin);
        if result.is_ok() {
            self.cache.count(Count::StaleOnError);
        }
        with_count(result)
    }

    /// The result of a failed flight. What the source has said about the key itself is never replaced.
    fn stale_or(&self, error: GetFailure, key: &Key, origin: Origin) -> GetResult {
        if error.status.is_about_key {
            return Err(error);
        }
        answer_in_place_of_error(&self.cache, key, origin).ok_or(error)
    }

    /// The result for a key that no caller has loaded. A peer is told why, because it may have a getter.
    fn miss_without_getter(&self, key: &Key, origin: Origin) -> (GetResult, Count) {
        let miss = Answer::without_getter(self.cache.leases.clock().now());
        let end = count_for_answer(&miss);
        match origin {
            Origin::Client => {
                self.cache.predictor.note_miss(key, &self.cache.state.load());
                (Ok(miss), end)
            }
            Origin::Peer => (Err(caller::no_getter_error().into()), end),
        }
    }
}

fn only_one(mut pending: PerKey<PendingGet>) -> PendingGet {
    match pending.pop() {
        Some(pending) => pending,
        None => unreachable!("there is one result for each key"),
    }
}

/// The result of a Get that has not joined another Get's flight, and how it is counted.
fn with_count(result: GetResult) -> (GetResult, Count) {
    let end = count_for_result(&result);
    (result, end)
}

/// The result of a Get whose own deadline has passed, and how it is counted.
pub(crate) fn deadline_exceeded() -> (GetResult, Count) {
    with_count(Err(GetError::DeadlineExceeded.into()))
}
