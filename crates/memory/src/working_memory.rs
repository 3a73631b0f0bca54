//! The working memory: one pool for connections, their buffers, their calls, and the values in flight.
//!
//! Most uses may take only a multiple of what they leave free, so none can take all of it. Values and the concurrent
//! calls of HTTP/2 also have a ceiling. As the memory fills, optional uses stop first, then streams pause, and then
//! waiting Gets, new clients and new calls are refused.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, timeout_at};

use crate::byte_counter::{ByteCounter, CountedBytes};
use crate::holders::{Demand, Holders, RECLAIM_DELAY};
use crate::refusals::{Reason, Refusals};
use crate::retry::retry_until;

/// The last 1/16 of the memory is for the calls of open connections. Whatever may wait for long leaves it free.
const RESERVE_DIVISOR: usize = 16;

/// Other nodes and invalidations have a floor beside the limit, of 1/8 of it. So clients cannot cut a node off from its
/// cluster, and reads cannot delay a Remove. Invalidations may take half of it.
const FLOOR_DIVISOR: usize = 8;

/// Loads may always take 1/16 of the memory, so that idle connections cannot stop them.
const MIN_LOADS_DIVISOR: usize = 16;

/// Beyond that, they take at most two thirds of what the other uses leave. So a source that hangs stops neither
/// invalidations nor new connections.
const LOADS_PER_FREE_BYTE: usize = 2;

/// All values together take at most three quarters of what the other uses leave, and so do waiting calls.
const BYTES_PER_FREE_BYTE: usize = 3;

/// The further calls of HTTP/2 connections cannot be paused and may wait for long, while hundreds of clients connect.
/// So they take at most 1/5 of a large memory.
const MAX_EXTRA_CALLS_DIVISOR: usize = 5;

/// Values take at most a third of a large memory, because those that overdraw it come on top.
const MAX_VALUES_DIVISOR: usize = 3;

/// What ordinary work needs of these two, however small the memory is.
const MIN_EXTRA_CALLS_BYTES: usize = 8 << 20;
const MIN_VALUES_BYTES: usize = 10 << 20;

/// The share of waiting calls is at least 1/8 of the memory.
const MIN_CALLS_DIVISOR: usize = 8;

/// The calls that wait for one thing may always take 1/256 of the memory.
const MIN_WAITING_DIVISOR: usize = 256;

/// What a client may send of a request that is not read yet. The streams of one connection can then fill about a
/// quarter of the memory.
const WINDOW_DIVISOR: usize = 512;
const MIN_WINDOW_BYTES: usize = 64 << 10;
const MAX_WINDOW_BYTES: usize = 1 << 20;

/// The large windows of loaders take at most a fifth of what the other uses leave.
const FREE_BYTES_PER_WINDOW_BYTE: usize = 4;

/// No caller waits for a refresh, so those of a failing source leave most of the memory to calls.
const FREE_BYTES_PER_REFRESH_BYTE: usize = 4;

/// Empty buffers may take 1/8 of the memory.
const SPARE_DIVISOR: usize = 8;

/// The records of refused streams may take 1/32 of the memory.
const REFUSED_STREAMS_DIVISOR: usize = 32;

/// Connections ask for a loan when they leave less than 1/4 of the memory without it to calls. Send buffers leave as
/// much.
const HEADROOM_DIVISOR: usize = 4;

/// Connections keep optional memory for their whole life only while less than 1/4 of the memory is in use.
const MOSTLY_FREE_DIVISOR: usize = 4;

/// Connections also ask for a loan when calls leave less than this to further connections.
const MIN_ROOM_BYTES: usize = 128 << 10;

/// Loans change in steps of this size, because each change resizes caches.
const LOAN_STEP_BYTES: usize = 4 << 20;

/// How long [`WorkingMemory::wait_for_headroom`] waits. Longer, a slow source would hold up the reads of other groups.
const MAX_HEADROOM_WAIT: Duration = Duration::from_secs(1);

