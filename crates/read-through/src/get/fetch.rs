//! Fetches from peers: asks the key's zone replica if it has one, its owner and its failover nodes, and only then loads
//! it.
//!
//! A fetch may wait in the owner's load queue for as long as its Gets wait. The ring may change in that time, so each
//! later step begins with the current view.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use groupcache_cluster::answer::{Answer, GetError, Origin, Source};
use groupcache_cluster::caller::CallerLoader;
use groupcache_cluster::hot::RecentKeys;
use groupcache_cluster::peer::{
    FetchManyRequest, FetchOptions, FetchOutcome, FetchRequest, PeerError, RelayRequest,
};
use groupcache_cluster::rules;
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_cluster::stats::Count;
use groupcache_ring::{Member, Version};
use groupcache_store::metadata::Item;
use groupcache_store::timestamp::Timestamp;
use smallvec::smallvec;
use tokio::time::Instant;

use crate::cache::flight_outcome::FlightOutcome;
use crate::cache::grant_policy::HotFetch;
use crate::cache::{Asked, LocalCache};
use crate::flight::{JoinPolicy, WaitError, Waiter, spawn_flights, start_span, while_active};
use crate::get::fetch::call_time::CallTime;
use crate::get::fetch::context::{FetchContext, Step, has_grant};
use crate::get::load::Loads;
use crate::get::miss::{
    Coverage, JoinedFlight, KeyRequest, Miss, PerKey, finish_miss, flights, is_outdated, join_or_start,
    key_requests,
};
use crate::state::{CacheKind, GroupState};

mod call_time;
pub(crate) mod context;

/// A call that fails later than this is taken to have waited for a load. A silent node times out sooner, unless this
/// node has just stalled for long.
const LONG_CALL: Duration = Duration::from_secs(1);

/// Fetches keys from their owners, and keeps copies of the hot ones.
pub(crate) struct Fetches {
    cache: Arc<LocalCache>,
    loads: Arc<Loads>,
    pub(crate) recent_requests: RecentKeys,
}

impl Fetches {
    pub(crate) fn new(cache: Arc<LocalCache>, loads: Arc<Loads>) -> Arc<Self> {
        let recent_requests = RecentKeys::new(cache.leases.clock().now()).scaled(cache.scale);
        Arc::new(Fetches { cache, loads, recent_requests })
    }

    /// Joins or starts the key's fetch. No other Get may join a fetch that starts inside the key's window (K2), at a
    /// node that may not cache entries (K3), or without a grant where it needs one (D2).
    pub(crate) fn join_or_start_fetch(
        &self,
        request: &KeyRequest,
        state: &GroupState,
        origin: Origin,
        serves: bool,
        now: Instant,
    ) -> Result<JoinedFlight, GetError> {
        self.recent_requests.note(request.hash, now);
        let may_share = serves && !request.is_exclusive;
        let joinable = may_share && rules::may_join_fetch(request.purge_state.in_window);
        let is_hot = may_share && origin == Origin::Client && self.recent_requests.is_hot(request.hash, now);
        let coverage = self.coverage(request, state, is_hot, now);
        let is_zone_replica = state.is_zone_replica(&request.key);
        let policy = match coverage {
            Coverage::Always if joinable && (is_zone_replica || origin == Origin::Peer) => {
                JoinPolicy::ToOwner
            }
            Coverage::Always if joinable => JoinPolicy::Shared,
            Coverage::Grant(end) => JoinPolicy::Until(end),
            Coverage::Always | Coverage::None => JoinPolicy::Exclusive,
        };
        // A Get that takes its getter to the owner for an early refresh must not end at the zone copy.
        let carries_refresh = is_zone_replica
            && state.settings.early_refresh_percent > 0
            && state.getters.is_offered(&request.key);
        let older = carries_refresh.then_some(now);
        let (waiter, miss) =
            join_or_start(&self.cache, &self.cache.fetch_flights, request, policy, origin, older)?;
        Ok((waiter, miss.map(|miss| Miss { coverage, ..miss })))
    }

