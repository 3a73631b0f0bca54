//! The SQL loader, which loads one key or a batch with a single PostgreSQL query.

use futures::future::BoxFuture;
use groupcache_cluster::loader::{LoadManyRequest, LoadRequest, Loaded, SourceAnswer};
use groupcache_member::configuration::MAX_VALUE_BYTES;
use groupcache_postgres::database::Database;
use groupcache_postgres::error::Error;
use groupcache_postgres::query::Query;
use groupcache_postgres::row_result::RowResult;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Key, Outcome};

use crate::loaders::balancer::Route;
use crate::loaders::batch_limit::BatchLimit;
use crate::loaders::budget::{GroupBudget, Reservation, attach};
use crate::loaders::failure::{
    FAILED_PRECONDITION, Failure, INVALID_ARGUMENT, OUT_OF_RANGE, UNAVAILABLE, UNKNOWN, failure,
};
use crate::loaders::source::{KeyResults, Source};
use crate::loaders::stopwatch::own_wait;
use crate::loaders::verdict::{Cause, Verdict};

/// The size limit of a query result. Memory is reserved before the size is known, so this is a size that few results
/// exceed. A larger value is read with a second query.
const ANSWER_BYTES: usize = 1 << 20;

/// The size limit of a result with one large value.
const LARGE_ANSWER_BYTES: usize = MAX_VALUE_BYTES as usize;

/// Loads values with a query.
#[derive(Debug)]
pub(crate) struct SqlLoader {
    name: String,
    database: Database,
    query: Query,
    batch_limit: BatchLimit,
    budget: GroupBudget,
}

impl SqlLoader {
    /// Creates a loader for `query`. Results are charged to `budget`.
    pub(crate) fn new(name: String, database: Database, query: Query, budget: GroupBudget) -> Self {
        let batch_limit = BatchLimit::default();
        // Every database can load several keys.
        batch_limit.note_support();
        SqlLoader { name, database, query, batch_limit, budget }
    }

    async fn load_one(&self, key: &Key) -> Result<SourceAnswer, Failure> {
        let mut answers = self.ask(&[key.as_bytes()], ANSWER_BYTES).await;
        if matches!(answers, Err(Error::TooLarge(_))) {
            answers = self.ask(&[key.as_bytes()], LARGE_ANSWER_BYTES).await;
        }
        let (mut answers, reservation) = answers.map_err(|error| self.failure(&error))?;
        Ok(attach(reservation, self.loaded(answers.pop().unwrap_or(RowResult::NoRow))?))
    }

    async fn load_batch(&self, keys: &[Key]) -> Result<KeyResults, Failure> {
        let bytes: Vec<&[u8]> = keys.iter().map(Key::as_bytes).collect();
        let answers = self.ask(&bytes, ANSWER_BYTES).await;
        if matches!(answers, Err(Error::TooLarge(_))) {
            self.batch_limit.note_too_large(keys.len());
        }
        let (answers, _reservation) = answers.map_err(|error| self.failure(&error))?;
        Ok(answers.into_iter().map(|answer| self.loaded(answer)).collect())
    }

    async fn ask(&self, keys: &[&[u8]], max_bytes: usize) -> Result<(Vec<RowResult>, Reservation), Error> {
        let reservation = self.budget.reserve(max_bytes as u64).await;
        let turn = own_wait(self.database.reserve()).await;
        Ok((self.database.load(turn, &self.query, keys, max_bytes).await?, reservation))
    }

    fn loaded(&self, answer: RowResult) -> Result<SourceAnswer, Failure> {
        let mut metadata = Metadata::default();
        if matches!(answer, RowResult::Json(_)) {
            // Fails only for a text that is not valid.
            metadata.set_content_type("application/json").ok();
        }
        let outcome = match answer {
            RowResult::Value(value) | RowResult::Json(value) => Outcome::Value(value),
            RowResult::Tagged(row, tags) => {
                let mut answer = self.loaded(*row)?;
                answer.metadata.set_source_tags(tags);
                return Ok(answer);
            }
            RowResult::NoRow => {
                // A change of a joined table can make the row appear, and there is no row to name that table's tag.
                if self.query.has_tags() {
                    metadata.set_unknown_tags();
                }
                Outcome::NotFound
            }
            RowResult::Rejected(reason) => {
                let reason = format!("the database does not accept this key: {reason}");
                // One caller's bad key says nothing against the loader, whose query is checked separately.
                return Err(failure(&self.name, INVALID_ARGUMENT, reason).with_verdict(Verdict::KeyInvalid));
            }
        };
        Ok(SourceAnswer::new(Loaded { outcome, ttl: None, version: None }, metadata))
    }

    fn failure(&self, error: &Error) -> Failure {
        match error {
            Error::Unavailable(_) | Error::Disconnected(_) | Error::Locked => {
                failure(&self.name, UNAVAILABLE, format!("the database: {error}"))
            }
            // The code is a client error, but the query fails for every key, so the source counts as failing.
            Error::Query(_) => failure(&self.name, FAILED_PRECONDITION, format!("its query fails: {error}"))
                .caused_by(Cause::Error),
            // The guard then loads the keys one by one.
            Error::TooLarge(ANSWER_BYTES) => {
                failure(&self.name, OUT_OF_RANGE, error).with_verdict(Verdict::KeyFailed)
            }
            Error::TooLarge(_) => failure(&self.name, UNKNOWN, error).with_verdict(Verdict::KeyFailed),
        }
    }
}

impl Source for SqlLoader {
    fn name(&self) -> &str {
        &self.name
    }

    fn load<'a>(
        &'a self,
        request: LoadRequest,
        _: Metadata,
        _: &'a Route<'a>,
    ) -> BoxFuture<'a, Result<SourceAnswer, Failure>> {
        Box::pin(async move { self.load_one(&request.key).await })
    }

    fn max_keys(&self) -> usize {
        self.batch_limit.keys()
    }

    fn shrink_batches(&self, keys: usize) {
        self.batch_limit.note_too_large(keys);
    }

    fn load_many<'a>(
        &'a self,
        request: LoadManyRequest,
        _: &'a Route<'a>,
    ) -> BoxFuture<'a, Result<KeyResults, Failure>> {
        Box::pin(async move { self.load_batch(&request.keys).await })
    }
}