/// What memory is used for, which decides how much of it is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The connection of an application, and what lasts as long: its open streams and tracked keys.
    Client,
    /// The connection of another node, or of the operator.
    Peer,
    /// A call in progress, or an incomplete request.
    Call,
    /// A call that removes keys.
    Invalidation,
    /// What a load or a call to another node holds beside its value.
    Load,
    /// Refreshes that wait in a queue.
    Refresh,
    /// A large flow-control window of a call to a loader. Small ones also work.
    LoaderWindow,
    /// The tables for which the caches have no room.
    Tables,
    /// What an HTTP/2 connection keeps of the streams that it has refused.
    RefusedStreams,
    /// Encoded responses that have no send permit.
    Output,
    /// Responses that wait in the kernel for slow clients. If there is no memory, they wait with their permits instead.
    Socket,
    /// What a [budget](crate::budget) holds beyond its floor.
    Value,
    /// Empty buffers that are kept for reuse. They are freed within a second, so they do not count against other uses.
    Spare,
}

/// The working memory. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct WorkingMemory(Arc<Counters>);

#[derive(Debug, Default)]
struct Counters {
    /// The limit without the loan.
    limit: AtomicUsize,
    loan: AtomicUsize,
    may_borrow_more: AtomicBool,
    /// By [`Purpose`].
    bytes: [ByteCounter; Purpose::Spare as usize + 1],
    /// The part of the calls that their connections run beside another.
    extra_calls: ByteCounter,
    covers_sockets: AtomicBool,
    refusals: Refusals,
    holders: Holders,
    /// Each is held by the first of those that wait.
    first_call: Mutex<()>,
    first_invalidation: Mutex<()>,
    first_for_headroom: Mutex<()>,
    shortage: Notify,
    loan_needed: Notify,
}

impl WorkingMemory {
    /// Memory that refuses nothing until it is given a limit.
    #[must_use]
    pub fn unlimited() -> Self {
        WorkingMemory(Arc::new(Counters { limit: AtomicUsize::new(usize::MAX), ..Counters::default() }))
    }

    /// The highest limit that stays within `bytes` together with the floor of other nodes and invalidations.
    #[must_use]
    pub fn limit_within(bytes: u64) -> u64 {
        bytes - bytes.div_ceil(FLOOR_DIVISOR as u64 + 1)
    }

    /// Changes the limit. What is already charged stays.
    pub fn set_limit(&self, bytes: u64) {
        self.0.limit.store(usize::try_from(bytes).unwrap_or(usize::MAX), Ordering::Relaxed);
        if self.is_low() {
            self.0.shortage.notify_waiters();
        }
    }

    /// Makes the kernel's buffers of new connections count. Slow clients then get fewer large values at a time.
    pub fn cover_sockets(&self) {
        self.0.covers_sockets.store(true, Ordering::Relaxed);
    }

    /// Whether the kernel's buffers count.
    #[must_use]
    pub fn covers_sockets(&self) -> bool {
        self.0.covers_sockets.load(Ordering::Relaxed)
    }