    /// Which writes will reach this node if it fetches the key now. Only a key that `is_hot` gets a grant.
    pub(crate) fn coverage(
        &self,
        request: &KeyRequest,
        state: &GroupState,
        is_hot: bool,
        now: Instant,
    ) -> Coverage {
        if state.may_hold(request.key.as_bytes()) {
            Coverage::Always
        } else if is_hot
            && rules::may_join_fetch(request.purge_state.in_window)
            && state.caches.hot.is_enabled()
            && self.wants_grant(request.hash, state, now)
        {
            Coverage::Grant(Timestamp::of(now).after(self.cache.grant_time()))
        } else {
            Coverage::None
        }
    }

    fn wants_grant(&self, hash: u64, state: &GroupState, now: Instant) -> bool {
        let fetch = HotFetch {
            hash,
            second: self.cache.leases.second(now),
            members: state.view().map_or(0, |view| view.snapshot().members().len()),
            grant_time: self.cache.grant_time(),
        };
        self.cache.grant_policy.wants_grant(fetch, &self.cache.recorder.counters)
    }

    /// Starts fetching in the background. Keys that are asked for at the same peer share its calls.
    pub(crate) fn spawn_fetches(self: &Arc<Self>, misses: Vec<Miss>, context: &FetchContext) {
        if !context.asks_zone_replica {
            return self.spawn_owner_fetches(misses, context);
        }
        for (replica, misses) in context.group_by_peer(misses, Step::ZoneReplica) {
            match replica {
                Some(_) => spawn_flights(self.clone().fetch_in_zone(misses, context.clone())),
                None => self.spawn_owner_fetches(misses, context),
            }
        }
    }

    fn spawn_owner_fetches(self: &Arc<Self>, misses: Vec<Miss>, context: &FetchContext) {
        for (_, misses) in context.group_by_peer(misses, Step::Owner) {
            let mut context = context.clone();
            // Peers may have joined these flights, and a zone replica must not wait for another one.
            context.asks_zone_replica = false;
            spawn_flights(self.clone().fetch(misses, context));
        }
    }

    /// Asks the common zone replica of these keys, and passes what it does not answer on to the owners.
    async fn fetch_in_zone(self: Arc<Self>, misses: Vec<Miss>, context: FetchContext) {
        let span = start_span("fetch", &self.cache.name, flights(&misses));
        let replica = context.peer(&misses[0].request.key, Step::ZoneReplica);
        let unanswered = span.around(self.fetch_from(replica, Step::ZoneReplica, misses, &context)).await;
        if !unanswered.is_empty() {
            self.spawn_owner_fetches(unanswered, &context.renewed(&self.cache.state.load()));
        }
    }

    /// Starts over with the keys' current owners.
    fn fetch_again(self: &Arc<Self>, misses: Vec<Miss>, context: &FetchContext) {
        if !misses.is_empty() {
            self.spawn_fetches(misses, &context.renewed(&self.cache.state.load()));
        }
    }

    /// Asks the common owner of these keys, then the failover nodes of the keys that it did not answer, and loads the
    /// rest.
    async fn fetch(self: Arc<Self>, misses: Vec<Miss>, context: FetchContext) {
        let span = start_span("fetch", &self.cache.name, flights(&misses));
        let owner = context.peer(&misses[0].request.key, Step::Owner);
        let unanswered = span.around(self.fetch_from(owner, Step::Owner, misses, &context)).await;
        // A refresh asks only the owner: no Get waits for it.
        if unanswered.is_empty() || context.refresh {
            return;
        }
        // Boxed, because most fetches end before this, and each of them is a task that is moved as a whole when it
        // starts.
        match owner {
            Some(_) => span.around(self.fetch_from_failover_nodes(unanswered, 1, &context)).await,
            // This node has become the owner since the flights started.
            None => span.around(Box::pin(self.load_instead(unanswered, &context))).await,
        }
    }

