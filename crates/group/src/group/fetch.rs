//! Fetches from peers: asks the key's owner, then its second owner, and only then loads the key locally.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_ring::Member;
use groupcache_store::metadata::Item;
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::{Instant, timeout_at};

use crate::expiry::after;
use crate::flight::{JoinPolicy, WaitError, Waiter, spawn_flights, start_span, while_active};
use crate::group::miss::{JoinedFlight, KeyRequest, Miss, flights};
use crate::group::state::GroupState;
use crate::group::{CacheKind, FlightResult, GetError, Group, Origin, Served, Source};
use crate::peer::{FetchManyRequest, FetchOutcome, FetchRequest, PeerError};
use crate::rules;
use crate::stats::Count;
use crate::view::{Place, View};

/// Time for a fetch beyond the owner's load timeout, so that the owner's error about a slow loader still arrives.
pub(super) const FETCH_MARGIN: Duration = Duration::from_millis(200);

/// How many owners of a key are tried before loading it locally. All nodes share the second owner's load; trying a
/// third would only add latency.
pub(super) const OWNERS_ASKED: usize = 2;

/// The parts of the group's state that fetches need, captured when they start. Holding the whole state would let a slow
/// fetch keep a replaced cache in memory.
#[derive(Clone)]
pub(super) struct FetchContext {
    view: Arc<View>,
    serves: bool,
    replicated: bool,
    /// How long a value, and a "not found", may be cached.
    ttl: [Option<Duration>; 2],
    /// True for refreshes: they bring newer copies of cached entries, and ask the owner alone.
    pub(super) refresh: bool,
    deadline: Instant,
}

