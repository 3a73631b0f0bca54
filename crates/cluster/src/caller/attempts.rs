//! The load attempts of one stream, to a client or to a node that relays them.

use std::any::Any;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::task::{Context, Waker};

use futures::channel::oneshot;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::loader::{LoadError, SourceAnswer};

/// What a getter has returned for one key.
#[derive(Debug)]
pub struct GetterResult {
    /// The value, "not found", or the failure.
    pub answer: Result<SourceAnswer, LoadError>,
    /// The value's share of a memory budget, which is held until the whole load has ended.
    pub reservation: Option<Box<dyn Any + Send>>,
}

impl From<Result<SourceAnswer, LoadError>> for GetterResult {
    fn from(answer: Result<SourceAnswer, LoadError>) -> Self {
        GetterResult { answer, reservation: None }
    }
}

/// Asks one call to run its getter.
#[derive(Debug)]
pub struct GetterRequest {
    /// The id of the call.
    pub call: u64,
    /// The id and the key of each attempt. The keys are distinct.
    pub attempts: Vec<(u64, Key)>,
    /// When the load times out.
    pub deadline: Instant,
}

/// What the other end of the stream has to be told.
#[derive(Debug, Default)]
pub struct AttemptEvents {
    /// New attempts.
    pub requests: Vec<GetterRequest>,
    /// Earlier attempts whose results are no longer needed.
    pub canceled: Vec<u64>,
}

/// The stream's side of its attempts. Dropping it declines them all.
#[derive(Debug, Default)]
pub struct Attempts(Arc<Mutex<AttemptTable>>);

#[derive(Debug, Default)]
struct AttemptTable {
    open: BTreeMap<u64, Attempt>,
    last_id: u64,
    /// The attempts up to this id have been reported.
    last_reported: u64,
    canceled: Vec<u64>,
    is_closed: bool,
    stream: Option<Waker>,
}

#[derive(Debug)]
struct Attempt {
    call: u64,
    group: Arc<str>,
    key: Key,
    deadline: Instant,
    result: oneshot::Sender<GetterResult>,
}

impl AttemptTable {
    /// An attempt that was never reported leaves no trace, so nothing piles up for a client that does not read.
    fn cancel(&mut self, id: u64) {
        if self.open.remove(&id).is_some() && id <= self.last_reported {
            self.canceled.push(id);
            self.wake();
        }
    }

    fn wake(&mut self) {
        if let Some(stream) = self.stream.take() {
            stream.wake();
        }
    }

    fn new_requests(&mut self) -> Vec<GetterRequest> {
        let mut requests = Vec::<GetterRequest>::new();
        let mut keys = HashSet::new();
        for (id, Attempt { call, key, deadline, .. }) in self.open.range(self.last_reported + 1..) {
            let attempt = (*id, key.clone());
            match requests.last_mut() {
                Some(request) if request.call == *call && !keys.contains(key.as_bytes()) => {
                    request.attempts.push(attempt);
                    request.deadline = request.deadline.max(*deadline);
                }
                _ => {
                    keys.clear();
                    requests.push(GetterRequest {
                        call: *call,
                        attempts: vec![attempt],
                        deadline: *deadline,
                    });
                }
            }
            keys.insert(key.as_bytes());
        }
        self.last_reported = self.last_id;
        requests
    }
}

impl Attempts {
    /// The getter of a call on this stream.
    #[must_use]
    pub fn getter(&self, call: u64, group: Arc<str>) -> Getter {
        Getter { table: self.0.clone(), call, group }
    }

    /// Takes the events since the last call. The task is woken by the next one.
    pub fn take_events(&self, cx: &Context<'_>) -> AttemptEvents {
        let mut table = self.0.lock();
        table.stream = Some(cx.waker().clone());
        AttemptEvents { requests: table.new_requests(), canceled: std::mem::take(&mut table.canceled) }
    }

    /// The group of an attempt, if it has been reported and its result is still needed.
    #[must_use]
    pub fn group_of(&self, id: u64) -> Option<Arc<str>> {
        let table = self.0.lock();
        table.open.get(&id).filter(|_| id <= table.last_reported).map(|attempt| attempt.group.clone())
    }

    /// True if no result is needed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.lock().open.is_empty()
    }

    /// Ends an attempt with its result, unless it was superseded.
    pub fn finish(&self, id: u64, result: GetterResult) {
        let attempt = self.0.lock().open.remove(&id);
        if let Some(attempt) = attempt {
            // The load may have timed out just now.
            attempt.result.send(result).ok();
        }
    }

    /// Passes an attempt to another caller.
    pub fn decline(&self, id: u64) {
        self.0.lock().open.remove(&id);
    }

    /// Passes the attempts of these calls to other callers.
    pub fn cancel_calls(&self, calls: &HashSet<u64>) {
        let mut table = self.0.lock();
        let of_calls = table.open.iter().filter(|(_, attempt)| calls.contains(&attempt.call));
        let ids: Vec<u64> = of_calls.map(|(id, _)| *id).collect();
        ids.into_iter().for_each(|id| table.cancel(id));
    }

    /// Declines all attempts, including future ones.
    pub fn close(&self) {
        let mut table = self.0.lock();
        table.is_closed = true;
        table.open.clear();
    }
}

impl Drop for Attempts {
    fn drop(&mut self) {
        self.close();
    }
}

/// The way to one call's getter.
#[derive(Clone, Debug)]
pub struct Getter {
    table: Arc<Mutex<AttemptTable>>,
    call: u64,
    group: Arc<str>,
}

impl Getter {
    /// Starts an attempt for each key. They are reported together.
    pub(super) fn start<'a>(
        &self,
        keys: impl Iterator<Item = &'a Key>,
        deadline: Instant,
    ) -> Vec<OpenAttempt> {
        let mut started = Vec::new();
        let mut table = self.table.lock();
        for key in keys {
            let (result, receiver) = oneshot::channel();
            table.last_id += 1;
            let id = table.last_id;
            if !table.is_closed {
                let group = self.group.clone();
                table.open.insert(id, Attempt { call: self.call, group, key: key.clone(), deadline, result });
            }
            started.push(OpenAttempt { table: self.table.clone(), id, receiver });
        }
        table.wake();
        started
    }
}

/// The load's side of an attempt. Dropping it cancels the attempt.
pub(super) struct OpenAttempt {
    table: Arc<Mutex<AttemptTable>>,
    id: u64,
    receiver: oneshot::Receiver<GetterResult>,
}

impl OpenAttempt {
    /// `None` if the attempt has to pass to another caller.
    pub(super) async fn result(&mut self) -> Option<GetterResult> {
        (&mut self.receiver).await.ok()
    }
}

impl Drop for OpenAttempt {
    fn drop(&mut self) {
        self.table.lock().cancel(self.id);
    }
}