    /// The limit in bytes, with the loan.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.own_limit().saturating_add(self.loan())
    }

    /// The limit together with the floor of other nodes and invalidations.
    #[must_use]
    pub fn ceiling(&self) -> usize {
        self.limit().saturating_add(self.own_limit() / FLOOR_DIVISOR)
    }

    /// What the node has refused, for lack of this memory or for other reasons.
    #[must_use]
    pub fn refusals(&self) -> &Refusals {
        &self.0.refusals
    }

    /// The clients for which the node waits while they hold some of this memory.
    #[must_use]
    pub fn holders(&self) -> &Holders {
        &self.0.holders
    }

    /// The memory that should be borrowed from the caches. A backlog of calls alone does not raise it.
    #[must_use]
    pub fn wanted_loan(&self) -> usize {
        let own = self.own_limit();
        let connections = self.used_for(Purpose::Client);
        let needed = connections + connections / (RESERVE_DIVISOR - 1) + own / HEADROOM_DIVISOR;
        let taken = self.taken();
        let with_room = taken + taken / (RESERVE_DIVISOR - 1) + 2 * MIN_ROOM_BYTES;
        let in_use = with_room.saturating_sub(own).next_multiple_of(LOAN_STEP_BYTES);
        // A backlog that came before the connections must not lock them out. It never gets more than they hold.
        let is_crowded = self.unreserved() < MIN_ROOM_BYTES;
        let most = if is_crowded {
            self.loan().max(connections / LOAN_STEP_BYTES * LOAN_STEP_BYTES)
        } else {
            self.loan()
        };
        needed.saturating_sub(own).next_multiple_of(LOAN_STEP_BYTES).max(in_use.min(most))
    }

    /// Adds memory that the caches have freed to the limit, in place of the last loan.
    pub fn set_loan(&self, bytes: usize) {
        self.0.loan.store(bytes, Ordering::Relaxed);
    }

    /// Tells new connections whether it is worth waiting for a larger loan.
    pub fn set_may_borrow_more(&self, may: bool) {
        self.0.may_borrow_more.store(may, Ordering::Relaxed);
    }

    /// Waits until the loan may be too small.
    pub async fn loan_needed(&self) {
        self.0.loan_needed.notified().await;
    }

    /// The bytes that count against the limit.
    #[must_use]
    pub fn taken(&self) -> usize {
        self.0.bytes[..Purpose::Spare as usize].iter().map(ByteCounter::total).sum()
    }

    /// A charge of no bytes yet.
    #[must_use]
    pub fn charge(&self, purpose: Purpose) -> Charge {
        Charge { budget: self.clone(), purpose, counted: self.counter(purpose).part() }
    }

    /// A charge of `bytes`, if they are available.
    #[must_use]
    pub fn try_charge(&self, purpose: Purpose, bytes: usize) -> Option<Charge> {
        let mut charge = self.charge(purpose);
        charge.try_resize(bytes).then_some(charge)
    }

    /// Waits for the memory for a call or an invalidation. `None` at the deadline, which counts as a refusal.
    pub async fn wait_for(&self, purpose: Purpose, bytes: usize, deadline: Instant) -> Option<Charge> {
        let first =
            if purpose == Purpose::Invalidation { &self.0.first_invalidation } else { &self.0.first_call };
        let mut charge = self.charge(purpose);
        let since = Instant::now();
        let attempt = || {
            let fits = charge.try_resize(bytes);
            if !fits && since.elapsed() >= RECLAIM_DELAY {
                self.reclaim(bytes, Some(deadline));
            }
            fits
        };
        if !self.wait_until(first, deadline, attempt).await {
            self.0.refusals.count(Reason::Memory);
            return None;
        }
        Some(charge)
    }

    /// Waits for a moment while other calls hold most of the memory. It is for a read that takes far less before it
    /// starts, and would be refused afterwards. Behind slow clients it starts, so that it can reclaim their memory.
    pub async fn wait_for_headroom(&self) {
        if self.has_headroom() {
            return;
        }
        let deadline = Instant::now() + MAX_HEADROOM_WAIT;
        let room = (self.own_limit() / RESERVE_DIVISOR) as u64;
        let demand = Demand { bytes: 0, room, since: Instant::now(), deadline: Some(deadline) };
        let is_ready = || self.has_headroom() || self.0.holders.could_reclaim(demand, true);
        // At the deadline the usual rules decide.
        self.wait_until(&self.0.first_for_headroom, deadline, is_ready).await;
    }

    /// Asks slow clients for memory when none is free. False if they have none.
    fn reclaim(&self, bytes: usize, deadline: Option<Instant>) -> bool {
        self.0.holders.reclaim(Demand { bytes: bytes as u64, room: 0, since: Instant::now(), deadline })
    }

    /// Waits behind the others who need `first`, and then until `is_ready`. False at the deadline.
    async fn wait_until(&self, first: &Mutex<()>, deadline: Instant, is_ready: impl FnMut() -> bool) -> bool {
        let _timer = self.0.refusals.begin_wait();
        let wait = async {
            let _turn = first.lock().await;
            retry_until(is_ready).await;
        };
        timeout_at(deadline, wait).await.is_ok()
    }

    /// Whether at most the reserve for calls is free.
    #[must_use]
    pub fn is_low(&self) -> bool {
        self.free() < self.limit() / RESERVE_DIVISOR
    }

    /// Whether calls take less than half of what the other uses leave. Beyond that, streams and pipelines start no
    /// further calls, so they stay within [`Self::allows_waiting`] and [`Self::allows_waiting_call`].
    #[must_use]
    pub fn allows_backlog(&self) -> bool {
        self.used_for(Purpose::Call) < self.free()
    }

    /// Whether the calls that wait for one thing, such as a group's source, may hold this much: no more than they leave
    /// free.
    #[must_use]
    pub fn allows_waiting(&self, bytes: usize) -> bool {
        bytes <= self.own_limit() / MIN_WAITING_DIVISOR || bytes <= self.unreserved()
    }

    /// Whether a burst of calls may exceed that for a moment. It leaves as much to new clients as the reserve has.
    #[must_use]
    pub fn allows_burst(&self) -> bool {
        self.unreserved() > self.own_limit() / RESERVE_DIVISOR
    }

    /// Whether calls hold less than their share, so that another may wait although its client cannot be paused. Values
    /// and send buffers come and go, so they cannot reduce that share to nothing.
    #[must_use]
    pub fn allows_waiting_call(&self) -> bool {
        let calls = self.used_for(Purpose::Call);
        calls < self.own_limit() / MIN_CALLS_DIVISOR || calls / BYTES_PER_FREE_BYTE < self.unreserved()
    }

    /// Whether a connection may start a call beside another.
    #[must_use]
    pub fn allows_extra_call(&self) -> bool {
        self.0.extra_calls.total() < (self.own_limit() / MAX_EXTRA_CALLS_DIVISOR).max(MIN_EXTRA_CALLS_BYTES)
            && self.allows_waiting_call()
            && !self.is_low()
    }

    /// Counts the charge of such a call until the result is dropped.
    #[must_use]
    pub fn count_extra_call(&self, bytes: usize) -> CountedBytes {
        let mut counted = self.0.extra_calls.part();
        counted.resize(bytes);
        counted
    }

    /// The flow-control window of a request.
    #[must_use]
    pub fn request_window(&self) -> usize {
        (self.own_limit() / WINDOW_DIVISOR).clamp(MIN_WINDOW_BYTES, MAX_WINDOW_BYTES)
    }

    /// How much more all values together may take.
    pub(crate) fn free_for_values(&self) -> usize {
        let values = self.used_for(Purpose::Value);
        let shared = self.unreserved().saturating_add(values);
        let most = (shared - shared / (BYTES_PER_FREE_BYTE + 1))
            .min((self.own_limit() / MAX_VALUES_DIVISOR).max(MIN_VALUES_BYTES));
        most.saturating_sub(values).min(self.unreserved())
    }

    /// Whether a connection may take optional memory that it cannot return.
    #[must_use]
    pub fn is_mostly_free(&self) -> bool {
        self.taken() < self.limit() / MOSTLY_FREE_DIVISOR
    }

    /// Whether so much output is unsent that streams must pause.
    #[must_use]
    pub fn is_congested(&self) -> bool {
        let output = self.used_for(Purpose::Output);
        output > self.limit() / RESERVE_DIVISOR && output > self.free()
    }

    /// Waits until a connection or a call is refused.
    pub async fn shortage(&self) {
        self.0.shortage.notified().await;
    }

    fn own_limit(&self) -> usize {
        self.0.limit.load(Ordering::Relaxed)
    }

    fn loan(&self) -> usize {
        self.0.loan.load(Ordering::Relaxed)
    }

    fn has_headroom(&self) -> bool {
        let own = self.own_limit();
        self.used_for(Purpose::Call) < own / RESERVE_DIVISOR || self.unreserved() > own / HEADROOM_DIVISOR
    }

    fn expects_loan(&self) -> bool {
        self.0.may_borrow_more.load(Ordering::Relaxed) && self.wanted_loan() > self.loan()
    }

    fn free(&self) -> usize {
        self.limit().saturating_sub(self.taken())
    }

    /// What is free beside the reserve.
    fn unreserved(&self) -> usize {
        self.free().saturating_sub(self.limit() / RESERVE_DIVISOR)
    }

    /// The bytes that are charged for one purpose. Those of clients and peers are counted together.
    #[must_use]
    pub fn used_for(&self, purpose: Purpose) -> usize {
        self.counter(purpose).total()
    }

    fn counter(&self, purpose: Purpose) -> &ByteCounter {
        let purpose = if purpose == Purpose::Peer { Purpose::Client } else { purpose };
        &self.0.bytes[purpose as usize]
    }

    /// Asks for a loan if connections have outgrown the last one.
    fn note_growth(&self, purpose: Purpose) {
        if purpose == Purpose::Client && self.wanted_loan() > self.loan() {
            self.0.loan_needed.notify_one();
        }
    }

    fn is_exceeded_for(&self, purpose: Purpose) -> bool {
        let limit = self.limit();
        match purpose {
            Purpose::Client => self.is_low(),
            Purpose::Peer => self.taken() > self.ceiling(),
            Purpose::Invalidation if self.used_for(purpose) <= self.own_limit() / FLOOR_DIVISOR / 2 => false,
            Purpose::Call | Purpose::Invalidation | Purpose::Output | Purpose::Tables | Purpose::Value => {
                self.taken() > limit
            }
            Purpose::Load if self.used_for(purpose) <= limit / MIN_LOADS_DIVISOR => false,
            Purpose::Load => self.used_for(purpose) / LOADS_PER_FREE_BYTE > self.free(),
            Purpose::RefusedStreams => self.used_for(purpose) > limit / REFUSED_STREAMS_DIVISOR,
            Purpose::Socket => self.free() < limit / HEADROOM_DIVISOR,
            Purpose::LoaderWindow => self.used_for(purpose) > self.free() / FREE_BYTES_PER_WINDOW_BYTE,
            Purpose::Refresh => self.used_for(purpose) > self.free() / FREE_BYTES_PER_REFRESH_BYTE,
            Purpose::Spare => self.taken() > limit / 2 || self.used_for(purpose) > limit / SPARE_DIVISOR,
        }
    }
}

