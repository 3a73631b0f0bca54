//! Connects a node's reservations, its budget and its evictions under one layout.

use std::time::Duration;

use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_ring::hash::xxh64;
use groupcache_store::cache::{Listing, Size};
use groupcache_store::value::Key;
use smallvec::SmallVec;
use tokio::time::Instant;

use crate::layout::placement::Placement;
use crate::layout::{Instance, domains, target};
use crate::memory::budget::{Budget, Occupancy, Outbox};
use crate::memory::clock::ClockSync;
use crate::memory::context::Context;
use crate::memory::eviction::Evictions;
use crate::memory::expiry::{self, Progress};
use crate::memory::removals::{Cause, MAX_IN_FLIGHT, Removals};
use crate::memory::repair::Repair;
use crate::memory::reservations::{NoMemory, RequestCount, Reservations};
use crate::memory::slow_nodes;
use crate::recency::Recency;
use crate::wire::memory::MemoryMessage;

/// How many entries are freed or nominated at a time under the replica's lock.
const STEPS: usize = 256;

/// How many of these steps it takes to look through a part of the cache for expired entries.
const LISTING_STEPS: usize = 8;

/// How long a node that is full because of uneven failure domains waits for a better layout before it evicts.
const REBALANCE_WAIT: Duration = Duration::from_secs(5);

pub(crate) struct MemoryManager {
    me: usize,
    reservations: Reservations,
    budget: Budget,
    evictions: Evictions,
    removals: Removals,
    /// True until the routine search for expired entries has found them all.
    is_expiry_due: bool,
    clock: ClockSync,
    outbox: Outbox,
    waiters: Waiters,
    has_uneven_domains: bool,
    full_since: Option<Instant>,
    repair: Repair,
    is_migration_stalled: bool,
}

/// The writes and copies that wait for a reservation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Waiters {
    None,
    Waiting,
    Answered,
}

impl MemoryManager {
    /// `None` if the layout leaves this node out. `may_differ`: an earlier one did, and no repair has completed since.
    pub(crate) fn new(placement: &Placement, recency: &Recency, may_differ: bool) -> Option<Self> {
        let me = placement.me.filter(|_| !is_off(Rule::OrderEvictions))?;
        let participants = placement.layout.participants.len();
        let mut reservations = Reservations::new(participants);
        let mut outbox = Outbox::new();
        let layout = &placement.layout;
        if placement.copies() != Some(1) && layout.uses(&layout.participants[me].name) {
            for holder in layout.holders().filter_map(|name| layout.index_of(name)) {
                reservations.ask(holder, Size::ZERO, &mut outbox);
            }
        }
        Some(MemoryManager {
            me,
            reservations,
            budget: Budget::new(me, participants),
            evictions: Evictions::default(),
            removals: Removals::default(),
            is_expiry_due: false,
            outbox,
            clock: ClockSync::new(recency),
            waiters: Waiters::None,
            has_uneven_domains: placement.copies() > Some(1)
                && domains::are_uneven(&placement.layout.current),
            full_since: None,
            repair: Repair::new(may_differ),
            is_migration_stalled: false,
        })
    }

    /// What a write passes to each of its attempts to reserve memory.
    pub(crate) fn requests(&self) -> RequestCount {
        self.reservations.requests()
    }

    /// Reserves what an entry of this size adds at the key's replicas. Returns what it adds at this node.
    pub(crate) fn reserve_write(
        &mut self,
        context: &mut Context<'_>,
        key: &Key,
        size: Size,
        arrival: RequestCount,
    ) -> Result<Size, NoMemory> {
        let placement = context.log.placement();
        // Reserving too much is harmless for a write that commits at once, and saves a lookup.
        if placement.layout.participants.len() == 1 && self.reservations.covers(self.me, size) {
            self.reservations.spend(self.me, size, &mut self.outbox);
            return Ok(size);
        }
        let former = match context.log.latest_size(key, context.now) {
            // The replicas still have that entry, and the write replaces it.
            None if context.log.awaits_delete(key, context.now) => context.stored_size(key),
            former => former,
        };
        let growth = size - former.unwrap_or_default();
        if growth == Size::ZERO && placement.layout.target.is_empty() {
            return Ok(growth);
        }
        let hash = xxh64(key.as_bytes());
        let replicas = placement.replicas(hash).into_iter().map(|node| (node, growth));
        // They may not have got the former value yet.
        let newcomers = placement.newcomers(hash).into_iter().map(|node| (node, size));
        let needs: SmallVec<[_; 4]> = replicas.chain(newcomers).collect();
        self.reserve(context, &needs, arrival).map(|()| growth)
    }

