//! Protects a loader with a timeout, a concurrency limit, a bounded queue, a retry budget and a circuit breaker.
//!
//! Each group has its own guard (a bulkhead), so that a slow or failing loader affects only that group. A load takes
//! these steps:
//!
//! * [`Guard::admit`](Loader::admit) checks the breaker, and waits in the queue for a permit.
//! * [`Guard::load`](Loader::load) checks the breaker again, because it may have opened in the meantime, and propagates
//!   the deadline minus a margin. The timeout starts now, and is paused while the load waits for this node's memory.
//! * Transient failures are retried, within the timeout and the retry budget.
//! * The breaker records the result. A batch counts as one load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use groupcache_group::loader::{
    Admission, LatestDeadline, LoadError, LoadManyRequest, LoadRequest, Loaded, Loader, SourceAnswer,
    SourceError,
};
use groupcache_group::metadata::Metadata;
use groupcache_group::trace::{self, KeyValue, Span, SpanKind};
use groupcache_group::value::{Key, Outcome};
use groupcache_member::configuration::LoaderSettings;
use groupcache_proto::inspect::LastRequest;
use tokio::time::{Instant, sleep, timeout_at};

use crate::loaders::batch_limit::UNTRIED_KEYS;
use crate::loaders::breaker::{Breaker, BreakerOpen, Circuit, Ticket, Verdict};
use crate::loaders::failure::{
    DEADLINE_EXCEEDED, Failure, OUT_OF_RANGE, UNAVAILABLE, UNIMPLEMENTED, failure,
};
use crate::loaders::health::{Health, LoadHistory};
use crate::loaders::metrics::{GroupLoadMetrics, LoadMetrics};
use crate::loaders::queue::{LoadQueue, Rejection};
use crate::loaders::retry::{RetryBudget, backoff, is_retryable};
use crate::loaders::source::{
    KeyResults, PlainLoader, Source, load_many_without_metadata, load_without_metadata,
};
use crate::loaders::stopwatch::Stopwatch;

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
    source: Box<dyn Source>,
    group: Arc<str>,
    queue: LoadQueue,
    timeout: Duration,
    /// True if the last call timed out. Waits for this node's resources then count toward the timeout: it is the
    /// source's own calls that hold them.
    is_stalled: AtomicBool,
    max_attempts: u32,
    retry_budget: RetryBudget,
    breaker: Breaker,
    history: LoadHistory,
    metrics: GroupLoadMetrics,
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
        Guard {
            source,
            group: Arc::clone(group),
            queue: LoadQueue::new(settings),
            timeout: settings.timeout,
            is_stalled: AtomicBool::new(false),
            max_attempts: settings.max_attempts,
            retry_budget: RetryBudget::new(),
            breaker: Breaker::new(settings.breaker, name),
            history: LoadHistory::default(),
            metrics: metrics.of(group),
        }
    }

    /// The number of loads in flight.
    #[must_use]
    pub fn in_flight(&self) -> u64 {
        self.queue.in_flight() as u64
    }

    /// The state of the circuit breaker.
    #[must_use]
    pub fn circuit(&self) -> Circuit {
        self.breaker.circuit()
    }

    /// The health of the loader.
    #[must_use]
    pub fn health(&self) -> Health {
        self.history.health(self.breaker.circuit())
    }

    /// The last request for a key, if the loader keeps a record of it.
    pub(crate) fn last_request(&self, key: &Key) -> Option<LastRequest> {
        self.source.last_request(&self.group, key)
    }

    /// Records the result of a load.
    fn finish(&self, ticket: Ticket<'_>, failure: Option<&Failure>, start: Instant) {
        let verdict = failure.map_or(Verdict::Answered, |failure| failure.verdict);
        ticket.finish(verdict);
        if matches!(verdict, Verdict::Answered | Verdict::Rejected) {
            self.queue.record(start.elapsed());
        }
        self.history.record(verdict, failure.map(|failure| &failure.error));
    }

    /// Adds the duration of a load to the metrics.
    fn observe_duration(&self, result: Option<&Result<SourceAnswer, Failure>>, start: Instant) {
        let histogram = match result {
            Some(Ok(SourceAnswer { outcome: Some(Outcome::NotFound), .. })) => &self.metrics.not_found,
            Some(Ok(_)) => &self.metrics.value,
            Some(Err(_)) | None => &self.metrics.error,
        };
        histogram.observe(start.elapsed().as_secs_f64());
    }

    /// Checks the breaker, and waits in the queue.
    async fn enqueue(&self, deadline: LatestDeadline<'_>) -> Result<Admission, LoadError> {
        // Before queueing, so that no queue builds up for a source that is down.
        self.breaker.check().map_err(|open| self.breaker_open(open))?;
        let start = Instant::now();
        let permit = self.queue.acquire(deadline).await;
        self.metrics.queue_wait.observe(start.elapsed().as_secs_f64());
        let permit = permit.map_err(|rejection: Rejection| self.overloaded(rejection.reason()))?;
        Ok(Admission::holding(permit).with_extra_time(MAX_OWN_WAIT))
    }

    /// The error for a load that this node has shed. Counts it.
    fn overloaded(&self, reason: &str) -> LoadError {
        self.metrics.shed.inc();
        let name = self.source.name();
        let group = &self.group;
        let loads = self.queue.in_flight();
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

    /// Starts a load if the breaker is closed and there is time for it.
    fn start(&self, limit: Instant) -> Result<Ticket<'_>, LoadError> {
        if limit.saturating_duration_since(Instant::now()) < MIN_TIME {
            return Err(failure(self.source.name(), DEADLINE_EXCEEDED, "no time was left to call it").error);
        }
        self.breaker.start_load().map_err(|open| self.breaker_open(open))
    }

    /// Calls the loader until it succeeds, or a retry is pointless or not allowed. The timeout starts now; waits for
    /// this node can extend it up to `limit`.
    async fn call_with_retries<'a, T>(
        &'a self,
        limit: Instant,
        call: impl Fn(Instant) -> BoxFuture<'a, Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let deadline = limit.min(Instant::now() + self.timeout);
        self.retry_budget.deposit();
        for attempts in 1.. {
            let failure = match self.call_once(attempts, (deadline, limit), &call).await {
                Err(failure) if is_retryable(&failure.error) && failure.status.retry_after.is_none() => {
                    failure
                }
                result => return result.map_err(|failure| with_attempts(attempts, failure)),
            };
            let delay = backoff(attempts);
            let is_in_time = Instant::now() + delay + MIN_TIME < deadline;
            if attempts >= self.max_attempts || !is_in_time || !self.retry_budget.try_retry() {
                return Err(with_attempts(attempts, failure));
            }
            self.metrics.retries.inc();
            sleep(delay).await;
        }
        Err(self.timeout_failure())
    }

    async fn call_once<'a, T>(
        &'a self,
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
        let may_extend = || !self.is_stalled.load(Ordering::Relaxed);
        let call = stopwatch.timeout_at(deadline, may_extend, stopwatch.measure(call(propagated)));
        let result = span.around(timeout_at(limit, call)).await;
        // The source may give up at the deadline that it was told, while this node keeps it waiting.
        let is_own_fault = (propagated..propagated + stopwatch.waited()).contains(&Instant::now());
        let shed = || Err(self.overloaded("this node had no memory or connection for it in time").into());
        let result = match result {
            Ok(Some(Err(failure))) if failure.verdict == Verdict::Failed && is_own_fault => shed(),
            Ok(result) => result.unwrap_or_else(|| Err(self.timeout_failure())),
            Err(_) => shed(),
        };
        let is_timeout =
            matches!(result, Err(Failure { error: LoadError::Failed { code: DEADLINE_EXCEEDED, .. }, .. }));
        self.is_stalled.store(is_timeout, Ordering::Relaxed);
        result.inspect_err(|failure| span.fail(&failure.error))
    }

    fn timeout_failure(&self) -> Failure {
        let reason = format!("no answer within {} ms", self.timeout.as_millis());
        failure(self.source.name(), DEADLINE_EXCEEDED, reason)
    }

    async fn load_batch(&self, request: LoadManyRequest) -> Result<KeyResults, Failure> {
        if self.source.max_keys() > 1 {
            let call = |deadline| self.source.load_many(LoadManyRequest { deadline, ..request.clone() });
            match self.call_with_retries(request.deadline, call).await {
                // The loader does not support batches, or the response is too large. Load the keys individually.
                Err(Failure {
                    error: LoadError::Failed { code: UNIMPLEMENTED | OUT_OF_RANGE, .. }, ..
                }) => {}
                result => return result,
            }
        }
        Ok(self.load_one_by_one(request).await)
    }

    /// Loads the keys with individual calls. They run concurrently while permits are available, but only a few at a
    /// time, so that one caller cannot flood the source. Each has its own timeout, unless the source is stalled.
    async fn load_one_by_one(
        &self,
        LoadManyRequest { group, keys, deadline }: LoadManyRequest,
    ) -> KeyResults {
        let shared = deadline.min(Instant::now() + self.timeout);
        let more = keys.len().min(UNTRIED_KEYS).saturating_sub(1);
        let permits: Vec<_> = std::iter::from_fn(|| self.queue.try_acquire()).take(more).collect();
        let loads = keys.into_iter().map(|key| {
            let group = Arc::clone(&group);
            let call = move |deadline| {
                self.source.load(
                    LoadRequest { group: Arc::clone(&group), key: key.clone(), deadline },
                    Metadata::NONE,
                )
            };
            self.call_with_retries(
                if self.is_stalled.load(Ordering::Relaxed) { shared } else { deadline },
                call,
            )
        });
        stream::iter(loads).buffered(1 + permits.len()).collect().await
    }
}

