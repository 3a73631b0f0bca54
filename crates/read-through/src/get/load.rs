//! Local loads. Keys that miss together are batched into loader calls; each result is cached independently.

use std::future::ready;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::{Arc, Once};
use std::time::Duration;

use futures::future::lazy;
use futures::{FutureExt, Stream, StreamExt, stream};
use groupcache_cluster::answer::{Answer, GetError, Origin, Source};
use groupcache_cluster::expiry::{NON_OWNER_TTL, after, expiry_time};
use groupcache_cluster::explanation::NotCached;
use groupcache_cluster::loader::{
    LoadError, LoadManyRequest, LoadRequest, LoadResult, Loaded, Loader, SourceAnswer, SourceError,
};
use groupcache_cluster::settings::{AbandonedLoads, Settings};
use groupcache_cluster::stats::Count;
use groupcache_cluster::{rules, trace};
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, timeout_at};

use crate::audit::{Audit, AuditedLoad};
use crate::cache::flight_outcome::FlightOutcome;
use crate::cache::{Asked, LocalCache};
use crate::flight::{FlightLeader, JoinPolicy, spawn_flights, start_span, while_active};
use crate::generation::PurgeState;
use crate::get::load::admission::admit;
use crate::get::load::revalidation::Revalidation;
use crate::get::miss::{JoinedFlight, KeyRequest, Miss, finish_miss, flights, join_or_start};
use crate::get::peek::Peeks;
use crate::state::{CacheKind, GroupState};

mod admission;
mod revalidation;

/// The gRPC status code DEADLINE_EXCEEDED.
const DEADLINE_EXCEEDED: i32 = 4;

/// The limit on concurrent loader calls for one batch of misses: what a caller with as many single Gets would cause.
pub(crate) const CONCURRENT_CALLS: usize = 64;

/// The size limit for the keys in one call of the loader: enough for a thousand of the longest keys, and far
/// below the limit of gRPC servers.
const MAX_KEY_BYTES_PER_CALL: usize = 1 << 20;

type SentLoad = (Miss, LoadConditions);

/// The state at the moment when a load is sent. It decides whether the result may be cached.
struct LoadConditions {
    purge_state: PurgeState,
    sent_at: Instant,
    /// False if this node may not cache entries (K3).
    serves: bool,
    /// See [`GroupState::is_asked_by_peers`].
    is_asked: bool,
    /// See [`GroupState::may_hold`].
    may_hold: bool,
    /// Set if the load is conditional.
    revalidation: Option<Revalidation>,
    /// See [`SourceAnswer::is_uncounted`]. It is known once the answer has arrived.
    is_uncounted: bool,
}

impl LoadConditions {
    /// Resolves "not modified" to the cached value. The result is a revalidation only in that case.
    fn complete(mut self, mut answer: SourceAnswer) -> Result<(Self, Loaded, Metadata), SourceError> {
        self.revalidation.take_if(|_| answer.outcome.is_some());
        if let Some(revalidation) = &self.revalidation {
            revalidation.complete(&mut answer);
        }
        self.is_uncounted = answer.is_uncounted;
        let metadata = std::mem::take(&mut answer.metadata);
        Ok((self, answer.into_loaded()?, metadata))
    }

    /// The entry for a result that arrives `now`.
    fn entry(&self, loaded: Loaded, settings: &Settings, hash: u64, now: Instant) -> Entry {
        let by_group = match loaded.outcome {
            Outcome::Value(_) => settings.ttl,
            Outcome::NotFound => settings.negative_ttl,
        };
        let by_owner = if self.is_asked { None } else { Some(NON_OWNER_TTL) };
        Entry {
            expires: expiry_time(now, [by_group, loaded.ttl, by_owner], hash),
            outcome: loaded.outcome,
            loaded: self.sent_at,
            source_version: loaded.version,
        }
    }
}

/// Calls the group's loader, and caches what it returns.
pub(crate) struct Loads {
    cache: Arc<LocalCache>,
    peeks: Peeks,
    audit: Audit,
    oversize_warning: Once,
    /// Each call of the loader holds a clone, also while it waits for its admission.
    calls: Arc<()>,
}

impl Loads {
    pub(crate) fn new(cache: Arc<LocalCache>, audit: Audit) -> Arc<Self> {
        let peeks = Peeks::new(cache.clone());
        Arc::new(Loads { peeks, cache, audit, oversize_warning: Once::new(), calls: Arc::default() })
    }

