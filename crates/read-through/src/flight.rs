//! Request coalescing (singleflight): one load or fetch per key and generation, shared by all Gets that wait for it.
//!
//! A flight runs in its own task, independently of its callers:
//! * each waiter leaves at its own deadline, and the flight continues for the others;
//! * a flight is cancelled when its last waiter leaves, unless it was marked to run to completion because its result is
//!   worth caching;
//! * if a flight panics, its waiters get [`WaitError::FlightLost`], and the key is released.
//!
//! Flights that start together may share a task. Each has its own [`FlightLeader`] and finishes independently.
//!
//! A purge removes the key's flight from the table ([`Flights::forget`]): Gets that are already waiting get its result,
//! and later ones start a new flight. A flight that starts just as its key is purged may still enter the table, but its
//! generation is older than the purge, so no Get joins it.
//!
//! Lock order: a shard's lock is taken last. No waiter, leader or task may be dropped while it is held, because their
//! destructors take it again.

use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;
use std::time::Duration;

use futures::task::AtomicWaker;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::Key;
use hashbrown::HashTable;
use tokio::time::Instant;

use crate::flight::ending::Ending;
use crate::generation::{Generation, PurgeState};
use crate::sync::{self, AtomicBool, AtomicUsize, Mutex, MutexGuard, shards};
use groupcache_cluster::simulation::{self, FlightInfo};
use groupcache_cluster::trace::{self, KeyValue, Span, SpanLink};

mod ending;
mod waiting;

pub(crate) use waiting::LateJoin;
pub use waiting::Waiter;

/// Shards of the table, each with a lock of its own.
const SHARDS: usize = shards(64);

/// A shard keeps room for this many flights, so that ordinary misses do not allocate it again.
const KEPT_CAPACITY: usize = 7;

/// A table of loads or of fetches. The two never share a table: two nodes that each consider the other a key's owner
/// would deadlock.
pub struct Flights<T> {
    shards: Box<[Shard<T>]>,
    running: AtomicUsize,
    limit: usize,
}

#[repr(align(128))]
struct Shard<T>(Mutex<Tables<T>>);

/// Flights that can be joined until they finish, and flights that can be joined only until they are sent. A node whose
/// lease is flapping starts both kinds for one key, and in a single map they would replace each other.
type Tables<T> = [HashTable<Arc<Flight<T>>>; 2];

struct Flight<T> {
    key: Key,
    hash: u64,
    generation: Generation,
    /// Its place among the purges of tags and prefixes.
    checkpoint: Timestamp,
    /// See [`JoinPolicy::UntilSent`].
    until_sent: bool,
    /// See [`JoinPolicy::ToOwner`].
    is_to_owner: bool,
    /// See [`JoinPolicy::Until`].
    joinable_until: Timestamp,
    /// The flight that must finish before this one is sent; it may live longer than this one.
    predecessor: Option<Weak<Flight<T>>>,
    ending: Ending<T>,
    /// Wakes the task when the flight is stopped, or gains a waiter before it is sent.
    run: AtomicWaker,
    /// The span of the load or fetch, to which the Gets that have joined refer.
    span: OnceLock<SpanLink>,
    /// The latest deadline of the Gets that have joined, in nanoseconds after `started`.
    deadline: AtomicU64,
    started: Instant,
    /// Until the flight has finished, the fields from here on change only under the shard's lock.
    waiters: AtomicUsize,
    sent: AtomicBool,
    runs_to_end: AtomicBool,
    stopped: AtomicBool,
    finished: AtomicBool,
}

/// Which flight a Get may join, and which later Gets may join the flight that it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinPolicy {
    /// Any flight of the key's current generation.
    Shared,
    /// The same, and the flight that it starts can be joined until its grant ends at this time (D2).
    Until(Timestamp),
    /// Like `Shared`, but only a fetch that was started with this policy, and so asks no zone replica (K6). One from an
    /// earlier membership may be waiting for the very peer that this node is answering.
    ToOwner,
    /// None, and no later Get may join this one (K2).
    Exclusive,
    /// A flight that is not sent yet. Only one such flight of a key is sent at a time. So the answer is never older
    /// than the Get's own call, even if a purge did not reach this node (K3).
    UntilSent,
}

impl JoinPolicy {
    /// The index in [`Tables`] of flights with this policy.
    fn table_index(self) -> usize {
        usize::from(self == JoinPolicy::UntilSent)
    }
}

