//! The loader of groups with `loader: Caller`, which sends each load to an application that is waiting for the key.
//!
//! A call offers its getter for its keys, and then runs as an ordinary Get. See `docs/design/caller-loads.md`.
//!
//! Lock order: the loader's lock before that of a stream's [`Attempts`].
//!
//! Internal: shared between this project's crates, with no stable API.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::caller::attempts::OpenAttempt;
use crate::loader::{LoadError, LoadManyRequest, LoadRequest, Loaded, Loader, SourceAnswer, SourceError};

mod attempts;

pub use attempts::{AttemptEvents, Attempts, Getter, GetterRequest, GetterResult};

/// The gRPC code, NOT_FOUND, of a load that no caller has taken. A getter's failure must have another code.
pub const NO_GETTER: i32 = 5;

/// As many keys as a GetMany may have, so that its getter is called once.
const MAX_KEYS: usize = 1024;

/// The getters that are on offer for the keys of one group. Cheap to clone; clones share them.
#[derive(Clone, Debug, Default)]
pub struct CallerLoader(Arc<Mutex<Offers>>);

#[derive(Debug, Default)]
struct Offers {
    last_id: u64,
    by_key: BTreeMap<OfferedKey, OfferedGetter>,
}

/// A key, and the id of its offer.
type OfferedKey = (Key, u64);

#[derive(Debug)]
struct OfferedGetter {
    getter: Getter,
    /// The number of its running attempts for this key.
    running: usize,
}

/// Whether a getter may be chosen while it is loading the key already, for example for a load that was purged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Choice {
    /// For a first attempt, because another load may have taken the getter of this load's only waiter.
    PreferIdle,
    OnlyIdle,
}

impl Offers {
    /// Chooses the newest offer: it belongs to a waiter of the newest load, and usually has the most time left.
    fn choose(&mut self, key: &Key, choice: Choice) -> Option<(u64, &mut OfferedGetter)> {
        let mut busy = None;
        for ((_, id), offered) in self.by_key.range_mut((key.clone(), 0)..(key.clone(), u64::MAX)).rev() {
            if offered.running == 0 {
                return Some((*id, offered));
            }
            busy.get_or_insert((*id, offered));
        }
        busy.filter(|_| choice == Choice::PreferIdle)
    }
}

/// A getter that is on offer. Once this is dropped, it gets no further attempts.
#[derive(Debug)]
pub struct Offer {
    loader: CallerLoader,
    id: u64,
    keys: Vec<Key>,
}

impl Drop for Offer {
    fn drop(&mut self) {
        let mut offers = self.loader.0.lock();
        for key in self.keys.drain(..) {
            offers.by_key.remove(&(key, self.id));
        }
    }
}

/// The attempt that currently loads one key.
struct Assignment {
    loader: CallerLoader,
    offered: OfferedKey,
    /// The position of the key in its load.
    index: usize,
    attempt: OpenAttempt,
}

impl Assignment {
    /// The key's position and result. A getter that declines is not asked for the key again.
    async fn wait(mut self) -> (usize, Option<GetterResult>) {
        let result = self.attempt.result().await;
        if result.is_none() {
            self.loader.0.lock().by_key.remove(&self.offered);
        }
        (self.index, result)
    }
}

impl Drop for Assignment {
    fn drop(&mut self) {
        if let Some(offered) = self.loader.0.lock().by_key.get_mut(&self.offered) {
            offered.running -= 1;
        }
    }
}

impl CallerLoader {
    /// Offers a getter for these keys.
    #[must_use]
    pub fn offer(&self, getter: &Getter, keys: Vec<Key>) -> Offer {
        let mut offers = self.0.lock();
        offers.last_id += 1;
        let id = offers.last_id;
        for key in &keys {
            offers.by_key.insert((key.clone(), id), OfferedGetter { getter: getter.clone(), running: 0 });
        }
        Offer { loader: self.clone(), id, keys }
    }

    /// True if a getter is on offer for the key.
    #[must_use]
    pub fn has_getter(&self, key: &Key) -> bool {
        self.0.lock().choose(key, Choice::PreferIdle).is_some()
    }

