//! Fetches from peers: asks the key's owner, then its second owner, and only then loads the key locally.
//!
//! A fetch may wait in the owner's load queue for as long as its Gets wait. The ring may change in that time, so each
//! later step begins with the current view.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::{GetError, Origin, Served, Source};
use groupcache_cluster::caller::CallerLoader;
use groupcache_cluster::expiry::after;
use groupcache_cluster::hot::RecentKeys;
use groupcache_cluster::peer::{FetchManyRequest, FetchOutcome, FetchRequest, PeerError, RelayRequest};
use groupcache_cluster::rules;
use groupcache_cluster::stats::Count;
use groupcache_cluster::view::{Place, View};
use groupcache_ring::Member;
use groupcache_store::metadata::Item;
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::{Instant, timeout_at};

use crate::cache::{Asked, LocalCache};
use crate::fetch::call_time::CallTime;
use crate::flight::{JoinPolicy, WaitError, Waiter, spawn_flights, start_span, while_active};
use crate::flight_outcome::FlightOutcome;
use crate::load::Loads;
use crate::miss::{
    JoinedFlight, KeyRequest, Miss, finish_miss, flights, is_outdated, join_or_start, key_requests,
};
use crate::owners::OWNERS_ASKED;
use crate::state::{CacheKind, GroupState};

mod call_time;

/// Time for a fetch beyond the owner's load timeout, so that the owner's error about a slow loader still arrives.
pub(crate) const FETCH_MARGIN: Duration = Duration::from_millis(200);

/// The parts of the group's state that fetches need, captured when they start. Holding the whole state would let a slow
/// fetch keep a replaced cache in memory.
#[derive(Clone)]
pub(crate) struct FetchContext {
    view: Arc<View>,
    serves: bool,
    replicated: bool,
    /// How long a value, and a "not found", may be cached.
    ttl: [Option<Duration>; 2],
    /// True for refreshes: they bring newer copies of cached entries, and ask the owner alone.
    pub(crate) refresh: bool,
    /// The earliest deadline of a call, and the time after which the view counts as outdated.
    deadline: Instant,
}

impl FetchContext {
    /// The context of fetches that start now. `serves`: this node may cache copies.
    pub(crate) fn new(state: &GroupState, view: Arc<View>, serves: bool) -> Self {
        let deadline = after(Instant::now(), state.settings.load_timeout.saturating_add(FETCH_MARGIN));
        let ttl = [state.settings.ttl, state.settings.negative_ttl];
        let replicated = state.settings.is_replicated();
        FetchContext { view, serves, replicated, ttl, refresh: false, deadline }
    }

    /// The context for the same flights with the current view, from now on.
    fn renewed(&self, state: &GroupState) -> Self {
        let view = state.view.as_ref().unwrap_or(&self.view).clone();
        FetchContext { refresh: self.refresh, ..FetchContext::new(state, view, self.serves) }
    }

    fn is_outdated(&self) -> bool {
        self.deadline <= Instant::now()
    }

    /// Applies the group's own TTL to a fetched entry, and decides whether it may be cached. An owner that is a node
    /// has applied the same TTL; a Go process does not know it.
    fn limit_ttl(&self, entry: Entry, keep: bool, now: Instant) -> (Entry, bool) {
        let [ttl, negative] = self.ttl;
        let (ttl, keep) = match entry.outcome {
            Outcome::Value(_) => (ttl, keep),
            Outcome::NotFound => (negative, keep && negative.is_some()),
        };
        let limit = ttl.map(|ttl| after(now, ttl));
        let expires = entry.expires.into_iter().chain(limit).min();
        (Entry { expires, ..entry }, keep)
    }

    /// The key's owner of this rank: 0 for the owner, 1 for the second owner. `None` if that is this node, or if there
    /// is none.
    fn owner(&self, key: &Key, rank: usize) -> Option<&Member> {
        let place = match rank {
            0 => self.view.owner(key.as_bytes()),
            _ => self.view.ranked(key.as_bytes(), rules::owners_to_ask(OWNERS_ASKED)).get(rank).copied(),
        };
        match place {
            Some(Place::Peer(owner)) => Some(owner),
            Some(Place::Me) | None => None,
        }
    }

