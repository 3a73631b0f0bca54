//! Refreshes cached entries in the background: from the source if this node owns the key, otherwise from the owner.
//!
//! Each entry has at most one refresh at a time. A refresh from the source is an ordinary load, with the same
//! generation check, and Gets may join it. A refresh from the owner is a separate fetch without fallback: a node never
//! calls the loader to refresh a key that it does not own, even if the owner is gone.
//!
//! Refreshes wait in a queue, and are sent in batches. Only those that need a getter start at once or not at all.
//!
//! An audit is an early refresh that no Get needs. So it waits while the source is busy, and a failure ends it.
//!
//! The owner sees no hits on a zone copy. So a copy that is due is fetched again: the first fetch starts the owner's
//! early refresh, and a later one brings the result.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::answer::{Answer, Origin, Source};
use groupcache_cluster::expiry::after;
use groupcache_cluster::loader::LoaderStatus;
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_cluster::stats::Count;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep, timeout};

use crate::cache::LocalCache;
use crate::cache::audit_schedule::time_ahead;
use crate::cache::flight_outcome::FlightOutcome;
use crate::cache::stale::{FoundEntry, stale_while_revalidate};
use crate::flight::{JoinPolicy, Waiter};
use crate::get::fetch::Fetches;
use crate::get::fetch::context::{FETCH_MARGIN, FetchContext};
use crate::get::load::Loads;
use crate::get::miss::{JoinedFlight, KeyRequest, join_or_start, key_requests};
use crate::get::refresh::queue::{Limits, Reason, RefreshQueue, Sender, Step};
use crate::owners::is_mine;
use crate::state::GroupState;

mod queue;

/// The limit on a group's concurrent calls for refreshes, to the source and likewise to owners.
const MAX_CALLS: usize = 32;

/// The limit on the keys of one such call.
const MAX_KEYS_PER_CALL: usize = 256;

/// After this time, a call no longer holds back the keys that wait to share the next one.
const SLOW_CALL: Duration = Duration::from_millis(100);

/// How often waiting audits check whether the source is still busy.
const AUDIT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The delay after a refresh from the source that failed or could not wait.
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

/// Where a refresh gets the new entry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Upstream {
    Source,
    Owner,
}

impl Upstream {
    fn of(state: &GroupState, key: &Key) -> Self {
        if state.view().is_some_and(|view| is_mine(view, key)) { Upstream::Source } else { Upstream::Owner }
    }

    fn retry_pause(self) -> Duration {
        match self {
            Upstream::Source => SOURCE_RETRY_PAUSE,
            Upstream::Owner => OWNER_RETRY_PAUSE,
        }
    }

    /// If only the audit wants the entry refreshed now: the time until an ordinary refresh or load is due.
    fn audit_ahead(self, state: &GroupState, found: &FoundEntry, now: Instant) -> Option<Duration> {
        match self {
            Upstream::Source => time_ahead(state, found, now),
            Upstream::Owner => None,
        }
    }
}

/// A refresh whose flight has started.
struct SentRefresh {
    found: FoundEntry,
    waiter: Waiter<FlightOutcome>,
    started: Instant,
    deadline: Instant,
    audit_ahead: Option<Duration>,
}

/// How long a refresh may take once it is sent.
fn refresh_time(state: &GroupState) -> Duration {
    state.settings.load_timeout.saturating_add(FETCH_MARGIN)
}

/// False if the entry was purged, evicted or replaced.
fn is_still_cached(state: &GroupState, found: &FoundEntry, now: Instant) -> bool {
    let present = state.cache_of(found).describe(found.entry.key.as_bytes(), now);
    present.is_some_and(|present| present.freshness.loaded() == found.entry.freshness.loaded())
}

/// Serves the entries that the fast path skips, and refreshes them.
pub(crate) struct Refreshes {
    cache: Arc<LocalCache>,
    loads: Arc<Loads>,
    fetches: Arc<Fetches>,
    /// By [`Upstream`], so that a hanging source does not delay the refreshes of copies.
    queues: [RefreshQueue; 2],
}

impl Refreshes {
    pub(crate) fn new(cache: Arc<LocalCache>, loads: Arc<Loads>, fetches: Arc<Fetches>) -> Arc<Self> {
        let queues = std::array::from_fn(|_| RefreshQueue::new(&cache.memory.working));
        Arc::new(Refreshes { cache, loads, fetches, queues })
    }