impl Loader for Guard {
    fn name(&self) -> &str {
        self.source.name()
    }

    fn admit<'a>(&'a self, request: &'a LoadRequest) -> BoxFuture<'a, Result<Admission, LoadError>> {
        Box::pin(async { self.enqueue(&|| request.deadline).await })
    }

    fn admit_by_deadline<'a>(
        &'a self,
        _: &'a LoadRequest,
        deadline: LatestDeadline<'a>,
    ) -> BoxFuture<'a, Result<Admission, LoadError>> {
        Box::pin(self.enqueue(deadline))
    }

    fn load(&self, request: LoadRequest) -> BoxFuture<'_, Result<Loaded, LoadError>> {
        load_without_metadata(self, request)
    }

    fn load_with_metadata(
        &self,
        request: LoadRequest,
        cached: Metadata,
    ) -> BoxFuture<'_, Result<SourceAnswer, SourceError>> {
        Box::pin(async move {
            let ticket = self.start(request.deadline)?;
            let start = Instant::now();
            let call =
                |deadline| self.source.load(LoadRequest { deadline, ..request.clone() }, cached.clone());
            let result = self.call_with_retries(request.deadline, call).await;
            self.finish(ticket, result.as_ref().err(), start);
            self.observe_duration(Some(&result), start);
            result.map_err(SourceError::from)
        })
    }

    fn max_keys(&self) -> usize {
        self.source.max_keys()
    }

    fn load_many(
        &self,
        request: LoadManyRequest,
    ) -> BoxFuture<'_, Result<Vec<Result<Loaded, LoadError>>, LoadError>> {
        load_many_without_metadata(self, request)
    }

    fn load_many_with_metadata(
        &self,
        request: LoadManyRequest,
    ) -> BoxFuture<'_, Result<Vec<Result<SourceAnswer, SourceError>>, SourceError>> {
        Box::pin(async move {
            let ticket = self.start(request.deadline)?;
            let start = Instant::now();
            let batch = self.load_batch(request).await;
            let results = batch.as_deref().unwrap_or_default();
            self.finish(ticket, batch.as_ref().map_or_else(Some, |results| common_failure(results)), start);
            self.observe_duration(results.iter().find(|result| result.is_ok()).or(results.first()), start);
            let results = batch.map_err(SourceError::from)?;
            Ok(results.into_iter().map(|result| result.map_err(SourceError::from)).collect())
        })
    }
}

/// If every key failed, returns the failure that best describes the source. One rejected key shows that the source is
/// available.
fn common_failure(results: &[Result<SourceAnswer, Failure>]) -> Option<&Failure> {
    let failures = results.iter().map(|result| result.as_ref().err()).collect::<Option<Vec<_>>>()?;
    let with_verdict = |verdict| failures.iter().find(|failure| failure.verdict == verdict);
    with_verdict(Verdict::Rejected).or(with_verdict(Verdict::Failed)).or(failures.first()).copied()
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