    /// Groups misses by their owners of this rank, in the order of the keys, so that the same Gets always make the same
    /// calls in the same order.
    fn group_by_owner(&self, misses: Vec<Miss>, rank: usize) -> Vec<(Option<&Member>, Vec<Miss>)> {
        let mut groups = Vec::<(Option<&Member>, Vec<Miss>)>::new();
        for miss in misses {
            let owner = self.owner(&miss.request.key, rank);
            match groups.iter_mut().find(|(other, _)| *other == owner) {
                Some((_, group)) => group.push(miss),
                None => groups.push((owner, vec![miss])),
            }
        }
        groups
    }
}

/// Fetches keys from their owners, and keeps copies of the hot ones.
pub(crate) struct Fetches {
    cache: Arc<LocalCache>,
    loads: Arc<Loads>,
    recent_requests: RecentKeys,
}

impl Fetches {
    pub(crate) fn new(cache: Arc<LocalCache>, loads: Arc<Loads>) -> Arc<Self> {
        Arc::new(Fetches { recent_requests: RecentKeys::new(cache.leases.clock().now()), cache, loads })
    }

    /// Joins or starts the key's fetch. No other Get may join a fetch that starts inside the key's window (K2), or at a
    /// node that may not cache entries (K3).
    pub(crate) fn join_or_start_fetch(
        &self,
        request: &KeyRequest,
        serves: bool,
    ) -> Result<JoinedFlight, GetError> {
        self.recent_requests.note(request.hash, self.cache.leases.clock().now());
        let joinable = serves && rules::may_join_fetch(request.purge_state.in_window);
        let policy = if joinable { JoinPolicy::Shared } else { JoinPolicy::Exclusive };
        join_or_start(&self.cache, &self.cache.fetch_flights, request, policy, Origin::Client, None)
    }

    /// Starts fetching in the background. Keys with the same owner share its calls.
    pub(crate) fn spawn_fetches(self: &Arc<Self>, misses: Vec<Miss>, context: &FetchContext) {
        for (_, misses) in context.group_by_owner(misses, 0) {
            spawn_flights(self.clone().fetch(misses, context.clone()));
        }
    }

    /// Starts over with the keys' current owners.
    fn fetch_again(self: &Arc<Self>, misses: Vec<Miss>, context: &FetchContext) {
        if !misses.is_empty() {
            self.spawn_fetches(misses, &context.renewed(&self.cache.state.load()));
        }
    }

    /// Asks the common owner of these keys, then the second owners of the keys that it did not answer, and loads the
    /// rest.
    async fn fetch(self: Arc<Self>, misses: Vec<Miss>, context: FetchContext) {
        let span = start_span("fetch", &self.cache.name, flights(&misses));
        let owner = context.owner(&misses[0].request.key, 0);
        let unanswered = span.around(self.fetch_from(owner, 0, misses, &context)).await;
        // A refresh asks only the owner: no Get waits for it.
        if unanswered.is_empty() || context.refresh {
            return;
        }
        // Boxed, because most fetches end before this, and each of them is a task that is moved as a whole when it
        // starts.
        match owner {
            Some(_) => span.around(Box::pin(self.fetch_from_second_owners(unanswered, &context))).await,
            // This node has become the owner since the flights started.
            None => span.around(Box::pin(self.load_instead(unanswered, &context))).await,
        }
    }

    /// Asks the second owners, and loads what they do not answer.
    async fn fetch_from_second_owners(self: &Arc<Self>, misses: Vec<Miss>, context: &FetchContext) {
        let current =
            if context.is_outdated() { context.renewed(&self.cache.state.load()) } else { context.clone() };
        if current.view.version() != context.view.version() {
            return self.fetch_again(misses, context);
        }
        let context = &current;
        let by_second_owner = context.group_by_owner(misses, 1).into_iter().map(async |(second, misses)| {
            let unanswered = self.fetch_from(second, 1, misses, context).await;
            if second.is_some() && context.is_outdated() {
                return self.fetch_again(unanswered, context);
            }
            self.load_instead(unanswered, context).await;
        });
        join_all(by_second_owner).await;
    }

