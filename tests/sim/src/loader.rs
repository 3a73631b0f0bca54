//! A simulated node's loader. A load returns the key's counter as of its start, or fails, hangs or panics.
//!
//! In every second run, values have a validator that misses every change. Only a purge then ends an old value, so a
//! revalidation that revives one violates P1.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_cluster::loader::{LoadError, LoadRequest, Loaded, Loader, SourceAnswer, SourceError};
use groupcache_cluster::simulation;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;
use tokio::time::sleep;

use crate::database::{LoadOutcome, RunningLoad};
use crate::shared::Shared;
use crate::{tags, values};

/// The loader of one node.
#[derive(Debug)]
pub struct SourceLoader {
    shared: Arc<Shared>,
    node: usize,
}

impl SourceLoader {
    /// The loader of the node in this slot.
    #[must_use]
    pub fn new(shared: Arc<Shared>, node: usize) -> Self {
        SourceLoader { shared, node }
    }

    /// Starts a load. It returns the value that the key has now.
    fn start(&self, key: usize) -> (LoadGuard, u64, LoadOutcome) {
        let now = self.shared.now();
        let load = RunningLoad { id: 0, node: self.node, started: now, flight: simulation::flying() };
        let (load, counter, others, outcome) = self.shared.database.lock().start(key, load);
        self.shared.note("loads", self.node, key as u64, counter);
        let waited = load
            .flight
            .map_or(0, |flight| u64::try_from(flight.started.elapsed().as_millis()).unwrap_or(u64::MAX));
        let mut checker = self.shared.checker.lock();
        checker.check_concurrent_loads(now, key, &load, &others);
        checker.check_load_reason(now, self.node, key, &self.shared.keys[key], waited);
        drop(checker);
        (LoadGuard { shared: self.shared.clone(), key, id: load.id }, counter, outcome)
    }

    async fn read(&self, key: &Key) -> Result<Loaded, LoadError> {
        let key = self.shared.key_index(key);
        let (guard, counter, outcome) = self.start(key);
        let wait = |takes| sleep(Duration::from_millis(takes));
        match outcome {
            LoadOutcome::Answers(takes) => wait(takes).await,
            LoadOutcome::Fails(takes) => {
                wait(takes).await;
                return Err(LoadError::Failed { code: 14, message: "source: it is down".into() });
            }
            LoadOutcome::Panics(takes) => {
                wait(takes).await;
                // `panic!` would call the panic hook, which prints each panic.
                std::panic::resume_unwind(Box::new("the source panics on purpose"));
            }
            LoadOutcome::Hangs => std::future::pending().await,
        }
        drop(guard);
        if self.shared.plan.is_absent(counter) {
            return Ok(Loaded::not_found());
        }
        Ok(Loaded::value(values::value(&self.shared.plan, key, counter)))
    }
}

/// A running load, which counts as ended when this is dropped.
struct LoadGuard {
    shared: Arc<Shared>,
    key: usize,
    id: u64,
}

impl Drop for LoadGuard {
    fn drop(&mut self) {
        self.shared.database.lock().end(self.key, self.id);
    }
}

impl Loader for SourceLoader {
    fn name(&self) -> &str {
        "source"
    }

    fn load(
        &self,
        request: LoadRequest,
        cached: Metadata,
    ) -> BoxFuture<'_, Result<SourceAnswer, SourceError>> {
        Box::pin(async move {
            let metadata = tags::metadata(&self.shared.plan, self.shared.key_index(&request.key));
            let mut answer = SourceAnswer::from(self.read(&request.key).await?);
            answer.metadata = metadata;
            if cached.has_validators() {
                return Ok(SourceAnswer::not_modified(None, cached));
            }
            if self.shared.plan.seed % 2 == 1 {
                answer.metadata.set_etag("same").expect("the tag is valid");
            }
            Ok(answer)
        })
    }
}