    /// The calls of the loader that are running or queued.
    pub(crate) fn calls(&self) -> usize {
        Arc::strong_count(&self.calls) - 1
    }

    /// Joins or starts the key's load. A load started without a lease can be joined only until it is sent (K3).
    pub(crate) fn join_or_start_load(
        &self,
        request: &KeyRequest,
        state: &GroupState,
        origin: Origin,
        older: Option<Instant>,
    ) -> Result<JoinedFlight, GetError> {
        let now = self.cache.leases.clock().now();
        let policy = state.join_policy(&request.key, origin, now);
        let lookup_origin = state.lookup_origin(policy == JoinPolicy::Shared, now);
        // Even a node without a lease coalesces loads: a Get that joins a load before it is sent gets a result that is
        // newer than the Get itself.
        let policy =
            if rules::joins_loads() && !request.is_exclusive { policy } else { JoinPolicy::Exclusive };
        let table =
            if rules::has_separate_tables() { &self.cache.load_flights } else { &self.cache.fetch_flights };
        join_or_start(&self.cache, table, request, policy, lookup_origin, older)
    }

    /// Starts loading in the background. Previous owners and zone replicas are asked before the loader.
    pub(crate) fn spawn_loads(self: &Arc<Self>, mut misses: Vec<Miss>) {
        for miss in
            misses.extract_if(.., |miss| miss.flight.is_queued() && self.cache.state.load().has_zone_copies())
        {
            let loads = self.clone();
            spawn_flights(async move {
                // Only then may it peek.
                miss.flight.wait_for_predecessor().await;
                loads.peek_and_load(vec![miss]).await;
            });
        }
        if !misses.is_empty() {
            spawn_flights(self.clone().peek_and_load(misses));
        }
    }

    async fn peek_and_load(self: Arc<Self>, misses: Vec<Miss>) {
        // No node has a copy of a private answer.
        let peeks = self.peeks.may_find_copies() && !misses.iter().any(|miss| miss.request.is_exclusive);
        // Boxed, so that the task of every load does not reserve space for a peek.
        let misses = if peeks { Box::pin(self.peeks.peek(misses)).await } else { misses };
        self.load(misses).await;
    }

    /// Starts refreshes in the background. Previous owners are not asked, because their copies may be older than this
    /// node's own.
    pub(crate) fn spawn_refreshes(self: &Arc<Self>, misses: Vec<Miss>, state: &GroupState) {
        let mut load = Box::pin(self.clone().load(misses));
        // A getter is on offer only until the Get that causes the refresh returns, so the first step is taken here.
        if state.getters.loader().is_some() && unconstrained(&mut load).now_or_never().is_some() {
            return;
        }
        spawn_flights(load);
    }

    /// Loads the keys in as few calls as the loader allows.
    async fn load(self: Arc<Self>, misses: Vec<Miss>) {
        if misses.len() == 1 {
            return self.call_loader(misses).await;
        }
        let max_keys = self.cache.state.load().loader.status().max_keys;
        // Each call has its own task, because decoding the answers takes CPU time.
        let calls = split_into_calls(misses, max_keys)
            .into_iter()
            .map(|misses| trace::spawn(self.clone().call_loader(misses)));
        stream::iter(calls).buffer_unordered(CONCURRENT_CALLS).for_each(|_| ready(())).await;
    }

