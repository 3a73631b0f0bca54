//! Protects a loader with a timeout, a concurrency limit, a bounded queue, a retry budget and a circuit breaker.
//!
//! Each group has its own guard (a bulkhead), so that a slow or failing loader affects only that group. A load takes
//! these steps:
//!
//! * [`Guard::admit`](Loader::admit) checks the breaker, and waits in the queue for a permit.
//! * [`Guard::load`](Loader::load) checks the breaker again, because it may have opened in the meantime, and propagates
//!   the deadline minus a margin. The timeout starts now, and is paused while the load waits for this node's memory
//!   or CPU. The end of each call adapts the concurrency limit.
//! * Transient failures are retried, within the timeout and the retry budget.
//! * A failure is attributed to the key, the address or the source. The history, the balancer and the breaker record
//!   the verdict. A batch counts as one load, unless it is split.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::TryFutureExt;
use futures::future::BoxFuture;
use groupcache_cluster::loader::{
    self, Admission, LatestDeadline, LoadError, LoadManyRequest, LoadRequest, LoadResult, Loader,
    LoaderStatus, ReservedMemory, SourceAnswer, SourceError, WaiterCount,
};
use groupcache_cluster::trace::{self, KeyValue, Span, SpanKind};
use groupcache_member::configuration::LoaderSettings;
use groupcache_memory::refusals::{Reason, Refusals};
use groupcache_proto::inspect::LastRequest;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Key, Outcome};
use tokio::time::{Instant, sleep, timeout_at};

use crate::loaders::balancer::{Alternatives, Balancer, Route};
use crate::loaders::batch_limit::UNTRIED_KEYS;
use crate::loaders::batch_split;
use crate::loaders::breaker::{Breaker, BreakerOpen, Circuit, Ticket};
use crate::loaders::failure::{DEADLINE_EXCEEDED, Failure, UNAVAILABLE, failure};
use crate::loaders::health::{Health, KeyRecord, LoadHistory};
use crate::loaders::limit::{AdaptiveLimit, CallEnd};
use crate::loaders::metrics::{GroupLoadMetrics, LoadMetrics};
use crate::loaders::pause::Pause;
use crate::loaders::permits::Permits;
use crate::loaders::queue::{LoadQueue, Rejection};
use crate::loaders::retry::{RetryBudget, backoff};
use crate::loaders::source::{KeyResults, PlainLoader, Source};
use crate::loaders::stopwatch::Stopwatch;
use crate::loaders::verdict::{Cause, Verdict};

/// With less time left, a load is not sent: the response could not arrive in time.
const MIN_TIME: Duration = Duration::from_millis(1);

/// The loader's deadline is shortened by the remaining time divided by this, so that its own timeout error can still
/// arrive.
const MARGIN_DIVISOR: u32 = 10;

/// Upper limit of that margin: enough for a response within a cluster.
const MAX_MARGIN: Duration = Duration::from_millis(10);

/// How long a load that was admitted may wait for this node's own resources: as long as any caller waits.
const MAX_OWN_WAIT: Duration = Duration::from_secs(30);

/// A loader wrapper that enforces the concurrency limit and the timeout.
pub struct Guard {
    source: Arc<dyn Source>,
    group: Arc<str>,
    permits: Permits,
    queue: LoadQueue,
    timeout: Duration,
    /// True if the last call timed out. Waits for this node's resources then count toward the timeout: it is the
    /// source's own calls that hold them.
    is_stalled: AtomicBool,
    max_attempts: u32,
    retry_budget: RetryBudget,
    balancer: Arc<Balancer>,
    breaker: Breaker,
    pause: Pause,
    history: LoadHistory,
    metrics: GroupLoadMetrics,
    refusals: Refusals,
}

impl std::fmt::Debug for Guard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Guard").field("group", &self.group).field("loader", &self.source.name()).finish()
    }
}

impl Guard {
    /// Guards the loader `inner` for one group.
    #[must_use]
    pub fn new(
        inner: Box<dyn Loader>,
        group: &Arc<str>,
        settings: &LoaderSettings,
        metrics: &LoadMetrics,
    ) -> Self {
        Guard::around(Box::new(PlainLoader(inner)), group, settings, metrics)
    }

