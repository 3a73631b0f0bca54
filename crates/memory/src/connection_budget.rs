//! The part of the memory account that no class is guaranteed. It is for the connections of all ports, their buffers,
//! and their calls in progress, and the classes borrow from it.
//!
//! Nothing queues for it. As it fills, optional uses stop first, then new clients are refused, and then new calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::sync::Notify;

use crate::byte_counter::{ByteCounter, CountedBytes};

/// New connections of clients leave 1/16 of the budget to the calls of those that are open.
const RESERVE_DIVISOR: usize = 16;

/// Other nodes may exceed the budget by 1/8, so that clients cannot cut a node off from its cluster.
const PEER_OVERDRAFT_DIVISOR: usize = 8;

/// Loads and batches may each always take 1/16 of the budget, so that idle connections cannot stop them.
const MIN_LOADS_DIVISOR: usize = 16;

/// Beyond that, batches take at most half of what the other uses leave, and loads two thirds. So a source that hangs
/// stops neither invalidations nor new connections.
const LOADS_PER_FREE_BYTE: usize = 2;

/// Empty buffers may take 1/8 of the budget.
const SPARE_DIVISOR: usize = 8;

/// The records of refused streams may take 1/32 of the budget.
const REFUSED_STREAMS_DIVISOR: usize = 32;

/// Send buffers leave 1/8 of the budget free.
const SOCKET_RESERVE_DIVISOR: usize = 8;

/// The classes of the memory account leave 1/16 of the budget's own memory to new connections. It must be less than
/// the headroom, which is all that a loan keeps free.
const BORROWING_RESERVE_DIVISOR: usize = 16;

/// Connections ask for a loan when they leave less than 1/4 of the budget's own memory to calls.
const HEADROOM_DIVISOR: usize = 4;

/// Connections keep optional memory for their whole life only while less than 1/4 of the budget is in use.
const MOSTLY_FREE_DIVISOR: usize = 4;

/// Loans change in steps of this size, because each change resizes caches.
const LOAN_STEP_BYTES: usize = 4 << 20;

/// What memory is used for, which decides how much of it is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The connection of an application, and what lasts as long: its open streams and tracked keys.
    Client,
    /// The connection of another node, or of the operator.
    Peer,
    /// A call in progress, or an incomplete request.
    Call,
    /// What a load or a call to another node holds, beside the values that a class covers.
    Load,
    /// The keys of a GetMany that waits for loads.
    Batch,
    /// The tables for which the caches have no room.
    Tables,
    /// What an HTTP/2 connection keeps of the streams that it has refused.
    RefusedStreams,
    /// Encoded responses that have no send permit.
    Output,
    /// Responses that wait in the kernel for slow clients. If there is no memory, they wait with their permits instead.
    Socket,
    /// What a class of the memory account holds beyond its guaranteed part.
    Borrowed,
    /// Empty buffers that are kept for reuse. They are freed within a second, so they do not count against other uses.
    Spare,
}

/// The budget. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct ConnectionBudget(Arc<Counters>);

#[derive(Debug, Default)]
struct Counters {
    /// The limit without the loan.
    limit: AtomicUsize,
    loan: AtomicUsize,
    connections: ByteCounter,
    calls: ByteCounter,
    loads: ByteCounter,
    batches: ByteCounter,
    tables: ByteCounter,
    refused_streams: ByteCounter,
    output: ByteCounter,
    sockets: ByteCounter,
    covers_sockets: AtomicBool,
    borrowed: ByteCounter,
    spare: ByteCounter,
    shortage: Notify,
    loan_needed: Notify,
}

impl ConnectionBudget {
    /// A budget that refuses nothing until it is given a limit.
    #[must_use]
    pub fn unlimited() -> Self {
        ConnectionBudget(Arc::new(Counters { limit: AtomicUsize::new(usize::MAX), ..Counters::default() }))
    }

    /// The highest limit with which the budget stays within `bytes`, even if other nodes exceed it.
    #[must_use]
    pub fn limit_within(bytes: u64) -> u64 {
        bytes - bytes.div_ceil(PEER_OVERDRAFT_DIVISOR as u64 + 1)
    }