impl FetchContext {
    /// The context of fetches that start now. `serves`: this node may cache copies.
    pub(super) fn new(state: &GroupState, view: Arc<View>, serves: bool) -> Self {
        let deadline = after(Instant::now(), state.settings.load_timeout.saturating_add(FETCH_MARGIN));
        let ttl = [state.settings.ttl, state.settings.negative_ttl];
        let replicated = state.settings.is_replicated();
        FetchContext { view, serves, replicated, ttl, refresh: false, deadline }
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

impl Group {
    /// Joins or starts the key's fetch. No other Get may join a fetch that starts inside the key's window (K2), or at a
    /// node that may not cache entries (K3).
    pub(super) fn join_or_start_fetch(
        &self,
        request: &KeyRequest,
        serves: bool,
    ) -> Result<JoinedFlight, GetError> {
        self.recent_requests.note(request.hash, self.leases.clock().now());
        let joinable = serves && rules::may_join_fetch(request.purge_state.in_window);
        let policy = if joinable { JoinPolicy::Shared } else { JoinPolicy::Exclusive };
        self.join_or_start(&self.fetches, request, policy, Origin::Client, None)
    }

    /// Starts fetching in the background. Keys with the same owner share its calls.
    pub(super) fn spawn_fetches(self: &Arc<Self>, misses: Vec<Miss>, context: &FetchContext) {
        for (_, misses) in context.group_by_owner(misses, 0) {
            spawn_flights(self.clone().fetch(misses, context.clone()));
        }
    }

    /// Asks the common owner of these keys, then the second owners of the keys that it did not answer, and loads the
    /// rest.
    async fn fetch(self: Arc<Self>, misses: Vec<Miss>, context: FetchContext) {
        let span = start_span("fetch", &self.name, flights(&misses));
        let owner = context.owner(&misses[0].request.key, 0);
        let unanswered = span.around(self.fetch_from(owner, 0, misses, &context)).await;
        // A refresh asks only the owner: no Get waits for it.
        if unanswered.is_empty() || context.refresh {
            return;
        }
        // Boxed, because most fetches end before this, and each of them is a task that is moved as a whole when it
        // starts.
        span.around(Box::pin(self.fetch_from_second_owners(unanswered, &context))).await;
    }

    /// Asks the second owners, and loads what they do not answer.
    async fn fetch_from_second_owners(self: &Arc<Self>, misses: Vec<Miss>, context: &FetchContext) {
        let by_second_owner = context.group_by_owner(misses, 1).into_iter().map(async |(second, misses)| {
            let unanswered = self.fetch_from(second, 1, misses, context).await;
            self.load_instead(unanswered, context).await;
        });
        join_all(by_second_owner).await;
    }

    /// Asks an owner until it has answered each key or failed. Returns the misses for which the next owner has to be
    /// asked: all of them if `owner` is `None`.
    async fn fetch_from(
        &self,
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
            let outcomes = timeout_at(context.deadline, self.call_owner(owner, &misses, context));
            // The call is dropped with the last waiter, so that the owner can stop its load.
            let Some(outcomes) = while_active(flights(&misses), pin!(outcomes)).await else { break };
            match outcomes.unwrap_or(Err(PeerError::DeadlineExceeded)) {
                Ok(outcomes) => {
                    let rest = misses.split_off(outcomes.len());
                    for (miss, outcome) in std::mem::replace(&mut misses, rest).into_iter().zip(outcomes) {
                        match self.accept_outcome(rank, &miss.request, context, outcome) {
                            Some(result) => self.finish_miss(miss, result),
                            None => unanswered.push(miss),
                        }
                    }
                }
                Err(PeerError::DeadlineExceeded) => {
                    misses
                        .drain(..)
                        .for_each(|miss| self.finish_miss(miss, Err(GetError::DeadlineExceeded.into())));
                }
                Err(error @ (PeerError::Unreachable(_) | PeerError::Refused(_))) => {
                    tracing::debug!(group = %self.name, owner = owner.name, %error, "the owner did not answer");
                    unanswered.append(&mut misses);
                }
            }
        }
        self.counters.add_many(Count::FetchFailures, unanswered.len() as u64);
        unanswered
    }

    /// Calls the owner. It returns outcomes for the first keys, at least one.
    async fn call_owner(
        &self,
        owner: &Member,
        misses: &[Miss],
        context: &FetchContext,
    ) -> Result<Vec<FetchOutcome>, PeerError> {
        let (version, deadline) = (context.view.version(), context.deadline);
        if let [alone] = misses {
            let call = self.call_to_peer(version, deadline, FetchRequest { key: alone.request.key.clone() });
            return Ok(vec![self.peers.ask(owner, call).await?.answer]);
        }
        let keys = misses.iter().map(|miss| miss.request.key.clone()).collect();
        let call = self.call_to_peer(version, deadline, FetchManyRequest { keys });
        let (outcomes, keys) = (self.peers.ask(owner, call).await?.answer, misses.len());
        if (1..=keys).contains(&outcomes.len()) {
            return Ok(outcomes);
        }
        Err(PeerError::Refused(format!("{} answers for {keys} keys", outcomes.len()).into()))
    }

    /// Turns an owner's outcome into the result of the flight, and caches the entry if that is allowed. `None` if the
    /// owner does not know the group: one of the two nodes has an older configuration.
    fn accept_outcome(
        &self,
        rank: usize,
        request: &KeyRequest,
        context: &FetchContext,
        outcome: FetchOutcome,
    ) -> Option<FlightResult> {
        match outcome {
            FetchOutcome::Found(Served { entry, keep, metadata, is_hit, .. }) => {
                if rank > 0 {
                    self.counters.add(Count::SecondOwnerFetches);
                }
                let now = self.leases.clock().now();
                let (entry, keep) = context.limit_ttl(entry, keep, now);
                // An entry that may be cached but has expired is a stale answer of the owner.
                let stale = keep && entry.is_expired(now);
                let source = if stale { Source::Stale } else { Source::Peer };
                let fits = self.fits(entry.value_bytes());
                if keep && !fits {
                    self.counters.add(Count::Oversize);
                }
                let keep = keep && !stale && fits && context.serves;
                let entry = Item { entry, metadata };
                let kept = keep && self.keep_hot(request, context, &entry, now);
                if !kept && !stale {
                    self.remove_older(&request.key, request.hash, &entry, request.purge_state.generation);
                }
                Some(Ok(Served { is_hit, ..Served::new(entry, source, keep) }))
            }
            FetchOutcome::LoadError(error) => Some(Err(error.into())),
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
            self.counters.add(Count::Fenced);
            return false;
        }
        self.keep(CacheKind::Hot, &request.key, request.hash, entry, request.purge_state.generation)
    }

    /// Loads keys on this node, because no owner could be asked or this node is the second owner. Other Gets can join
    /// these loads.
    async fn load_instead(self: &Arc<Self>, misses: Vec<Miss>, context: &FetchContext) {
        let requests = self.key_requests(misses.iter().map(|miss| miss.request.key.clone()));
        let (state, mut loads) = (self.state.load_full(), Vec::new());
        let start_load = |request| {
            let (waiter, miss) = self.join_or_start_load(request, &state, Origin::Client, None)?;
            loads.extend(miss);
            Ok(waiter)
        };
        let waiters: Vec<Result<_, GetError>> = requests.iter().map(start_load).collect();
        self.spawn_loads(loads);
        let ends = misses.into_iter().zip(waiters).map(async |(miss, waiter)| {
            let result = match waiter {
                Ok(waiter) => {
                    while_active([&miss.flight].into_iter(), self.wait_for_load(waiter, context.deadline))
                        .await
                }
                Err(error) => Some(Err(error.into())),
            };
            if let Some(result) = result {
                self.finish_miss(miss, result);
            }
        });
        join_all(ends).await;
    }

    /// Waits for a load that a fetch has joined or started.
    async fn wait_for_load(&self, load: Waiter<FlightResult>, deadline: Instant) -> FlightResult {
        match load.wait(deadline).await {
            Ok(result) => result,
            Err(WaitError::Deadline) => Err(GetError::DeadlineExceeded.into()),
            Err(WaitError::FlightLost) => Err(GetError::lost(&self.name).into()),
        }
    }
}
