//! The loader of groups with `loader: Caller`, which sends each load to an application that is waiting for the key.
//!
//! A call offers its getter for its keys, and then runs as an ordinary Get. See `docs/design/caller-loads.md`.
//!
//! Lock order: the loader's lock before that of a stream's [`Attempts`].
//!
//! Internal: shared between this project's crates, with no stable API.

use std::future::ready;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{Stream, StreamExt};
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::caller::offers::SharedOffers;
use crate::loader::{
    KeyResults, LoadError, LoadManyRequest, LoadRequest, LoadResult, Loader, LoaderStatus, ReservedMemory,
};
use crate::settings::Settings;

mod attempts;
mod events;
mod health;
mod history;
mod load;
mod offers;
mod tokens;

pub use attempts::{AttemptEvents, Attempts, Getter, GetterCall, GetterRequest};
pub use events::{AttemptStatus, GetterResult};
pub use history::{PurgeHistory, WantedKey};
pub use load::{GetterLoad, LoadProgress};
pub use offers::Offer;
pub use tokens::{IssuedToken, LoadTokens, TokenAction, TokenError, TokenId, TokenRequest};

/// The gRPC code, NOT_FOUND, of a load that no caller has taken. A getter's failure must have another code.
pub const NO_GETTER: i32 = 5;

/// As many keys as a GetMany may have, so that its getter is called once.
const MAX_KEYS: usize = 1024;

/// The getters that are on offer for the keys of one group. Cheap to clone; clones share them.
#[derive(Clone, Debug, Default)]
pub struct CallerLoader {
    offers: SharedOffers,
    tokens: LoadTokens,
    /// Weak, because the group owns its loader.
    history: Arc<Mutex<Option<Weak<dyn PurgeHistory>>>>,
}

impl CallerLoader {
    /// Connects the loader to the group whose loads it runs.
    pub fn set_history(&self, history: Weak<dyn PurgeHistory>) {
        *self.history.lock() = Some(history);
    }

    /// Offers a getter for these keys.
    #[must_use]
    pub fn offer(&self, getter: &Getter, keys: Vec<Key>) -> Offer {
        Offer::new(&self.offers, getter, keys)
    }

    /// The load tokens that this process has issued for the group.
    #[must_use]
    pub fn tokens(&self) -> &LoadTokens {
        &self.tokens
    }

    /// True if a getter is on offer for the key.
    #[must_use]
    pub fn has_getter(&self, key: &Key) -> bool {
        self.offers.lock().getters_of(key).next().is_some()
    }

    /// The greatest [`GetterCall::depth`] of the calls that offer to load any of these keys.
    #[must_use]
    pub fn depth(&self, keys: &[Key]) -> usize {
        let offers = self.offers.lock();
        keys.iter().flat_map(|key| offers.getters_of(key)).map(Getter::depth).max().unwrap_or(0)
    }

    /// Tells the key's load that a Get has joined it, in case it wants another getter.
    pub fn note_joined(&self, key: &Key) {
        self.offers.lock().wake_load(key);
    }

    /// Has getters load the keys. The first attempts start before this returns. The getters are told the `deadline`,
    /// but the caller has to enforce it.
    #[must_use]
    pub fn ask(&self, keys: Vec<WantedKey>, deadline: Instant) -> GetterLoad {
        GetterLoad::start(&self.offers, keys, deadline)
    }

    /// Like [`Self::ask`], for a load of this node's group, and with only the results.
    fn results(&self, keys: Vec<Key>, deadline: Instant) -> impl Stream<Item = (usize, LoadResult)> + use<> {
        let history = self.history.lock().as_ref().and_then(Weak::upgrade);
        let keys = keys.into_iter().map(|key| WantedKey::new(key, history.as_deref())).collect();
        self.ask(keys, deadline).filter_map(|(index, progress)| match progress {
            LoadProgress::Finished(result) => ready(Some((index, answer_of(result)))),
            LoadProgress::Status(_) => ready(None),
        })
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

fn answer_of(result: Option<GetterResult>) -> LoadResult {
    let GetterResult { answer, reservation } = result.ok_or_else(no_getter_error)?;
    let mut answer = answer?;
    // The mutex only makes it `Sync`.
    answer.memory = ReservedMemory::new(AssertUnwindSafe(Mutex::new(reservation)));
    Ok(answer)
}

impl Loader for CallerLoader {
    fn name(&self) -> &str {
        "getter"
    }

    fn status(&self) -> LoaderStatus {
        LoaderStatus { max_keys: MAX_KEYS, ..LoaderStatus::default() }
    }

    fn load(&self, request: LoadRequest, _: Metadata) -> BoxFuture<'_, LoadResult> {
        let mut results = self.results(vec![request.key], request.deadline);
        Box::pin(async move {
            let (_, result) = results.next().await.ok_or_else(no_getter_error)?;
            result
        })
    }

    fn load_many(&self, request: LoadManyRequest) -> KeyResults<'_> {
        self.results(request.keys, request.deadline).boxed()
    }
}

/// How long a call needs to see the end of the group's slowest load. A call with a getter may wait this long, even
/// beyond the usual limit for deadlines.
#[must_use]
pub fn time_for_load(settings: &Settings) -> Duration {
    const MARGIN: Duration = Duration::from_secs(1);
    settings.load_timeout.saturating_add(MARGIN)
}

#[cfg(test)]
mod tests;