    /// Changes the limit. What is already charged stays.
    pub fn set_limit(&self, bytes: u64) {
        self.0.limit.store(usize::try_from(bytes).unwrap_or(usize::MAX), Ordering::Relaxed);
        if self.is_low() {
            self.0.shortage.notify_waiters();
        }
    }

    /// Makes the kernel's send buffers of new connections count. Slow clients then get fewer large values at a time.
    pub fn cover_sockets(&self) {
        self.0.covers_sockets.store(true, Ordering::Relaxed);
    }

    /// Whether send buffers count.
    #[must_use]
    pub fn covers_sockets(&self) -> bool {
        self.0.covers_sockets.load(Ordering::Relaxed)
    }

    /// The limit in bytes, with the loan.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.0.limit.load(Ordering::Relaxed).saturating_add(self.loan())
    }

    /// The most that it grants: other nodes may exceed the limit.
    #[must_use]
    pub fn ceiling(&self) -> usize {
        let limit = self.limit();
        limit.saturating_add(limit / PEER_OVERDRAFT_DIVISOR)
    }

    /// The memory that the budget should borrow from the caches. Only connections raise it, not a backlog of calls.
    #[must_use]
    pub fn wanted_loan(&self) -> usize {
        let own = self.0.limit.load(Ordering::Relaxed);
        let connections = self.used_for(Purpose::Client);
        let needed = connections + connections / (RESERVE_DIVISOR - 1) + own / HEADROOM_DIVISOR;
        let in_use = self.taken().saturating_sub(own).min(self.loan());
        needed.saturating_sub(own).next_multiple_of(LOAN_STEP_BYTES).max(in_use)
    }

    /// Adds memory that the caches have freed to the limit, in place of the last loan.
    pub fn set_loan(&self, bytes: usize) {
        self.0.loan.store(bytes, Ordering::Relaxed);
    }

    /// Waits until the loan may be too small.
    pub async fn loan_needed(&self) {
        self.0.loan_needed.notified().await;
    }

    /// The bytes that count against the limit.
    #[must_use]
    pub fn taken(&self) -> usize {
        self.used_for(Purpose::Client)
            + self.used_for(Purpose::Call)
            + self.used_for(Purpose::Load)
            + self.used_for(Purpose::Batch)
            + self.used_for(Purpose::Tables)
            + self.used_for(Purpose::RefusedStreams)
            + self.used_for(Purpose::Output)
            + self.used_for(Purpose::Socket)
            + self.used_for(Purpose::Borrowed)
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

    /// Whether at most the reserve for calls is free.
    #[must_use]
    pub fn is_low(&self) -> bool {
        self.free() < self.limit() / RESERVE_DIVISOR
    }

    /// Whether calls take less than half of what the other uses leave. Beyond that, no client may add to a backlog, so
    /// that the others are still served.
    #[must_use]
    pub fn allows_backlog(&self) -> bool {
        self.used_for(Purpose::Call) < self.free()
    }

    /// Whether a connection may take optional memory that it cannot return.
    #[must_use]
    pub fn is_mostly_free(&self) -> bool {
        self.taken() < self.limit() / MOSTLY_FREE_DIVISOR
    }

    /// Whether so much output is unsent that streams must pause.
    #[must_use]
    pub fn is_congested(&self) -> bool {
        self.used_for(Purpose::Output) > self.free().max(self.limit() / RESERVE_DIVISOR)
    }

    /// Waits until a connection or a call is refused.
    pub async fn shortage(&self) {
        self.0.shortage.notified().await;
    }

    fn loan(&self) -> usize {
        self.0.loan.load(Ordering::Relaxed)
    }

    fn free(&self) -> usize {
        self.limit().saturating_sub(self.taken())
    }

    pub(crate) fn used_for(&self, purpose: Purpose) -> usize {
        self.counter(purpose).total()
    }

    fn counter(&self, purpose: Purpose) -> &ByteCounter {
        match purpose {
            Purpose::Client | Purpose::Peer => &self.0.connections,
            Purpose::Call => &self.0.calls,
            Purpose::Load => &self.0.loads,
            Purpose::Batch => &self.0.batches,
            Purpose::Tables => &self.0.tables,
            Purpose::RefusedStreams => &self.0.refused_streams,
            Purpose::Output => &self.0.output,
            Purpose::Socket => &self.0.sockets,
            Purpose::Borrowed => &self.0.borrowed,
            Purpose::Spare => &self.0.spare,
        }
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
            Purpose::Call | Purpose::Output | Purpose::Tables => self.taken() > limit,
            Purpose::Load | Purpose::Batch if self.used_for(purpose) <= limit / MIN_LOADS_DIVISOR => false,
            Purpose::Load => self.used_for(purpose) / LOADS_PER_FREE_BYTE > self.free(),
            Purpose::Batch => self.used_for(purpose) > self.free(),
            Purpose::RefusedStreams => self.used_for(purpose) > limit / REFUSED_STREAMS_DIVISOR,
            Purpose::Socket => self.free() < limit / SOCKET_RESERVE_DIVISOR,
            Purpose::Borrowed => {
                let for_connections = self.0.limit.load(Ordering::Relaxed) / BORROWING_RESERVE_DIVISOR;
                self.taken() + for_connections > limit - limit / RESERVE_DIVISOR
            }
            Purpose::Spare => self.taken() > limit / 2 || self.used_for(purpose) > limit / SPARE_DIVISOR,
        }
    }
}