/// Working memory that counts until this is dropped.
#[derive(Debug)]
pub struct Charge {
    budget: WorkingMemory,
    purpose: Purpose,
    counted: CountedBytes,
}

impl Charge {
    /// The memory that it is a part of.
    #[must_use]
    pub fn budget(&self) -> &WorkingMemory {
        &self.budget
    }

    /// Its size.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.counted.bytes()
    }

    /// Counts the same bytes for another purpose.
    pub fn set_purpose(&mut self, purpose: Purpose) {
        if purpose != self.purpose {
            let mut moved = self.budget.charge(purpose);
            moved.resize(self.bytes());
            *self = moved;
        }
    }

    /// Moves `bytes` of it into a charge of their own.
    #[must_use]
    pub fn split_off(&mut self, bytes: usize) -> Charge {
        let mut part = self.budget.charge(self.purpose);
        part.resize(bytes);
        self.resize(self.bytes() - bytes);
        part
    }

    /// Changes the size, even beyond the limit: for memory that is already in use.
    pub fn resize(&mut self, bytes: usize) {
        let grows = bytes > self.bytes();
        self.counted.resize(bytes);
        if grows {
            self.budget.note_growth(self.purpose);
        }
    }

    /// Changes the size if the memory is available; otherwise returns false.
    #[must_use]
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        let Charge { budget, purpose, counted } = self;
        let fits = counted.try_resize(bytes, |_| {
            budget.note_growth(*purpose);
            !budget.is_exceeded_for(*purpose)
        });
        if !fits && matches!(purpose, Purpose::Client | Purpose::Peer | Purpose::Call | Purpose::Output) {
            budget.0.shortage.notify_waiters();
        }
        fits
    }

    /// Like [`Self::try_resize`], by `more` bytes.
    #[must_use]
    pub fn try_grow(&mut self, more: usize) -> bool {
        self.try_resize(self.bytes() + more)
    }

    /// The same for a connection, which waits while the caches or slow clients are making room for it.
    #[must_use]
    pub async fn grow_with_loan(&mut self, more: usize) -> bool {
        let mut has_grown = false;
        retry_until(|| {
            has_grown = self.try_grow(more);
            has_grown || !(self.budget.expects_loan() || self.budget.reclaim(more, None))
        })
        .await;
        has_grown
    }

    /// Charges for this many multiplexed calls of one connection, and returns whether it may start another. It may
    /// always run one, whose end is also its signal to ask again.
    pub fn admits_after(&mut self, calls: usize) -> bool {
        self.resize(calls * MULTIPLEXED_CALL_BYTES);
        calls == 0 || self.budget.allows_backlog()
    }
}