    /// Guards a source, whose failures include a verdict.
    pub(crate) fn around(
        source: Box<dyn Source>,
        group: &Arc<str>,
        settings: &LoaderSettings,
        metrics: &LoadMetrics,
    ) -> Self {
        let name = format!("{} of group {group}", source.name());
        let permits = Permits::new(AdaptiveLimit::new(1..=settings.max_in_flight, settings.timeout));
        Guard {
            source: source.into(),
            group: Arc::clone(group),
            queue: LoadQueue::new(settings, permits.clone()),
            permits,
            timeout: settings.timeout,
            is_stalled: AtomicBool::new(false),
            max_attempts: settings.max_attempts,
            retry_budget: RetryBudget::new(),
            balancer: Arc::new(Balancer::new(name.clone())),
            breaker: Breaker::new(settings.breaker, name),
            pause: Pause::default(),
            history: LoadHistory::default(),
            metrics: metrics.of(group),
            refusals: Refusals::default(),
        }
    }

    /// Counts the loads that it sheds among these refusals.
    pub(crate) fn with_refusals(self, refusals: &Refusals) -> Self {
        Guard { refusals: refusals.clone(), ..self }
    }

    /// The same guard with a limit that does not adapt, for comparisons.
    #[cfg(test)]
    pub(crate) fn with_fixed_limit(self, settings: &LoaderSettings) -> Self {
        let bounds = settings.max_in_flight..=settings.max_in_flight;
        let permits = Permits::new(AdaptiveLimit::new(bounds, settings.timeout));
        Guard { queue: LoadQueue::new(settings, permits.clone()), permits, ..self }
    }

    /// See [`Breaker::without_jitter`].
    #[cfg(test)]
    pub(crate) fn without_jitter(self) -> Self {
        Guard { breaker: self.breaker.without_jitter(), ..self }
    }

    /// The number of loads in flight.
    #[must_use]
    pub fn in_flight(&self) -> u64 {
        self.permits.in_flight() as u64
    }

    /// The current limit of concurrent loads.
    #[must_use]
    pub fn limit(&self) -> u64 {
        self.permits.limit() as u64
    }

    /// The state of the circuit breaker.
    #[must_use]
    pub fn circuit(&self) -> Circuit {
        self.breaker.circuit()
    }

    /// The number of the loader's addresses that are ejected.
    #[must_use]
    pub fn ejected_addresses(&self) -> u64 {
        self.balancer.ejected() as u64
    }

    /// The health of the loader.
    #[must_use]
    pub fn health(&self) -> Health {
        self.history.health(self.breaker.circuit())
    }

    /// See [`Source::finding`].
    pub(crate) fn finding(&self) -> Option<String> {
        self.source.finding()
    }

    /// The last request for a key, if the loader keeps a record of it.
    pub(crate) fn last_request(&self, key: &Key) -> Option<LastRequest> {
        self.source.last_request(&self.group, key)
    }

    /// Records the result of a load that started at `start`, and updates the verdict of a failure.
    fn finish(
        &self,
        ticket: Ticket<'_>,
        route: &Route<'_>,
        key: &Key,
        result: &mut Result<SourceAnswer, Failure>,
        start: Instant,
    ) {
        let now = Instant::now();
        let (verdict, histogram) = match result {
            Ok(answer) => {
                self.history.record_success(key, now);
                route.record_success();
                self.probe(route, key);
                let is_missing = matches!(answer.outcome, Some(Outcome::NotFound));
                (Verdict::Answered, if is_missing { &self.metrics.not_found } else { &self.metrics.value })
            }
            Err(failure) => {
                failure.verdict = self.record_failure(route, Some(key), failure);
                (failure.verdict, &self.metrics.error)
            }
        };
        ticket.finish(verdict);
        let took = now - start;
        if matches!(verdict, Verdict::Answered | Verdict::KeyRefused) {
            self.queue.record(took);
        }
        histogram.observe(took.as_secs_f64());
    }

    /// Records the failure of a key or, without one, of a whole batch. Returns the verdict for the breaker.
    fn record_failure(&self, route: &Route<'_>, key: Option<&Key>, failure: &Failure) -> Verdict {
        let verdict = self.attribute(route, key, failure);
        if let (Verdict::SourceFailed(_), Some(length)) = (verdict, failure.status.retry_after)
            && !self.pause.begin(failure, length)
        {
            // The loads that were in flight must not open the circuit breaker as well, which would outlast the pause.
            return Verdict::Unknown;
        }
        self.history.record_failure(key, failure);
        // The last active address may be failing while an ejected one has recovered.
        if let Some(key) = key
            && failure.verdict.cause().is_some()
            && self.history.record_of(key) != KeyRecord::Bad
        {
            self.probe(route, key);
        }
        verdict
    }