    /// Reserves memory for the key's entry at the nodes that become its replicas, and sends it to them.
    pub(crate) fn transfer(
        &mut self,
        context: &mut Context<'_>,
        key: &Key,
        arrival: RequestCount,
    ) -> Result<(), NoMemory> {
        let Some(size) = context.stored_size(key) else { return Ok(()) };
        let newcomers = context.log.placement().newcomers(xxh64(key.as_bytes()));
        let needs: SmallVec<[_; 4]> = newcomers.into_iter().map(|node| (node, size)).collect();
        let result = self.reserve(context, &needs, arrival);
        if result.is_ok() {
            context.log.transfer(key, context.now);
        }
        self.send_requests(context);
        if result == Err(NoMemory::Refused) && !std::mem::replace(&mut self.is_migration_stalled, true) {
            let group = &*context.contents.settings.name;
            tracing::warn!(
                group,
                "entries cannot move to a full node: raise maxBytes, add a node or delete entries"
            );
        }
        result
    }

    /// Handles the messages of a batch, after its writes were applied.
    pub(crate) fn receive(
        &mut self,
        context: &mut Context<'_>,
        sender: Instance,
        messages: Vec<MemoryMessage>,
    ) {
        let participants = &context.log.placement().layout.participants;
        let Some(from) = participants.iter().position(|participant| participant.instance == sender) else {
            return;
        };
        for message in messages {
            self.handle(context, from, message);
        }
        self.settle(context);
    }

    fn handle(&mut self, context: &Context<'_>, from: usize, message: MemoryMessage) {
        if matches!(message, MemoryMessage::Grant(_) | MemoryMessage::Full(_))
            && self.waiters == Waiters::Waiting
        {
            self.waiters = Waiters::Answered;
        }
        match message {
            MemoryMessage::Reserve { needed, released } => self.budget.note_request(from, needed, released),
            MemoryMessage::Grant(grant) => self.reservations.note_grant(from, grant, context.now),
            MemoryMessage::Full(free) => self.reservations.note_refusal(from, free),
            MemoryMessage::Recall => self.reservations.release(from, context.now, &mut self.outbox),
            MemoryMessage::Release(released) => self.budget.note_release(from, released),
            MemoryMessage::Nominate(entries) => self.evictions.note_nomination(from, entries),
            MemoryMessage::Kept(entries) => {
                context.note_uses(&entries);
                if let Some((Cause::Eviction, nominated)) = self.removals.note_answer(from) {
                    self.evictions.note_answer(nominated, entries.len());
                }
            }
            MemoryMessage::Clock(ticks) => self.clock.follow(&context.table.recency, ticks),
            MemoryMessage::Holds(keys) => self.repair.note_list(from, keys),
            MemoryMessage::Lacks(keys) => self.repair.note_answer(keys),
            MemoryMessage::Used(uses) => context.note_uses(&uses),
        }
    }

    /// Answers requests, and frees memory for them. What takes too long is left to [`MemoryManager::maintain`].
    pub(crate) fn settle(&mut self, context: &mut Context<'_>) {
        if context.may_write {
            self.evictions.answer(context, &mut self.removals);
            self.repair.advance(context);
        }
        let slow_nodes = slow_nodes::find(context);
        self.budget.set_slow_nodes(&slow_nodes);
        let mut steps = STEPS;
        loop {
            self.deliver(context);
            if steps == 0 {
                context.table.recency.has_work.notify_one();
                return;
            }
            let expiring = self.removals.in_flight(context.log, &slow_nodes).expired;
            let occupancy = occupancy(context, expiring);
            if self.budget.lacks_memory(&Occupancy { used: occupancy.used - expiring, ..occupancy })
                && let Some(taken) = self.free_expired(context, &slow_nodes)
            {
                steps = steps.saturating_sub(taken);
                continue;
            }
            self.budget.answer(&occupancy, &mut self.outbox);
            if !self.outbox.is_empty() {
                continue;
            }
            let shortfall = self.budget.shortfall(&occupancy);
            if shortfall == Size::ZERO || !self.may_evict_now(context) {
                break;
            }
            // More expired entries may be waiting for their turn.
            if expiring.entries >= MAX_IN_FLIGHT {
                break;
            }
            match self.evictions.start(context, &mut self.removals, &slow_nodes, shortfall, steps) {
                0 => break,
                tried => steps -= tried,
            }
        }
        self.continue_expiry(context, &slow_nodes);
    }

    /// Frees expired entries for their memory, or starts to. Returns the steps taken; `None` if there are no more now.
    fn free_expired(&mut self, context: &mut Context<'_>, slow_nodes: &[usize]) -> Option<usize> {
        if !context.contents.orders_expiry() {
            return context.cache().free_expired(context.now).then_some(1);
        }
        if !context.may_write {
            return None;
        }
        match expiry::step(context, &mut self.removals, slow_nodes, Listing::ForMemory) {
            Progress::Started(removals) => Some(LISTING_STEPS + removals),
            Progress::Busy | Progress::Done => None,
        }
    }

    /// Continues the routine search for expired entries.
    fn continue_expiry(&mut self, context: &mut Context<'_>, slow_nodes: &[usize]) {
        let mut steps = 0;
        while self.is_expiry_due && context.may_write {
            if steps >= STEPS {
                context.table.recency.has_work.notify_one();
                return;
            }
            match expiry::step(context, &mut self.removals, slow_nodes, Listing::Routine) {
                Progress::Started(removals) => steps += LISTING_STEPS + removals,
                Progress::Busy => return,
                Progress::Done => self.is_expiry_due = false,
            }
        }
    }