    /// Asks an owner until it has answered each key or failed. Returns the misses for which the next owner has to be
    /// asked: all of them if `owner` is `None`.
    async fn fetch_from(
        self: &Arc<Self>,
        owner: Option<&Member>,
        rank: usize,
        mut misses: Vec<Miss>,
        context: &FetchContext,
    ) -> Vec<Miss> {
        let Some(owner) = owner else { return misses };
        let mut unanswered = Vec::new();
        loop {
            misses.retain(|miss| miss.flight.is_active());
            if misses.is_empty() {
                break;
            }
            let time = CallTime::of_call(owner, &misses, context.deadline);
            let outcomes = timeout_at(time.deadline, self.call_owner(owner, &misses, context, time.deadline));
            // The call is dropped with the last waiter, so that the owner can stop its load.
            let Some(outcomes) = while_active(flights(&misses), pin!(outcomes)).await else { break };
            let mut again = Vec::new();
            match outcomes.unwrap_or(Err(PeerError::DeadlineExceeded)) {
                Ok(outcomes) => {
                    let rest = misses.split_off(outcomes.len());
                    for (miss, outcome) in std::mem::replace(&mut misses, rest).into_iter().zip(outcomes) {
                        match self.accept_outcome(rank, &miss.request, context, outcome) {
                            Some(outcome) => again.extend(self.finish_fetch(miss, outcome, time)),
                            None => unanswered.push(miss),
                        }
                    }
                    // A Go process needs a whole load timeout for each call.
                    if context.is_outdated() || owner.is_go_process() {
                        again.append(&mut misses);
                    }
                }
                Err(PeerError::DeadlineExceeded) => {
                    for miss in misses.drain(..) {
                        again.extend(self.finish_fetch(miss, GetError::DeadlineExceeded.into(), time));
                    }
                }
                Err(error @ (PeerError::Unreachable(_) | PeerError::Refused(_))) => {
                    tracing::debug!(group = %self.cache.name, owner = owner.name, %error, "the owner did not answer");
                    unanswered.append(&mut misses);
                }
            }
            self.fetch_again(again, context);
        }
        self.cache.count_many(Count::FetchFailures, unanswered.len() as u64);
        unanswered
    }

    /// Ends a miss, or returns it if the call failed for lack of time and a Get with more time has joined.
    fn finish_fetch(&self, miss: Miss, outcome: FlightOutcome, time: CallTime) -> Option<Miss> {
        if let FlightOutcome::Failed(failed) = &outcome
            && time.is_worth_repeating(&failed.error, miss.deadline())
        {
            return Some(miss);
        }
        finish_miss(&self.cache, miss, outcome);
        None
    }

    /// Calls the owner. It returns outcomes for the first keys, at least one.
    async fn call_owner(
        &self,
        owner: &Member,
        misses: &[Miss],
        context: &FetchContext,
        deadline: Instant,
    ) -> Result<Vec<FetchOutcome>, PeerError> {
        let version = context.view.version();
        let getters = self.getters_for(misses);
        if let ([alone], None) = (misses, &getters) {
            let call =
                self.cache.call_to_peer(version, deadline, FetchRequest { key: alone.request.key.clone() });
            return Ok(vec![self.cache.peers.ask(owner, call).await?.answer]);
        }
        let fetch = FetchManyRequest { keys: misses.iter().map(|miss| miss.request.key.clone()).collect() };
        let outcomes = match getters {
            Some(loader) => {
                let early_refresh_percent = self.cache.settings().early_refresh_percent;
                let request = RelayRequest { fetch, loader, early_refresh_percent };
                self.cache.peers.relay(owner, self.cache.call_to_peer(version, deadline, request)).await?
            }
            None => {
                self.cache.peers.ask(owner, self.cache.call_to_peer(version, deadline, fetch)).await?.answer
            }
        };
        let keys = misses.len();
        if (1..=keys).contains(&outcomes.len()) {
            return Ok(outcomes);
        }
        Err(PeerError::Refused(format!("{} answers for {keys} keys", outcomes.len()).into()))
    }

    /// This node's getters, if one is offered for any of the keys. The call then relays the owner's loads to them.
    fn getters_for(&self, misses: &[Miss]) -> Option<CallerLoader> {
        let getters = &self.cache.state.load().getters;
        if misses.iter().any(|miss| getters.is_offered(&miss.request.key)) {
            getters.loader().cloned()
        } else {
            None
        }
    }