/// The limit of concurrent flights is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooManyFlights;

/// Why a waiter has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitError {
    /// The waiter's own deadline passed.
    Deadline,
    /// The flight ended without a result: it panicked, or the process is stopping.
    FlightLost,
}

impl<T: Clone + Send + Sync + 'static> Flights<T> {
    /// An empty table for at most `limit` concurrent flights.
    pub fn new(limit: usize) -> Self {
        let shards = (0..SHARDS).map(|_| Shard(Mutex::default())).collect();
        Flights { shards, running: AtomicUsize::new(0), limit }
    }

    /// Joins the key's flight if `policy` allows it, or else starts one. The caller that starts a flight also gets its
    /// leader, and has to run it: the flight ends when the leader is dropped.
    pub fn join_or_start(
        self: &Arc<Self>,
        key: &Key,
        hash: u64,
        start: PurgeState,
        policy: JoinPolicy,
    ) -> Result<(Waiter<T>, Option<FlightLeader<T>>), TooManyFlights> {
        let mut shard = self.lock(hash);
        // A flight that started before the key's last purge is not joined (K1).
        let present = shard[policy.table_index()].find(hash, |flight| flight.key == *key);
        if let Some(flight) = present.filter(|flight| flight.can_join(policy, start)) {
            flight.waiters.fetch_add(1, Ordering::Relaxed);
            if !flight.sent.load(Ordering::Relaxed) {
                // It may move up in the loader's queue.
                flight.run.wake();
            }
            return Ok((Waiter::new(self.clone(), flight.clone(), start.checkpoint, true), None));
        }
        if self.running.fetch_add(1, Ordering::Relaxed) >= self.limit {
            self.running.fetch_sub(1, Ordering::Relaxed);
            return Err(TooManyFlights);
        }
        let predecessor = present.filter(|_| policy == JoinPolicy::UntilSent).cloned();
        let flight = Arc::new(Flight::new(key.clone(), hash, start, policy, predecessor.as_ref()));
        let table = &mut shard[policy.table_index()];
        let replaced = if policy == JoinPolicy::Exclusive { None } else { insert(table, flight.clone()) };
        drop(shard);
        drop(replaced);
        let flying = FlightInfo {
            generation: start.generation.to_number(),
            purged: start.last_purge.to_number(),
            shared: !flight.until_sent,
            started: flight.started,
        };
        let waiter = Waiter::new(self.clone(), flight.clone(), start.checkpoint, false);
        let leader = FlightLeader { flights: self.clone(), flight, predecessor, flying };
        Ok((waiter, Some(leader)))
    }

    /// Removes the key's flight from the table, so that no later Get joins it (K1). Its waiters stay.
    pub fn forget(&self, key: &Key, hash: u64) {
        let mut shard = self.lock(hash);
        let forgotten = shard.each_mut().map(|table| {
            let entry = table.find_entry(hash, |flight| flight.key == *key).ok()?;
            Some(entry.remove().0)
        });
        drop(shard);
        drop(forgotten);
    }

    /// Removes all flights from the table, so that no later Get joins them (S1, G2).
    pub fn forget_all(&self) {
        for shard in &self.shards {
            let forgotten = std::mem::take(&mut *shard.0.lock());
            drop(forgotten);
        }
    }

    /// The Gets that wait for those flights of the key that others can join; `None` if there is no such flight.
    pub fn waiting_for(&self, key: &Key, hash: u64) -> Option<usize> {
        let shard = self.lock(hash);
        let flights = shard.iter().filter_map(|table| table.find(hash, |flight| flight.key == *key));
        flights.map(|flight| flight.waiters.load(Ordering::Relaxed)).reduce(|one, other| one + other)
    }

    /// True if a flight that had started by this time can still be joined.
    pub(crate) fn has_any_from(&self, time: Instant) -> bool {
        let table = JoinPolicy::Shared.table_index();
        self.shards.iter().any(|shard| shard.0.lock()[table].iter().any(|flight| flight.started <= time))
    }

    /// The number of flights that have not ended, including forgotten ones.
    pub fn running(&self) -> usize {
        self.running.load(Ordering::Relaxed)
    }

    /// Frees the capacity that a burst of flights has left, and returns the memory of the table without its flights.
    pub(crate) fn shrink(&self) -> usize {
        let mut bytes = size_of_val(&*self.shards);
        for shard in &self.shards {
            for table in &mut *shard.0.lock() {
                table.shrink_to(KEPT_CAPACITY, |flight| flight.hash);
                bytes += table.allocation_size();
            }
        }
        bytes
    }

    /// Locks the shard of the key with this hash.
    fn lock(&self, hash: u64) -> MutexGuard<'_, Tables<T>> {
        self.shards[(hash >> 16) as usize % SHARDS].0.lock()
    }

    /// Marks the flight as finished, and removes it from the table if it is still the key's.
    fn remove(&self, flight: &Arc<Flight<T>>) {
        let mut shard = self.lock(flight.hash);
        flight.finished.store(true, Ordering::Relaxed);
        let stopped = flight.stopped.load(Ordering::Relaxed);
        let removed = flight.remove_from(&mut shard);
        drop(shard);
        drop(removed);
        // A stopped flight was already subtracted when it was stopped.
        self.running.fetch_sub(usize::from(!stopped), Ordering::Relaxed);
    }
}