    /// One call of the loader.
    async fn call_loader(self: Arc<Self>, mut misses: Vec<Miss>) {
        let _call = self.calls.clone();
        // Only these two, not the whole state: a load may take long, and would keep a cache in memory that was replaced
        // meanwhile.
        let (loader, settings) = {
            let state = self.cache.state.load();
            (state.loader.clone(), state.settings.clone())
        };
        let timeout = settings.load_timeout;
        let span = start_span("load", &self.cache.name, flights(&misses));
        let admission = catch_panic(&*loader, admit(&self.cache, &*loader, &misses, timeout));
        // The source is not asked for keys for which no Get waits any more.
        let Some(admission) = span.around(while_active(flights(&misses), pin!(admission))).await else {
            return;
        };
        let admission = match admission {
            Ok(admission) => admission,
            Err(error) => {
                span.fail(&error);
                for miss in misses {
                    self.finish_load(miss, None, Err(error.clone().into()));
                }
                return;
            }
        };
        misses.retain(|miss| miss.flight.mark_sent(settings.abandoned_loads == AbandonedLoads::Finish));
        if misses.is_empty() {
            return;
        }
        let timeout = timeout.saturating_add(admission.extra_time);
        let deadline = after(Instant::now(), timeout);
        let sent: Vec<_> =
            misses.iter().map(|miss| self.load_conditions(miss, &loader, misses.len() == 1)).collect();
        let mut results = pin!(self.ask_loader(&*loader, &misses, &sent[0], deadline));
        let mut open: Vec<Option<SentLoad>> = misses.into_iter().zip(sent).map(Some).collect();
        // Each load ends as its result arrives, because the later results may need the memory of the earlier ones.
        loop {
            let next = pin!(call_with_deadline(timeout, deadline, &*loader, results.next().map(Ok)));
            let Some(next) = span.around(while_active(open.iter().flatten().map(flight_of), next)).await
            else {
                return;
            };
            let finished = match next {
                Ok(Some(arrived)) => take_answered(&mut open, arrived),
                Ok(None) => take_all(
                    &mut open,
                    LoadError::internal(format!("{}: no result for the key", loader.name())),
                ),
                Err(error) => take_all(&mut open, error),
            };
            finished.iter().for_each(|(_, result)| span.note_result(result));
            if open.iter().all(Option::is_none) {
                drop(admission);
                // Ended before the Gets are answered, so that it nests within their spans.
                drop(span);
                return self.finish_loads(finished);
            }
            self.finish_loads(finished);
        }
    }

