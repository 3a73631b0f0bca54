//! The state of the cluster: nodes, flights and the Remove. All times are remaining ticks.
//!
//! The state only tracks *old* values: copies and flights whose value was loaded before the Remove was called.
//! Returning a new value never violates the guarantee, so a node with a new copy is equivalent to one with no copy.

/// The maximum number of nodes in a scenario.
pub const NODES: usize = 4;
/// The maximum number of concurrent flights.
pub const FLIGHTS: usize = 3;
/// The maximum number of views in a scenario.
pub const VIEWS: usize = 4;

/// The maximum duration of a renewal, a window or a wait, in ticks. A fence may last twice as long.
pub const MAX_TICKS: u8 = 3;

/// The old copy of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OldCopy {
    /// The node has no copy, or a new one.
    Nothing,
    /// A copy from an owner, in the hot cache: it answers Gets at this node.
    Hot,
    /// A copy from a load or a peek, in the main cache: it also answers other nodes.
    Main,
    /// A copy in the main cache that has lost its tags (only with a rule disabled).
    Untagged,
}

/// One node, as a cache and as a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    /// The view that the node has adopted, counted from 0.
    pub view: u8,
    /// The old copy.
    pub copy: OldCopy,
    /// The remaining ticks of the window after the last purge.
    pub window: u8,
    /// The ticks until the node's lease expires.
    pub lease_expires_in: u8,
    /// The remaining ticks of each voter's renewal, under the node's own view.
    pub leases: [u8; NODES],
    /// The remaining ticks of each voter's renewal that is still in transit; 0 for none.
    pub delayed_leases: [u8; NODES],
    /// The view in the node's acknowledgement of this round's purge, counted from 1, while the acknowledgement is in
    /// transit; 0 for none.
    pub delayed_ack: u8,
    /// As a voter: the remaining ticks of the last renewal issued to each node.
    pub last_leases: [u8; NODES],
    /// As a voter: the remaining ticks of the wait after a restart, during which it renews no leases.
    pub restart_wait: u8,
    /// As a voter: the fenced nodes, one bit per node.
    pub fences: u8,
    /// As a voter: the ticks until the fences expire (only in scenarios where they do).
    pub fences_left: u8,
}

impl Node {
    /// A new process, which knows only its view.
    pub const fn new(view: u8) -> Node {
        Node {
            view,
            copy: OldCopy::Nothing,
            window: 0,
            lease_expires_in: 0,
            delayed_ack: 0,
            leases: [0; NODES],
            delayed_leases: [0; NODES],
            last_leases: [0; NODES],
            restart_wait: 0,
            fences: 0,
            fences_left: 0,
        }
    }
}

/// The kind of a flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FlightKind {
    /// No flight: the slot is free.
    Empty,
    /// A load that started before the Remove was called, so that its value is old.
    Load,
    /// A fetch from an owner.
    Fetch,
    /// A peek at the previous owner's main cache.
    Peek,
    /// A fetch that waits for the result of a peek at the owner.
    Relay,
}

/// The stage of a flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The request is in transit.
    Requested,
    /// The answer, an old value, is in transit.
    Answered,
    /// The generation was checked, and the value is about to be stored.
    Checked,
}

/// Whether Gets may join a flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Joinable {
    /// No Get may join.
    Never,
    /// Every Get at the node may join. Requests of other nodes may join unless the flight is a fetch.
    Always,
    /// Gets may join after the node's window (only with a rule disabled).
    AfterWindow,
    /// Gets may join this load, at a node without a lease, until it is one window old (only with a rule disabled).
    WhileYoung,
}

/// A running fetch, peek or old load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flight {
    /// The kind of the flight.
    pub kind: FlightKind,
    /// The node at which the flight runs.
    pub at: u8,
    /// The node that is asked; for a load the node itself.
    pub target: u8,
    /// The stage of the flight.
    pub stage: Stage,
    /// Whether the result may still be kept.
    pub keep: bool,
    /// Whether Gets may join.
    pub join: Joinable,
    /// The remaining ticks in which Gets may join (only for `Joinable::WhileYoung`).
    pub young: u8,
}

impl Flight {
    /// A free slot.
    pub const EMPTY: Flight = Flight {
        kind: FlightKind::Empty,
        at: 0,
        target: 0,
        stage: Stage::Requested,
        keep: false,
        join: Joinable::Never,
        young: 0,
    };
}

/// The phase of the Remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The Remove has not been called yet: values that are loaded now are old.
    Before,
    /// The coordinator purges all members.
    Round1,
    /// The coordinator collects fences and waits for leases to expire.
    Fencing,
    /// The coordinator purges all members again.
    Round2,
    /// The Remove has returned success.
    Done,
}

/// The Remove from its coordinator's point of view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remove {
    /// The phase.
    pub phase: Phase,
    /// The coordinator.
    pub at: u8,
    /// The settled view at the time of the call.
    pub settled: u8,
    /// The newest view that the coordinator knows.
    pub view: u8,
    /// Ticks left of the round's window.
    pub timer: u8,
    /// The members that have acknowledged this round.
    pub acked: u8,
    /// The members that did not acknowledge round 1.
    pub unreached: u8,
    /// The voters that have set fences.
    pub fencing: u8,
    /// The voters that have confirmed their fences in round 2.
    pub confirmed: u8,
    /// The ticks until the last renewal issued to an unreached member expires.
    pub wait: u8,
    /// The ticks until the first fence may expire (only in scenarios where fences do).
    pub deadline: u8,
}

impl Remove {
    /// The Remove before it is called.
    pub const BEFORE: Remove = Remove {
        phase: Phase::Before,
        at: 0,
        settled: 0,
        view: 0,
        timer: 0,
        acked: 0,
        unreached: 0,
        fencing: 0,
        confirmed: 0,
        wait: 0,
        deadline: 0,
    };
}

/// The state of the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct World {
    /// The nodes. Those that the scenario does not use never change.
    pub nodes: [Node; NODES],
    /// The flights, sorted; free slots come first.
    pub flights: [Flight; FLIGHTS],
    /// The Remove.
    pub remove: Remove,
    /// The newest settled view.
    pub settled: u8,
    /// For each view, the ticks since a majority of the previous view's voters has adopted it, up to the staleness
    /// bound.
    pub adopted: [u8; VIEWS],
    /// The remaining number of restarts.
    pub restarts: u8,
    /// The voters that the stopping node's release has not reached yet. Its own bit is set until it restarts.
    pub releases: u8,
}

/// The bit of a node in a set of nodes.
#[inline]
#[must_use]
pub const fn bit(node: usize) -> u8 {
    1 << node
}

/// The nodes of a set, lowest first.
#[inline]
pub fn each(set: u8) -> impl Iterator<Item = usize> {
    (0..NODES).filter(move |&node| set & bit(node) != 0)
}