    /// Has getters load the keys; `None` for those that no getter loads. The first attempts start before this returns.
    /// The getters are told the `deadline`, but the caller has to enforce it.
    pub fn ask(
        &self,
        keys: Vec<Key>,
        deadline: Instant,
    ) -> impl Future<Output = Vec<Option<GetterResult>>> + use<> {
        let loader = self.clone();
        let first = loader.assign(&keys, 0..keys.len(), Choice::PreferIdle, deadline);
        async move {
            let mut results: Vec<_> = keys.iter().map(|_| None).collect();
            let mut running: FuturesUnordered<_> = first.into_iter().map(Assignment::wait).collect();
            // Attempts that end together are handed over together, so that a batch stays one.
            while let Some(ended) = running.by_ref().ready_chunks(keys.len().max(1)).next().await {
                let mut declined = Vec::new();
                for (index, result) in ended {
                    declined.extend(result.is_none().then_some(index));
                    results[index] = result;
                }
                let next = loader.assign(&keys, declined, Choice::OnlyIdle, deadline);
                running.extend(next.into_iter().map(Assignment::wait));
            }
            results
        }
    }

    /// Starts attempts for the keys at `indexes`. It holds the lock, so none starts after its offer has ended.
    fn assign(
        &self,
        keys: &[Key],
        indexes: impl IntoIterator<Item = usize>,
        choice: Choice,
        deadline: Instant,
    ) -> Vec<Assignment> {
        let mut assignments = Vec::new();
        let mut offers = self.0.lock();
        let mut by_offer = BTreeMap::<u64, (Getter, Vec<usize>)>::new();
        for index in indexes {
            if let Some((id, offered)) = offers.choose(&keys[index], choice) {
                offered.running += 1;
                by_offer.entry(id).or_insert_with(|| (offered.getter.clone(), Vec::new())).1.push(index);
            }
        }
        for (id, (getter, indexes)) in by_offer {
            let attempts = getter.start(indexes.iter().map(|index| &keys[*index]), deadline);
            for (index, attempt) in indexes.into_iter().zip(attempts) {
                let offered = (keys[index].clone(), id);
                assignments.push(Assignment { loader: self.clone(), offered, index, attempt });
            }
        }
        assignments
    }
}

/// True if this error of a [`CallerLoader`], on this node or another, means that no caller has loaded the key.
#[must_use]
pub fn is_no_getter(error: &LoadError) -> bool {
    matches!(error, LoadError::Failed { code: NO_GETTER, .. })
}

/// The error for a key that no caller has loaded.
#[must_use]
pub fn no_getter_error() -> LoadError {
    let message = "the key is not cached, and no caller with a getter is waiting for it";
    LoadError::Failed { code: NO_GETTER, message: message.into() }
}

fn answer_of(result: Option<GetterResult>) -> Result<SourceAnswer, SourceError> {
    Ok(result.ok_or_else(no_getter_error)?.answer?)
}

fn without_metadata(answer: Result<SourceAnswer, SourceError>) -> Result<Loaded, LoadError> {
    answer.map_err(|failed| failed.error)?.into_loaded()
}

impl Loader for CallerLoader {
    fn name(&self) -> &str {
        "getter"
    }

    fn as_any(&self) -> Option<&dyn std::any::Any> {
        Some(self)
    }

    fn max_keys(&self) -> usize {
        MAX_KEYS
    }

    fn load(&self, request: LoadRequest) -> BoxFuture<'_, Result<Loaded, LoadError>> {
        self.load_with_metadata(request, Metadata::NONE).map(without_metadata).boxed()
    }

    fn load_many(
        &self,
        request: LoadManyRequest,
    ) -> BoxFuture<'_, Result<Vec<Result<Loaded, LoadError>>, LoadError>> {
        let results = self.ask(request.keys, request.deadline);
        results.map(|results| Ok(results.into_iter().map(answer_of).map(without_metadata).collect())).boxed()
    }

    fn load_with_metadata(
        &self,
        request: LoadRequest,
        _: Metadata,
    ) -> BoxFuture<'_, Result<SourceAnswer, SourceError>> {
        let results = self.ask(vec![request.key], request.deadline);
        results.map(|mut results| answer_of(results.pop().flatten())).boxed()
    }

    fn load_many_with_metadata(
        &self,
        request: LoadManyRequest,
    ) -> BoxFuture<'_, Result<Vec<Result<SourceAnswer, SourceError>>, SourceError>> {
        let results = self.ask(request.keys, request.deadline);
        results.map(|results| Ok(results.into_iter().map(answer_of).collect())).boxed()
    }
}

/// The [`CallerLoader`] that a loader is, or wraps.
#[must_use]
pub fn downcast(loader: &dyn Loader) -> Option<&CallerLoader> {
    loader.as_any()?.downcast_ref()
}