    /// The results of one call, in the groups in which they arrive. The call starts when the stream is first polled,
    /// where a panic is caught.
    fn ask_loader<'a>(
        &self,
        loader: &'a dyn Loader,
        misses: &[Miss],
        first: &LoadConditions,
        deadline: Instant,
    ) -> impl Stream<Item = Vec<(usize, LoadResult)>> + use<'a> {
        let group = self.cache.name.clone();
        if let [alone] = misses {
            alone.flight.report_to_simulation();
            let request = LoadRequest { group, key: alone.request.key.clone(), deadline };
            let cached = first.revalidation.as_ref().map(|revalidation| revalidation.cached.metadata.clone());
            let load = async move { vec![(0, loader.load(request, cached.unwrap_or_default()).await)] };
            return load.into_stream().left_stream();
        }
        self.cache.count(Count::LoadManys);
        self.cache.count_many(Count::LoadManyKeys, misses.len() as u64);
        let keys = misses.iter().map(|miss| miss.request.key.clone()).collect();
        let request = LoadManyRequest { group, keys, deadline };
        lazy(move |_| loader.load_many(request)).flatten_stream().ready_chunks(misses.len()).right_stream()
    }

    fn finish_loads(&self, finished: Vec<(SentLoad, LoadResult)>) {
        let now = self.cache.leases.clock().now();
        for ((miss, sent), result) in finished {
            let took = now.saturating_duration_since(sent.sent_at);
            self.finish_load(miss, Some(took), result.map(|answer| (sent, answer)));
        }
    }

    /// Counts a load that has ended, and answers the Gets that wait for it. `took`: the time of the loader.
    fn finish_load(
        &self,
        miss: Miss,
        took: Option<Duration>,
        mut loaded: Result<(LoadConditions, SourceAnswer), SourceError>,
    ) {
        // The cache copies the value. Until then, no other load may take the memory of the original.
        let _memory = loaded.as_mut().ok().map(|(_, answer)| std::mem::take(&mut answer.memory));
        let KeyRequest { key, hash, .. } = &miss.request;
        let outcome = match loaded.and_then(|(sent, answer)| sent.complete(answer)) {
            Ok((sent, loaded, metadata)) => {
                self.cache.count(Count::Loads);
                self.cache.count_many(Count::UncountedLoads, sent.is_uncounted.into());
                let (answer, not_kept) = self.keep_loaded(&miss.request, &sent, loaded, metadata);
                self.cache.recorder.note_load(key, *hash, took, Ok(&answer), not_kept);
                FlightOutcome::Answered(answer)
            }
            Err(error) => self.cache.state.load().getters.outcome_of(error),
        };
        if let FlightOutcome::Failed(failed) = &outcome {
            let is_shed = matches!(failed.error, GetError::Load(LoadError::Overloaded { .. }));
            self.cache.count(if is_shed { Count::LoadsShed } else { Count::LoadFailures });
            self.cache.recorder.note_load(key, *hash, took, Err(failed), Some(NotCached::LoadFailed));
        }
        finish_miss(&self.cache, miss, outcome);
    }

    /// Records the state as a load is sent. The generation is read before the view: if a view that forbids keeping
    /// entries is adopted in between, either it is seen here, or it has already raised the generation (K1, K3).
    /// Only a key that `is_alone` in its call is revalidated.
    fn load_conditions(&self, miss: &Miss, loader: &Arc<dyn Loader>, is_alone: bool) -> LoadConditions {
        let request = &miss.request;
        let sent_at = self.cache.leases.clock().now();
        let mut purge_state = self.cache.purge_state(request.hash, sent_at);
        let state = self.cache.state.load();
        // The loader was replaced while the load was queued. A Flush of its values must cover this one, too.
        let has_old_loader = !Arc::ptr_eq(loader, &state.loader);
        // A Set has stored its value while the load was queued, and near caches may have borrowed it. The result would
        // replace it here, but not there (P3). A value that arrives after this lookup raises the generation.
        let is_superseded =
            purge_state.last_purge > request.purge_state.generation && miss.has_newer_entry(&state, sent_at);
        if has_old_loader || is_superseded {
            purge_state.generation = request.purge_state.generation;
        }
        let budget = &self.cache.memory.working;
        LoadConditions {
            purge_state,
            sent_at,
            serves: state.serves(sent_at),
            is_asked: state.is_asked_by_peers(&request.key),
            may_hold: state.may_hold_load(&request.key),
            is_uncounted: false,
            revalidation: if is_alone && !self.audit.needs_value(&state, &request.key, request.hash, sent_at)
            {
                Revalidation::of(&request.key, &state, budget, sent_at)
            } else {
                None
            },
        }
    }

    /// Builds an entry from the loaded value, and inserts it into the main cache if allowed. Also returns the reason if
    /// it is not cached.
    fn keep_loaded(
        &self,
        KeyRequest { key, hash, .. }: &KeyRequest,
        conditions: &LoadConditions,
        loaded: Loaded,
        metadata: Metadata,
    ) -> (Answer, Option<NotCached>) {
        let hash = *hash;
        let settings = self.cache.settings();
        let now = self.cache.leases.clock().now();
        self.cache.note_loaded(hash, now);
        let mut entry = Item { entry: conditions.entry(loaded, &settings, hash, now), metadata };
        let is_private = entry.metadata.is_private();
        if is_private {
            // Whatever its TTL, neither the audit nor a near cache may use it.
            entry.expires = Some(now);
        }
        let forgettable = entry.outcome == Outcome::NotFound && settings.negative_ttl.is_none();
        let oversize = !self.cache.fits(entry.value_bytes());
        if oversize || entry.metadata.has_invalid_tags() {
            self.cache.count(Count::Oversize);
        }
        let PurgeState { in_lag, checkpoint, generation, .. } = conditions.purge_state;
        let in_lag =
            in_lag || self.cache.tombstone_of(key, &entry).is_in_lag(checkpoint.at, settings.source_lag);
        // A result with a TTL of 0 may be a client's marker instead of the source's value.
        if !in_lag && !entry.is_expired(now) {
            let LoadConditions { sent_at, purge_state, .. } = *conditions;
            self.audit.examine(&AuditedLoad { key, hash, item: &entry, sent_at, purge_state });
        }
        let mut is_retained = false;
        let not_kept = if !rules::may_keep_started(conditions.serves) {
            Some(NotCached::NotServing)
        } else if !conditions.may_hold {
            Some(NotCached::NotOwner)
        } else if is_private {
            Some(NotCached::Private)
        } else if forgettable {
            Some(NotCached::NoSuchKey)
        } else if oversize {
            self.oversize_warning.call_once(|| {
                tracing::warn!(
                    group = %self.cache.name,
                    bytes = entry.value_bytes(),
                    limit = settings.max_value_bytes,
                    "a value exceeds maxValueBytes, so every Get loads it; groupcache_oversize_total counts further ones"
                );
            });
            Some(NotCached::TooLarge)
        } else if entry.metadata.has_invalid_tags() {
            Some(NotCached::InvalidTags)
        } else if entry.is_expired(now) {
            is_retained = entry.metadata.has_validators()
                && !in_lag
                && self.insert_loaded(key, hash, &entry, conditions);
            Some(NotCached::ZeroTtl)
        } else if in_lag {
            self.cache.count(Count::Fenced);
            Some(NotCached::SourceLag)
        } else if self.insert_loaded(key, hash, &entry, conditions) {
            self.cache.share_value(key, &mut entry.entry, now);
            None
        } else if self.cache.check_size(key, entry.value_bytes()).is_err() {
            Some(NotCached::NoRoom)
        } else {
            Some(NotCached::Overtaken)
        };
        let kept = not_kept.is_none();
        if entry.outcome == Outcome::NotFound || oversize || entry.is_expired(now) {
            self.cache.note_withdrawn(hash, now);
        }
        // A source that lags may return something older than the current entry, for instance an earlier value than one
        // that was Set since.
        if !kept && !is_retained && !in_lag {
            self.cache.remove_older(key, hash, &entry, generation);
        }
        // An entry cached while this node is partitioned must not be copied to other nodes.
        let keep = kept && self.cache.leases.serves(conditions.sent_at);
        (Answer::new(entry, Source::Loader, keep), not_kept)
    }

    /// Inserts a loaded entry into the main cache, unless it was purged since the load was sent.
    fn insert_loaded(&self, key: &Key, hash: u64, entry: &Item, sent: &LoadConditions) -> bool {
        let asked =
            if sent.is_uncounted { Asked::Writer(sent.purge_state) } else { Asked::Source(sent.purge_state) };
        self.cache.keep_if(CacheKind::Main, key, hash, entry, asked, || {
            sent.revalidation.as_ref().is_none_or(|it| it.is_from(&self.cache.state.load().caches))
        })
    }
}