    /// Answers with an entry that is due for a refresh, or is stale but still usable, and starts its refresh.
    pub(crate) fn answer_and_refresh(
        self: &Arc<Self>,
        key: &Key,
        origin: Origin,
        now: Instant,
    ) -> Option<Answer> {
        let state = self.cache.state.load_full();
        let found = state.find(key.as_bytes(), origin, now)?;
        if !found.is_fresh(now) && !may_serve_stale(&state, key, &found, now) {
            return None;
        }
        let answer = state.answer(&found, now)?;
        if found.is_fresh(now) {
            if found.source == Source::Main && state.view().is_some_and(|view| is_mine(view, key)) {
                self.refresh(&state, &found, now);
            } else if !is_zone_copy(&state, key, &found) {
                // Another node refreshes this entry. Until it expires, its hits are answered on the fast path.
                state.cache_of(&found).claim_refresh_of(&found.entry, found.time_left(now), now);
            } else if state.getters.loader().is_none() {
                self.refresh(&state, &found, now);
            } else if origin == Origin::Client
                && state.getters.is_offered(key)
                && state.caches.main.claim_refresh_of(&found.entry, zone_retry_pause(&found, now), now)
            {
                // The getter is on offer only until this Get returns, so the Get itself goes to the owner.
                return None;
            }
        } else {
            self.refresh(&state, &found, now);
        }
        Some(answer)
    }

    /// Queues a refresh of a cached entry if one is due.
    fn refresh(self: &Arc<Self>, state: &GroupState, found: &FoundEntry, now: Instant) {
        let key = &found.entry.key;
        let upstream = Upstream::of(state, key);
        let needs_getter = upstream == Upstream::Source && state.getters.loader().is_some();
        // A refresh that must fail would postpone that of the next caller with a getter.
        if needs_getter && state.getters.is_missing(key) {
            return;
        }
        if !state.cache_of(found).claim_refresh_of(&found.entry, refresh_time(state), now) {
            if !found.is_fresh(now) {
                self.queues[upstream as usize].count_stale_read(self.id_of(found));
            }
            return;
        }
        let reason =
            if upstream.audit_ahead(state, found, now).is_some() { Reason::Audit } else { Reason::Expiry };
        let is_accepted =
            if needs_getter { self.send_now(found, reason) } else { self.enqueue(upstream, found, reason) };
        if !is_accepted {
            self.cache.count_many(Count::LoadsShed, u64::from(reason == Reason::Expiry));
            self.postpone_refresh(found, SOURCE_RETRY_PAUSE, now);
        }
    }

    /// Starts a refresh while the getter of the current Get is on offer. False if too many are running.
    fn send_now(self: &Arc<Self>, found: &FoundEntry, reason: Reason) -> bool {
        let upstream = Upstream::Source;
        let Some(sender) = self.queues[upstream as usize].new_sender_for(reason, self.limits(upstream))
        else {
            return false;
        };
        let sent = self.send(upstream, vec![found.clone()]);
        let refreshes = self.clone();
        tokio::spawn(async move {
            refreshes.finish_all(upstream, sent).await;
            refreshes.send_waiting(upstream, sender).await;
        });
        true
    }

    /// False if the queue is full.
    fn enqueue(self: &Arc<Self>, upstream: Upstream, found: &FoundEntry, reason: Reason) -> bool {
        let pushed = self.queues[upstream as usize].push(self.id_of(found), found, reason);
        self.add_sender_if_needed(upstream);
        pushed.is_ok()
    }

    fn id_of(&self, found: &FoundEntry) -> u64 {
        self.cache.hasher.hash_one((&found.entry.key, found.entry.freshness.loaded().instant()))
    }

    fn add_sender_if_needed(self: &Arc<Self>, upstream: Upstream) {
        if let Some(sender) = self.queues[upstream as usize].new_sender_if_needed(self.limits(upstream)) {
            tokio::spawn(self.clone().send_waiting(upstream, sender));
        }
    }

    /// Sends one call after the other, until the queue does not need this sender any more.
    async fn send_waiting(self: Arc<Self>, upstream: Upstream, mut sender: Sender) {
        // A source that fails pauses audits indefinitely, which must not keep a deleted group in memory.
        let weak = Arc::downgrade(&self);
        drop(self);
        while let Some(refreshes) = weak.upgrade() {
            match sender.next_step(refreshes.limits(upstream), &refreshes.cache.memory.working) {
                Step::Send(entries, _memory) => refreshes.call(upstream, entries, &mut sender).await,
                Step::Pause => {
                    drop(refreshes);
                    sleep(AUDIT_POLL_INTERVAL).await;
                }
                Step::Stop => return,
            }
        }
    }

    /// Refreshes these entries together.
    async fn call(self: &Arc<Self>, upstream: Upstream, entries: Vec<FoundEntry>, sender: &mut Sender) {
        let sent = self.send(upstream, entries);
        self.add_sender_if_needed(upstream);
        let mut finished = pin!(self.finish_all(upstream, sent));
        if timeout(SLOW_CALL, &mut finished).await.is_err() {
            sender.note_slow_call();
            self.add_sender_if_needed(upstream);
            finished.await;
        }
        // Entries that are gone need no call, and many of them must not delay other tasks.
        tokio::task::coop::consume_budget().await;
    }

