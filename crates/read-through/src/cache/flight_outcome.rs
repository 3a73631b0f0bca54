//! How a load or fetch ends.

use groupcache_cluster::answer::{Answer, GetError, GetFailure};

/// What all Gets that wait for a flight are told.
#[derive(Clone)]
pub(crate) enum FlightOutcome {
    /// A value or "no such key", which may be a stale entry in place of a failure.
    Answered(Answer),
    Failed(GetFailure),
    /// The group's callers load its values, and none has offered to. This is a miss, not a failure.
    NoGetter,
}

impl FlightOutcome {
    /// True if the source meant it for one caller. That is the one who has started the flight.
    pub(crate) fn is_private(&self) -> bool {
        match self {
            FlightOutcome::Answered(answer) => answer.metadata.is_private(),
            FlightOutcome::Failed(failed) => failed.status.is_private,
            FlightOutcome::NoGetter => false,
        }
    }
}

impl From<GetError> for FlightOutcome {
    fn from(error: GetError) -> Self {
        FlightOutcome::Failed(error.into())
    }
}
