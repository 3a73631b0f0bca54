//! The load attempts of one stream, to a client or to a node that relays them.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::task::{Context, Waker};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::caller::events::{AttemptStatus, GetterResult, KeyEvents, LoadEvent};
use crate::caller::health::{GetterHealth, Verdict};
use crate::caller::history::WantedKey;
use crate::loader::LoadError;

/// A call that has a getter.
#[derive(Clone, Debug)]
pub struct GetterCall {
    /// Its id on its stream.
    pub id: u64,
    /// The name of its group.
    pub group: Arc<str>,
    /// The number of getters that it is nested in.
    pub depth: usize,
    /// True if its getter still reports a result after the caller has left.
    pub finishes_getter: bool,
    /// True if it is no read of the application.
    pub is_uncounted: bool,
}

impl GetterCall {
    /// The call of a stream that has no others.
    #[must_use]
    pub fn only(group: Arc<str>) -> Self {
        GetterCall { id: 0, group, depth: 0, finishes_getter: false, is_uncounted: false }
    }
}

/// Asks one call to run its getter.
#[derive(Debug)]
pub struct GetterRequest {
    /// The id of the call.
    pub call: u64,
    /// The id and the key of each attempt. The keys are distinct.
    pub attempts: Vec<(u64, WantedKey)>,
    /// When the load times out.
    pub deadline: Instant,
}

/// What has happened since the stream last asked.
#[derive(Debug, Default)]
pub struct AttemptEvents {
    /// New attempts.
    pub requests: Vec<GetterRequest>,
    /// Earlier attempts whose results are no longer needed.
    pub canceled: Vec<u64>,
    /// How often the client was ejected, by group.
    pub ejections: BTreeMap<Arc<str>, u64>,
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
    /// By group, because each has its own getters.
    health: BTreeMap<Arc<str>, GetterHealth>,
    ejections: BTreeMap<Arc<str>, u64>,
    is_closed: bool,
    stream: Option<Waker>,
}

#[derive(Debug)]
struct Attempt {
    call: GetterCall,
    wanted: WantedKey,
    started: Instant,
    deadline: Instant,
    is_abandoned: bool,
    offer: u64,
    events: KeyEvents,
}

impl Attempt {
    fn status(&self, is_ejected: bool) -> AttemptStatus {
        if is_ejected {
            AttemptStatus::Ejected
        } else if self.is_abandoned {
            AttemptStatus::Abandoned
        } else {
            AttemptStatus::Active
        }
    }

    fn send_status(&self, status: AttemptStatus) {
        self.events.send(LoadEvent::Status { offer: self.offer, status });
    }

    fn send_end(&self, mut result: Option<GetterResult>) {
        if let Some(GetterResult { answer: Ok(answer), .. }) = &mut result {
            answer.is_uncounted |= self.call.is_uncounted;
        }
        self.events.send(LoadEvent::Ended { offer: self.offer, result });
    }

    /// `None` if this end says nothing about the getter.
    fn verdict(&self, result: Option<&GetterResult>) -> Option<Verdict> {
        // The client, a relaying node and the owner each have a timer for the deadline, and any may fire first.
        let timeout = self.deadline.saturating_duration_since(self.started) / 10 * 9;
        match result.map(|result| &result.answer) {
            Some(Ok(_)) => Some(Verdict::Succeeded),
            Some(Err(LoadError::Overloaded { .. })) => None,
            _ if self.started.elapsed() >= timeout => Some(Verdict::TimedOut),
            None if !self.is_abandoned => None,
            _ => Some(Verdict::Failed),
        }
    }
}

impl AttemptTable {
    fn is_ejected(&self, group: &str) -> bool {
        self.health.get(group).is_some_and(GetterHealth::is_ejected)
    }

    /// Ends an attempt. If that ejects or readmits the client, the loads of its other attempts are told.
    fn end(&mut self, id: u64, result: Option<GetterResult>) {
        let Some(attempt) = self.open.remove(&id) else { return };
        let verdict = attempt.verdict(result.as_ref());
        attempt.send_end(result);
        let Some(verdict) = verdict else { return };
        let group = attempt.call.group;
        let health = self.health.entry(group.clone()).or_default();
        let was_ejected = health.is_ejected();
        health.record(verdict, id, self.last_id);
        let is_ejected = health.is_ejected();
        if is_ejected == was_ejected {
            return;
        }
        tracing::debug!(%group, is_ejected, ?verdict, "the health of a client's getters has changed");
        for other in self.open.values().filter(|other| other.call.group == group) {
            other.send_status(other.status(is_ejected));
        }
        if is_ejected {
            *self.ejections.entry(group).or_default() += 1;
            self.wake();
        }
    }

    /// An attempt that was never reported leaves no trace, so nothing piles up for a client that does not read.
    fn cancel(&mut self, id: u64) {
        if self.open.contains_key(&id) && id <= self.last_reported {
            self.canceled.push(id);
            self.wake();
        }
        self.end(id, None);
    }