/// The memory of a call on a stream, or of a Redis command: its future, and a small result.
pub const MULTIPLEXED_CALL_BYTES: usize = 8 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_memory_for_calls_and_neither_locks_out_a_peer() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(160);
        let fill = |purpose| std::iter::from_fn(|| budget.try_charge(purpose, 1)).collect::<Vec<_>>();
        let charges = [Purpose::Spare, Purpose::Client, Purpose::Call, Purpose::Peer].map(fill);
        assert_eq!(charges.each_ref().map(Vec::len), [20, 150, 10, 20]);
        drop(charges);
        assert_eq!(budget.taken(), 0);
    }

    #[test]
    fn one_stream_takes_half_of_the_budget_and_another_still_runs_a_call() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(100 * MULTIPLEXED_CALL_BYTES as u64);
        let mut streams = [Purpose::Call; 2].map(|purpose| budget.charge(purpose));
        let started = streams.each_mut().map(|stream| (0..100).find(|calls| !stream.admits_after(*calls)));
        assert_eq!(started, [Some(50), Some(1)]);
    }

    /// Catches: values that are left with their floors for as long as there are many idle connections.
    #[test]
    fn values_find_memory_beside_connections_that_live_on_a_loan() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(32 << 20);
        let mut connections = budget.charge(Purpose::Client);
        for mib in 1..=150 {
            connections.resize(mib << 20);
            budget.set_loan(budget.wanted_loan());
            assert!(budget.free_for_values() >= 5 << 20, "beside {mib} MiB");
        }
    }

    /// Catches: a Remove that waits behind reads, or fails because they have taken the memory.
    #[tokio::test(start_paused = true)]
    async fn a_call_waits_for_memory_until_its_deadline_and_an_invalidation_passes_it() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(160);
        let reads = budget.try_charge(Purpose::Call, 160).unwrap();
        let after = |seconds| Instant::now() + Duration::from_secs(seconds);
        let mut patient = std::pin::pin!(budget.wait_for(Purpose::Call, 10, after(30)));
        assert!(futures::poll!(&mut patient).is_pending());
        assert!(budget.wait_for(Purpose::Invalidation, 10, after(0)).await.is_some());
        assert!(budget.wait_for(Purpose::Call, 10, after(1)).await.is_none());
        drop(reads);
        assert!(patient.await.is_some());
        let counts: Vec<_> = budget.refusals().tallies().filter(|(_, tally)| tally.count > 0).collect();
        assert!(matches!(counts[..], [("memory", tally)] if tally.count == 1), "{counts:?}");
    }

    #[test]
    fn connections_borrow_memory_and_return_it_when_no_call_uses_it() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(16 << 20);
        let backlog = budget.try_charge(Purpose::Call, 16 << 20).unwrap();
        assert_eq!(budget.wanted_loan(), 0);
        drop(backlog);
        let connect = |_| {
            budget.set_loan(budget.wanted_loan());
            budget.try_charge(Purpose::Client, 1 << 20).unwrap()
        };
        drop((0..200).map(connect).collect::<Vec<_>>());
        let backlog = budget.try_charge(Purpose::Call, 17 << 20).unwrap();
        assert_eq!(budget.wanted_loan(), 4 << 20);
        drop(backlog);
        assert_eq!(budget.wanted_loan(), 0);
    }

    #[test]
    fn connections_that_follow_a_backlog_borrow_up_to_what_they_hold() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(16 << 20);
        let mut backlog = budget.try_charge(Purpose::Call, 10 << 20).unwrap();
        let _connections = budget.try_charge(Purpose::Client, 5 << 20).unwrap();
        for _ in 0..3 {
            budget.set_loan(budget.wanted_loan());
            assert_eq!(budget.limit(), 20 << 20);
            backlog.resize(15 << 20);
        }
    }

    /// Catches: a burst of clients that is refused in the milliseconds which the caches need to make room.
    #[tokio::test(start_paused = true)]
    async fn a_connection_waits_only_for_a_loan_that_may_come() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(16 << 20);
        let mut connections = budget.try_charge(Purpose::Client, 15 << 20).unwrap();
        assert!(!connections.grow_with_loan(1).await);
        budget.set_may_borrow_more(true);
        let mut waiting = std::pin::pin!(connections.grow_with_loan(1));
        assert!(futures::poll!(&mut waiting).is_pending());
        budget.set_loan(budget.wanted_loan());
        assert!(waiting.await);
    }

    /// Catches: a source that hangs and so stops all calls, and idle connections that stop all loads.
    #[test]
    fn loads_leave_room_for_calls_and_have_a_part_of_their_own() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(16 << 20);
        let fill = |purpose| std::iter::from_fn(|| budget.try_charge(purpose, 1 << 20)).collect::<Vec<_>>();
        let charges = [fill(Purpose::Load), fill(Purpose::Call)];
        assert_eq!(charges.map(|charges| charges.len()), [10, 6]);
        let charges = [fill(Purpose::Client), fill(Purpose::Load)];
        assert_eq!(charges.map(|charges| charges.len()), [15, 1]);
    }
}