    /// Turns an owner's outcome into that of the flight, and caches the entry if that is allowed. `None` if the
    /// owner does not know the group: one of the two nodes has an older configuration.
    fn accept_outcome(
        &self,
        rank: usize,
        request: &KeyRequest,
        context: &FetchContext,
        outcome: FetchOutcome,
    ) -> Option<FlightOutcome> {
        match outcome {
            FetchOutcome::Found(Served { entry, keep, metadata, is_hit, .. }) => {
                self.cache.count(Count::FetchesAnswered);
                if rank > 0 {
                    self.cache.count(Count::SecondOwnerFetches);
                }
                let now = self.cache.leases.clock().now();
                let (entry, keep) = context.limit_ttl(entry, keep, now);
                // An entry that may be cached but has expired is a stale answer of the owner.
                let stale = keep && entry.is_expired(now);
                let source = if stale { Source::Stale } else { Source::Peer };
                let fits = self.cache.fits(entry.value_bytes());
                if keep && !fits {
                    self.cache.count(Count::Oversize);
                }
                let keep = keep && !stale && fits && context.serves;
                let entry = Item { entry, metadata };
                let kept = keep && self.keep_hot(request, context, &entry, now);
                // If a key is read less often than it expires, the owner's answer is always stale. It must still
                // displace a copy of an earlier value.
                let confirms_copy = stale
                    && self.cache.state.load().caches.holds_outcome(request.key.as_bytes(), &entry.outcome);
                if !kept && !confirms_copy {
                    self.cache.remove_older(
                        &request.key,
                        request.hash,
                        &entry,
                        request.purge_state.generation,
                    );
                }
                let mut served = Served::new(entry, source, keep);
                served.is_hit = is_hit;
                Some(FlightOutcome::Answered(served))
            }
            FetchOutcome::LoadError(error) => Some(self.cache.state.load().getters.outcome_of(error)),
            FetchOutcome::UnknownGroup => None,
        }
    }

    /// Caches a copy of a fetched entry if the key is requested often enough. Returns whether it is cached.
    fn keep_hot(&self, request: &KeyRequest, context: &FetchContext, entry: &Item, now: Instant) -> bool {
        // In a Replicated group every node keeps whatever it was asked for.
        if !context.refresh && !context.replicated && !self.recent_requests.is_hot(request.hash, now) {
            return false;
        }
        if request.purge_state.in_window {
            self.cache.count(Count::Fenced);
            return false;
        }
        self.cache.keep(CacheKind::Hot, &request.key, request.hash, entry, Asked::Peer(request.purge_state))
    }

    /// Loads keys on this node, because no owner could be asked or this node is the second owner. Other Gets can join
    /// these loads.
    async fn load_instead(self: &Arc<Self>, misses: Vec<Miss>, context: &FetchContext) {
        let requests = key_requests(&self.cache, misses.iter().map(|miss| miss.request.key.clone()));
        let state = self.cache.state.load_full();
        let mut loads = Vec::new();
        let mut waiters = Vec::with_capacity(misses.len());
        for (request, fetch) in requests.iter().zip(&misses) {
            match self.loads.join_or_start_load(request, &state, Origin::Client, None) {
                Ok((waiter, started)) => {
                    let time = CallTime::until(fetch.deadline().max(context.deadline));
                    waiter.extend_deadline(time.deadline);
                    loads.extend(started);
                    waiters.push(Ok((waiter, time)));
                }
                Err(error) => waiters.push(Err(error)),
            }
        }
        self.loads.spawn_loads(loads);
        let ends = misses.into_iter().zip(waiters).map(async |(miss, waiter)| {
            let (waiter, time) = match waiter {
                Ok(waiting) => waiting,
                Err(error) => return finish_miss(&self.cache, miss, error.into()),
            };
            let late_join = waiter.late_join(miss.request.purge_state.checkpoint);
            let load = self.wait_for_load(waiter, time.deadline);
            let Some(outcome) = while_active([&miss.flight].into_iter(), load).await else { return };
            let is_outdated = late_join.is_some_and(|join| is_outdated(&self.cache, &join, &outcome));
            let again = if is_outdated { Some(miss) } else { self.finish_fetch(miss, outcome, time) };
            self.fetch_again(Vec::from_iter(again), context);
        });
        join_all(ends).await;
    }

    /// Waits for a load that a fetch has joined or started.
    async fn wait_for_load(&self, load: Waiter<FlightOutcome>, deadline: Instant) -> FlightOutcome {
        match load.wait(deadline).await {
            Ok(outcome) => outcome,
            Err(WaitError::Deadline) => GetError::DeadlineExceeded.into(),
            Err(WaitError::FlightLost) => GetError::lost(&self.cache.name).into(),
        }
    }
}
