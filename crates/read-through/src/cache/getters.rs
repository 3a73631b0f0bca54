//! The getters of a group with `loader: Caller`, as its read path sees them. See `docs/design/caller-loads.md`.

use groupcache_cluster::caller::{self, CallerLoader};
use groupcache_cluster::loader::SourceError;
use groupcache_store::value::Key;

use crate::cache::flight_outcome::FlightOutcome;

/// The getters that callers offer at this node. A group with any other loader has none, and needs none.
#[derive(Clone)]
pub(crate) struct Getters(Option<CallerLoader>);

impl Getters {
    pub(crate) fn new(callers: Option<CallerLoader>) -> Self {
        Getters(callers)
    }

    /// The loader, if the group's callers load its values.
    pub(crate) fn loader(&self) -> Option<&CallerLoader> {
        self.0.as_ref()
    }

    /// True if a caller offers to load the key.
    pub(crate) fn is_offered(&self, key: &Key) -> bool {
        self.loader().is_some_and(|loader| loader.has_getter(key))
    }

    /// True if the group needs a getter to load the key, and no caller offers one.
    pub(crate) fn is_missing(&self, key: &Key) -> bool {
        self.loader().is_some_and(|loader| !loader.has_getter(key))
    }

    /// Lets the key's running load ask the getter of a Get that has joined it.
    pub(crate) fn note_joined(&self, key: &Key) {
        if let Some(loader) = self.loader() {
            loader.note_joined(key);
        }
    }

    /// The outcome of a flight for which the loader, on this node or the owner, has returned an error. Loaders and
    /// peers report a missing getter as an error with code 5, which is an ordinary failure in any other group.
    pub(crate) fn outcome_of(&self, failure: SourceError) -> FlightOutcome {
        if self.0.is_some() && caller::is_no_getter(&failure.error) {
            FlightOutcome::NoGetter
        } else {
            FlightOutcome::Failed(failure.into())
        }
    }
}