/// Memory that counts against the budget until this is dropped.
#[derive(Debug)]
pub struct Charge {
    budget: ConnectionBudget,
    purpose: Purpose,
    counted: CountedBytes,
}

impl Charge {
    /// The budget that it counts against.
    #[must_use]
    pub fn budget(&self) -> &ConnectionBudget {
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
        let budget = ConnectionBudget::unlimited();
        budget.set_limit(160);
        let fill = |purpose| std::iter::from_fn(|| budget.try_charge(purpose, 1)).collect::<Vec<_>>();
        let charges = [Purpose::Spare, Purpose::Client, Purpose::Call, Purpose::Peer].map(fill);
        assert_eq!(charges.each_ref().map(Vec::len), [20, 150, 10, 20]);
        drop(charges);
        assert_eq!(budget.taken(), 0);
    }

    #[test]
    fn one_stream_takes_half_of_the_budget_and_another_still_runs_a_call() {
        let budget = ConnectionBudget::unlimited();
        budget.set_limit(100 * MULTIPLEXED_CALL_BYTES as u64);
        let mut streams = [Purpose::Call; 2].map(|purpose| budget.charge(purpose));
        let started = streams.each_mut().map(|stream| (0..100).find(|calls| !stream.admits_after(*calls)));
        assert_eq!(started, [Some(50), Some(1)]);
    }

    /// Catches: classes that are left with their guaranteed parts for as long as there are many idle connections.
    #[test]
    fn the_classes_can_borrow_beside_connections_that_live_on_a_loan() {
        let budget = ConnectionBudget::unlimited();
        budget.set_limit(32 << 20);
        let mut connections = budget.charge(Purpose::Client);
        for mib in 1..=150 {
            connections.resize(mib << 20);
            budget.set_loan(budget.wanted_loan());
            assert!(budget.try_charge(Purpose::Borrowed, 5 << 20).is_some(), "beside {mib} MiB");
        }
    }

    #[test]
    fn connections_borrow_memory_and_return_it_when_no_call_uses_it() {
        let budget = ConnectionBudget::unlimited();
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
        assert_eq!(budget.wanted_loan(), 1 << 20);
        drop(backlog);
        assert_eq!(budget.wanted_loan(), 0);
    }

    /// Catches: a source that hangs and so stops all calls, and idle connections that stop all loads.
    #[test]
    fn loads_leave_room_for_calls_and_have_a_part_of_their_own() {
        let budget = ConnectionBudget::unlimited();
        budget.set_limit(16 << 20);
        let fill = |purpose| std::iter::from_fn(|| budget.try_charge(purpose, 1 << 20)).collect::<Vec<_>>();
        let charges = [fill(Purpose::Batch), fill(Purpose::Load), fill(Purpose::Call)];
        assert_eq!(charges.map(|charges| charges.len()), [8, 5, 3]);
        let charges = [fill(Purpose::Client), fill(Purpose::Load)];
        assert_eq!(charges.map(|charges| charges.len()), [15, 1]);
    }
}