    /// Asks the failover nodes from this rank on, and loads what they do not answer.
    fn fetch_from_failover_nodes<'a>(
        self: &'a Arc<Self>,
        misses: Vec<Miss>,
        rank: usize,
        context: &'a FetchContext,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let current = if context.is_outdated() {
                context.renewed(&self.cache.state.load())
            } else {
                context.clone()
            };
            if current.view.version() != context.view.version() {
                return self.fetch_again(misses, context);
            }
            let mut calls = Vec::new();
            for (failover_node, misses) in current.group_by_peer(misses, Step::Failover(rank)) {
                calls.push(self.fetch_from_failover_node(failover_node, rank, misses, &current));
            }
            join_all(calls).await;
        })
    }

    async fn fetch_from_failover_node(
        self: &Arc<Self>,
        failover_node: Option<&Member>,
        rank: usize,
        misses: Vec<Miss>,
        context: &FetchContext,
    ) {
        if failover_node.is_none() {
            return self.load_instead(misses, context).await;
        }
        let asked = Instant::now();
        let unanswered = self.fetch_from(failover_node, Step::Failover(rank), misses, context).await;
        // After a long wait, the owner may be back. But the timeouts of silent nodes can also add up to the load
        // timeout, and a partitioned node would then ask them again and again instead of loading.
        if context.is_outdated() && asked.elapsed() > LONG_CALL {
            return self.fetch_again(unanswered, context);
        }
        self.fetch_from_failover_nodes(unanswered, rank + 1, context).await;
    }

    /// Gives up the grant of a fetch that continues where no direct write would see a mark. The Gets that have joined
    /// it so far are older than whatever it reads there.
    fn give_up_grant(&self, miss: &mut Miss) {
        miss.coverage = Coverage::None;
        self.cache.fetch_flights.forget(&miss.request.key, miss.request.hash);
    }

    /// True if the peer must mark the key. A zone replica passes its own mark on during the window, because the purge
    /// may have come here before the mark, and may reach the peer only after this fetch (D3).
    fn needs_mark(&self, miss: &Miss) -> bool {
        has_grant(miss)
            || (miss.request.purge_state.in_window
                && !is_off(Rule::ForwardMarks)
                && self.cache.is_marked(&miss.request.key, self.cache.leases.clock().now()))
    }

    /// Asks an owner until it has answered each key or failed. Returns the misses for which the next owner has to be
    /// asked: all of them if `owner` is `None`.
    async fn fetch_from(
        self: &Arc<Self>,
        owner: Option<&Member>,
        step: Step,
        mut misses: Vec<Miss>,
        context: &FetchContext,
    ) -> Vec<Miss> {
        let Some(owner) = owner else { return misses };
        if context.unreachable.contains(&owner.name) {
            self.cache.count_many(Count::FetchFailures, misses.len() as u64);
            return misses;
        }
        for miss in &mut misses {
            if has_grant(miss) && !context.can_grant(owner, &miss.request.key) {
                self.give_up_grant(miss);
            }
        }
        let mut unanswered = Vec::new();
        let mut need_getters = Vec::new();
        loop {
            misses.retain(|miss| miss.flight.is_active());
            if misses.is_empty() {
                break;
            }
            let time = CallTime::of_call(owner, &misses, context.deadline);
            let outcomes = self.call_owner(owner, step, &misses, context, time.deadline);
            // The call is dropped with the last waiter, so that the owner can stop its load.
            let Some(outcomes) = while_active(flights(&misses), pin!(outcomes)).await else { break };
            let mut again = Vec::new();
            match outcomes {
                Ok(outcomes) => {
                    let rest = misses.split_off(outcomes.len());
                    for (miss, outcome) in std::mem::replace(&mut misses, rest).into_iter().zip(outcomes) {
                        if step == Step::ZoneReplica && self.is_for_own_getter(&miss, &outcome) {
                            need_getters.push(miss);
                            continue;
                        }
                        match self.accept_outcome(owner, step, &miss, context, outcome) {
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
        unanswered.append(&mut need_getters);
        unanswered
    }

    /// True if a caller at this node could load or refresh the key. It is then asked for at the owner, because a zone
    /// replica relays no loads.
    fn is_for_own_getter(&self, miss: &Miss, outcome: &FetchOutcome) -> bool {
        let state = self.cache.state.load();
        state.getters.is_offered(&miss.request.key)
            && outcome.needs_getter(state.settings.early_refresh_percent, self.cache.leases.clock().now())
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
        step: Step,
        misses: &[Miss],
        context: &FetchContext,
        deadline: Instant,
    ) -> Result<PerKey<FetchOutcome>, PeerError> {
        let version = context.view.version();
        let mark = misses.iter().any(|miss| self.needs_mark(miss));
        let options = FetchOptions { mark, forward: step == Step::ZoneReplica };
        let getters = if options.forward { None } else { self.getters_for(misses) };
        if let ([alone], None) = (misses, &getters) {
            let call = self.cache.call_to_peer(
                version,
                deadline,
                FetchRequest { key: alone.request.key.clone(), options },
            );
            return Ok(smallvec![self.cache.peers.ask(owner, call).await?.answer]);
        }
        let fetch =
            FetchManyRequest { keys: misses.iter().map(|miss| miss.request.key.clone()).collect(), options };
        // Boxed, so that the task of a single fetch is small.
        let outcomes = Box::pin(self.fetch_many(owner, version, fetch, getters, deadline)).await?;
        let keys = misses.len();
        if (1..=keys).contains(&outcomes.len()) {
            return Ok(outcomes.into());
        }
        Err(PeerError::Refused(format!("{} answers for {keys} keys", outcomes.len()).into()))
    }

    /// Fetches several keys, or relays the owner's loads to these getters.
    async fn fetch_many(
        &self,
        owner: &Member,
        version: Version,
        fetch: FetchManyRequest,
        getters: Option<CallerLoader>,
        deadline: Instant,
    ) -> Result<Vec<FetchOutcome>, PeerError> {
        let Some(loader) = getters else {
            let call = self.cache.call_to_peer(version, deadline, fetch);
            return Ok(self.cache.peers.ask(owner, call).await?.answer);
        };
        let early_refresh_percent = self.cache.settings().early_refresh_percent;
        let request = RelayRequest { fetch, loader, early_refresh_percent };
        self.cache.peers.relay(owner, self.cache.call_to_peer(version, deadline, request)).await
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
        peer: &Member,
        step: Step,
        miss: &Miss,
        context: &FetchContext,
        outcome: FetchOutcome,
    ) -> Option<FlightOutcome> {
        match outcome {
            FetchOutcome::Found(answer) => {
                if let Step::Failover(_) = step {
                    self.cache.count(Count::SecondOwnerFetches);
                }
                let now = self.cache.leases.clock().now();
                let answer = self.receive(peer, answer, context, now);
                Some(FlightOutcome::Answered(self.update_copy(
                    &miss.request,
                    miss.coverage,
                    answer,
                    context,
                    now,
                )))
            }
            FetchOutcome::LoadError(error) => Some(self.cache.state.load().getters.outcome_of(error)),
            FetchOutcome::UnknownGroup => None,
        }
    }

    /// Counts a peer's answer, and applies this node's settings to it.
    pub(crate) fn receive(
        &self,
        peer: &Member,
        mut answer: Answer,
        context: &FetchContext,
        now: Instant,
    ) -> Answer {
        self.cache.count(Count::FetchesAnswered);
        let bytes = answer.entry.value_bytes();
        if context.view.is_other_zone(&peer.zone) {
            self.cache.count_many(Count::CrossZoneBytes, bytes as u64);
        }
        let (entry, keep) = context.limit_ttl(answer.entry, answer.keep, now);
        // An entry that may be cached but has expired is a stale answer of the owner.
        let is_stale = keep && entry.is_expired(now);
        let fits = self.cache.fits(bytes);
        if keep && !fits {
            self.cache.count(Count::Oversize);
        }
        answer.entry = entry;
        answer.source = if is_stale { Source::Stale } else { Source::Peer };
        answer.keep = keep && !is_stale && fits && context.serves;
        answer.lacks_getter = false;
        answer
    }

    /// Keeps a copy of a received answer if that is allowed, and otherwise drops an older one.
    pub(crate) fn update_copy(
        &self,
        request: &KeyRequest,
        coverage: Coverage,
        answer: Answer,
        context: &FetchContext,
        now: Instant,
    ) -> Answer {
        let Answer { source, keep, is_hit, .. } = answer;
        let mut entry = answer.into_item();
        let kept = keep && self.keep_copy(request, coverage, context, &entry, now);
        if kept {
            self.cache.share_value(&request.key, &mut entry.entry, now);
        }
        // If a key is read less often than it expires, the owner's answer is always stale. It must still displace a
        // copy of an earlier value.
        let confirms_copy = source == Source::Stale
            && self.cache.state.load().caches.holds_outcome(request.key.as_bytes(), &entry.outcome);
        if !kept && !confirms_copy {
            self.cache.remove_older(&request.key, request.hash, &entry, request.purge_state.generation);
        }
        let mut served = Answer::new(entry, source, keep);
        served.is_hit = is_hit;
        served
    }

    /// Caches a fetched entry as this zone's copy, or as a hot copy if the key is requested often enough. Returns
    /// whether it is cached.
    fn keep_copy(
        &self,
        request: &KeyRequest,
        coverage: Coverage,
        context: &FetchContext,
        entry: &Item,
        now: Instant,
    ) -> bool {
        let KeyRequest { key, hash, purge_state, .. } = request;
        let (kind, asked) = match coverage {
            Coverage::Grant(end) if Timestamp::of(now) < end => {
                (CacheKind::Hot, Asked::Granted(*purge_state, end))
            }
            Coverage::Always if self.cache.state.load().is_zone_replica(key) => {
                (CacheKind::Main, Asked::Peer(*purge_state))
            }
            // In a Replicated group every node keeps whatever it was asked for.
            Coverage::Always
                if context.refresh || context.replicated || self.recent_requests.is_hot(*hash, now) =>
            {
                (CacheKind::Hot, Asked::Peer(*purge_state))
            }
            Coverage::Always | Coverage::Grant(_) | Coverage::None => return false,
        };
        if purge_state.in_window {
            self.cache.count(Count::Fenced);
            return false;
        }
        self.cache.keep(kind, key, *hash, entry, asked)
    }

    /// Loads keys on this node, because no owner could be asked or this node is the failover node. Other Gets can join
    /// these loads.
    async fn load_instead(self: &Arc<Self>, mut misses: Vec<Miss>, context: &FetchContext) {
        for miss in misses.iter_mut().filter(|miss| has_grant(miss)) {
            self.give_up_grant(miss);
        }
        let memory = misses.iter().find_map(|miss| miss.request.memory.as_ref());
        let mut requests =
            key_requests(&self.cache, misses.iter().map(|miss| miss.request.key.clone()), memory);
        let state = self.cache.state.load_full();
        let mut loads = Vec::new();
        let mut waiters = Vec::with_capacity(misses.len());
        for (request, fetch) in requests.iter_mut().zip(&misses) {
            request.is_exclusive = fetch.request.is_exclusive;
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
        let ends = misses.into_iter().zip(waiters).map(async |(mut miss, waiter)| {
            let (waiter, time) = match waiter {
                Ok(waiting) => waiting,
                Err(error) => return finish_miss(&self.cache, miss, error.into()),
            };
            let late_join = waiter.late_join(miss.request.purge_state.checkpoint);
            let joined = waiter.joined;
            let load = self.wait_for_load(waiter, time.deadline);
            let Some(outcome) = while_active([&miss.flight].into_iter(), load).await else { return };
            let is_outdated = late_join.is_some_and(|join| is_outdated(&self.cache, &join, &outcome));
            let is_for_another = joined && outcome.is_private();
            miss.request.is_exclusive |= is_for_another;
            let again = if is_outdated || is_for_another {
                Some(miss)
            } else {
                self.finish_fetch(miss, outcome, time)
            };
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