    /// Narrows a failure of the source to its key or its address if possible, and counts it against the address.
    fn attribute(&self, route: &Route<'_>, key: Option<&Key>, failure: &Failure) -> Verdict {
        let Verdict::SourceFailed(cause) = failure.verdict else { return failure.verdict };
        let asks_for_pause = failure.status.retry_after.is_some();
        if asks_for_pause && cause == Cause::Overloaded {
            // A rate limit applies to the client, at every address.
            return failure.verdict;
        }
        let may_be_the_key = cause != Cause::Unreachable && !asks_for_pause;
        if may_be_the_key && key.is_some_and(|key| self.history.record_of(key) != KeyRecord::Clean) {
            return Verdict::KeyFailed;
        }
        route.record_failure(failure);
        match route.alternatives() {
            Some(Alternatives::Available) => Verdict::AddressFailed(cause),
            Some(Alternatives::LastAddress | Alternatives::AllEjected) | None => failure.verdict,
        }
    }

    /// Repeats a load at an ejected address, if one is due. Only a real load shows that an address works, and in the
    /// background it costs no caller a failure or a timeout.
    fn probe(&self, finished: &Route<'_>, key: &Key) {
        // While all addresses are ejected, they get the callers' loads.
        if matches!(finished.alternatives(), None | Some(Alternatives::AllEjected)) || self.is_paused() {
            return;
        }
        let Some(address) = self.balancer.take_due_probe() else { return };
        let source = Arc::clone(&self.source);
        let balancer = Arc::clone(&self.balancer);
        let deadline = Instant::now() + self.timeout;
        let request = LoadRequest { group: Arc::clone(&self.group), key: key.clone(), deadline };
        tokio::spawn(async move {
            let route = balancer.route_to(address);
            match timeout_at(deadline, source.load(request, Metadata::NONE, &route)).await {
                Ok(Ok(_)) => route.record_success(),
                Ok(Err(failure)) => route.record_failure(&failure),
                Err(_) => {}
            }
        });
    }

    fn is_paused(&self) -> bool {
        self.pause.refusal(self.source.name()).is_some()
    }

    /// Checks the breaker, and waits in the queue.
    async fn enqueue(
        &self,
        key: &Key,
        deadline: LatestDeadline<'_>,
        waiters: WaiterCount<'_>,
    ) -> Result<Admission, LoadError> {
        // Before queueing, so that no queue builds up for a source that is down.
        self.breaker.check(key).map_err(|open| self.breaker_open(open))?;
        let start = Instant::now();
        let permit = self.queue.acquire(deadline, waiters).await;
        self.metrics.queue_wait.observe(start.elapsed().as_secs_f64());
        let permit = permit.map_err(|rejection: Rejection| self.overloaded(rejection.reason()))?;
        Ok(Admission::holding(permit).with_extra_time(MAX_OWN_WAIT))
    }

    /// The error for a load that this node has shed. Counts it.
    fn overloaded(&self, reason: &str) -> LoadError {
        self.metrics.shed.inc();
        self.refusals.count(Reason::LoadQueue);
        let name = self.source.name();
        let group = &self.group;
        let loads = self.permits.in_flight();
        LoadError::Overloaded {
            message: Arc::from(format!(
                "loader {name}: {loads} loads of group {group} are in flight and {reason}; try again later"
            )),
            retry_after: self.queue.retry_after(),
        }
    }

    fn breaker_open(&self, BreakerOpen { retry_after }: BreakerOpen) -> LoadError {
        self.metrics.refused.inc();
        trace::event("circuit breaker open");
        let next_try = match retry_after {
            Some(after) => format!("the next one is tried in {} ms", after.as_millis().max(1)),
            None => "one is being tried now".to_owned(),
        };
        let reason = format!(
            "the circuit breaker is open, because too many loads of group {} failed; {next_try}, and loads continue when it succeeds; the last failure: {}",
            self.group,
            self.history.last_failure()
        );
        failure(self.source.name(), UNAVAILABLE, reason).error
    }

    /// Starts a load if there is time for it, the source has not asked for a pause, and the breaker allows it.
    fn start<'a>(&'a self, key: &'a Key, time_left: Duration) -> Result<Ticket<'a>, Failure> {
        let name = self.source.name();
        if time_left < MIN_TIME {
            return Err(failure(name, DEADLINE_EXCEEDED, "no time was left to call it")
                .with_verdict(Verdict::Unknown));
        }
        if let Some(refusal) = self.pause.refusal(name) {
            return Err(refusal);
        }
        self.breaker
            .start_load(key)
            .map_err(|open| Failure::from(self.breaker_open(open)).with_verdict(Verdict::Unknown))
    }