    /// The work that no write and no message has triggered.
    pub(crate) fn maintain(&mut self, context: &mut Context<'_>) {
        context.report_uses();
        if let Some(ticks) = self.clock.announcement(&context.table.recency) {
            for node in 0..context.log.placement().layout.participants.len() {
                if node != self.me && !context.log.stream(node).is_failing() {
                    context.log.tell(node, MemoryMessage::Clock(ticks));
                }
            }
        }
        self.evictions.resume();
        self.is_expiry_due = context.contents.orders_expiry();
        context.log.confirm_deletes();
        self.settle(context);
    }

    /// True if a commit may let this node answer a request, or start more removals.
    pub(crate) fn awaits_commits(&self) -> bool {
        self.budget.has_requests() || self.budget.is_full() || self.is_expiry_due
    }

    /// Returns true once after an answer that a write or a copy may be waiting for.
    pub(crate) fn take_answers(&mut self) -> bool {
        let has_answers = self.waiters == Waiters::Answered;
        if has_answers {
            self.waiters = Waiters::None;
        }
        has_answers
    }

    pub(crate) fn is_repairing(&self) -> bool {
        !self.repair.is_complete()
    }

    /// True if this node has refused memory to another one under this layout.
    pub(crate) fn has_refused(&self) -> bool {
        self.budget.has_refused()
    }

    pub(crate) fn is_migration_stalled(&self) -> bool {
        self.is_migration_stalled
    }

    /// Spends all of these amounts, or none.
    fn reserve(
        &mut self,
        context: &mut Context<'_>,
        needs: &[(usize, Size)],
        arrival: RequestCount,
    ) -> Result<(), NoMemory> {
        let mut result = Ok(());
        for (node, size) in needs {
            match self.require(context, *node, *size, arrival) {
                Ok(()) => {}
                Err(NoMemory::Awaited) => result = Err(NoMemory::Awaited),
                Err(NoMemory::Refused) => {
                    result = Err(NoMemory::Refused);
                    break;
                }
            }
        }
        if result.is_ok() {
            for (node, size) in needs {
                self.reservations.spend(*node, *size, &mut self.outbox);
            }
        } else if self.waiters == Waiters::None {
            self.waiters = Waiters::Waiting;
        }
        result
    }

    fn require(
        &mut self,
        context: &mut Context<'_>,
        node: usize,
        size: Size,
        arrival: RequestCount,
    ) -> Result<(), NoMemory> {
        let mut result = self.reservations.require(node, size, arrival, &mut self.outbox);
        // This node may be able to answer at once.
        while node == self.me && result == Err(NoMemory::Awaited) && !self.outbox.is_empty() {
            self.settle(context);
            result = self.reservations.require(node, size, arrival, &mut self.outbox);
        }
        result
    }

    /// Sends the requests that a reservation has left. Call it after the write or the copy is queued: they report its
    /// memory as spent, and a node that got them first would grant that memory again.
    pub(crate) fn send_requests(&mut self, context: &mut Context<'_>) {
        if !self.outbox.is_empty() {
            self.settle(context);
        }
    }

    fn deliver(&mut self, context: &mut Context<'_>) {
        while let Some((to, message)) = self.outbox.pop_front() {
            if to == self.me {
                self.handle(context, to, message);
            } else {
                context.log.tell(to, message);
            }
        }
    }

    fn may_evict_now(&mut self, context: &Context<'_>) -> bool {
        if !self.budget.is_full() || !context.may_write {
            return false;
        }
        !self.has_uneven_domains
            || *self.full_since.get_or_insert(context.now) + REBALANCE_WAIT <= context.now
    }
}

/// `expiring`: what the deletes of expired entries in flight will free.
fn occupancy(context: &Context<'_>, expiring: Size) -> Occupancy {
    let cache = context.cache();
    let hot = &context.contents.caches.hot;
    let knows_all_expired =
        !context.contents.orders_expiry() || (context.may_write && expiring.entries < MAX_IN_FLIGHT);
    let may_evict = context.may_evict();
    let is_migrating = !context.log.placement().layout.target.is_empty();
    Occupancy {
        used: cache.size() + context.log.growth(),
        hot: Size { bytes: hot.bytes(), entries: hot.entries() },
        expiring: if knows_all_expired { expiring } else { cache.size() },
        limit: cache.limit(),
        overdraft: if is_migrating && !may_evict { overdraft(context) } else { Size::ZERO },
        may_evict,
    }
}

/// Entries that exist are worth more than the limits, which may have been lowered since they were written.
fn overdraft(context: &Context<'_>) -> Size {
    let bytes = context.table.spare_bytes();
    // Only memory limits the number of these entries.
    let spare = Size { bytes, entries: bytes };
    target::overdraft(context.cache().limit()).max(spare)
}
