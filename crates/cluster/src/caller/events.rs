//! What attempts and new callers report to a running load.

use std::any::Any;

use futures::channel::mpsc;

use crate::loader::{LoadError, SourceAnswer};

/// What a getter has returned for one key.
#[derive(Debug)]
pub struct GetterResult {
    /// The value, "not found", or the failure.
    pub answer: Result<SourceAnswer, LoadError>,
    /// The value's share of a memory budget, which is held until the owner has cached the value, or decided not to.
    pub reservation: Option<Box<dyn Any + Send>>,
}

impl From<Result<SourceAnswer, LoadError>> for GetterResult {
    fn from(answer: Result<SourceAnswer, LoadError>) -> Self {
        GetterResult { answer, reservation: None }
    }
}

/// How far a load can rely on a running attempt, from most to least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AttemptStatus {
    /// No other caller is asked.
    Active,
    /// Its caller has left, but its getter still runs.
    Abandoned,
    /// Its client's getters have been failing or hanging.
    Ejected,
}

/// An event for one key of a load. An attempt is identified by its offer, which a load uses once per key.
#[derive(Debug)]
pub(super) enum LoadEvent {
    /// A Get has joined, and may have offered a getter.
    Joined,
    Status {
        offer: u64,
        status: AttemptStatus,
    },
    /// Without a result, the attempt passes to another caller.
    Ended {
        offer: u64,
        result: Option<GetterResult>,
    },
}

/// Sends the events for one key of a load.
#[derive(Clone, Debug)]
pub(super) struct KeyEvents {
    pub(super) load: mpsc::UnboundedSender<(usize, LoadEvent)>,
    /// The position of the key in its load.
    pub(super) index: usize,
}

impl KeyEvents {
    pub(super) fn send(&self, event: LoadEvent) {
        // The load may have ended just now.
        self.load.unbounded_send((self.index, event)).ok();
    }
}