    /// Calls the loader until it succeeds, or a retry is pointless or not allowed. The timeout starts now; waits for
    /// this node can extend it up to `limit`.
    async fn call_with_retries<'a, T>(
        &'a self,
        route: &Route<'_>,
        key: Option<&Key>,
        limit: Instant,
        call: impl Fn(Instant) -> BoxFuture<'a, Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let deadline = limit.min(Instant::now() + self.timeout);
        self.retry_budget.deposit();
        for attempts in 1.. {
            let failure = match self.call_once(key, attempts, (deadline, limit), &call).await {
                Err(failure) if failure.verdict.is_transient() && failure.status.retry_after.is_none() => {
                    failure
                }
                result => return result.map_err(|failure| with_attempts(attempts, failure)),
            };
            let delay = backoff(attempts);
            let is_in_time = Instant::now() + delay + MIN_TIME < deadline;
            if attempts >= self.max_attempts || !is_in_time || !self.retry_budget.try_retry() {
                return Err(with_attempts(attempts, failure));
            }
            self.attribute(route, key, &failure);
            route.prepare_retry();
            sleep(delay).await;
            if let Some(refusal) = self.pause.refusal(self.source.name()) {
                return Err(refusal);
            }
            self.metrics.retries.inc();
        }
        Err(self.timeout_failure())
    }

    async fn call_once<'a, T>(
        &'a self,
        key: Option<&Key>,
        attempt: u32,
        (deadline, limit): (Instant, Instant),
        call: impl Fn(Instant) -> BoxFuture<'a, Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let left = deadline.saturating_duration_since(Instant::now());
        if left < MIN_TIME {
            return Err(self.timeout_failure());
        }
        let propagated = deadline - (left / MARGIN_DIVISOR).min(MAX_MARGIN);
        let span = Span::start(SpanKind::Client, || format!("loader {}", self.source.name()));
        span.note(|| [KeyValue::new("groupcache.attempt", i64::from(attempt))]);
        let stopwatch = Stopwatch::default();
        let sample = self.permits.sample(&stopwatch);
        let may_extend = || !self.is_stalled.load(Ordering::Relaxed);
        let call = stopwatch.timeout_at(deadline, may_extend, stopwatch.measure(call(propagated)));
        let result = span.around(timeout_at(limit, call)).await;
        // The source may give up at the deadline that it was told, while this node keeps it waiting.
        let is_own_fault = || (propagated..propagated + stopwatch.excused(left)).contains(&Instant::now());
        let shed =
            || Err(self.overloaded("this node had no CPU time, memory or connection for it in time").into());
        let result = match result {
            Ok(Some(Err(failure))) if failure.verdict.cause().is_some() && is_own_fault() => shed(),
            Ok(result) => result.unwrap_or_else(|| Err(self.timeout_failure())),
            Err(_) => shed(),
        };
        let is_timeout =
            result.as_ref().is_err_and(|failure| failure.verdict.cause() == Some(Cause::Timeout));
        self.is_stalled.store(is_timeout, Ordering::Relaxed);
        match &result {
            Ok(_) => sample.finish(CallEnd::Answered),
            Err(failure) => {
                sample.finish(self.end_of_failed_call(key, failure, deadline + stopwatch.waited()));
                span.fail(&failure.error);
            }
        }
        result
    }

    /// What a failure says about the capacity of the source.
    fn end_of_failed_call(&self, key: Option<&Key>, failure: &Failure, deadline: Instant) -> CallEnd {
        if failure.verdict == Verdict::KeyRefused {
            return CallEnd::Answered;
        }
        if key.is_some_and(|key| self.history.record_of(key) != KeyRecord::Clean) {
            return CallEnd::Inconclusive;
        }
        match failure.verdict.cause() {
            Some(Cause::Timeout) => CallEnd::Lost,
            // Proxies and databases report their own timeouts as errors.
            Some(_) if Instant::now() + self.timeout / 2 > deadline => CallEnd::Lost,
            Some(Cause::Overloaded) => CallEnd::Refused,
            _ => CallEnd::Inconclusive,
        }
    }

    fn timeout_failure(&self) -> Failure {
        let reason = format!("no answer within {} ms", self.timeout.as_millis());
        failure(self.source.name(), DEADLINE_EXCEEDED, reason)
    }

    async fn load_one(&self, request: LoadRequest, cached: Metadata) -> Result<SourceAnswer, Failure> {
        let start = Instant::now();
        let ticket = self.start(&request.key, request.deadline - start)?;
        let route = self.balancer.route();
        let call =
            |deadline| self.source.load(LoadRequest { deadline, ..request.clone() }, cached.clone(), &route);
        let mut result = self.call_with_retries(&route, Some(&request.key), request.deadline, call).await;
        self.finish(ticket, &route, &request.key, &mut result, start);
        result
    }

    async fn load_batch(&self, request: LoadManyRequest) -> Result<KeyResults, Failure> {
        let Some(first) = request.keys.first().filter(|_| self.source.max_keys() > 1) else {
            return Ok(self.load_singly(&request).await);
        };
        let start = Instant::now();
        let ticket = self.start(first, request.deadline - start)?;
        let route = self.balancer.route();
        let call = |deadline| self.source.load_many(LoadManyRequest { deadline, ..request.clone() }, &route);
        match self.call_with_retries(&route, None, request.deadline, call).await {
            Ok(mut results) => {
                let best = request.keys.iter().zip(&mut results).min_by_key(|(_, result)| severity(result));
                if let Some((key, result)) = best {
                    self.finish(ticket, &route, key, result, start);
                }
                Ok(results)
            }
            Err(failure) if batch_split::may_help(&failure, &self.health()) => {
                // The single loads show what is at fault, and are recorded in place of the batch.
                drop(ticket);
                route.release();
                let results = self.load_singly(&request).await;
                if batch_split::was_too_large(&failure, &results) {
                    self.source.shrink_batches(results.len());
                }
                Ok(results)
            }
            Err(failure) => {
                ticket.finish(self.record_failure(&route, None, &failure));
                self.metrics.error.observe(start.elapsed().as_secs_f64());
                Err(failure)
            }
        }
    }

    /// Loads the keys with individual calls, each with its own timeout. They run concurrently while permits are
    /// available, but only a few at a time, so that one caller cannot flood the source.
    async fn load_singly(&self, LoadManyRequest { group, keys, deadline }: &LoadManyRequest) -> KeyResults {
        // A breaker that is not closed allows one load at a time.
        let wanted = if self.circuit() == Circuit::Closed { keys.len().min(UNTRIED_KEYS) } else { 1 };
        let permits: Vec<_> =
            std::iter::from_fn(|| self.permits.try_acquire()).take(wanted.saturating_sub(1)).collect();
        let load = |key| async move {
            let request = LoadRequest { group: Arc::clone(group), key, deadline: *deadline };
            let mut answer = self.load_one(request, Metadata::NONE).await?;
            // The loads of the other keys may be waiting for that memory.
            answer.memory = ReservedMemory::default();
            Ok(answer)
        };
        batch_split::load_singly(keys.clone(), 1 + permits.len(), load).await
    }
}

