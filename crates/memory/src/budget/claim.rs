//! The memory that one value needs, and the rules by which each use of memory may take it.

use groupcache_ring::hash::xxh64;

/// The upper bounds of the two lower size classes.
const SMALL_BYTES: u64 = 64 << 10;
const MEDIUM_BYTES: u64 = 512 << 10;

/// The reserve, by which some uses may exceed a budget, is this fraction of it.
pub(super) const RESERVE_DIVISOR: u64 = 8;

/// A group, as the budgets know it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupId(pub u64);

impl GroupId {
    /// The id of the group with this name.
    #[must_use]
    pub fn of(name: &str) -> Self {
        GroupId(xxh64(name.as_bytes()))
    }
}

/// What memory is wanted for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// The response of a loader. A stalled one cannot be taken back, so a group must leave as much free as it holds.
    /// Fixed quotas would not work: with 64 groups, each would be smaller than one value.
    Load,
    /// The flow-control window of a call to a loader.
    LoaderWindow,
    /// A request that is being received. Small ones get the reserve, so that a stalled upload cannot block them.
    Request,
    /// A message of a session that did not fit as a request, and has a reserve of its own. Rejecting it would end its
    /// stream, and the budget may be full of the getter results that it completes.
    SessionMessage,
    /// A value that its client holds back until there is memory. These leave half to requests that cannot wait.
    AnnouncedValue,
    /// A value whose call cannot send it yet. Nothing waits for this memory, so small values and groups that hold
    /// little get the reserve.
    WaitingValue,
    /// A response that is being sent. Small ones get the reserve, and the largest are sent one at a time.
    Response,
}

impl Use {
    /// By how many reserves it may exceed a budget. [`Claim::fits_reserve`] has the rules.
    pub(super) fn reserves(self) -> u64 {
        match self {
            Use::Load | Use::LoaderWindow | Use::AnnouncedValue => 0,
            Use::Request | Use::SessionMessage | Use::Response => 1,
            Use::WaitingValue => 2,
        }
    }
}

/// A use, divided by size where that has other rules or a queue of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Load,
    LoaderWindow,
    Request,
    LargeRequest,
    SessionMessage,
    AnnouncedValue,
    WaitingValue,
    SmallResponse,
    MediumResponse,
    LargeResponse,
    /// More than half of the budget.
    OversizedResponse,
}

/// The memory that one value needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    pub(super) group: GroupId,
    pub(super) kind: Kind,
    pub(super) bytes: u64,
    /// The bytes that count against the budget. They are capped, so that a value of any size can be admitted.
    pub(super) cost: u64,
}

/// How much of a budget is held, as one claim sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    pub(super) limit: u64,
    /// The guaranteed part of the limit, and what is borrowed now.
    pub(super) capacity: u64,
    pub(super) by_all: u64,
    pub(super) by_group: u64,
    pub(super) by_kind: u64,
}

impl Claim {
    pub(super) fn new(purpose: Use, group: GroupId, bytes: u64, limit: u64) -> Self {
        let half = limit / 2;
        let reserve = limit / RESERVE_DIVISOR;
        let (kind, max_cost) = match purpose {
            Use::Load => (Kind::Load, half),
            Use::LoaderWindow => (Kind::LoaderWindow, u64::MAX),
            Use::Request if bytes <= reserve => (Kind::Request, reserve),
            Use::Request => (Kind::LargeRequest, limit - reserve),
            Use::SessionMessage => (Kind::SessionMessage, reserve),
            Use::AnnouncedValue => (Kind::AnnouncedValue, half),
            Use::WaitingValue => (Kind::WaitingValue, limit),
            Use::Response if bytes > half => (Kind::OversizedResponse, half),
            Use::Response if bytes < SMALL_BYTES => (Kind::SmallResponse, half),
            Use::Response if bytes < MEDIUM_BYTES => (Kind::MediumResponse, half),
            Use::Response => (Kind::LargeResponse, half),
        };
        Claim { group, kind, bytes, cost: bytes.min(max_cost).max(1) }
    }

    /// The claim of a reservation that holds nothing.
    pub(super) fn none(group: GroupId) -> Self {
        Claim { group, kind: Kind::Request, bytes: 0, cost: 0 }
    }

    /// Whether its group and its kind may hold this much more. If not, it does not block the claims behind it.
    pub(super) fn is_within_share(self, held: Held) -> bool {
        let reserve = held.limit / RESERVE_DIVISOR;
        match self.kind {
            Kind::Load => match held.limit.checked_sub(held.by_all + self.cost) {
                // A group that holds nothing may always take one value, so that others cannot starve a large one.
                Some(left) => held.by_group == 0 || held.by_group + self.cost <= left,
                None => false,
            },
            Kind::LargeRequest => held.by_kind + self.cost <= held.limit - reserve,
            Kind::SessionMessage => held.by_kind + self.cost <= reserve,
            Kind::AnnouncedValue => held.by_kind + self.cost <= held.limit / 2,
            Kind::OversizedResponse => held.by_kind == 0,
            Kind::LoaderWindow
            | Kind::Request
            | Kind::WaitingValue
            | Kind::SmallResponse
            | Kind::MediumResponse
            | Kind::LargeResponse => true,
        }
    }

    /// Whether it may take memory out of turn, even if the budget is full.
    pub(super) fn fits_reserve(self, held: Held) -> bool {
        let reserve = held.limit / RESERVE_DIVISOR;
        let excess = (held.by_all + self.cost).saturating_sub(held.capacity);
        match self.kind {
            Kind::SmallResponse | Kind::Request | Kind::SessionMessage => held.by_kind + self.cost <= reserve,
            Kind::WaitingValue if held.by_group + self.cost <= reserve => excess <= 2 * reserve,
            Kind::WaitingValue => self.bytes < SMALL_BYTES && excess <= reserve,
            Kind::Load
            | Kind::LoaderWindow
            | Kind::LargeRequest
            | Kind::AnnouncedValue
            | Kind::MediumResponse
            | Kind::LargeResponse
            | Kind::OversizedResponse => false,
        }
    }
}