impl<T: Clone> Flight<T> {
    fn new(
        key: Key,
        hash: u64,
        start: PurgeState,
        policy: JoinPolicy,
        predecessor: Option<&Arc<Flight<T>>>,
    ) -> Self {
        Flight {
            key,
            hash,
            generation: start.generation,
            checkpoint: start.checkpoint.at,
            until_sent: policy == JoinPolicy::UntilSent,
            is_to_owner: policy == JoinPolicy::ToOwner,
            joinable_until: if let JoinPolicy::Until(end) = policy { end } else { Timestamp::NEVER },
            predecessor: predecessor.map(Arc::downgrade),
            ending: Ending::new(),
            run: AtomicWaker::new(),
            span: OnceLock::new(),
            deadline: AtomicU64::new(0),
            started: Instant::now(),
            waiters: AtomicUsize::new(1),
            sent: AtomicBool::new(false),
            runs_to_end: AtomicBool::new(false),
            stopped: AtomicBool::new(false),
            finished: AtomicBool::new(false),
        }
    }

    /// True if a Get with this policy may join the flight. Call it under the shard's lock.
    fn can_join(&self, policy: JoinPolicy, start: PurgeState) -> bool {
        match policy {
            JoinPolicy::Exclusive => false,
            JoinPolicy::ToOwner if !self.is_to_owner => false,
            JoinPolicy::Shared | JoinPolicy::Until(_) | JoinPolicy::ToOwner => {
                self.generation >= start.last_purge && start.checkpoint.at < self.joinable_until
            }
            JoinPolicy::UntilSent => !self.sent.load(Ordering::Relaxed),
        }
    }

    /// Removes the flight from its shard if it is still the key's. If the flight that it was queued behind is still
    /// running, that one is put back, because the next flight has to wait for it. The caller drops the returned flights
    /// after it has released the shard's lock.
    fn remove_from(self: &Arc<Self>, shard: &mut Tables<T>) -> [Option<Arc<Self>>; 2] {
        let table = &mut shard[usize::from(self.until_sent)];
        let Ok(mut entry) = table.find_entry(self.hash, |present| Arc::ptr_eq(present, self)) else {
            return [None, None];
        };
        match self.predecessor.as_ref().and_then(Weak::upgrade) {
            Some(predecessor) if !predecessor.finished.load(Ordering::Relaxed) => {
                [Some(std::mem::replace(entry.get_mut(), predecessor)), None]
            }
            finished => [Some(entry.remove().0), finished],
        }
    }
}

/// Makes this the key's flight in the table, and returns the one that it replaces.
fn insert<T>(table: &mut HashTable<Arc<Flight<T>>>, flight: Arc<Flight<T>>) -> Option<Arc<Flight<T>>> {
    if let Some(present) = table.find_mut(flight.hash, |present| present.key == flight.key) {
        return Some(std::mem::replace(present, flight));
    }
    table.insert_unique(flight.hash, flight, |flight| flight.hash);
    None
}

/// The handle that runs a flight. However the flight ends, the key is released before any waiter is woken. If it is
/// dropped without a result, the waiters get [`WaitError::FlightLost`].
pub struct FlightLeader<T: Clone + Send + Sync + 'static> {
    flights: Arc<Flights<T>>,
    flight: Arc<Flight<T>>,
    /// The flight that this one is queued behind: see [`JoinPolicy::UntilSent`].
    predecessor: Option<Arc<Flight<T>>>,
    /// Reported to the simulation's checkers.
    flying: FlightInfo,
}

