//! The steps of a Get that the fast path has not answered, in order.

use std::sync::Arc;

use groupcache_cluster::activity::recent::Event;
use groupcache_cluster::answer::{GetError, Origin, ServeError, Served};
use groupcache_cluster::stats::Count;
use groupcache_cluster::{rules, simulation};
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::cache::LocalCache;
use crate::fetch::{FetchContext, Fetches};
use crate::load::Loads;
use crate::miss::{KeyRequest, PendingGet, answer_rejected, is_outdated, key_requests, lacks_getter, wait};
use crate::owners::is_mine;
use crate::recorder::{FlightResult, count_for_answer};
use crate::refresh::Refreshes;

/// How often a Get starts over for a getter. Once is normally enough; the limit is for an owner that ignores getters.
const MAX_GETTER_RESTARTS: usize = 8;

/// Decides whether a key is served stale, loaded or fetched.
pub(crate) struct Gets {
    pub(crate) cache: Arc<LocalCache>,
    pub(crate) loads: Arc<Loads>,
    pub(crate) fetches: Arc<Fetches>,
    pub(crate) refreshes: Arc<Refreshes>,
}

impl Gets {
    pub(crate) fn new(cache: Arc<LocalCache>) -> Self {
        let loads = Loads::new(cache.clone());
        let fetches = Fetches::new(cache.clone(), loads.clone());
        let refreshes = Refreshes::new(cache.clone(), loads.clone(), fetches.clone());
        Gets { cache, loads, fetches, refreshes }
    }

    /// Serves a Get that the fast path has not answered.
    pub(crate) async fn serve(
        &self,
        key: Key,
        origin: Origin,
        deadline: Instant,
    ) -> Result<Served, ServeError> {
        if self.cache.wait_for_new_leases(&key, origin, deadline).await
            && let Some(answer) = self.cache.cached(key.as_bytes(), origin)
        {
            return Ok(answer);
        }
        let get = self.cache.recorder.begin_get(&key, origin);
        let (result, end) = self.miss(key, origin, deadline).await;
        self.cache.recorder.count_result(get, result, end)
    }

    /// The slow path: joins or starts the key's flight, and waits until the deadline.
    async fn miss(&self, key: Key, origin: Origin, deadline: Instant) -> (FlightResult, Count) {
        if deadline <= Instant::now() {
            return (Err(GetError::DeadlineExceeded.into()), Count::DeadlineExceeded);
        }

        // The second lookup finds what the first one skips: stale entries, and entries that are due for a refresh.
        if let Some(answer) = self.refreshes.answer_and_refresh(&key, origin, self.cache.leases.clock().now())
        {
            let end = count_for_answer(&answer);
            return (Ok(answer), end);
        }
        simulation::set_leader_deadline(deadline);
        self.wait(self.join_flight(key, origin, deadline), origin, deadline).await
    }

    /// Waits for a Get's flight, and starts over if a purge of a tag or prefix has outdated its result. The next flight
    /// starts after the Get, so further purges cannot starve it.
    ///
    /// It also starts over if the flight has found no getter, and one has been offered since.
    pub(crate) async fn wait(
        &self,
        mut pending: PendingGet,
        origin: Origin,
        deadline: Instant,
    ) -> (FlightResult, Count) {
        let started = pending.waiter().map(|waiter| waiter.checkpoint).unwrap_or_default();
        let key = pending.waiter().map(|waiter| waiter.key().clone());
        let mut getter_restarts = 0;
        loop {
            let late_join = pending.waiter().and_then(|waiter| waiter.late_join(started));
            let (result, end) = wait(&self.cache, pending, deadline).await;
            if let Some(key) = &key
                && lacks_getter(&self.cache, &result)
            {
                if getter_restarts < MAX_GETTER_RESTARTS && self.cache.state.load().has_getter(key) {
                    getter_restarts += 1;
                    pending = self.join_flight(key.clone(), origin, deadline);
                    continue;
                }
                let miss = Served::without_getter(self.cache.leases.clock().now());
                let end = count_for_answer(&miss);
                // A peer needs the error, because it may have a getter.
                return (if origin == Origin::Client { Ok(miss) } else { result }, end);
            }
            match late_join.filter(|join| is_outdated(&self.cache, join, &result)) {
                Some(join) => pending = self.join_flight(join.key, origin, deadline),
                None => return (result, end),
            }
        }
    }

    fn join_flight(&self, key: Key, origin: Origin, deadline: Instant) -> PendingGet {
        match self.join_flights([key], origin, deadline).pop() {
            Some(pending) => pending,
            None => unreachable!("there is one result for each key"),
        }
    }

    /// Joins or starts a flight for each key: a load if this node is responsible, otherwise a fetch. A peer's Get is
    /// never forwarded, so requests cannot loop.
    ///
    /// Loads that start together are batched into loader calls, and fetches are batched by owner.
    pub(crate) fn join_flights(
        &self,
        keys: impl IntoIterator<Item = Key>,
        origin: Origin,
        deadline: Instant,
    ) -> Vec<PendingGet> {
        // The generations are read before the view: see `load_conditions`.
        let requests = key_requests(&self.cache, keys);
        let state = self.cache.state.load_full();
        let Some(view) = &state.view else {
            return requests
                .iter()
                .map(|_| PendingGet::Rejected(Box::new(Err(GetError::NotReady.into()))))
                .collect();
        };
        let serves = state.may_serve_to(origin, self.cache.leases.clock().now());
        if !serves {
            self.cache.count_many(Count::PassedThrough, requests.len() as u64);
        }
        let mut loads = Vec::new();
        let mut fetches = Vec::new();
        let start_flight = |request: &KeyRequest| {
            self.cache.recorder.note(Event::Wait, &request.key, origin);
            let mine = rules::must_answer_locally(origin == Origin::Peer) || is_mine(view, &request.key);
            let joined = if mine {
                self.loads.join_or_start_load(request, &state, origin, None)
            } else {
                self.fetches.join_or_start_fetch(request, serves)
            };
            let (waiter, miss) = match joined {
                Ok(joined) => joined,
                Err(error) => {
                    return PendingGet::Rejected(Box::new(answer_rejected(
                        &self.cache,
                        request,
                        origin,
                        error,
                    )));
                }
            };
            waiter.extend_deadline(deadline);
            if mine { &mut loads } else { &mut fetches }.extend(miss);
            PendingGet::Waiting(waiter)
        };
        let pending = requests.iter().map(start_flight).collect();
        self.loads.spawn_loads(loads);
        if !fetches.is_empty() {
            self.fetches.spawn_fetches(fetches, &FetchContext::new(&state, view.clone(), serves));
        }
        pending
    }
}