impl Loader for Guard {
    fn name(&self) -> &str {
        self.source.name()
    }

    fn status(&self) -> LoaderStatus {
        let fails = self.is_paused() || matches!(self.health(), Health::Fails(..));
        let capacity = if fails { 0 } else { self.permits.limit() };
        LoaderStatus { max_keys: self.source.max_keys(), capacity, has_late_feed: false }
    }

    fn admit<'a>(
        &'a self,
        key: &'a Key,
        deadline: LatestDeadline<'a>,
        waiters: WaiterCount<'a>,
    ) -> BoxFuture<'a, Result<Admission, LoadError>> {
        Box::pin(self.enqueue(key, deadline, waiters))
    }

    fn load(&self, request: LoadRequest, cached: Metadata) -> BoxFuture<'_, LoadResult> {
        Box::pin(self.load_one(request, cached).err_into())
    }

    fn load_many(&self, request: LoadManyRequest) -> loader::KeyResults<'_> {
        loader::all_at_once(self.name(), request.keys.len(), async move {
            let results = self.load_batch(request).await?;
            Ok(results.into_iter().map(|result| result.map_err(SourceError::from)).collect())
        })
    }
}

/// Orders the results of a batch, whose best one stands for the call: one answer shows that the source is available.
fn severity(result: &Result<SourceAnswer, Failure>) -> u8 {
    match result.as_ref().map_or_else(|failure| failure.verdict, |_| Verdict::Answered) {
        Verdict::Answered => 0,
        Verdict::KeyRefused => 1,
        Verdict::KeyFailed => 2,
        Verdict::AddressFailed(_) | Verdict::SourceFailed(_) => 3,
        Verdict::KeyInvalid | Verdict::Unknown => 4,
    }
}

/// Adds the number of attempts to the message of a failure.
fn with_attempts(attempts: u32, failure: Failure) -> Failure {
    match failure.error {
        LoadError::Failed { code, message } if attempts > 1 => {
            let error = LoadError::Failed {
                code,
                message: Arc::from(format!("{message} (after {attempts} attempts)")),
            };
            Failure { error, ..failure }
        }
        error => Failure { error, ..failure },
    }
}

#[cfg(test)]
pub(crate) mod tests;