impl<T: Clone + Send + Sync + 'static> FlightLeader<T> {
    /// True if Gets may join the flight even after it was sent.
    pub fn is_joinable_when_sent(&self) -> bool {
        !self.flight.until_sent
    }

    /// The latest deadline of the flight's Gets; see [`Waiter::extend_deadline`].
    pub fn deadline(&self) -> Instant {
        self.flight.started + Duration::from_nanos(self.flight.deadline.load(Ordering::Relaxed))
    }

    /// The number of Gets that wait for the flight.
    pub fn waiters(&self) -> usize {
        self.flight.waiters.load(Ordering::Relaxed)
    }

    /// Tells the simulation which flight's load begins now.
    pub fn report_to_simulation(&self) {
        simulation::record_flight(self.flying);
    }

    /// True while the flight that this one is queued behind has not finished.
    pub fn is_queued(&self) -> bool {
        self.predecessor.as_ref().is_some_and(|predecessor| !predecessor.finished.load(Ordering::Relaxed))
    }

    /// Waits for the flight that this one is queued behind, if there is one.
    pub async fn wait_for_predecessor(&self) {
        if let Some(predecessor) = &self.predecessor {
            predecessor.ending.wait().await;
        }
    }

    /// Marks the flight as sent. With `run_to_end` it is no longer stopped when its last waiter leaves. Returns false
    /// if the flight was already stopped: then nothing may be sent.
    pub fn mark_sent(&self, run_to_end: bool) -> bool {
        let _shard = self.flights.lock(self.flight.hash);
        let stopped = self.flight.stopped.load(Ordering::Relaxed);
        self.flight.sent.store(!stopped, Ordering::Relaxed);
        self.flight.runs_to_end.store(run_to_end && !stopped, Ordering::Relaxed);
        !stopped
    }

    /// False once the flight was stopped because its last waiter left.
    pub fn is_active(&self) -> bool {
        !self.flight.stopped.load(Ordering::Relaxed)
    }

    async fn wait_until_stopped(&self) {
        poll_fn(|cx| {
            // A flight that runs to its end is never stopped.
            if !self.flight.runs_to_end.load(Ordering::Relaxed) {
                self.flight.run.register(cx.waker());
            }
            if self.is_active() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Ends the flight, and gives the result to all its waiters.
    pub fn finish(self, result: T) {
        self.flight.ending.set_result(result);
    }
}

impl<T: Clone + Send + Sync + 'static> Drop for FlightLeader<T> {
    fn drop(&mut self) {
        self.flights.remove(&self.flight);
        self.flight.ending.end();
    }
}

/// Runs flights that started together in a task that none of their callers can cancel.
pub fn spawn_flights(run: impl Future<Output = ()> + Send + 'static) {
    // Boxed first: each future that wraps another one would reserve space for it twice.
    let run = trace::inherit(simulation::limit_to_leader(Box::pin(run)));
    sync::spawn(async move {
        run.await;
    });
}

/// Starts a single span for flights that share a call.
pub fn start_span<'a, T: Clone + Send + Sync + 'static>(
    name: &'static str,
    group: &Arc<str>,
    leaders: impl ExactSizeIterator<Item = &'a FlightLeader<T>>,
) -> Span {
    let span = Span::internal(name);
    let keys = i64::try_from(leaders.len()).unwrap_or(i64::MAX);
    span.note(|| [KeyValue::new(trace::GROUP, Arc::clone(group)), KeyValue::new("groupcache.keys", keys)]);
    for (leader, link) in leaders.zip(std::iter::from_fn(|| span.link())) {
        leader.flight.span.get_or_init(|| link);
    }
    span
}

/// Runs a step while any of the flights is active. Drops the step and returns `None` once all were stopped.
pub async fn while_active<'a, T, S>(
    leaders: impl Iterator<Item = &'a FlightLeader<T>>,
    step: impl Future<Output = S>,
) -> Option<S>
where
    T: Clone + Send + Sync + 'static,
{
    // Waiting for one after the other is enough: a stopped flight stays stopped.
    let stopped = async {
        for leader in leaders {
            leader.wait_until_stopped().await;
        }
    };
    tokio::select! {
        biased;
        done = step => Some(done),
        () = stopped => None,
    }
}

#[cfg(test)]
#[cfg(feature = "shuttle")]
mod schedules;
#[cfg(test)]
mod tests;