    /// Refreshes take at most half of the loader's concurrency, and one call while it is busy. Audits take half as
    /// much, and nothing while it is half busy.
    fn limits(&self, upstream: Upstream) -> Limits {
        if upstream == Upstream::Owner {
            return Limits { keys_per_call: MAX_KEYS_PER_CALL, calls: MAX_CALLS, audit_calls: 0 };
        }
        let LoaderStatus { max_keys, capacity, .. } = self.cache.state.load().loader.status();
        let running_calls = self.loads.calls();
        let calls = if running_calls < capacity { (capacity / 2).clamp(1, MAX_CALLS) } else { 1 };
        let audit_calls = if running_calls < capacity.div_ceil(2) { calls.div_ceil(2) } else { 0 };
        Limits { keys_per_call: max_keys.clamp(1, MAX_KEYS_PER_CALL), calls, audit_calls }
    }

    /// Starts the flights of the entries that still need a refresh.
    fn send(&self, upstream: Upstream, entries: Vec<FoundEntry>) -> Vec<SentRefresh> {
        // The generations are read before the view: see `load_conditions`.
        let requests = key_requests(&self.cache, entries.iter().map(|found| found.entry.key.clone()), None);
        let state = self.cache.state.load_full();
        let Some(view) = state.view.clone() else { return Vec::new() };
        let now = self.cache.leases.clock().now();
        let deadline = after(Instant::now(), refresh_time(&state));
        let mut sent = Vec::with_capacity(entries.len());
        let mut misses = Vec::with_capacity(entries.len());
        for (request, found) in requests.iter().zip(entries) {
            if !is_still_cached(&state, &found, now) {
                continue;
            }
            let Some((waiter, miss)) = self.join(upstream, request, &found, &state, now) else {
                self.postpone_refresh(&found, upstream.retry_pause(), now);
                continue;
            };
            // Its time in the queue has used up a part of the claim.
            self.postpone_refresh(&found, refresh_time(&state), now);
            // A refresh that joins a running load is not counted as one.
            self.cache.count_many(Count::Refreshes, u64::from(!waiter.joined));
            if upstream == Upstream::Source {
                waiter.extend_deadline(deadline);
            }
            misses.extend(miss);
            let audit_ahead = upstream.audit_ahead(&state, &found, now);
            sent.push(SentRefresh { found, waiter, started: now, deadline, audit_ahead });
        }
        if misses.is_empty() {
            return sent;
        }
        match upstream {
            Upstream::Source => self.loads.spawn_refreshes(misses, &state),
            Upstream::Owner => {
                let mut context = FetchContext::new(&state, view, true);
                context.refresh = true;
                self.fetches.spawn_fetches(misses, &context);
            }
        }
        sent
    }

    /// Starts a refresh's flight, or joins a load; `None` if that is not possible now.
    fn join(
        &self,
        upstream: Upstream,
        request: &KeyRequest,
        found: &FoundEntry,
        state: &GroupState,
        now: Instant,
    ) -> Option<JoinedFlight> {
        let key = &request.key;
        if !state.serves(now) || !state.may_hold(key.as_bytes()) || Upstream::of(state, key) != upstream {
            return None;
        }
        let older = Some(found.entry.freshness.loaded().instant());
        if upstream == Upstream::Source {
            return self.loads.join_or_start_load(request, state, Origin::Client, older).ok();
        }
        // No Get may join this fetch: it does not fall back to a load, which a Get needs.
        let flights = &self.cache.fetch_flights;
        let joined =
            join_or_start(&self.cache, flights, request, JoinPolicy::Exclusive, Origin::Client, older);
        let (waiter, mut miss) = joined.ok()?;
        if let Some(miss) = &mut miss {
            // No Get waits for it, so its failure must not count as a stale answer.
            miss.stale.take_if(|cached| !cached.is_fresh(now));
        }
        Some((waiter, miss))
    }

    async fn finish_all(&self, upstream: Upstream, sent: Vec<SentRefresh>) {
        join_all(sent.into_iter().map(|sent| self.finish(upstream, sent))).await;
    }

    /// Waits for a refresh, and sets when the next one may start if the entry was not replaced.
    async fn finish(&self, upstream: Upstream, sent: SentRefresh) {
        let SentRefresh { found, waiter, started, deadline, audit_ahead } = sent;
        let started_here = !waiter.joined;
        let result = waiter.wait(deadline).await;
        let failed = match &result {
            // Even a stale answer of the owner is not a failure: the owner is refreshing the entry itself.
            Ok(FlightOutcome::Answered(_)) => false,
            Ok(FlightOutcome::Failed(error)) => !error.status.is_about_key,
            Ok(FlightOutcome::NoGetter) | Err(_) => true,
        };
        if failed && started_here {
            self.cache.count(Count::RefreshFailures);
        }
        let now = self.cache.leases.clock().now();
        // Callers decline for reasons of their own, so the next one may still run the audit.
        let is_declined = matches!(result, Ok(FlightOutcome::NoGetter));
        match audit_ahead {
            Some(ahead) if !is_declined => self.postpone_refresh(&found, ahead, started),
            _ => self.postpone_refresh(&found, upstream.retry_pause(), now),
        }
        self.postpone_zone_refresh(&found.entry.key, now);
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
}
