//! Runs one reconcile with a timeout, and isolates its errors and panics from other clusters.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use groupcache_crds::CacheCluster;
use jiff::Timestamp;
use kube::ResourceExt;
use kube::core::error_boundary::InvalidObject;
use kube::runtime::controller::Action;
use kube::runtime::reflector::ObjectRef;
use tokio::time::{Instant, timeout};

use crate::apply::StatusWrite;
use crate::context::{Context, Error, ParsedCluster};
use crate::names::Key;
use crate::observe;
use crate::observe::pods::{self, Problem};
use crate::reconcile::{reconcile, write_status};
use crate::report::conditions::reason::RECONCILE_FAILED;
use crate::report::metrics::ReconcileResult;
use crate::report::{events, status};

/// The timeout of a reconcile. Reconciles of one cluster are serialized, so a hung API request would block it forever.
/// Every write has a precondition, so aborting is safe.
const LIMIT: Duration = Duration::from_secs(60);

/// Reconciles one cluster with a timeout.
///
/// # Errors
/// See [`Error`]; [`backoff`] returns the delay before the next attempt.
pub async fn reconcile_isolated(object: Arc<ParsedCluster>, context: Arc<Context>) -> Result<Action, Error> {
    let started = Instant::now();
    let cluster = match &object.0 {
        Ok(cluster) => cluster,
        Err(invalid) => {
            let result = with_limits(report_invalid(invalid, &context)).await;
            context.metrics.count_reconcile(ReconcileResult::Failed, started.elapsed().as_secs_f64());
            return result;
        }
    };
    let mut latest = None;
    let attempt = async {
        // Only the leader may read the current object and continue: a successor may have changed it.
        if context.known_versions.is_old(cluster) && context.claim.is_valid().await {
            latest = observe::latest(&context.client, cluster).await?;
            if latest.is_none() {
                return Ok(Action::await_change());
            }
        }
        Box::pin(reconcile(latest.as_ref().unwrap_or(cluster), &context)).await
    };
    let result = with_limits(attempt).await;
    let cluster = latest.as_ref().unwrap_or(cluster);
    context.metrics.count_reconcile(metrics_result(&result), started.elapsed().as_secs_f64());
    match &result {
        Ok(_) => drop(context.failures.lock().remove(&ObjectRef::from_obj(cluster))),
        Err(error) => write_failure(cluster, &context, error).await,
    }
    result
}

/// The backoff before retrying a failed reconcile.
#[expect(clippy::needless_pass_by_value, reason = "the controller hands both over")]
pub fn backoff(object: Arc<ParsedCluster>, error: &Error, context: Arc<Context>) -> Action {
    let key: Key = ObjectRef::new(&object.name_any()).within(&object.namespace().unwrap_or_default());
    let failures = context.count_failure(key);
    let pause = context.backoff(error, failures);
    if error.is_conflict() {
        tracing::debug!(cluster = %object.name_any(), %error, "write conflict");
    } else {
        tracing::warn!(cluster = %object.name_any(), %error, failures, ?pause, "reconcile failed; retrying");
    }
    Action::requeue(pause)
}

/// Runs a reconcile with the timeout, and converts a panic into an error.
async fn with_limits(reconcile: impl Future<Output = Result<Action, Error>>) -> Result<Action, Error> {
    // All clusters are reconciled in one task, and a panic over one object must not end it. They share only tables
    // whose locks are held for single statements.
    match timeout(LIMIT, AssertUnwindSafe(reconcile).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(panic)) => {
            let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
            let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
            Err(Error::Panicked(text.unwrap_or_else(|| "no message".to_owned())))
        }
        Err(_) => Err(Error::TooLong(LIMIT)),
    }
}

fn metrics_result(result: &Result<Action, Error>) -> ReconcileResult {
    let Err(error) = result else { return ReconcileResult::Done };
    match error.cause() {
        conflict if conflict.is_conflict() => ReconcileResult::Conflict,
        Error::TooLong(_) => ReconcileResult::TimedOut,
        Error::Api(kube::Error::Api(status)) if status.code != 429 && (400..500).contains(&status.code) => {
            ReconcileResult::Refused
        }
        Error::Api(_) => ReconcileResult::Unanswered,
        _ => ReconcileResult::Failed,
    }
}

/// Writes the error into the status if possible: users look at the object, not at the operator's log.
async fn write_failure(cluster: &CacheCluster, context: &Context, error: &Error) {
    let Some(problem) = context.lasting_problem(&ObjectRef::from_obj(cluster), error) else { return };
    let status = status::without_ledger(cluster, &[problem], Timestamp::now());
    if !matches!(
        timeout(LIMIT, write_status(cluster, context, &status)).await,
        Ok(Ok(StatusWrite::Written | StatusWrite::Unchanged))
    ) {
        tracing::debug!(cluster = %cluster.name_any(), "the failure could not be written into the status");
    }
}

/// Reports an object that cannot be parsed. After a rollback, its spec may have a value that only a later release
/// knows.
async fn report_invalid(invalid: &InvalidObject, context: &Context) -> Result<Action, Error> {
    let InvalidObject { error, metadata } = invalid;
    tracing::error!(cluster = ?metadata.name, namespace = ?metadata.namespace, %error, "this CacheCluster is invalid and is not reconciled");
    if !context.claim.is_valid().await {
        return Err(Error::Deposed);
    }
    let Some(cluster) = observe::without_spec(&context.client, metadata).await? else {
        return Ok(Action::await_change());
    };
    let text =
        format!("this operator cannot read the CacheCluster, and does not change the cluster: {error}");
    let problem = Problem { reason: RECONCILE_FAILED, text: pods::truncate(&text) };
    let status = status::without_ledger(&cluster, &[problem], Timestamp::now());
    match write_status(&cluster, context, &status).await {
        // Some API servers reject every write of an object whose spec is invalid. Then the event alone says why.
        Err(Error::Api(kube::Error::Api(refused))) if refused.code == 422 => {
            events::publish_changes(&context.recorder, &cluster, &status.conditions).await;
        }
        written => {
            written?;
        }
    }
    Ok(Action::await_change())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api(code: u16) -> Error {
        let reason = if code == 409 { "Conflict" } else { "" }.to_owned();
        let status = kube::core::Status { code, reason, ..kube::core::Status::default() };
        Error::Api(kube::Error::Api(Box::new(status)))
    }

    #[tokio::test(start_paused = true)]
    async fn a_reconcile_that_never_ends_is_aborted() {
        let never = with_limits(std::future::pending()).await;
        assert!(matches!(never, Err(Error::TooLong(LIMIT))), "{never:?}");
        assert_eq!(metrics_result(&never), ReconcileResult::TimedOut);
    }

    #[tokio::test]
    async fn a_panic_is_an_error_of_that_cluster_alone() {
        let panicked = with_limits(async { panic!("index 3 out of 2") }).await;
        assert!(panicked.as_ref().is_err_and(|error| error.to_string().contains("index 3 out of 2")));
        assert_eq!(metrics_result(&panicked), ReconcileResult::Failed);
    }

    #[test]
    fn a_rejection_and_a_missing_answer_are_counted_separately() {
        assert_eq!(metrics_result(&Err(api(403))), ReconcileResult::Refused);
        assert_eq!(metrics_result(&Err(api(409))), ReconcileResult::Conflict);
        for code in [429, 500, 503] {
            assert_eq!(metrics_result(&Err(api(code))), ReconcileResult::Unanswered);
        }
        assert_eq!(metrics_result(&Err(Error::Deposed)), ReconcileResult::Failed);
    }
}
