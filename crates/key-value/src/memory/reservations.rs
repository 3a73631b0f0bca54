//! The memory that a primary has reserved at each node, itself included (E4).

use std::time::Duration;

use groupcache_store::cache::Size;
use tokio::time::Instant;

use crate::memory::budget::Outbox;
use crate::wire::memory::MemoryMessage;

/// How long a grant for a waiting write is exempt from recalls. The write may also wait for another node, and two
/// primaries could otherwise take each other's grants for ever.
const PROTECTION_TIME: Duration = Duration::from_secs(1);

/// How many requests a primary had made at some point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestCount(u64);

/// Why memory is not reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoMemory {
    /// It has been asked for.
    Awaited,
    Refused,
}

pub(super) struct Reservations {
    /// One for each participant.
    nodes: Vec<Reservation>,
    requests: RequestCount,
}

#[derive(Clone, Copy, Default)]
struct Reservation {
    unspent: Size,
    /// What was spent since the last message to the node.
    unreported: Size,
    /// With less than this unspent, the primary asks for more.
    low_water: Size,
    /// What waiting writes need, and when it was granted.
    needed: Size,
    granted_at: Option<Instant>,
    unanswered: Option<RequestCount>,
    refusal: Option<Refusal>,
}

#[derive(Clone, Copy)]
struct Refusal {
    request: RequestCount,
    free: Size,
}

impl Reservations {
    pub(super) fn new(participants: usize) -> Self {
        Reservations { nodes: vec![Reservation::default(); participants], requests: RequestCount::default() }
    }

    pub(super) fn requests(&self) -> RequestCount {
        self.requests
    }

    pub(super) fn covers(&self, node: usize, size: Size) -> bool {
        !size.exceeds(self.nodes[node].unspent)
    }

    /// Checks that this much is reserved at a node, and asks for it if not. A refusal counts only if it answers a
    /// request after `arrival`: the caller may have deleted entries since an earlier one.
    pub(super) fn require(
        &mut self,
        node: usize,
        size: Size,
        arrival: RequestCount,
        outbox: &mut Outbox,
    ) -> Result<(), NoMemory> {
        if self.covers(node, size) {
            return Ok(());
        }
        let reservation = &mut self.nodes[node];
        if reservation.refusal.is_some_and(|refusal| refusal.request > arrival && size.exceeds(refusal.free))
        {
            self.nodes.iter_mut().for_each(|reservation| reservation.needed = Size::ZERO);
            return Err(NoMemory::Refused);
        }
        if reservation.unanswered.is_none() {
            reservation.unreported += std::mem::take(&mut reservation.unspent);
            reservation.needed = reservation.needed.max(size);
            let needed = reservation.needed;
            self.ask(node, needed, outbox);
        }
        Err(NoMemory::Awaited)
    }

    pub(super) fn spend(&mut self, node: usize, size: Size, outbox: &mut Outbox) {
        let is_alone = self.nodes.len() == 1;
        let reservation = &mut self.nodes[node];
        reservation.unspent -= size;
        reservation.needed -= size;
        reservation.unreported += size;
        if !is_alone && reservation.low_water.exceeds(reservation.unspent) && reservation.unanswered.is_none()
        {
            self.ask(node, Size::ZERO, outbox);
        }
    }

    pub(super) fn note_grant(&mut self, node: usize, grant: Size, now: Instant) {
        let reservation = &mut self.nodes[node];
        reservation.unspent += grant;
        reservation.low_water = reservation.unspent / 2;
        reservation.granted_at = Some(now);
        reservation.unanswered = None;
    }

    pub(super) fn note_refusal(&mut self, node: usize, free: Size) {
        let reservation = &mut self.nodes[node];
        reservation.refusal = reservation.unanswered.take().map(|request| Refusal { request, free });
        reservation.needed = Size::ZERO;
        reservation.low_water = Size::ZERO;
    }

    /// Answers a recall.
    pub(super) fn release(&mut self, node: usize, now: Instant, outbox: &mut Outbox) {
        let reservation = &mut self.nodes[node];
        if reservation.unanswered.is_none()
            && reservation.granted_at.is_none_or(|at| at + PROTECTION_TIME <= now)
        {
            reservation.needed = Size::ZERO;
        }
        let spare = reservation.unspent - reservation.needed;
        reservation.unspent -= spare;
        reservation.low_water = Size::ZERO;
        outbox.push_back((node, MemoryMessage::Release(spare + std::mem::take(&mut reservation.unreported))));
    }

    pub(super) fn ask(&mut self, node: usize, needed: Size, outbox: &mut Outbox) {
        self.requests.0 += 1;
        let reservation = &mut self.nodes[node];
        reservation.unanswered = Some(self.requests);
        let released = std::mem::take(&mut reservation.unreported);
        outbox.push_back((node, MemoryMessage::Reserve { needed, released }));
    }
}