    fn abandon(&mut self, id: u64) {
        let Some(attempt) = self.open.get_mut(&id) else { return };
        attempt.is_abandoned = id <= self.last_reported;
        let attempt = &self.open[&id];
        if attempt.is_abandoned && attempt.call.finishes_getter {
            attempt.send_status(attempt.status(self.is_ejected(&attempt.call.group)));
        } else {
            self.cancel(id);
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
        for (id, Attempt { call: GetterCall { id: call, .. }, wanted, deadline, .. }) in
            self.open.range(self.last_reported + 1..)
        {
            let attempt = (*id, wanted.clone());
            let key = &wanted.key;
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
    pub fn getter(&self, call: GetterCall) -> Getter {
        Getter { table: self.0.clone(), call }
    }

    /// Takes the events since the last call. The task is woken by the next one.
    pub fn take_events(&self, cx: &Context<'_>) -> AttemptEvents {
        let mut table = self.0.lock();
        table.stream = Some(cx.waker().clone());
        AttemptEvents {
            requests: table.new_requests(),
            canceled: std::mem::take(&mut table.canceled),
            ejections: std::mem::take(&mut table.ejections),
        }
    }

    /// The group of an attempt, if it has been reported and its result is still needed.
    #[must_use]
    pub fn group_of(&self, id: u64) -> Option<Arc<str>> {
        let table = self.0.lock();
        table.open.get(&id).filter(|_| id <= table.last_reported).map(|attempt| attempt.call.group.clone())
    }

    /// True if no result is needed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.lock().open.is_empty()
    }

    /// Ends an attempt with its result, unless it was superseded.
    pub fn finish(&self, id: u64, result: GetterResult) {
        self.0.lock().end(id, Some(result));
    }

    /// Fails an attempt whose value has not arrived completely, and tells the other end not to send the rest.
    pub fn reject(&self, id: u64, error: LoadError) {
        let mut table = self.0.lock();
        table.canceled.push(id);
        table.end(id, Some(Err(error).into()));
    }

    /// Passes an attempt to another caller.
    pub fn decline(&self, id: u64) {
        self.0.lock().end(id, None);
    }

    /// Declines all attempts but the newest, and returns its id, key and deadline.
    #[must_use]
    pub fn keep_newest(&self) -> Option<(u64, WantedKey, Instant)> {
        let mut table = self.0.lock();
        while table.open.len() > 1
            && let Some((_, older)) = table.open.pop_first()
        {
            older.send_end(None);
        }
        table.open.last_key_value().map(|(id, attempt)| (*id, attempt.wanted.clone(), attempt.deadline))
    }

    /// Passes on the status that a relaying node reports for an attempt.
    pub fn set_status(&self, id: u64, status: AttemptStatus) {
        if let Some(attempt) = self.0.lock().open.get(&id) {
            attempt.send_status(status);
        }
    }

    /// Has other callers asked for the keys of these calls. Their attempts stay open only if their getters finish.
    pub fn cancel_calls(&self, calls: &HashSet<u64>) {
        let mut table = self.0.lock();
        let of_calls = table.open.iter().filter(|(_, attempt)| calls.contains(&attempt.call.id));
        let ids: Vec<u64> = of_calls.map(|(id, _)| *id).collect();
        for id in ids {
            table.abandon(id);
        }
    }

    /// Declines all attempts, including future ones.
    pub fn close(&self) {
        let mut table = self.0.lock();
        table.is_closed = true;
        for attempt in std::mem::take(&mut table.open).into_values() {
            attempt.send_end(None);
        }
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
    call: GetterCall,
}

impl Getter {
    pub(super) fn depth(&self) -> usize {
        self.call.depth
    }

    pub(super) fn is_ejected(&self) -> bool {
        self.table.lock().is_ejected(&self.call.group)
    }

    /// Starts an attempt for each key, and returns it with the key's position. They are reported together.
    pub(super) fn start(
        &self,
        offer: u64,
        keys: Vec<(WantedKey, KeyEvents)>,
        deadline: Instant,
    ) -> Vec<(usize, OpenAttempt)> {
        let mut attempts = Vec::with_capacity(keys.len());
        let started = Instant::now();
        let mut table = self.table.lock();
        let is_ejected = table.is_ejected(&self.call.group);
        for (wanted, events) in keys {
            table.last_id += 1;
            let id = table.last_id;
            let call = self.call.clone();
            let attempt = Attempt { call, wanted, started, deadline, is_abandoned: false, offer, events };
            let status = attempt.status(is_ejected);
            attempts.push((attempt.events.index, OpenAttempt { table: self.table.clone(), id, status }));
            if table.is_closed {
                attempt.send_end(None);
            } else {
                table.open.insert(id, attempt);
            }
        }
        table.wake();
        attempts
    }
}

/// The load's side of an attempt. Dropping it cancels the attempt.
#[derive(Debug)]
pub(super) struct OpenAttempt {
    table: Arc<Mutex<AttemptTable>>,
    id: u64,
    /// The last status that the load has learned.
    pub(super) status: AttemptStatus,
}

impl Drop for OpenAttempt {
    fn drop(&mut self) {
        self.table.lock().cancel(self.id);
    }
}
