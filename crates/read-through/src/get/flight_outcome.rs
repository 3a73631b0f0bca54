//! How a load or fetch ends.

use groupcache_cluster::answer::{GetError, ServeError, Served};

/// What all Gets that wait for a flight are told.
#[derive(Clone)]
pub(crate) enum FlightOutcome {
    /// A value or "no such key", which may be a stale entry in place of a failure.
    Answered(Served),
    Failed(ServeError),
    /// The group's callers load its values, and none has offered to. This is a miss, not a failure.
    NoGetter,
}

impl From<GetError> for FlightOutcome {
    fn from(error: GetError) -> Self {
        FlightOutcome::Failed(error.into())
    }
}
