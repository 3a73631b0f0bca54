//! Loads the keys of a failed batch with single calls, so that neither its size nor one bad key fails the others.

use futures::{FutureExt, StreamExt, stream};
use groupcache_cluster::loader::SourceAnswer;
use groupcache_store::value::Key;

use crate::loaders::failure::{Failure, UNIMPLEMENTED};
use crate::loaders::health::Health;
use crate::loaders::source::KeyResults;
use crate::loaders::verdict::{Cause, Verdict};

/// The minimum number of keys that are tried before the source is assumed to fail the rest, too.
const MIN_SAMPLE_KEYS: usize = 3;

/// True if single calls may succeed where a batch has failed in this way.
pub(crate) fn may_help(failure: &Failure, health: &Health) -> bool {
    match failure.verdict {
        Verdict::Answered | Verdict::Unknown => false,
        Verdict::KeyRefused | Verdict::KeyInvalid | Verdict::KeyFailed => true,
        // A loader may pass this on from the backend of one key. In an outage, the first single calls end its health.
        Verdict::SourceFailed(Cause::Unavailable) => {
            *health == Health::Answers && failure.status.retry_after.is_none()
        }
        Verdict::AddressFailed(cause) | Verdict::SourceFailed(cause) => {
            matches!(cause, Cause::Timeout | Cause::Error) || failure.code() == Some(UNIMPLEMENTED)
        }
    }
}

/// True if the size of a batch explains its timeout or error, because none of its keys fails alone in the same way.
pub(crate) fn was_too_large(batch: &Failure, singles: &KeyResults) -> bool {
    matches!(batch.verdict.cause(), Some(Cause::Timeout | Cause::Error))
        && singles.iter().any(Result::is_ok)
        && !singles.iter().any(|result| result.as_ref().is_err_and(|single| single.code() == batch.code()))
}

/// Loads each key with `load`, `concurrency` at a time. If the source fails the first few, the others are not sent.
pub(crate) async fn load_singly<F>(
    mut keys: Vec<Key>,
    concurrency: usize,
    load: impl Fn(Key) -> F,
) -> KeyResults
where
    F: Future<Output = Result<SourceAnswer, Failure>>,
{
    let count = keys.len();
    let others = keys.split_off(concurrency.max(MIN_SAMPLE_KEYS).min(count));
    let mut results = load_all(keys, concurrency, &load).await;
    let is_source_failure = |failure: &Failure| failure.verdict.cause().is_some();
    let is_down = results.iter().all(|result| result.as_ref().is_err_and(is_source_failure));
    match results.first() {
        Some(failed) if is_down => results.resize(count, failed.clone()),
        _ => results.extend(load_all(others, concurrency, &load).await),
    }
    results
}

async fn load_all<F: Future>(keys: Vec<Key>, concurrency: usize, load: &impl Fn(Key) -> F) -> Vec<F::Output> {
    // Unordered, so that a key that hangs does not hold up those behind it.
    let loads = keys.into_iter().enumerate().map(|(index, key)| load(key).map(move |result| (index, result)));
    let mut results: Vec<_> = stream::iter(loads).buffer_unordered(concurrency).collect().await;
    results.sort_unstable_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}