fn flight_of((miss, _): &SentLoad) -> &FlightLeader<FlightOutcome> {
    &miss.flight
}

fn take_answered(
    open: &mut [Option<SentLoad>],
    arrived: Vec<(usize, LoadResult)>,
) -> Vec<(SentLoad, LoadResult)> {
    arrived.into_iter().filter_map(|(at, result)| Some((open.get_mut(at)?.take()?, result))).collect()
}

fn take_all(open: &mut [Option<SentLoad>], error: LoadError) -> Vec<(SentLoad, LoadResult)> {
    let error = SourceError::from(error);
    open.iter_mut().filter_map(Option::take).map(|load| (load, Err(error.clone()))).collect()
}

/// Distributes misses over calls of at most `max_keys` keys. A miss that must wait for an earlier load of its key gets
/// a call of its own, because all others in the call would wait, too.
fn split_into_calls(misses: Vec<Miss>, max_keys: usize) -> Vec<Vec<Miss>> {
    let (waiting, misses): (Vec<Miss>, Vec<Miss>) =
        misses.into_iter().partition(|miss| miss.flight.is_queued());
    let mut calls = Vec::<Vec<Miss>>::new();
    let mut bytes = 0;
    for miss in misses {
        let size = miss.request.key.as_bytes().len();
        bytes += size;
        match calls.last_mut() {
            Some(call) if call.len() < max_keys && bytes <= MAX_KEY_BYTES_PER_CALL => call.push(miss),
            _ => {
                calls.push(vec![miss]);
                bytes = size;
            }
        }
    }
    calls.extend(waiting.into_iter().map(|miss| vec![miss]));
    calls
}

/// Runs a call of the loader until its deadline. A timeout and a panic become errors.
async fn call_with_deadline<T>(
    timeout: Duration,
    deadline: Instant,
    loader: &dyn Loader,
    result: impl Future<Output = Result<T, LoadError>>,
) -> Result<T, LoadError> {
    timeout_at(deadline, catch_panic(loader, result)).await.unwrap_or_else(|_| {
        let message = format!("{}: no answer within {timeout:?}", loader.name()).into();
        Err(LoadError::Failed { code: DEADLINE_EXCEEDED, message })
    })
}

/// Turns a panic of the loader into an error.
fn catch_panic<T>(
    loader: &dyn Loader,
    result: impl Future<Output = Result<T, LoadError>>,
) -> impl Future<Output = Result<T, LoadError>> {
    AssertUnwindSafe(result).catch_unwind().map(move |result| match result {
        Ok(result) => result,
        Err(_) => Err(LoadError::internal(format!("{}: the loader panicked; see its log", loader.name()))),
    })
}
